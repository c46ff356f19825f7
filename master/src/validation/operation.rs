//! Validation of operations on reservations and persistent volumes.

use std::path::{Component, Path};

use libprocess::collections::Collect;
use mesos_protocol::container::VolumeMode;
use mesos_protocol::framework::{FrameworkCapability, FrameworkInfo};
use mesos_protocol::operation::Operation;
use mesos_protocol::resources::{Conversion, DiskSourceKind, Resource, Resources};
use mesos_protocol::roles::Role;

/// Removes the allocation role, which must be absent or that of the offer.
pub(crate) fn unallocated(mut operation: Operation, role: Option<&Role>) -> Result<Operation, String> {
    let strip = |resource: Resource| match resource.allocated_to() {
        Some(other) if Some(other) != role => Err(format!("{resource} is allocated to {other}; omit allocation_info")),
        _ => Ok(resource.unallocated()),
    };
    match &mut operation {
        Operation::Reserve { resources, .. }
        | Operation::Unreserve { resources }
        | Operation::Create { volumes: resources }
        | Operation::Destroy { volumes: resources } => *resources = resources.try_map(strip)?,
        Operation::GrowVolume { volume, addition } => {
            (*volume, *addition) = (strip(volume.clone())?, strip(addition.clone())?);
        }
        Operation::ShrinkVolume { volume, .. } => *volume = strip(volume.clone())?,
        _ => {}
    }
    Ok(operation)
}

/// The rules that apply only to frameworks. `role` is the role of the offer.
pub(crate) fn of_framework(operation: &Operation, framework: &FrameworkInfo, role: &Role) -> Result<(), String> {
    let needs = |capability: FrameworkCapability| match framework.has(capability) {
        true => Ok(()),
        false => Err(format!("the framework needs the capability {capability}")),
    };
    match operation {
        Operation::Reserve { source: Some(_), .. } => Err("only operators may set the source of a reservation".into()),
        Operation::Reserve { resources, .. } => {
            each(
                resources,
                |one| one.reserved_for() == Some(role),
                &format!("must be reserved for the offer's role {role}"),
            )?;
            if resources.has_refined_reservations() { needs(FrameworkCapability::ReservationRefinement) } else { Ok(()) }
        }
        Operation::Create { volumes } if !volumes.shared().is_empty() => needs(FrameworkCapability::SharedResources),
        _ => Ok(()),
    }
}

/// Validates an operation on an agent with the resources `total`, and returns its effect.
pub(crate) fn check(operation: &Operation, principal: Option<&str>, total: &Resources) -> Result<Conversion, String> {
    let is_caller = |named: Option<&str>| named.zip(principal).is_none_or(|(named, caller)| named == caller);
    let other_principal = "names a principal other than the caller's";
    match operation {
        Operation::Reserve { source, resources } => {
            each(resources, Resource::is_dynamically_reserved, "has no dynamic reservation")?;
            each(resources, |one| !one.is_persistent_volume(), "is a persistent volume, whose role cannot change")?;
            each(resources, |one| is_caller(one.reservation().and_then(|last| last.principal.as_deref())), other_principal)?;
            if source.as_ref().is_some_and(|source| source.map(static_part) != resources.map(static_part)) {
                return Err("source and resources may differ only in their dynamic reservations".into());
            }
        }
        Operation::Unreserve { resources } => {
            each(resources, Resource::is_dynamically_reserved, "has no dynamic reservation")?;
            each(resources, |one| !one.is_persistent_volume(), "is a persistent volume; destroy it first")?;
        }
        Operation::Create { volumes } => {
            let mut ids = total.iter().filter_map(volume_key).collect_set();
            for (volume, copies) in volumes.counted() {
                new_volume(volume).map_err(|why| format!("{volume} {why}"))?;
                if let Some((role, id)) = volume_key(volume).filter(|key| copies > 1 || !ids.insert(*key)) {
                    return Err(format!("role {role} already has a volume {id:?} on this agent; choose another id"));
                }
            }
            each(volumes, |one| is_caller(creator(one)), other_principal)?;
        }
        Operation::Destroy { volumes } => {
            each(volumes, |one| one.is_persistent_volume() && total.contains_one(one), "is not a volume of this agent")?;
        }
        Operation::GrowVolume { volume, addition } => {
            resizable(volume)?;
            let source = |one: &Resource| one.disk().and_then(|disk| disk.source.clone());
            let same_kind = addition.name() == volume.name() && addition.reservations() == volume.reservations();
            if !same_kind || source(addition) != source(volume) || addition.is_persistent_volume() || addition.is_empty() {
                return Err(format!("the addition {addition} must be disk space with the volume's reservation and source"));
            }
        }
        Operation::ShrinkVolume { volume, .. } => resizable(volume)?,
        _ => return Err("it needs a resource provider, which this release does not support".into()),
    }
    let mut sum = Conversion::new(Resources::none(), Resources::none());
    for step in operation.conversions().map_err(|error| error.to_string())? {
        sum.consumed.add(&step.consumed);
        sum.converted.add(&step.converted);
    }
    each(&sum.consumed, |one| !one.is_revocable(), "is revocable")?;
    each(&sum.consumed, |one| !Resources::from(one.clone()).has_fractional_gpus(), "is not a whole number of GPUs")?;
    if sum.consumed.is_empty() { Err("it names no resources".into()) } else { Ok(sum) }
}

fn each(resources: &Resources, is_valid: impl Fn(&Resource) -> bool, problem: &str) -> Result<(), String> {
    resources.iter().find(|one| !is_valid(one)).map_or(Ok(()), |one| Err(format!("{one} {problem}")))
}

fn static_part(resource: Resource) -> Resource {
    match resource.clone().pop_reservation() {
        Ok(outer) if resource.is_dynamically_reserved() => static_part(outer),
        _ => resource,
    }
}

fn volume_key(volume: &Resource) -> Option<(&Role, &str)> {
    Some((volume.reserved_for()?, &volume.disk()?.persistence.as_ref()?.id))
}

fn creator(volume: &Resource) -> Option<&str> {
    volume.disk()?.persistence.as_ref()?.principal.as_deref()
}

fn source_kind(volume: &Resource) -> Option<DiskSourceKind> {
    Some(volume.disk()?.source.as_ref()?.kind)
}

fn new_volume(volume: &Resource) -> Result<(), &'static str> {
    let (_, id) = volume_key(volume).ok_or("needs a reservation and a persistence id")?;
    if matches!(id, "" | "." | "..") || id.len() > 255 || id.contains(|c: char| c.is_control() || "/\\".contains(c)) {
        return Err("needs an id that is a file name of at most 255 bytes");
    }
    let mount = volume.disk().and_then(|disk| disk.volume.as_ref()).ok_or("needs a volume with a container_path")?;
    let path = Path::new(&mount.container_path);
    if path.file_name().is_none() || path.components().any(|part| part == Component::ParentDir) {
        return Err("needs a container_path without \"..\", such as data");
    }
    if mount.mode != VolumeMode::ReadWrite || mount.host_path.is_some() {
        return Err("must have the mode RW and no host_path");
    }
    match source_kind(volume) {
        Some(DiskSourceKind::Block | DiskSourceKind::Raw) => Err("is on a disk without a file system"),
        _ => Ok(()),
    }
}

fn resizable(volume: &Resource) -> Result<(), String> {
    match volume.is_persistent_volume() && !volume.is_shared() && source_kind(volume) != Some(DiskSourceKind::Mount) {
        true => Ok(()),
        false => Err(format!("{volume} must be a persistent volume that is neither shared nor on a MOUNT disk")),
    }
}
