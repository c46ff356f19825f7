//! Calls actors with JSON, at `POST /call/ACTOR/MESSAGE` or `POST /call/TYPE/KEY/MESSAGE`. The guide is `docs/json-calls.md`.

mod decode;
mod failure;
mod followers;
mod openapi;
pub(super) mod origins;
pub(super) mod streams;
#[cfg(test)]
mod tests;
pub mod user_tokens;

use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use libprocess_wire::{
    Address, AskError, Dropped, JsonReply, Pid, Reply, Runtime, Subject, Term, dropping_because,
    layout::{Interface, Method},
};
use parking_lot::RwLock;
use serde_json::Value;
use tokio::sync::{Semaphore, SemaphorePermit};

pub use self::{
    failure::Failure,
    followers::Revocable,
    streams::{add_stream, drained},
};
use self::{
    followers::Followers,
    origins::Origins,
    user_tokens::{Action, Claims},
};
use super::{
    Access, Authenticator, Request, Response,
    routes::AnonymousAccess,
    server::{self, Handle},
};
use crate::{
    Exit, Wire,
    node::{Node, NodeCore, within},
    runtime::os::limits,
    time::secs,
};

pub const ROUTE: &str = "/call";
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// What precedes the cause in a challenge.
const INVALID_TOKEN: &str = r#"error="invalid_token", error_description=""#;
const DEFAULT_TIMEOUT: Duration = secs(10);
/// A relaying master must respond within 30 s.
const MAX_TIMEOUT: Duration = secs(25);
const MAX_IN_PROGRESS: usize = 4096;
/// When an instance stops, all its followers connect to the others at once.
const LISTEN_BACKLOG: i32 = 4096;

/// What a request says beside its message.
pub struct Call {
    /// Empty for a named actor.
    pub key: String,
    /// With a user token, it is a digest of the subject and the header.
    pub idempotency_key: Option<String>,
    /// The principal. Empty if there is none.
    pub caller: String,
    subject: Subject,
    term: Term,
}

/// Explains the error of a call that was sent, if more is known about it than that it may have been handled.
pub type Diagnosis = Box<dyn FnOnce(AskError) -> Option<Failure> + Send>;

/// Decodes a message, and puts it into its actor's mailbox.
type Deliver = dyn Fn(&Node, &Request, &Call, &Method, Value, JsonReply) -> Result<Diagnosis, Failure> + Send + Sync;

/// Returns the credential by which the authenticator has admitted a request.
type FindCredential = dyn Fn(&Request) -> Result<Arc<dyn Revocable>, Failure> + Send + Sync;

struct Target {
    name: String,
    is_keyed: bool,
    interface: Interface,
    deliver: Box<Deliver>,
}

/// The actors of a node that take JSON.
pub(crate) struct Calls {
    targets: RwLock<BTreeMap<String, Arc<Target>>>,
    /// By the name of the keyed type.
    streams: RwLock<BTreeMap<String, Arc<streams::Serve>>>,
    in_progress: Semaphore,
    pub(super) origins: Origins,
    followers: Followers,
    /// See [`end_streams_with`].
    credentials: OnceLock<Box<FindCredential>>,
    /// See [`listen`].
    pub(super) server: OnceLock<Handle>,
}

impl Default for Calls {
    fn default() -> Calls {
        Calls {
            targets: RwLock::default(),
            streams: RwLock::default(),
            in_progress: Semaphore::new(MAX_IN_PROGRESS),
            origins: Origins::default(),
            followers: Followers::default(),
            credentials: OnceLock::new(),
            server: OnceLock::new(),
        }
    }
}

/// # Calls with JSON
/// ```
/// # use libprocess::prelude::*;
/// #[derive(Debug, Serialize, Deserialize, Wire)]
/// #[wire(name = "request", version = 1)]
/// enum Request { Add { amount: u64, reply: Reply<u64> } }
/// # fn example(node: Node) -> Result<(), Exit> {
/// node.accept_json::<Request>("counter")?; // curl http://ADDRESS/call/counter/Add -d '{"amount": 2}'
/// # Ok(()) }
/// ```
impl Node {
    /// Lets callers with write access send `M` to this node's actor `name` as JSON, at `POST /call/NAME/VARIANT`.
    ///
    /// Only the variants that hold one [`Reply`](crate::Reply) and no [`Pid`] can be called. `/call/openapi.json` describes them.
    ///
    /// # Errors
    /// `M` has no such variant, or a part of it cannot be described.
    pub fn accept_json<M: Wire + Debug>(&self, name: &str) -> Result<(), Exit> {
        let address = Address::new(name.to_owned(), self.address());
        add::<M>(self, name, false, move |node, _| Ok((node.pid(&address), Box::new(|_| None))))
    }
}

