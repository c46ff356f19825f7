//! Supervisors start children in order, restart them by a strategy, stop them in reverse order, and escalate frequent
//! failures.
//!
//! ```text
//! node.supervisor("top")
//!     .strategy(Strategy::RestForOne)
//!     .intensity(3, mins(1))                             // a fourth failure within a minute goes one level up
//!     .backoff(millis(100)..=secs(10))                   // resets after a stable period
//!     .with::<Store>("store", args, |child| child.shutdown(secs(30)))
//!     .group("workers", |workers| workers.with::<Worker>("w-1", (), |child| child))
//!     .start().await?;
//! ```
//!
//! Static children, declared before the start, are restarted with the supervisor. Dynamic children, added later, are not.

mod children;
mod policy;
mod supervision;
mod terminate;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use libprocess_wire::{AskError, Incarnation, Name, Pid, Reply, waits::Need};

use self::{
    children::Child,
    policy::{For, Settings},
    supervision::{Asked, Request},
};
pub use self::{
    policy::{ChildPolicy, Restart, Shutdown, Strategy},
    supervision::ChildInfo,
};
pub(crate) use self::{supervision::Supervision, terminate::end_and_wait};
use crate::{
    node::NodeCore,
    runtime::{
        actor::{
            Actor, awaited,
            spawn::{Spawn, SpawnError, typed},
        },
        engine::Placement,
        mailbox::{AnySlot, Overflow, Parent},
    },
};

/// A supervisor's position in the tree.
enum Parentage {
    /// At the top of the node's tree.
    Nobody,
    Actor(Arc<Parent>),
    Supervisor(Pid<Request>),
}

/// A builder for a supervisor.
#[must_use = "call start"]
pub struct SupervisorBuilder {
    core: Arc<NodeCore>,
    name: Name,
    above: Parentage,
    settings: Settings,
    placement: Placement,
}

impl SupervisorBuilder {
    pub(crate) fn new(core: Arc<NodeCore>, name: Name, parent: Option<Arc<Parent>>) -> Self {
        let above = parent.map_or(Parentage::Nobody, Parentage::Actor);
        SupervisorBuilder { core, name, above, settings: Settings::default(), placement: Placement::Beside }
    }

    /// Which children are restarted when one ends: [`Strategy::OneForOne`] by default.
    pub fn strategy(mut self, strategy: Strategy) -> Self {
        self.settings.strategy = strategy;
        self
    }

    /// Sets how many restarts are allowed within a period before the supervisor fails. Default: 3 per minute.
    pub fn intensity(mut self, restarts: u32, within: Duration) -> Self {
        self.settings.restarts_max = restarts;
        self.settings.within = within;
        self
    }

    /// Sets the range of the restart delay, which doubles with each failure of a child. Jitter shortens it by up to half.
    /// Default: no delay.
    pub fn backoff(mut self, times: std::ops::RangeInclusive<Duration>) -> Self {
        self.settings.backoff = Some((*times.start(), *times.end()));
        self
    }

    /// Resets a child's backoff once it has run this long. Default: the maximum delay.
    pub fn stable_after(mut self, time: Duration) -> Self {
        self.settings.stable = Some(time);
        self
    }

    /// Starts the supervisor and its children on the next of the node's shared threads.
    pub fn spread(mut self) -> Self {
        self.placement = Placement::Spread;
        self
    }

    /// Starts the supervisor and its children on the thread that serves inspection. They must never block.
    #[doc(hidden)]
    pub fn on_runtime_thread(mut self) -> Self {
        self.placement = Placement::Runtime;
        self
    }

    /// Adds a static child. Static children start in order, each time the supervisor starts.
    pub fn with<A: Actor>(
        mut self,
        name: impl Into<Name>,
        args: A::Args,
        policy: impl FnOnce(ChildPolicy) -> ChildPolicy,
    ) -> Self {
        let recipe = For::<A>::new(args, policy(ChildPolicy::DEFAULT));
        self.settings.first.push((name.into(), recipe));
        self
    }

