//! The agents that enforce the policy. An agent of an older release registers like any other, but never asks for the policy.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use libprocess::{Role, Sender, collections::LookupMap};
use mesos_access::messages::watch_interval;

/// Clones share their state. Times are on the node's clock.
#[derive(Clone, Default)]
pub(crate) struct EnforcingAgents {
    /// An agent on the master's own node shares its gate.
    own_address: Option<SocketAddr>,
    watches: Arc<Mutex<Watches>>,
}

#[derive(Default)]
struct Watches {
    latest: LookupMap<SocketAddr, Duration>,
    pruned_at: Duration,
}

impl Watches {
    /// An agent asks again after at most one interval.
    fn expiry(&self) -> Duration {
        3 * watch_interval(self.latest.len())
    }
}

impl EnforcingAgents {
    pub(crate) fn new(own_address: SocketAddr) -> EnforcingAgents {
        EnforcingAgents { own_address: Some(own_address), watches: Arc::default() }
    }

    fn watches(&self) -> MutexGuard<'_, Watches> {
        self.watches.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes that a node has a policy, and waits for the next.
    pub(super) fn record(&self, sender: &Sender, now: Duration) {
        let may_be_agent = !matches!(sender.role, Role::Framework | Role::Operator | Role::Executor);
        let Some(address) = sender.address.filter(|_| may_be_agent) else { return };
        let mut watches = self.watches();
        let expiry = watches.expiry();
        if now >= watches.pruned_at + expiry {
            watches.latest.retain(|_, asked_at| now < *asked_at + expiry);
            watches.pruned_at = now;
        }
        watches.latest.insert(address, now);
    }

    pub(crate) fn contains(&self, agent: SocketAddr, now: Duration) -> bool {
        let watches = self.watches();
        let is_recent = |asked_at: &Duration| now < *asked_at + watches.expiry();
        self.own_address == Some(agent) || watches.latest.get(&agent).is_some_and(is_recent)
    }
}
