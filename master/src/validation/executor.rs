//! Rules for custom executors, default executors and task groups.

use std::collections::BTreeSet;

use mesos_protocol::container::{ContainerInfo, ContainerKind};
use mesos_protocol::executor::{ExecutorInfo, ExecutorKind};
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::resources::Name;
use mesos_protocol::task::TaskInfo;

const GROUP_TASKS_MAX: usize = 256;

fn is_docker(container: Option<&ContainerInfo>) -> bool {
    container.is_some_and(|container| container.kind == ContainerKind::Docker)
}

pub(super) fn validate(executor: &ExecutorInfo, framework: &FrameworkInfo, root_submissions: bool) -> Result<(), String> {
    let (owner, container) = (format!("executor {}", executor.executor_id), executor.container.as_deref());
    if executor.framework_id != framework.id {
        return Err(format!("{owner} has the id of another framework; leave framework_id out"));
    }
    match (executor.kind, &executor.command) {
        (Some(ExecutorKind::Default), Some(_)) => {
            return Err(format!("{owner} has the type DEFAULT, which takes no command"));
        }
        (Some(ExecutorKind::Default), None) if container.is_some_and(|container| container.image.is_some()) => {
            return Err(format!("{owner} has the type DEFAULT, which takes no image; set images on the tasks"));
        }
        (Some(ExecutorKind::Default), None) => {}
        (_, Some(command)) => super::command(command, container, &owner)?,
        (_, None) => return Err(format!("{owner} needs a command, or the type DEFAULT")),
    }
    super::container::validate(container, &owner, root_submissions)?;
    let user = executor.command.as_ref().and_then(|command| command.user.as_ref()).unwrap_or(&framework.user);
    super::runs_as(user, root_submissions).map_err(|why| format!("{owner} {why}"))?;
    super::resources(&executor.resources, &owner)
}

/// A task outside a group.
pub(super) fn single(executor: &ExecutorInfo, task: &TaskInfo) -> Result<(), String> {
    if executor.kind == Some(ExecutorKind::Default) {
        return Err(format!("task {} uses the default executor, which needs LAUNCH_GROUP", task.task_id));
    }
    if task.command.is_some() {
        return Err(format!("task {} has both a command and an executor; give it one of them", task.task_id));
    }
    Ok(())
}

pub(super) fn group(executor: &ExecutorInfo, tasks: &[TaskInfo]) -> Result<(), String> {
    let id = &executor.executor_id;
    let has = |name: Name, least: f64| executor.resources.scalar(&name).is_some_and(|amount| amount.as_f64() >= least);
    if tasks.len() > GROUP_TASKS_MAX {
        return Err(format!("the task group has {} tasks, and the limit is {GROUP_TASKS_MAX}", tasks.len()));
    }
    if executor.kind.is_none() {
        return Err(format!("executor {id} of a task group needs the type DEFAULT or CUSTOM"));
    }
    if !has(Name::CPUS, 0.01) || !has(Name::MEM, 32.0) {
        return Err(format!("executor {id} of a task group needs at least 0.01 cpus and 32 MB of mem"));
    }
    if is_docker(executor.container.as_deref()) || tasks.iter().any(|task| is_docker(task.container.as_deref())) {
        return Err("a task group cannot use the container type DOCKER; use MESOS with a Docker image".to_owned());
    }
    let (mut ids, mut total) = (BTreeSet::new(), executor.resources.clone());
    for task in tasks {
        if !ids.insert(&task.task_id) {
            return Err(format!("task {} appears twice in its group", task.task_id));
        }
        if task.executor.as_deref().is_some_and(|own| own != executor) {
            return Err(format!("the executor of task {} differs from its group's; leave it out", task.task_id));
        }
        total.add(&task.resources);
    }
    super::resources(&total, "the task group")
}
