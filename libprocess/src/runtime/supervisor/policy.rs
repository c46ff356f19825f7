//! Restart strategies and child policies.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use libprocess_wire::Name;
use serde::Serialize;

use super::supervision::Supervision;
use crate::{
    node::NodeCore,
    runtime::{
        actor::{
            Actor,
            lifecycle::KeptMailbox,
            spawn::{Spawn, Starting},
        },
        backoff,
        engine::Placement,
        mailbox::{Overflow, Parent},
    },
};

/// Which children are restarted when one ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// Only the child that exited.
    #[default]
    OneForOne,
    /// All children.
    OneForAll,
    /// The child that exited and those started after it.
    RestForOne,
}

/// When a child is restarted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Restart {
    /// Always.
    #[default]
    Permanent,
    /// When it failed: not after [`Exit::Normal`](crate::Exit::Normal) or [`Exit::Shutdown`](crate::Exit::Shutdown).
    Transient,
    /// Never, even if it was stopped because a sibling failed.
    Temporary,
}

/// How long a child may take to stop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shutdown {
    /// Kill it at once.
    Brutal,
    /// Kill it after this timeout.
    Within(Duration),
    /// Wait indefinitely.
    Unlimited,
}

impl From<Duration> for Shutdown {
    fn from(time: Duration) -> Self {
        Shutdown::Within(time)
    }
}

/// A child's restart, shutdown, placement and mailbox options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChildPolicy {
    pub(super) restart: Restart,
    pub(super) placement: Placement,
    pub(super) capacity: Option<std::num::NonZeroU32>,
    pub(super) overflow: Overflow,
    pub(super) shutdown: Shutdown,
    start_timeout: Option<Duration>,
    keeps_mailbox: bool,
}

impl Default for ChildPolicy {
    fn default() -> Self {
        ChildPolicy::DEFAULT
    }
}

impl ChildPolicy {
    pub(super) const DEFAULT: ChildPolicy = ChildPolicy {
        restart: Restart::Permanent,
        placement: Placement::Beside,
        capacity: None,
        overflow: Overflow::Wait,
        shutdown: Shutdown::Within(crate::runtime::actor::lifecycle::SHUTDOWN),
        start_timeout: None,
        keeps_mailbox: false,
    };

    /// Sets when the child is restarted. Default: [`Restart::Permanent`].
    #[must_use]
    pub fn restart(mut self, restart: Restart) -> Self {
        self.restart = restart;
        self
    }

    /// Sets how long the child may take to stop before it is killed. Default: 5 s.
    #[must_use]
    pub fn shutdown(mut self, shutdown: impl Into<Shutdown>) -> Self {
        self.shutdown = shutdown.into();
        self
    }

    /// Kills the child if its `start` takes longer, which counts as a failed start. Default: no limit.
    ///
    /// A `start` that blocks its thread cannot be interrupted.
    #[must_use]
    pub fn start_timeout(mut self, timeout: Duration) -> Self {
        self.start_timeout = Some(timeout);
        self
    }

    /// Passes the messages that are queued when the child exits to its next incarnation, even those sent to a pinned PID. If
    /// the child is not restarted, they become dead letters, as they do by default.
    ///
    /// The message that failed is not repeated. Timers, stashed messages and the results of `pipe` and `request` end with
    /// their incarnation. Until the restart, new messages are refused with `NoSuchActor`.
    #[must_use]
    pub fn keep_mailbox(mut self) -> Self {
        self.keeps_mailbox = true;
        self
    }

    /// Runs the actor on a dedicated thread.
    #[must_use]
    pub fn pinned(mut self) -> Self {
        self.placement = Placement::Pinned;
        self
    }

    /// Runs the actor on a thread where it may block.
    #[must_use]
    pub fn blocking(mut self) -> Self {
        self.placement = Placement::Blocking;
        self
    }

    /// Runs the actor on the next shared thread, in parallel with its parent.
    #[must_use]
    pub fn spread(mut self) -> Self {
        self.placement = Placement::Spread;
        self
    }

    /// Sets the mailbox capacity. Default: [`CAPACITY`](crate::CAPACITY).
    #[must_use]
    pub fn capacity(mut self, messages: usize) -> Self {
        self.capacity = std::num::NonZeroU32::new(u32::try_from(messages).unwrap_or(u32::MAX));
        self
    }

