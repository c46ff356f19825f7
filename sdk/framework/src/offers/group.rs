//! Launches a task group on the resources of one match.

use mesos_driver::placement::{Available, Needs};
use mesos_protocol::{
    executor::{ExecutorInfo, ExecutorKind},
    offer::Offer,
    resources::Resources,
    task::TaskInfo,
};

use super::Placement;

/// Tasks that start together under one executor. [`on_placed_group`](crate::Framework::on_placed_group) returns it.
#[derive(Debug)]
#[non_exhaustive]
pub struct TaskGroup {
    /// The library makes it a default executor, and gives it the resources that the tasks leave, including the ports.
    /// To add tasks to a running executor, repeat [its resources](Self::executor_resources), and leave none.
    pub executor: ExecutorInfo,
    /// Each task with its part of the demand's resources.
    pub tasks: Vec<(TaskInfo, Needs)>,
}

impl TaskGroup {
    /// Each task needs its own id, such as one from [`Step::new_id`](crate::Step::new_id), and the placement's agent.
    pub fn new(executor: ExecutorInfo, tasks: Vec<(TaskInfo, Needs)>) -> TaskGroup {
        TaskGroup { executor, tasks }
    }

    /// The resources that a new executor gets from a placement, with their reservations.
    pub fn executor_resources(&self, placement: &Placement) -> Resources {
        let mut available = Available::from(placement.resources.clone());
        for (_, needs) in &self.tasks {
            let _ = available.take(needs, 0);
        }
        available.resources().clone()
    }

    /// A task that needs more than is left gets no resources, so the master refuses the group and names that task.
    pub(super) fn divide(self, resources: Resources, offer: &Offer) -> (ExecutorInfo, Vec<TaskInfo>) {
        let mut available = Available::from(resources);
        let mut tasks = Vec::new();
        for (task, needs) in self.tasks {
            let resources = available.take(&needs, 0).map(|matched| matched.resources).unwrap_or_default();
            tasks.push(TaskInfo { resources, ..task });
        }
        let executor = ExecutorInfo {
            kind: Some(ExecutorKind::Default),
            framework_id: Some(offer.framework_id.clone()),
            resources: self.executor.resources + available.resources(),
            ..self.executor
        };
        (executor, tasks)
    }
}
