//! A program's own policy for all endpoints of a node.

use std::{any::Any, sync::Arc};

use super::{Access, Authenticator, BoxedFuture, Principal, Request, Response, StreamHandle};
use crate::Node;

/// Receives the streamed bodies of one request and its response.
pub type StreamObserver = Box<dyn Fn(StreamHandle) + Send + Sync>;

/// Sees every request over HTTP and QUIC, including those to routes that are added later.
pub trait Gate: Any + Send + Sync {
    /// The authenticator for an HTTP request, in place of its realm's.
    fn authenticator(&self, request: &Request) -> Option<Arc<dyn Authenticator>>;

    /// Decides on a request that the route's access level admits. It may set the request's principal.
    ///
    /// # Errors
    /// The response for the caller.
    fn authorize(&self, node: &Node, route: &str, access: Access, request: &mut Request) -> Result<(), Response>;

    /// Decides again on an authorised HTTP request, once its body has arrived.
    #[doc(hidden)]
    fn reauthorize(&self, _node: &Node, _route: &str, _access: Access, _request: &mut Request) -> Result<(), Response> {
        Ok(())
    }

    /// Holds a request back until the gate can decide on it, or refuses it.
    #[doc(hidden)]
    fn delay(&self, _node: &Node, _route: &str, _request: &Request) -> Option<BoxedFuture<Result<(), Response>>> {
        None
    }

    /// Authenticates an HTTP request to a read or write route, or refuses it. With `None`, the authenticators decide.
    fn identify_caller(&self, _node: &Node, _request: &Request) -> Option<BoxedFuture<Result<Principal, Response>>> {
        None
    }

    /// Called for each authorised request, so that the gate can end its streams when the caller loses access.
    fn observe_streams(&self, _request: &Request) -> Option<StreamObserver> {
        None
    }
}

impl Node {
    /// Installs the node's gate. Only the first call has an effect; make it in [`Builder::prepare`](crate::Builder::prepare).
    pub fn set_gate(&self, gate: impl Gate) {
        self.core.http().gate.get_or_init(|| Arc::new(gate));
    }

    /// The node's gate, if it has this type.
    pub fn gate<G: Gate>(&self) -> Option<Arc<G>> {
        let gate: Arc<dyn Any + Send + Sync> = self.core.http().gate.get()?.clone();
        gate.downcast().ok()
    }
}
