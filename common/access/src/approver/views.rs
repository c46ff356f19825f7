//! What listings show to a caller.

use mesos_protocol::{
    executor::ExecutorInfo,
    framework::FrameworkInfo,
    operation::Operation,
    resources::{Resource, Resources},
    roles::Role,
    task::Task,
};

use super::{Approver, Denied, Query};
use crate::{
    acl::{Action, Object, executor_user},
    role_of,
};

impl Approver {
    /// Whether listings need no filtering for this caller.
    pub fn sees_everything(&self) -> bool {
        let views = [Action::ViewFrameworks, Action::ViewTasks, Action::ViewExecutors, Action::ViewRoles];
        views.into_iter().all(|action| self.allows_all(action))
    }

    /// Whether listings show this framework. A member sees those that use one of its roles.
    pub fn sees_framework(&self, framework: &FrameworkInfo) -> bool {
        let mut roles = std::iter::once(None).chain(framework.roles.iter().map(Some));
        roles.any(|role| self.allows_in(Action::ViewFrameworks, role, &framework.user))
    }

    /// Whether listings show this task.
    pub fn sees_task(&self, task: &Task, framework: &FrameworkInfo) -> bool {
        let user = task.user.as_deref().unwrap_or(&framework.user);
        self.allows_in(Action::ViewTasks, role_of(&task.resources, framework), user) && self.sees_framework(framework)
    }

    /// Whether listings show this executor.
    pub fn sees_executor(&self, executor: &ExecutorInfo, framework: &FrameworkInfo) -> bool {
        let (role, user) = (role_of(&executor.resources, framework), executor_user(executor, framework));
        self.allows_in(Action::ViewExecutors, role, user) && self.sees_framework(framework)
    }

    /// Checks that the caller may run as a batch job's Unix user. The policy asks that of a member who reads the job's output or
    /// variables, or kills its tasks. ACLs have their own rules for these.
    pub fn check_batch_user(&self, role: Option<&Role>, user: &str) -> Result<(), Denied> {
        let query = Query::new(Action::RunTasks, role, Object::One(user));
        if self.policy_allows(query) {
            return Ok(());
        }
        self.decide(query).map_err(|denied| Denied(format!("a batch job belongs to its Unix user, and {denied}")))
    }

    /// Whether listings show this role.
    pub fn sees_role(&self, role: &Role) -> bool {
        self.allows(Action::ViewRoles, role.as_str())
    }

    /// The resources with those of hidden roles shown as unreserved, so that totals stay correct.
    pub fn visible_resources(&self, resources: &Resources) -> Resources {
        resources.map(|one| {
            let hides_allocation = one.allocated_to().is_some_and(|role| !role.is_any() && !self.sees_role(role));
            let one = if hides_allocation { one.unallocated() } else { one };
            match one.reservations().iter().all(|reservation| self.sees_role(&reservation.role)) {
                true => one,
                false => one.without_disk().unreserved(),
            }
        })
    }

    /// Whether listings show an operation, which they do if they show all roles that it touches.
    pub fn sees_operation(&self, operation: &Operation) -> bool {
        let sees = |one: &Resource| one.reservations().iter().all(|reservation| self.sees_role(&reservation.role));
        match operation {
            Operation::Reserve { source, resources } => source.iter().flatten().chain(resources).all(sees),
            Operation::Unreserve { resources: all }
            | Operation::Create { volumes: all }
            | Operation::Destroy { volumes: all } => all.iter().all(sees),
            Operation::GrowVolume { volume, .. } | Operation::ShrinkVolume { volume, .. } => sees(volume),
            _ => self.sees_everything(),
        }
    }
}
