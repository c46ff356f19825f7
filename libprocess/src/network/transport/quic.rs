//! The production carrier: QUIC on one UDP socket, with its own threads on multi-core machines.
//!
//! A link is a connection with two bidirectional streams, whose first byte names the lane. The first thread receives all
//! datagrams. A connection's encryption, timers, readers and writer share one thread, so a burst crosses threads once.

#![allow(
    clippy::disallowed_methods,
    reason = "this is the edge to the machine's clock and to the threads of the I/O runtime"
)]

mod ack_delay;
pub(super) mod config;
pub(crate) mod enrolment;
mod listener;
pub(crate) mod relayed;

use std::{
    future::{Future, poll_fn},
    io,
    net::{IpAddr, SocketAddr, UdpSocket},
    os::fd::{AsRawFd, OwnedFd, RawFd},
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures_util::FutureExt;
use parking_lot::Mutex;
use quinn::{
    Connection, ConnectionError, Endpoint, EndpointConfig, ReadError, RecvStream, Runtime, SendStream, ServerConfig,
    TransportErrorCode, VarInt, WriteError,
};
use rustls::pki_types::CertificateDer;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpSocket, TcpStream},
    sync::{mpsc, oneshot},
    time::{Instant, sleep, timeout},
};

use self::{
    config::{Kind, MTU, QuicConfigs, cannot_configure},
    listener::Listener,
    relayed::{ClientPath, Relayed},
};
use super::{
    Boxed,
    carrier::{Broken, Carrier, DialError, Lane, Link, PeerIdentity, Probe, Watched},
    connections::LinkStats,
    socket::CountingSocket,
    tls::{Configs, IdentityReader, SERVER_NAME},
    virtual_address::is_virtual,
};
use crate::{
    node::NodeCore,
    runtime::{
        engine::{Job, Worker, threads::Threads},
        os::limits,
        role::Role,
    },
};

/// The handshake timeout.
const HANDSHAKE: Duration = Duration::from_secs(5);

/// A refused TCP probe is trusted only after QUIC has had this long, and four times the probe's duration, to connect.
const REFUSED_AFTER: Duration = Duration::from_millis(30);

/// Pause before the next TCP probe, after one was accepted and closed.
const ASK_AGAIN: Duration = Duration::from_millis(5);

/// How long an accepted TCP probe waits for QUIC before it is repeated. The time triples with each probe, so that many
/// dialling nodes do not overwhelm a peer that is merely slow.
const ASK_AGAIN_MAX: Duration = Duration::from_millis(100);

/// Capacity of the accept queue.
const ACCEPTED_MAX: usize = 256;

/// Interval between health requests, which keep the server from closing the watch connection.
const WATCH_ASKS: Duration = Duration::from_secs(30);

/// Maximum number of stream chunks per read.
const PIECES: usize = 16;

/// Creates an unconnected TCP socket that can reach this address.
pub(crate) type ProbeSockets = fn(IpAddr) -> io::Result<OwnedFd>;

/// What a node sends through.
pub(crate) struct Sockets {
    pub(crate) udp: UdpSocket,
    pub(crate) probes: Option<ProbeSockets>,
    pub(crate) client: Option<ClientPath>,
}

/// QUIC over one socket.
pub(crate) struct Quic {
    /// The first one runs the endpoint.
    workers: Arc<[Arc<Worker>]>,
    endpoint: Endpoint,
    relayed: Option<Arc<Relayed>>,
    /// Open for as long as `endpoint` exists.
    descriptor: RawFd,
    probe_sockets: Option<ProbeSockets>,
    shown: Arc<Mutex<Arc<QuicConfigs>>>,
    role: Role,
    reader: IdentityReader,
    accepted: Arc<tokio::sync::Mutex<mpsc::Receiver<Arc<dyn Link>>>>,
}

