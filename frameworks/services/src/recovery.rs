//! Finds the volumes that the stored state has lost, as by restoring a backup.
//!
//! Every volume has its stack's id as a label. A stack never mixes volumes with different ids, because a replicating service
//! would overwrite the data of one with that of the other.
//!
//! | Instance | Lost volume with its index | Result |
//! |---|---|---|
//! | Has no volume | Exists | It gets that volume. A stack that has never had volumes also gets the id. |
//! | Has no volume | None, although other instances of a new service have one | It waits for its host, or for `replace`. |
//! | Has a volume | Exists | It does not start again until a user has adopted one of the two. |

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::collections::{Collect, LookupMap};
use mesos_framework::{
    prelude::*,
    replicas::Replicas,
    volumes::{Unknown, inventory::Ticket},
};
use mesos_protocol::resources::Name;

use crate::{
    deployment::Deployment,
    revision::{Identity, Revision},
    service::Service,
};

/// The progress of a service's search for its volumes. It is not stored.
#[derive(Default)]
pub(crate) struct Search {
    /// The instances that had no volume when `ticket` was issued.
    searched: BTreeSet<u32>,
    ticket: Ticket,
    /// The instances that must not be placed or started now.
    pub(crate) waiting: BTreeSet<u32>,
    /// What a user has to know about an instance.
    pub(crate) messages: LookupMap<u32, String>,
}

/// The stack, the service and the index that a volume was made for.
pub(crate) fn parse(id: &str) -> Option<(&str, &str, u32)> {
    let [stack, service, index, _] = id.split('.').collect::<Vec<_>>()[..] else { return None };
    Some((stack, service, index.parse().ok()?))
}

/// The lost volumes of a stack or a service, in any role. Those of another scheduler are left out.
pub(crate) fn lost_volumes(name: &str, step: &Step) -> Vec<Unknown> {
    lost_volumes_with_prefix(&format!("{name}."), step)
}

/// Those that another framework has reserved are left out.
pub(crate) fn lost_volumes_with_prefix(prefix: &str, step: &Step) -> Vec<Unknown> {
    let mut volumes = step.lost_volumes(prefix);
    volumes.retain(|volume| volume.reserved.framework_id == volume.offer.framework_id.as_str());
    volumes
}

/// Of several volumes, the one with the highest key was used last.
fn recency(volume: &Unknown) -> (bool, Option<u64>) {
    (!volume.tasks.is_empty(), volume.reserved.created())
}

/// Scaling down and `down` give a reservation's CPUs back.
fn was_in_service(volume: &Unknown) -> bool {
    volume.reserved.resources.scalar(&Name::CPUS).is_some()
}

/// The most recent volume for each index.
fn latest_by_index(volumes: impl IntoIterator<Item = Unknown>) -> BTreeMap<u32, Unknown> {
    let mut volumes = Vec::from_iter(volumes);
    volumes.sort_by_key(recency);
    volumes.into_iter().filter_map(|volume| Some((parse(&volume.reserved.owner)?.2, volume))).collect_map()
}

impl Identity {
    /// Whether a volume holds this stack's data, and not that of another stack with its name.
    pub(crate) fn matches(&self, volume: &Unknown) -> bool {
        match volume.reserved.data_set() {
            Some(id) => id == self.id,
            None => !self.has_only_labelled_volumes,
        }
    }
}

impl Deployment {
    /// Call it before a service is advanced. Returns whether the stack has changed its id.
    pub(crate) fn find_volumes(&mut self, name: &str, step: &mut Step) -> bool {
        let is_down = self.is_down();
        let Some(service) = self.services.get_mut(name).filter(|service| service.spec.service.volume.is_some()) else {
            return false;
        };
        service.search.waiting.clear();
        service.search.messages.clear();
        if is_down || !service.await_listing(step) {
            return false;
        }
        let has_new_id = self.continue_lost_stack(step);
        if let Some(service) = self.services.get_mut(name) {
            service.use_lost_volumes(step);
        }
        has_new_id
    }