/// Adds a named actor or a keyed type. `find` returns the PID that a call goes to.
pub fn add<M: Wire>(
    node: &Node,
    name: &str,
    is_keyed: bool,
    find: impl Fn(&Node, &Call) -> Result<(Pid<M>, Diagnosis), Failure> + Send + Sync + 'static,
) -> Result<(), Exit> {
    let deliver = move |node: &Node, _: &Request, call: &Call, method: &Method, body, reply| {
        let (pid, diagnosis) = find(node, call)?;
        send(&pid, decode::message::<M>(method, body, reply, &call.subject)?, call).map(|()| diagnosis)
    };
    insert(node, name, is_keyed, Interface::of::<M>(name), Box::new(deliver))
}

/// Adds a named actor that takes `M` inside a message of its own, which `wrap` builds with what it needs of the request.
pub fn add_wrapped<M: Wire, W: 'static>(
    node: &Node,
    name: &str,
    pid: Pid<W>,
    wrap: impl Fn(&Node, &Request, M) -> W + Send + Sync + 'static,
) -> Result<(), Exit> {
    let deliver = move |node: &Node, request: &Request, call: &Call, method: &Method, body, reply| {
        send(&pid, wrap(node, request, decode::message::<M>(method, body, reply, &call.subject)?), call)?;
        Ok(Box::new(|_| None) as Diagnosis)
    };
    insert(node, name, false, Interface::of::<M>(name), Box::new(deliver))
}

fn send<M: 'static>(pid: &Pid<M>, message: M, call: &Call) -> Result<(), Failure> {
    let mut message = Some(message);
    let sent = pid.route().ask(None, &mut message, call.term);
    dropping_because(Dropped::TakenBack, || drop(message));
    sent.map_err(Failure::not_sent)
}

fn insert(
    node: &Node,
    name: &str,
    is_keyed: bool,
    interface: Result<Interface, libprocess_wire::layout::TraceError>,
    deliver: Box<Deliver>,
) -> Result<(), Exit> {
    let refused = |cause: &str| Exit::failed(format!("{name} cannot accept JSON: {cause}"));
    let interface = interface.map_err(|cause| refused(&cause.to_string()))?;
    if interface.methods.is_empty() {
        return Err(refused("none of its messages has one Reply as a field, and no Pid; add such a message"));
    }
    if name.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
        return Err(refused("its name cannot be part of a path; rename it"));
    }
    let target = Target { name: name.to_owned(), is_keyed, interface, deliver };
    node.core.http().calls.targets.write().insert(name.to_owned(), Arc::new(target));
    let help = "POST /call/<actor>[/<key>]/<message> with JSON; /call/openapi.json describes the messages";
    node.core.route_job_with_body(&format!("{ROUTE}/"), Access::Write, help, |core, request| async move {
        serve(core, request).await.unwrap_or_else(Response::from)
    });
    Ok(())
}

/// Whether an actor of the node accepts JSON.
pub fn are_accepted(node: &Node) -> bool {
    !node.core.http().calls.targets.read().is_empty()
}

/// Serves HTTP at a second address, for a node that otherwise serves none. Only `authenticator` admits callers.
pub fn listen(node: &Node, address: SocketAddr, authenticator: impl Authenticator) -> io::Result<()> {
    node.set_authenticator(&node.core.settings().realms.write, authenticator);
    let listener = std::net::TcpListener::bind(address)?;
    socket2::SockRef::from(&listener).listen(LISTEN_BACKLOG)?;
    let server = server::start_within(&node.core, listener, AnonymousAccess::Nothing, &limits::CALLS)?;
    node.core.http().calls.server.get_or_init(|| server);
    Ok(())
}

/// Ends the stream of an HTTP client when its credential becomes invalid. `find` gets each admitted request for a stream.
pub fn end_streams_with(
    node: &Node,
    find: impl Fn(&Request) -> Result<Arc<dyn Revocable>, Failure> + Send + Sync + 'static,
) {
    node.core.http().calls.credentials.get_or_init(|| Box::new(find));
}

/// Runs before a request is authenticated.
pub(super) fn take_token_from_url(core: &NodeCore, request: &mut Request) -> Result<(), Failure> {
    // A program that accepts no JSON may have a route of its own at this path.
    if !is_call(&request.path) || core.http().calls.targets.read().is_empty() {
        return Ok(());
    }
    user_tokens::move_to_header(request)
}

pub(super) fn is_call(path: &str) -> bool {
    path.strip_prefix(ROUTE).is_some_and(|rest| rest.starts_with('/'))
}