impl Quic {
    /// Starts the endpoint of a node on new threads.
    pub(crate) async fn start(
        threads: &Arc<Threads>,
        io_threads: usize,
        role: Role,
        core: &Arc<NodeCore>,
        Sockets { udp: socket, probes: probe_sockets, client }: Sockets,
        configs: Configs,
    ) -> io::Result<Arc<Quic>> {
        let descriptor = socket.as_raw_fd();
        let reader = configs.reader.clone();
        let shown = QuicConfigs::new(configs, role)?;
        let workers = (0..io_threads.max(1)).map(|_| threads.io_thread()).collect::<io::Result<Arc<[_]>>>()?;
        let strays = Arc::new(AtomicU64::new(0));
        let counted = strays.clone();
        core.metrics.pull("transport/stray_datagrams", move || counted.load(Ordering::Relaxed) as f64);
        let (started, endpoint) = oneshot::channel();
        let (links, accepted) = mpsc::channel(ACCEPTED_MAX);
        let listener = Arc::new(Listener {
            shown: Arc::new(Mutex::new(Arc::new(shown))),
            reader: reader.clone(),
            links,
            pending: Default::default(),
            core: Arc::downgrade(core),
            threads: threads.clone(),
            workers: workers.clone(),
        });
        let shown = listener.shown.clone();
        threads.spawn_local(&workers[0], move || {
            Box::pin(async move {
                let server = listener.shown.lock().server(Kind::Remote);
                let endpoint = open(socket, strays, &server);
                let opened = endpoint.as_ref().ok().cloned();
                let _ = started.send((endpoint, client.map_or(Ok(None), Relayed::open)));
                if let Some(endpoint) = opened {
                    listener.serve(endpoint).await;
                }
            })
        });
        let (endpoint, relayed) = endpoint.await.map_err(|_| io::Error::other("cannot start the QUIC thread"))?;
        Ok(Arc::new(Quic {
            workers,
            endpoint: endpoint?,
            relayed: relayed?,
            descriptor,
            probe_sockets,
            shown,
            role,
            reader,
            accepted: Arc::new(tokio::sync::Mutex::new(accepted)),
        }))
    }

    /// To be called once the node can send messages.
    pub(crate) fn claim_relay(&self, core: &Arc<NodeCore>) {
        if let Some(relayed) = self.relayed.clone() {
            Job::start(&self.workers[0], relayed.claim_sessions(Arc::downgrade(core)));
        }
    }

    /// Replaces the TLS configuration for new connections. Existing ones are unaffected.
    pub(crate) fn show(&self, configs: Configs) -> io::Result<()> {
        let shown = Arc::new(QuicConfigs::new(configs, self.role)?);
        *self.shown.lock() = shown;
        Ok(())
    }
}

fn open(socket: UdpSocket, strays: Arc<AtomicU64>, server: &Arc<ServerConfig>) -> io::Result<Endpoint> {
    let runtime = Arc::new(quinn::TokioRuntime);
    let socket = Arc::new(CountingSocket::new(runtime.wrap_udp_socket(socket)?, strays));
    Endpoint::new_with_abstract_socket(endpoint_config()?, Some((**server).clone()), socket, runtime)
}

fn endpoint_config() -> io::Result<EndpointConfig> {
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(MTU.1).map_err(cannot_configure)?;
    // With greasing, half of all packets would lack the fixed bit that distinguishes them from stray datagrams.
    config.grease_quic_bit(false);
    Ok(config)
}

/// The identity in the peer's certificate.
fn read_identity(reader: &IdentityReader, connection: &Connection) -> Result<PeerIdentity, super::tls::IdentityError> {
    reader.read(peer_certificate(connection).as_ref(), canonical(connection.remote_address()))
}

fn peer_certificate(connection: &Connection) -> Option<CertificateDer<'static>> {
    connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?.first().cloned()
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

