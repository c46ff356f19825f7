//! Routes paths to actors by longest prefix of whole segments. Unmatched paths go to the node's delegate, if any.

mod on_behalf;

use std::{
    collections::BTreeMap,
    future::Future,
    pin::pin,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::{BoxFuture, Either, select};
use libprocess_wire::{Answer, AskError, Reply};
use parking_lot::RwLock;
use serde::Serialize;

use super::{
    Access, LocalUser, Reader, Request, Response, StreamHandle,
    availability::Availability,
    fetch::{FETCHER, Fetcher},
    guards::{Authentication, Principal},
    trimmed,
};
use crate::{
    actor::{
        Actor,
        context::Context,
        lifecycle::{Watcher, watch},
    },
    engine::Job,
    mailbox::{AnySlot, Slot, WhenFull},
    node::{Node, NodeCore, role::Role, within},
};

/// Timeout for an actor's response. It is renewed if the actor has read some of the request body meanwhile.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// How long to wait for the exit reason of an actor that did not respond.
const END_WITHIN: Duration = Duration::from_millis(100);

/// With this many actors, a full scan moves off the shared threads.
const MANY: usize = 1000;

/// Marks a request whose caller may write only with credentials. HTTP clients cannot send this header name.
const UNTRUSTED: &str = ":untrusted";

type Deliver = Arc<dyn Fn(Request, Reply<Response>) -> Result<(), AskError> + Send + Sync>;

/// How an endpoint receives request bodies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Takes {
    Nothing,
    Whole,
    /// Streamed.
    Pieces,
    /// Streamed if it has this content type, otherwise whole.
    PiecesOf(&'static str),
}

#[derive(Clone)]
struct Target {
    access: Access,
    help: &'static str,
    takes: Takes,
    /// The route also serves subpaths.
    below: bool,
    /// The serving incarnation, or `None` for a built-in route.
    life: Option<(u64, Weak<dyn AnySlot>)>,
    deliver: Deliver,
}

/// One endpoint, for `/help`.
#[derive(Clone, Debug, Serialize)]
pub struct Endpoint {
    /// The path prefix.
    pub path: String,
    /// A one-line description.
    pub help: &'static str,
    /// The access level that an endpoint requires.
    pub access: Access,
    /// Whether request bodies are streamed.
    pub streams: bool,
}

/// The endpoints of a node.
#[derive(Default)]
pub(crate) struct Routes(RwLock<BTreeMap<String, Target>>);

/// An authorised request and its handler.
pub(super) struct Admitted {
    pub(super) request: Request,
    target: Target,
}

impl Admitted {
    pub(super) fn takes(&self) -> Takes {
        let content_type = self.request.headers.get("content-type").and_then(|value| value.split(';').next());
        match (self.target.takes, content_type) {
            (Takes::PiecesOf(streamed), Some(sent)) if sent.trim().eq_ignore_ascii_case(streamed) => Takes::Pieces,
            (takes, _) => takes,
        }
    }
}

/// A matched route.
struct Found {
    /// The route's own path.
    path: String,
    /// The rest of the request path.
    rest: String,
    target: Target,
}

impl Routes {
    fn add(&self, path: String, target: Target) {
        self.0.write().insert(path, target);
    }

    /// Removes the routes of an incarnation that has exited.
    pub(crate) fn close(&self, counter: u64, availability: &Availability) {
        let mut routes = self.0.write();
        let mut closed = Vec::new();
        routes.retain(|path, target| {
            let stays = target.life.as_ref().is_none_or(|(life, _)| *life != counter);
            if !stays {
                closed.push(path.clone());
            }
            stays
        });
        // Under the lock, so that no request finds a route neither served nor closed.
        availability.note_closed(closed);
    }

    fn find(&self, path: &str) -> Option<Found> {
        let routes = self.0.read();
        let mut prefix = path;
        loop {
            if let Some(target) = routes.get(prefix).filter(|target| target.below || prefix == path) {
                let (path, rest) = path.split_at(prefix.len());
                return Some(Found { path: path.to_owned(), rest: rest.to_owned(), target: target.clone() });
            }
            match prefix.rfind('/') {
                Some(0) | None => break,
                Some(at) => prefix = &prefix[..at],
            }
        }
        let target = routes.get("/")?.clone();
        Some(Found { path: "/".to_owned(), rest: path.to_owned(), target })
    }

    pub(crate) fn all(&self) -> Vec<Endpoint> {
        let endpoint = |(path, target): (&String, &Target)| Endpoint {
            path: path.clone(),
            help: target.help,
            access: target.access,
            streams: target.takes == Takes::Pieces,
        };
        self.0.read().iter().map(endpoint).collect()
    }
}

/// The access granted to an unauthenticated caller.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum AnonymousAccess {
    /// Everything except controlling actors. For local callers, and for transport peers on an `--insecure` network.
    All,
    /// Read-only. For plain HTTP callers of an `--insecure` node, which include any web page in a browser on that network.
    Read,
    /// Open endpoints only.
    Nothing,
}

