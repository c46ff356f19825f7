//! The problems that a node has found in itself: the one source for `/health`, `/ready`, the metrics and the handover of work.

mod monitor;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

pub use libprocess_wire::condition::{Condition, Kind};
use parking_lot::Mutex;

pub use self::monitor::{Monitor, MonitorGuard, TICK};
use crate::{
    Node,
    management::http::{Access, Response},
    node::NodeCore,
    time::mins,
};

/// Clocks agree if they differ by at most this much.
pub const MAX_CLOCK_SKEW: Duration = mins(5);

#[derive(Default)]
pub(crate) struct Table(Mutex<State>);

#[derive(Default)]
struct State {
    by_source: BTreeMap<String, Condition>,
    /// The sources whose current or last disk probe is slow.
    slow_disks: BTreeSet<String>,
    clock: ClockTrust,
}

#[derive(Clone, Copy, Default)]
enum ClockTrust {
    /// Nothing on this node compares clocks.
    #[default]
    Unchecked,
    Doubtful,
    /// With the wall-clock time at which the monotonic clock was zero. It changes when the clock is set.
    Confirmed(Duration),
}

/// The conditions of one node.
#[derive(Clone, Copy)]
pub struct Conditions<'a>(&'a NodeCore);

impl Conditions<'_> {
    /// Sets or clears the condition of one source, such as a directory or an actor.
    pub fn set(self, source: &str, condition: Option<Condition>) {
        let mut state = self.0.conditions.0.lock();
        let previous = match &condition {
            Some(condition) => state.by_source.insert(source.to_owned(), condition.clone()),
            None => state.by_source.remove(source),
        };
        drop(state);
        match (previous, condition) {
            (Some(old), Some(new)) if old.kind == new.kind => {}
            (_, Some(new)) => tracing::warn!("{}: {}", new.kind, new.message),
            (Some(old), None) => tracing::info!("the condition \"{}\" has ended", old.kind),
            (None, None) => {}
        }
    }

    pub fn list(self) -> Vec<Condition> {
        self.0.conditions.0.lock().by_source.values().cloned().collect()
    }

    pub fn has(self, kind: Kind) -> bool {
        self.0.conditions.0.lock().by_source.values().any(|condition| condition.kind == kind)
    }

    /// Whether there are at most warnings.
    pub fn is_healthy(self) -> bool {
        self.0.conditions.0.lock().by_source.values().all(|condition| condition.kind.is_warning())
    }

    /// Whether the node is unhealthy, and not just waiting to see that a stall is over.
    pub fn should_hand_over(self) -> bool {
        let state = self.0.conditions.0.lock();
        state.by_source.iter().any(|(source, condition)| match condition.kind {
            Kind::DiskStalled => state.slow_disks.contains(source),
            kind => !kind.is_warning(),
        })
    }

    /// Stricter than [`is_healthy`](Self::is_healthy). When all disks stall together, the first node to notice must not hand
    /// its work to one that notices a moment later.
    pub fn can_take_over(self) -> bool {
        self.is_healthy() && self.0.conditions.0.lock().slow_disks.is_empty()
    }

    fn set_slow(self, source: &str, is_slow: bool) {
        let slow_disks = &mut self.0.conditions.0.lock().slow_disks;
        if is_slow {
            slow_disks.insert(source.to_owned());
        } else {
            slow_disks.remove(source);
        }
    }

    /// Records that the peers agree on `time`. The wall clock is trusted while it stays close to that.
    pub fn confirm_clock(self, time: Duration) {
        self.0.conditions.0.lock().clock = ClockTrust::Confirmed(time.saturating_sub(self.0.clock.now()));
        self.set("clock", None);
    }

    /// Records that too few peers have confirmed the clock.
    pub fn doubt_clock(self) {
        self.0.conditions.0.lock().clock = ClockTrust::Doubtful;
    }

    /// Records that `peers` contradict the clock, and say that it is `their_time`.
    pub fn contradict_clock(self, peers: &str, their_time: Duration) {
        let own = self.0.clock.since_epoch();
        let direction = if own > their_time { "ahead of" } else { "behind" };
        let minutes = (own.abs_diff(their_time).as_secs() + 30) / 60;
        let amount = if minutes < 48 * 60 { format!("{minutes} minutes") } else { format!("{} days", minutes / (24 * 60)) };
        let message = format!("its clock is {amount} {direction} {peers}; run NTP on every host");
        self.doubt_clock();
        self.set("clock", Some(Condition::new(Kind::ClockWrong, message)));
    }

    /// The time since the Unix epoch, for deciding what has expired. `None` from the moment at which the clock jumps until the
    /// peers have confirmed it.
    pub fn confirmed_time(self) -> Option<Duration> {
        let time = self.0.clock.since_epoch();
        let is_confirmed = match self.0.conditions.0.lock().clock {
            ClockTrust::Unchecked => true,
            ClockTrust::Doubtful => false,
            ClockTrust::Confirmed(start) => time.abs_diff(start + self.0.clock.now()) <= MAX_CLOCK_SKEW,
        };
        is_confirmed.then_some(time)
    }

    /// The nodes that have shown an expired certificate in the last hour, and have not connected since.
    pub fn expired_peers(self) -> Vec<SocketAddr> {
        let transport = self.0.transport();
        self.0.refusals.expired_peers(|peer| transport.as_ref().is_some_and(|transport| transport.is_linked(peer)))
    }

    /// Adds `/ready`. Not every node has it, because users' programs may have a route of that name.
    pub fn serve_ready(self) {
        let core = self.0.me.clone();
        self.0.route_fn("/ready", Access::Open, "200 while the daemon is healthy enough for new work", move |_| match core
            .upgrade()
        {
            Some(core) => core.conditions().respond(|kind| !kind.is_warning()),
            None => Response::error(503, "the node is shutting down"),
        });
    }

    /// The response of `/health` or `/ready`. They need no credentials, so it names only the kinds.
    pub(crate) fn respond(self, fails_for: fn(Kind) -> bool) -> Response {
        let kinds = Kind::ALL.into_iter().filter(|kind| fails_for(*kind) && self.has(*kind));
        let names = Vec::from_iter(kinds.map(|kind| kind.to_string()));
        if !names.is_empty() {
            return Response::error(503, &names.join(", "));
        }
        self.0.while_starting().unwrap_or_else(|| Response::text("ok\n"))
    }

    fn register_metrics(self) {
        for kind in Kind::ALL {
            let core = self.0.me.clone();
            let is_present = move || core.upgrade().is_some_and(|core: Arc<NodeCore>| core.conditions().has(kind));
            self.0.metrics.pull(&format!("conditions/{}", kind.name()), move || f64::from(u8::from(is_present())));
        }
    }
}

impl NodeCore {
    pub(crate) fn conditions(&self) -> Conditions<'_> {
        Conditions(self)
    }
}

impl Node {
    #[doc(hidden)]
    pub fn conditions(&self) -> Conditions<'_> {
        self.core.conditions()
    }
}
