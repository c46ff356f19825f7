//! Who may talk to the nodes of a role, and which tasks may run a framework.

use std::{collections::BTreeSet, time::Duration};

use libprocess::{Node, collections::Collect, identity::JoinToken, time::mins};
use mesos_access::{Approver, Denied, acl::Action, security::Security};
use mesos_protocol::{labels::TaskLabel, messages::task_nodes::Token, roles::Role};

use super::identity::{Identity, OwnPrincipal};
use crate::{
    access::stack_schedulers::{self, AddUserError},
    replicated::Replica,
};

/// The task uses its token at once.
const TOKEN_LIFETIME: Duration = mins(5);

/// Sending to a role's actors and reading their state is like running its tasks and reading their files.
pub(super) fn check(approver: &Approver, role: &Role) -> Result<(), Denied> {
    approver.check(Action::RegisterFrameworks, role.as_str())?;
    approver.check_all_in(Action::AccessSandboxes, Some(role))
}

/// Metrics show no messages and no state, so seeing the role's tasks is enough.
pub(super) fn check_metrics(approver: &Approver, role: &Role) -> Result<(), Denied> {
    approver.check_all_in(Action::ViewTasks, Some(role))
}

/// The principals that may connect to a node. `None` if the cluster restricts none.
pub(super) fn principals(node: &Node, identity: &Identity) -> Option<BTreeSet<String>> {
    let approver = Approver::on(node);
    if !approver.is_enforcing() {
        return None;
    }
    let policy = Security::of(node).policy();
    let users = policy.users.keys().filter(|name| check(&approver.for_principal(Some(name)), &identity.role).is_ok());
    // The scheduler need not be allowed to read sandboxes.
    let may_use_role =
        |name: &&String| approver.for_principal(Some(name)).allows(Action::RegisterFrameworks, identity.role.as_str());
    Some(users.chain(identity.principal.iter().filter(may_use_role)).cloned().collect_set())
}

/// Why a task gets no join token.
#[derive(Debug, thiserror::Error)]
pub(super) enum TokenError {
    #[error("this task may not run a framework; give it the label {}=true", TaskLabel::RunsFramework.key())]
    NoLabel,
    #[error("a member's scheduler must name its Unix user; set `user` in its stack file")]
    NoUnixUser,
    #[error(transparent)]
    AddUser(#[from] AddUserError),
    #[error("this task's principal is not a user; an administrator can run `mesos user add {0} --framework --no-password`")]
    UnknownPrincipal(String),
    #[error("the masters restrict frameworks, and have no users that could name this task; set a join token")]
    NoUsers,
    #[error("the cluster runs with --insecure")]
    Insecure,
    #[error("{principal} cannot be a principal: {cause}; set a join token")]
    InvalidPrincipal { principal: String, cause: Box<dyn std::error::Error + Send + Sync> },
}

/// A join token for the framework that a task runs.
pub(super) async fn token(node: &Node, replica: &Replica, identity: &Identity) -> Result<Token, TokenError> {
    let security = Security::of(node);
    let principal = &match &identity.own_principal {
        None => return Err(TokenError::NoLabel),
        Some(OwnPrincipal::Group(principal)) => principal.clone(),
        Some(OwnPrincipal::Member { scheduler, .. }) if !security.policy().enforced => scheduler.to_string(),
        Some(OwnPrincipal::Member { inherits_user: true, .. }) => return Err(TokenError::NoUnixUser),
        Some(OwnPrincipal::Member { scheduler, .. }) => {
            stack_schedulers::add_user(node, replica, scheduler).await?;
            scheduler.to_string()
        }
    };
    let policy = security.policy();
    if policy.enforced && !policy.users.contains_key(principal) {
        return Err(TokenError::UnknownPrincipal(principal.clone()));
    }
    if !policy.enforced && (security.acls.is_some() || security.authenticate_frameworks || security.requires_users()) {
        return Err(TokenError::NoUsers);
    }
    let key = node.cluster_key().ok_or(TokenError::Insecure)?;
    let token = JoinToken::issue(&key, libprocess::Role::Framework, principal, TOKEN_LIFETIME, None);
    let token = token.map_err(|cause| TokenError::InvalidPrincipal { principal: principal.clone(), cause: cause.into() })?;
    tracing::info!(target: "audit", principal, task = identity.name, agent = %identity.agent, "issuing a join token to a task");
    Ok(Token(token.to_string()))
}
