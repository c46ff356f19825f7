//! The TCP client below both protocols. An HTTP library would cost more than the few lines that Redis needs.

use std::net::SocketAddr;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use super::Outcome;

const READ_BYTES: usize = 64 << 10;

pub(super) struct Connection {
    socket: TcpStream,
    buffer: Vec<u8>,
    /// The bytes before it have been taken.
    position: usize,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Outcome<Connection> {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(Connection { socket, buffer: Vec::new(), position: 0 })
    }

    pub(super) async fn send(&mut self, text: &str) -> Outcome<()> {
        Ok(self.socket.write_all(text.as_bytes()).await?)
    }

    /// The next line, without its CR and LF.
    pub(super) async fn line(&mut self) -> Outcome<&[u8]> {
        loop {
            match self.buffer[self.position..].iter().position(|byte| *byte == b'\r') {
                Some(length) => return self.line_of(length).await,
                None => self.fill().await?,
            }
        }
    }

    /// The next `length` bytes, which CR and LF must follow.
    pub(super) async fn line_of(&mut self, length: usize) -> Outcome<&[u8]> {
        while self.buffer.len() < self.position + length + 2 {
            self.fill().await?;
        }
        let start = self.position;
        self.position += length + 2;
        let line = self.buffer[start..self.position].strip_suffix(b"\r\n");
        line.ok_or_else(|| format!("the server has not ended a line after {length} bytes").into())
    }

    async fn fill(&mut self) -> Outcome<()> {
        self.buffer.drain(..self.position);
        self.position = 0;
        self.buffer.reserve(READ_BYTES);
        if self.socket.read_buf(&mut self.buffer).await? == 0 {
            return Err("the server has closed the connection".into());
        }
        Ok(())
    }
}
