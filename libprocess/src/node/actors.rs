//! Starting, finding and stopping actors.

use super::{ConnectError, Node};
use crate::{
    node::builder::Builder,
    runtime::{
        actor::{
            Actor, Exit,
            lifecycle::{Watcher, watch},
            spawn::Spawn,
        },
        mailbox::{Control, Mark},
        supervisor::{Shutdown, SupervisorBuilder, end_and_wait},
    },
};
use libprocess_wire::{Address, AskError, Name, Pid, Route, Wire};
use std::{any::TypeId, fmt::Debug, sync::Arc, time::Duration};

/// # Starting actors
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(node: Node) -> Result<(), Exit> {
/// let node = Node::builder().start().await?;
/// let supervisor = node.supervisor("top").start().await?;
/// let shop = supervisor.child::<Shop>("shop", ()).start().await?;
/// shop.send(Order).await?;
/// # Ok(()) }
/// ```
impl Node {
    /// Returns a builder for a node.
    pub fn builder() -> Builder {
        Builder::new()
    }

    /// Starts an unsupervised actor.
    pub fn spawn<A: Actor>(&self, name: impl Into<Name>, args: A::Args) -> Spawn<A> {
        Spawn::new(self.core.clone(), name.into(), args, None)
    }

    /// Starts a supervisor at the top of the tree.
    pub fn supervisor(&self, name: impl Into<Name>) -> SupervisorBuilder {
        SupervisorBuilder::new(self.core.clone(), name.into(), None)
    }
}

/// # Finding actors
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// let local = node.find::<Order>("shop");
/// let remote = node.connect::<Order>("shop@10.0.0.2:5050").await?;
/// # Ok(()) }
/// ```
impl Node {
    /// Looks up a local actor with message type `M`.
    pub fn find<M: 'static>(&self, name: &str) -> Option<Pid<M>> {
        let route = self.core.registry.get(name)?.own_route(TypeId::of::<M>())?;
        route.downcast::<Arc<dyn Route<M>>>().ok().map(|route| Pid::from_route(*route))
    }

    /// Returns a PID after checking that the actor exists and accepts `M`. The address is `name@ip:port` or `name@host:port`.
    ///
    /// # Errors
    /// The address is invalid, the node is unreachable, or no such actor accepts `M`.
    pub async fn connect<M: Wire + Debug>(&self, address: impl AsRef<str>) -> Result<Pid<M>, ConnectError> {
        let resolving = self.resolve(address.as_ref().to_owned());
        let address = resolving.await.map_err(ConnectError::Address)?;
        if address.node != self.core.address() {
            let transport = self.core.transport().ok_or_else(|| ConnectError::failed(&address, AskError::ConnectionLost))?;
            let reached = transport.clone().connect(address.clone(), crate::WireType::of::<M>()).await;
            let reached = reached.map_err(|error| ConnectError::failed(&address, error))?;
            return Ok(self.core.typed(&reached));
        } else {
            let slot = self.core.registry.get(&address.name);
            let slot = slot.ok_or_else(|| ConnectError::failed(&address, AskError::NoSuchActor))?;
            let understood = slot.own_route(TypeId::of::<M>()).is_some()
                || self.core.ports.by_message(&address.name, TypeId::of::<M>()).is_some();
            if !understood {
                return Err(ConnectError::failed(&address, AskError::NotUnderstood));
            }
        }
        Ok(self.core.typed(&address))
    }

    /// Returns a PID for an address without contacting it.
    pub fn pid<M: Wire + Debug>(&self, address: &Address) -> Pid<M> {
        self.core.typed(address)
    }

    /// Returns an untyped PID for a local or remote address.
    pub fn untyped(&self, address: &Address) -> Pid {
        self.core.untyped(address)
    }
}

/// # Stopping actors
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(node: Node) -> Result<(), Exit> {
/// let shop = node.spawn::<Shop>("shop", ()).await?;
/// node.stop(&shop, secs(5)).await;
/// # Ok(()) }
/// ```
impl Node {
    /// Stops a local actor and waits for its exit. Kills it after `timeout`.
    pub async fn stop<M: 'static>(&self, pid: &Pid<M>, timeout: Duration) {
        if let Some((slot, counter)) = crate::runtime::actor::context::local(&pid.erase()) {
            let _ = end_and_wait(&self.core, &slot, counter, Shutdown::Within(timeout)).await;
        }
    }

    /// Stops a local actor after it has handled its queued messages and the replies to its outstanding
    /// [requests](crate::Context::request). It keeps handling messages while it waits for those replies. Piped futures and
    /// stashed messages are not awaited.
    pub fn finish<M: 'static>(&self, pid: &Pid<M>) {
        if let Some((slot, counter)) = crate::runtime::actor::context::local(&pid.erase()) {
            // An error means that the incarnation has already exited.
            let _over = slot.mark(counter, Mark::Stop(Exit::Shutdown));
        }
    }

    /// Kills a local actor without calling its `stop`.
    pub fn kill<M: 'static>(&self, pid: &Pid<M>) {
        if let Some((slot, counter)) = crate::runtime::actor::context::local(&pid.erase()) {
            slot.kill(counter);
        }
    }

    /// Waits for the current incarnation of `pid` to exit, and returns the reason.
    pub async fn wait_for_exit<M: 'static>(&self, pid: &Pid<M>) -> Exit {
        let pid = pid.erase();
        let (watcher, ended) = Watcher::outside();
        match crate::runtime::actor::context::local(&pid) {
            Some((slot, counter)) => {
                if watch(&slot, counter, watcher).is_err() {
                    return Exit::NoSuchActor;
                }
            }
            None => self.core.watch_far(pid, watcher),
        }
        ended.await.unwrap_or(Exit::NoSuchActor)
    }

    /// Suspends or resumes a local actor.
    pub fn suspend<M: 'static>(&self, pid: &Pid<M>, suspended: bool) -> bool {
        let control = if suspended { Control::Suspend } else { Control::Resume };
        crate::runtime::actor::context::local(&pid.erase())
            .is_some_and(|(slot, counter)| slot.control(counter, control).is_ok())
    }
}
