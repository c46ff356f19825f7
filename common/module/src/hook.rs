//! Hooks see each task before it starts, on the master or on the agent. They refuse it, or change its labels and
//! environment.

use std::{collections::BTreeMap, fmt, sync::Arc};

use libprocess::prelude::*;
use mesos_protocol::{container::ImageSource, framework::FrameworkInfo, task::TaskInfo};

/// Asks about one task. The daemon asks again if the module fails before it replies.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.module.hook", version = 1)]
#[non_exhaustive]
pub struct Request {
    /// The task, with the changes of the hooks before this one.
    pub task: Arc<Task>,
    /// The changes to make, or the reason for a refusal. A refusal also ends the other tasks of a group.
    pub reply: Reply<Result<Changes, String>>,
}

/// A task that is about to start. It lacks the values of secrets, and the opaque `data` of the task and its executor.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Task {
    /// The task, with its executor unless it is a plain command.
    pub info: TaskInfo,
    /// The task's framework.
    pub framework: FrameworkInfo,
}

impl Task {
    /// The names of all images that the task and its executor use, also as volumes.
    pub fn images(&self) -> Vec<&str> {
        let of_executor = self.info.executor.as_ref().and_then(|executor| executor.container.as_deref());
        let mut names = Vec::new();
        for container in self.info.container.as_deref().into_iter().chain(of_executor) {
            names.extend(container.docker.as_ref().map(|docker| docker.image.as_str()));
            let of_volumes = container.volumes.iter().filter_map(|volume| volume.image.as_ref());
            for image in container.image.iter().chain(of_volumes) {
                let (ImageSource::Docker { name, .. } | ImageSource::Appc { name, .. }) = &image.source;
                names.push(name);
            }
        }
        names
    }
}

/// What a hook changes in a task. Changing a label that starts with `mesos.` fails the task.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[must_use]
pub struct Changes {
    /// `None` removes the label or variable.
    pub(crate) labels: BTreeMap<String, Option<String>>,
    pub(crate) variables: BTreeMap<String, Option<String>>,
}

impl Changes {
    /// Accepts the task as it is.
    pub fn new() -> Changes {
        Changes::default()
    }

    /// Sets a label, in place of all that have this key.
    pub fn label(mut self, key: impl Into<String>, value: impl Into<String>) -> Changes {
        self.labels.insert(key.into(), Some(value.into()));
        self
    }

    /// Removes the labels that have this key.
    pub fn remove_label(mut self, key: impl Into<String>) -> Changes {
        self.labels.insert(key.into(), None);
        self
    }

    /// Sets a variable of the task's command. For a task without one, as in a batch job, it sets the executor's.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Changes {
        self.variables.insert(name.into(), Some(value.into()));
        self
    }

    /// Removes a variable of that command.
    pub fn remove_env(mut self, name: impl Into<String>) -> Changes {
        self.variables.insert(name.into(), None);
        self
    }
}

/// Omits the values of variables, because mailbox views and traces print messages.
impl fmt::Debug for Changes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Changes").field("labels", &self.labels).field("variables", &self.variables.keys()).finish()
    }
}
