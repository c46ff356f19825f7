//! Which nodes belong to the service.

use std::sync::Arc;

use libprocess::prelude::*;
use mesos_access::{Approver, Caller, security::Security};

/// The group of the actors `backend`. The name keeps two services apart if their nodes meet.
pub(crate) fn group(service: &str) -> String {
    format!("events/{service}")
}

/// Follows the masters' access policy, and keeps untrusted nodes out of the gossip, where they could pose as back ends.
pub(crate) async fn join(node: &Node, masters: &str) -> Result<(), Exit> {
    mesos_driver::join(node, mesos_driver::Flags::of_master(masters)).await?;
    let (security, approver) = (Security::of(node), Approver::on(node));
    node.restrict_cluster(move |sender| is_trusted_by(&security, &approver, sender));
    Ok(())
}

/// Whether a node holds the cluster key, or is a framework that the policy lets act for all roles.
pub(crate) fn is_trusted(node: &Node, sender: &Sender) -> bool {
    is_trusted_by(&Security::of(node), &Approver::on(node), sender)
}

fn is_trusted_by(security: &Arc<Security>, approver: &Approver, sender: &Sender) -> bool {
    let caller = Caller::of_sender(sender, sender.principal());
    let is_known = || security.has_policy() && security.authenticate(sender, None).is_ok();
    caller.holds_key() || sender.role == Role::Framework && is_known() && approver.for_caller(&caller).serves_all_roles()
}
