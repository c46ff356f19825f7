//! The volumes of an app's instances, following the protocol of [`mesos_framework::volumes`].

use std::error::Error;

use libprocess::collections::Collect;
use mesos_driver::placement::{Available, Constraint, Location, Placed};
use mesos_framework::{
    offers::AgentOffers,
    volumes::{self, LabelKeys, NewVolume, Ownership, Reserved, Unknown},
};
use mesos_protocol::{
    prelude::*,
    resources::{DiskSourceKind, Name},
    values::Labels,
};
use serde_json::json;

use super::{
    AppActor, Effect,
    instance::{Instance, Task, has_ended},
    launch::Launch,
    placement::{Claim, fill_ports, needs},
};
use crate::{
    model::{
        App,
        container::{DiskKind, Persistent},
        uuid,
    },
    scheduler::{self, offers},
};

pub(crate) const LABELS: LabelKeys = LabelKeys::new("marathon_framework_id", "marathon_task_id");

/// The labels of the reservation that an instance's resources belong to, if any.
pub(super) fn labels(resources: &Resources) -> Labels {
    resources.iter().find_map(Resource::reservation).map_or_else(Labels::none, |reservation| reservation.labels.clone())
}

/// The container path within a persistence id, which is `APP#PATH#UUID`.
pub(crate) fn container_path(volume: &str) -> Option<&str> {
    volume.split('#').nth(1)
}

/// A claim to a whole reservation, if the app fits into it. A port of 0 becomes one of the reserved ports.
fn claim(app: &App, reserved: &Reserved, ownership: Ownership, mut host_ports: Vec<u16>) -> Option<Claim> {
    let needs = needs(app, &host_ports).reservation(labels(&reserved.resources));
    let matched = Available::from(reserved.resources.clone()).take(&needs, 0).ok()?;
    fill_ports(&mut host_ports, matched.ports);
    Some(Claim {
        instance: reserved.owner.clone(),
        resources: reserved.resources.clone(),
        host_ports,
        reservation: Some(ownership),
        operations: Vec::new(),
    })
}

impl AppActor {
    /// Takes the reservation of a stopped instance that is in service, if all of it is on offer.
    pub(super) fn reclaim(&self, agent: &mut AgentOffers) -> Option<Claim> {
        let reclaim = |reserved: Reserved| {
            let instance =
                self.state.instances.get(&reserved.owner).filter(|one| one.keeps_its_place() && !one.is_live())?;
            let ownership = instance.reservation.clone().filter(|ownership| ownership.matches(&reserved))?;
            claim(&self.rules, &reserved, ownership, instance.tasks.iter().flat_map(Task::host_ports).collect())
        };
        let claim = LABELS.offered(agent.available.resources()).into_values().find_map(reclaim)?;
        agent.available.take_exactly(&claim.resources);
        Some(claim)
    }

    /// Adds new volumes to a claim, with the operations that reserve it and create them.
    pub(super) fn reserve(&self, claim: &mut Claim, available: &mut Available, offer: &Offer) -> Result<(), Box<dyn Error>> {
        let mut volumes = Vec::new();
        for (path, wanted) in self.rules.persistent_volumes() {
            let disk =
                available.resources().iter().filter_map(|disk| fitting_part(disk, wanted)).min_by_key(Resource::scalar);
            let disk = disk.ok_or_else(|| format!("no suitable disk has {} MiB for the volume {path}", wanted.size))?;
            available.take_exactly(&disk.clone().into());
            let id = format!("{}#{path}#{}", self.id.flat(), uuid(&self.shared.node.random()));
            volumes.push(NewVolume::new(id, path, disk));
        }
        let principal = self.shared.config.mesos_authentication_principal.as_deref();
        let (ownership, resources, operations) =
            LABELS.reserve(offer, &claim.instance, principal, &claim.resources, volumes)?;
        claim.reservation = Some(ownership);
        claim.resources = resources;
        claim.operations = operations;
        Ok(())
    }

