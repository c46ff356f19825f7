//! Pure validation of input from agents and frameworks, with human-readable errors.

pub(crate) mod container;
mod executor;
pub(crate) mod operation;

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use mesos_allocator::constraints::{Constraints, PatternLimits};
use mesos_protocol::agent::AgentInfo;
use mesos_protocol::checks::{CheckProbe, HealthProbe};
use mesos_protocol::constraints::OfferConstraints;
use mesos_protocol::container::{ContainerInfo, Secret};
use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::framework::{FrameworkCapability, FrameworkInfo};
use mesos_protocol::ids::{AgentId, FrameworkId};
use mesos_protocol::resources::{Resource, Resources};
use mesos_protocol::roles::Role;
use mesos_protocol::status::TaskState;
use mesos_protocol::task::{CommandInfo, TaskInfo, VariableValue};

use crate::master::Returning;

/// Validates an agent's description.
pub(crate) fn agent(info: &AgentInfo) -> Result<(), String> {
    if info.hostname.is_empty() {
        return Err("the agent has no host name; set --hostname".to_owned());
    }
    if let Some(resource) = info.resources.iter().find(|resource| resource.allocated_to().is_some()) {
        return Err(format!("agent {} offers {resource} that is allocated already", info.hostname));
    }
    match info.resources.has_fractional_gpus() {
        true => Err(format!("agent {} has part of a GPU; gpus are whole numbers", info.hostname)),
        false => Ok(()),
    }
}

/// Validates a reregistration.
pub(crate) fn returning(agent: &Returning) -> Result<(), String> {
    self::agent(&agent.info)?;
    let mut frameworks: BTreeSet<&FrameworkId> = BTreeSet::new();
    for info in &agent.frameworks {
        let id = info.id.as_ref().ok_or_else(|| format!("agent {} names a framework without id", agent.id))?;
        if !frameworks.insert(id) {
            return Err(format!("agent {} names framework {id} twice", agent.id));
        }
        framework(info, &[], true)?;
    }
    for (run, info) in &agent.executors {
        if !frameworks.contains(&run.framework_id) || info.resources.iter().any(|resource| resource.allocated_to().is_none())
        {
            return Err(format!("agent {} reports executor {} without its framework or role", agent.id, run.executor_id));
        }
    }
    let mut tasks = BTreeSet::new();
    for task in &agent.tasks {
        if task.agent_id != agent.id {
            return Err(format!("agent {} names task {} of agent {}", agent.id, task.task_id, task.agent_id));
        }
        if !frameworks.contains(&task.framework_id) {
            return Err(format!("agent {} names task {} and not its framework", agent.id, task.task_id));
        }
        if matches!(task.state, TaskState::Unreachable | TaskState::Unknown) {
            return Err(format!("agent {} says of task {} that it is {}", agent.id, task.task_id, task.state));
        }
        if !tasks.insert((&task.framework_id, &task.task_id)) {
            return Err(format!("agent {} names task {} twice", agent.id, task.task_id));
        }
    }
    Ok(())
}

/// Validates a subscription.
pub(crate) fn framework(info: &FrameworkInfo, suppressed: &[Role], root_submissions: bool) -> Result<(), String> {
    let name = &info.name;
    runs_as(&info.user, root_submissions).map_err(|why| format!("framework {name:?} {why}"))?;
    let roles: BTreeSet<&Role> = info.roles.iter().collect_set();
    if roles.is_empty() && !info.has(FrameworkCapability::MultiRole) {
        return Err(format!(
            "framework {name:?} has no role; give it \"*\", or the capability MULTI_ROLE to name roles later"
        ));
    }
    if roles.len() != info.roles.len() {
        return Err(format!("framework {name:?} names a role twice"));
    }
    if roles.len() > 1 && !info.has(FrameworkCapability::MultiRole) {
        return Err(format!("framework {name:?} has {} roles; more than one takes the capability MULTI_ROLE", roles.len()));
    }
    if let Some(role) = suppressed.iter().chain(info.offer_filters.keys()).find(|role| !roles.contains(role)) {
        return Err(format!("framework {name:?} suppresses or filters role {role}, which is not one of its roles"));
    }
    Ok(())
}

/// Validates the user that a task would run as: its own, or else its framework's.
pub(crate) fn user(task: &TaskInfo, framework: &FrameworkInfo, root_submissions: bool) -> Result<(), String> {
    let own = task.command.as_ref().and_then(|command| command.user.as_deref());
    let runs = runs_as(own.unwrap_or(&framework.user), root_submissions);
    runs.map_err(|why| format!("task {} {why}", task.task_id))
}

