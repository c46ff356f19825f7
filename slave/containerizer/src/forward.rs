//! A session that connects its standard streams to a TCP port in its parent's network. It needs no program in the image.

use std::{
    fs::File,
    io::{self, Read, Write},
    net::{Ipv4Addr, Ipv6Addr, Shutdown, TcpStream},
    os::fd::OwnedFd,
};

use mesos_protocol::task::CommandInfo;

use crate::isolator::refuse;

/// The `value` of such a session's command. Its last argument is the port.
pub(crate) const COMMAND: &str = "mesos:forward";

pub(crate) fn port_of(command: &CommandInfo) -> io::Result<u16> {
    let port = command.arguments.last().and_then(|text| text.parse().ok());
    port.map_or_else(|| refuse(format!("{COMMAND} needs a port number as its argument")), Ok)
}

pub(crate) fn connect(port: u16) -> io::Result<TcpStream> {
    let connected = TcpStream::connect((Ipv4Addr::LOCALHOST, port))
        .or_else(|error| TcpStream::connect((Ipv6Addr::LOCALHOST, port)).or(Err(error)));
    connected.or_else(|error| refuse(format!("cannot connect to localhost:{port} in the container: {error}")))
}

/// Runs until the server closes the connection.
pub(crate) fn relay(socket: &TcpStream, stdin: OwnedFd) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let sending = socket.try_clone()?;
    std::thread::Builder::new().spawn(move || copy(File::from(stdin), &sending).and(sending.shutdown(Shutdown::Write)))?;
    copy(socket, io::stdout())
}

/// `io::copy` would splice, which locks the pipe while it waits for the socket, and so blocks the agent's reads.
pub(crate) fn copy(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut buffer = vec![0; 32 << 10];
    while let length @ 1.. = from.read(&mut buffer)? {
        to.write_all(&buffer[..length])?;
        to.flush()?;
    }
    Ok(())
}
