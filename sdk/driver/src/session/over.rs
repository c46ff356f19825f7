//! The final states of recent terminal tasks.

use std::collections::VecDeque;

use libprocess::collections::LookupMap;
use mesos_protocol::{ids::TaskId, status::TaskState};

/// Maximum terminal tasks kept. The last updates of older ones were acknowledged long ago.
const REMEMBERED_MAX: usize = 50_000;

/// The final states of recent terminal tasks.
#[derive(Debug, Default)]
pub(super) struct Over {
    states: LookupMap<TaskId, (u64, TaskState)>,
    /// Oldest first. An entry with an outdated sequence number belongs to an earlier task with the same id.
    order: VecDeque<(u64, TaskId)>,
    ended: u64,
}

impl Over {
    /// How the task ended; none if it did not, or long ago.
    pub(super) fn state(&self, task_id: &TaskId) -> Option<TaskState> {
        self.states.get(task_id).map(|(_, state)| *state)
    }

    pub(super) fn insert(&mut self, task_id: TaskId, state: TaskState) {
        self.ended += 1;
        self.order.push_back((self.ended, task_id.clone()));
        self.states.insert(task_id, (self.ended, state));
        while self.order.len() > REMEMBERED_MAX {
            let Some((number, oldest)) = self.order.pop_front() else { break };
            if self.states.get(&oldest).is_some_and(|(known, _)| *known == number) {
                self.states.remove(&oldest);
            }
        }
    }

    /// Forgets a task whose id is reused; false if it was not there.
    pub(super) fn remove(&mut self, task_id: &TaskId) -> bool {
        self.states.remove(task_id).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_are_forgotten_and_ids_may_be_used_again() {
        let mut over = Over::default();
        let id = |n: usize| TaskId::new(n.to_string()).unwrap();
        over.insert(id(0), TaskState::Failed);
        assert!(over.remove(&id(0)));
        over.insert(id(1), TaskState::Finished);
        over.insert(id(0), TaskState::Killed);
        for n in 2..REMEMBERED_MAX {
            over.insert(id(n), TaskState::Finished);
        }
        // The entry of the first incarnation of task 0 was dropped, not the task.
        assert_eq!((over.state(&id(0)), over.state(&id(1))), (Some(TaskState::Killed), Some(TaskState::Finished)));
        over.insert(id(REMEMBERED_MAX), TaskState::Finished);
        assert_eq!((over.state(&id(0)), over.state(&id(1))), (Some(TaskState::Killed), None));
        assert_eq!(over.states.len(), over.order.len());
    }
}
