//! Endpoints over QUIC: every bound node's `http` actor handles [`Fetch`] and [`FetchStream`].
//!
//! A streamed body is sent as [`Piece`]s to a port of the caller, with backpressure. The writer detects a lost reader by a
//! failed send, and the reader detects a lost writer by an exit notice.

use std::{future::poll_fn, net::SocketAddr, sync::Arc, task::Poll, time::Duration};

use libprocess_wire::{Address, AskError, Pid, Reply};
use serde::{Deserialize, Serialize};

use super::{
    ON_BEHALF_OF, PEER_LOGIN, PEER_PRINCIPAL, Principal, Reader, Request, Response, Writer, gateway::Forward, pipe,
    routes::AnonymousAccess,
};
use crate::{
    Wire,
    network::{FETCHER, relay::Claim},
    node::{Node, NodeCore, within},
    runtime::{
        actor::{Actor, Exit, ExitNotice, Relation, context::Context, port::Sender},
        engine::Job,
        role::Role,
    },
};

/// An endpoint request over QUIC, sent to a node's `http` actor.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.fetch", version = 1)]
pub struct Fetch {
    /// The request. The receiving node sets its `role`.
    pub request: Request,
    /// Receives the response.
    pub reply: Reply<Response>,
}

/// Like [`Fetch`], for a response that may be streamed.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.fetch_stream", version = 1)]
pub struct FetchStream {
    /// The request. The receiving node sets its `role`.
    pub request: Request,
    /// Receives the chunks of a streamed body. The response's own body is then empty.
    pub pieces: Pid<Piece>,
    /// Receives the response.
    pub reply: Reply<Response>,
}

/// A chunk of a streamed body.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "libprocess.piece", version = 1)]
pub enum Piece {
    /// Data.
    Bytes(Vec<u8>),
    /// The end of the stream, or its error.
    End(Result<(), String>),
}

/// Internal header that marks a streamed response between nodes.
const IN_PIECES: &str = "libprocess-in-pieces";

/// The actor `http`.
pub(crate) struct Fetcher;

#[derive(Debug)]
pub(crate) enum Fetched {
    Whole(Sender, Fetch),
    Stream(Sender, FetchStream),
    Forwarded(Forward),
    Claimed(Sender, Claim),
    Identity(crate::management::identity::Poll),
}

impl Actor for Fetcher {
    type Args = ();
    type Message = Fetched;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        // A remote caller may link to this actor, and its exit must not end it.
        ctx.trap_exits();
        ctx.port(Fetched::Whole);
        ctx.port(Fetched::Stream);
        ctx.port(|_, poll| Fetched::Identity(poll));
        if matches!(ctx.node().role(), Role::Master | Role::Anyone) {
            ctx.port_for(&[Role::Master], |_, request| Fetched::Forwarded(request));
            ctx.port_for(&[Role::Operator, Role::Framework], Fetched::Claimed);
        }
        Ok(Fetcher)
    }

    async fn handle(&mut self, message: Fetched, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let core = ctx.slot.head.node.clone();
        let worker = &ctx.slot.head.worker;
        match message {
            Fetched::Identity(poll) => poll.answer(&core),
            Fetched::Whole(sender, fetch) => {
                let (request, anonymous) = with_identity(&core, fetch.request, &sender);
                Job::start(worker, async move {
                    let most = body_max(&core);
                    let response = async move { sendable(whole(core.serve(request, anonymous).await).await, most) };
                    if let Some(response) = fetch.reply.while_wanted(response).await {
                        fetch.reply.send(response);
                    }
                });
            }
            Fetched::Stream(sender, fetch) => {
                let (request, anonymous) = with_identity(&core, fetch.request, &sender);
                Job::start(worker, serve_stream(core, FetchStream { request, ..fetch }, anonymous));
            }
            Fetched::Forwarded(Forward { fetch, asker, anonymous }) => {
                let request = Request { role: None, asker, ..fetch.request };
                Job::start(worker, serve_stream(core, FetchStream { request, ..fetch }, anonymous));
            }
            Fetched::Claimed(sender, Claim(session)) => {
                if let Err(full) = core.http().relay.admit(session, sender.principal().unwrap_or_default()) {
                    let user = sender.principal().unwrap_or("a holder of the cluster key");
                    let cause = format!("cannot relay for {user}: {full}");
                    core.refusals.note(sender.address.unwrap_or(core.address()), &cause);
                }
            }
        }
        Ok(())
    }
}

