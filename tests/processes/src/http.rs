//! The smallest HTTP client that tests of a server need: it can also be slow, or wrong, on purpose.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// An HTTP response.
#[derive(Clone, Debug)]
pub struct Answer {
    /// Status code.
    pub status: u16,
    /// The raw body, including any chunk framing.
    pub body: String,
}

/// Connects with a limit for the connection and for each read and write.
///
/// # Errors
/// Socket errors.
pub fn connect(address: &str, limit: Duration) -> io::Result<TcpStream> {
    let address: SocketAddr = address.parse().map_err(io::Error::other)?;
    let stream = TcpStream::connect_timeout(&address, limit)?;
    stream.set_read_timeout(Some(limit))?;
    stream.set_write_timeout(Some(limit))?;
    Ok(stream)
}

/// Fetches one page.
///
/// # Errors
/// Socket errors, or a malformed response.
pub fn get(address: &str, path: &str, limit: Duration) -> io::Result<Answer> {
    let mut stream = connect(address, limit)?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n")?;
    read_answer(stream)
}

/// Sends one request with a JSON body, which may be empty.
///
/// # Errors
/// Socket errors, or a malformed response.
pub fn request(address: &str, method: &str, path: &str, body: &str, limit: Duration) -> io::Result<Answer> {
    let mut stream = connect(address, limit)?;
    let head = format!("{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n");
    let request = format!("{head}Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    stream.write_all(request.as_bytes())?;
    read_answer(stream)
}

fn read_answer(mut stream: TcpStream) -> io::Result<Answer> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes).into_owned();
    let (head, body) = text.split_once("\r\n\r\n").ok_or_else(|| io::Error::other("the answer has no end of its head"))?;
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or_else(|| io::Error::other("the answer has no status"))?;
    Ok(Answer { status, body: body.to_owned() })
}
