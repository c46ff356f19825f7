//! Requests in the form that all frameworks share.

use std::time::Duration;

use mesos_framework::{
    prelude::*,
    workloads::{ATTENTION_PERIOD, InstanceView, Problem, State, WorkloadView},
};

use crate::{
    Singularity, api,
    entry::{self, Entry, Scope, TaskRecord},
    views,
};

/// A service in a crash loop is running between its crashes.
const RECENT_FAILURE: Duration = secs(30);

pub(crate) fn describe(scheduler: &Singularity, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    let journal = &scheduler.shared.journal;
    let sees = |scope: &Scope| call.approver.sees_workload(&scope.workload());
    let mut workloads = Vec::new();
    for entry in api::visible(scheduler, call) {
        let mut view = describe_request(entry, step);
        if let Some(task) = journal.tasks.of(&view.id).find(|task| sees(&task.scope)) {
            add_last_task(&mut view, task, step);
        }
        if entry.pending_deploy().is_none()
            && let Some(deploy) = journal.deploys.of(&view.id).find(|event| sees(&event.scope))
        {
            let result = &deploy.body["deployResult"];
            if !matches!(result["deployState"].as_str(), None | Some("SUCCEEDED" | "CANCELED")) {
                let cause = result["message"].as_str().unwrap_or_default();
                view.report(Problem::Failing, format!("the last deploy has failed: {cause}"));
            }
        }
        workloads.push(view);
    }
    workloads
}

/// `ACTIVE` only says that a request is not paused, so the state says what such a request is doing.
pub(crate) fn state(entry: &Entry, healthy: usize) -> State {
    let request = &entry.record.definition;
    let needs_instances = entry.active_deploy().is_some() && request.is_long_running();
    match entry.record.state {
        entry::State::Active if entry.pending_deploy().is_some() => State::Deploying,
        entry::State::Active if needs_instances && healthy < request.count() as usize => State::Degraded,
        entry::State::Active if healthy > 0 => State::Running,
        entry::State::Active | entry::State::Finished => State::Idle,
        entry::State::Paused => State::Stopped,
        entry::State::SystemCooldown => State::Degraded,
        entry::State::DeployingToUnpause => State::Deploying,
        entry::State::Deleting => State::Stopping,
    }
}

fn describe_request(entry: &Entry, step: &Step) -> WorkloadView {
    let request = &entry.record.definition;
    let healthy = entry.tasks.values().filter(|task| views::is_healthy(task)).count();
    let mut view = WorkloadView::new("request", &request.id, state(entry, healthy));
    view.page = vec!["requests".to_owned(), request.id.clone()];
    view.ready = healthy as u32;
    view.wanted = if request.is_long_running() { request.count() } else { entry.tasks.len() as u32 };
    for task in entry.tasks.values() {
        let Some(mut instance) = step.task(&task.id).map(InstanceView::of) else { continue };
        instance.name = format!("{}-{}", request.id, task.instance);
        view.instances.push(instance);
    }
    for waiting in views::waiting(entry, step) {
        if view.state != State::Stopped && millis(waiting.next_run_at) <= step.now() {
            view.report_wait(waiting.reason);
        }
    }
    if let Some(error) = &entry.record.balancer.error {
        view.report(Problem::Failing, error);
    }
    view
}

fn add_last_task(view: &mut WorkloadView, task: &TaskRecord, step: &Step) {
    view.last_task = Some(task.id.clone());
    let Some(end) = task.updates.last() else { return };
    let period = if view.state == State::Running { RECENT_FAILURE } else { ATTENTION_PERIOD };
    if matches!(end.state.parse(), Ok(TaskState::Failed | TaskState::Error)) && step.now() < millis(end.timestamp) + period {
        view.failed_task = Some(task.id.clone());
        view.report(Problem::Failing, format!("the last task has failed: {}", end.message.as_deref().unwrap_or_default()));
    }
}
