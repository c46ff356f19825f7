//! Derives executors and the contents of their containers from tasks.

use std::time::Duration;

use libprocess::time::secs;
use mesos_containerizer::{ContainerSpec, ExecutorProgram};
use mesos_protocol::{
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    ids::{ContainerId, FrameworkId},
    resources::{Name, ResourceLimits, Resources},
    task::{CommandInfo, TaskInfo},
    values::Scalar,
};

use crate::state::State;

/// Added to a task's kill grace period, so that its executor can report the kill during a shutdown.
const SHUTDOWN_RESERVE: Duration = secs(2);

/// The executor of a command task. Tools parse its name, which is the same as in Mesos.
pub(super) fn command_executor(
    framework_id: &FrameworkId,
    task: &TaskInfo,
    shutdown_grace_period: Duration,
) -> ExecutorInfo {
    let shorten =
        |text: &str| if text.len() > 15 { format!("{}...", &text[..text.floor_char_boundary(12)]) } else { text.to_owned() };
    let shown = match &task.command {
        Some(CommandInfo { value: Some(line), shell: true, .. }) => format!("sh -c '{}'", shorten(line)),
        Some(CommandInfo { value: Some(program), arguments, .. }) => {
            format!("[{}]", shorten(&format!("{program}, {}", arguments.join(", "))))
        }
        Some(CommandInfo { shell: false, .. }) => "NO EXECUTABLE".to_owned(),
        _ => "NO COMMAND".to_owned(),
    };
    let kill_grace = task.kill_policy.and_then(|policy| policy.grace_period);
    ExecutorInfo {
        framework_id: Some(framework_id.clone()),
        command: task.command.clone(),
        container: task.container.clone(),
        resources: ContainerSpec::command_executor_resources(),
        name: Some(format!("Command Executor (Task: {}) (Command: {shown})", task.task_id)),
        source: Some(task.task_id.to_string()),
        labels: task.labels.clone(),
        discovery: task.discovery.clone(),
        shutdown_grace_period: Some(
            kill_grace.map_or(shutdown_grace_period, |grace| grace.saturating_add(SHUTDOWN_RESERVE)),
        ),
        ..ExecutorInfo::new(task.executor_id())
    }
}

/// The command that decides a task's user: its custom executor's, or else its own.
pub(super) fn command_of(task: &TaskInfo) -> Option<&CommandInfo> {
    task.executor.as_ref().and_then(|executor| executor.command.as_ref()).or(task.command.as_ref())
}

/// The user to switch to: the command's, or else the framework's.
pub(super) fn user(switch: bool, command: Option<&CommandInfo>, framework: &FrameworkInfo) -> Option<String> {
    let own = command.and_then(|command| command.user.clone());
    own.or_else(|| Some(framework.user.clone())).filter(|user| switch && !user.is_empty())
}

/// The resources and limits of an executor with its tasks. A task without a limit counts with its request.
pub(super) fn totals<'a>(executor: &ExecutorInfo, tasks: impl Iterator<Item = &'a TaskInfo>) -> (Resources, ResourceLimits) {
    let tasks: Vec<_> = tasks.collect();
    let (mut resources, mut limits) = (executor.resources.clone(), ResourceLimits::none());
    tasks.iter().for_each(|task| resources.add(&task.resources));
    for name in [Name::CPUS, Name::MEM] {
        if tasks.iter().any(|task| task.limits.get(&name).is_some()) {
            let parts = tasks.iter().filter_map(|task| task.limits.get(&name).or(task.resources.scalar(&name)));
            limits.set(&name, parts.chain(executor.resources.scalar(&name)).fold(Scalar::ZERO, |sum, part| sum + part));
        }
    }
    (resources, limits)
}