/// Whether a caller with this role, if any, has the given access level.
pub(crate) fn admits(access: Access, role: Option<Role>, anonymous: AnonymousAccess) -> bool {
    let is_privileged = matches!(role, Some(Role::Operator | Role::Master));
    match access {
        Access::Open => true,
        Access::Read => is_privileged || anonymous != AnonymousAccess::Nothing,
        Access::Write => is_privileged || anonymous == AnonymousAccess::All,
        Access::Operate => role == Some(Role::Operator),
    }
}

/// Whether a browser marked the request as cross-site. Browsers set this header for requests to their own machine, and a
/// page cannot remove it.
fn is_of_another_site(request: &Request) -> bool {
    request.headers.get("sec-fetch-site").is_some_and(|site| !matches!(site.as_str(), "same-origin" | "none"))
}

impl<A: Actor> Context<A> {
    /// Serves a path until this incarnation exits. `make` wraps each request in a message.
    ///
    /// By convention the path starts with the actor's name: `/master/tasks`.
    pub fn route(
        &mut self,
        path: &str,
        access: Access,
        help: &'static str,
        make: impl Fn(Request, Reply<Response>) -> A::Message + Send + Sync + 'static,
    ) {
        self.add_route(path, access, help, Takes::Whole, make);
    }

    /// Like [`Context::route`], but request bodies arrive in [`Request::stream`].
    pub fn route_streaming(
        &mut self,
        path: &str,
        access: Access,
        help: &'static str,
        make: impl Fn(Request, Reply<Response>) -> A::Message + Send + Sync + 'static,
    ) {
        self.add_route(path, access, help, Takes::Pieces, make);
    }

    /// Like [`Context::route`], but without a time limit for the response. HTTP request bodies with the content type
    /// `streamed` arrive in [`Request::stream`].
    pub fn route_long_running(
        &mut self,
        path: &str,
        access: Access,
        help: &'static str,
        streamed: &'static str,
        make: impl Fn(Request, Reply<Response>) -> A::Message + Send + Sync + 'static,
    ) {
        self.add_route(path, access, help, Takes::PiecesOf(streamed), make);
    }

    fn add_route(
        &mut self,
        path: &str,
        access: Access,
        help: &'static str,
        takes: Takes,
        make: impl Fn(Request, Reply<Response>) -> A::Message + Send + Sync + 'static,
    ) {
        let slot: Weak<Slot<A::Message>> = self.slot.me.clone();
        let deliver: Deliver = Arc::new(move |request, reply| {
            let slot = slot.upgrade().ok_or(AskError::NoSuchActor)?;
            slot.deliver(None, &mut Some(make(request, reply)), 0, WhenFull::None)
        });
        self.put_route(path, access, help, takes, deliver);
    }

