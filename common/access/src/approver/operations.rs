//! Decisions on reservations and volumes.

use mesos_protocol::{
    operation::Operation,
    resources::{Reservation, Resource},
};

use super::{Approver, Denied};
use crate::acl::Action;

impl Approver {
    /// Checks an operation on reservations or volumes. Launches are checked per task.
    pub fn check_operation(&self, operation: &Operation) -> Result<(), Denied> {
        let in_role = |action, one: &Resource| self.check(action, one.reserved_for().map_or("*", |role| role.as_str()));
        let release = |held: &Reservation| {
            self.check_owner_in(Action::UnreserveResources, Some(&held.role), held.principal.as_deref())
        };
        match operation {
            Operation::Launch { .. } | Operation::LaunchGroup { .. } => Ok(()),
            Operation::Reserve { source: None, resources } => {
                resources.iter().try_for_each(|one| in_role(Action::ReserveResources, one))
            }
            Operation::Reserve { source: Some(source), resources } => {
                let mut pairs = source.iter().flat_map(|from| resources.iter().map(move |to| (from, to)));
                pairs.try_for_each(|(from, to)| {
                    let (from, to) = (from.reservations(), to.reservations());
                    let kept = from.iter().zip(to).take_while(|(old, new)| old == new).count();
                    from[kept..].iter().try_for_each(release)?;
                    to[kept..].iter().try_for_each(|new| self.check(Action::ReserveResources, new.role.as_str()))
                })
            }
            Operation::Unreserve { resources } => resources.iter().filter_map(Resource::reservation).try_for_each(release),
            Operation::Create { volumes } => volumes.iter().try_for_each(|one| in_role(Action::CreateVolumes, one)),
            Operation::Destroy { volumes } => volumes.iter().try_for_each(|one| {
                let creator = one.disk().and_then(|disk| disk.persistence.as_ref()?.principal.as_deref());
                self.check_owner_in(Action::DestroyVolumes, one.reserved_for(), creator)
            }),
            Operation::GrowVolume { volume, .. } | Operation::ShrinkVolume { volume, .. } => {
                in_role(Action::ResizeVolumes, volume)
            }
            // There are no resource providers, so validation refuses these for everyone.
            Operation::CreateDisk { .. } | Operation::DestroyDisk { .. } => Ok(()),
        }
    }
}
