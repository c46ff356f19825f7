//! The Thermos executor: runs one task of Aurora, which consists of named processes.
//!
//! A scheduler checks a [`Description`], and launches the [`task`] for an [`Assignment`]. The actor in `executor.rs` starts
//! the processes as `plan.rs` decides, with a child actor for each run. A [`Host`] runs them: as processes on an agent, and
//! as scripts in the simulator.

mod announce;
mod description;
mod executor;
mod health;
mod host;
mod log_file;
mod plan;
mod run;
mod stopping;
mod template;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use libprocess::{Exit, Node};
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind},
    executor::ExecutorInfo,
    ids::ExecutorId,
    labels::{ExecutorLabel, THERMOS_EXECUTOR},
    task::{CommandInfo, TaskDraft},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

pub(crate) use self::host::Processes;
pub use self::{
    description::Description,
    host::{Host, Logs, Method},
};
use crate::{driver, kill_policy::SHUTDOWN_RESERVE};

/// One instance of a job, on the agent that will run it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Assignment {
    /// The [`Description`], as the client sent it in `executorConfig.data`.
    pub data: String,
    /// The value of `{{mesos.instance}}`.
    pub instance: u32,
    /// The value of `{{thermos.task_id}}`, and the executor's id.
    pub task_id: String,
    /// The value of `{{mesos.hostname}}`.
    pub hostname: String,
    /// At least those of [`Description::port_names`]. A port named `health` turns the HTTP health check on.
    pub ports: BTreeMap<String, u16>,
}

/// The task's `data`, in JSON.
#[derive(Debug, Serialize, Deserialize)]
enum Data {
    V1(Assignment),
}

/// Describes the task of an assignment. The caller adds the task's id and resources; the executor needs none of its own.
///
/// `command` has the user, the environment and the URIs to fetch. Its command line is not used.
pub fn task(assignment: &Assignment, command: CommandInfo, container: Option<ContainerInfo>) -> Result<TaskDraft, String> {
    if container.as_ref().is_some_and(|container| container.kind == ContainerKind::Docker) {
        return Err("the Thermos executor cannot use the container type DOCKER; use MESOS with a Docker image".into());
    }
    let mut assignment = assignment.clone();
    Description::parse(&assignment.data)?.add_port_aliases(&mut assignment.ports);
    let shutdown_time = Description::bind(&assignment, command.user.as_deref().unwrap_or_default())?.shutdown_time();
    let id = ExecutorId::new(&assignment.task_id).map_err(|error| error.to_string())?;
    // Only an agent that lacks this executor runs the command.
    let value = Some("echo 'this agent has no Thermos executor; upgrade it to 0.3.0' >&2; exit 1".to_owned());
    let mut executor = ExecutorInfo {
        name: Some("Thermos".into()),
        command: Some(CommandInfo { shell: true, value, ..command }),
        container: container.map(Box::new),
        shutdown_grace_period: Some(shutdown_time + SHUTDOWN_RESERVE),
        ..ExecutorInfo::new(id)
    };
    executor.labels = executor.labels.with(ExecutorLabel::BuiltIn.key(), THERMOS_EXECUTOR);
    let data = serde_json::to_vec(&Data::V1(assignment)).map_err(|error| error.to_string())?;
    Ok(TaskDraft::by(executor).data(data).kill_grace(shutdown_time))
}

/// Runs the Thermos executor on a node that reaches the agent, with the `environment` that the agent has set.
pub async fn run(node: &Node, environment: Vec<(String, String)>, host: Box<dyn Host>) -> Exit {
    let host = Arc::new(Mutex::new(Some(host)));
    driver::run::<executor::ThermosExecutor>(node, environment.clone(), |driver| (driver, environment, host)).await
}
