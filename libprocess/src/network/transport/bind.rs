//! Binds UDP and TCP on one port number, and determines the advertised address.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, UdpSocket},
    os::fd::{AsRawFd, RawFd},
};

use socket2::{Domain, Protocol, Socket, Type};

use crate::runtime::os::random::random_u64;

/// Attempts to find a port number that is free for both UDP and TCP.
const ATTEMPTS: u32 = 64;

/// Connections that may wait to be accepted.
const BACKLOG: i32 = 1024;

/// The requested UDP socket buffer size. The kernel may cap it.
const DATAGRAMS: usize = 4 << 20;

/// The sockets of a node.
pub(crate) struct Bound {
    pub(crate) udp: UdpSocket,
    /// `None` for a node without HTTP.
    pub(crate) tcp: Option<TcpListener>,
    /// The bound address.
    pub(crate) local: SocketAddr,
    /// The address that peers use, which is the node's id.
    pub(crate) advertised: SocketAddr,
}

/// Binds both sockets to `ip:port`; port 0 takes one that is free for both. Errors advise the user to set `port_flag`.
pub(crate) fn bind(text: &str, advertise: Option<SocketAddr>, port_flag: &str) -> io::Result<Bound> {
    let wanted: SocketAddr = text.parse().map_err(|_| {
        let why = format!("invalid bind address `{text}`; write it as ip:port, for example 127.0.0.1:5050");
        io::Error::new(io::ErrorKind::InvalidInput, why)
    })?;
    let (tcp, udp) = if wanted.port() == 0 { free(wanted, port_flag)? } else { fixed(wanted, port_flag)? };
    let local = tcp.local_addr()?;
    let advertised = advertised(local, advertise)?;
    Ok(Bound { udp, tcp: Some(tcp), local, advertised })
}

/// Uses a UDP socket that is bound already.
pub(crate) fn adopt(udp: UdpSocket, advertise: Option<SocketAddr>) -> io::Result<Bound> {
    udp.set_nonblocking(true)?;
    let local = udp.local_addr()?;
    Ok(Bound { udp, tcp: None, local, advertised: advertised(local, advertise)? })
}

/// For a client with a virtual address: UDP only, on whichever addresses its host has from time to time.
pub(crate) fn anywhere() -> io::Result<Bound> {
    let udp = datagrams((Ipv6Addr::UNSPECIFIED, 0).into()).or_else(|_| datagrams((Ipv4Addr::UNSPECIFIED, 0).into()))?;
    let local = udp.local_addr()?;
    Ok(Bound { udp, tcp: None, local, advertised: super::virtual_address::of_key(&random_u64().to_be_bytes()) })
}

