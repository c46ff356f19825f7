//! Why an incarnation is stopped or killed from outside.

use std::{sync::Arc, time::Duration};

use libprocess_wire::Name;

use super::{Relations, SHUTDOWN, kill_all};
use crate::{
    Actor, Context, Exit, Shutdown,
    runtime::{
        engine::Fire,
        mailbox::{AnySlot, Head},
    },
};

/// Why an actor got [`Exit::Shutdown`]. See [`Context::stop_cause`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum StopCause {
    /// Its parent has exited with this reason. A supervisor does so when it gives up.
    ParentExited(Exit),
    /// Its supervisor restarts a group of children, because the named one has exited with this reason.
    SiblingExited(Name, Exit),
    /// Its parent or its supervisor's user has called `stop_child`.
    Requested,
    /// An operator has stopped it.
    Operator,
    /// The node is shutting down.
    NodeShutdown,
}

/// # Stopping
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// // In `Actor::stop`:
/// println!("stopping: {:?}", ctx.stop_cause());
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// In [`Actor::stop`], why this actor's parent, an operator or the node is stopping it. An actor that is stopped passes its
    /// cause on to its children.
    ///
    /// It is `None` if the actor ends by itself, or through [`Node::stop`](crate::Node::stop) or a `finish` method.
    pub fn stop_cause(&self) -> Option<StopCause> {
        self.slot.head.stop_cause().map(Arc::unwrap_or_clone)
    }
}

impl Head {
    fn stop_cause(&self) -> Option<Arc<StopCause>> {
        match self.family.lock().relations.as_ref().and_then(|relations| relations.stop_cause.clone()) {
            None if self.node.is_down() => Some(Arc::new(StopCause::NodeShutdown)),
            cause => cause,
        }
    }

    /// What the children learn when this actor exits.
    pub(crate) fn cause_for_children(&self, exit: &Exit) -> Arc<StopCause> {
        match self.stop_cause() {
            Some(own) if *exit == Exit::Shutdown => own,
            _ => Arc::new(StopCause::ParentExited(exit.clone())),
        }
    }

    /// The exit reason of an incarnation that was killed.
    #[cold]
    pub(super) fn kill_reason(&self) -> Exit {
        let reason = self.family.lock().relations.as_mut().and_then(|relations| relations.kill_reason.take());
        reason.map_or(Exit::Killed, |reason| *reason)
    }

    /// How long the actor may take to stop.
    pub(crate) fn shutdown(&self) -> Shutdown {
        let custom = self.family.lock().relations.as_ref().and_then(|relations| relations.shutdown);
        custom.unwrap_or(Shutdown::Within(SHUTDOWN))
    }
}

/// Does nothing if the incarnation has exited.
fn update(slot: &dyn AnySlot, counter: u64, change: impl FnOnce(&mut Relations)) {
    let mut family = slot.head().family.lock();
    if family.lasts(slot, counter) {
        change(family.relations.get_or_insert_default());
    }
}

/// The first cause counts.
pub(crate) fn set_stop_cause(slot: &dyn AnySlot, counter: u64, cause: &Arc<StopCause>) {
    update(slot, counter, |relations| {
        relations.stop_cause.get_or_insert_with(|| cause.clone());
    });
}

/// Kills the incarnation if it is still in `start` after `timeout`.
pub(crate) fn limit_start(slot: &Arc<dyn AnySlot>, counter: u64, timeout: Duration) {
    let weak = Arc::downgrade(slot);
    let expire = move || {
        let Some(slot) = weak.upgrade().filter(|slot| slot.counter() == counter && slot.head().is_starting()) else {
            return;
        };
        let reason = Box::new(Exit::failed(format_args!("its start took longer than the start_timeout of {timeout:?}")));
        update(&*slot, counter, |relations| relations.kill_reason = Some(reason));
        kill_all(&slot, counter);
    };
    let worker = &slot.head().worker;
    worker.arm(worker.now().saturating_add(timeout), Fire::Run(Box::new(expire)));
}
