//! The executor's side of the socket to its container's supervisor, which `mesos_containerizer::supervise` describes.
//! Without a supervisor, these functions do nothing.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, BufRead, BufReader, Read, Write},
    net::{IpAddr, UdpSocket},
    os::{fd::OwnedFd, unix::net::UnixStream},
    sync::OnceLock,
    time::Duration,
};

use libprocess::os::process::take_standard_input;
use mesos_protocol::{status::TaskStatus, values::Scalar};
use parking_lot::Mutex;

const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

static SOCKET: OnceLock<Mutex<BufReader<UnixStream>>> = OnceLock::new();
static OUTPUT_ERROR: Mutex<String> = Mutex::new(String::new());

pub(crate) fn connect() -> io::Result<()> {
    let socket = UnixStream::from(take_standard_input()?);
    // This fails if standard input is not a socket.
    if socket.set_read_timeout(Some(FLUSH_TIMEOUT)).is_ok() {
        SOCKET.get_or_init(|| Mutex::new(BufReader::new(socket)));
    }
    Ok(())
}

pub(crate) fn is_connected() -> bool {
    SOCKET.get().is_some()
}

/// Blocks until the container's output so far is in the sandbox.
pub(crate) fn flush_output() -> io::Result<()> {
    let Some(mut socket) = SOCKET.get().map(Mutex::lock) else { return Ok(()) };
    let mut reply = String::new();
    socket.get_mut().write_all(b"\n")?;
    socket.read_line(&mut reply)?;
    *OUTPUT_ERROR.lock() = reply.trim().to_owned();
    Ok(())
}

/// A new connection for running nested containers. It is already closed if the agent is down. Blocks.
pub(crate) fn connect_to_agent() -> io::Result<UnixStream> {
    request_socket("connect\n").map(UnixStream::from)
}

/// A UDP socket on an address of the host, for an executor in another network namespace. Blocks.
pub(crate) fn bind_on_host(ip: IpAddr) -> io::Result<UdpSocket> {
    let bound = UdpSocket::from(request_socket(&format!("bind {ip}\n"))?);
    bound.local_addr().map_err(|_| io::Error::other(format!("the supervisor cannot bind a socket to {ip}")))?;
    Ok(bound)
}

/// An unconnected TCP socket in the host's network, of the address family of `ip`. Blocks.
pub(crate) fn tcp_socket_on_host(ip: IpAddr) -> io::Result<OwnedFd> {
    request_socket(if ip.is_ipv4() { "tcp 4\n" } else { "tcp 6\n" })
}

fn request_socket(line: &str) -> io::Result<OwnedFd> {
    let mut socket = SOCKET.get().ok_or(io::ErrorKind::NotConnected)?.lock();
    socket.get_mut().write_all(line.as_bytes())?;
    Ok(libprocess::os::descriptors::receive(socket.get_ref())?.ok_or(io::ErrorKind::UnexpectedEof)?)
}

/// Replaces the cgroup of a batch executor's runner, and returns its control files by name, if there are any. Blocks.
pub(crate) fn renew_cgroup(runner: u16, cpus: Scalar, memory: Option<u64>) -> io::Result<BTreeMap<String, File>> {
    let mut files = BTreeMap::new();
    let Some(mut socket) = SOCKET.get().map(Mutex::lock) else { return Ok(files) };
    // Reading ahead would discard the descriptors.
    let socket = socket.get_mut();
    // After a timeout, the reply would go to another runner.
    socket.set_read_timeout(None)?;
    let request = serde_json::json!({ "runner": runner, "cpus": cpus, "memory": memory });
    socket.write_all(format!("cgroup {request}\n").as_bytes())?;
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut reply = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut reply)?;
    let names = serde_json::from_slice::<Result<Vec<String>, String>>(&reply)?.map_err(io::Error::other)?;
    // The whole reply is consumed even if one descriptor cannot be received.
    let received: Vec<_> = names.iter().map(|_| libprocess::os::descriptors::receive(socket)).collect();
    for (name, descriptor) in names.into_iter().zip(received) {
        files.insert(name, descriptor?.ok_or(io::ErrorKind::UnexpectedEof)?.into());
    }
    Ok(files)
}

/// Why the last flush could not write all output.
pub(crate) fn output_error() -> Option<String> {
    Some(OUTPUT_ERROR.lock().clone()).filter(|error| !error.is_empty())
}

pub(crate) fn save_status(status: &TaskStatus) {
    serde_json::to_string(status).iter().for_each(|line| send(line));
}

pub(crate) fn save_error(cause: &str) {
    send(&format!("Executor failed: {}", cause.replace('\n', " ")));
}

fn send(line: &str) {
    if let Some(socket) = SOCKET.get() {
        // A supervisor that is gone takes this process with it.
        let _ = writeln!(socket.lock().get_mut(), "{line}");
    }
}
