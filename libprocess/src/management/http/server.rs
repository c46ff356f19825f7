//! The HTTP server: converts to and from [`Request`] values, rejects cross-site requests, and renders JSON as HTML for
//! browsers.
//!
//! ```text
//!   head ──▶ firewall, route, admission ──▶ body, only if it is wanted ──▶ response
//! ```
//!
//! Pipelined requests are handled one at a time, in order. Bodies are streamed if the endpoint asks for it. Buffered
//! responses are compressed for clients that accept it.

use std::{
    io::{self, Write},
    net::{SocketAddr, TcpListener},
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use actix_http::{HttpService, error::DispatchError};
use actix_rt::net::TcpStream;
use actix_server::{Server, ServerBuilder, ServerHandle};
use actix_service::{ServiceFactoryExt, fn_service, map_config};
use actix_web::{
    App, HttpMessage, HttpRequest, HttpResponse,
    dev::AppConfig,
    http::{
        Method, StatusCode,
        header::{ACCEPT, AcceptEncoding, ContentEncoding, Encoding, UPGRADE, VARY},
    },
    web,
};
use flate2::{Compression, write::GzEncoder};
use futures_util::{
    FutureExt, StreamExt,
    future::{Either, LocalBoxFuture, pending, select},
    stream,
};
use parking_lot::Mutex;

use super::{
    Https, Reader, Request, Response, Writer,
    bodies::Bodies,
    calls::{
        self, IDEMPOTENCY_KEY,
        origins::{self, Sharing},
    },
    connection::{Connection, Socket},
    gateway::{self, FORWARDED_FOR},
    page, pipe, relay,
    routes::{Admitted, AnonymousAccess, Takes},
    tls::{HANDSHAKE_TIMEOUT, PLAINTEXT, Stream},
};
use crate::{
    node::{Node, NodeCore},
    runtime::{
        os::{
            blocking,
            limits::{self, Budget},
        },
        role::Role,
    },
};

/// Bodies of this length or more are compressed for clients that accept it, as in Mesos.
const COMPRESSED_FROM: usize = 1024;

/// Connections that may be open at once, including the probes of peers.
const CONNECTIONS_MAX: usize = 20 << 10;

/// The owner of a node's TCP port.
pub(crate) enum Handle {
    Server(ServerHandle),
    /// A listener that never accepts. The kernel keeps connections open while it exists, which is enough for liveness
    /// probes.
    Silent(Mutex<Option<TcpListener>>),
}

impl Handle {
    /// For a node without an HTTP server.
    pub(crate) fn silent(listener: TcpListener) -> Handle {
        Handle::Silent(Mutex::new(Some(listener)))
    }

    /// Closes the port. Open connections are closed too, without waiting for them.
    pub(crate) async fn stop(&self) {
        match self {
            Handle::Server(server) => server.stop(false).await,
            Handle::Silent(listener) => drop(listener.lock().take()),
        }
    }
}

/// Serves a node's endpoints on a dedicated thread. Plain HTTP connections are unauthenticated.
pub(crate) fn start(core: &Arc<NodeCore>, listener: TcpListener, anonymous: AnonymousAccess) -> io::Result<Handle> {
    start_within(core, listener, anonymous, &limits::HTTP)
}

/// Like [`start`], with as many connections as `budget` allows.
pub(super) fn start_within(
    core: &Arc<NodeCore>,
    listener: TcpListener,
    anonymous: AnonymousAccess,
    budget: &'static Budget,
) -> io::Result<Handle> {
    listener.set_nonblocking(true)?;
    blocking::reserve_thread()?;
    let identify = anonymous == AnonymousAccess::All && core.settings().local_users.is_some();
    let connections = CONNECTIONS_MAX.min(budget.capacity() + limits::HTTP_REFUSALS.capacity());
    let https = core.settings().https.clone();
    let local = listener.local_addr()?;
    let ip = core.http().listen_address.get_or_init(|| local).ip();
    let second =
        https.as_ref().and_then(|https| https.second_port).map(|port| bind(SocketAddr::new(ip, port))).transpose()?;
    let site = Site { core: Arc::downgrade(core), bodies: Arc::default(), anonymous, identify, https, budget };
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    std::thread::Builder::new().name("libprocess-http".into()).spawn(move || {
        let served = actix_rt::System::new().block_on(async move {
            let builder =
                Server::build().workers(1).max_concurrent_connections(connections).shutdown_timeout(1).disable_signals();
            let server = std::iter::once((listener, false))
                .chain(second.map(|listener| (listener, true)))
                .try_fold(builder, |builder, (listener, tls_only)| site.clone().listen(builder, listener, tls_only))
                .map(ServerBuilder::run)
                // The first poll starts the workers. They must have their descriptors before the node counts as started.
                .and_then(|mut server| match (&mut server).now_or_never() {
                    None => Ok(server),
                    Some(ended) => ended.and(Err(io::Error::other("the HTTP server stopped while starting"))),
                });
            match server {
                Ok(server) => {
                    let _ = sender.send(Ok(server.handle()));
                    server.await
                }
                Err(error) => {
                    let _ = sender.send(Err(error));
                    Ok(())
                }
            }
        });
        if let Err(error) = served {
            tracing::error!(%error, "the HTTP server ended");
        }
    })?;
    let handle = receiver.recv().map_err(|_| io::Error::other("the HTTP server did not start"))??;
    Ok(Handle::Server(handle))
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::bind(address).map_err(|error| {
        io::Error::new(error.kind(), format!("cannot listen for HTTPS on {address}: {error}; choose another port"))
    })
}

/// What a node's listeners share.
#[derive(Clone)]
struct Site {
    core: Weak<NodeCore>,
    bodies: Arc<Bodies>,
    anonymous: AnonymousAccess,
    identify: bool,
    https: Option<Https>,
    budget: &'static Budget,
}

impl Site {
    /// actix-web's own server cannot take TLS and plain HTTP on one port.
    fn listen(self, builder: ServerBuilder, listener: TcpListener, tls_only: bool) -> io::Result<ServerBuilder> {
        builder.listen("http", listener, move || {
            let Site { core, bodies, anonymous, identify, https, budget } = self.clone();
            let node = core.clone();
            let app = App::new().default_service(web::to(move |request: HttpRequest, body: web::Payload| {
                answer_and_share(core.clone(), request, body, anonymous, bodies.clone(), budget)
            }));
            let http = HttpService::build()
                .keep_alive(Duration::from_secs(75))
                .client_request_timeout(Duration::from_secs(10))
                .client_disconnect_timeout(Duration::from_secs(5))
                .h1_allow_half_closed(true)
                .on_connect_ext(move |stream: &Stream, data| {
                    if let Some(connection) = Connection::accept(stream, identify, budget) {
                        data.insert(connection);
                    }
                })
                .h1(map_config(app, |()| AppConfig::default()));
            fn_service(move |tcp| accept(tcp, node.clone(), https.clone(), tls_only)).and_then(http)
        })
    }
}

/// Also returns the client's address.
async fn accept(
    mut tcp: TcpStream,
    core: Weak<NodeCore>,
    https: Option<Https>,
    tls_only: bool,
) -> Result<(Stream, Option<SocketAddr>), DispatchError> {
    let mut client = tcp.peer_addr()?;
    let gateway = core.upgrade().and_then(|core| core.gateway());
    if gateway.is_some_and(|gateway| gateway.is_trusted_proxy(client.ip().to_canonical())) {
        #[allow(clippy::disallowed_methods, reason = "the HTTP server's thread has no node clock")]
        let stated = actix_rt::time::timeout(HANDSHAKE_TIMEOUT, gateway::read_preamble(&mut tcp)).await;
        client = stated.map_err(io::Error::from)??.unwrap_or(client);
    }
    Ok((Stream::accept(tcp, https, tls_only).await?, Some(client)))
}

/// A page can read no response that lacks the headers of CORS, so errors get them too.
async fn answer_and_share(
    core: Weak<NodeCore>,
    request: HttpRequest,
    body: web::Payload,
    anonymous: AnonymousAccess,
    bodies: Arc<Bodies>,
    budget: &Budget,
) -> HttpResponse {
    let sharing = core.upgrade().map_or(Sharing::Off, |core| core.http().calls.origins.sharing(&request));
    let mut response = match sharing.preflight(&request) {
        Some(response) => response,
        None => answer(core, request, body, anonymous, bodies, budget, &sharing).await,
    };
    sharing.add_headers(&mut response);
    response
}

async fn answer(
    core: Weak<NodeCore>,
    request: HttpRequest,
    body: web::Payload,
    anonymous: AnonymousAccess,
    bodies: Arc<Bodies>,
    budget: &Budget,
    sharing: &Sharing,
) -> HttpResponse {
    let Some(connection) = request.conn_data::<Connection>() else {
        let limit = budget.capacity();
        let why =
            format!("too many HTTP connections (limit {limit}); retry later, or raise the server's open files limit\n");
        return HttpResponse::ServiceUnavailable().force_close().content_type("text/plain; charset=utf-8").body(why);
    };
    if request.headers().contains_key(limits::OPTIONAL_PROBE) && !connection.keep_as_probe() {
        return HttpResponse::TooManyRequests().force_close().finish();
    }
    let mut outdated = pending().boxed_local();
    let response = match (core.upgrade(), read(&request, sharing)) {
        (None, _) => Response::error(503, "the node is shutting down"),
        (_, Err(refused)) => refused,
        (Some(core), Ok(mut head)) => {
            let stated = request.peer_addr().unwrap_or(connection.ends.0);
            let anonymous = identify(&core, &mut head, connection, stated, anonymous).await;
            if asks_for_tunnel(&request) {
                return open_relay(core, &request, &head, connection.socket, body).unwrap_or_else(|why| {
                    HttpResponse::BadRequest()
                        .force_close()
                        .content_type("text/plain; charset=utf-8")
                        .body(format!("{why}\n"))
                });
            }
            let served = serve(core.clone(), head, anonymous, body, &bodies, &mut outdated);
            let served = match calls::is_call(request.path()) {
                true => while_connected(connection.socket, served).await,
                false => served.await,
            };
            calls::with_json_error(&core, request.path(), served.unwrap_or_else(|refused| refused))
        }
    };
    let accepted = request.headers().get(ACCEPT).and_then(|kinds| kinds.to_str().ok()).unwrap_or_default();
    write(page::shown(request.path(), accepted, response), &request, connection.socket, outdated).await
}

/// A call that waits counts against its actor's limits, so it ends with its client.
async fn while_connected(
    socket: Socket,
    served: impl Future<Output = Result<Response, Response>>,
) -> Result<Response, Response> {
    match select(pin!(served), pin!(socket.closed())).await {
        Either::Left((served, _)) => served,
        Either::Right(_) => Err(Response::error(504, "the client has closed its side of the connection; keep it open")),
    }
}

/// Completes when a streamed response must end.
type Outdated = LocalBoxFuture<'static, ()>;

/// Adds what the connection tells of the caller, and returns the access that it has without credentials.
async fn identify(
    core: &NodeCore,
    request: &mut Request,
    connection: &Connection,
    stated: SocketAddr,
    anonymous: AnonymousAccess,
) -> AnonymousAccess {
    if !connection.encrypted && core.settings().https.as_ref().is_some_and(|https| !https.allows_plaintext) {
        request.headers.insert(PLAINTEXT.to_owned(), String::new());
    }
    let is_from_proxy = gateway::note_proxy(core, request, connection.ends, stated);
    if anonymous == AnonymousAccess::All {
        // The check of the name is against DNS rebinding, in which a web page's host name resolves here.
        if is_from_proxy || request.headers.get("host").is_some_and(|host| !names_this_machine(host)) {
            return AnonymousAccess::Nothing;
        }
        if let Some(policy) = &core.settings().local_users
            && let Some(user) = policy.restrict(connection.uid).await
        {
            user.attach(request);
        }
    }
    if let Some(uid) = connection.uid
        && !is_from_proxy
    {
        request.headers.insert(super::SOCKET_OWNER.to_owned(), uid.to_string());
    }
    anonymous
}

/// A proxied caller could not follow a redirect, so a follower gets the leader's response for it.
async fn serve(
    core: Arc<NodeCore>,
    head: Request,
    anonymous: AnonymousAccess,
    mut body: web::Payload,
    bodies: &Bodies,
    outdated: &mut Outdated,
) -> Result<Response, Response> {
    let proxied = head.may_be_proxied().then(|| head.clone());
    let admitted = core.route_and_admit(head, anonymous).await?;
    if let Some(head) = proxied
        && let Some(gateway) = core.gateway()
        && gateway::is_for_leader(&*gateway, &head, &admitted.request.path)
    {
        let node = Node::from_core(core.clone());
        let leader = gateway.leader();
        *outdated = gateway::leader_changed(node.clone(), leader).boxed_local();
        if let Some(leader) = leader.filter(|leader| *leader != core.address()) {
            let (body, _reservation) = bodies.take_in(&core, &mut body).await?;
            return Ok(gateway::forward(node, leader, head, body, anonymous).await);
        }
    }
    Ok(respond(&core, admitted, body, bodies).await)
}

fn open_relay(
    core: Arc<NodeCore>,
    request: &HttpRequest,
    head: &Request,
    socket: Socket,
    body: web::Payload,
) -> io::Result<HttpResponse> {
    let client = head.asker.as_ref().and_then(|asker| asker.parse::<SocketAddr>().ok());
    let Some((gateway, client)) = core.gateway().zip(client).filter(|_| head.path == crate::network::relay::PATH) else {
        return Err(io::Error::other(
            "this endpoint supports neither WebSocket nor CONNECT; send a plain request without the Upgrade header",
        ));
    };
    // Without a key, whoever reaches a node controls it.
    if core.role != Role::Master || head.headers.contains_key("origin") || core.http().guards.objection(head).is_some() {
        return Err(io::Error::other(
            "the relay is closed to web pages, with --insecure, and if a firewall rule disables it",
        ));
    }
    relay::server::accept(Node::from_core(core), gateway, request, (socket, client.ip()), body)
}

/// actix takes the rest of such a connection as the request's body, whatever `Connection` and `Content-Length` say. A route
/// would wait in vain for the end of that body.
fn asks_for_tunnel(request: &HttpRequest) -> bool {
    let mut upgrades = request.headers().get_all(UPGRADE);
    request.method() == Method::CONNECT
        || upgrades.any(|protocol| protocol.as_bytes().trim_ascii().eq_ignore_ascii_case(b"websocket"))
}

/// Reads the body in the form that the endpoint expects, and calls the endpoint.
async fn respond(core: &Arc<NodeCore>, mut admitted: Admitted, mut body: web::Payload, bodies: &Bodies) -> Response {
    match admitted.takes() {
        // An unwanted body is dropped with the response.
        Takes::Nothing => core.respond(admitted).await,
        Takes::Pieces => {
            let (writer, reader) = pipe();
            admitted.request.stream = Some(reader);
            // Ends with the body, or when the reader is dropped.
            actix_rt::spawn(hand_over(body, writer));
            core.respond(admitted).await
        }
        Takes::Whole | Takes::PiecesOf(_) => match bodies.take_in(core, &mut body).await {
            Ok((whole, _capacity)) => {
                admitted.request.body = whole;
                // The client chooses when its body ends, and may have lost its access by then.
                if let Err(refusal) = core.readmit(&mut admitted) {
                    return refusal;
                }
                core.respond(admitted).await
            }
            Err(refused) => refused,
        },
    }
}

/// Streams a request body into a pipe.
async fn hand_over(mut body: web::Payload, writer: Writer) {
    while let Some(piece) = body.next().await {
        match piece {
            Ok(piece) => {
                if writer.write(piece.to_vec()).await.is_err() {
                    return;
                }
            }
            Err(error) => return writer.fail(format!("the request body was interrupted: {error}")),
        }
    }
    writer.close();
}

fn read(request: &HttpRequest, sharing: &Sharing) -> Result<Request, Response> {
    let Request { query, mut headers, .. } = Request::get(&request.uri().to_string());
    for (name, value) in request.headers() {
        if name == FORWARDED_FOR {
            // A proxy may add a line of its own, or append to one that is not text.
            let value = String::from_utf8_lossy(value.as_bytes());
            headers.entry(FORWARDED_FOR.to_owned()).and_modify(|chain| *chain += ",").or_default().push_str(&value);
        } else if let Ok(value) = value.to_str() {
            headers.insert(name.as_str().to_owned(), value.to_owned());
        } else if name == IDEMPOTENCY_KEY {
            // Without it, a repeated call would take effect again.
            let key = str::from_utf8(value.as_bytes());
            let key = key.map_err(|_| Response::error(400, "the Idempotency-Key is not UTF-8"))?;
            headers.insert(IDEMPOTENCY_KEY.to_owned(), key.to_owned());
        }
    }
    let host = headers.get("host").map(String::as_str);
    let is_call = calls::is_call(request.path());
    let is_protected = request.method() != "GET" || (is_call && calls::streams::is_stream(request.path()));
    // CSRF check: another site can make a local browser send a POST here, but cannot forge `Origin`.
    if is_protected
        && !sharing.is_allowed()
        && let Some(origin) = headers.get("origin")
        && (host.is_none() || origin.split_once("://").map(|(_, rest)| rest) != host)
    {
        return Err(Response::error(403, if is_call { origins::REFUSAL } else { "cross-site requests are refused" }));
    }
    let path = libprocess_wire::address::unescape(request.path())
        .map_err(|_| Response::error(400, "the path is not percent-encoded UTF-8"))?;
    headers.insert(super::OVER_HTTP.to_owned(), String::new());
    let method = request.method().to_string();
    Ok(Request { method, path, query, headers, ..Request::default() })
}

/// True for `localhost` and IP literals. Any other name could be used for DNS rebinding.
fn names_this_machine(host: &str) -> bool {
    let name = host.rsplit_once(':').map_or(host, |(name, port)| if port.ends_with(']') { host } else { name });
    let is_address = || name.trim_start_matches('[').trim_end_matches(']').parse::<std::net::IpAddr>().is_ok();
    name.eq_ignore_ascii_case("localhost") || is_address()
}

async fn write(response: Response, request: &HttpRequest, socket: Socket, outdated: Outdated) -> HttpResponse {
    let compress = response.body.len() >= COMPRESSED_FROM
        && response.status != 206
        && !response.headers.keys().any(|name| name.eq_ignore_ascii_case("content-encoding"))
        && accepts_gzip(request);
    let status = StatusCode::from_u16(response.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut builder = HttpResponse::build(status);
    builder.content_type(response.content_type);
    let length = response.headers.get("content-length").and_then(|length| length.parse().ok());
    for (name, value) in response.headers.into_iter().filter(|(name, _)| name != "content-length") {
        builder.insert_header((name, value));
    }
    if response.stream.is_some() {
        // nginx would hold the stream back.
        builder.insert_header(("x-accel-buffering", "no"));
    }
    match (response.stream, length) {
        (None, _) if compress => {
            let body = web::Bytes::from(response.body);
            builder.append_header((VARY, "accept-encoding"));
            match gzip(body.clone()).await {
                Ok(compressed) => builder.insert_header(ContentEncoding::Gzip).body(compressed),
                Err(_) => builder.body(body),
            }
        }
        (None, _) => builder.body(response.body),
        (Some(reader), Some(length)) => builder.no_chunking(length).streaming(pieces(reader, socket, outdated)),
        (Some(reader), None) => builder.streaming(pieces(reader, socket, outdated)),
    }
}

fn accepts_gzip(request: &HttpRequest) -> bool {
    let offered = [Encoding::identity(), Encoding::gzip()];
    request.get_header::<AcceptEncoding>().and_then(|accepted| accepted.negotiate(offered.iter())) == Some(Encoding::gzip())
}

/// Fails if no thread can be started. actix's compression middleware would panic in that case.
async fn gzip(body: web::Bytes) -> io::Result<Vec<u8>> {
    blocking::compute(move || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&body)?;
        encoder.finish()
    })
    .await
}

