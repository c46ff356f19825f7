//! The senders of typed messages to a framework. See [`Handle::serve`](crate::Handle::serve).

use libprocess::{Node, Pid, Role, Sender};
use mesos_access::{
    Approver, Caller,
    acl::Action,
    security::{Security, awaits_policy},
};
use mesos_protocol::ids::{AgentId, ExecutorId};

use crate::Descriptor;

/// The authenticated origin of a typed message.
#[derive(Debug)]
#[non_exhaustive]
pub struct Origin {
    /// The sending actor, if an actor has sent the message.
    pub pid: Option<Pid>,
    /// Set if the certificate is of one of the framework's executors. A command task's executor has the task's id.
    pub executor: Option<(AgentId, ExecutorId)>,
    /// The sender's rights. An executor has those of an anonymous caller.
    pub approver: Approver,
}

/// Why a message is dropped.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{0}")]
    Unauthenticated(String),
    #[error("this node has not received the access policy yet")]
    NoPolicyYet,
    #[error("an agent may not send messages to a framework")]
    Agent,
    #[error("in a cluster without users, it needs a join token with the role operator")]
    NotOperator,
    #[error("{0}")]
    Denied(mesos_access::Denied),
}

impl Origin {
    /// Admits the framework's own tasks, and the callers that may write to its routes.
    pub(crate) fn admit(node: &Node, descriptor: &Descriptor, sender: Sender) -> Result<Origin, Refusal> {
        let principal = Security::of(node).authenticate(&sender, None).map_err(Refusal::Unauthenticated)?;
        let caller = Caller::of_sender(&sender, principal.as_deref());
        let approver = Approver::on(node).for_caller(&caller);
        match sender.role {
            // The node accepts no connection from another framework's tasks.
            Role::Executor => {}
            _ if caller.holds_key() => {}
            _ if awaits_policy(node) => return Err(Refusal::NoPolicyYet),
            Role::Agent => return Err(Refusal::Agent),
            Role::Framework if !approver.is_under_policy() => {
                return Err(Refusal::NotOperator);
            }
            _ if descriptor.authorises_requests && approver.user().is_some_and(|user| user.grant_count() > 0) => {}
            _ => approver.check_all(Action::Administer).map_err(Refusal::Denied)?,
        }
        Ok(Origin { executor: sender.executor.as_deref().and_then(executor_in), pid: sender.pid, approver })
    }
}

/// The holder of a task certificate is `AGENT/FRAMEWORK/EXECUTOR`.
fn executor_in(holder: &str) -> Option<(AgentId, ExecutorId)> {
    let mut ids = holder.split('/');
    Some((AgentId::new(ids.next()?).ok()?, ExecutorId::new(ids.nth(1)?).ok()?))
}