    /// Learns from an offer where the instances' volumes are, and which were never created.
    pub(super) fn locate_volumes(&mut self, agent: &AgentOffers) {
        let offered = LABELS.offered(agent.available.resources());
        for reserved in offered.values() {
            let Some(instance) = self.state.instances.get_mut(&reserved.owner) else { continue };
            let Some(ownership) = instance.reservation.as_mut().filter(|ownership| ownership.matches(reserved)) else {
                continue;
            };
            if !ownership.is_confirmed() {
                ownership.confirm();
                self.dirty.insert(reserved.owner.clone());
            }
            // An agent takes a new id only when it has no task. While the old id runs the task, the offer is from a cloned disk.
            let may_have_moved = !instance.is_live() || instance.unreachable_since.is_some();
            if may_have_moved && instance.agent_id != agent.offer().agent_id {
                tracing::info!(instance = %instance.id, agent = %agent.offer().agent_id, "volumes are offered by a new agent id");
                move_to(instance, agent);
                self.on_changed(&reserved.owner, 0, "its host has returned with a new agent id");
            }
        }

        let now = self.shared.node.clock().since_epoch();
        let mut never_created = Vec::new();
        for instance in self.state.instances.values_mut() {
            let is_missing = !instance.is_live() && instance.host() == agent.location.hostname();
            let Some(ownership) = instance.reservation.as_mut().filter(|ownership| is_missing && !ownership.is_confirmed())
            else {
                continue;
            };
            // `apply_deadlines` has to ask for another offer later.
            self.unsettled |= ownership.missing_since().is_none();
            if ownership.note_missing(now) {
                never_created.push(instance.id.clone());
            }
        }
        for id in never_created {
            tracing::info!(instance = %id, "forgetting an instance whose volumes were never created");
            self.state.instances.remove(&id);
            self.dirty.insert(id);
        }
    }

    /// Retires the stopped and stopping instances that the app's size leaves no place for, or brings retired ones back.
    pub(super) fn balance_volumes(&mut self) {
        if !self.rules.is_resident() {
            return;
        }
        let Some(target) = &self.state.target else { return };
        let mut instances: Vec<_> = self.state.instances.values_mut().collect();
        instances.sort_by_key(|one| (!target.definition.victims.contains(&one.id), one.staged_at));
        let owners = instances.into_iter().filter_map(|one| {
            let may_retire = !one.is_active();
            Some((&one.id, one.reservation.as_mut()?, may_retire))
        });
        self.dirty.extend(volumes::balance(self.rules.instances, owners).into_iter().cloned());
    }

    /// Forgets the ended instances of an app that was removed without its volumes. Returns whether any instance is left.
    pub(super) fn release_kept_volumes(&mut self) -> bool {
        if !self.state.target.as_ref().is_some_and(|target| target.definition.keeps_volumes) {
            return false;
        }
        for id in Vec::from_iter(self.state.instances.keys().cloned()) {
            self.release(&id);
        }
        !self.state.instances.is_empty()
    }