    /// Adds a nested supervisor as a static child, with no shutdown timeout.
    pub fn group(mut self, name: impl Into<Name>, group: impl FnOnce(SupervisorBuilder) -> SupervisorBuilder) -> Self {
        let name = name.into();
        let inner = group(SupervisorBuilder::new(self.core.clone(), name.clone(), None));
        self.settings.first.push((name, policy::supervisor(inner.settings, inner.placement)));
        self
    }

    /// Starts the supervisor and its static children.
    ///
    /// # Errors
    /// The supervisor or a child failed to start.
    pub async fn start(self) -> Result<Supervisor, SpawnError> {
        self.start_boxed().await
    }

    // Boxed, so that it is compiled once. An `async fn` is compiled in every crate that awaits it.
    fn start_boxed(self) -> BoxFuture<'static, Result<Supervisor, SpawnError>> {
        Box::pin(async move {
            let SupervisorBuilder { core, name, above, settings, placement } = self;
            let parent = match above {
                Parentage::Supervisor(pid) => {
                    let recipe = policy::supervisor(settings, placement);
                    let slot = start_child(&pid, name, recipe).await?;
                    return Ok(Supervisor { pid: Pid::from_route(typed::<Request>(slot)), core });
                }
                Parentage::Actor(parent) => Some(parent),
                Parentage::Nobody => None,
            };
            let top = parent.is_none();
            let spawn = Spawn::<Supervision>::new(core.clone(), name, settings, parent).placed(placement, None);
            // No shutdown timeout: a supervisor needs time to stop its own children.
            let (slot, counter) = spawn.shutdown(Shutdown::Unlimited).begin().await?;
            let pid = Pid::from_route(typed::<Request>(slot));
            if top {
                core.watch_top(&pid.erase().with_incarnation(Some(Incarnation { node: core.incarnation, counter })));
            }
            Ok(Supervisor { pid, core })
        })
    }
}

/// A running supervisor.
#[derive(Clone)]
pub struct Supervisor {
    pid: Pid<Request>,
    core: Arc<NodeCore>,
}

impl std::fmt::Debug for Supervisor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Supervisor({})", self.pid)
    }
}

impl Supervisor {
    pub(crate) fn find(node: &crate::Node, name: &str) -> Option<Supervisor> {
        Some(Supervisor { pid: node.find(name)?, core: node.core.clone() })
    }

    /// The supervisor's PID, for links, monitors and inspection.
    pub fn pid(&self) -> Pid {
        self.pid.erase()
    }

    /// Returns a builder for a dynamic child.
    pub fn child<A: Actor>(&self, name: impl Into<Name>, args: A::Args) -> NewChild<A> {
        NewChild { supervisor: self.pid.clone(), name: name.into(), args, policy: ChildPolicy::DEFAULT }
    }

    /// Returns a builder for a nested supervisor.
    pub fn supervisor(&self, name: impl Into<Name>) -> SupervisorBuilder {
        let mut inner = SupervisorBuilder::new(self.core.clone(), name.into(), None);
        inner.above = Parentage::Supervisor(self.pid.clone());
        inner
    }

    /// Lists the children in start order.
    ///
    /// # Errors
    /// The supervisor has exited.
    pub async fn list(&self) -> Result<Vec<ChildInfo>, AskError> {
        call(&self.pid, |reply| Asked::List { reply }).await
    }

    /// Starts many children of one type concurrently.
    ///
    /// # Errors
    /// Returns the first failure, after stopping the children that had started.
    pub async fn children<A: Actor>(
        &self,
        each: impl IntoIterator<Item = (Name, A::Args), IntoIter: Send + 'static>,
    ) -> Result<(), SpawnError> {
        let child = |(name, args)| Child::new(name, For::<A>::new(args, ChildPolicy::DEFAULT));
        let children = Box::new(each.into_iter().map(child));
        call(&self.pid, |reply| Asked::StartMany { children, reply }).await.map_err(|_| SpawnError::ShuttingDown)?
    }

