//! Jobs in the form that all frameworks share.

use std::time::Duration;

use mesos_driver::access::Workload;
use mesos_framework::{
    prelude::*,
    workloads::{ATTENTION_PERIOD, InstanceView, Problem, State, WorkloadView},
};

use crate::{
    Aurora,
    api::queries::summaries,
    job::Job,
    model::{JobKey, ScheduleStatus, ScheduledTask},
    ui,
};

/// A job in a crash loop is running between its crashes.
const RECENT_FAILURE: Duration = secs(30);

pub(crate) fn describe(aurora: &Aurora, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    summaries(aurora, "", call.approver).iter().map(|summary| describe_job(aurora, &summary.job.key, call, step)).collect()
}

/// The name of a job's state in `/v1/ui`, and the shared one.
pub(crate) fn state(aurora: &Aurora, key: &JobKey) -> (&'static str, State) {
    match aurora.jobs.get(&key.group()) {
        None => ("inactive", State::Stopped),
        Some(job) if job.update.is_some() => ("updating", State::Deploying),
        Some(job) if job.tasks.is_empty() => ("scheduled", State::Idle),
        Some(job) if job.tasks.values().any(|task| task.status().is_waiting()) => ("waiting", State::Waiting),
        Some(job) if job.tasks.values().all(|task| task.status() == ScheduleStatus::Running) => ("running", State::Running),
        Some(job) if job.state.instances.is_empty() => ("killing", State::Stopping),
        Some(_) => ("starting", State::Deploying),
    }
}

fn describe_job(aurora: &Aurora, key: &JobKey, call: &Call<'_>, step: &Step) -> WorkloadView {
    let mut view = WorkloadView::new("job", &ui::path(key), state(aurora, key).1);
    view.page = vec!["jobs".to_owned(), key.role.clone(), key.environment.clone(), key.name.clone()];
    if let Some(job) = aurora.jobs.get(&key.group()).filter(|job| call.approver.sees_workload(&job.workload())) {
        add_instances(&mut view, job, step);
    }
    let mut ended = aurora.archive.tasks.of(&key.group());
    if let Some(last) = ended.find(|ended| call.approver.sees_workload(&Workload::new(&ended.role, &key.role))) {
        add_last_task(&mut view, &last.record, step);
    }
    view
}

fn add_instances(view: &mut WorkloadView, job: &Job, step: &Step) {
    view.wanted = job.tasks.len() as u32;
    for (index, task) in &job.tasks {
        let state = match task.status() {
            ScheduleStatus::Running => State::Running,
            status if status.is_waiting() => State::Waiting,
            status if status.is_stopping() => State::Stopping,
            _ => State::Deploying,
        };
        let mut instance = InstanceView::new(format!("{}/{index}", view.id), state);
        instance.agent.clone_from(&task.agent);
        match job.pending_reason(*index, step) {
            Some(_) if task.status() == ScheduleStatus::Pending => {
                view.report_wait(step.why_waiting(&job.replicas.owner(*index)))
            }
            Some(reason) => view.report(Problem::Waiting, reason),
            None => instance.task = TaskId::new(task.id.as_str()).ok(),
        }
        view.ready += u32::from(state == State::Running);
        view.instances.push(instance);
    }
}

fn add_last_task(view: &mut WorkloadView, task: &ScheduledTask, step: &Step) {
    if task.assigned_task.slave_host.is_some() {
        view.last_task = TaskId::new(task.assigned_task.task_id.as_str()).ok();
    }
    let Some(end) = task.task_events.last() else { return };
    let period = if view.state == State::Running { RECENT_FAILURE } else { ATTENTION_PERIOD };
    if task.status == ScheduleStatus::Failed && step.now() < millis(end.timestamp) + period {
        view.failed_task = view.last_task.clone();
        view.report(Problem::Failing, format!("the last task has failed: {}", end.message.as_deref().unwrap_or_default()));
    }
}