    /// Makes an unknown reservation a stopped instance, or says why it does not fit the app.
    pub(super) fn adopt(&mut self, Unknown { reserved, offer, tasks, .. }: Unknown) -> Result<(), String> {
        if self.state.instances.contains_key(&reserved.owner) {
            return Ok(());
        }
        let target = self.state.target.as_ref().filter(|target| target.definition.runs());
        let definition = target.ok_or_else(|| format!("{} is not deployed", self.id))?.definition.clone();
        let role = self.rules.effective_role(&self.shared.config);
        if offer.role != role {
            return Err(format!("it is reserved for the role {}, but {} has the role {role}", offer.role, self.id));
        }
        let volume_ids = reserved.volume_ids();
        let found = volume_ids.iter().filter_map(|id| container_path(id)).collect_set();
        let wanted = self.rules.persistent_volumes().map(|(path, _)| path).collect_set();
        if found.is_empty() || found != wanted {
            return Err(format!("it has the volumes {found:?}, but {} has {wanted:?}", self.id));
        }
        let ownership = Ownership::adopt(&reserved, self.state.instances.values().flat_map(|one| &one.reservation));
        let host_ports = self.rules.ports().iter().filter_map(|port| port.host_port).collect();
        let claim = claim(&self.rules, &reserved, ownership, host_ports).ok_or_else(|| {
            format!("{} needs more than its reservation of {}", self.id, reserved.resources.to_unreserved())
        })?;
        let agent = AgentOffers::from(offer);
        // The next task's id must differ from that of the running one.
        let attempt = tasks.iter().filter_map(|task| task.as_str().rsplit('.').next()?.parse().ok()).max();
        let launch = Launch {
            config: &self.shared.config,
            definition: &definition,
            agent: &agent,
            attempt: attempt.unwrap_or(1),
            now: self.shared.now(),
        };
        let (mut instance, _) = launch.build(claim).map_err(|error| error.to_string())?;
        for task in &mut instance.tasks {
            task.state = TaskState::Unknown;
        }
        tracing::info!(instance = %instance.id, "adopted the volumes of an unknown instance");
        self.dirty.insert(instance.id.clone());
        self.state.instances.insert(instance.id.clone(), instance);
        self.effects.extend(tasks.into_iter().map(Effect::Kill));
        self.announced = false;
        Ok(())
    }

    /// Adopts the app's unknown volumes for the instances that lack any. The error says why no new ones may be created yet.
    pub(super) fn find_volumes(&mut self) -> Result<(), String> {
        if !self.rules.is_resident() {
            return Ok(());
        }
        let owners = self.state.instances.values().filter(|one| one.keeps_its_place()).count();
        let lacking = (self.rules.instances as usize).saturating_sub(owners);
        if lacking == 0 {
            self.listing = None;
            return Ok(());
        }
        let shared = self.shared.clone();
        let mut volumes = shared.volumes.lock();
        let ticket = *self.listing.get_or_insert_with(|| volumes.inventory.request());
        if !volumes.inventory.is_complete(ticket) {
            self.effects.push(Effect::Tell(scheduler::Message::ListVolumes(Some(self.id.clone()))));
            return Err("waiting for the master to list the existing volumes".to_owned());
        }
        let prefix = self.id.instance_prefix();
        let role = self.rules.effective_role(&shared.config);
        let listed = volumes.ownerless.range(prefix.clone()..).take_while(|(id, _)| id.starts_with(&prefix));
        let mut found = Vec::from_iter(listed.map(|(_, unknown)| unknown.clone()));
        found.retain(|unknown| unknown.offer.role == role && !self.state.instances.contains_key(&unknown.reserved.owner));
        found.sort_by_key(|unknown| unknown.tasks.is_empty());
        for unknown in found.into_iter().take(lacking) {
            let instance = unknown.reserved.owner.clone();
            let size = unknown.reserved.volume_size();
            let wanted: f64 = self.rules.persistent_volumes().map(|(_, volume)| Scalar::from(volume.size).as_f64()).sum();
            let adopted =
                if size < wanted { Err(format!("they have {size} MiB, not {wanted}")) } else { self.adopt(unknown) };
            adopted.map_err(|why| {
                let advice = format!(
                    "run `mesos app remove {}`, and deploy it as it was; for other volumes, use another id",
                    self.id
                );
                format!("it cannot use its volumes of {instance}: {why}; {advice}")
            })?;
            self.balance_volumes();
            volumes.ownerless.remove(&instance);
            self.effects.push(Effect::Tell(scheduler::Message::Queue(offers::Message::Resolved(instance))));
        }
        Ok(())
    }
}

/// Moves an instance to the new id of its host. Its tasks have ended with the old id.
fn move_to(instance: &mut Instance, agent: &AgentOffers) {
    for task in instance.tasks.iter_mut().filter(|task| !has_ended(task.state)) {
        task.state = TaskState::Gone;
    }
    instance.unreachable_since = None;
    instance.agent_id = agent.offer().agent_id.clone();
    instance.location = Location::clone(&agent.location);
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
