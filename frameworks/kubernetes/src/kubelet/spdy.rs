//! The part of SPDY/3.1 over which the API server talks to kubelets. The client opens all streams, and has no flow control.

mod headers;

use std::{io, time::Duration};

use libprocess::{Node, http::Request};
use mesos_framework::prelude::*;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf},
    sync::Mutex,
};

use self::headers::Headers;
use super::{Connection, until};

/// The first word of a control frame has this bit, the version and the type. That of a data frame is its stream.
const CONTROL: u32 = 1 << 31;
const SYN_STREAM: u32 = 0x8003_0001;
const SYN_REPLY: u32 = 0x8003_0002;
const RST_STREAM: u32 = 0x8003_0003;
const PING: u32 = 0x8003_0006;
const FIN: u8 = 1;
/// A server's pings have even ids.
const OWN_PING: u32 = 2;
const PING_INTERVAL: Duration = secs(10);
const MAX_FRAME_BYTES: usize = 1 << 20;

pub(super) fn require(request: &Request, protocol: &str) -> Result<(), ApiError> {
    let has = |name: &str, wanted: &str| {
        request.headers.get(name).is_some_and(|list| list.split(',').any(|value| value.trim().eq_ignore_ascii_case(wanted)))
    };
    if has("upgrade", "SPDY/3.1") && has("x-stream-protocol-version", protocol) {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "Mesos needs SPDY with {protocol}, or a protocol that the API server translates; use kubectl"
    )))
}

#[derive(Debug, PartialEq)]
pub(super) enum Frame {
    Open { stream: u32, headers: Headers },
    Data { stream: u32, bytes: Vec<u8>, is_last: bool },
    Reset { stream: u32 },
    Ping(u32),
    Other,
}

impl Frame {
    fn parse(kind: u32, flags: u8, body: Vec<u8>, decoder: &mut headers::Decoder) -> io::Result<Frame> {
        if kind & CONTROL == 0 {
            return Ok(Frame::Data { stream: kind, bytes: body, is_last: flags & FIN != 0 });
        }
        let id = u32::from_be_bytes(*body.first_chunk().ok_or(io::ErrorKind::InvalidData)?);
        Ok(match kind {
            // The block follows two stream ids and a priority.
            SYN_STREAM => {
                Frame::Open { stream: id & !CONTROL, headers: decoder.decode(body.get(10..).unwrap_or_default())? }
            }
            RST_STREAM => Frame::Reset { stream: id },
            PING if id != OWN_PING => Frame::Ping(id),
            _ => Frame::Other,
        })
    }
}

pub(super) struct Reader {
    socket: ReadHalf<Connection>,
    decoder: headers::Decoder,
    /// Goes before the next header block that is sent.
    preamble: &'static [u8],
}

impl Reader {
    pub(super) fn new(socket: ReadHalf<Connection>) -> Reader {
        Reader { socket, decoder: headers::Decoder::default(), preamble: headers::STREAM_START }
    }

    /// Reads until the client closes the connection.
    pub(super) async fn discard(mut self) -> io::Result<()> {
        tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await.map(drop)
    }

    /// Also accepts a new stream, and answers a ping. Fails when the client has gone.
    pub(super) async fn next(&mut self, writer: &Writer) -> io::Result<Frame> {
        let kind = self.socket.read_u32().await?;
        let flags_and_length = self.socket.read_u32().await?;
        let length = (flags_and_length & 0xff_ffff) as usize;
        if length > MAX_FRAME_BYTES {
            return Err(io::Error::other("a frame exceeds 1 MiB"));
        }
        let mut body = vec![0; length];
        self.socket.read_exact(&mut body).await?;
        let frame = Frame::parse(kind, (flags_and_length >> 24) as u8, body, &mut self.decoder)?;
        match frame {
            Frame::Open { stream, .. } => {
                let reply = [&stream.to_be_bytes()[..], std::mem::take(&mut self.preamble), &headers::empty()].concat();
                writer.frame(SYN_REPLY, 0, &reply).await?;
            }
            Frame::Ping(id) => writer.frame(PING, 0, &id.to_be_bytes()).await?,
            _ => {}
        }
        Ok(frame)
    }
}

pub(super) struct Writer(Mutex<Output>);

struct Output {
    socket: WriteHalf<Connection>,
    /// The rest of a frame whose sender was cancelled goes out before the next frame.
    unsent: io::Cursor<Vec<u8>>,
}

impl Writer {
    pub(super) async fn upgrade(socket: WriteHalf<Connection>, protocol: &str) -> io::Result<Writer> {
        let writer = Writer(Mutex::new(Output { socket, unsent: io::Cursor::default() }));
        let headers = format!("Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\nX-Stream-Protocol-Version: {protocol}");
        writer.write(format!("HTTP/1.1 101 Switching Protocols\r\n{headers}\r\n\r\n").into_bytes()).await?;
        Ok(writer)
    }

    /// Runs `work` until a ping cannot be sent. That shows a lost client even while nothing is read.
    pub(super) async fn keep_alive(&self, node: &Node, work: impl Future<Output = io::Result<()>> + Send) -> io::Result<()> {
        let lost = async {
            node.sleep(PING_INTERVAL).await;
            while self.frame(PING, 0, &OWN_PING.to_be_bytes()).await.is_ok() {
                node.sleep(PING_INTERVAL).await;
            }
        };
        until(lost, work).await.unwrap_or(Ok(()))
    }

    pub(super) async fn send(&self, stream: u32, bytes: &[u8]) -> io::Result<()> {
        self.frame(stream, 0, bytes).await
    }

    pub(super) async fn close(&self, stream: u32) -> io::Result<()> {
        self.frame(stream, FIN, &[]).await
    }

    async fn frame(&self, kind: u32, flags: u8, body: &[u8]) -> io::Result<()> {
        let flags_and_length = u32::from(flags) << 24 | body.len() as u32;
        self.write([&kind.to_be_bytes(), &flags_and_length.to_be_bytes(), body].concat()).await
    }

    async fn write(&self, bytes: Vec<u8>) -> io::Result<()> {
        let Output { socket, unsent } = &mut *self.0.lock().await;
        socket.write_all_buf(unsent).await?;
        *unsent = io::Cursor::new(bytes);
        socket.write_all_buf(unsent).await?;
        socket.flush().await
    }
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 128, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn data_is_kept_and_short_control_frames_are_refused(id in 1..10u32, flags: u8, body: Vec<u8>) {
            let parse = |kind| Frame::parse(kind, flags, body.clone(), &mut headers::Decoder::default());
            prop_assert_eq!(parse(id).unwrap(), Frame::Data { stream: id, bytes: body.clone(), is_last: flags % 2 == 1 });
            let kind = SYN_STREAM - 1 + id;
            // On rare occasions, random bytes after the zlib header inflate to a block without headers.
            let has_header_block = body.len() > 16 && headers::Decoder::default().decode(&body[10..]).is_ok();
            prop_assert_eq!(parse(kind).is_err(), body.len() < 4 || kind == SYN_STREAM && !has_header_block);
        }
    }
}