async fn serve_stream(core: Arc<NodeCore>, fetch: FetchStream, anonymous: AnonymousAccess) {
    let response = fetch.reply.while_wanted(core.clone().serve(fetch.request, anonymous)).await;
    let Some(mut response) = response else { return };
    let stream = response.stream.take();
    if stream.is_some() {
        response.headers.insert(IN_PIECES.to_owned(), "1".to_owned());
    }
    fetch.reply.send(sendable(response, body_max(&core)));
    if let Some(reader) = stream {
        relay(&Node::from_core(core), &reader, &fetch.pieces).await;
    }
}

/// Adds the sender's authenticated identity to the request.
fn with_identity(core: &NodeCore, mut request: Request, sender: &Sender) -> (Request, AnonymousAccess) {
    request.headers.remove(PEER_PRINCIPAL);
    request.headers.extend(sender.principal().map(|principal| (PEER_PRINCIPAL.to_owned(), principal.to_owned())));
    request.headers.extend(sender.is_login().then(|| (PEER_LOGIN.to_owned(), String::new())));
    request.headers.remove(super::PEER_TOKEN_ISSUED);
    request.headers.extend(sender.token_issued().map(|time| (super::PEER_TOKEN_ISSUED.to_owned(), time.to_string())));
    // The agent of a task's node relays the requests that a master has authorised, including those that control actors.
    let is_own_agent = core.trusts_tasks() && (core.role, sender.role) == (Role::Executor, Role::Agent);
    let role = Some(if is_own_agent { Role::Operator } else { sender.role });
    let asker = sender.address.map(|address| address.to_string());
    // An --insecure network authenticates no peer, so every peer has full access.
    let insecure = role == Some(Role::Anyone) && core.role == Role::Anyone;
    let anonymous = if insecure { AnonymousAccess::All } else { AnonymousAccess::Nothing };
    // An executor's only peer is its agent, which relays inspection requests.
    let anonymous =
        if (core.role, sender.role) == (Role::Executor, Role::Agent) { AnonymousAccess::Read } else { anonymous };
    let relayed = request.headers.remove(ON_BEHALF_OF).filter(|_| sender.role == Role::Master || is_own_agent);
    let principal = relayed.map(|name| Principal { value: Some(name), claims: Default::default() });
    (Request { role, asker, stream: None, principal, ..request }, anonymous)
}

/// Size limit for a streamed body that the caller requested as a whole.
const WHOLE_MAX: usize = 1 << 20;

async fn whole(mut response: Response) -> Response {
    let Some(reader) = response.stream.take() else { return response };
    match reader.read_all(WHOLE_MAX).await {
        Ok(body) => Response { body, ..response },
        Err(why) => Response::error(500, &why),
    }
}

/// Bytes reserved for a response's status and headers.
const HEAD_MAX: usize = 4 << 10;

/// Size limit for a response body sent to another node.
pub(crate) fn body_max(core: &NodeCore) -> usize {
    core.message_max().saturating_sub(HEAD_MAX)
}

/// Replaces a response that is too large for another node with an error.
fn sendable(response: Response, most: usize) -> Response {
    match response.body.len() {
        length if length <= most => response,
        length => Response::error(
            500,
            &format!("the response has {length} bytes, above the limit of {most} between nodes; request a part of it"),
        ),
    }
}

/// Forwards chunks until the stream ends or the receiver exits.
async fn relay(node: &Node, reader: &Reader, pieces: &Pid<Piece>) {
    let mut gone = std::pin::pin!(node.wait_for_exit(pieces));
    loop {
        let next = poll_fn(|cx| {
            if gone.as_mut().poll(cx).is_ready() {
                return Poll::Ready(None);
            }
            reader.poll_read(cx).map(Some)
        });
        let (piece, last) = match next.await {
            None => return,
            Some(Ok(Some(bytes))) => (Piece::Bytes(bytes), false),
            Some(Ok(None)) => (Piece::End(Ok(())), true),
            Some(Err(why)) => (Piece::End(Err(why.to_string())), true),
        };
        if pieces.send(piece).await.is_err() || last {
            return;
        }
    }
}

