//! Adds the routes of actors, and those that the node serves itself.

use std::{
    future::Future,
    sync::{Arc, Weak},
};

use libprocess_wire::{AskError, Reply};

use super::{Deliver, Takes, Target};
use crate::{
    management::http::{Access, Request, Response, trimmed},
    network::FETCHER,
    node::{Node, NodeCore},
    runtime::{
        actor::{Actor, context::Context},
        engine::Job,
        mailbox::{AnySlot, Slot, WhenFull},
    },
};

/// With this many actors, a full scan moves off the shared threads.
const MANY: usize = 1000;

/// # HTTP routes
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// use libprocess::http::{Access, Response};
///
/// ctx.route("/order", Access::Operate, "places an order", |_request, reply| {
///     reply.send(Response::text("accepted"));
///     Order
/// });
/// # Ok(()) }
/// ```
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
    pub(in crate::management::http) fn route_beside(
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
        let incarnation = Some((self.incarnation().counter, any));
        self.slot.head.family.lock().relations.get_or_insert_default().serves = true;
        let target = Target { access, help, takes, below: true, incarnation, deliver };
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
        self.put_own_route(path, access, help, Takes::Nothing, deliver);
    }

    /// The worker for inspection jobs: that of the `http` actor, if it exists.
    pub(crate) fn inspection_worker(&self) -> Arc<crate::runtime::engine::Worker> {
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
        self.put_own_route(path, access, help, Takes::Nothing, self.as_job(answer));
    }

    /// Like [`NodeCore::route_job`], for requests with a body.
    pub(crate) fn route_job_with_body<F: Future<Output = Response> + Send + 'static>(
        self: &Arc<Self>,
        path: &str,
        access: Access,
        help: &'static str,
        answer: fn(Arc<NodeCore>, Request) -> F,
    ) {
        self.put_own_route(path, access, help, Takes::Whole, self.as_job(answer));
    }

    fn as_job<F: Future<Output = Response> + Send + 'static>(
        self: &Arc<Self>,
        answer: fn(Arc<NodeCore>, Request) -> F,
    ) -> Deliver {
        let me = Arc::downgrade(self);
        Arc::new(move |request, reply: Reply<Response>| {
            let core = me.upgrade().ok_or(AskError::NoSuchActor)?;
            let worker = core.inspection_worker();
            Job::start(&worker, async move {
                if let Some(response) = reply.while_wanted(answer(core, request)).await {
                    reply.send(response);
                }
            });
            Ok(())
        })
    }

    /// Runs a scan of all actors inline, so a blocked worker cannot delay it, or off the actors' threads if there are many.
    pub(crate) fn scan<T: Send + 'static>(
        self: &Arc<Self>,
        reply: Reply<T>,
        scan: impl FnOnce(&Arc<NodeCore>) -> T + Send + 'static,
    ) {
        if self.registry.len() < MANY {
            return reply.send(scan(self));
        }
        let core = self.clone();
        self.engine.offload_look(Box::new(move || {
            // The caller may have given up while the scan was queued.
            if reply.is_wanted() {
                reply.send(scan(&core));
            }
        }));
    }

    /// Serves a path with a [`NodeCore::scan`].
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
            core.scan(reply, move |core| look(core, &request));
            Ok(())
        });
        self.put_own_route(path, access, help, Takes::Nothing, deliver);
    }

    fn put_own_route(&self, path: &str, access: Access, help: &'static str, takes: Takes, deliver: Deliver) {
        let (path, below) = path.strip_suffix('/').map_or((path, false), |path| (path, true));
        let target = Target { access, help, takes, below, incarnation: None, deliver };
        self.http().routes.add(path.to_owned(), target);
    }
}