async fn connect(
    connecting: quinn::Connecting,
    reader: IdentityReader,
    is_relayed: bool,
) -> Result<Arc<dyn Link>, DialError> {
    let connection = connecting.await.map_err(dial_error)?;
    let proof = read_identity(&reader, &connection).map_err(|error| {
        let why = error.to_string();
        connection.close(VarInt::from_u32(1), why.as_bytes());
        DialError::Denied(why)
    })?;
    let mut lanes = Vec::new();
    for lane in [Lane::Control, Lane::Bulk] {
        let (mut send, receive) = connection.open_bi().await.map_err(dial_error)?;
        // The peer sees a stream only once data is sent on it.
        let said = send.write_all(&[lane as u8]).await;
        said.map_err(|error| DialError::Unreachable(written(&error).why))?;
        lanes.push((send, receive));
    }
    match <[_; 2]>::try_from(lanes) {
        Ok([control, bulk]) => {
            Ok(Arc::new(QuicLink { is_relayed, ..QuicLink::over(connection, proof, control, bulk, Weak::new()) }))
        }
        Err(_) => unreachable!("one stream was opened per lane"),
    }
}

fn dial_error(error: ConnectionError) -> DialError {
    match (&error, broken(&error)) {
        (ConnectionError::ConnectionClosed(frame), _) if frame.error_code == TransportErrorCode::CONNECTION_REFUSED => {
            DialError::Busy
        }
        (_, Broken { why, denied: true }) => DialError::Denied(why),
        (_, Broken { why, denied: false }) => DialError::Unreachable(why),
    }
}

impl Carrier for Quic {
    fn worker(&self) -> &Arc<Worker> {
        &self.workers[0]
    }

    fn dial(&self, node: SocketAddr) -> Boxed<Result<Arc<dyn Link>, DialError>> {
        if is_virtual(node) {
            return Box::pin(async {
                Err(DialError::Unreachable("the client has no address, so it must connect first".to_owned()))
            });
        }
        let (endpoint, client) = (self.endpoint.clone(), self.shown.lock().client(node));
        let reader = self.reader.clone();
        let probe_sockets = self.probe_sockets;
        let direct = Box::pin(async move {
            let connecting = endpoint.connect_with(client, node, SERVER_NAME);
            let connecting = connecting.map_err(|error| DialError::Unreachable(error.to_string()))?;
            let refused = async {
                let Some(_permit) = limits::PROBES.acquire() else { return std::future::pending().await };
                let mut hold = ASK_AGAIN_MAX;
                loop {
                    let asked = Instant::now();
                    match connect_probe(probe_sockets, node).await {
                        // A dying process closes its sockets one by one, so it may accept the probe and be gone a moment
                        // later.
                        Ok(mut stream) => {
                            if timeout(hold, stream.read(&mut [0])).await.is_err() {
                                hold *= 3;
                            }
                        }
                        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                            sleep(REFUSED_AFTER.max(4 * asked.elapsed())).await;
                            return DialError::Refused;
                        }
                        // A connection in the accept queue is reset if the process exits.
                        Err(_) => sleep(ASK_AGAIN_MAX).await,
                    }
                    sleep(ASK_AGAIN).await;
                }
            };
            let late = async {
                sleep(HANDSHAKE).await;
                DialError::Unreachable("timed out".to_owned())
            };
            either(connect(connecting, reader, false), either(refused, late).map(Err)).await
        });
        match self.relayed.clone() {
            Some(relayed) => Box::pin(relayed.dial(direct, node, self.shown.lock().client(node), self.reader.clone())),
            None => direct,
        }
    }

    fn accept(&self) -> Boxed<Option<Arc<dyn Link>>> {
        let accepted = self.accepted.clone();
        Box::pin(async move { accepted.lock().await.recv().await })
    }

    fn watch(&self, node: SocketAddr, probe: Probe) -> Boxed<Watched> {
        let probe_sockets = self.probe_sockets;
        Box::pin(async move {
            let (budget, exhausted) = match probe {
                Probe::MasterToAgent => (&limits::PROBES_OF_AGENTS, Watched::Declined),
                _ => (&limits::PROBES, Watched::Unknown),
            };
            let Some(_permit) = budget.acquire() else { return exhausted };
            match connect_probe(probe_sockets, node).await {
                Ok(stream) => watch(stream, node, probe == Probe::AgentToMaster).await,
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Watched::Refused,
                Err(_) => Watched::Unknown,
            }
        })
    }

    fn release_port(&self) {
        if let Some(relayed) = &self.relayed {
            relayed.tunnel.close();
        }
        // quinn closes its socket only with the last handle of the endpoint and of each connection, and any PID may hold one.
        if let Err(error) = super::bind::unbind(self.descriptor) {
            tracing::warn!(%error, "cannot free the node's UDP port");
        }
    }

    fn shut_down(&self) -> Boxed<()> {
        let endpoints = [Some(self.endpoint.clone()), self.relayed.as_ref().map(|relayed| relayed.endpoint.clone())];
        let close = |endpoint: Endpoint| async move {
            endpoint.close(VarInt::from_u32(0), b"the node is shutting down");
            endpoint.wait_idle().await;
        };
        Box::pin(futures_util::future::join_all(endpoints.into_iter().flatten().map(close)).map(drop))
    }
}