/// Closes the socket behind an open descriptor, and puts one in its place that has no address and receives nothing.
#[allow(unsafe_code, reason = "the safe wrappers of dup3 need to own the descriptor")]
pub(super) fn unbind(descriptor: RawFd) -> io::Result<()> {
    let unbound = std::os::unix::net::UnixDatagram::unbound()?;
    unbound.set_nonblocking(true)?;
    // SAFETY: the call takes no pointers, and `descriptor` stays open for its owner.
    let result = unsafe { libc::dup3(unbound.as_raw_fd(), descriptor, libc::O_CLOEXEC) };
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

fn free(wanted: SocketAddr, port_flag: &str) -> io::Result<(TcpListener, UdpSocket)> {
    let mut last = None;
    for _ in 0..ATTEMPTS {
        let tcp = listen(wanted).map_err(|error| cannot("TCP", "HTTP", wanted, &error, port_flag))?;
        match datagrams(tcp.local_addr()?) {
            Ok(udp) => return Ok((tcp, udp)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => last = Some(error),
            Err(error) => return Err(cannot("UDP", "QUIC", wanted, &error, port_flag)),
        }
    }
    let error = last.unwrap_or_else(|| io::ErrorKind::AddrInUse.into());
    Err(cannot("UDP", "QUIC", wanted, &error, port_flag))
}

fn fixed(wanted: SocketAddr, port_flag: &str) -> io::Result<(TcpListener, UdpSocket)> {
    let tcp = listen(wanted).map_err(|error| cannot("TCP", "HTTP", wanted, &error, port_flag))?;
    let udp = datagrams(wanted).map_err(|error| cannot("UDP", "QUIC", wanted, &error, port_flag))?;
    Ok((tcp, udp))
}

fn cannot(kind: &str, purpose: &str, at: SocketAddr, error: &io::Error, port_flag: &str) -> io::Error {
    let (ip, port) = (at.ip(), at.port());
    let why = match error.kind() {
        io::ErrorKind::AddrInUse => format!(
            "{kind} port {port} of {ip}, needed for {purpose}, is in use; stop the program that uses it, or choose another port with {port_flag}"
        ),
        io::ErrorKind::AddrNotAvailable => {
            format!("{ip} is not an address of this machine; choose another with --ip")
        }
        io::ErrorKind::PermissionDenied => {
            format!("{kind} port {port} of {ip} may not be used by this user; choose one above 1023 with {port_flag}")
        }
        _ => format!("{kind} port {port} of {ip} cannot be used for {purpose}: {error}"),
    };
    io::Error::new(error.kind(), why)
}

fn listen(at: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, Some(Protocol::TCP))?;
    // Let a restarted node bind its port while old connections are still closing.
    socket.set_reuse_address(true)?;
    if at.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&at.into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

pub(crate) fn datagrams(at: SocketAddr) -> io::Result<UdpSocket> {
    let socket = Socket::new(Domain::for_address(at), Type::DGRAM, Some(Protocol::UDP))?;
    if at.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.bind(&at.into())?;
    // Best effort: smaller buffers only reduce throughput.
    let _ = socket.set_recv_buffer_size(DATAGRAMS);
    let _ = socket.set_send_buffer_size(DATAGRAMS);
    socket.set_nonblocking(true)?;
    Ok(socket.into())
}

/// The address that others reach this node at.
fn advertised(local: SocketAddr, advertise: Option<SocketAddr>) -> io::Result<SocketAddr> {
    if let Some(mut wanted) = advertise {
        if wanted.port() == 0 {
            wanted.set_port(local.port());
        }
        if wanted.ip().is_unspecified() {
            let why = format!("peers cannot reach the address {}; set another with --advertise_ip", wanted.ip());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
        }
        return Ok(wanted);
    }
    if !local.ip().is_unspecified() {
        return Ok(local);
    }
    let ip = outward(local.ip()).ok_or_else(|| {
        let why =
            format!("cannot determine which address to advertise when bound to {}; set it with --advertise_ip", local.ip());
        io::Error::new(io::ErrorKind::AddrNotAvailable, why)
    })?;
    Ok(SocketAddr::new(ip, local.port()))
}

/// The address from which this machine reaches others: the source that routing would choose. Nothing is sent.
pub(crate) fn outward(wildcard: IpAddr) -> Option<IpAddr> {
    // Addresses that are reserved for documentation: no machine has them.
    let v4 = IpAddr::from(Ipv4Addr::new(192, 0, 2, 1));
    let v6 = IpAddr::from(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1));
    let tried = if wildcard.is_ipv4() { vec![v4] } else { vec![v6, v4] };
    tried.into_iter().filter_map(|to| source_for(to).ok()).find(|ip| !ip.is_unspecified() && !ip.is_loopback())
}

/// The source address of datagrams that a wildcard socket sends to `destination`. Nothing is sent.
pub(crate) fn source_for(destination: IpAddr) -> io::Result<IpAddr> {
    let wildcard: IpAddr = if destination.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((wildcard, 0))?;
    socket.connect((destination, 9))?;
    Ok(socket.local_addr()?.ip())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_0_takes_one_number_for_both() {
        let bound = bind("127.0.0.1:0", None, "--port").unwrap();
        assert_eq!(bound.udp.local_addr().unwrap(), bound.tcp.unwrap().local_addr().unwrap());
        assert_eq!(bound.advertised, bound.local);
        assert_ne!(bound.local.port(), 0);
    }

    #[test]
    fn a_port_in_use_names_which_of_the_two_and_what_to_do() {
        let both = bind("127.0.0.1:0", None, "--port").unwrap();
        let at = both.local.to_string();
        let why = bind(&at, None, "--port").err().unwrap().to_string();
        assert!(why.contains("TCP port") && why.contains("HTTP") && why.contains("--port"), "{why}");
        drop(both.tcp);
        let why = bind(&at, None, "--port").err().unwrap().to_string();
        assert!(why.contains("UDP port") && why.contains("QUIC") && why.contains("--port"), "{why}");
    }

    #[test]
    fn an_advertised_address_may_leave_the_port_open() {
        let bound = bind("127.0.0.1:0", Some("10.1.2.3:0".parse().unwrap()), "--port").unwrap();
        assert_eq!(bound.advertised, SocketAddr::new("10.1.2.3".parse().unwrap(), bound.local.port()));
        let why = bind("127.0.0.1:0", Some("0.0.0.0:0".parse().unwrap()), "--port").err().unwrap().to_string();
        assert!(why.contains("--advertise_ip"), "{why}");
    }

    #[test]
    fn a_wildcard_is_resolved_or_refused_with_the_flag_to_use() {
        match bind("0.0.0.0:0", None, "--port") {
            Ok(bound) => assert!(!bound.advertised.ip().is_unspecified() && !bound.advertised.ip().is_loopback()),
            Err(error) => assert!(error.to_string().contains("--advertise_ip"), "{error}"),
        }
    }

    #[test]
    fn what_is_no_address_is_refused_with_an_example() {
        for text in ["", "localhost", "127.0.0.1", "127.0.0.1:99999"] {
            let why = bind(text, None, "--port").err().unwrap().to_string();
            assert!(why.contains("127.0.0.1:5050"), "{why}");
        }
        let why = bind("192.0.2.1:0", None, "--port").err().unwrap().to_string();
        assert!(why.contains("not an address of this machine"), "{why}");
    }
}
