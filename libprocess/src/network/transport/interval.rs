//! The heartbeat interval between a master and an agent.
//!
//! ```text
//!   agent ── Interval(its own) ──▶ master      once per association
//!   agent ◀── Interval(by size) ── master      in reply, and whenever the number of agents changes it
//!   agent ── Interval(the same) ──▶ master
//! ```
//!
//! Each side announces the interval at which it sends, and times the other out by the interval that the other announced. So
//! no change can make a live peer look silent. All other pairs of nodes, and older releases, keep their configured interval.
//!
//! While a master stretches its interval, a link on which neither side monitors the other is *dormant*. Such links are those
//! of standby masters. Their heartbeats are rare, and a write after 20 s of silence asks for a reply, so that a dead link
//! is noticed when it is used.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use crate::runtime::role::Role;

/// Just above the ping interval of a master with that many agents, so that the pings carry the heartbeats.
pub(crate) const INTERVAL_MAX: Duration = Duration::from_secs(32);

/// The interval of a dormant link. Linux's connection tracking forgets a UDP flow after 120 s.
pub(crate) const DORMANT: Duration = Duration::from_secs(100);

/// The longest time that a peer may be late with a heartbeat or, on a dormant link, with its reply to one.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(32);

/// The heartbeats per second that a master sends to all its agents, until the interval reaches its maximum.
const RATE: usize = 1024;

/// A node's part in choosing intervals.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum IntervalRole {
    #[default]
    Fixed,
    Chooses,
    Follows,
}

impl IntervalRole {
    pub(crate) fn of(role: Role) -> IntervalRole {
        match role {
            Role::Master => IntervalRole::Chooses,
            Role::Agent => IntervalRole::Follows,
            _ => IntervalRole::Fixed,
        }
    }

    /// QUIC's idle timeout, of which a connection uses the shorter side's.
    pub(crate) fn idle_timeout(self) -> Duration {
        match self {
            IntervalRole::Fixed => Duration::from_secs(30),
            IntervalRole::Chooses | IntervalRole::Follows => DORMANT + DELAY_MAX,
        }
    }

    /// Whether intervals are exchanged with such a peer. Without peer authentication, every peer has [`Role::Anyone`].
    pub(crate) fn applies_to(self, peer: Role) -> bool {
        match self {
            IntervalRole::Fixed => false,
            IntervalRole::Chooses => matches!(peer, Role::Agent | Role::Anyone),
            IntervalRole::Follows => matches!(peer, Role::Master | Role::Anyone),
        }
    }
}

/// Counts the links whose peers have announced an interval.
pub(crate) struct AnnouncedLinks {
    /// Each such link holds a clone.
    links: Arc<()>,
    rate: AtomicUsize,
}

impl Default for AnnouncedLinks {
    fn default() -> Self {
        AnnouncedLinks { links: Arc::default(), rate: AtomicUsize::new(RATE) }
    }
}

impl AnnouncedLinks {
    /// Counts a link until the result is dropped.
    pub(crate) fn count(&self) -> Arc<()> {
        self.links.clone()
    }

    pub(crate) fn set_rate(&self, per_second: usize) {
        self.rate.store(per_second.max(1), Ordering::Relaxed);
    }

    /// The shortest interval that keeps to the rate, as a power of two so that it rarely changes. Zero for few links.
    pub(crate) fn interval(&self) -> Duration {
        let links = Arc::strong_count(&self.links) - 1;
        match links.div_ceil(self.rate.load(Ordering::Relaxed)) {
            0 | 1 => Duration::ZERO,
            seconds => Duration::from_secs(seconds.next_power_of_two() as u64).min(INTERVAL_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interval_doubles_with_the_links() {
        let links = AnnouncedLinks::default();
        let mut counted = Vec::new();
        for (count, seconds) in [(1024, 0), (1025, 2), (4096, 4), (5000, 8), (8193, 16), (100_000, 32), (3, 0)] {
            counted.resize_with(count, || links.count());
            assert_eq!(links.interval().as_secs(), seconds, "{count} links");
        }
    }
}
