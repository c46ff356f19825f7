//! Keeps a task whose agent is unreachable until another has replaced it. See [`Policy::keeps_unreachable`](super::Policy).
//!
//! Such a task becomes the replica's old one, so the replica looks for a successor as it would after a loss.
//!
//! | Replica | The task is given up when |
//! |---|---|
//! | Stateless | Its successor has been watched |
//! | Stateful, without data | Its successor has a reservation |
//! | With data | Its volume is offered under another agent id, or a user replaces it |
//! | On every agent | The group needs its index for another agent |

use mesos_protocol::{
    ids::{AgentId, TaskId},
    status::{TaskState, TaskStatus},
};

use super::{Replica, Replicas, Run, group_of, run::RunState};
use crate::Step;

impl Replica {
    /// The task that it keeps although its agent is unreachable.
    pub fn unreachable(&self) -> Option<&Run> {
        self.runs().find(|run| run.state() == RunState::Unreachable)
    }

    /// The tasks that should get requests: those that are up, or were up when their agent became unreachable.
    pub fn serving(&self) -> impl Iterator<Item = &Run> {
        self.runs().filter(|run| self.is_member() && run.may_serve())
    }

    /// Whether it needs another reservation, because the one that it has is unreachable and holds no data.
    pub(super) fn seeks_new_home(&self) -> bool {
        self.home.is_some() && !self.may_have_data() && self.run.is_none() && self.unreachable().is_some()
    }

    /// Applies a status of a task that is kept or was kept. Returns whether the replica has changed.
    pub(super) fn note_reachability(&mut self, task: &TaskId, status: &TaskStatus) -> bool {
        let is_unreachable = status.state == TaskState::Unreachable;
        let Some(run) = self.find_run(task).filter(|run| !run.is_stopping && run.is_unreachable != is_unreachable) else {
            return false;
        };
        run.is_unreachable = is_unreachable;
        if is_unreachable {
            // The message also makes the replica watch its next task.
            self.message = Some(format!("{} was unreachable", run.site.location.hostname()));
        } else if self.run.is_none() {
            self.run = self.old.take();
        }
        true
    }

    pub(super) fn give_up_unreachable(&mut self, step: &mut Step) {
        for run in self.runs_mut().filter(|run| run.is_unreachable) {
            run.stop(step);
        }
    }
}

impl Replicas {
    /// Makes room for the successors of unreachable tasks.
    pub(super) fn set_unreachable_aside(&mut self, step: &mut Step) {
        // An agent's replica has nowhere else to run.
        if self.coverage.is_some() {
            return;
        }
        for (index, replica) in &mut self.replicas {
            if replica.run_state() != Some(RunState::Unreachable) {
                continue;
            }
            match replica.old.as_ref().map(Run::state) {
                None => {
                    replica.old = replica.run.take();
                    self.edited.insert(*index);
                }
                // It has just taken over. It is set aside when the old task has ended.
                Some(RunState::Stopping) => {}
                // It is a replacement that has not been watched, and the old task is the one to keep.
                Some(_) => replica.stop_task(step),
            }
        }
    }
}

impl Step {
    /// Whether the owner of a task is a replica that keeps unreachable tasks.
    pub(crate) fn keeps_unreachable(&self, owner: &str) -> bool {
        self.keeping_groups.contains(group_of(owner))
    }

    /// A new leader of the masters does not know the tasks of an unreachable agent, so it reports none when that is marked gone.
    pub(crate) fn reconcile_kept_tasks(&mut self, agent: &AgentId) {
        let kept = self.tasks_on(agent).filter(|task| self.keeps_unreachable(&task.owner));
        for task in Vec::from_iter(kept.map(|task| task.id.clone())) {
            self.reconcile(&task);
        }
    }
}
