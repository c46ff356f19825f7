//! A client's side of the relay: one session at a time, which is replaced when it breaks.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use actix_codec::Decoder;
use actix_http::ws::{Frame, Message};
use actix_web::web::{Bytes, BytesMut};
use futures_util::future::select_ok;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    sync::{Notify, broadcast, mpsc, watch},
    task::AbortHandle,
    time::{MissedTickBehavior, interval, sleep, timeout},
};

use super::{BATCH_BYTES, Notice, RelayUrl, Welcome, append, codec, connect::Socket, pack, unpack};
use crate::{
    runtime::backoff,
    time::{millis, secs},
};

/// Datagrams in each direction. QUIC resends those that are dropped.
const QUEUE_MAX: usize = 2048;
const PING_INTERVAL: Duration = secs(1);
/// Short enough to replace a session before the nodes take the client for lost.
const SILENCE_MAX: Duration = secs(3);
const CONNECT_TIMEOUT: Duration = secs(6);
/// When each attempt to connect starts. A load balancer may pass the first one to a master that has just failed.
const ATTEMPT_DELAYS: [Duration; 2] = [Duration::ZERO, secs(1)];
const RETRY_DELAYS: (Duration, Duration) = (millis(50), secs(2));

#[derive(Debug)]
enum State {
    Connecting,
    Anonymous(Welcome),
    Admitted(Welcome),
    Failed(String),
}

#[derive(Debug)]
pub(crate) struct Tunnel {
    outgoing: mpsc::Sender<Message>,
    incoming: Mutex<mpsc::Receiver<(SocketAddr, Bytes)>>,
    shared: Arc<Shared>,
    task: AbortHandle,
}

#[derive(Debug)]
struct Shared {
    wanted: Notify,
    state: watch::Sender<State>,
    incoming: mpsc::Sender<(SocketAddr, Bytes)>,
    unknown: broadcast::Sender<SocketAddr>,
}

impl Tunnel {
    /// It runs on the current thread's runtime, and connects to one of the URLs once it is needed. There must be at least one.
    pub(crate) fn new(urls: Vec<RelayUrl>) -> Tunnel {
        let (outgoing, unsent) = mpsc::channel(QUEUE_MAX);
        let (received, incoming) = mpsc::channel(QUEUE_MAX);
        let shared = Arc::new(Shared {
            wanted: Notify::new(),
            state: watch::Sender::new(State::Connecting),
            incoming: received,
            unknown: broadcast::Sender::new(64),
        });
        let task = tokio::spawn(shared.clone().keep_open(urls, unsent)).abort_handle();
        Tunnel { outgoing, incoming: Mutex::new(incoming), shared, task }
    }

    /// Waits for a session, or for the attempt to open one to fail.
    pub(crate) async fn open(&self) -> io::Result<Welcome> {
        self.shared.wanted.notify_one();
        let mut state = self.shared.state.subscribe();
        loop {
            match &*state.borrow_and_update() {
                State::Anonymous(welcome) | State::Admitted(welcome) => return Ok(*welcome),
                State::Failed(why) => return Err(io::Error::other(why.clone())),
                State::Connecting => {}
            }
            state.changed().await.map_err(io::Error::other)?;
        }
    }

    /// Waits until there is a session that the master has not admitted.
    pub(crate) async fn unclaimed(&self) -> Option<Welcome> {
        let mut state = self.shared.state.subscribe();
        loop {
            if let State::Anonymous(welcome) = *state.borrow_and_update() {
                return Some(welcome);
            }
            state.changed().await.ok()?;
        }
    }

    /// Completes when the master reports that the cluster has no such node.
    pub(crate) async fn unknown(&self, node: SocketAddr) {
        let mut reports = self.shared.unknown.subscribe();
        while reports.recv().await != Ok(node) {}
    }

    pub(crate) fn send(&self, to: SocketAddr, datagram: &[u8]) {
        let _dropped = self.outgoing.try_send(pack(to, datagram));
    }

