//! Spawning actors: placement, mailbox options and name conflicts.

use std::{
    any::TypeId,
    fmt::Debug,
    future::{Future, IntoFuture},
    marker::PhantomData,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context as TaskContext, Poll, ready},
    time::Duration,
};

use libprocess_wire::{Answer, AskError, Name, Pid, Reply, Route};

use crate::{
    Context,
    node::NodeCore,
    runtime::{
        actor::{
            Actor, Exit,
            awaited::{self, Awaited, Kind},
            history::History,
            lifecycle::{self, Child, KeptMailbox, Watcher, watch},
        },
        engine::{Placement, Worker},
        mailbox::{self, AnySlot, Overflow, Parent, Slot},
        supervisor::Shutdown,
    },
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
    /// The actor's `start` failed with this reason.
    #[error("the actor did not start: {0}")]
    Failed(Exit),
    /// The node is shutting down.
    #[error("the node is shutting down")]
    ShuttingDown,
}

/// A builder for an actor. Await it to start the actor.
#[must_use = "an actor starts when this is awaited"]
pub struct Spawn<A: Actor> {
    options: Options,
    args: A::Args,
}

/// The part of a [`Spawn`] that does not depend on the actor's type.
struct Options {
    core: Arc<NodeCore>,
    name: Name,
    parent: Option<Arc<Parent>>,
    /// The parent tracks its children itself.
    supervised: bool,
    placement: Placement,
    capacity: Option<usize>,
    overflow: Overflow,
    shutdown: Shutdown,
    start_timeout: Option<Duration>,
    kept_mailbox: Weak<KeptMailbox>,
}

impl<A: Actor> Spawn<A> {
    pub(crate) fn new(core: Arc<NodeCore>, name: Name, args: A::Args, parent: Option<Arc<Parent>>) -> Self {
        let (placement, overflow) = (Placement::Beside, Overflow::Wait);
        let shutdown = Shutdown::Within(lifecycle::SHUTDOWN);
        let options = Options {
            core,
            name,
            parent,
            supervised: false,
            placement,
            capacity: None,
            overflow,
            shutdown,
            start_timeout: None,
            kept_mailbox: Weak::new(),
        };
        Spawn { options, args }
    }

    pub(crate) fn placed(mut self, placement: Placement, capacity: Option<usize>) -> Self {
        self.options.placement = placement;
        self.options.capacity = capacity;
        self
    }

    /// Declares that the parent tracks and stops its children itself.
    pub(crate) fn supervised(mut self, start_timeout: Option<Duration>, kept_mailbox: Weak<KeptMailbox>) -> Self {
        self.options.start_timeout = start_timeout;
        self.options.kept_mailbox = kept_mailbox;
        self.options.supervised = true;
        self
    }

    /// Runs the actor on a dedicated thread. With any placement, a name for which PIDs still exist stays on its previous
    /// thread.
    pub fn pinned(mut self) -> Self {
        self.options.placement = Placement::Pinned;
        self
    }

    /// Runs the actor on a thread where it may block.
    pub fn blocking(mut self) -> Self {
        self.options.placement = Placement::Blocking;
        self
    }

    /// Runs the actor on the next shared thread, in parallel with its parent.
    pub fn spread(mut self) -> Self {
        self.options.placement = Placement::Spread;
        self
    }

    /// Sets the mailbox capacity. Default: [`mailbox::CAPACITY`].
    pub fn capacity(mut self, messages: usize) -> Self {
        self.options.capacity = Some(messages);
        self
    }

    /// Sets the policy for a full mailbox. Default: [`Overflow::Wait`].
    pub fn overflow(mut self, overflow: Overflow) -> Self {
        self.options.overflow = overflow;
        self
    }

    /// Sets how long the child may take to stop before it is killed. Default: 5 s.
    pub fn shutdown(mut self, shutdown: impl Into<Shutdown>) -> Self {
        self.options.shutdown = shutdown.into();
        self
    }

    pub(crate) fn begin(self) -> Starting {
        let supervised = self.options.supervised.then_some(self.options.shutdown);
        Starting { state: Some(self.start(None)), supervised, failed: None, wait: None }
    }

