//! The grant `deployer`, with which a caller deploys a role's stacks without being a member.

use mesos_driver::access::{Action, Approver, Caller};
use mesos_framework::prelude::*;

use crate::{
    deployment::Deployment,
    revision::{Revision, Spec},
    service::Service,
    stack::Options,
};

/// The caller's rights for creating a revision and for switching to one.
pub(super) fn rights(call: &Call<'_>) -> Approver {
    call.approver.while_deploying()
}

/// Refuses a revision that would give up data, or run code with more rights than its deployer has.
pub(super) fn check(call: &Call<'_>, stack: &Deployment, next: &Revision, set: &Options) -> Result<(), ApiError> {
    let Err(denied) = call.approver.check_workload(&stack.workload()) else { return Ok(()) };
    let refuse = |name: &str, why: &str| {
        Err(ApiError::new(403, format!("services.{name}: {why}, so a member of the role has to deploy this; {denied}")))
    };
    for (name, spec) in &next.services {
        if spec.service.scheduler || spec.service.framework {
            return refuse(name, "a framework has more rights than a deployer");
        }
    }
    for (name, service) in &stack.services {
        if let Some(why) = loss_of_data(stack, service, next, set) {
            return refuse(name, why);
        }
    }
    Ok(())
}

fn loss_of_data(stack: &Deployment, service: &Service, next: &Revision, set: &Options) -> Option<&'static str> {
    let name = &service.spec.name;
    // A service that an earlier revision has omitted is already stopped, or about to be.
    let is_in_use = stack.revisions.get(&stack.state.revision).is_some_and(|current| current.services.contains_key(name));
    // A deployer may take back a new service that has never worked.
    let has_succeeded = stack.revisions.values().any(|one| one.record.has_succeeded && one.services.contains_key(name));
    let mut with_volume = service.replicas.all().values().filter(|replica| replica.may_have_data());
    if !with_volume.any(|replica| has_succeeded || !replica.is_new) {
        return None;
    }
    let Some(spec) = next.services.get(name) else {
        return is_in_use.then_some("the revision omits a service with data");
    };
    let count = stack.count_after(name, next, set);
    let lowest = |spec: &Spec, count: u32| spec.service.autoscale.as_ref().map_or(count, |autoscale| autoscale.min.get());
    if count < service.state.count || lowest(spec, count) < lowest(&service.spec, service.state.count) {
        return Some("the revision removes instances with data");
    }
    (kept_backups(spec) < kept_backups(&service.spec)).then_some("the revision keeps fewer backups")
}

pub(super) fn kept_backups(spec: &Spec) -> u32 {
    match spec.service.backup.as_ref().map(|backup| backup.keep.get()) {
        None | Some(0) => u32::MAX,
        Some(count) => count,
    }
}

/// Whether a version's tasks are from a deploy of the caller that has not succeeded, so that their last output says why.
pub(super) fn is_own_failed_deploy(call: &Call<'_>, stack: &Deployment, version: u64) -> bool {
    let Some(Revision { record, .. }) = stack.revisions.get(&version) else { return false };
    let caller = Caller::of(call.request);
    let is_author = caller.name().is_some() && record.author.as_deref() == caller.name();
    // The ACLs apply to a deployer as they do to a member.
    let identity = &stack.state.identity;
    let may_read = rights(call).allows_in(Action::AccessSandboxes, Some(&identity.role), &identity.user);
    is_author && !record.has_succeeded && may_read
}