    /// Serves a path until this incarnation exits, without using its mailbox.
    pub(super) fn route_beside(
        &mut self,
        path: &str,
        access: Access,
        help: &'static str,
        answer: impl Fn(Node, Request, Reply<Response>) + Send + Sync + 'static,
    ) {
        let slot: Weak<Slot<A::Message>> = self.slot.me.clone();
        let deliver: Deliver = Arc::new(move |request, reply| {
            let slot = slot.upgrade().ok_or(AskError::NoSuchActor)?;
            answer(Node::from_core(slot.head.node.clone()), request, reply);
            Ok(())
        });
        self.put_route(path, access, help, Takes::Nothing, deliver);
    }

    fn put_route(&mut self, path: &str, access: Access, help: &'static str, takes: Takes, deliver: Deliver) {
        let any: Weak<dyn AnySlot> = self.slot.me.clone();
        let life = Some((self.life().counter, any));
        self.slot.head.family.lock().relations.get_or_insert_default().serves = true;
        let target = Target { access, help, takes, below: true, life, deliver };
        self.slot.head.node.http().routes.add(trimmed(path).to_owned(), target);
    }
}

impl NodeCore {
    /// Serves a path with a synchronous function. A trailing slash includes all subpaths.
    pub(crate) fn route_fn(
        &self,
        path: &str,
        access: Access,
        help: &'static str,
        answer: impl Fn(&Request) -> Response + Send + Sync + 'static,
    ) {
        let deliver: Deliver = Arc::new(move |request, reply: Reply<Response>| {
            reply.send(answer(&request));
            Ok(())
        });
        self.put_own_route(path, access, help, deliver);
    }

    /// The worker for inspection jobs: that of the `http` actor, if it exists.
    pub(crate) fn inspection_worker(&self) -> Arc<crate::engine::Worker> {
        self.registry.get(FETCHER).map_or_else(|| self.engine.main_worker().clone(), |slot| slot.head().worker.clone())
    }

