//! Describes tasks that belong to no workload, such as those of `mesos run`, from the master's records.

use std::collections::BTreeSet;

use mesos_framework::workloads::{InstanceView, Problem, State, WorkloadView};
use mesos_protocol::{
    ids::{AgentId, TaskId},
    status::TaskState,
};
use serde_json::Value;

use super::Workload;
use crate::{
    failure::Failure,
    json::{list, text},
    remote::{Remote, is_over},
};

/// The active tasks that have this name, if they belong to one framework.
pub(super) async fn with_name(cluster: &Remote, name: &str, framework: Option<&str>) -> Result<Option<Workload>, Failure> {
    let found = cluster.search("task", name, "&state=active").await;
    let namesakes = list(&found, "rows").filter(|task| task["name"] == name);
    let mut frameworks = BTreeSet::from_iter(namesakes.map(|task| text(task, "framework_id")));
    frameworks.retain(|id| framework.is_none_or(|wanted| wanted == id));
    let (1, Some(framework)) = (frameworks.len(), frameworks.first()) else { return Ok(None) };
    let mut tasks = cluster.tasks(&[("framework_id", framework)]).await?;
    tasks.retain(|task| task["name"] == name && !is_over(task));
    if tasks.is_empty() {
        return Ok(None);
    }
    Ok(Some(describe(cluster, name, &tasks).await))
}

/// There is at least one task.
pub(super) async fn describe(cluster: &Remote, name: &str, tasks: &[Value]) -> Workload {
    let mut view = WorkloadView::new("task", name, state_of(&tasks[0]));
    for task in tasks {
        let mut instance = InstanceView::new(text(task, "id"), state_of(task));
        instance.task = TaskId::new(text(task, "id")).ok();
        instance.agent = AgentId::new(text(task, "slave_id")).ok();
        if matches!(instance.state, State::Failed | State::Degraded) {
            let message = list(task, "statuses").last().map(|status| text(status, "message")).unwrap_or_default();
            view.report(Problem::Failing, format!("{}: {message}", text(task, "state")));
            view.failed_task.clone_from(&instance.task);
        }
        view.wanted += u32::from(!is_over(task));
        view.ready += u32::from(instance.state == State::Running);
        view.instances.push(instance);
    }
    let framework_id = text(&tasks[0], "framework_id");
    Workload { framework: cluster.framework_names().await.of(&framework_id), framework_id, view, scheduler: None }
}

fn state_of(task: &Value) -> State {
    match text(task, "state").parse() {
        Ok(TaskState::Staging | TaskState::Starting) => State::Deploying,
        Ok(TaskState::Running) => State::Running,
        Ok(TaskState::Unreachable) => State::Degraded,
        Ok(TaskState::Killing) => State::Stopping,
        Ok(TaskState::Killed) => State::Stopped,
        Ok(TaskState::Finished) => State::Succeeded,
        Ok(_) => State::Failed,
        Err(_) => State::Unknown,
    }
}
