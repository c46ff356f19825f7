//! Keeps enrolled agents and frameworks to their own identity.

use libprocess::prelude::*;
use mesos_protocol::ids::AgentId;
use mesos_protocol::messages::master_scheduler::ToMaster;

/// The id of an enrolled agent ends with the id of its key, so the binding needs no stored state. An agent that registered
/// under another key keeps its id with a token whose principal is that id.
pub(super) fn check_agent(sender: &Sender, id: &AgentId) -> Result<(), String> {
    let (Some(principal), Some(key)) = (sender.principal(), sender.key_id()) else { return Ok(()) };
    if id.as_str().ends_with(key) || id.as_str() == principal {
        return Ok(());
    }
    Err(format!(
        "the agent id {id} was not issued to this node; to keep it, use a token with --principal {id}, or else remove meta/ \
         from the work directory to join as a new agent"
    ))
}

/// Gives an enrolled framework the principal of its certificate.
pub(super) fn bind_framework(sender: &Sender, message: &mut ToMaster) -> Result<(), String> {
    let Some(principal) = sender.principal().filter(|_| sender.role == Role::Framework) else { return Ok(()) };
    let (ToMaster::Subscribe { info, .. }
    | ToMaster::SubscribeConstrained { info, .. }
    | ToMaster::UpdateFramework { info, .. }) = message
    else {
        return Ok(());
    };
    match info.principal.get_or_insert_with(|| principal.to_owned()) {
        claimed if claimed == principal => Ok(()),
        claimed => Err(format!("the framework names the principal {claimed:?}, but its join token is for {principal:?}")),
    }
}