    /// Serves a path with a future, which must enforce its own timeout. A trailing slash works as in [`NodeCore::route_fn`].
    pub(crate) fn route_job<F: Future<Output = Response> + Send + 'static>(
        self: &Arc<Self>,
        path: &str,
        access: Access,
        help: &'static str,
        answer: fn(Arc<NodeCore>, Request) -> F,
    ) {
        let me = Arc::downgrade(self);
        let deliver: Deliver = Arc::new(move |request, reply: Reply<Response>| {
            let core = me.upgrade().ok_or(AskError::NoSuchActor)?;
            let worker = core.inspection_worker();
            Job::start(&worker, async move { reply.send(answer(core, request).await) });
            Ok(())
        });
        self.put_own_route(path, access, help, deliver);
    }

    /// Serves a path by scanning all actors. The scan runs inline, so a blocked worker cannot delay it, or off the actors'
    /// threads if there are many actors.
    pub(crate) fn route_look(
        self: &Arc<Self>,
        path: &str,
        access: Access,
        help: &'static str,
        look: fn(&Arc<NodeCore>, &Request) -> Response,
    ) {
        let me = Arc::downgrade(self);
        let deliver: Deliver = Arc::new(move |request, reply: Reply<Response>| {
            let core = me.upgrade().ok_or(AskError::NoSuchActor)?;
            if core.registry.len() < MANY {
                reply.send(look(&core, &request));
                return Ok(());
            }
            let engine = core.engine.clone();
            engine.offload_look(Box::new(move || {
                // The caller may have given up while the scan was queued.
                if reply.is_wanted() {
                    reply.send(look(&core, &request));
                }
            }));
            Ok(())
        });
        self.put_own_route(path, access, help, deliver);
    }

    fn put_own_route(&self, path: &str, access: Access, help: &'static str, deliver: Deliver) {
        let (path, below) = path.strip_suffix('/').map_or((path, false), |path| (path, true));
        let target = Target { access, help, takes: Takes::Nothing, below, life: None, deliver };
        self.http().routes.add(path.to_owned(), target);
    }

    /// Finds the route or alias with the longest prefix, and falls back to the delegate.
    fn route(&self, path: &str) -> Option<Found> {
        let delegated = || {
            let delegate = self.settings().delegate.as_deref()?;
            self.http().routes.find(format!("/{delegate}{path}").trim_end_matches('/'))
        };
        let direct = self.http().routes.find(path);
        let matched = direct.as_ref().map_or(0, |found| found.path.len());
        self.aliased(path, matched).and_then(|path| self.http().routes.find(&path)).or(direct).or_else(delegated)
    }

    /// The path after replacing its longest alias, if that is longer than `matched` bytes.
    fn aliased(&self, path: &str, matched: usize) -> Option<String> {
        let aliases = self.http().aliases.read();
        let ends = std::iter::once(path.len()).chain(path.rmatch_indices('/').map(|(at, _)| at));
        ends.take_while(|end| *end > matched)
            .find_map(|end| aliases.get(&path[..end]).map(|target| format!("{target}{}", &path[end..])))
    }

    /// Finds the route, or returns the 503 or 404 for the caller.
    fn require_route(&self, path: &str) -> Result<Found, Response> {
        if let Some(found) = self.route(path) {
            return Ok(found);
        }
        let aliased = self.aliased(path, 0);
        if let Some(response) = self.unavailable(aliased.as_deref().unwrap_or(path), 0) {
            return Err(response);
        }
        // The node may have added the route and become ready since the first lookup.
        self.route(path).ok_or_else(|| Response::error(404, &format!("no endpoint at {path}; /help lists them")))
    }

    /// Serves one request from any transport.
    // Boxed, so that it is compiled once. An `async fn` is compiled in every crate that awaits it.
    pub(crate) fn serve(self: Arc<Self>, request: Request, anonymous: AnonymousAccess) -> BoxFuture<'static, Response> {
        Box::pin(async move {
            match self.route_and_admit(request, anonymous).await {
                Ok(admitted) => self.respond(admitted).await,
                Err(refused) => refused,
            }
        })
    }

    /// Routes and authorises a request, without reading its body.
    pub(super) async fn route_and_admit(
        self: &Arc<Self>,
        mut request: Request,
        anonymous: AnonymousAccess,
    ) -> Result<Admitted, Response> {
        request.path.truncate(trimmed(&request.path).len());
        if request.path.split('/').any(|element| element == "..") {
            return Err(Response::error(404, "a path must not contain `..`"));
        }
        if let Some(objection) = self.http().guards.objection(&request) {
            return Err(objection);
        }
        let Found { path, rest, target } = self.require_route(&request.path)?;
        // A disabled endpoint must stay disabled under any alias.
        let whole = if path == "/" { rest.clone() } else { format!("{path}{rest}") };
        if whole != request.path {
            let original = std::mem::replace(&mut request.path, whole);
            request.headers.insert(super::ORIGINAL_PATH.to_owned(), original);
            if let Some(objection) = self.http().guards.objection(&request) {
                return Err(objection);
            }
        }
        if request.headers.contains_key(super::tls::PLAINTEXT) && target.access != Access::Open {
            return Err(Response::error(403, "this endpoint requires TLS; use https://"));
        }
        let gate = self.http().gate.get().filter(|_| target.access != Access::Open);
        if let Some(delay) = gate.and_then(|gate| gate.delay(&Node::from_core(self.clone()), &path, &request)) {
            delay.await?;
        }
        let was_restricted = request.restricted_user().is_some();
        let admitted = if request.peer_principal().is_some() { &self.http().enrolled } else { &self.http().key_holders };
        if request.role.is_none() || admitted.read().get(&path).copied() != request.role {
            self.admit(&mut request, target.access, anonymous).await?;
        }
        request.headers.remove(UNTRUSTED);
        let trusted = anonymous == AnonymousAccess::All && was_restricted == request.restricted_user().is_some();
        if !trusted && !admits(Access::Write, request.role, AnonymousAccess::Nothing) {
            request.headers.insert(UNTRUSTED.to_owned(), String::new());
        }
        if let Some(user) = request.restricted_user()
            && target.access != Access::Open
            && self.settings().local_users.as_ref().is_some_and(|policy| !policy.allows(&path))
        {
            return Err(user.refuse(&format!("use {path}")));
        }
        if let Some(gate) = self.http().gate.get() {
            gate.authorize(&Node::from_core(self.clone()), &path, target.access, &mut request)?;
        }
        for may in self.http().guards.callbacks(&path) {
            if !may(&request).await {
                return Err(Response::error(403, "the caller is not authorised for this request"));
            }
        }
        request.rest = rest;
        Ok(Admitted { request, target })
    }

    /// Passes an authorised request to its handler.
    pub(super) async fn respond(self: &Arc<Self>, Admitted { request, target }: Admitted) -> Response {
        let path = request.path.clone();
        let matched = path.len().saturating_sub(request.rest.len());
        // Callers over QUIC repeat any request after 503, and a dropped write may have been applied.
        let may_retry = request.role.is_none() || request.method == "GET";
        let is_daemon = self.settings().is_daemon;
        let observer = self.http().gate.get().and_then(|gate| gate.observe_streams(&request));
        let observe = |stream: &Option<Reader>| {
            if let (Some(observer), Some(stream)) = (&observer, stream) {
                observer(StreamHandle::of(stream));
            }
        };
        observe(&request.stream);
        match self.call_route(request, &target).await.inspect(|response| observe(&response.stream)) {
            Ok(response) if response.status == 404 => self.unavailable(&path, matched).unwrap_or(response),
            Ok(response) => response,
            Err(AskError::NoSuchActor) if is_daemon => {
                Response::error(503, "the actor that serves this path has exited; retry later")
            }
            Err(AskError::HandlerFailed | AskError::Unanswered) if is_daemon && may_retry && self.ending.has_begun() => {
                Response::error(503, "the node is shutting down; retry later")
            }
            Err(error @ (AskError::HandlerFailed | AskError::Unanswered)) => self.why_failed(&target, error).await,
            Err(error) => failed(error),
        }
    }

    async fn call_route(self: &Arc<Self>, request: Request, target: &Target) -> Result<Response, AskError> {
        let progress = request.stream.as_ref().map(Reader::progress);
        let (reply, answer) = Reply::pair();
        (target.deliver)(request, reply)?;
        match target.life {
            Some(_) if matches!(target.takes, Takes::PiecesOf(_)) => answer.await,
            Some(_) => self.answer_in_time(answer, progress).await,
            // Built-in routes enforce their own timeouts.
            None => answer.await,
        }
    }

    /// Awaits an actor's response with a timeout, which is renewed while `progress` shows reads of the request body.
    async fn answer_in_time(
        self: &Arc<Self>,
        answer: Answer<Response>,
        progress: Option<impl Fn() -> u64>,
    ) -> Result<Response, AskError> {
        let taken = || progress.as_ref().map(|taken| taken());
        let timeout = async {
            loop {
                let before = taken();
                self.sleep(ANSWER_WITHIN).await;
                if taken() == before {
                    return;
                }
            }
        };
        match select(answer, pin!(timeout)).await {
            Either::Left((answered, _)) => answered,
            Either::Right(_) => Err(AskError::TimedOut),
        }
    }

    /// Authenticates the caller and checks the access level.
    async fn admit(
        self: &Arc<Self>,
        request: &mut Request,
        access: Access,
        anonymous: AnonymousAccess,
    ) -> Result<(), Response> {
        if matches!(access, Access::Write | Access::Operate) && is_of_another_site(request) {
            return Err(Response::error(403, "cross-site requests may not change state"));
        }
        if access == Access::Operate && request.is_for_administrator() {
            return Ok(());
        }
        let realm = self.settings().realms.of(access);
        if let Some(gate) = self.http().gate.get().filter(|_| request.role.is_none() && realm.is_some())
            && let Some(identifying) = gate.identify_caller(&Node::from_core(self.clone()), request)
        {
            request.principal = Some(identifying.await?);
            LocalUser::detach(request);
            return Ok(());
        }
        // Credentials for writing also give full read access to a caller that lacks it.
        let elevates = access == Access::Read
            && request.headers.contains_key("authorization")
            && (request.restricted_user().is_some() || !admits(access, request.role, anonymous));
        let fallback = || self.http().guards.authenticator(self.settings().realms.of(Access::Write)).filter(|_| elevates);
        let of_gate = || self.http().gate.get()?.authenticator(request);
        // A caller with a certificate is already authenticated.
        let authenticator = if request.role.is_none() {
            of_gate().or_else(|| self.http().guards.authenticator(realm)).or_else(fallback)
        } else {
            None
        };
        let Some(authenticator) = authenticator else {
            return admits(access, request.role, anonymous).then_some(()).ok_or_else(|| {
                let why = match access {
                    _ if request.peer_principal().is_some() => "this endpoint needs a join token with the role operator",
                    Access::Operate => "only operators may control actors; use the `mesos` command with the cluster's key",
                    _ => {
                        "this endpoint requires authentication; use the `mesos` command with the cluster's key, or connect to \
                         localhost on this machine (a proxy must send `Host: localhost`)"
                    }
                };
                Response::error(403, why)
            });
        };
        match authenticator.authenticate(request).await {
            Authentication::Principal(Principal { value: None, claims }) if claims.is_empty() => {
                Err(Response::error(500, "the authenticator returned an empty principal"))
            }
            Authentication::Principal(principal) => {
                request.principal = Some(principal);
                LocalUser::detach(request);
                Ok(())
            }
            Authentication::Unauthorized(challenge) => {
                let mut response = Response::error(401, "missing or invalid credentials");
                response.headers.insert("www-authenticate".to_owned(), challenge);
                Err(response)
            }
            Authentication::Forbidden(why) => Err(Response::error(403, &why)),
            Authentication::Failed(why) => Err(Response::error(500, &why)),
        }
    }

    /// The error response when an actor did not reply. Includes its exit reason if it exited.
    async fn why_failed(self: &Arc<Self>, target: &Target, error: AskError) -> Response {
        let Some((counter, slot)) = &target.life else { return failed(error) };
        let (watcher, ended) = Watcher::outside();
        let watched = slot.upgrade().is_some_and(|slot| watch(&slot, *counter, watcher).is_ok());
        let reason = match watched {
            true => within(self, END_WITHIN, ended).await.ok().filter(|reason| !reason.is_orderly()),
            false => None,
        };
        // If the incarnation could not be watched, its exit reason is already recorded.
        match reason.or_else(|| self.exits.reason(*counter)) {
            Some(reason) => Response::error(500, &reason.to_string()),
            None => failed(error),
        }
    }
}

