//! Lifts the memory limit of a task whose `mem` no user has chosen.
//!
//! The defaults are small, so that many tasks fit on an agent. A task without a limit may use free memory, and the kernel
//! kills it before a task that is within its request.

use mesos_protocol::{
    container::ContainerKind,
    framework::FrameworkInfo,
    labels::{FrameworkLabel, TaskLabel},
    resources::Name,
    task::TaskInfo,
    values::Scalar,
};

pub(super) fn lift_default_limit(task: &mut TaskInfo, framework: &FrameworkInfo) {
    // Lent memory is not free: its owners may want it back.
    let borrows = task.resources.revocable().scalar(&Name::MEM).is_some();
    if may_have_default_mem(task, framework) && !borrows && task.limits.get(&Name::MEM).is_none() {
        task.limits.set(&Name::MEM, Scalar::MAX);
    }
}

fn may_have_default_mem(task: &TaskInfo, framework: &FrameworkInfo) -> bool {
    // A command task without memory would have only what the agent adds for its executor.
    let names_none = task.executor.is_none() && task.resources.scalar(&Name::MEM).is_none();
    if names_none || task.labels.get(TaskLabel::DefaultMem.key()) == Some("true") {
        return true;
    }
    // Schedulers are upgraded after the agents. Until then their tasks run as before, when only Docker limited them.
    let has = |label: FrameworkLabel| framework.labels.get(label.key()).is_some();
    let container = task.container.as_ref().or(task.executor.as_ref().and_then(|executor| executor.container.as_ref()));
    let is_docker = container.is_some_and(|container| container.kind == ContainerKind::Docker);
    has(FrameworkLabel::Kind) && !has(FrameworkLabel::MarksDefaultMem) && !is_docker
}

#[cfg(test)]
mod tests {
    use mesos_protocol::{
        container::ContainerInfo,
        ids::{AgentId, TaskId},
        resources::ResourceLimits,
        task::TaskDraft,
        values::MiB,
    };

    use super::*;

    fn limit(draft: TaskDraft, framework: &FrameworkInfo) -> Option<Scalar> {
        let mut task = draft.mem(MiB(128)).on(AgentId::new("a").unwrap(), TaskId::new("t").unwrap());
        lift_default_limit(&mut task, framework);
        task.limits.get(&Name::MEM)
    }

    #[test]
    fn only_a_default_is_lifted() {
        let framework = FrameworkInfo::named("f");
        let marked = || TaskInfo::command("true").label(TaskLabel::DefaultMem.key(), "true");
        assert_eq!(limit(TaskInfo::command("true"), &framework), None);
        assert_eq!(limit(marked(), &framework), Some(Scalar::MAX));
        let limits = ResourceLimits::none().with(Name::MEM, 256);
        assert_eq!(limit(marked().limits(limits), &framework), Some(Scalar::whole(256)));

        let mut without_mem = TaskInfo::command("true").cpus(1).on(AgentId::new("a").unwrap(), TaskId::new("t").unwrap());
        lift_default_limit(&mut without_mem, &framework);
        assert_eq!(without_mem.limits.get(&Name::MEM), Some(Scalar::MAX));
    }

    #[test]
    fn tasks_of_a_scheduler_of_the_last_release_run_as_before() {
        let released = FrameworkInfo::named("f").label(FrameworkLabel::Kind.key(), "f");
        let in_docker = TaskInfo::command("true").container(ContainerInfo::new(ContainerKind::Docker));
        assert_eq!(limit(TaskInfo::command("true"), &released), Some(Scalar::MAX));
        assert_eq!(limit(in_docker, &released), None);
        let upgraded = released.label(FrameworkLabel::MarksDefaultMem.key(), "true");
        assert_eq!(limit(TaskInfo::command("true"), &upgraded), None);
    }
}
