//! A builder for tasks.

use std::time::Duration;

use super::{CommandInfo, KillPolicy, TaskInfo};
use crate::checks::{CheckInfo, HealthCheck};
use crate::container::{ContainerInfo, DiscoveryInfo};
use crate::executor::ExecutorInfo;
use crate::ids::{AgentId, TaskId};
use crate::images::ImageDigest;
use crate::resources::{Resource, ResourceLimits, Resources};
use crate::values::{Blob, Labels, MiB, Ranges, Scalar};

/// A task builder. It becomes a [`TaskInfo`] once an offer is chosen.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "describes a task that has still to be launched"]
pub struct TaskDraft {
    name: Option<String>,
    task_id: Option<TaskId>,
    resources: Resources,
    command: Option<CommandInfo>,
    executor: Option<Box<ExecutorInfo>>,
    container: Option<Box<ContainerInfo>>,
    health_check: Option<Box<HealthCheck>>,
    check: Option<Box<CheckInfo>>,
    kill_policy: Option<KillPolicy>,
    data: Option<Blob>,
    labels: Labels,
    discovery: Option<Box<DiscoveryInfo>>,
    max_completion_time: Option<Duration>,
    limits: ResourceLimits,
}

impl TaskDraft {
    /// A task that runs a command.
    pub fn new(command: CommandInfo) -> TaskDraft {
        TaskDraft {
            name: None,
            task_id: None,
            resources: Resources::none(),
            command: Some(command),
            executor: None,
            container: None,
            health_check: None,
            check: None,
            kill_policy: None,
            data: None,
            labels: Labels::none(),
            discovery: None,
            max_completion_time: None,
            limits: ResourceLimits::none(),
        }
    }

    /// A task that an executor runs.
    pub fn by(executor: ExecutorInfo) -> TaskDraft {
        let mut draft = TaskDraft::new(CommandInfo::shell(""));
        draft.command = None;
        draft.executor = Some(Box::new(executor));
        draft
    }

    /// Sets the name. Default: the task id.
    pub fn name(mut self, name: impl Into<String>) -> TaskDraft {
        self.name = Some(name.into());
        self
    }

    /// Sets the id. By default the driver generates one.
    pub fn id(mut self, task_id: TaskId) -> TaskDraft {
        self.task_id = Some(task_id);
        self
    }

    /// Adds CPUs.
    pub fn cpus(self, cpus: impl Into<Scalar>) -> TaskDraft {
        self.resource(Resource::cpus(cpus))
    }

    /// Adds memory.
    pub fn mem(self, size: MiB) -> TaskDraft {
        self.resource(Resource::mem(size))
    }

    /// Adds disk space.
    pub fn disk(self, size: MiB) -> TaskDraft {
        self.resource(Resource::disk_space(size))
    }

    /// Adds ports.
    pub fn ports(self, ports: Ranges) -> TaskDraft {
        self.resource(Resource::ports(ports))
    }

    /// Adds a resource.
    pub fn resource(mut self, resource: Resource) -> TaskDraft {
        self.resources.add_one(resource);
        self
    }

    /// Replaces all resources.
    pub fn resources(mut self, resources: Resources) -> TaskDraft {
        self.resources = resources;
        self
    }

    /// With one more variable; nothing for a task without a command.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> TaskDraft {
        self.command = self.command.map(|command| command.env(name, value));
        self
    }

    /// Run as this user; nothing for a task without a command.
    pub fn user(mut self, user: impl Into<String>) -> TaskDraft {
        self.command = self.command.map(|command| command.user(user));
        self
    }

    /// In this container.
    pub fn container(mut self, container: ContainerInfo) -> TaskDraft {
        self.container = Some(Box::new(container));
        self
    }

    /// Killed when this check fails too often.
    pub fn health_check(mut self, check: HealthCheck) -> TaskDraft {
        self.health_check = Some(Box::new(check));
        self
    }

    /// Sets a check whose result is only reported.
    pub fn check(mut self, check: CheckInfo) -> TaskDraft {
        self.check = Some(Box::new(check));
        self
    }

    /// Sets the delay between SIGTERM and SIGKILL.
    pub fn kill_grace(mut self, period: Duration) -> TaskDraft {
        self.kill_policy = Some(KillPolicy::grace(period));
        self
    }

    /// Sets opaque data for the executor.
    pub fn data(mut self, data: impl Into<Blob>) -> TaskDraft {
        self.data = Some(data.into());
        self
    }

    /// With one more label.
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> TaskDraft {
        self.labels = self.labels.with(key, value);
        self
    }

    /// Names the workload and the user that `mesos usage` charges for the task.
    pub fn charged_to(mut self, workload: &str, author: Option<&str>) -> TaskDraft {
        self.labels = crate::usage::charged_to(self.labels, workload, author);
        self
    }

    /// Adds the [labels of a group](crate::labels::group) to the task, and to its executor if it has one.
    #[doc(hidden)]
    pub fn group_labels(mut self, labels: &Labels) -> TaskDraft {
        for label in labels {
            self.labels.insert(label.clone());
            if let Some(executor) = &mut self.executor {
                executor.labels.insert(label.clone());
            }
        }
        self
    }

    /// [Pins](ImageDigest::pin) the task's container.
    #[doc(hidden)]
    pub fn pin_image(&mut self, digest: &ImageDigest) {
        if let Some(container) = &mut self.container {
            digest.pin(container);
        }
    }

    /// Sets the service discovery information.
    pub fn discovery(mut self, discovery: DiscoveryInfo) -> TaskDraft {
        self.discovery = Some(Box::new(discovery));
        self
    }

    /// The task is killed if it runs longer than this.
    pub fn max_completion_time(mut self, time: Duration) -> TaskDraft {
        self.max_completion_time = Some(time);
        self
    }

    /// Allowed to use up to these limits of cpus and mem.
    pub fn limits(mut self, limits: ResourceLimits) -> TaskDraft {
        self.limits = limits;
        self
    }

    /// The requested resources.
    pub const fn needs(&self) -> &Resources {
        &self.resources
    }

    /// The id that was chosen for it, if one was.
    pub const fn chosen_id(&self) -> Option<&TaskId> {
        self.task_id.as_ref()
    }

    /// The task on that agent, under the id chosen before, else under this one.
    pub fn on(self, agent_id: AgentId, task_id: TaskId) -> TaskInfo {
        let task_id = self.task_id.unwrap_or(task_id);
        TaskInfo {
            name: self.name.unwrap_or_else(|| task_id.to_string()),
            task_id,
            agent_id,
            resources: self.resources,
            command: self.command,
            executor: self.executor,
            container: self.container,
            health_check: self.health_check,
            check: self.check,
            kill_policy: self.kill_policy,
            data: self.data,
            labels: self.labels,
            discovery: self.discovery,
            max_completion_time: self.max_completion_time,
            limits: self.limits,
        }
    }
}
