//! Routes paths to actors by longest prefix of whole segments. Unmatched paths go to the node's delegate, if any.

mod admission;
mod delivery;
mod on_behalf;
mod registration;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use futures_util::future::BoxFuture;
use libprocess_wire::{AskError, Reply};
use parking_lot::RwLock;
use serde::Serialize;

use super::{Access, Request, Response, availability::Availability, fetch::Fetcher, trimmed};
use crate::{
    network::FETCHER,
    node::{Node, NodeCore},
    runtime::{mailbox::AnySlot, role::Role},
};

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
    incarnation: Option<(u64, Weak<dyn AnySlot>)>,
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
    /// The route's own path.
    route: String,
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
            let stays = target.incarnation.as_ref().is_none_or(|(incarnation, _)| *incarnation != counter);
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
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, serde::Deserialize)]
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

impl NodeCore {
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
        crate::management::inspect::serve(&self.core, version, flags);
        crate::management::inspect::control::serve(&self.core);
        crate::management::ui::serve(&self.core);
        let fetcher = self.spawn::<Fetcher>(FETCHER, ());
        // An actor that blocks its thread must not block inspection. Minimal nodes and plain executors save that thread.
        let settings = self.core.settings();
        let is_apart = settings.runs_task || (listener.is_some() && !settings.is_silent);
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
                Target { access: Access::Open, help: "", takes: Takes::Nothing, below: true, incarnation: None, deliver },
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