/// An empty name is rejected like root: it means the user of the agent, which often is root.
fn runs_as(user: &str, root_submissions: bool) -> Result<(), String> {
    match user {
        "root" if !root_submissions => {
            Err("may not run as root: the master runs with --root_submissions=false; name another user".to_owned())
        }
        "" if !root_submissions => Err("names no user, and so would run as its agent does, which may be root: the master \
                                        runs with --root_submissions=false; name a user"
            .to_owned()),
        _ => Ok(()),
    }
}

/// Which agents a framework wants offers from, compiled by role.
pub(crate) fn constraints(
    info: &FrameworkInfo,
    said: &OfferConstraints,
    limits: PatternLimits,
) -> Result<BTreeMap<Role, Constraints>, String> {
    let name = &info.name;
    if let Some(role) = said.roles.keys().find(|role| !info.roles.contains(role)) {
        return Err(format!("framework {name:?} constrains offers in role {role}, which is not one of its roles"));
    }
    let compiled = said.roles.iter().map(|(role, groups)| {
        let compiled = Constraints::compile(groups, limits);
        compiled
            .map(|constraints| (role.clone(), constraints))
            .map_err(|why| format!("framework {name:?}, role {role}: {why}"))
    });
    compiled.collect()
}

/// One task or a task group, with its executor. Whether the offers suffice is not checked here.
pub(crate) fn launch(
    tasks: &[TaskInfo],
    executor: Option<&ExecutorInfo>,
    is_group: bool,
    framework: &FrameworkInfo,
    on: &AgentId,
    root_submissions: bool,
) -> Result<(), String> {
    if let Some(info) = executor {
        executor::validate(info, framework, root_submissions)?;
        if is_group { executor::group(info, tasks)? } else { executor::single(info, &tasks[0])? }
    }
    for info in tasks {
        user(info, framework, root_submissions)?;
        if info.command.is_none() && executor.is_none_or(|executor| executor.command.is_none()) {
            return Err(format!("task {} has nothing to run; give it a command or a custom executor", info.task_id));
        }
        task(info, on)?;
        crate::task_nodes::check_labels(info, executor)?;
        container::validate(info.container.as_deref(), &format!("task {}", info.task_id), root_submissions)?;
    }
    container::limits(tasks, is_group)
}

fn task(task: &TaskInfo, on: &AgentId) -> Result<(), String> {
    let owner = format!("task {}", task.task_id);
    if task.agent_id != *on {
        return Err(format!("{owner} is meant for agent {}, but the offer is of agent {on}", task.agent_id));
    }
    if let Some(info) = &task.command {
        command(info, task.container.as_deref(), &owner)?;
    }
    if task.resources.is_empty() {
        return Err(format!("{owner} asks for no resources; give it at least cpus and mem"));
    }
    checks(task, &owner)?;
    resources(&task.resources, &owner)
}

fn command(command: &CommandInfo, container: Option<&ContainerInfo>, owner: &str) -> Result<(), String> {
    let has_entry_point = container.is_some_and(|container| container.image.is_some() || container.docker.is_some());
    if command.value.as_deref().is_none_or(str::is_empty) && !has_entry_point {
        return Err(format!("the command of {owner} is empty"));
    }
    if command.environment.iter().any(|variable| variable.name.is_empty()) {
        return Err(format!("{owner} has a variable without a name in its environment"));
    }
    for variable in &command.environment {
        if let VariableValue::Secret(secret) = &variable.value {
            container::secret(secret).map_err(|cause| format!("variable {} of {owner}: {cause}", variable.name))?;
        }
    }
    if command.environment.iter().any(|variable| has_nul(&variable.name) || is_nul(&variable.value)) {
        return Err(format!("{owner} has a NUL character in its environment"));
    }
    Ok(())
}

fn checks(task: &TaskInfo, owner: &str) -> Result<(), String> {
    let check_command = |info: &CommandInfo| command(info, None, &format!("a check of {owner}"));
    // Any other path would become part of the URL's host.
    let check_path = |path: &Option<String>| match path {
        Some(path) if !path.starts_with('/') => Err(format!("the check path {path:?} of {owner} must start with '/'")),
        _ => Ok(()),
    };
    match task.health_check.as_ref().map(|check| &check.probe) {
        Some(HealthProbe::Command(info)) => check_command(info)?,
        Some(HealthProbe::Http { scheme: Some(scheme), .. }) if scheme != "http" && scheme != "https" => {
            return Err(format!("the health check of {owner} has the scheme {scheme:?}; use http or https"));
        }
        Some(HealthProbe::Http { path, .. }) => check_path(path)?,
        Some(HealthProbe::Tcp { .. }) | None => {}
    }
    match task.check.as_ref().map(|check| &check.probe) {
        Some(CheckProbe::Command(info)) => check_command(info),
        Some(CheckProbe::Http { path, .. }) => check_path(path),
        Some(CheckProbe::Tcp { .. }) | None => Ok(()),
    }
}