/// Receives the chunks of one body. Exits when the reader is dropped or the sending node is lost.
struct Taker {
    writer: Option<Writer>,
}

enum Taken {
    Piece(Piece),
    /// A piece from an executor that was not asked for this body.
    Unsolicited,
    ReaderGone,
}

impl std::fmt::Debug for Taken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Taken::Piece(_) => "Piece",
            Taken::Unsolicited => "Unsolicited",
            Taken::ReaderGone => "ReaderGone",
        })
    }
}

/// Passes a writer in an actor's cloneable arguments. It can be taken once.
type Once = Arc<parking_lot::Mutex<Option<Writer>>>;

impl Actor for Taker {
    type Args = (Once, Pid);
    type Message = Taken;

    async fn start((writer, other): (Once, Pid), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let source = other.address().node;
        ctx.port_for(&Role::ALL, move |sender: Sender, piece: Piece| match sender.role {
            Role::Executor if sender.address != Some(source) => Taken::Unsolicited,
            _ => Taken::Piece(piece),
        });
        ctx.monitor(&other);
        let Some(writer) = writer.lock().take() else { return Err(Exit::failed("the stream was already consumed")) };
        Ok(Taker { writer: Some(writer) })
    }

    async fn handle(&mut self, message: Taken, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            // Backpressure: a slow reader fills this mailbox, which blocks the sender.
            Taken::Piece(Piece::Bytes(bytes)) => {
                let Some(writer) = &self.writer else { return Ok(()) };
                if writer.write(bytes).await.is_err() {
                    ctx.exit(Exit::Normal);
                }
            }
            Taken::Piece(Piece::End(how)) => {
                match (self.writer.take(), how) {
                    (Some(writer), Ok(())) => writer.close(),
                    (Some(writer), Err(why)) => writer.fail(why),
                    (None, _) => {}
                }
                ctx.exit(Exit::Normal);
            }
            Taken::Unsolicited => {}
            Taken::ReaderGone => ctx.exit(Exit::Normal),
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if notice.relation == Relation::Link {
            return Ok(());
        }
        if let Some(writer) = self.writer.take() {
            writer.fail(format!("the node that sent this stream is gone: {}", notice.reason));
        }
        ctx.exit(Exit::Normal);
        Ok(())
    }
}

/// # HTTP routes and their guards
/// ```
/// # use libprocess::prelude::*;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// let response = node.handle_request(libprocess::http::Request::get("/health")).await;
/// assert!(response.is_success());
/// # Ok(()) }
/// ```
impl Node {
    /// Handles a request as if it came from this machine.
    pub async fn handle_request(&self, request: Request) -> Response {
        self.core.clone().serve(request, AnonymousAccess::All).await
    }

    /// Calls another node's endpoint over QUIC with this node's role, or a local endpoint directly.
    ///
    /// # Errors
    /// The node is unreachable or times out. The request is then cancelled.
    pub async fn fetch(&self, node: SocketAddr, request: Request, timeout: Duration) -> Result<Response, AskError> {
        if node == self.address() {
            return within(&self.core, timeout, async { Ok(whole(self.handle_request(request).await).await) }).await;
        }
        let (pid, request) = (self.pid::<Fetch>(&Address::new(FETCHER, node)), self.with_proof(request));
        self.ask_with_backpressure(&pid, |reply| Fetch { request, reply }, timeout).await
    }

