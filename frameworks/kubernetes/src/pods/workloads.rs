//! Pods in the form that all frameworks share.

use mesos_framework::{
    prelude::*,
    workloads::{InstanceView, Problem, State, WorkloadView},
};

use super::Entry;
use crate::{
    Kubernetes,
    bridge::is_visible,
    record::{ContainerRecord, Record, TaskResult},
};

pub(crate) fn describe(bridge: &Kubernetes, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    let mut workloads = Vec::new();
    for (key, Entry { pod, progress }) in &bridge.pods {
        let record = bridge.records.get(key);
        let is_ours = record.is_some() || bridge.nodes.get(&pod.spec.node_name).is_some();
        if !is_ours || !bridge.namespaces.get(&pod.metadata.namespace).is_some_and(|mapping| is_visible(mapping, call)) {
            continue;
        }
        let mut view =
            WorkloadView::new("pod", &format!("{}/{}", pod.metadata.namespace, pod.metadata.name), State::Waiting);
        view.name.clone_from(&pod.metadata.name);
        view.wanted = pod.spec.containers.len() as u32;
        let obstacle = progress.problem.as_ref().map(|problem| problem.message.as_str());
        if let Some(record) = record {
            add_containers(&mut view, record, pod.spec.init_containers.len(), step);
        } else if progress.is_rejected {
            view.state = State::Failed;
            view.report(Problem::Failing, obstacle.unwrap_or("it will not be launched"));
        } else {
            view.report_wait(obstacle.or(step.why_waiting(key)));
        }
        if pod.metadata.deletion_grace_period_seconds.is_some() {
            view.state = State::Stopping;
            view.problem = None;
        }
        workloads.push(view);
    }
    workloads
}

fn add_containers(view: &mut WorkloadView, record: &Record, init_containers: usize, step: &Step) {
    if let Some(failure) = &record.failure {
        view.report(Problem::Failing, &failure.message);
    }
    for (position, container) in record.containers.iter().enumerate() {
        let state = state_of(container);
        if matches!(state, State::Degraded | State::Failed) {
            let end = container.report.current.as_ref().and_then(|run| run.end.as_ref());
            let cause = end.map_or("it has ended", |end| end.message.as_str());
            view.report(Problem::Failing, format!("container {}: {cause}", container.name));
            view.failed_task = Some(container.task.clone());
        }
        let mut instance = InstanceView::new(format!("{}/{}", view.id, container.name), state);
        instance.task = Some(container.task.clone());
        instance.agent = step.task(&container.task).map(|task| task.agent.clone());
        view.instances.push(instance);
        view.ready += u32::from(position >= init_containers && state == State::Running);
    }
    view.state = match view.problem {
        Some(_) if record.has_ended() => State::Failed,
        None if record.has_ended() => State::Succeeded,
        Some(_) => State::Degraded,
        None if view.ready > 0 => State::Running,
        None => State::Deploying,
    };
}

fn state_of(container: &ContainerRecord) -> State {
    match (container.result, &container.report.current) {
        (Some(TaskResult::Succeeded), _) => State::Succeeded,
        (Some(_), _) => State::Failed,
        (None, Some(run)) if run.end.is_some() => State::Degraded,
        (None, Some(run)) if run.started_at.is_some() => State::Running,
        (None, _) => State::Deploying,
    }
}