    /// Sets the policy for a full mailbox. Default: [`Overflow::Wait`].
    #[must_use]
    pub fn overflow(mut self, overflow: Overflow) -> Self {
        self.overflow = overflow;
        self
    }
}

/// Starts and restarts a child.
pub(super) trait ChildFactory: Send {
    fn start(&self, core: &Arc<NodeCore>, name: &Name, parent: Arc<Parent>) -> Starting;
    fn policy(&self) -> ChildPolicy;
    fn again(&self) -> Box<dyn ChildFactory>;
}

pub(super) struct For<A: Actor> {
    args: A::Args,
    /// `None` for the default policy, which saves memory with a million children.
    custom: Option<Box<Custom>>,
}

struct Custom {
    policy: ChildPolicy,
    kept_mailbox: Option<Arc<KeptMailbox>>,
}

impl<A: Actor> For<A> {
    pub(super) fn new(args: A::Args, policy: ChildPolicy) -> Box<For<A>> {
        let kept_mailbox = policy.keeps_mailbox.then(Arc::default);
        Box::new(For { args, custom: (policy != ChildPolicy::DEFAULT).then(|| Box::new(Custom { policy, kept_mailbox })) })
    }
}

impl<A: Actor> ChildFactory for For<A> {
    fn start(&self, core: &Arc<NodeCore>, name: &Name, parent: Arc<Parent>) -> Starting {
        let policy = self.policy();
        let kept_mailbox = self.custom.as_ref().and_then(|custom| custom.kept_mailbox.as_ref());
        Spawn::<A>::new(core.clone(), name.clone(), self.args.clone(), Some(parent))
            .supervised(policy.start_timeout, kept_mailbox.map_or_else(Weak::new, Arc::downgrade))
            .overflow(policy.overflow)
            .placed(policy.placement, policy.capacity.map(|n| n.get() as usize))
            .shutdown(policy.shutdown)
            .begin()
    }

    fn policy(&self) -> ChildPolicy {
        self.custom.as_ref().map_or(ChildPolicy::DEFAULT, |custom| custom.policy)
    }

    fn again(&self) -> Box<dyn ChildFactory> {
        For::<A>::new(self.args.clone(), self.policy())
    }
}

/// Restart delays.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backoff {
    pub(super) least: Duration,
    pub(super) most: Duration,
    /// The backoff resets once a child has run this long.
    pub(super) stable: Duration,
}

impl Backoff {
    /// The delay after this many consecutive failures (from 1), before jitter removes up to half.
    pub(super) fn after(&self, failures: u32) -> Duration {
        backoff::doubled_times(self.least, failures.saturating_sub(1).min(20), self.most)
    }
}

/// A supervisor's configuration, from which it can be restarted.
pub(crate) struct Settings {
    pub(super) strategy: Strategy,
    pub(super) restarts_max: u32,
    pub(super) within: Duration,
    pub(super) backoff: Option<(Duration, Duration)>,
    pub(super) stable: Option<Duration>,
    /// The static children.
    pub(super) first: Vec<(Name, Box<dyn ChildFactory>)>,
}

impl Settings {
    pub(super) fn backoff(&self) -> Option<Backoff> {
        let (least, most) = self.backoff?;
        Some(Backoff { least, most, stable: self.stable.unwrap_or(most) })
    }
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            strategy: Strategy::OneForOne,
            restarts_max: 3,
            within: Duration::from_secs(60),
            backoff: None,
            stable: None,
            first: Vec::new(),
        }
    }
}

impl Clone for Settings {
    fn clone(&self) -> Self {
        let first = self.first.iter().map(|(name, recipe)| (name.clone(), recipe.again())).collect();
        Settings { first, ..*self }
    }
}

/// The factory for a nested supervisor. It has no shutdown timeout, so that it can stop its own children.
pub(super) fn supervisor(settings: Settings, placement: Placement) -> Box<dyn ChildFactory> {
    let policy = ChildPolicy { placement, shutdown: Shutdown::Unlimited, ..ChildPolicy::DEFAULT };
    For::<Supervision>::new(settings, policy)
}
