//! A master's side of one relay session.

use std::{
    collections::BTreeMap,
    future::poll_fn,
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    pin::pin,
    sync::Arc,
    task::Poll,
    time::Duration,
};

use actix_codec::Decoder;
use actix_http::ws::{self, Frame, Message};
use actix_web::{
    HttpRequest, HttpResponse,
    body::BodyStream,
    web::{Bytes, BytesMut, Payload},
};
use futures_util::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{self, FuturesUnordered},
};
use tokio::{
    net::UdpSocket,
    sync::{mpsc, watch},
    time::{Instant, Interval, interval},
};

use crate::{
    Node,
    management::http::{connection::Socket, gateway::Gateway},
    network::{
        relay::{BATCH_BYTES, MESSAGE_MAX, Notice, Welcome, append, codec, pack, unpack},
        transport::{bind, socket::is_stray},
    },
    time::secs,
};

/// For a silent client, and for one that does not authenticate.
const TIMEOUT: Duration = secs(20);
/// A port that a node has given up may be another program's by then.
const RECHECK_INTERVAL: Duration = secs(30);
const LOOKUPS_MAX: usize = 64;
/// Batches that wait for the client. Further datagrams stay in the kernel's buffer.
const QUEUE_MAX: usize = 8;

pub(in crate::management::http) fn accept(
    node: Node,
    gateway: Arc<dyn Gateway>,
    request: &HttpRequest,
    (connection, client): (Socket, IpAddr),
    body: Payload,
) -> io::Result<HttpResponse> {
    let mut response = ws::handshake(request.head()).map_err(io::Error::other)?;
    let master = node.address();
    let listen_address = node.core.http().listen_address.get().copied().unwrap_or(master);
    let (socket, path) = open_socket(listen_address, master.ip())?;
    let socket = UdpSocket::from_std(socket)?;
    let (id, admission) = node.core.http().relay.open(path.source, client);
    let (output, mut batches) = mpsc::channel(QUEUE_MAX);
    let welcome = Welcome { session: id, master, leader: gateway.leader() };
    let mut session = Session {
        node,
        gateway,
        socket,
        local_master: path.destination,
        output,
        admission,
        known: BTreeMap::new(),
        held: BTreeMap::new(),
        lookups: FuturesUnordered::new(),
    };
    session.notify(&Notice::Welcome(welcome));
    actix_rt::spawn(async move {
        session.run(body).await;
        session.node.core.http().relay.close(id);
        // The connection is open for as long as it has the response. Its client may have stopped reading.
        if !session.output.is_closed() {
            connection.abort();
        }
    });
    let batches = stream::poll_fn(move |cx| batches.poll_recv(cx)).map(Ok::<_, io::Error>);
    Ok(HttpResponse::from(response.body(BodyStream::new(batches))).map_into_boxed_body())
}

/// The addresses of a datagram from a session to its own master.
struct LocalPath {
    source: SocketAddr,
    destination: SocketAddr,
}

/// The master recognises a session by the source of its datagrams, and counts failed logins against that session's client. So
/// they must stay on this host: the advertised address may be a router's, which would replace the source.
fn open_socket(listen_address: SocketAddr, advertised: IpAddr) -> io::Result<(std::net::UdpSocket, LocalPath)> {
    let listens_everywhere = listen_address.ip().is_unspecified();
    let own_ip = if listens_everywhere { advertised } else { listen_address.ip() };
    let (socket, source, destination) = match bind::datagrams((own_ip, 0).into()) {
        Ok(socket) => (socket, own_ip, own_ip),
        Err(error) if !listens_everywhere => return Err(error),
        Err(_) => {
            let (wildcard, loopback): (IpAddr, IpAddr) = match advertised {
                IpAddr::V4(_) => (Ipv4Addr::UNSPECIFIED.into(), Ipv4Addr::LOCALHOST.into()),
                IpAddr::V6(_) => (Ipv6Addr::UNSPECIFIED.into(), Ipv6Addr::LOCALHOST.into()),
            };
            // A peer on loopback gets larger packets, which suit the client's link less.
            let destination = bind::outward(wildcard).filter(|ip| ip.is_ipv4() == wildcard.is_ipv4()).unwrap_or(loopback);
            (bind::datagrams((wildcard, 0).into())?, bind::source_for(destination)?, destination)
        }
    };
    let source = SocketAddr::new(source.to_canonical(), socket.local_addr()?.port());
    Ok((socket, LocalPath { source, destination: SocketAddr::new(destination, listen_address.port()) }))
}

enum Event {
    FromClient(Bytes),
    FromNodes,
    Admitted,
    LookedUp(SocketAddr, Option<bool>),
    CheckDue,
}

struct Session {
    node: Node,
    gateway: Arc<dyn Gateway>,
    socket: UdpSocket,
    /// This master's address on its own host. The client knows only the advertised one.
    local_master: SocketAddr,
    output: mpsc::Sender<Bytes>,
    admission: watch::Receiver<bool>,
    /// The cluster's nodes that the client uses, each with the time of its last check.
    known: BTreeMap<SocketAddr, Instant>,
    /// The first datagram to each address that is being looked up.
    held: BTreeMap<SocketAddr, Bytes>,
    lookups: FuturesUnordered<BoxFuture<'static, (SocketAddr, Option<bool>)>>,
}