fn failed(error: AskError) -> Response {
    let status = match error {
        AskError::NoSuchActor => 404,
        AskError::Full | AskError::ConnectionLost => 503,
        AskError::TimedOut => 504,
        _ => 500,
    };
    Response::error(status, &error.to_string())
}

impl Node {
    /// Starts the built-in endpoints, the `http` actor, and an HTTP server if there is a `listener`.
    pub(crate) async fn open(
        &self,
        listener: Option<std::net::TcpListener>,
        anonymous: AnonymousAccess,
        version: &'static str,
        flags: BTreeMap<String, String>,
    ) -> std::io::Result<()> {
        self.core.http().flags.get_or_init(|| flags.clone());
        crate::inspect::serve(&self.core, version, flags);
        crate::inspect::control::serve(&self.core);
        crate::ui::serve(&self.core);
        let fetcher = self.spawn::<Fetcher>(FETCHER, ());
        // An actor that blocks its thread must not block inspection. Executors and minimal nodes save that thread.
        let is_apart = listener.is_some() && !self.core.settings().is_silent;
        let fetcher = if is_apart { fetcher.pinned() } else { fetcher };
        fetcher.await.map_err(std::io::Error::other)?;
        if let Some(listener) = listener {
            let server = match self.core.settings().is_silent {
                true => super::server::Handle::silent(listener),
                false => super::server::start(&self.core, listener, anonymous)?,
            };
            self.core.http().server.get_or_init(|| server);
        }
        Ok(())
    }

