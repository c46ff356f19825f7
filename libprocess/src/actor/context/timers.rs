//! Named timers, which are cancelled when their incarnation exits.

use std::{collections::BTreeMap, fmt::Debug, sync::Arc, time::Duration};

use libprocess_wire::TimerKey;
use parking_lot::Mutex;

use super::Context;
use crate::{
    actor::Actor,
    engine::Fire,
    mailbox::{Body, Slot},
};

/// Names a timer of an actor; arming one with the same key replaces it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct Key(pub &'static str);

/// Names one of many timers of a kind, for instance one per agent.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TimerName {
    pub(crate) kind: &'static str,
    which: Option<Arc<str>>,
}

impl From<Key> for TimerName {
    fn from(key: Key) -> Self {
        TimerName { kind: key.0, which: None }
    }
}

impl<T: std::fmt::Display> From<(&'static str, T)> for TimerName {
    fn from((kind, which): (&'static str, T)) -> Self {
        TimerName { kind, which: Some(which.to_string().into()) }
    }
}

/// The armed timers of an incarnation, found by name and by the number of their arming: an actor may have one per agent.
pub(super) struct Armed<M> {
    by_name: BTreeMap<TimerName, u64>,
    by_arming: BTreeMap<u64, Timer<M>>,
    armings: u64,
}

struct Timer<M> {
    name: TimerName,
    key: TimerKey,
    periodic: Option<Box<Periodic<M>>>,
}

impl<M> Default for Armed<M> {
    fn default() -> Self {
        Armed { by_name: BTreeMap::new(), by_arming: BTreeMap::new(), armings: 0 }
    }
}

impl<M> Armed<M> {
    /// By which their worker knows them.
    pub(super) fn keys(&self) -> impl Iterator<Item = TimerKey> {
        self.by_arming.values().map(|timer| timer.key)
    }

    fn remove(&mut self, name: &TimerName) -> Option<TimerKey> {
        let arming = self.by_name.remove(name)?;
        self.by_arming.remove(&arming).map(|timer| timer.key)
    }

    /// Takes the timer that fired; false if it was taken back or replaced meanwhile.
    fn fired(&mut self, arming: u64) -> bool {
        self.by_arming.remove(&arming).is_some_and(|timer| self.by_name.remove(&timer.name).is_some())
    }
}

/// Has `body` come to that incarnation of the mailbox at that time.
fn deliver_at<M: Debug + Send + 'static>(
    slot: &Slot<M>,
    counter: u64,
    at: Duration,
    body: impl FnOnce() -> Body<M> + Send + 'static,
) -> TimerKey {
    let weak = slot.me.clone();
    let deliver = move || {
        if let Some(slot) = weak.upgrade() {
            slot.deliver_reserved(counter, body());
        }
    };
    slot.head.worker.arm_here(at, Fire::Run(Box::new(deliver)))
}

/// What a periodic timer sends, and when. All its ticks bear the number of its one arming.
struct Periodic<M> {
    period: Duration,
    /// When its present tick is due.
    at: Duration,
    /// Never locked where it counts: it lets a context be shared.
    make: Mutex<Box<dyn Fn() -> M + Send>>,
}

impl<A: Actor> Context<A> {
    /// Sends `message` to this actor after `delay`. Replaces any timer with the same key, and is cancelled on exit.
    pub fn after(&mut self, delay: Duration, key: impl Into<TimerName>, message: A::Message) {
        self.arm(delay, key.into(), message);
    }

    pub(crate) fn arm(&mut self, delay: Duration, name: TimerName, message: A::Message) {
        let at = self.slot.head.worker.now().saturating_add(delay);
        self.arm_at(at, name, None, move |arming| Body::Timer(Box::new((arming, message))));
    }

    fn arm_at(
        &mut self,
        at: Duration,
        name: TimerName,
        periodic: Option<Box<Periodic<A::Message>>>,
        body: impl FnOnce(u64) -> Body<A::Message> + Send + 'static,
    ) {
        self.cancel(name.clone());
        let timers = &mut self.rare.get_or_insert_default().timers;
        timers.armings += 1;
        let arming = timers.armings;
        let key = deliver_at(&self.slot, self.counter, at, move || body(arming));
        timers.by_name.insert(name.clone(), arming);
        timers.by_arming.insert(arming, Timer { name, key, periodic });
    }

    /// Sends the result of `make` every `period`, starting after one period. Replaces any timer with the same key. Missed
    /// ticks are coalesced into one.
    pub fn every(&mut self, period: Duration, key: impl Into<TimerName>, make: impl Fn() -> A::Message + Send + 'static) {
        let at = self.slot.head.worker.now().saturating_add(period);
        let periodic = Periodic { period, at, make: Mutex::new(Box::new(make)) };
        self.arm_at(at, key.into(), Some(Box::new(periodic)), Body::Tick);
    }

    /// The message of a periodic timer whose turn has come, unless it was taken back. Only now its next tick is armed: so no
    /// more than one ever waits.
    pub(crate) fn tick(&mut self, arming: u64) -> Option<A::Message> {
        let now = self.slot.head.worker.now();
        let timer = self.rare.as_mut()?.timers.by_arming.get_mut(&arming)?;
        let periodic = timer.periodic.as_mut()?;
        let next = periodic.at.saturating_add(periodic.period);
        periodic.at = if next > now { next } else { now.saturating_add(periodic.period) };
        timer.key = deliver_at(&self.slot, self.counter, periodic.at, move || Body::Tick(arming));
        Some((periodic.make.get_mut())())
    }

    /// Cancels a timer, even if its message is already queued.
    pub fn cancel(&mut self, key: impl Into<TimerName>) {
        let name = key.into();
        let Some(rare) = self.rare.as_mut() else { return };
        if let Some(key) = rare.timers.remove(&name) {
            self.slot.head.worker.disarm(key);
        }
    }

    /// True until the message of that timer is handled.
    pub(crate) fn is_armed(&self, name: impl Into<TimerName>) -> bool {
        let timers = self.rare.as_ref().map(|rare| &rare.timers.by_name).filter(|timers| !timers.is_empty());
        timers.is_some_and(|timers| timers.contains_key(&name.into()))
    }

    pub(crate) fn timer_is_current(&mut self, arming: u64) -> bool {
        self.rare.as_mut().is_some_and(|rare| rare.timers.fired(arming))
    }
}