    pub(crate) fn start_hosted(mut self, history: Arc<dyn History>, kept: Weak<KeptMailbox>) -> Result<Started, SpawnError> {
        self.options.kept_mailbox = kept;
        self.start(Some(history))
    }

    fn start(self, history: Option<Arc<dyn History>>) -> Result<Started, SpawnError> {
        let new_slot: NewSlot =
            |name, core, worker, tenant| Slot::<A::Message>::new(name, core, worker, std::any::type_name::<A>, tenant);
        let start_timeout = self.options.start_timeout;
        let (any, incarnation) = self.options.begin_incarnation(TypeId::of::<Slot<A::Message>>(), new_slot)?;
        if history.is_some() {
            any.head().family.lock().relations.get_or_insert_default().history = history;
        }
        let slot = typed::<A::Message>(any.clone());
        let (reply, answer) = Reply::pair();
        let ctx = Context::new(slot.clone(), incarnation);
        *slot.future.lock() = Some(Box::pin(lifecycle::incarnation::<A>(ctx, self.args, reply)));
        slot.schedule();
        if let Some(timeout) = start_timeout {
            lifecycle::limit_start(&any, incarnation, timeout);
        }
        Ok((any, incarnation, answer))
    }
}

/// Calls [`Slot::new`] for one actor type.
type NewSlot = fn(Name, Arc<NodeCore>, Arc<Worker>, bool) -> Arc<dyn AnySlot>;

/// A started actor's mailbox and incarnation counter.
type Running = (Arc<dyn AnySlot>, u64);

type Started = (Arc<dyn AnySlot>, u64, Answer<Result<(), Exit>>);

/// The mailbox of an actor that was spawned with the message type `M`.
pub(crate) fn typed<M: Debug + Send + 'static>(slot: Arc<dyn AnySlot>) -> Arc<Slot<M>> {
    slot.as_any().downcast().unwrap_or_else(|_| unreachable!("the registry keeps mailboxes by their type"))
}

impl Options {
    /// Takes the name, opens the mailbox and registers with the parent. The caller supplies the incarnation's future.
    fn begin_incarnation(self, slot_type: TypeId, new_slot: NewSlot) -> Result<Running, SpawnError> {
        let Options { core, name, parent, supervised, placement, capacity, overflow, shutdown, kept_mailbox, .. } = self;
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
        // A name keeps its mailbox, and therefore its thread, while that mailbox is referenced.
        let slot = core.registry.former(&name, slot_type).unwrap_or_else(|| {
            let beside = parent_slot.as_ref().map_or_else(|| core.engine.main_worker(), |slot| &slot.head().worker);
            let tenant = matches!(placement, Placement::Pinned | Placement::Blocking | Placement::Network);
            let worker = match placement {
                Placement::Runtime => core.inspection_worker(),
                _ => core.engine.worker(placement, beside),
            };
            new_slot(name.clone(), core.clone(), worker, tenant)
        });
        let slot = core.registry.hold(slot).ok_or(SpawnError::NameTaken(name))?;
        let counter = core.next_counter();
        slot.begin(counter, core.capacity(capacity.unwrap_or(mailbox::CAPACITY)), overflow);
        if let (Some(parent), Some(parent_slot)) = (parent, parent_slot) {
            // Discard the child if its parent has exited meanwhile.
            let mut family = parent_slot.head().family.lock();
            if parent_slot.counter() != parent.counter {
                drop(family);
                slot.discard(&Exit::NoSuchActor);
                core.registry.ended(&slot, 1);
                return Err(SpawnError::ShuttingDown);
            }
            if !supervised {
                let child = Child { slot: Arc::downgrade(&slot), shutdown };
                family.relations.get_or_insert_default().children.insert(counter, child);
            }
            drop(family);
            slot.head().family.lock().parent = Some(parent);
        }
        core.type_totals.on_start(slot.head());
        if shutdown != Shutdown::Within(lifecycle::SHUTDOWN) || kept_mailbox.strong_count() > 0 {
            let mut family = slot.head().family.lock();
            let relations = family.relations.get_or_insert_default();
            relations.shutdown = Some(shutdown);
            relations.kept_mailbox = kept_mailbox;
        }
        Ok((slot, counter))
    }
}

