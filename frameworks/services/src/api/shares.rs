//! Keeps one team from using up the scheduler's stacks or stored state.

use mesos_driver::access::Capacity;
use mesos_framework::prelude::*;

use crate::{Services, deployment::Deployment, storage};

const MAX_STACKS: usize = 2000;
/// An estimate of what is stored for an instance and its task.
pub(super) const INSTANCE_BYTES: usize = 2048;

/// The stacks of a role's team, each with its name if the caller may see it.
fn stacks_of<'a>(
    services: &'a Services,
    call: &Call<'_>,
    role: &Role,
    size: impl Fn(&Deployment) -> usize,
) -> Vec<(Option<&'a str>, usize)> {
    let stacks = services.stacks.values().filter(|stack| stack.state.identity.role.top_level() == role.top_level());
    stacks.map(|stack| (call.approver.sees_workload(&stack.workload()).then_some(stack.name()), size(stack))).collect()
}

/// Checks that a role may have one more stack.
pub(super) fn check_new_stack(services: &Services, call: &Call<'_>, role: &Role) -> Result<(), ApiError> {
    if services.stacks.len() >= MAX_STACKS {
        return Err(ApiError::new(507, format!("there are {MAX_STACKS} stacks already; remove one")));
    }
    if call.approver.serves_all_roles() {
        return Ok(());
    }
    let stacks = Capacity { unit: "stacks", limit: MAX_STACKS, used: services.stacks.len(), requested: 1 };
    let checked = stacks.check_share(format_args!("role {}", role.top_level()), || stacks_of(services, call, role, |_| 1));
    checked.map_err(|why| ApiError::new(507, why))
}

/// Checks that a role may store `bytes` more.
pub(super) fn check_bytes(
    services: &Services,
    call: &Call<'_>,
    role: &Role,
    bytes: usize,
    step: &Step,
) -> Result<(), ApiError> {
    let size = |stack: &Deployment| {
        let revisions = stack.revisions.keys().map(|number| storage::revision(stack.name(), number));
        let states = stack.services.values().map(|service| storage::service(&service.spec.group()));
        let references = stack.revisions.keys().map(|number| storage::upload_references(stack.name(), *number));
        let keys = revisions.chain(references).chain(states).chain([storage::stack(stack.name())]);
        let replicas = stack.services.values().map(|service| service.replicas.stored_size(step));
        keys.map(|key| step.stored_size(&key)).chain(replicas).sum()
    };
    step.check_share(call.approver, role, bytes, || stacks_of(services, call, role, size))?;
    step.check_capacity(bytes)
}