    pub(crate) fn poll_receive(&self, cx: &mut Context<'_>) -> Poll<Option<(SocketAddr, Bytes)>> {
        self.incoming.lock().poll_recv(cx)
    }

    pub(crate) fn close(&self) {
        self.task.abort();
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        self.close();
    }
}

impl Shared {
    async fn keep_open(self: Arc<Self>, urls: Vec<RelayUrl>, mut unsent: mpsc::Receiver<Message>) {
        self.wanted.notified().await;
        let mut delay = RETRY_DELAYS.0;
        loop {
            let attempts =
                Vec::from_iter(urls.iter().flat_map(|url| ATTEMPT_DELAYS.map(|delay| Box::pin(connect(url, delay)))));
            let ended = match select_ok(attempts).await.map(|(socket, _)| socket) {
                Ok(socket) => {
                    let (reader, writer) = tokio::io::split(socket);
                    tokio::try_join!(self.read(reader), write(writer, &mut unsent)).map(drop)
                }
                Err(error) => Err(error),
            };
            let why = ended.err().map(|error| error.to_string()).unwrap_or_default();
            tracing::debug!(why, "no connection to the relay");
            let had_session = matches!(*self.state.borrow(), State::Anonymous(_) | State::Admitted(_));
            self.state.send_replace(if had_session { State::Connecting } else { State::Failed(why) });
            delay = if had_session { RETRY_DELAYS.0 } else { backoff::doubled(delay, RETRY_DELAYS.1) };
            sleep(delay).await;
        }
    }

    async fn read(&self, mut socket: impl AsyncRead + Unpin) -> io::Result<()> {
        let mut codec = codec().client_mode();
        let mut bytes = BytesMut::new();
        loop {
            match codec.decode(&mut bytes).map_err(io::Error::other)? {
                Some(Frame::Binary(message)) => {
                    if let Some(datagram) = unpack(&message) {
                        self.incoming.send(datagram).await.map_err(io::Error::other)?;
                    }
                }
                Some(Frame::Text(text)) => self.on_notice(&text),
                Some(_) => {}
                None => {
                    bytes.reserve(BATCH_BYTES);
                    if !matches!(timeout(SILENCE_MAX, socket.read_buf(&mut bytes)).await, Ok(Ok(1..))) {
                        return Err(io::Error::other("the relay has closed the connection, or is silent"));
                    }
                }
            }
        }
    }

    fn on_notice(&self, text: &[u8]) {
        match serde_json::from_slice(text) {
            Ok(Notice::Welcome(welcome)) => _ = self.state.send_replace(State::Anonymous(welcome)),
            Ok(Notice::Admitted) => self.state.send_modify(|state| {
                if let State::Anonymous(welcome) = *state {
                    *state = State::Admitted(welcome);
                }
            }),
            Ok(Notice::Unknown(node)) => _ = self.unknown.send(node),
            Err(_) => {}
        }
    }
}

async fn connect(url: &RelayUrl, delay: Duration) -> io::Result<Box<dyn Socket>> {
    sleep(delay).await;
    let opened = timeout(CONNECT_TIMEOUT - delay, url.open()).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    opened.map_err(|error| io::Error::other(format!("cannot reach {url}: {error}")))
}

async fn write(mut socket: impl AsyncWrite + Unpin, unsent: &mut mpsc::Receiver<Message>) -> io::Result<()> {
    let mut pings = interval(PING_INTERVAL);
    pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut bytes = BytesMut::new();
    loop {
        let next = poll_fn(|cx| match pings.poll_tick(cx) {
            Poll::Ready(_) => Poll::Ready(Some(Message::Ping(Bytes::new()))),
            Poll::Pending => unsent.poll_recv(cx),
        });
        let first = next.await.ok_or(io::ErrorKind::BrokenPipe)?;
        append(codec().client_mode(), first, &mut bytes);
        while bytes.len() < BATCH_BYTES
            && let Ok(message) = unsent.try_recv()
        {
            append(codec().client_mode(), message, &mut bytes);
        }
        socket.write_all_buf(&mut bytes).await?;
        socket.flush().await?;
    }
}
