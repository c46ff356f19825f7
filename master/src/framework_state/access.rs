//! Who may use a namespace. A framework's state tells it what to run, so writing it is as good as launching tasks.

use libprocess::{Node, Role, Sender};
use mesos_access::Caller;
use mesos_access::balancers;
use mesos_http::acl::{Action, Approver};
use mesos_http::security::Security;
use mesos_protocol::messages::schedulers::StackScheduler;
use mesos_protocol::messages::state::{Request, StateError};

use super::owners::{Client, only_reads_or_deletes};

pub(super) fn namespace(request: &Request) -> Option<&str> {
    match request {
        Request::Get { namespace, .. }
        | Request::List { namespace, .. }
        | Request::Commit { namespace, .. }
        | Request::Acquire { namespace, .. }
        | Request::Release { namespace, .. } => Some(namespace),
        _ => None,
    }
}

/// Applies `--authenticate_frameworks`, the policy and the ACLs. `owner` is set if a stack's scheduler owns the namespace.
pub(super) fn check(
    node: &Node,
    sender: &Sender,
    proof: Option<&str>,
    namespace: &str,
    owner: Option<&StackScheduler>,
    request: &Request,
) -> Result<Client, StateError> {
    let security = Security::of(node);
    let checked = security.authenticate(sender, proof).and_then(|principal| {
        if principal.is_none() && security.authenticate_frameworks {
            return Err("the master requires frameworks to authenticate; set --credential".to_owned());
        }
        let approver = Approver::on(node).for_caller(&Caller::of_sender(sender, principal.as_deref()));
        let is_shared_by_balancers = sender.role == Role::Operator && namespace == balancers::NAMESPACE;
        if is_shared_by_balancers && crate::access::balancers::authorize(&approver).is_ok() {
            return Ok(Client::Balancer);
        }
        approver.check(Action::AccessFrameworkState, namespace).map_err(|denied| denied.to_string())?;
        if let Some(scheduler) = principal.as_deref().and_then(StackScheduler::of_principal)
            && scheduler.namespace() != namespace
        {
            return Err(format!("this stack's scheduler has the namespace {:?}; remove --namespace", scheduler.namespace()));
        }
        match request {
            // A scheduler writes under its lease.
            Request::Commit { writes, token: None, .. } if sender.role == Role::Operator && only_reads_or_deletes(request) => {
                let first = writes.first().map(|write| &write.key);
                tracing::info!(target: "audit", principal, namespace, writes = writes.len(), ?first, "a request to delete framework state");
            }
            Request::Commit { writes, .. } => {
                tracing::debug!(target: "audit", principal, namespace, writes = writes.len(), "framework state commit");
            }
            _ => {}
        }
        let could_run = |owner| approver.check_scheduler(owner).is_ok();
        Ok(match client(sender, &approver) {
            Client::Member(name) | Client::Owner(name) if sender.role == Role::Operator && owner.is_some_and(could_run) => {
                Client::Teammate(name)
            }
            client => client,
        })
    });
    checked.map_err(StateError::Invalid)
}

fn client(sender: &Sender, approver: &Approver) -> Client {
    let is_confined = approver.user().is_some_and(|user| !user.is_administrator());
    match sender.principal().map(str::to_owned) {
        Some(name) if !approver.serves_all_roles() => Client::Member(name),
        Some(name) if is_confined || sender.role == Role::Framework => Client::Owner(name),
        _ if sender.role == Role::Operator => Client::Operator,
        _ => Client::Unconfined,
    }
}
