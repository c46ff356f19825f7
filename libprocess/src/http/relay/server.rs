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

use super::{BATCH_BYTES, MESSAGE_MAX, Notice, Welcome, append, codec, pack, unpack};
use crate::{
    Node,
    http::{connection::Socket, gateway::Gateway},
    time::secs,
    transport::{bind, socket::is_stray},
};

/// For a silent client, and for one that does not authenticate.
const TIMEOUT: Duration = secs(20);
/// A port that a node has given up may be another program's by then.
const RECHECK_INTERVAL: Duration = secs(30);
const LOOKUPS_MAX: usize = 64;
/// Batches that wait for the client. Further datagrams stay in the kernel's buffer.
const QUEUE_MAX: usize = 8;

pub(in crate::http) fn accept(
    node: Node,
    gateway: Arc<dyn Gateway>,
    request: &HttpRequest,
    (connection, client): (Socket, IpAddr),
    body: Payload,
) -> io::Result<HttpResponse> {
    let mut response = ws::handshake(request.head()).map_err(io::Error::other)?;
    let master = node.address();
    let any: IpAddr = if master.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    // The advertised address may be a router's.
    let socket = bind::datagrams((master.ip(), 0).into()).or_else(|_| bind::datagrams((any, 0).into()))?;
    let socket = UdpSocket::from_std(socket)?;
    let (id, admission) = node.core.http().relay.open(socket.local_addr()?, client);
    let (output, mut batches) = mpsc::channel(QUEUE_MAX);
    let welcome = Welcome { session: id, master, leader: gateway.leader() };
    let mut session = Session {
        node,
        gateway,
        socket,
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
        if self.reaches(to) {
            let _dropped = self.socket.send_to(&datagram, to).await;
        }
        let is_due =
            to != self.node.address() && self.known.get(&to).is_none_or(|checked| checked.elapsed() > RECHECK_INTERVAL);
        if is_due && self.held.len() < LOOKUPS_MAX && !self.held.contains_key(&to) {
            self.held.insert(to, Bytes::copy_from_slice(&datagram));
            self.lookups.push(self.gateway.is_node(self.node.clone(), to).map(move |is_node| (to, is_node)).boxed());
        }
    }

    fn reaches(&self, address: SocketAddr) -> bool {
        address == self.node.address() || self.known.contains_key(&address)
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
            && let Ok((length, from)) = self.socket.try_recv_from(&mut datagram)
            && self.reaches(from)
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
