//! How clients find a framework's leading scheduler, and the identity of a scheduler that a stack runs.

use std::{fmt, net::SocketAddr};

use serde::{Deserialize, Serialize};

use crate::{ids::FrameworkId, roles::Role};

/// The leader's route. `GET ?name=` returns a [`Location`].
pub const ROUTE: &str = "/master/scheduler";

/// `GET ?name=` lists the `namespaces` that a framework's name can stand for, among those that the caller may repair.
pub const NAMESPACES_ROUTE: &str = "/master/scheduler/namespaces";

/// `POST {"namespace"}` frees the empty namespace of a removed framework, and removes the user of its [`StackScheduler`].
pub const FORGET_ROUTE: &str = "/master/scheduler/forget";

/// The variable with the stack's name, in the tasks of a service that has `scheduler: true`.
pub const STACK_VARIABLE: &str = "MESOS_SCHEDULER_STACK";

/// The value of the label `mesos.group.framework` on those tasks.
pub const MEMBER: &str = "member";

const PREFIX: &str = "stack/";
/// Stands for the role `*`, which a principal cannot contain. No role starts with a dash.
const ANY_ROLE: &str = "-";

/// A framework's leading scheduler.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Location {
    /// The framework's id.
    pub id: FrameworkId,
    /// The scheduler's node.
    pub address: SocketAddr,
    /// The actor that runs the framework.
    pub actor: String,
    /// The principal that the framework has subscribed with.
    pub principal: Option<String>,
}

/// A scheduler with the rights of a member of its stack's role, for its own Unix user. `Display` gives its principal.
///
/// The Unix user is part of the principal, because members who may run as different users must not share a scheduler's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StackScheduler {
    /// The stack's role.
    pub role: Role,
    /// The stack's name, which is also that of the framework.
    pub stack: String,
    /// The Unix user of the scheduler and of its tasks.
    pub user: String,
}

impl StackScheduler {
    /// `None` for any other principal.
    pub fn of_principal(principal: &str) -> Option<StackScheduler> {
        let (role, rest) = principal.strip_prefix(PREFIX)?.rsplit_once('/')?;
        let (stack, user) = rest.split_once('+')?;
        let role = Role::new(if role == ANY_ROLE { "*" } else { role }).ok()?;
        let scheduler = StackScheduler { role, stack: stack.to_owned(), user: user.to_owned() };
        (scheduler.to_string() == principal).then_some(scheduler)
    }

    /// The only namespace in the masters' state store that it may use.
    pub fn namespace(&self) -> String {
        format!("{}:{}", self.role, self.stack)
    }
}

/// The role and the stack in a [`StackScheduler::namespace`].
pub fn split_namespace(namespace: &str) -> Option<(&str, &str)> {
    namespace.rsplit_once(':')
}

impl fmt::Display for StackScheduler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let role = if self.role.is_any() { ANY_ROLE } else { self.role.as_str() };
        write!(f, "{PREFIX}{role}/{}+{}", self.stack, self.user)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mutations::mutate_text;

    #[test]
    fn principal_has_one_spelling() {
        mutate_text(&["stack/eng/ml/tune+web", "stack/-/tune+root"], |text| {
            let Some(scheduler) = StackScheduler::of_principal(text) else { return false };
            assert_eq!(scheduler.to_string(), text);
            true
        });
    }

    #[test]
    fn principal_names_its_scheduler() {
        for role in ["*", "eng", "eng/a+b"] {
            let scheduler = StackScheduler { role: Role::new(role).unwrap(), stack: "tune".into(), user: "a.b@c".into() };
            assert_eq!(StackScheduler::of_principal(&scheduler.to_string()), Some(scheduler));
        }
        assert_eq!(StackScheduler::of_principal("task/eng/tune+web"), None);
    }
}
