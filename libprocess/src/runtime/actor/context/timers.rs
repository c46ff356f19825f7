//! Named timers, which are cancelled when their incarnation exits.

use std::{any::Any, collections::BTreeMap, sync::Arc, time::Duration};

use libprocess_wire::TimerKey;
use parking_lot::Mutex;

use super::{AnyContext, Context};
use crate::runtime::{
    actor::Actor,
    engine::Fire,
    mailbox::{AnySlot, Body},
};

/// Names a timer of an actor, or a future or stream that it can cancel. Write a string such as `"retry"`, or a pair such as
/// `("ping", agent_id)` for one of many of a kind.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TimerName {
    pub(crate) kind: &'static str,
    which: Option<Arc<str>>,
}

impl From<&'static str> for TimerName {
    fn from(kind: &'static str) -> Self {
        TimerName { kind, which: None }
    }
}

impl<T: std::fmt::Display> From<(&'static str, T)> for TimerName {
    fn from((kind, which): (&'static str, T)) -> Self {
        TimerName { kind, which: Some(which.to_string().into()) }
    }
}

/// The armed timers of an incarnation, found by name and by the number of their arming: an actor may have one per agent.
#[derive(Default)]
pub(super) struct Armed {
    by_name: BTreeMap<TimerName, u64>,
    by_arming: BTreeMap<u64, Timer>,
    armings: u64,
}

struct Timer {
    name: TimerName,
    key: TimerKey,
    periodic: Option<Box<Periodic>>,
}

impl Armed {
    /// The timers' keys on their worker.
    pub(super) fn keys(&self) -> impl Iterator<Item = TimerKey> {
        self.by_arming.values().map(|timer| timer.key)
    }

    fn insert(&mut self, arming: u64, timer: Timer) {
        self.by_name.insert(timer.name.clone(), arming);
        self.by_arming.insert(arming, timer);
    }

    fn remove(&mut self, name: &TimerName) -> Option<TimerKey> {
        let arming = self.by_name.remove(name)?;
        self.by_arming.remove(&arming).map(|timer| timer.key)
    }

    /// Removes a timer that fired. Returns false if it was cancelled or replaced meanwhile.
    fn fired(&mut self, arming: u64) -> bool {
        self.by_arming.remove(&arming).is_some_and(|timer| self.by_name.remove(&timer.name).is_some())
    }
}

/// Schedules a periodic timer's tick for the given incarnation.
fn tick_at(slot: &dyn AnySlot, counter: u64, arming: u64, at: Duration) -> TimerKey {
    let weak = Arc::downgrade(&slot.arc());
    let deliver = move || {
        if let Some(slot) = weak.upgrade() {
            slot.tick(counter, arming);
        }
    };
    slot.head().worker.arm_here(at, Fire::Run(Box::new(deliver)))
}

/// A periodic timer. All its ticks have the same arming number.
struct Periodic {
    period: Duration,
    /// When the current tick is due.
    at: Duration,
    /// A [`Make`] of the actor's message type.
    make: Box<dyn Any + Send + Sync>,
}

/// Builds the message of a periodic timer. The mutex is never locked: it only makes the context `Sync`.
type Make<M> = Mutex<Box<dyn Fn() -> M + Send>>;

/// # Timers
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// ctx.after(secs(5), "retry", Order);
/// ctx.cancel("retry");
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// Sends `message` to this actor after `delay`. Replaces any timer with the same name, and is cancelled on exit.
    pub fn after(&mut self, delay: Duration, name: impl Into<TimerName>, message: A::Message) {
        self.arm(delay, name.into(), message);
    }

    pub(crate) fn arm(&mut self, delay: Duration, name: TimerName, message: A::Message) {
        let at = self.slot.head.worker.now().saturating_add(delay);
        let arming = self.any().next_arming(&name);
        let (weak, counter) = (self.slot.me.clone(), self.counter);
        let deliver = move || {
            if let Some(slot) = weak.upgrade() {
                slot.deliver_reserved(counter, Body::Timer(Box::new((arming, message))));
            }
        };
        let key = self.slot.head.worker.arm_here(at, Fire::Run(Box::new(deliver)));
        self.rare().timers.insert(arming, Timer { name, key, periodic: None });
    }

    /// Sends the result of `make` every `period`, starting after one period. Replaces any timer with the same name. Missed
    /// ticks are coalesced into one.
    pub fn every(&mut self, period: Duration, name: impl Into<TimerName>, make: impl Fn() -> A::Message + Send + 'static) {
        let make: Make<A::Message> = Mutex::new(Box::new(make));
        self.any().every(period, name.into(), Box::new(make));
    }

    /// Builds the message for a periodic timer's tick, unless the timer was cancelled.
    pub(crate) fn tick(&mut self, arming: u64) -> Option<A::Message> {
        let make = self.any().tick(arming)?.downcast_mut::<Make<A::Message>>()?;
        Some((make.get_mut())())
    }

    /// Cancels the timer, [future](Context::pipe_named) or [stream](Context::pipe_stream) of this name, even if its message is
    /// already queued.
    pub fn cancel(&mut self, name: impl Into<TimerName>) {
        self.any().cancel(&name.into());
    }

    /// True until the message of that timer is handled.
    pub(crate) fn is_armed(&self, name: impl Into<TimerName>) -> bool {
        let timers = self.rare.as_ref().map(|rare| &rare.timers.by_name).filter(|timers| !timers.is_empty());
        timers.is_some_and(|timers| timers.contains_key(&name.into()))
    }
}

impl<'a> AnyContext<'a> {
    /// Cancels the timer or pipe of that name, and returns the number of the arming that replaces it.
    pub(super) fn next_arming(&mut self, name: &TimerName) -> u64 {
        self.cancel(name);
        let timers = &mut self.rare().timers;
        timers.armings += 1;
        timers.armings
    }

    fn every(&mut self, period: Duration, name: TimerName, make: Box<dyn Any + Send + Sync>) {
        let at = self.slot.head().worker.now().saturating_add(period);
        let arming = self.next_arming(&name);
        let key = tick_at(self.slot, self.counter, arming, at);
        let periodic = Some(Box::new(Periodic { period, at, make }));
        self.rare().timers.insert(arming, Timer { name, key, periodic });
    }

    /// Returns [`Periodic::make`], unless the timer was cancelled. The next tick is armed only here, so at most one is
    /// queued.
    fn tick(self, arming: u64) -> Option<&'a mut (dyn Any + Send + Sync)> {
        let now = self.slot.head().worker.now();
        let timer = self.rare.as_mut()?.timers.by_arming.get_mut(&arming)?;
        let periodic = timer.periodic.as_mut()?;
        let next = periodic.at.saturating_add(periodic.period);
        periodic.at = if next > now { next } else { now.saturating_add(periodic.period) };
        timer.key = tick_at(self.slot, self.counter, arming, periodic.at);
        Some(&mut *periodic.make)
    }

    fn cancel(&mut self, name: &TimerName) {
        let Some(rare) = self.rare.as_mut() else { return };
        if let Some(key) = rare.timers.remove(name) {
            self.slot.head().worker.disarm(key);
        }
        self.cancel_pipe(name);
    }

    pub(crate) fn timer_is_current(&mut self, arming: u64) -> bool {
        self.rare.as_mut().is_some_and(|rare| rare.timers.fired(arming))
    }
}
