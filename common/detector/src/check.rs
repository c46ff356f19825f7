//! A registered agent's periodic check of its masters.

use std::{net::SocketAddr, time::Duration};

use libprocess::{Node, time::secs};

use crate::Detector;

/// The least time between two attempts to connect to the standby masters.
const STANDBY_RETRY: Duration = secs(60);

/// Each attempt waits this many heartbeat intervals, so that it does not add to the load of a failover.
const STANDBY_DELAY: u32 = 3;

/// A leader's longest heartbeat interval. Just after a registration, the longer one of a standby may still be in effect.
const INTERVAL_MAX: Duration = secs(32);

/// Whether an agent of a large cluster is connected to a master other than its leader.
pub(crate) fn has_standby(node: &Node) -> bool {
    node.announced_heartbeats().iter().any(|(_, interval)| *interval > INTERVAL_MAX)
}

/// Decides when a registered agent searches for the leader again. Start a new one with each registration.
///
/// A search is due when the leader has missed a heartbeat; its monitor would take much longer to fire. In a large cluster, the
/// agent waits for an invitation instead. A search is also due while a master is not connected, because it connects to all of
/// them, and a new leader can invite only connected agents.
#[derive(Debug, Default)]
pub struct LeaderCheck {
    /// Bytes from the leader at the last check.
    received: u64,
    standbys_due: Option<Duration>,
}

impl LeaderCheck {
    /// Returns whether to search now, and the time until the next check.
    pub fn run(&mut self, node: &Node, detector: &Detector, leader: SocketAddr) -> (bool, Duration) {
        let connection = node.connections().into_iter().find(|connection| connection.peer == leader);
        let received = connection.map_or(self.received, |connection| connection.bytes_in);
        let is_silent = std::mem::replace(&mut self.received, received) == received;

        let masters = node.announced_heartbeats();
        let announced = masters.iter().find(|(master, _)| *master == leader).map(|(_, interval)| *interval);
        let interval = announced.or(node.heartbeat()).unwrap_or_default().clamp(secs(1), INTERVAL_MAX);
        let is_stretched = announced > Some(secs(1).max(node.heartbeat().unwrap_or_default()));
        if announced.is_some() {
            detector.memory.lock().stretched_interval = if is_stretched { interval } else { Duration::ZERO };
        }

        let now = node.clock().now();
        let standbys_due = self.standbys_due.get_or_insert(now + STANDBY_DELAY * interval);
        let lacks_standby = now >= *standbys_due && masters.len() < detector.members().len();
        if lacks_standby {
            *standbys_due = now + STANDBY_RETRY.max(STANDBY_DELAY * interval);
        }
        // A live leader sends at least one heartbeat between two checks.
        (is_silent && !is_stretched || lacks_standby, interval + interval / 5)
    }
}
