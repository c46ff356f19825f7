//! Tells from a workload's description whether a change has reached its outcome.

use std::collections::BTreeSet;

use mesos_framework::workloads::{Change, InstanceView, State, WorkloadView};
use mesos_protocol::ids::TaskId;

use crate::{
    failure::Failure,
    plan::{Progress, STALL_TIMEOUT},
    table::printable,
};

pub(super) struct Watch {
    change: Change,
    /// The workload had no instances to replace, so a restart only enables or queues its work.
    was_idle: bool,
    /// The tasks that a restart replaces.
    old_tasks: BTreeSet<TaskId>,
    earlier_failure: Option<TaskId>,
    last_counts: Option<Counts>,
}

/// While these keep changing, the change has not stalled.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Counts {
    ready: u32,
    active: usize,
    old: usize,
}

impl Watch {
    pub(super) fn new(before: &WorkloadView, change: Change) -> Watch {
        let mut old_tasks = BTreeSet::new();
        if change == Change::Restart {
            old_tasks.extend(active(before).filter_map(|instance| instance.task.clone()));
        }
        let earlier_failure = before.failed_task.clone();
        Watch { change, was_idle: before.wanted == 0, old_tasks, earlier_failure, last_counts: None }
    }

    /// `workload` is `None` if it is no longer listed.
    pub(super) fn judge(&mut self, workload: Option<&WorkloadView>) -> Result<Progress, Failure> {
        let ends_tasks = matches!(self.change, Change::Stop | Change::Remove { .. });
        if self.change == Change::Restart && self.was_idle {
            return Ok(Progress::Done);
        }
        let Some(workload) = workload else {
            return if ends_tasks { Ok(Progress::Done) } else { Err(Failure::new("another request has removed it")) };
        };
        let old = active(workload).filter(|one| one.task.as_ref().is_some_and(|task| self.old_tasks.contains(task)));
        let counts = Counts { ready: workload.ready, active: active(workload).count(), old: old.count() };
        let summary = summary(workload);
        if ends_tasks {
            if counts.active == 0 && workload.state != State::Stopping {
                return Ok(Progress::Done);
            }
        } else if workload.failed_task.is_some() && workload.failed_task != self.earlier_failure {
            return Err(Failure::new(summary));
        } else if matches!(workload.state, State::Idle | State::Succeeded | State::Stopped) && counts.active == 0 {
            return Ok(Progress::Done);
        } else if Watch::is_up(workload, counts) {
            return Ok(Progress::Up);
        }
        if self.last_counts.replace(counts) == Some(counts) {
            Ok(Progress::Stalled { summary, limit: STALL_TIMEOUT })
        } else {
            Ok(Progress::Pending(summary))
        }
    }

    fn is_up(workload: &WorkloadView, counts: Counts) -> bool {
        let is_stopping = workload.instances.iter().any(|instance| instance.state == State::Stopping);
        workload.state == State::Running && workload.ready == workload.wanted && counts.old == 0 && !is_stopping
    }
}

pub(super) fn active(workload: &WorkloadView) -> impl Iterator<Item = &InstanceView> {
    let has_ended = |state| matches!(state, State::Stopped | State::Succeeded | State::Failed | State::Idle);
    workload.instances.iter().filter(move |instance| !has_ended(instance.state))
}

fn summary(workload: &WorkloadView) -> String {
    let WorkloadView { id, ready, wanted, .. } = workload;
    let reason = workload.reasons.first().map(|reason| format!("; {reason}")).unwrap_or_default();
    printable(&format!("{id} is {}, with {ready} of {wanted} ready{reason}", workload.condition()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(tasks: &[&str]) -> WorkloadView {
        let mut view = WorkloadView::new("request", "web", State::Running);
        for task in tasks {
            let mut instance = InstanceView::new(*task, State::Running);
            instance.task = Some(TaskId::new(*task).unwrap());
            view.instances.push(instance);
        }
        view.wanted = 2;
        view.ready = tasks.len() as u32;
        view
    }

    #[test]
    fn restart_holds_once_every_task_is_replaced() {
        let mut watch = Watch::new(&running(&["a", "b"]), Change::Restart);
        assert!(matches!(watch.judge(Some(&running(&["a", "b"]))), Ok(Progress::Pending(_))));
        assert!(matches!(watch.judge(Some(&running(&["a", "b"]))), Ok(Progress::Stalled { .. })));
        assert!(matches!(watch.judge(Some(&running(&["c", "b"]))), Ok(Progress::Pending(_))));
        assert_eq!(watch.judge(Some(&running(&["c", "d"]))), Ok(Progress::Up));
    }

    #[test]
    fn only_a_new_failure_fails_the_change() {
        let failed = |task: &str| {
            let mut view = running(&["a"]);
            view.failed_task = Some(TaskId::new(task).unwrap());
            view
        };
        let mut watch = Watch::new(&failed("old"), Change::Scale(2));
        assert!(watch.judge(Some(&failed("old"))).is_ok());
        assert!(watch.judge(Some(&failed("new"))).is_err());
    }

    #[test]
    fn stop_holds_once_no_task_is_left() {
        let mut watch = Watch::new(&running(&["a", "b"]), Change::Stop);
        assert!(matches!(watch.judge(Some(&running(&["a"]))), Ok(Progress::Pending(_))));
        assert_eq!(watch.judge(Some(&WorkloadView::new("request", "web", State::Stopped))), Ok(Progress::Done));
        assert_eq!(watch.judge(None), Ok(Progress::Done));
    }
}