    /// Checks a routed request as an [`Access::Write`] route would, for routes that serve both reads and writes. The handler
    /// must still check [`Request::restricted_user`].
    ///
    /// # Errors
    /// The 401 or 403 response for the caller.
    pub async fn require_write(&self, request: &mut Request) -> Result<(), Response> {
        let anonymous =
            if request.headers.contains_key(UNTRUSTED) { AnonymousAccess::Nothing } else { AnonymousAccess::All };
        self.core.admit(request, Access::Write, anonymous).await
    }

    /// Makes `alias` another spelling of `target`, including the paths below it. The target's firewall rules and access
    /// policy apply. A route at `alias` itself takes precedence. See [`Request::original_path`].
    pub fn alias_route(&self, alias: &str, target: &str) {
        self.core.http().aliases.write().insert(trimmed(alias).to_owned(), trimmed(target).to_owned());
    }

    /// Lets enrolled nodes of this role call a route, whatever its access level. The handler must authorise them by
    /// [`Request::peer_principal`].
    pub fn admit_enrolled(&self, path: &str, role: Role) {
        self.core.http().enrolled.write().insert(trimmed(path).to_owned(), role);
    }

    /// Like [`admit_enrolled`](Self::admit_enrolled), for the nodes of this role that hold the cluster key.
    #[doc(hidden)]
    pub fn admit_key_holders(&self, path: &str, role: Role) {
        self.core.http().key_holders.write().insert(trimmed(path).to_owned(), role);
    }