/// The challenge of status 401 for a token that is invalid. The response's message is `why`.
pub fn invalid_token_challenge(realm: &str, why: &str) -> String {
    // RFC 6750 allows only these characters.
    let why = why.replace('"', "'").replace(|character| !matches!(character, ' '..='[' | ']'..='~'), "?");
    format!("Bearer realm=\"{realm}\", {INVALID_TOKEN}{why}\"")
}

/// Gives a refusal from before the call's route, such as that of a wrong token, the form that the OpenAPI document states.
pub(super) fn with_json_error(core: &NodeCore, path: &str, response: Response) -> Response {
    let takes_calls = || core.gateway().is_some() || !core.http().calls.targets.read().is_empty();
    if !is_call(path) || response.status < 400 || !response.content_type.starts_with("text/plain") || !takes_calls() {
        return response;
    }
    let mut message = String::from_utf8_lossy(&response.body).trim().to_owned();
    let challenge = response.headers.get("www-authenticate");
    if let Some((_, description)) = challenge.and_then(|challenge| challenge.split_once(INVALID_TOKEN)) {
        message = description.split('"').next().unwrap_or_default().to_owned();
    }
    let failure = Failure { status: response.status, message, may_have_been_handled: response.status >= 500 };
    Response { headers: response.headers, ..failure.into() }
}

/// How long the call may take.
pub fn timeout_of(request: &Request) -> Result<Duration, Failure> {
    // Every node on a call's way comes here first, and a relay would pass on only the last value.
    if ["key", "timeout"].iter().any(|parameter| request.query_values(parameter).len() > 1) {
        return Err(Failure::not_handled(400, "a parameter is given twice"));
    }
    let Some(text) = request.query.get("timeout") else { return Ok(DEFAULT_TIMEOUT) };
    let timeout = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    timeout.filter(|timeout| !timeout.is_zero() && *timeout <= MAX_TIMEOUT).ok_or_else(|| {
        Failure::not_handled(400, format!("`timeout` must be a number of seconds above 0, up to {}", MAX_TIMEOUT.as_secs()))
    })
}

/// Passes a call that this node has authorised to `path` of another node, which gets `grace` more than the call's timeout.
pub async fn relay(
    node: &Node,
    to: SocketAddr,
    path: String,
    request: &Request,
    grace: Duration,
) -> Result<Response, Failure> {
    let timeout = timeout_of(request)? + grace;
    decode::check_size(&request.body)?;
    let mut inner = Request {
        method: request.method.clone(),
        path,
        query: request.query.clone(),
        body: request.body.clone(),
        ..Request::default()
    };
    inner.headers.extend(request.headers.get(IDEMPOTENCY_KEY).map(|key| (IDEMPOTENCY_KEY.to_owned(), key.clone())));
    let response = node.fetch(to, inner.on_behalf_of(request), timeout).await.map_err(|cause| {
        let status = if cause == AskError::TimedOut { 504 } else { 502 };
        Failure::maybe_handled(status, format!("the node {to} did not respond: {cause}"))
    })?;
    if response.is_success() { Ok(json_text(response.body)) } else { Err(Failure::from_response(&response)) }
}

/// Another node may have written the text, so a browser must not take it for a page.
fn json_text(body: Vec<u8>) -> Response {
    let mut response = Response::bytes("application/json", body);
    response.headers.insert("x-content-type-options".to_owned(), "nosniff".to_owned());
    response
}

async fn serve(core: Arc<NodeCore>, request: Request) -> Result<Response, Failure> {
    let calls = &core.http().calls;
    let path = request.rest.strip_prefix('/').unwrap_or_default();
    match (request.method.as_str(), path) {
        ("GET", "openapi.json") => return Ok(Response::json(&openapi::document(calls.targets.read().values()))),
        ("GET", _) if streams::is_stream(path) => return streams::serve(Node::from_core(core), request).await,
        ("POST", _) => {}
        _ => return Err(Failure::not_handled(405, "a call needs POST; GET openapi.json describes the calls")),
    }
    let _permit = calls.begin()?;
    let (target, rest) = calls.find(path)?;
    let (key, method_name) = split_key(rest);
    let method = target.method(method_name)?;
    let node = Node::from_core(core.clone());
    let mut call = target.parse_call(key, &request, &*core)?;
    if let Some(user) = user_tokens::claims_of(&request, node.clock().since_epoch())? {
        user.permit(&target.name, &call.key, Action::Call(method_name))?;
        call.make_for(user);
    }
    let body = decode::body(&request.body)?;

    let (reply, answer) = Reply::pair_until(Some(call.term.ends));
    let diagnosis = (target.deliver)(&node, &request, &call, method, body, reply)?;
    match within(&core, call.term.ends.saturating_sub(call.term.asked), answer).await {
        Ok(Ok(text)) => Ok(json_text(text)),
        Ok(Err(cause)) => {
            Err(Failure::maybe_handled(500, format!("the call was handled, but its reply is not JSON: {cause}")))
        }
        Err(cause) => Err(diagnosis(cause).unwrap_or_else(|| Failure::no_reply(cause))),
    }
}

