//! Derives the identity of a node from the master's own records of its task or executor.

use std::net::SocketAddr;

use libprocess::{identity::tasks::TaskClaims, wire::address::escape};
use mesos_access::role_of;
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::TaskId,
    labels::{FrameworkLabel, TaskLabel},
    messages::task_nodes::{Origin, scheduler_group},
    roles::Role,
    task::TaskInfo,
    values::Labels,
};

use crate::view::{FrameworkView, List, View};

const MAX_NAME_BYTES: usize = 200;
const MAX_REACHED_GROUPS: usize = 32;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Identity {
    pub(super) claims: TaskClaims,
    pub(super) role: Role,
    /// The framework's.
    pub(super) principal: Option<String>,
    /// The task's name, or the executor's id.
    pub(super) name: String,
    /// All stable names that select the node.
    pub(super) names: Vec<String>,
    pub(super) agent: SocketAddr,
    pub(super) hostname: String,
    pub(super) scheduler: Option<SocketAddr>,
    /// The principal under which the task may run a framework.
    pub(super) own_principal: Option<String>,
}

impl Identity {
    /// `None` unless `origin` is a custom executor, or an active task with a group, on a registered agent.
    pub(super) fn of(origin: &Origin, view: &View) -> Option<Identity> {
        let agent = view.agents.get(&origin.agent_id)?;
        let framework = view.frameworks.get(&origin.framework_id).filter(|framework| !framework.is_completed())?;
        let identity = |role: &Role, group: &str, name: &str| Identity {
            claims: TaskClaims { group: group_id(framework, role, group), reaches: vec![scheduler_group(&framework.id)] },
            role: role.clone(),
            principal: framework.info.principal.clone(),
            name: name.to_owned(),
            names: vec![name.to_owned()],
            agent: agent.address.node,
            hostname: agent.info.hostname.clone(),
            scheduler: framework.address.as_ref().map(|address| address.node),
            own_principal: None,
        };

        let usage = view.usage_on(&origin.agent_id);
        if let Some(executor) = usage.get(&framework.id).and_then(|usage| usage.executors.get(&origin.executor_id)) {
            // A label cannot have a space, so no task can join this group.
            let group = format!("executors of {}", framework.id);
            let mut identity = identity(role_of(&executor.resources, &framework.info)?, &group, origin.executor_id.as_str());
            identity.names.push(framework.info.name.clone());
            return Some(identity);
        }

        let task = framework.task(List::Active, &TaskId::new(origin.executor_id.as_str()).ok()?)?;
        if task.state.is_terminal() || task.agent_id != origin.agent_id {
            return None;
        }
        let service = task.labels.get(TaskLabel::Group.key())?;
        let role = role_of(&task.resources, &framework.info)?;
        let mut identity = identity(role, group_of(service), &task.name);
        identity.names.extend([group_of(service), service, task.task_id.as_str()].map(str::to_owned));
        let reached = reached(&task.labels).take(MAX_REACHED_GROUPS);
        identity.claims.reaches.extend(reached.map(|other| group_id(framework, role, group_of(other))));
        if task.labels.get(TaskLabel::RunsFramework.key()) == Some("true") && !is_restricted(framework) {
            identity.own_principal = Some(format!("task/{role}/{}", group_of(service)));
        }
        Some(identity)
    }
}

/// The name of a group in certificates. A restricted local user has no principal that would keep its groups apart.
fn group_id(framework: &FrameworkView, role: &Role, name: &str) -> String {
    let principal = framework.info.principal.as_deref().unwrap_or_default();
    let local_user = if is_restricted(framework) { &framework.info.user } else { "" };
    // The lengths keep the parts apart, whatever they contain.
    [principal, local_user, role.as_str(), name].map(|part| format!("{}:{}", part.len(), escape(part))).join("/")
}

fn is_restricted(framework: &FrameworkView) -> bool {
    framework.info.labels.iter().any(|label| label.key == FrameworkLabel::RestrictedUser.key())
}

fn group_of(service: &str) -> &str {
    service.split_once('.').map_or(service, |(group, _)| group)
}

fn reached(labels: &Labels) -> impl Iterator<Item = &str> {
    labels.get(TaskLabel::Reaches.key()).into_iter().flat_map(|list| list.split(',')).map(str::trim)
}

/// Refuses the labels of a launch that would give no identity.
pub(crate) fn check_labels(task: &TaskInfo, executor: Option<&ExecutorInfo>) -> Result<(), String> {
    let keys = [TaskLabel::Group, TaskLabel::Reaches, TaskLabel::RunsFramework].map(TaskLabel::key);
    let Some(label) = task.labels.iter().find(|label| keys.contains(&label.key.as_str())) else { return Ok(()) };
    let refuse = |why: String| Err(format!("task {} has the label {}, but {why}", task.task_id, label.key));
    if executor.is_some() {
        return refuse("only a command task can join a group; remove the label or the executor".to_owned());
    }
    let Some(service) = task.labels.get(TaskLabel::Group.key()) else {
        return refuse(format!("names no group; set {} to a name", TaskLabel::Group.key()));
    };
    if reached(&task.labels).count() > MAX_REACHED_GROUPS {
        return refuse(format!("a task can reach at most {MAX_REACHED_GROUPS} other groups"));
    }
    let is_name = |name: &str| {
        name.len() <= MAX_NAME_BYTES
            && name.starts_with(|c: char| c.is_ascii_alphanumeric())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    match reached(&task.labels).chain([service]).find(|name| !is_name(name)) {
        Some(name) => refuse(format!(
            "\"{name:.60}\" is not the name of a group; use up to {MAX_NAME_BYTES} letters, digits and inner characters from -_."
        )),
        None => Ok(()),
    }
}