impl<A: Actor> IntoFuture for Spawn<A> {
    type Output = Result<Pid<A::Message>, SpawnError>;
    type IntoFuture = Spawning<A::Message>;

    fn into_future(self) -> Spawning<A::Message> {
        Spawning { starting: self.begin(), message: PhantomData }
    }
}

/// The future of a [`Spawn`]. Resolves when `start` has succeeded, or when a failed actor has been cleaned up.
pub struct Spawning<M: Debug + Send + 'static> {
    starting: Starting,
    message: PhantomData<fn() -> M>,
}

/// A [`Spawning`] without its message type. Resolves to the mailbox and the incarnation.
pub(crate) struct Starting {
    state: Option<Result<Started, SpawnError>>,
    /// Set for a supervised child. The supervisor lists it only once it has started, but must stop it if it exits earlier.
    supervised: Option<Shutdown>,
    failed: Option<Failed>,
    wait: Option<Arc<Awaited>>,
}

/// An incarnation that failed to start and is still terminating. Its name and its children's names are free afterwards.
struct Failed {
    ended: Pin<Box<dyn Future<Output = SpawnError> + Send>>,
    slot: Weak<dyn AnySlot>,
    incarnation: u64,
}

impl Starting {
    pub(crate) fn refused(error: SpawnError) -> Starting {
        Starting { state: Some(Err(error)), supervised: None, failed: None, wait: None }
    }
}

impl Future for Starting {
    type Output = Result<Running, SpawnError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Self::Output> {
        if let Some(failed) = &mut self.failed {
            let why = ready!(failed.ended.as_mut().poll(cx));
            self.failed = None;
            return Poll::Ready(Err(why));
        }
        let Starting { state, wait, .. } = &mut *self;
        let started = match state {
            Some(Ok((slot, _, answer))) => match Pin::new(answer).poll(cx) {
                Poll::Pending => {
                    if wait.is_none() {
                        *wait = awaited::record_for(Kind::Start, &**slot);
                    }
                    return Poll::Pending;
                }
                Poll::Ready(started) => started,
            },
            Some(Err(error)) => return Poll::Ready(Err(error.clone())),
            None => return Poll::Pending,
        };
        self.wait = None;
        let Some(Ok((slot, incarnation, _))) = self.state.take() else { return Poll::Pending };
        let why = match started {
            Ok(Ok(())) => return Poll::Ready(Ok((slot, incarnation))),
            Ok(Err(exit)) => Some(SpawnError::Failed(exit)),
            Err(AskError::NoSuchActor) => Some(SpawnError::ShuttingDown),
            // After a panic or a kill, only the exit has the reason.
            Err(_) => None,
        };
        let error = |exit: Option<Exit>| {
            why.unwrap_or_else(|| {
                SpawnError::Failed(exit.unwrap_or_else(|| Exit::failed("panicked or killed during start")))
            })
        };
        let (watcher, ended) = Watcher::outside();
        if watch(&slot, incarnation, watcher).is_err() {
            return Poll::Ready(Err(error(slot.head().node.exits.reason(incarnation))));
        }
        let ended = Box::pin(async move { error(ended.await.ok()) });
        self.failed = Some(Failed { ended, slot: Arc::downgrade(&slot), incarnation });
        self.poll(cx)
    }
}

impl Drop for Starting {
    fn drop(&mut self) {
        let Some(shutdown) = self.supervised else { return };
        let child = match (self.state.take(), self.failed.take()) {
            (Some(Ok((slot, incarnation, _))), _) => Some((slot, incarnation)),
            (_, Some(failed)) => failed.slot.upgrade().map(|slot| (slot, failed.incarnation)),
            _ => None,
        };
        if let Some((slot, incarnation)) = child {
            lifecycle::adopt(&slot, incarnation, shutdown);
        }
    }
}

impl<M: Debug + Send + 'static> Future for Spawning<M> {
    type Output = Result<Pid<M>, SpawnError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut TaskContext<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.starting).poll(cx).map_ok(|(slot, _)| Pid::from_route(typed::<M>(slot) as Arc<dyn Route<M>>))
    }
}