async fn connect_probe(sockets: Option<ProbeSockets>, node: SocketAddr) -> io::Result<TcpStream> {
    let Some(create) = sockets else { return TcpStream::connect(node).await };
    let socket = std::net::TcpStream::from(create(node.ip())?);
    socket.set_nonblocking(true)?;
    TcpSocket::from_std_stream(socket).connect(node).await
}

/// Keeps the connection open and waits until the other side closes it.
async fn watch(mut stream: TcpStream, node: SocketAddr, optional: bool) -> Watched {
    let header = if optional { format!("{}: 1\r\n", limits::OPTIONAL_PROBE) } else { String::new() };
    let ask = format!("GET /health HTTP/1.1\r\nhost: {node}\r\n{header}\r\n");
    let mut answer = [0; 1024];
    loop {
        if stream.write_all(ask.as_bytes()).await.is_err() {
            return Watched::Closed;
        }
        let asks_again = timeout(WATCH_ASKS, async {
            loop {
                match stream.read(&mut answer).await {
                    Ok(0) => return Watched::Closed,
                    Ok(count) if optional && answer[..count].starts_with(b"HTTP/1.1 429") => return Watched::Declined,
                    Ok(_) => {}
                    Err(error) if error.kind() == io::ErrorKind::TimedOut => return Watched::Unknown,
                    Err(_) => return Watched::Closed,
                }
            }
        });
        if let Ok(watched) = asks_again.await {
            return watched;
        }
    }
}

/// The output of the first future to complete. `one` wins a tie.
async fn either<T>(one: impl Future<Output = T>, other: impl Future<Output = T>) -> T {
    let (mut one, mut other) = (pin!(one), pin!(other));
    poll_fn(|cx| match one.as_mut().poll(cx) {
        Poll::Pending => other.as_mut().poll(cx),
        ready => ready,
    })
    .await
}

/// One connection.
struct QuicLink {
    connection: Connection,
    proof: PeerIdentity,
    /// Indexed by lane. Each half is polled by one job, so the locks are uncontended.
    send: [Mutex<SendStream>; 2],
    receive: [Mutex<RecvStream>; 2],
    /// The thread that drives an accepted connection.
    worker: Weak<Worker>,
    is_relayed: bool,
}

impl QuicLink {
    fn over(
        connection: Connection,
        proof: PeerIdentity,
        control: (SendStream, RecvStream),
        bulk: (SendStream, RecvStream),
        worker: Weak<Worker>,
    ) -> QuicLink {
        // Prioritise heartbeats and replies over messages. This fails only on a closed stream, which is detected later.
        let _ = control.0.set_priority(1);
        let (send, receive) = ([control.0, bulk.0].map(Mutex::new), [control.1, bulk.1].map(Mutex::new));
        QuicLink { connection, proof, send, receive, worker, is_relayed: false }
    }
}

const ABANDONED: &str = "the peer gave up the connection";

/// TLS alerts.
const EXPIRED: u64 = 45;
const NO_COMMON_PROTOCOL: u64 = 120;

fn alert(error: &ConnectionError) -> Option<u64> {
    // TLS alerts travel as 0x100 plus their number.
    let alert = |code: TransportErrorCode| u64::from(code).checked_sub(0x100).filter(|alert| *alert <= 0xff);
    match error {
        ConnectionError::TransportError(error) => alert(error.code),
        ConnectionError::ConnectionClosed(frame) => alert(frame.error_code),
        _ => None,
    }
}

