//! Spawning actors: placement, mailbox options and name conflicts.

use std::{
    fmt::Debug,
    future::{Future, IntoFuture},
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context as TaskContext, Poll, ready},
};

use libprocess_wire::{Answer, AskError, Life, Name, Pid, Reply, Route};

use crate::{
    Context,
    actor::{
        Actor, Exit,
        lifecycle::{self, Child, Watcher, watch},
    },
    engine::Placement,
    mailbox::{self, AnySlot, Overflow, Parent, Slot},
    node::NodeCore,
    supervisor::Shutdown,
};

/// Why an actor was not started.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SpawnError {
    /// Another actor of this node holds the name.
    #[error("the name {0} is taken by another actor on this node")]
    NameTaken(Name),
    /// The supervisor has a child of that name, which waits for its restart.
    #[error("the supervisor already has a child {0}, which is waiting to restart")]
    WaitsForRestart(Name),
    /// A name must have 1 to 255 bytes.
    #[error("invalid actor name {0:?}: it must have 1 to 255 bytes")]
    BadName(Name),
    /// Its `start` returned this.
    #[error("the actor did not start: {0}")]
    Failed(Exit),
    /// The node is shutting down.
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// A builder for an actor. Await it to start the actor.
#[must_use = "an actor starts when this is awaited"]
pub struct Spawn<A: Actor> {
    core: Arc<NodeCore>,
    name: Name,
    args: A::Args,
    parent: Option<Arc<Parent>>,
    /// The parent keeps a list of its own.
    supervised: bool,
    placement: Placement,
    capacity: Option<usize>,
    overflow: Overflow,
    shutdown: Shutdown,
}

impl<A: Actor> Spawn<A> {
    pub(crate) fn new(core: Arc<NodeCore>, name: Name, args: A::Args, parent: Option<Arc<Parent>>) -> Self {
        let (placement, overflow) = (Placement::Beside, Overflow::Wait);
        let shutdown = Shutdown::Within(lifecycle::SHUTDOWN);
        Spawn { core, name, args, parent, supervised: false, placement, capacity: None, overflow, shutdown }
    }

    pub(crate) fn placed(mut self, placement: Placement, capacity: Option<usize>) -> Self {
        self.placement = placement;
        self.capacity = capacity;
        self
    }

    /// The parent keeps a list of its children and ends them itself.
    pub(crate) fn supervised(mut self) -> Self {
        self.supervised = true;
        self
    }

    /// Runs the actor on a dedicated thread. With any placement, a name for which PIDs still exist stays on its previous
    /// thread.
    pub fn pinned(mut self) -> Self {
        self.placement = Placement::Pinned;
        self
    }

    /// Runs the actor on a thread where it may block.
    pub fn blocking(mut self) -> Self {
        self.placement = Placement::Blocking;
        self
    }

    /// Runs the actor on the next shared thread, in parallel with its parent.
    pub fn spread(mut self) -> Self {
        self.placement = Placement::Spread;
        self
    }

    /// Sets the mailbox capacity. Default: [`mailbox::CAPACITY`].
    pub fn capacity(mut self, messages: usize) -> Self {
        self.capacity = Some(messages);
        self
    }

    /// Sets the policy for a full mailbox. Default: [`Overflow::Wait`].
    pub fn overflow(mut self, overflow: Overflow) -> Self {
        self.overflow = overflow;
        self
    }

    /// Sets how long the child may take to stop before it is killed. Default: 5 s.
    pub fn shutdown(mut self, shutdown: impl Into<Shutdown>) -> Self {
        self.shutdown = shutdown.into();
        self
    }

    pub(crate) fn begin(self) -> Spawning<A::Message> {
        let supervised = self.supervised.then_some(self.shutdown);
        Spawning { state: Some(self.start()), supervised, failed: None }
    }

    fn start(self) -> Result<Started<A::Message>, SpawnError> {
        let Spawn { core, name, args, parent, supervised, placement, capacity, overflow, shutdown } = self;
        if name.is_empty() || name.len() > 255 {
            return Err(SpawnError::BadName(name));
        }
        if core.is_down() {
            return Err(SpawnError::ShuttingDown);
        }
        let parent_slot = match &parent {
            Some(parent) => Some(parent.slot.upgrade().ok_or(SpawnError::ShuttingDown)?),
            None => None,
        };
        let slot = slot_for::<A>(&core, &name, placement, parent_slot.as_ref())?;
        let counter = core.next_counter();
        slot.begin(counter, core.capacity(capacity.unwrap_or(mailbox::CAPACITY)), overflow);
        let (reply, answer) = Reply::pair();
        if let (Some(parent), Some(parent_slot)) = (parent, parent_slot) {
            // A parent that ended meanwhile takes its child with it.
            let mut family = parent_slot.head().family.lock();
            if parent_slot.counter() != parent.counter {
                drop(family);
                slot.end();
                core.registry.ended(&(slot as Arc<dyn AnySlot>), 1);
                return Err(SpawnError::ShuttingDown);
            }
            if !supervised {
                let child: Arc<dyn AnySlot> = slot.clone();
                let child = Child { slot: Arc::downgrade(&child), shutdown };
                family.relations.get_or_insert_default().children.insert(counter, child);
            }
            drop(family);
            slot.head.family.lock().parent = Some(parent);
        }
        *slot.future.lock() = Some(Box::pin(lifecycle::life::<A>(Context::new(slot.clone(), counter), args, reply)));
        let life = Life { node: core.life, counter };
        slot.schedule();
        Ok((slot, life, answer))
    }
}

