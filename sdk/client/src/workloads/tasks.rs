//! Describes tasks that belong to no workload, such as those of `mesos run`, from the master's records.

use std::collections::BTreeSet;

use mesos_framework::workloads::{InstanceView, Problem, State, WorkloadView};
use mesos_protocol::{
    ids::{AgentId, TaskId},
    status::TaskState,
};

use super::Workload;
use crate::{
    failure::Failure,
    remote::{Remote, replies::Task},
};

/// The active tasks that have this name, if they belong to one framework.
pub(super) async fn with_name(cluster: &Remote, name: &str, framework: Option<&str>) -> Result<Option<Workload>, Failure> {
    let found = cluster.search("task", name, "&state=active").await;
    let namesakes = found.rows.iter().filter(|task| task.name == name);
    let mut frameworks = BTreeSet::from_iter(namesakes.map(|task| task.framework_id.clone()));
    frameworks.retain(|id| framework.is_none_or(|wanted| wanted == id));
    let (1, Some(framework)) = (frameworks.len(), frameworks.first()) else { return Ok(None) };
    let mut tasks = cluster.tasks(&[("framework_id", framework)]).await?;
    tasks.retain(|task| task.name == name && !task.is_over());
    if tasks.is_empty() {
        return Ok(None);
    }
    Ok(Some(describe(cluster, name, &tasks).await))
}

/// There is at least one task.
pub(super) async fn describe(cluster: &Remote, name: &str, tasks: &[Task]) -> Workload {
    let mut view = WorkloadView::new("task", name, state_of(&tasks[0]));
    for task in tasks {
        let mut instance = InstanceView::new(task.id.clone(), state_of(task));
        instance.task = TaskId::new(task.id.clone()).ok();
        instance.agent = AgentId::new(task.agent_id.clone()).ok();
        if matches!(instance.state, State::Failed | State::Degraded) {
            view.report(Problem::Failing, format!("{}: {}", task.state, task.last_message()));
            view.failed_task.clone_from(&instance.task);
        }
        view.wanted += u32::from(!task.is_over());
        view.ready += u32::from(instance.state == State::Running);
        view.instances.push(instance);
    }
    let framework_id = tasks[0].framework_id.clone();
    Workload { framework: cluster.framework_names().await.of(&framework_id), framework_id, view, scheduler: None }
}

fn state_of(task: &Task) -> State {
    match task.state.parse() {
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