fn has_nul(text: &str) -> bool {
    text.contains('\0')
}

fn is_nul(value: &VariableValue) -> bool {
    match value {
        VariableValue::Plain(text) => has_nul(text),
        VariableValue::Secret(secret) => matches!(secret, Secret::Value(bytes) if bytes.contains(&0)),
    }
}

fn resources(wanted: &Resources, owner: &str) -> Result<(), String> {
    if wanted.has_fractional_gpus() {
        return Err(format!("{owner} asks for part of a GPU; gpus are whole numbers"));
    }
    if wanted.allocations().len() > 1 {
        return Err(format!("{owner} asks for resources in several roles"));
    }
    let revocable =
        |name: &Resource| wanted.named(name.name()).iter().any(|other| other.is_revocable() != name.is_revocable());
    match wanted.iter().find(|resource| revocable(resource)) {
        Some(mixed) => Err(format!("{owner} asks for {} both revocable and not", mixed.name())),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use mesos_protocol::ids::TaskId;
    use mesos_protocol::task::TaskDraft;
    use mesos_protocol::values::MiB;

    use super::*;

    fn on() -> AgentId {
        AgentId::new("a-S0").unwrap()
    }

    fn placed(draft: TaskDraft) -> TaskInfo {
        draft.on(on(), TaskId::new("t").unwrap())
    }

    fn refused(draft: TaskDraft) -> String {
        task(&placed(draft), &on()).unwrap_err()
    }

    #[test]
    fn a_plain_command_with_resources_is_fine() {
        let fine = placed(TaskInfo::command("true").cpus(0.1).mem(MiB(32)).env("A", "1"));
        assert_eq!(task(&fine, &on()), Ok(()));
        assert!(task(&fine, &AgentId::new("a-S1").unwrap()).unwrap_err().contains("meant for agent a-S0"));
    }

    #[test]
    fn a_task_that_cannot_run_is_refused_with_the_reason() {
        assert!(refused(TaskInfo::command("").cpus(1)).contains("is empty"));
        assert!(refused(TaskInfo::command("true")).contains("asks for no resources"));
        assert!(refused(TaskInfo::command("true").cpus(1).env("", "x")).contains("without a name"));
        assert!(refused(TaskInfo::command("true").cpus(1).env("A", "\0")).contains("NUL"));
        let empty = CommandInfo { value: None, ..CommandInfo::shell("") };
        assert!(refused(TaskDraft::new(empty).cpus(1)).contains("is empty"));
    }

    #[test]
    fn a_framework_has_roles_that_fit() {
        let info = || FrameworkInfo::named("f");
        assert_eq!(framework(&info(), &[], true), Ok(()));
        assert_eq!(framework(&info(), &[Role::any()], true), Ok(()));
        let role = |path| Role::new(path).unwrap();
        assert!(framework(&info(), &[role("a")], true).unwrap_err().contains("not one of its roles"));
        let two = FrameworkInfo { roles: vec![role("a"), role("b")], ..info() };
        assert!(framework(&two, &[], true).unwrap_err().contains("MULTI_ROLE"));
        assert_eq!(framework(&info().roles([role("a"), role("b")]), &[], true), Ok(()));
        assert!(framework(&info().roles([role("a"), role("a")]), &[], true).unwrap_err().contains("twice"));
        assert!(framework(&FrameworkInfo { roles: vec![], ..info() }, &[], true).unwrap_err().contains("MULTI_ROLE"));
        assert_eq!(framework(&info().roles([]), &[], true), Ok(()), "it gets no offers until it has some");
    }

    #[test]
    fn without_root_submissions_nothing_runs_as_root_or_as_the_agent_does() {
        let framework = |user: &str| framework(&FrameworkInfo::named("f").user(user), &[], false);
        assert_eq!(framework("ann"), Ok(()));
        assert!(framework("root").unwrap_err().contains("may not run as root"));
        assert!(framework("").unwrap_err().contains("names no user"));
        let task = |own: Option<&str>, of_framework: &str, root_submissions| {
            let mut task = placed(TaskInfo::command("true").cpus(1));
            task.command.as_mut().unwrap().user = own.map(Into::into);
            user(&task, &FrameworkInfo::named("f").user(of_framework), root_submissions)
        };
        for (own, of_framework) in [(None, "ann"), (Some("ann"), "root"), (Some("ann"), "")] {
            assert_eq!(task(own, of_framework, false), Ok(()), "{own:?} {of_framework}");
        }
        for (own, of_framework) in [(Some("root"), "ann"), (Some(""), "ann"), (None, "root"), (None, "")] {
            assert!(task(own, of_framework, false).is_err(), "{own:?} {of_framework}");
            assert_eq!(task(own, of_framework, true), Ok(()), "{own:?} {of_framework}");
        }
    }
}