    fn continue_lost_stack(&mut self, step: &mut Step) -> bool {
        if self.services.values().any(Service::has_had_volumes) {
            return false;
        }
        let identity = &self.state.identity;
        let lost = lost_volumes(&identity.name, step).into_iter().filter(|volume| volume.offer.role == identity.role);
        let Some(latest) = lost.max_by_key(recency).filter(|latest| !identity.matches(latest)) else { return false };
        self.take_id_of(&latest, step);
        true
    }

    /// Gives up the volumes of a stack that is down, so that it can adopt those of another stack with its name.
    pub(crate) fn switch_to_data_of(&mut self, volume: &Unknown, step: &mut Step) {
        for service in self.services.values_mut() {
            let replicas = Replicas::new(&service.spec.group());
            std::mem::replace(&mut service.replicas, replicas).remove(false, step);
            if service.spec.service.volume.is_some() {
                service.change(step, |state| {
                    state.missing = (0..state.count).collect_set();
                    state.replaced_volumes.clear();
                });
            }
        }
        self.take_id_of(volume, step);
    }

    fn take_id_of(&mut self, volume: &Unknown, step: &mut Step) {
        let old = &self.state.identity;
        let label = volume.reserved.data_set();
        let id = label.unwrap_or(&old.id).to_owned();
        tracing::info!(stack = %old.name, %id, "continuing the stack whose volumes were found");
        let identity = Arc::new(Identity { id, has_only_labelled_volumes: label.is_some(), ..Identity::clone(old) });
        for (number, revision) in &mut self.revisions {
            match Revision::new(&identity, *number, revision.record.clone()) {
                Ok(renewed) => *revision = renewed,
                Err(why) => tracing::warn!(stack = %identity.name, number, %why, "a revision keeps the stack's old id"),
            }
        }
        self.state.identity = identity;
        self.save(step);
        self.link_specs();
        // Services without volumes may have started with the old id.
        for service in self.services.values_mut() {
            for index in Vec::from_iter(service.replicas.all().keys().copied()) {
                service.replicas.restart(index, step);
            }
        }
    }
}

impl Service {
    fn has_had_volumes(&self) -> bool {
        let mut replicas = self.replicas.all().values();
        self.spec.service.volume.is_some() && replicas.any(|replica| replica.home.is_some() || replica.replaced.is_some())
    }

    fn has_volume(&self, index: u32) -> bool {
        self.replicas.all().get(&index).is_some_and(|replica| replica.home.is_some())
    }

    /// Returns whether the master has listed its volumes since the last instance came to need one.
    fn await_listing(&mut self, step: &mut Step) -> bool {
        let without_volume = BTreeSet::from_iter((0..self.state.count).filter(|index| !self.has_volume(*index)));
        if !without_volume.is_subset(&self.search.searched) {
            self.search.ticket = step.list_volumes();
        }
        self.search.searched = without_volume;
        let is_listed = step.await_volumes(&self.spec.group(), self.search.ticket);
        if !is_listed {
            for index in 0..self.state.count {
                if self.replicas.all().get(&index).is_none_or(|replica| replica.run.is_none()) {
                    self.hold(index, "waiting for the master to list the existing volumes".to_owned());
                }
            }
        }
        is_listed
    }

    fn hold(&mut self, index: u32, message: String) {
        self.search.waiting.insert(index);
        self.search.messages.insert(index, message);
    }

