//! Reservations and persistent volumes. An instance reserves all its resources, labelled with its id.

use std::{collections::BTreeMap, error::Error};

use mesos_driver::placement::{Available, Constraint, Location, Placed};
use mesos_protocol::{
    container::Volume,
    prelude::*,
    resources::{DiskInfo, DiskSourceKind, Name, Reservation},
    values::Labels,
};
use serde_json::json;

use super::{
    AppActor,
    instance::{self, Instance, Task},
    placement::{Claim, needs},
};
use crate::{
    model::{
        App,
        container::{DiskKind, Persistent},
        uuid,
    },
    scheduler::offers::Slot,
};

const FRAMEWORK_LABEL: &str = "marathon_framework_id";
const INSTANCE_LABEL: &str = "marathon_task_id";

fn label<'a>(resource: &'a Resource, key: &str) -> Option<&'a str> {
    resource.reservation()?.labels.get(key)
}

/// The labels of the reservation that an instance's resources belong to, if any.
pub(super) fn labels(resources: &Resources) -> Labels {
    resources.iter().find_map(Resource::reservation).map_or_else(Labels::none, |reservation| reservation.labels.clone())
}

/// This framework's reservations in an offer, by instance.
pub(crate) fn reservations(slot: &Slot) -> BTreeMap<String, Resources> {
    let mut found = BTreeMap::<String, Resources>::new();
    for resource in slot.available.resources() {
        if label(resource, FRAMEWORK_LABEL) == Some(slot.offer().framework_id.as_str())
            && let Some(instance) = label(resource, INSTANCE_LABEL)
        {
            found.entry(instance.to_owned()).or_default().add_one(resource.clone());
        }
    }
    found
}

/// Operations that destroy the volumes of a reservation and undo it.
pub(crate) fn release(mut resources: Resources) -> Vec<Operation> {
    let volumes = resources.persistent_volumes();
    let mut operations = Vec::from_iter((!volumes.is_empty()).then_some(Operation::Destroy { volumes }));
    if operations.iter().all(|destroy| resources.apply(destroy).is_ok()) {
        operations.push(Operation::Unreserve { resources });
    }
    operations
}

/// Takes a stopped instance's reservation, if all of it is on offer.
pub(super) fn reclaim(app: &App, instance: &Instance, slot: &mut Slot) -> Option<Claim> {
    let resources =
        slot.available.resources().filter(|resource| label(resource, INSTANCE_LABEL) == Some(instance.id.as_str()));
    let reservation =
        instance.reservation.clone().filter(|kept| kept.volumes.len() == resources.persistent_volumes().len())?;
    let host_ports: Vec<u16> = instance.tasks.iter().flat_map(Task::host_ports).collect();
    Available::from(resources.clone()).take(&needs(app, &host_ports).reservation(labels(&resources)), 0).ok()?;
    slot.available.take_exactly(&resources);
    Some(Claim {
        instance: instance.id.clone(),
        resources,
        host_ports,
        reservation: Some(reservation),
        operations: Vec::new(),
    })
}

impl AppActor {
    /// Adds the volumes to a claim, with the operations that reserve it and create them.
    pub(super) fn reserve(&self, claim: &mut Claim, available: &mut Available, offer: &Offer) -> Result<(), Box<dyn Error>> {
        let principal = self.shared.config.mesos_authentication_principal.as_deref();
        let labels = Labels::none().with(FRAMEWORK_LABEL, offer.framework_id.as_str()).with(INSTANCE_LABEL, &claim.instance);
        let reservation =
            Reservation { principal: principal.map(Into::into), ..Reservation::dynamic(offer.role.clone()).labels(labels) };
        claim.resources = claim.resources.push_reservation(&reservation)?;
        let (mut resources, mut volumes, mut ids) = (claim.resources.clone(), Resources::none(), Vec::new());
        for (path, wanted) in self.rules.persistent_volumes() {
            let disk =
                available.resources().iter().filter_map(|disk| fitting_part(disk, wanted)).min_by_key(Resource::scalar);
            let disk = disk.ok_or_else(|| format!("no suitable disk has {} MiB for the volume {path}", wanted.size))?;
            available.take_exactly(&disk.clone().into());
            let id = format!("{}#{path}#{}", self.id.flat(), uuid(&self.shared.node.random()));
            let source = disk.disk().and_then(|disk| disk.source.clone());
            let disk = disk.push_reservation(reservation.clone())?;
            volumes.add_one(
                disk.clone().with_disk(DiskInfo { source, ..DiskInfo::persistent(&id, principal, Volume::at(path)) })?,
            );
            resources.add_one(disk);
            ids.push(id);
        }
        claim.resources += &volumes;
        claim.operations = vec![Operation::Reserve { source: None, resources }, Operation::Create { volumes }];
        claim.reservation = Some(instance::Reservation { volumes: ids, confirmed: false, wipe: false });
        Ok(())
    }
}

/// The part of an unreserved disk that would hold the volume.
fn fitting_part(disk: &Resource, wanted: &Persistent) -> Option<Resource> {
    let size = disk
        .scalar()
        .filter(|size| *disk.name() == Name::DISK && disk.is_unreserved() && *size >= Scalar::from(wanted.size))?;
    let source = disk.disk().and_then(|disk| disk.source.as_ref());
    let root = source.and_then(|source| source.root.as_deref()).unwrap_or_default();
    let location: Location = serde_json::from_value(json!({ "path": root })).ok()?;
    let allows = |parts| Constraint::new(parts).is_ok_and(|rule| rule.allows(&location, &Placed::default()));
    if source.and_then(|source| source.profile.as_ref()) != wanted.profile_name.as_ref()
        || !wanted.constraints.iter().all(allows)
    {
        return None;
    }
    match (wanted.disk, source.map(|source| source.kind)) {
        (DiskKind::Root, None) | (DiskKind::Path, Some(DiskSourceKind::Path)) => disk.clone().shrink(wanted.size.into()),
        (DiskKind::Mount, Some(DiskSourceKind::Mount)) => {
            wanted.max_size.is_none_or(|max| size <= Scalar::from(max)).then(|| disk.clone())
        }
        _ => None,
    }
}
