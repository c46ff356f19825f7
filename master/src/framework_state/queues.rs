//! The reads and writes that wait in the state server. A member gets a share of each limit.

use std::collections::VecDeque;

use mesos_access::shares::{Slot, Slots};
use mesos_protocol::messages::state::StateError;

use super::data::{Action, Operation, Outcome};
use super::limits;

/// The limit of each of these: reads, commits and lease operations.
const MAX_QUEUED: usize = 4096;
const MAX_QUEUED_BYTES: usize = 32 << 20;

pub(super) type Respond = Box<dyn FnOnce(Outcome) + Send>;

pub(super) struct QueuedWrite {
    pub(super) operation: Operation,
    pub(super) bytes: usize,
    pub(super) respond: Respond,
    _slots: Vec<Slot>,
}

pub(super) struct Queues {
    /// Lease operations overtake commits, so that a busy framework does not cost another one its lease.
    lease_writes: VecDeque<QueuedWrite>,
    commits: VecDeque<QueuedWrite>,
    read_slots: Slots,
    lease_slots: Slots,
    commit_slots: Slots,
    commit_bytes: Slots,
}

impl Queues {
    pub(super) fn new() -> Queues {
        Queues {
            lease_writes: VecDeque::new(),
            commits: VecDeque::new(),
            read_slots: Slots::new("queued reads", MAX_QUEUED),
            lease_slots: Slots::new("queued lease operations", MAX_QUEUED),
            commit_slots: Slots::new("queued commits", MAX_QUEUED),
            commit_bytes: Slots::new("bytes of queued commits", MAX_QUEUED_BYTES),
        }
    }

    pub(super) fn admit_read(&self, member: Option<&str>) -> Result<Slot, StateError> {
        take(&self.read_slots, member, 1)
    }

    /// Queues a write, or responds with the refusal.
    pub(super) fn push(&mut self, member: Option<&str>, operation: Operation, respond: Respond) {
        let is_commit = matches!(operation.action, Action::Commit { .. });
        let admit = || {
            let bytes = limits::check(&operation)?;
            let slots = if is_commit {
                vec![take(&self.commit_slots, member, 1)?, take(&self.commit_bytes, member, bytes)?]
            } else {
                vec![take(&self.lease_slots, member, 1)?]
            };
            Ok((bytes, slots))
        };
        match admit() {
            Ok((bytes, slots)) => {
                let queue = if is_commit { &mut self.commits } else { &mut self.lease_writes };
                queue.push_back(QueuedWrite { operation, bytes, respond, _slots: slots });
            }
            Err(error) => respond(Err(error)),
        }
    }

    pub(super) fn pop(&mut self) -> Option<QueuedWrite> {
        self.lease_writes.pop_front().or_else(|| self.commits.pop_front())
    }

    pub(super) fn writes(&self) -> usize {
        self.commits.len() + self.lease_writes.len()
    }

    pub(super) fn commit_bytes(&self) -> usize {
        self.commit_bytes.used()
    }

    pub(super) fn has_write_to(&self, namespace: &str) -> bool {
        self.lease_writes.iter().chain(&self.commits).any(|write| write.operation.namespace == namespace)
    }
}

/// Clients retry after `Busy`.
fn take(slots: &Slots, member: Option<&str>, count: usize) -> Result<Slot, StateError> {
    slots.take_for(member, count).map_err(|_| StateError::Busy)
}

#[cfg(test)]
mod tests {
    use mesos_protocol::messages::state::{CommitId, Write};

    use super::*;

    /// Returns the number of writes that were queued before the first refusal.
    fn fill(queues: &mut Queues, member: Option<&str>, action: impl Fn() -> Action) -> usize {
        let before = queues.writes();
        loop {
            let queued = queues.writes();
            let respond = Box::new(|outcome: Outcome| assert_eq!(outcome, Err(StateError::Busy)));
            queues.push(member, Operation { namespace: "n".into(), action: action() }, respond);
            if queues.writes() == queued {
                return queued - before;
            }
        }
    }

    fn commit(bytes: usize) -> Action {
        Action::Commit {
            id: CommitId::new(0, 1, 1),
            token: None,
            writes: vec![Write::put("key", "x".repeat(bytes).as_str())],
        }
    }

    #[test]
    fn member_leaves_capacity_in_each_queue() {
        let mut queues = Queues::new();
        let callers = [Some("bob"), Some("eve"), None];
        assert_eq!(callers.map(|member| fill(&mut queues, member, || commit(1))), [3584, 448, 64]);
        assert_eq!(callers.map(|member| fill(&mut queues, member, || Action::Release { token: 1 })), [3584, 448, 64]);
        let reads = callers.map(|member| Vec::from_iter(std::iter::from_fn(|| queues.admit_read(member).ok())));
        assert_eq!(reads.each_ref().map(Vec::len), [3584, 448, 64]);

        while queues.pop().is_some() {}
        assert_eq!(callers.map(|member| fill(&mut queues, member, || commit(500_000))), [58, 7, 2]);
    }
}