/// A streamed response body. A failure aborts the connection, so that the client notices the truncation.
fn pieces(
    reader: Reader,
    socket: Socket,
    outdated: Outdated,
) -> impl stream::Stream<Item = Result<web::Bytes, io::Error>> + 'static {
    stream::unfold((reader, outdated), move |(reader, mut outdated)| async move {
        let next = match select(pin!(reader.read()), select(pin!(socket.closed()), &mut outdated)).await {
            Either::Left((next, _)) => next,
            Either::Right(_) => Err("the client closed the connection, or the leader has changed".into()),
        };
        match next {
            Ok(Some(piece)) => Some((Ok(piece.into()), (reader, outdated))),
            Ok(None) => None,
            // actix would log a failed body as an error, but every page that is closed ends a stream in this way.
            Err(why) => {
                tracing::debug!(%why, "a response stream ended early");
                socket.abort();
                None
            }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_localhost_and_plain_addresses_name_this_machine_to_a_browser() {
        for host in ["localhost", "localhost:5050", "127.0.0.1", "127.0.0.1:5050", "[::1]", "[::1]:5050"] {
            assert!(names_this_machine(host), "{host}");
        }
        for host in ["", "evil.example", "evil.example:5050", "127.0.0.1.evil.example:5050", "localhost.evil.example"] {
            assert!(!names_this_machine(host), "{host}");
        }
    }
}
