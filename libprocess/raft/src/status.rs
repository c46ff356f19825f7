//! What a replica reports about itself and its group.

use std::{net::SocketAddr, time::Duration};

use libprocess::Clock;
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use tokio::sync::Notify;

use crate::runtime::Instant;

/// A replica's view of its group.
#[derive(Clone, Debug, Default, Serialize)]
#[non_exhaustive]
pub struct Status {
    /// Whether this node is the leader and has heard a quorum within its lease. Turns true only when its whole log is applied.
    pub leading: bool,
    /// The Raft term. A term has at most one leader.
    pub term: u64,
    /// The leader's advertised address, if it was heard recently.
    pub leader: Option<SocketAddr>,
    /// Whether this node durably holds the group, including its seed.
    pub formed: bool,
    /// Why this node is not a member.
    pub waiting_for: Option<String>,
    /// The error of a write that is waiting for disk space.
    pub disk_full: Option<String>,
    /// The index of the last applied entry.
    pub applied: u64,
    /// Voters and learners, sorted by address.
    pub members: Vec<Member>,
}

/// A member of a group.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Member {
    /// The Raft id. A node gets a new one when its directory is wiped.
    pub id: u64,
    /// `host:port`, as it was listed or added.
    pub address: String,
    /// False for a learner that is catching up.
    pub voter: bool,
    /// Whether it is the leader.
    pub leader: bool,
    /// Entries that it is behind. Known on the leader only.
    pub lag: Option<u64>,
    /// Whether it accepts replication. Known on the leader only.
    pub reachable: Option<bool>,
}

impl Status {
    pub(crate) fn same_leadership(&self, other: &Status) -> bool {
        fn key(member: &Member) -> (u64, &str, bool) {
            (member.id, &member.address, member.voter)
        }
        (self.leading, self.term, self.leader, self.formed) == (other.leading, other.term, other.leader, other.formed)
            && self.members.iter().map(key).eq(other.members.iter().map(key))
    }

    fn clear_leader(&mut self) {
        (self.leading, self.leader) = (false, None);
        for member in &mut self.members {
            (member.leader, member.lag, member.reachable) = (false, None, None);
        }
    }
}

/// The latest status, shared by the actor and all handles.
pub(crate) struct Published {
    clock: Clock,
    /// The status, and when the lease of its leader ends.
    current: Mutex<(Status, Option<Instant>)>,
    changed: Notify,
}

impl Published {
    pub(crate) fn new(clock: Clock) -> Self {
        Published { clock, current: Mutex::default(), changed: Notify::new() }
    }

    /// Checks the lease on every access, because after a pause a reader can run before the actor does.
    fn lock(&self) -> MutexGuard<'_, (Status, Option<Instant>)> {
        let mut current = self.current.lock();
        if current.1.take_if(|end| *end <= Instant::of(&self.clock)).is_some() {
            current.0.clear_leader();
            MutexGuard::unlocked(&mut current, || self.changed.notify_waiters());
        }
        current
    }

    pub(crate) fn get(&self) -> Status {
        self.lock().0.clone()
    }

    pub(crate) fn has_leader(&self) -> bool {
        self.lock().0.leader.is_some()
    }

    /// The term in which this node is leading.
    pub(crate) fn leading_term(&self) -> Option<u64> {
        let (status, _) = &*self.lock();
        status.leading.then_some(status.term)
    }

    /// `None` if there is no leader, or its lease has no end.
    pub(crate) fn lease_left(&self) -> Option<Duration> {
        let end = self.current.lock().1?;
        Some(end - Instant::of(&self.clock))
    }

    pub(crate) fn set(&self, status: Status, lease_end: Option<Instant>) {
        let mut current = self.lock();
        let old = &current.0;
        let same =
            old.same_leadership(&status) && old.waiting_for == status.waiting_for && old.disk_full == status.disk_full;
        *current = (status, lease_end);
        drop(current);
        if !same {
            self.changed.notify_waiters();
        }
    }

    pub(crate) fn set_waiting(&self, reason: Option<String>) {
        let mut status = Status { waiting_for: reason, ..self.get() };
        status.clear_leader();
        self.set(status, None);
    }

    /// Waits for a condition. Changes of `applied`, `lag` and `reachable` do not wake it.
    pub(crate) async fn until(&self, condition: impl Fn(&Status) -> bool) -> Status {
        loop {
            let changed = self.changed.notified();
            if let Some(status) = Some(&self.lock().0).filter(|status| condition(status)) {
                return status.clone();
            }
            changed.await;
        }
    }
}