    /// Stops and removes a child. Returns false if it does not exist.
    ///
    /// # Errors
    /// The supervisor has exited.
    pub async fn stop_child(&self, name: impl Into<Name>) -> Result<bool, AskError> {
        let name = name.into();
        call(&self.pid, |reply| Asked::Stop { name, reply }).await
    }
}

/// A request without a timeout, since children may take any time to start and to stop.
async fn call<T: Send + 'static>(supervisor: &Pid<Request>, request: impl FnOnce(Reply<T>) -> Asked) -> Result<T, AskError> {
    let (reply, answer) = Reply::pair();
    supervisor.send(Request(request(reply))).await.map_err(|error| error.cause())?;
    let _wait = awaited::record_for_route(Need::Reply, &**supervisor.route());
    answer.await
}

async fn start_child(
    supervisor: &Pid<Request>,
    name: Name,
    recipe: Box<dyn policy::ChildFactory>,
) -> Result<Arc<dyn AnySlot>, SpawnError> {
    let child = Box::new(Child::new(name, recipe));
    call(supervisor, |reply| Asked::Start { child, reply }).await.map_err(|_| SpawnError::ShuttingDown)?
}

/// A builder for a dynamic child.
#[must_use = "call start"]
pub struct NewChild<A: Actor> {
    supervisor: Pid<Request>,
    name: Name,
    args: A::Args,
    policy: ChildPolicy,
}

impl<A: Actor> NewChild<A> {
    /// As in [`ChildPolicy::restart`].
    pub fn restart(mut self, restart: Restart) -> Self {
        self.policy = self.policy.restart(restart);
        self
    }

    /// As in [`ChildPolicy::shutdown`].
    pub fn shutdown(mut self, shutdown: impl Into<Shutdown>) -> Self {
        self.policy = self.policy.shutdown(shutdown);
        self
    }

    /// As in [`ChildPolicy::start_timeout`].
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.policy = self.policy.start_timeout(timeout);
        self
    }

    /// As in [`ChildPolicy::keep_mailbox`].
    pub fn keep_mailbox(mut self) -> Self {
        self.policy = self.policy.keep_mailbox();
        self
    }

    /// As in [`ChildPolicy::pinned`].
    pub fn pinned(mut self) -> Self {
        self.policy = self.policy.pinned();
        self
    }

    /// Runs the actor on the thread that receives the node's datagrams, which saves each remote message a thread switch. Its
    /// handlers must be short.
    #[doc(hidden)]
    pub fn on_network_thread(mut self) -> Self {
        self.policy.placement = Placement::Network;
        self
    }

    /// As in [`ChildPolicy::blocking`].
    pub fn blocking(mut self) -> Self {
        self.policy = self.policy.blocking();
        self
    }

    /// As in [`ChildPolicy::spread`].
    pub fn spread(mut self) -> Self {
        self.policy = self.policy.spread();
        self
    }

    /// As in [`ChildPolicy::capacity`].
    pub fn capacity(mut self, messages: usize) -> Self {
        self.policy = self.policy.capacity(messages);
        self
    }

    /// As in [`ChildPolicy::overflow`].
    pub fn overflow(mut self, overflow: Overflow) -> Self {
        self.policy = self.policy.overflow(overflow);
        self
    }

    /// Starts the child and returns a PID that follows its restarts.
    ///
    /// # Errors
    /// Its `start` failed, the name is taken, or the supervisor has exited.
    pub async fn start(self) -> Result<Pid<A::Message>, SpawnError> {
        let slot = start_child(&self.supervisor, self.name, For::<A>::new(self.args, self.policy)).await?;
        Ok(Pid::from_route(typed::<A::Message>(slot)))
    }
}