pub(super) fn of_container(state: &State, container_id: &ContainerId) -> Option<ContainerSpec> {
    let (framework_id, executor_id) = state.containers.get(container_id)?;
    let framework = state.frameworks.get(framework_id)?;
    let executor = framework.executors.get(executor_id)?;
    let mut spec = ContainerSpec::default();
    let info = executor.info_with_secrets();
    match (&executor.run, executor.labelled_program(), info.command.clone()) {
        (None, _, command) => spec.command = command,
        (Some(_), Some(program), command) => (spec.executor, spec.command) = (program, command),
        (Some(_), None, Some(command)) => spec.executor = ExecutorProgram::Custom(command),
        (Some(_), None, None) => spec.executor = ExecutorProgram::Default,
    }
    spec.uris = executor.info.command.as_ref().map(|command| command.uris.clone()).unwrap_or_default();
    spec.container = info.container.as_deref().cloned();
    spec.principal.clone_from(&framework.info.principal);
    // Aurora gives discovery information to all its tasks, also to those of cron jobs.
    spec.is_service = spec.executor != ExecutorProgram::Thermos
        && framework.tasks_in(executor_id).any(|entry| entry.info.discovery.is_some());
    (spec.resources, spec.limits) = totals(&executor.info, framework.tasks_in(executor_id).map(|entry| &*entry.info));
    Some(spec)
}

#[cfg(test)]
mod tests {

    use mesos_protocol::ids::{AgentId, TaskId};

    use super::*;

    fn task(command: &str) -> TaskInfo {
        let draft = TaskInfo::command(command).cpus(1).kill_grace(secs(9));
        draft.on(AgentId::new("a").unwrap(), TaskId::new("t").unwrap())
    }

    #[test]
    fn a_command_gets_an_executor_of_its_own_name() {
        let framework_id = FrameworkId::new("c-0001").unwrap();
        let executor = command_executor(&framework_id, &task("echo hello world"), secs(5));
        assert_eq!(executor.name.unwrap(), "Command Executor (Task: t) (Command: sh -c 'echo hello w...')");
        assert_eq!((executor.executor_id.as_str(), executor.source.as_deref()), ("t", Some("t")));
        assert_eq!(executor.resources.to_string(), "cpus:0.1; mem:32");
        assert_eq!(executor.shutdown_grace_period, Some(secs(11)));
    }

    #[test]
    fn a_task_runs_as_its_own_user_else_as_its_frameworks() {
        let framework = FrameworkInfo::named("f").user("www");
        let mut own = task("true");
        assert_eq!(user(true, command_of(&own), &framework).as_deref(), Some("www"));
        own.command = own.command.map(|command| command.user("db"));
        assert_eq!(user(true, command_of(&own), &framework).as_deref(), Some("db"));
        assert_eq!(user(false, command_of(&own), &framework), None);
        assert_eq!(user(true, None, &FrameworkInfo::named("f")), None);
    }

    #[test]
    fn names_match_mesos() {
        let entry_point = CommandInfo { value: None, shell: false, ..CommandInfo::shell("") };
        for (command, shown) in [
            (CommandInfo::shell("sleep 123456789"), "sh -c 'sleep 123456789'"),
            (CommandInfo::program("ls", ["-l"]), "[ls, ls, -l]"),
            (entry_point, "NO EXECUTABLE"),
        ] {
            let task = TaskInfo { command: Some(command), ..task("") };
            let executor = command_executor(&FrameworkId::new("f").unwrap(), &task, secs(5));
            assert_eq!(executor.name.unwrap(), format!("Command Executor (Task: t) (Command: {shown})"));
        }
    }

    #[test]
    fn limits_add_up() {
        let executor = command_executor(&FrameworkId::new("f").unwrap(), &task(""), secs(5));
        let limited = |cpus: Scalar| TaskInfo { limits: ResourceLimits::none().with(Name::CPUS, cpus), ..task("") };
        let (resources, limits) = totals(&executor, [task(""), limited(Scalar::whole(3))].iter());
        assert_eq!(resources.to_string(), "cpus:2.1; mem:32");
        assert_eq!(limits, ResourceLimits::none().with(Name::CPUS, 4.1));
        assert_eq!(totals(&executor, [task(""), limited(Scalar::MAX)].iter()).1.get(&Name::CPUS), Some(Scalar::MAX));
    }
}