/// Splits `KEY/MESSAGE` or `MESSAGE`. A key may have slashes.
fn split_key(rest: &str) -> (Option<&str>, &str) {
    rest.rsplit_once('/').map_or((None, rest), |(key, name)| (Some(key), name))
}

fn listed<'a>(names: impl Iterator<Item = &'a str>) -> String {
    Vec::from_iter(names).join(", ")
}

impl Call {
    fn make_for(&mut self, user: Claims) {
        if let Some(idempotency_key) = &mut self.idempotency_key {
            *idempotency_key = user.scope(idempotency_key);
        }
        self.subject = Subject::new(user.subject);
    }
}

impl Calls {
    /// The call is in progress until the permit is dropped.
    fn begin(&self) -> Result<SemaphorePermit<'_>, Failure> {
        let full = |_| Failure::not_handled(429, format!("this node has {MAX_IN_PROGRESS} calls in progress; retry later"));
        self.in_progress.try_acquire().map_err(full)
    }

    /// The target with the longest name that starts the path, and the rest of the path.
    fn find<'a>(&self, path: &'a str) -> Result<(Arc<Target>, &'a str), Failure> {
        let targets = self.targets.read();
        let found = path.rmatch_indices('/').find_map(|(at, _)| Some((targets.get(&path[..at])?.clone(), &path[at + 1..])));
        found.ok_or_else(|| {
            let names = listed(targets.keys().map(String::as_str));
            let why =
                format!("{path:.200?} does not name an actor that accepts JSON, and its message; the actors are {names}");
            Failure::not_handled(404, why)
        })
    }
}

impl Target {
    fn method(&self, name: &str) -> Result<&Method, Failure> {
        let Interface { methods, refused, .. } = &self.interface;
        methods.get(name).ok_or_else(|| {
            let cause = match refused.get(name) {
                Some(reason) => format!("{name} cannot be called, because {reason}"),
                None => format!("there is no message {name:.200?}"),
            };
            Failure::not_handled(404, format!("{cause}; {} takes {}", self.name, listed(methods.keys().copied())))
        })
    }

    /// Empty for a named actor.
    fn key(&self, key_in_path: Option<&str>, request: &Request) -> Result<String, Failure> {
        let invalid = |why: String| Err(Failure::not_handled(400, why));
        let name = &self.name;
        match (self.is_keyed, key_in_path, request.query_values("key").as_slice()) {
            (true, Some(key), []) => Ok(key.to_owned()),
            (true, None, [key]) => Ok(key.clone()),
            (_, _, [_, _, ..]) => invalid("a parameter is given twice".to_owned()),
            (true, ..) => invalid(format!("{name} needs one key; call {name}/KEY/MESSAGE")),
            (false, None, []) => Ok(String::new()),
            (false, ..) => invalid(format!("{name} has no keys; call {name}/MESSAGE")),
        }
    }

    fn parse_call(&self, key_in_path: Option<&str>, request: &Request, runtime: &dyn Runtime) -> Result<Call, Failure> {
        let invalid = |why: String| Err(Failure::not_handled(400, why));
        let name = &self.name;
        if let Some(unknown) = request.query.keys().find(|parameter| !matches!(parameter.as_str(), "key" | "timeout")) {
            return invalid(format!("unknown parameter {unknown:.100?}; send the message's fields as JSON in the body"));
        }
        let key = self.key(key_in_path, request)?;
        let idempotency_key = request.headers.get(IDEMPOTENCY_KEY).cloned();
        if idempotency_key.is_some() && !self.is_keyed {
            return invalid(format!("{name} is not a keyed actor, and cannot store an Idempotency-Key; leave that out"));
        }
        if idempotency_key.as_deref() == Some("") {
            return invalid("the Idempotency-Key is empty; give each call its own".to_owned());
        }
        let principal = request.principal.as_ref().and_then(|principal| principal.value.as_deref());
        let caller = principal.or(request.peer_principal()).unwrap_or_default().to_owned();
        Ok(Call { key, idempotency_key, caller, subject: Subject::NONE, term: runtime.term(timeout_of(request)?) })
    }
}
