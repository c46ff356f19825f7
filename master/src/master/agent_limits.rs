//! Limits an agent's resources and unacknowledged operations, so that its report fits in one message. In a cluster with users,
//! each team gets a share of these limits.

use mesos_access::shares::Capacity;
use mesos_protocol::operation::Operation;
use mesos_protocol::resources::{Resource, Resources};

use super::operations::encoded_size;
use crate::operator::Refusal;
use crate::state::TrackedOperation;

const MAX_OPERATIONS: usize = 1024;
/// For the operations together, and again for the resources.
pub(super) const MAX_BYTES: usize = 256 << 10;

fn team_of_resource(resource: &Resource) -> Option<&str> {
    Some(resource.reserved_for()?.top_level())
}

/// The top-level role whose reservations an operation changes.
pub(super) fn team_of(operation: &Operation) -> Option<&str> {
    match operation {
        Operation::Reserve { resources, .. }
        | Operation::Unreserve { resources }
        | Operation::Create { volumes: resources }
        | Operation::Destroy { volumes: resources } => resources.iter().find_map(team_of_resource),
        Operation::GrowVolume { volume, .. } | Operation::ShrinkVolume { volume, .. } => team_of_resource(volume),
        _ => None,
    }
}

/// Checks a change of an agent's resources. With a team, its share applies too.
pub(super) fn check_resources(before: &Resources, after: &Resources, team: Option<&str>) -> Result<(), Refusal> {
    let used = encoded_size(before);
    let size = encoded_size(after);
    if size > MAX_BYTES.max(used) {
        return Err("the agent's reservations and volumes would exceed 256 KiB; remove some".into());
    }
    let Some(team) = team else { return Ok(()) };
    let held = || {
        let own = before.iter().filter(|resource| team_of_resource(resource) == Some(team));
        own.map(|resource| (None::<&str>, encoded_size(resource))).collect()
    };
    let unit = "bytes of this agent's reservations and volumes";
    let capacity = Capacity { unit, limit: MAX_BYTES, used, requested: size.saturating_sub(used) };
    Ok(capacity.check_share(format_args!("role {team}"), held)?)
}

/// Checks that an agent can track another operation. With a team, its share applies too.
pub(super) fn check_operations<'a>(
    tracked: impl Iterator<Item = &'a TrackedOperation> + Clone,
    operation: &Operation,
    team: Option<&str>,
) -> Result<(), Refusal> {
    let count = tracked.clone().count();
    let bytes = tracked.clone().map(|one| one.bytes).sum();
    if count >= MAX_OPERATIONS || bytes > MAX_BYTES {
        let why = format!("the agent has reached {MAX_OPERATIONS} unacknowledged operations, or 256 KiB; retry later");
        return Err(Refusal::new(503, why));
    }
    let Some(team) = team else { return Ok(()) };
    let check = |capacity: Capacity, size: fn(&TrackedOperation) -> usize| {
        let own = tracked.clone().filter(|one| team_of(&one.record.operation) == Some(team));
        let held = || own.map(|one| (one.record.id.as_ref().map(|id| format!("operation {id}")), size(one))).collect();
        capacity.check_share(format_args!("role {team}"), held).map_err(|why| Refusal::new(503, why))
    };
    let unit = "unacknowledged operations on this agent";
    check(Capacity { unit, limit: MAX_OPERATIONS, used: count, requested: 1 }, |_| 1)?;
    let unit = "bytes of unacknowledged operations on this agent";
    check(Capacity { unit, limit: MAX_BYTES, used: bytes, requested: encoded_size(operation) }, |one| one.bytes)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use mesos_protocol::ids::UpdateUuid;
    use mesos_protocol::messages::operations::Record;
    use mesos_protocol::resources::Reservation;
    use mesos_protocol::roles::Role;

    use super::*;
    use crate::state::Stage;

    /// The length of the role's name sets the size.
    fn reserved(role: &str) -> Resource {
        Resource::cpus(1.0).push_reservation(Reservation::dynamic(Role::new(role).unwrap())).unwrap()
    }

    /// Reserves for the team until that is refused. Returns the number of reservations and the refusal.
    fn reserve_all(total: &mut Resources, team: &str) -> (usize, String) {
        let mut count = 0;
        loop {
            let after = total.clone().with(reserved(&format!("{team}/{count:0>200}")));
            if let Err(refusal) = check_resources(total, &after, Some(team)) {
                return (count, refusal.why);
            }
            *total = after;
            count += 1;
        }
    }

    #[test]
    fn team_leaves_capacity_for_reservations() {
        let mut total = Resources::none();
        let (first, why) = reserve_all(&mut total, "eng");
        assert!(why.starts_with("role eng holds"), "{why}");
        let (second, _) = reserve_all(&mut total, "ops");
        assert!(second >= first / 9, "{first}, {second}");
        let smaller = total.filter(|resource| team_of_resource(resource) == Some("eng"));
        assert!(check_resources(&total, &smaller, Some("ops")).is_ok());
    }

    fn track_all(tracked: &mut Vec<TrackedOperation>, role: &str) -> (usize, String) {
        let operation = Operation::Reserve { source: None, resources: reserved(role).into() };
        let before = tracked.len();
        loop {
            if let Err(refusal) = check_operations(tracked.iter(), &operation, team_of(&operation)) {
                return (tracked.len() - before, refusal.why);
            }
            let uuid = UpdateUuid::from_random([0; 16]);
            let record = Record { uuid, framework_id: None, id: None, operation: operation.clone(), error: None };
            let bytes = encoded_size(&record);
            tracked.push(TrackedOperation { record, stage: Stage::Reported, ticket: None, since: Duration::ZERO, bytes });
        }
    }

    #[test]
    fn team_leaves_capacity_for_operations() {
        let mut tracked = Vec::new();
        assert_eq!(["eng/a", "eng/b", "ops"].map(|role| track_all(&mut tracked, role).0), [896, 0, 112]);

        tracked.clear();
        let (_, why) = track_all(&mut tracked, &format!("eng/{}", "x".repeat(240)));
        assert!(why.contains("bytes of unacknowledged operations"), "{why}");
        assert!(track_all(&mut tracked, "ops").0 > 100);
    }
}
