//! Labelled reservations: making them, and finding them in offers.

use std::collections::BTreeMap;

use mesos_protocol::{
    container::Volume,
    labels::ReservationLabel,
    prelude::*,
    resources::{DiskInfo, InvalidResource, Reservation},
    values::Labels,
};

use super::Ownership;

/// The labels that [`Reserved::data_set`] and [`Reserved::created`] read.
pub(crate) fn data_set_labels(data_set: &str, now: std::time::Duration) -> Labels {
    Labels::none()
        .with(ReservationLabel::DataSet.key(), data_set)
        .with(ReservationLabel::Created.key(), now.as_millis().to_string())
}

/// The keys of the two labels on a framework's reservations.
#[derive(Clone, Copy, Debug)]
pub struct LabelKeys {
    framework: &'static str,
    pub(super) owner: &'static str,
}

/// A volume to create.
#[derive(Clone, Debug)]
pub struct NewVolume {
    id: String,
    path: String,
    disk: Resource,
}

impl NewVolume {
    /// A volume at `path` in the sandbox. `disk` is unreserved disk space from an offer.
    pub fn new(id: impl Into<String>, path: impl Into<String>, disk: Resource) -> NewVolume {
        NewVolume { id: id.into(), path: path.into(), disk }
    }
}

/// One owner's reservation, or the part of it that is on offer.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Reserved {
    /// The owner's id.
    pub owner: String,
    /// The id that the framework had when it made the reservation.
    pub framework_id: String,
    /// The reserved resources, including the volumes.
    pub resources: Resources,
}

impl LabelKeys {
    /// The label `framework` holds the framework's id, and `owner` the owner's.
    pub const fn new(framework: &'static str, owner: &'static str) -> LabelKeys {
        LabelKeys { framework, owner }
    }

    /// Reserves `resources` from an offer for a new owner, and creates its volumes.
    ///
    /// Returns the ownership to store, the resources to launch on, and the operations that must precede the launch.
    ///
    /// # Errors
    /// The resources cannot be reserved for the offer's role, or a volume's `disk` is not disk space.
    pub fn reserve(
        &self,
        offer: &Offer,
        owner: &str,
        principal: Option<&str>,
        resources: &Resources,
        volumes: Vec<NewVolume>,
    ) -> Result<(Ownership, Resources, Vec<Operation>), InvalidResource> {
        self.reserve_with(Labels::none(), offer, owner, principal, resources, volumes)
    }

    /// Like [`reserve`](Self::reserve), with further labels.
    pub(crate) fn reserve_with(
        &self,
        labels: Labels,
        offer: &Offer,
        owner: &str,
        principal: Option<&str>,
        resources: &Resources,
        volumes: Vec<NewVolume>,
    ) -> Result<(Ownership, Resources, Vec<Operation>), InvalidResource> {
        let labels = labels.with(self.framework, offer.framework_id.as_str()).with(self.owner, owner);
        let reservation =
            Reservation { principal: principal.map(Into::into), ..Reservation::dynamic(offer.role.clone()).labels(labels) };
        let without_volumes = resources.push_reservation(&reservation)?;
        let mut reserved = without_volumes.clone();
        let mut created = Resources::none();
        let mut ids = Vec::new();
        for NewVolume { id, path, disk } in volumes {
            let source = disk.disk().and_then(|disk| disk.source.clone());
            let disk = disk.push_reservation(reservation.clone())?;
            let info = DiskInfo { source, ..DiskInfo::persistent(&id, principal, Volume::at(path)) };
            created.add_one(disk.clone().with_disk(info)?);
            reserved.add_one(disk);
            ids.push(id);
        }
        let usable = without_volumes + &created;
        let operations =
            vec![Operation::Reserve { source: None, resources: reserved }, Operation::Create { volumes: created }];
        Ok((Ownership::new(ids), usable, operations))
    }

    /// The reservations among offered resources, by owner. They may stem from any framework that uses these keys.
    pub fn offered(&self, resources: &Resources) -> BTreeMap<String, Reserved> {
        let mut found = BTreeMap::new();
        for resource in resources {
            let Some(labels) = resource.reservation().map(|reservation| &reservation.labels) else { continue };
            let (Some(framework_id), Some(owner)) = (labels.get(self.framework), labels.get(self.owner)) else { continue };
            let reserved = found.entry(owner.to_owned()).or_insert_with(|| Reserved {
                owner: owner.to_owned(),
                framework_id: framework_id.to_owned(),
                resources: Resources::none(),
            });
            reserved.resources.add_one(resource.clone());
        }
        found
    }
}

impl Reserved {
    /// The persistence ids of the volumes.
    pub fn volume_ids(&self) -> Vec<String> {
        let id = |resource: &Resource| Some(resource.disk()?.persistence.as_ref()?.id.clone());
        self.resources.iter().filter_map(id).collect()
    }

    /// The size of all its volumes, in MiB.
    pub fn volume_size(&self) -> f64 {
        let volumes = self.resources.iter().filter(|resource| resource.is_persistent_volume());
        volumes.filter_map(Resource::scalar).map(Scalar::as_f64).sum()
    }

    /// The [data set](crate::replicas::Target::data_set) of the replica that made it. Those of release 0.3.0 have none.
    pub fn data_set(&self) -> Option<&str> {
        self.label(ReservationLabel::DataSet.key())
    }

    /// When a replica with a data set made it, in milliseconds since the Unix epoch.
    pub fn created(&self) -> Option<u64> {
        self.label(ReservationLabel::Created.key())?.parse().ok()
    }

    fn label(&self, key: &str) -> Option<&str> {
        self.resources.iter().find_map(|resource| resource.reservation()?.labels.get(key))
    }

    /// Operations that destroy the volumes and undo the reservation.
    pub(super) fn release(&self) -> Vec<Operation> {
        let mut resources = self.resources.clone();
        let volumes = resources.persistent_volumes();
        let mut operations = Vec::from_iter((!volumes.is_empty()).then_some(Operation::Destroy { volumes }));
        if operations.iter().all(|destroy| resources.apply(destroy).is_ok()) {
            operations.push(Operation::Unreserve { resources });
        }
        operations
    }
}