    fn use_lost_volumes(&mut self, step: &mut Step) {
        let (group, identity) = (self.spec.group(), self.spec.stack.clone());
        let lost = lost_volumes(&group, step).into_iter().filter(|volume| volume.offer.role == identity.role);
        let (own, others): (Vec<_>, Vec<_>) = lost.partition(|volume| identity.matches(volume));
        for (index, volume) in latest_by_index(others) {
            let id = &volume.reserved.owner;
            let advice = format!("`mesos service down {} --wait` and `mesos service volumes adopt {id}`", identity.name);
            self.search
                .messages
                .insert(index, format!("another stack with this name has left data; to use it, run {advice}"));
        }

        let found = latest_by_index(own);
        if !found.is_empty() && !self.has_had_volumes() {
            let last = found.iter().rev().find(|(_, volume)| was_in_service(volume));
            let count = self.state.count.max(last.map_or(0, |(index, _)| index + 1));
            self.change(step, |state| {
                state.count = count;
                state.missing = (0..count).collect_set();
            });
        }
        for (index, volume) in found.range(..self.state.count) {
            self.use_lost_volume(*index, volume, step);
        }

        self.change(step, |state| state.missing.retain(|index| *index < state.count));
        for index in self.state.missing.clone().difference(&self.search.waiting.clone()) {
            let advice = format!("bring its host back, scale down, or run `mesos service replace {group}-{index}`");
            self.hold(*index, format!("its volume was not found; {advice}"));
        }
    }

    fn use_lost_volume(&mut self, index: u32, volume: &Unknown, step: &mut Step) {
        let id = &volume.reserved.owner;
        let replica = self.replicas.all().get(&index);
        let has_had_volume = replica.is_some_and(|replica| replica.home.is_some() || replica.replaced.is_some());
        // Release 0.3.0 did not record which volumes `replace` gave up.
        if has_had_volume && volume.reserved.data_set().is_none() && volume.tasks.is_empty() {
            return;
        }
        if let Some(home) = replica.and_then(|replica| replica.home.as_ref()) {
            let advice = format!("run `mesos service volumes adopt {id}`, or adopt {} to keep its own", home.id);
            self.hold(index, format!("it has a volume that is newer than the restored state; {advice}"));
            return;
        }
        let size = volume.reserved.volume_size();
        let adopted = match self.spec.policy.volume {
            Some(wanted) if (wanted - size).abs() >= 1.0 => Err(format!("it has {size} MiB, not {wanted}")),
            _ => self.adopt(index, volume, step),
        };
        if let Err(why) = adopted {
            let advice =
                format!("run `mesos service down {} --wait`, and start it with its old options", self.spec.stack.name);
            self.hold(index, format!("cannot use its volume {id}: {why}; {advice}"));
        }
    }

    /// Makes an unknown volume that of an instance, in place of the one that it has.
    pub(crate) fn adopt(&mut self, index: u32, volume: &Unknown, step: &mut Step) -> Result<(), String> {
        let replaced = self.volume_of(index);
        self.replicas.adopt(index, volume, &self.spec.port_numbers(), step)?;
        tracing::info!(volume = %volume.reserved.owner, "adopted a volume");
        self.change(step, |state| {
            state.missing.remove(&index);
            state.backups.lost.remove(&index);
            state.replaced_volumes.extend(replaced);
            state.replaced_volumes.remove(&volume.reserved.owner);
            // A running member must not stop without leaving.
            if !volume.tasks.is_empty() {
                state.count = state.count.max(index + 1);
            }
        });
        self.release_lost_volumes(index, step);
        Ok(())
    }

    /// Records that an instance's lost volumes are not wanted.
    pub(crate) fn release_lost_volumes(&self, index: u32, step: &mut Step) {
        self.release_lost_volumes_of(&format!("{}.{index}", self.spec.group()), step);
    }

    /// Keeps a later stack with this name from using the lost volumes. False until the master has listed them.
    pub(crate) fn release_all_lost_volumes(&self, step: &mut Step) -> bool {
        let group = self.spec.group();
        if self.spec.service.volume.is_some() && !step.await_volumes(&group, self.search.ticket) {
            return false;
        }
        self.release_lost_volumes_of(&group, step);
        true
    }

    fn release_lost_volumes_of(&self, name: &str, step: &mut Step) {
        for volume in lost_volumes(name, step) {
            if volume.offer.role == self.spec.stack.role && self.spec.stack.matches(&volume) {
                step.release_volume(&volume.reserved.owner);
            }
        }
    }
}
