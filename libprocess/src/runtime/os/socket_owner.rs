//! Finds the user at the other end of a loopback TCP connection, with one `sock_diag(7)` query.

use std::{
    io::{self, Read},
    net::{IpAddr, SocketAddr},
};

use socket2::{Domain, Socket, Type};

const SOCK_DIAG_BY_FAMILY: u16 = 20;

/// Size of `nlmsghdr` plus `inet_diag_req_v2`.
const REQUEST_BYTES: u32 = 72;

// Offsets in the reply, which is `nlmsghdr` followed by `inet_diag_msg`.
const TYPE_AT: usize = 4;
const DESTINATION_PORT_AT: usize = 22;
const UID_AT: usize = 80;
const INODE_AT: usize = 84;

/// The uid that owns the socket connected from `client` to `server`.
pub fn uid(client: SocketAddr, server: SocketAddr) -> io::Result<u32> {
    let kernel = Socket::new(Domain::from(libc::AF_NETLINK), Type::DGRAM, Some(libc::NETLINK_SOCK_DIAG.into()))?;
    // The kernel queues its reply before `send` returns.
    kernel.set_nonblocking(true)?;
    kernel.send(&request(client, server))?;
    let mut reply = [0; INODE_AT + 4];
    (&kernel).read_exact(&mut reply)?;
    let word = |at: usize| u32::from_ne_bytes(std::array::from_fn(|byte| reply[at + byte]));
    let found = reply[TYPE_AT..].starts_with(&SOCK_DIAG_BY_FAMILY.to_ne_bytes())
        // Without an exact match, the kernel reports a listener on the client's port.
        && reply[DESTINATION_PORT_AT..].starts_with(&server.port().to_be_bytes())
        // A closed socket has no inode, and may be reported with uid 0.
        && word(INODE_AT) != 0;
    found.then(|| word(UID_AT)).ok_or_else(|| io::ErrorKind::NotConnected.into())
}

fn request(client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    let family = if client.is_ipv4() { libc::AF_INET } else { libc::AF_INET6 };
    let address = |socket: SocketAddr| match socket.ip() {
        IpAddr::V4(ip) => (u128::from(ip.to_bits()) << 96).to_be_bytes(),
        IpAddr::V6(ip) => ip.octets(),
    };
    let fields: [&[u8]; 12] = [
        &REQUEST_BYTES.to_ne_bytes(),
        &SOCK_DIAG_BY_FAMILY.to_ne_bytes(),
        &(libc::NLM_F_REQUEST as u16).to_ne_bytes(),
        &[0; 8], // sequence number and sender
        &[family as u8, libc::IPPROTO_TCP as u8, 0, 0],
        &[0xff; 4], // any state
        &client.port().to_be_bytes(),
        &server.port().to_be_bytes(),
        &address(client),
        &address(server),
        &[0; 4],    // any interface
        &[0xff; 8], // any cookie
    ];
    fields.concat()
}

#[cfg(test)]
mod tests {
    use std::net::{Shutdown, TcpListener, TcpStream};

    use super::*;

    #[test]
    fn only_open_connections_have_an_owner() {
        // IPv6 may be disabled.
        for listener in [TcpListener::bind("127.0.0.1:0").unwrap()].into_iter().chain(TcpListener::bind("[::1]:0")) {
            let server = listener.local_addr().unwrap();
            let stream = TcpStream::connect(server).unwrap();
            let client = stream.local_addr().unwrap();
            let me = nix::unistd::geteuid().as_raw();
            assert_eq!(uid(client, server).unwrap(), me);
            stream.shutdown(Shutdown::Write).unwrap();
            assert_eq!(uid(client, server).unwrap(), me, "half-closed");
            drop(stream);
            // A child forked by another test holds the socket until it calls exec.
            let closed = (0..3000).any(|_| {
                std::thread::sleep(std::time::Duration::from_millis(10));
                uid(client, server).is_err()
            });
            assert!(closed, "a closed socket has an owner");
            assert!(uid(server, SocketAddr::new(server.ip(), 1)).is_err(), "a listener is not a connection");
        }
    }
}