    /// Like [`Pid::ask`], but waits for flow-control credit, which the large body of another request may have used up.
    async fn ask_with_backpressure<M: 'static>(
        &self,
        pid: &Pid<M>,
        request: impl FnOnce(Reply<Response>) -> M,
        timeout: Duration,
    ) -> Result<Response, AskError> {
        let (route, (reply, response)) = (pid.route(), Reply::pair());
        let (mut message, term) = (Some(request(reply)), route.runtime().term(timeout));
        let sent = poll_fn(move |cx| {
            loop {
                match route.ask(None, &mut message, term) {
                    Err(AskError::Full) => std::task::ready!(route.poll_room(None, message.as_ref(), cx)),
                    outcome => return Poll::Ready(outcome),
                }
            }
        });
        let exchange = async {
            sent.await?;
            response.await
        };
        within(&self.core, term.ends.saturating_sub(term.asked), exchange).await
    }

    /// Like [`Node::fetch`], but the body may arrive in the response's `stream`. Dropping the response cancels the stream.
    ///
    /// # Errors
    /// The node is unreachable or does not start responding in time.
    pub async fn fetch_stream(&self, node: SocketAddr, request: Request, timeout: Duration) -> Result<Response, AskError> {
        if node == self.address() {
            return within(&self.core, timeout, async { Ok(self.handle_request(request).await) }).await;
        }
        let request = self.with_proof(request);
        self.ask_for_stream(node, |pieces, reply| FetchStream { request, pieces, reply }, timeout).await
    }

    pub(super) async fn ask_for_stream<M: Wire + std::fmt::Debug>(
        &self,
        node: SocketAddr,
        message: impl FnOnce(Pid<Piece>, Reply<Response>) -> M,
        timeout: Duration,
    ) -> Result<Response, AskError> {
        let http = Address::new(FETCHER, node);
        let (writer, reader) = pipe();
        let over = writer.when_over();
        let name = format!("stream({})", self.core.next_counter());
        let other = self.untyped(&http);
        let args = (Arc::new(parking_lot::Mutex::new(Some(writer))), other);
        let taker = self.spawn::<Taker>(name, args).await.map_err(|_| AskError::ConnectionLost)?;
        let waiting = taker.clone();
        self.spawn_future(async move {
            over.await;
            // The actor may have exited already.
            let _ = waiting.tell(Taken::ReaderGone);
        });
        let port = Address::new(taker.address().name, self.address());
        let pieces = self.pid::<Piece>(&port);
        let mut response = self.ask_with_backpressure(&self.pid(&http), |reply| message(pieces, reply), timeout).await?;
        // Without this header the body is inline, and dropping the reader stops the `Taker`.
        if response.headers.remove(IN_PIECES).is_some() {
            response.stream = Some(reader);
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use libprocess_wire::with_scope;

    use super::*;
    use crate::mutations::{from_hex, mutate, reads};

    #[test]
    fn an_answer_that_is_too_long_for_another_node_is_replaced_by_one_that_says_so() {
        let long = Response::text("x".repeat(100));
        assert_eq!(sendable(long.clone(), 100), long);
        let told = sendable(long, 99);
        assert!(told.status == 500 && String::from_utf8_lossy(&told.body).contains("has 100 bytes"), "{told:?}");
    }

    #[tokio::test]
    async fn large_requests_wait_for_flow_control() {
        let key = crate::network::keys::ClusterKey::generate();
        let start = || Node::builder().bind("127.0.0.1:0").role(Role::Operator).key(key.clone()).start();
        let (client, server) = (start().await.unwrap(), start().await.unwrap());
        let requests = [(); 16].map(|()| {
            let request = Request { body: vec![0; 512 << 10], ..Request::get("/version") };
            client.fetch(server.address(), request, Duration::from_secs(60))
        });
        for response in futures_util::future::join_all(requests).await {
            assert_eq!(response.unwrap().status, 200);
        }
    }

    /// These messages contain a reply and a PID, so decoding them needs a node.
    #[tokio::test]
    async fn mutated_requests_and_pieces_are_read_or_refused() {
        let node = Node::builder().start().await.unwrap();
        let scope = node.core.scope();
        let corpus = from_hex(include_str!("fetch/corpus.txt"));
        let (whole, streams) = corpus.split_at(1);
        mutate(whole, |bytes| with_scope(&scope, || reads::<Fetch>(bytes)));
        mutate(streams, |bytes| with_scope(&scope, || reads::<FetchStream>(bytes)));
        let pieces = "000000000a00000000000000736f6d65206279746573
            0100000000000000
            01000000010000000d000000000000006e6f206d6f7265207061706572";
        mutate(&from_hex(pieces), reads::<Piece>);
        let response = "c80010000000000000006170706c69636174696f6e2f6a736f6e\
            0100000000000000040000000000000065746167030000000000000022312205000000000000005b312c325d";
        mutate(&from_hex(response), reads::<Response>);
    }
}