/// What started: its mailbox and its incarnation.
type Running<M> = (Arc<Slot<M>>, Life);

type Started<M> = (Arc<Slot<M>>, Life, Answer<Result<(), Exit>>);

/// The mailbox of the name for such messages: the one it had, as long as somebody knows it, which stays on its thread; or a new
/// one.
fn slot_for<A: Actor>(
    core: &Arc<NodeCore>,
    name: &Name,
    placement: Placement,
    parent: Option<&Arc<dyn AnySlot>>,
) -> Result<Arc<Slot<A::Message>>, SpawnError> {
    let slot = core.registry.former::<A::Message>(name).unwrap_or_else(|| {
        let beside = parent.map_or_else(|| core.engine.main_worker().clone(), |slot| slot.head().worker.clone());
        let worker = core.engine.worker(placement, &beside);
        let tenant = matches!(placement, Placement::Pinned | Placement::Blocking);
        Slot::new(name.clone(), core.clone(), worker, std::any::type_name::<A>, tenant)
    });
    core.registry.hold(slot).ok_or_else(|| SpawnError::NameTaken(name.clone()))
}

impl<A: Actor> IntoFuture for Spawn<A> {
    type Output = Result<Pid<A::Message>, SpawnError>;
    type IntoFuture = Spawning<A::Message>;

    fn into_future(self) -> Spawning<A::Message> {
        self.begin()
    }
}

/// The future of a [`Spawn`]. Resolves when `start` has succeeded, or when a failed actor has been cleaned up.
pub struct Spawning<M: Debug + Send + 'static> {
    state: Option<Result<Started<M>, SpawnError>>,
    /// Its supervisor has it in no list before it has started, and takes it along if it ends meanwhile.
    supervised: Option<Shutdown>,
    failed: Option<Failed>,
}

/// An incarnation that did not start and has not ended: then its name is free again, and those of children that it had
/// already.
struct Failed {
    why: SpawnError,
    ended: Pin<Box<dyn Future<Output = ()> + Send>>,
    slot: Weak<dyn AnySlot>,
    life: u64,
}

impl<M: Debug + Send + 'static> Spawning<M> {
    /// The mailbox and the incarnation, once its `start` returned.
    pub(crate) async fn started(mut self) -> Result<Running<M>, SpawnError> {
        std::future::poll_fn(|cx| self.poll_started(cx)).await
    }

    fn poll_started(&mut self, cx: &mut TaskContext<'_>) -> Poll<Result<Running<M>, SpawnError>> {
        if let Some(failed) = &mut self.failed {
            ready!(failed.ended.as_mut().poll(cx));
            let why = failed.why.clone();
            self.failed = None;
            return Poll::Ready(Err(why));
        }
        let started = match self.state.as_mut() {
            Some(Ok((_, _, answer))) => match Pin::new(answer).poll(cx) {
                Poll::Pending => return Poll::Pending,
                Poll::Ready(started) => started,
            },
            Some(Err(error)) => return Poll::Ready(Err(error.clone())),
            None => return Poll::Pending,
        };
        let Some(Ok((slot, life, _))) = self.state.take() else { return Poll::Pending };
        let why = match started {
            Ok(Ok(())) => return Poll::Ready(Ok((slot, life))),
            Ok(Err(exit)) => SpawnError::Failed(exit),
            Err(AskError::NoSuchActor) => SpawnError::ShuttingDown,
            Err(_) => SpawnError::Failed(Exit::failed("panicked or killed during start")),
        };
        let (watcher, ended) = Watcher::outside();
        let slot: Arc<dyn AnySlot> = slot;
        if watch(&slot, life.counter, watcher).is_err() {
            return Poll::Ready(Err(why));
        }
        let ended = Box::pin(async move { drop(ended.await) });
        self.failed = Some(Failed { why, ended, slot: Arc::downgrade(&slot), life: life.counter });
        self.poll_started(cx)
    }
}

impl<M: Debug + Send + 'static> Drop for Spawning<M> {
    fn drop(&mut self) {
        let Some(shutdown) = self.supervised else { return };
        let child = match (self.state.take(), self.failed.take()) {
            (Some(Ok((slot, life, _))), _) => Some((slot as Arc<dyn AnySlot>, life.counter)),
            (_, Some(failed)) => failed.slot.upgrade().map(|slot| (slot, failed.life)),
            _ => None,
        };
        if let Some((slot, life)) = child {
            lifecycle::adopt(&slot, life, shutdown);
        }
    }
}

impl<M: Debug + Send + 'static> Future for Spawning<M> {
    type Output = Result<Pid<M>, SpawnError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Self::Output> {
        self.poll_started(cx).map_ok(|(slot, _)| Pid::from_route(slot as Arc<dyn Route<M>>))
    }
}
