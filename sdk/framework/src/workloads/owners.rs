//! The default description of a framework's work: one workload for each owner.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use mesos_protocol::status::TaskStatus;

use super::{ATTENTION_PERIOD, InstanceView, Problem, State, WorkloadView};
use crate::{
    Step,
    http::{self, Call},
    tasks::{Outcome, Task},
};

const MAX_ENDED: usize = 1000;

/// The tasks that have ended last under this leader, oldest first.
#[derive(Default)]
pub(crate) struct EndedTasks(VecDeque<Ended>);

struct Ended {
    task: Task,
    outcome: Outcome,
    cause: String,
    time: Duration,
}

impl EndedTasks {
    pub(crate) fn add(&mut self, task: Task, outcome: Outcome, status: &TaskStatus, time: Duration) {
        if task.is_killing || outcome == Outcome::NeverStarted {
            return;
        }
        if self.0.len() == MAX_ENDED {
            self.0.pop_front();
        }
        let cause = format!("{}: {:.300}", status.state, status.message.as_deref().unwrap_or_default());
        self.0.push_back(Ended { task, outcome, cause, time });
    }

    pub(crate) fn forget(&mut self, owner: &str) {
        self.0.retain(|ended| ended.task.owner != owner);
    }
}

pub(crate) fn describe(call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    let sees = |task: &Task| http::sees(call, step, &task.role, task.user.as_deref());
    let new = |owner: &str| WorkloadView::new("job", owner, State::Waiting);
    let mut workloads = BTreeMap::<&str, WorkloadView>::new();
    for ended in step.ended.0.iter().filter(|ended| step.now < ended.time + ATTENTION_PERIOD && sees(&ended.task)) {
        let mut workload = new(&ended.task.owner);
        workload.last_task = Some(ended.task.id.clone());
        workload.state = match ended.outcome {
            Outcome::Finished => State::Succeeded,
            Outcome::Killed => State::Stopped,
            _ => State::Failed,
        };
        if workload.state == State::Failed {
            workload.failed_task = Some(ended.task.id.clone());
            workload.report(Problem::Failing, format!("the last task ended with {}", ended.cause));
        }
        workloads.insert(&ended.task.owner, workload);
    }
    for (owner, waiting) in step.queue.iter() {
        if step.wanted(owner) > 0 && http::sees(call, step, &waiting.role, waiting.demand.user.as_deref()) {
            let workload = workloads.entry(owner).or_insert_with(|| new(owner));
            workload.state = State::Waiting;
            workload.wanted = step.wanted(owner);
            workload.report_wait(step.why_waiting(owner));
        }
    }
    for task in step.tasks.iter().filter(|task| sees(task)) {
        let workload = workloads.entry(&task.owner).or_insert_with(|| new(&task.owner));
        let instance = InstanceView::of(task);
        workload.wanted = workload.wanted.saturating_add(u32::from(!task.is_killing));
        workload.ready += u32::from(instance.state == State::Running);
        workload.state = if workload.ready > 0 { State::Running } else { instance.state };
        workload.instances.push(instance);
    }
    workloads.into_values().collect()
}