/// Describes a connection error.
fn broken(error: &ConnectionError) -> Broken {
    match (error, alert(error)) {
        (_, Some(NO_COMMON_PROTOCOL)) => {
            denied("one of the two nodes has a cluster key and the other is --insecure, or their releases differ")
        }
        (_, Some(EXPIRED)) => denied(super::refusals::CERTIFICATE_DATES),
        (_, Some(_)) => denied("the two nodes belong to different clusters: their cluster keys differ"),
        (ConnectionError::VersionMismatch, _) => denied("unsupported QUIC version"),
        // A client drops the slower of its direct and its relayed connection.
        (ConnectionError::ConnectionClosed(frame), _) if frame.error_code == TransportErrorCode::APPLICATION_ERROR => {
            Broken::new(ABANDONED)
        }
        (ConnectionError::ApplicationClosed(close), _) if close.reason.is_empty() => Broken::new(ABANDONED),
        (ConnectionError::ApplicationClosed(close), _) => Broken::new(String::from_utf8_lossy(&close.reason)),
        (ConnectionError::TimedOut, _) => Broken::new("idle timeout"),
        (ConnectionError::Reset, _) => Broken::new("connection reset by peer"),
        (error, _) => Broken::new(error.to_string()),
    }
}

fn denied(why: &str) -> Broken {
    Broken { why: why.to_owned(), denied: true }
}

fn written(error: &WriteError) -> Broken {
    match error {
        WriteError::ConnectionLost(error) => broken(error),
        error => Broken::new(error.to_string()),
    }
}

fn read(error: &ReadError) -> Broken {
    match error {
        ReadError::ConnectionLost(error) => broken(error),
        error => Broken::new(error.to_string()),
    }
}

impl Link for QuicLink {
    fn identity(&self) -> &PeerIdentity {
        &self.proof
    }

    fn worker(&self) -> Option<Arc<Worker>> {
        self.worker.upgrade()
    }

    fn is_relayed(&self) -> bool {
        self.is_relayed
    }

    fn poll_read(&self, lane: Lane, cx: &mut Context<'_>, into: &mut Vec<u8>, most: usize) -> Poll<Result<(), Broken>> {
        let mut stream = self.receive[lane as usize].lock();
        // A chunk is at most one datagram, so limiting their number respects `most` if that is at least one datagram.
        let mut pieces = <[_; PIECES]>::default();
        let pieces_max = (most / usize::from(MTU.1)).clamp(1, PIECES);
        let polled = pin!(stream.read_chunks(&mut pieces[..pieces_max])).poll(cx);
        match polled {
            Poll::Pending => Poll::Pending,
            Poll::Ready(Ok(Some(n))) => {
                pieces[..n].iter().for_each(|piece| into.extend_from_slice(piece));
                Poll::Ready(Ok(()))
            }
            Poll::Ready(Ok(None)) => Poll::Ready(Err(Broken::new("connection closed by peer"))),
            Poll::Ready(Err(error)) => Poll::Ready(Err(read(&error))),
        }
    }

    fn poll_write(&self, lane: Lane, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<Result<usize, Broken>> {
        let mut stream = self.send[lane as usize].lock();
        std::pin::Pin::new(&mut *stream).poll_write(cx, bytes).map_err(|error| written(&error))
    }

    fn finish(self: Arc<Self>) -> Boxed<()> {
        Box::pin(async move {
            for send in &self.send {
                let stopped = {
                    let mut stream = send.lock();
                    // There is nothing to wait for if the stream was already finished or reset.
                    stream.finish().is_ok().then(|| stream.stopped())
                };
                if let Some(stopped) = stopped {
                    let _ = stopped.await;
                }
            }
        })
    }

    fn stats(&self) -> LinkStats {
        let stats = self.connection.stats();
        LinkStats {
            rtt: self.connection.rtt(),
            bytes_out: stats.udp_tx.bytes,
            bytes_in: stats.udp_rx.bytes,
            lost_packets: stats.path.lost_packets,
        }
    }

    fn close(&self, why: &str) {
        self.connection.close(VarInt::from_u32(0), why.as_bytes());
    }
}
