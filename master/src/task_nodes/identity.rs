//! Derives the identity of a node from the master's own records of its task or executor.

use std::net::SocketAddr;

use libprocess::{identity::tasks::TaskClaims, wire::address::escape};
use mesos_access::role_of;
use mesos_protocol::{
    executor::ExecutorInfo,
    ids::TaskId,
    labels::{FrameworkLabel, TaskLabel, group},
    messages::{
        schedulers::{self, StackScheduler},
        task_nodes::{Origin, scheduler_group},
    },
    roles::Role,
    task::TaskInfo,
    values::Labels,
};

use crate::view::{FrameworkView, List, View};

/// Limits the stable names that a node's own name adds.
const MAX_NAME_PARTS: usize = 4;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Identity {
    pub(super) claims: TaskClaims,
    pub(super) role: Role,
    /// The framework's.
    pub(super) principal: Option<String>,
    /// The name in listings.
    pub(super) name: String,
    /// All stable names that select the node.
    pub(super) names: Vec<String>,
    /// What the node's own name is appended to: `GROUP`, `GROUP.SERVICE`, or else the executor's id.
    pub(super) prefix: String,
    pub(super) agent: SocketAddr,
    pub(super) hostname: String,
    pub(super) scheduler: Option<SocketAddr>,
    /// The principal under which the task may run a framework.
    pub(super) own_principal: Option<OwnPrincipal>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum OwnPrincipal {
    /// An administrator decides its rights.
    Group(String),
    Member {
        scheduler: StackScheduler,
        /// The task names no Unix user. Its author may have no right to that of its framework.
        inherits_user: bool,
    },
}

impl Identity {
    /// `None` unless `origin` is an executor, or an active command task with a group, on a registered agent.
    ///
    /// `known_role` saves the search for the role of an executor that has no resources of its own.
    pub(super) fn of(origin: &Origin, view: &View, known_role: Option<&Role>) -> Option<Identity> {
        let agent = view.agents.get(&origin.agent_id)?;
        let framework = view.frameworks.get(&origin.framework_id).filter(|framework| !framework.is_completed())?;
        let identity = |role: &Role, group: &str, name: &str| Identity {
            claims: TaskClaims { group: group_id(framework, role, group), reaches: vec![scheduler_group(&framework.id)] },
            role: role.clone(),
            principal: framework.info.principal.clone(),
            name: name.to_owned(),
            names: vec![name.to_owned()],
            prefix: name.to_owned(),
            agent: agent.address.node,
            hostname: agent.info.hostname.clone(),
            scheduler: framework.address.as_ref().map(|address| address.node),
            own_principal: None,
        };
        let from_labels = |role: &Role, labels: &Labels, name: &str, user: Option<&String>| {
            let service = labels.get(TaskLabel::Group.key())?;
            let mut identity = identity(role, group_of(service), name);
            identity.prefix = service.to_owned();
            identity.names.extend([group_of(service), service, origin.executor_id.as_str()].map(str::to_owned));
            let reached = group::reached(labels).take(group::MAX_REACHED);
            identity.claims.reaches.extend(reached.map(|other| group_id(framework, role, group_of(other))));
            identity.own_principal = match labels.get(TaskLabel::RunsFramework.key()) {
                _ if is_restricted(framework) => None,
                Some("true") => Some(OwnPrincipal::Group(format!("task/{role}/{}", group_of(service)))),
                Some(schedulers::MEMBER) => Some(OwnPrincipal::Member {
                    scheduler: StackScheduler {
                        role: role.clone(),
                        stack: group_of(service).to_owned(),
                        user: user.unwrap_or(&framework.info.user).clone(),
                    },
                    inherits_user: user.is_none(),
                }),
                _ => None,
            };
            Some(identity)
        };

        let usage = view.usage_on(&origin.agent_id);
        if let Some(executor) = usage.get(&framework.id).and_then(|usage| usage.executors.get(&origin.executor_id)) {
            let role = match role_of(&executor.resources, &framework.info).or(known_role) {
                Some(role) => role,
                None => role_of_tasks(origin, framework)?,
            };
            let user = executor.command.as_ref().and_then(|command| command.user.as_ref());
            if let Some(identity) = from_labels(role, &executor.labels, origin.executor_id.as_str(), user) {
                return Some(identity);
            }
            // A label cannot have a space, so no task can join this group.
            let mut identity = identity(role, &format!("executors of {}", framework.id), origin.executor_id.as_str());
            identity.names.push(framework.info.name.clone());
            return Some(identity);
        }

        let task = framework.task(List::Active, &TaskId::new(origin.executor_id.as_str()).ok()?)?;
        if task.state.is_terminal() || task.agent_id != origin.agent_id {
            return None;
        }
        from_labels(role_of(&task.resources, &framework.info)?, &task.labels, &task.name, task.user.as_ref())
    }

    /// Adds the name that a node has within its container. In the group `shop`, `0.web` adds `shop.0` and `shop.0.web`.
    pub(super) fn named(mut self, own_name: Option<&str>) -> Identity {
        let Some(own_name) = own_name else { return self };
        self.name = self.prefix.clone();
        for part in own_name.splitn(MAX_NAME_PARTS, '.') {
            self.name = format!("{}.{part}", self.name);
            // Each request of a node repeats its name.
            if !self.names.contains(&self.name) {
                self.names.push(self.name.clone());
            }
        }
        self
    }
}

fn role_of_tasks<'a>(origin: &Origin, framework: &'a FrameworkView) -> Option<&'a Role> {
    let mut running = framework.list(List::Active).filter(|task| !task.state.is_terminal());
    let task =
        running.find(|task| task.executor_id.as_ref() == Some(&origin.executor_id) && task.agent_id == origin.agent_id)?;
    role_of(&task.resources, &framework.info)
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

/// Refuses the labels of a launch that would give no identity.
pub(crate) fn check_labels(task: &TaskInfo, executor: Option<&ExecutorInfo>) -> Result<(), String> {
    group::check(&task.labels).map_err(|why| format!("the labels of task {}: {why}", task.task_id))?;
    let Some(executor) = executor else { return Ok(()) };
    group::check(&executor.labels).map_err(|why| format!("the labels of executor {}: {why}", executor.executor_id))?;
    let own = group::select(&task.labels);
    if own.is_empty() || own == group::select(&executor.labels) {
        return Ok(());
    }
    Err(format!(
        "task {} has the labels {own}, but a task is in the group of its executor; give executor {} the same labels",
        task.task_id, executor.executor_id
    ))
}