    /// The path that a request for `path` has once aliases are resolved, or `None` if nothing serves it.
    pub fn canonical_path(&self, path: &str) -> Option<String> {
        let Found { path, rest, .. } = self.core.route(trimmed(path))?;
        Some(if path == "/" { rest } else { path + &rest })
    }

    /// Replaces the response of `/version`.
    pub fn set_version(&self, version: &impl Serialize) {
        let response = Response::json(version);
        self.core.route_fn("/version", Access::Open, "version of this program", move |_| response.clone());
    }

    /// The flags that `/flags` shows.
    pub fn flags(&self) -> BTreeMap<String, String> {
        self.core.http().flags.get().cloned().unwrap_or_default()
    }

    /// The scheme of links to this node's port: `https` if it serves HTTPS, and otherwise `http`.
    pub fn url_scheme(&self) -> &'static str {
        if self.core.settings().https.is_some() { "https" } else { "http" }
    }

    /// All endpoints of this node.
    pub fn endpoints(&self) -> Vec<Endpoint> {
        self.core.http().routes.all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutated_paths_find_a_route_above_them_or_none() {
        let routes = Routes::default();
        for path in ["/master", "/master/tasks"] {
            let deliver: Deliver = Arc::new(|_, _| Ok(()));
            routes.add(
                path.to_owned(),
                Target { access: Access::Open, help: "", takes: Takes::Nothing, below: true, life: None, deliver },
            );
        }
        crate::mutations::mutate_text(&["/master", "/master/tasks/7/logs", "/master/other"], |path| {
            let Some(found) = routes.find(path) else { return false };
            assert_eq!(format!("{}{}", found.path, found.rest), path);
            assert!(found.rest.is_empty() || found.rest.starts_with('/'));
            true
        });
    }
}