impl Session {
    async fn run(&mut self, mut body: Payload) -> Option<()> {
        let mut codec = codec();
        let mut input = BytesMut::new();
        let mut deadline = Instant::now() + TIMEOUT;
        let mut checks = interval(TIMEOUT / 10);
        loop {
            match self.next_event(&mut body, &mut checks).await? {
                Event::FromClient(piece) => {
                    input.extend_from_slice(&piece);
                    while let Some(frame) = codec.decode(&mut input).ok()? {
                        self.on_frame(frame).await?;
                    }
                    // The codec checks a frame's size only when it is complete.
                    if input.len() > 2 * MESSAGE_MAX {
                        return None;
                    }
                    if *self.admission.borrow() {
                        deadline = Instant::now() + TIMEOUT;
                    }
                }
                Event::FromNodes => self.pass_on(),
                Event::Admitted => self.notify(&Notice::Admitted),
                Event::LookedUp(address, is_node) => self.on_lookup(address, is_node).await,
                Event::CheckDue if Instant::now() > deadline => return None,
                Event::CheckDue => self.known.retain(|_, checked| checked.elapsed() < 2 * RECHECK_INTERVAL),
            }
        }
    }

    /// `None` if the client has gone, or the session was evicted.
    async fn next_event(&mut self, body: &mut Payload, checks: &mut Interval) -> Option<Event> {
        // One busy session must not hold up the server's thread.
        tokio::task::coop::consume_budget().await;
        let is_admitted = *self.admission.borrow();
        let mut admitted = pin!(self.admission.changed());
        let mut readable = pin!(can_pass_on(&self.socket, &self.output));
        poll_fn(|cx| {
            if let Poll::Ready(changed) = admitted.poll_unpin(cx) {
                return Poll::Ready(changed.ok().map(|()| Event::Admitted));
            }
            if is_admitted && let Poll::Ready(Some((address, is_node))) = self.lookups.poll_next_unpin(cx) {
                return Poll::Ready(Some(Event::LookedUp(address, is_node)));
            }
            if checks.poll_tick(cx).is_ready() {
                return Poll::Ready(Some(Event::CheckDue));
            }
            if let Poll::Ready(ready) = readable.poll_unpin(cx) {
                return Poll::Ready(ready.map(|()| Event::FromNodes));
            }
            body.poll_next_unpin(cx).map(|piece| piece?.ok().map(Event::FromClient))
        })
        .await
    }

    async fn on_frame(&mut self, frame: Frame) -> Option<()> {
        match frame {
            Frame::Binary(message) => {
                let (to, datagram) = unpack(&message).filter(|(_, datagram)| !is_stray(datagram))?;
                self.on_datagram(to, datagram).await;
            }
            Frame::Ping(bytes) => self.send(Message::Pong(bytes)),
            Frame::Close(_) => return None,
            _ => {}
        }
        Some(())
    }

    async fn on_datagram(&mut self, to: SocketAddr, datagram: Bytes) {
        if to == self.node.address() {
            let _dropped = self.socket.send_to(&datagram, self.local_master).await;
            return;
        }
        if self.known.contains_key(&to) {
            let _dropped = self.socket.send_to(&datagram, to).await;
        }
        let is_due = self.known.get(&to).is_none_or(|checked| checked.elapsed() > RECHECK_INTERVAL);
        if is_due && self.held.len() < LOOKUPS_MAX && !self.held.contains_key(&to) {
            self.held.insert(to, Bytes::copy_from_slice(&datagram));
            self.lookups.push(self.gateway.is_node(self.node.clone(), to).map(move |is_node| (to, is_node)).boxed());
        }
    }

    /// The address under which the client knows the sender of a datagram. `None` if the session does not reach that sender.
    fn node_at(&self, sender: SocketAddr) -> Option<SocketAddr> {
        if sender == self.local_master {
            return Some(self.node.address());
        }
        self.known.contains_key(&sender).then_some(sender)
    }

    async fn on_lookup(&mut self, address: SocketAddr, is_node: Option<bool>) {
        let held = self.held.remove(&address).unwrap_or_default();
        match is_node {
            Some(false) => {
                self.known.remove(&address);
                self.notify(&Notice::Unknown(address));
            }
            // Connections go on while the masters have no leader.
            _ if self.known.contains_key(&address) => _ = self.known.insert(address, Instant::now()),
            Some(true) => {
                self.known.insert(address, Instant::now());
                let _dropped = self.socket.send_to(&held, address).await;
            }
            None => {}
        }
    }

    /// Queues one batch of the nodes' datagrams for the client.
    fn pass_on(&self) {
        let mut datagram = [0; MESSAGE_MAX];
        let mut batch = BytesMut::new();
        while batch.len() < BATCH_BYTES
            && let Ok((length, sender)) = self.socket.try_recv_from(&mut datagram)
            && let Some(from) = self.node_at(sender)
        {
            append(codec(), pack(from, &datagram[..length]), &mut batch);
        }
        if !batch.is_empty() {
            let _dropped = self.output.try_send(batch.freeze());
        }
    }

    fn notify(&self, notice: &Notice) {
        self.send(Message::Text(serde_json::json!(notice).to_string().into()));
    }

    fn send(&self, message: Message) {
        let mut bytes = BytesMut::new();
        append(codec(), message, &mut bytes);
        let _dropped = self.output.try_send(bytes.freeze());
    }
}

/// Leaves half of the queue to notices.
async fn can_pass_on(socket: &UdpSocket, output: &mpsc::Sender<Bytes>) -> Option<()> {
    drop(output.reserve_many(QUEUE_MAX / 2).await.ok()?);
    socket.readable().await.ok()
}
