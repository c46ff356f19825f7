//! What decides who may use an executor's sandbox and containers.

use mesos_access::{
    acl::{executor_user, is_batch_executor},
    privilege, role_of,
};
use mesos_protocol::{executor::ExecutorInfo, framework::FrameworkInfo, roles::Role, task::TaskInfo};

/// Collected from an executor and from every task that it was given.
#[derive(Clone, Debug)]
pub(crate) struct Ownership {
    /// The user that the executor or its framework names. Its containers may run as others.
    pub(crate) user: String,
    /// The first container option that needs root.
    pub(crate) privilege: Option<&'static str>,
    /// The sandbox is only for the members who may run as `user`.
    pub(crate) is_batch: bool,
    roles: Vec<Role>,
}

impl Ownership {
    pub(crate) fn new(executor: &ExecutorInfo, framework: &FrameworkInfo) -> Ownership {
        Ownership {
            user: executor_user(executor, framework).to_owned(),
            privilege: executor.container.as_deref().and_then(privilege),
            is_batch: is_batch_executor(executor),
            roles: Vec::from_iter(executor.resources.iter().find_map(|resource| resource.allocated_to()).cloned()),
        }
    }

    pub(crate) fn add_task(&mut self, task: &TaskInfo, framework: &FrameworkInfo) {
        self.privilege = self.privilege.or_else(|| task.container.as_deref().and_then(privilege));
        if let Some(role) = role_of(&task.resources, framework).filter(|role| !self.roles.contains(role)) {
            self.roles.push(role.clone());
        }
    }

    /// An executor with tasks of several roles belongs to none of them.
    pub(crate) fn role(&self) -> Option<&Role> {
        self.roles.first().filter(|_| self.roles.len() == 1)
    }
}
