//! Replaces 404 with 503 while a daemon's routes are missing only for the moment. Clients retry after 503, and give up
//! after 404.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};

use parking_lot::Mutex;

use super::Response;
use crate::node::{Node, NodeCore};

/// The most routes of exited actors that are remembered.
const CLOSED_MAX: usize = 1024;

#[derive(Default)]
pub(crate) struct Availability {
    ready: AtomicBool,
    /// Routes whose actor has exited. An entry has no effect while the route is served again.
    closed: Mutex<BTreeSet<String>>,
}

impl Availability {
    pub(super) fn note_closed(&self, routes: Vec<String>) {
        let mut closed = self.closed.lock();
        let capacity = CLOSED_MAX - closed.len();
        closed.extend(routes.into_iter().take(capacity));
    }

    /// Whether a closed route matches more than the first `matched` bytes of `path`.
    fn is_closed(&self, path: &str, matched: usize) -> bool {
        let serves = |route: &str| path.strip_prefix(route).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        self.closed.lock().iter().any(|route| route.len() > matched && serves(route))
    }
}

fn retry_later(cause: &str) -> Response {
    Response::error(503, &format!("{cause}; retry later"))
}

impl NodeCore {
    /// The 503 of a daemon that has not added all its routes yet.
    pub(crate) fn while_starting(&self) -> Option<Response> {
        let is_starting = self.settings().is_daemon && !self.http().availability.ready.load(Ordering::Acquire);
        is_starting.then(|| retry_later("the node is starting"))
    }

    /// The 503 that replaces a 404 for `path`, if any. `matched` is the length of the route that took the request, or 0.
    pub(super) fn unavailable(&self, path: &str, matched: usize) -> Option<Response> {
        if !self.settings().is_daemon {
            return None;
        }
        if self.ending.has_begun() {
            return Some(retry_later("the node is shutting down"));
        }
        let is_closed = || self.http().availability.is_closed(path, matched);
        self.while_starting().or_else(|| is_closed().then(|| retry_later("the actor that serves this path is restarting")))
    }
}

impl Node {
    /// Declares that a [daemon](crate::Builder::daemon) has added its routes. From now on, `/health` succeeds and unknown
    /// paths get 404.
    pub fn set_ready(&self) {
        self.core.http().availability.ready.store(true, Ordering::Release);
    }
}
