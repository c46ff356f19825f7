//! One deployed stack: its revisions, its services, and the progress of its update.

pub(crate) mod release;
pub(crate) mod removal;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use libprocess::collections::Collect;
use mesos_driver::access::Workload;
use mesos_framework::{prelude::*, replicas::Replicas};
use serde::{Deserialize, Serialize};

use self::{release::Release, removal::Removal};
use crate::{
    revision::{Identity, Record, Revision, Spec},
    service::{
        self, Service,
        moves::{self, Move},
    },
    stack::{Instances, Options, max_instances},
    storage,
};

const KEPT_REVISIONS: usize = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Phase {
    RollingOut,
    RollingBack,
    Paused,
    Done,
    Down,
    /// It is down, and a user has asked to destroy its data.
    Destroying,
}

/// The stored part of a stack.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) identity: Arc<Identity>,
    pub(crate) phase: Phase,
    pub(crate) revision: u64,
    /// The revision to go back to: the last that was rolled out completely, unless the stack has been down since.
    pub(crate) fallback: Option<u64>,
    /// The scales that differed from the fallback's `instances` when an unfinished update left it.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    fallback_scales: BTreeMap<String, u32>,
    pub(crate) failure: Option<String>,
    /// It is down, but stays even without volumes. Release 0.4.0 ignores this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_kept: bool,
    /// It is being removed, and its framework may still have tasks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    awaits_teardown: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) release: Option<Release>,
}

pub(crate) struct Deployment {
    pub(crate) state: State,
    pub(crate) revisions: BTreeMap<u64, Revision>,
    /// Those of the revision, and others that still have tasks or volumes.
    pub(crate) services: BTreeMap<String, Service>,
    pub(crate) removal: Removal,
}

impl Deployment {
    pub(crate) fn new(identity: Arc<Identity>) -> Deployment {
        let state = State {
            identity,
            phase: Phase::Down,
            revision: 0,
            fallback: None,
            fallback_scales: BTreeMap::new(),
            failure: None,
            is_kept: false,
            awaits_teardown: false,
            release: None,
        };
        Deployment { state, revisions: BTreeMap::new(), services: BTreeMap::new(), removal: Removal::default() }
    }

    pub(crate) fn load(state: State, stored: &Snapshot, step: &mut Step) -> Result<Deployment, LoadError> {
        let name = state.identity.name.clone();
        let mut stack =
            Deployment { state, revisions: BTreeMap::new(), services: BTreeMap::new(), removal: Removal::default() };
        for (number, record) in stored.models::<Record>(&storage::revision(&name, ""))? {
            let error = |why: String| LoadError::new(storage::revision(&name, &number), why);
            let number = number.parse().map_err(|_| error("it is not a number".to_owned()))?;
            stack.revisions.insert(number, Revision::new(&stack.state.identity, number, record).map_err(error)?);
        }
        if !stack.revisions.contains_key(&stack.state.revision) {
            return Err(LoadError::new(storage::revision(&name, stack.state.revision), "it is missing"));
        }
        for (service, state) in stored.models::<service::State>(&storage::service(&format!("{name}.")))? {
            let group = format!("{name}.{service}");
            let spec = stack.revisions.values().rev().find_map(|revision| revision.services.get(&service));
            let spec = spec.ok_or_else(|| LoadError::new(storage::service(&group), "no revision has this service"))?;
            let mut loaded = Service::new(state, Replicas::load(&group, stored, step)?, spec.clone());
            if loaded.state.last_move.as_ref().is_some_and(Move::has_stand_in) {
                loaded.mover.stand_in = Some(Replicas::load(&moves::group(&group), stored, step)?);
            }
            stack.services.insert(service, loaded);
        }
        stack.link_specs();
        Ok(stack)
    }

    pub(crate) fn name(&self) -> &str {
        &self.state.identity.name
    }

    pub(crate) fn workload(&self) -> Workload<'_> {
        Workload::new(&self.state.identity.role, &self.state.identity.user)
    }

    pub(crate) fn current(&self) -> &Revision {
        &self.revisions[&self.state.revision]
    }

    pub(crate) fn is_down(&self) -> bool {
        matches!(self.state.phase, Phase::Down | Phase::Destroying)
    }

    /// Whether it is down without having been removed.
    pub(crate) fn is_stopped(&self) -> bool {
        self.state.is_kept
    }

    pub(crate) fn set_phase(&mut self, phase: Phase, step: &mut Step) {
        self.state.phase = phase;
        self.state.is_kept = false;
        self.state.awaits_teardown = self.is_down() && self.own_framework().is_some();
        self.removal = Removal::default();
        if self.is_down() {
            self.state.fallback = None;
            self.state.fallback_scales.clear();
            self.state.failure = None;
            self.state.release = None;
        }
        self.save(step);
    }

    /// Makes a removal a stop, which also keeps the tasks of the stack's framework.
    pub(crate) fn keep_definition(&mut self, step: &mut Step) {
        if self.state.phase == Phase::Down {
            self.state.is_kept = true;
            self.state.awaits_teardown = false;
            self.save(step);
        }
    }

    pub(crate) fn save(&self, step: &mut Step) {
        storage::put(step, storage::stack(self.name()), &self.state);
    }

    /// The number of instances that a service has after switching to `next`. Scaling lasts until `instances` changes, or its
    /// option is among those that the request has `set`. It returns when an unfinished update is rolled back. For a service
    /// on every agent, this is the limit.
    pub(crate) fn count_after(&self, name: &str, next: &Revision, set: &Options) -> u32 {
        let service = &next.services[name].service;
        let Instances::Count(written) = service.instances.get() else { return max_instances(service) };
        let applied = self.hold_of(name).and_then(|hold| hold.revision).unwrap_or(self.state.revision);
        let before = self.revisions.get(&applied).and_then(|revision| revision.services.get(name));
        let is_unchanged = before.is_some_and(|before| before.service.instances.get() == Instances::Count(written));
        let is_removed = self.is_down() && !self.state.is_kept;
        let is_fallback = self.state.fallback == Some(next.services[name].revision);
        let count = match self.services.get(name) {
            // With volumes, the count belongs to the data: fewer instances would lack a part of it, or a quorum.
            Some(_) if is_removed && service.volume.is_none() => written,
            Some(running) if is_unchanged && !next.services[name].is_counted_by(set) => running.state.count,
            _ if is_fallback && !is_unchanged => self.state.fallback_scales.get(name).copied().unwrap_or(written),
            _ => written,
        };
        service.autoscale.as_ref().map_or(count, |autoscale| count.min(autoscale.max.get()).max(autoscale.min.get()))
    }

    /// The scales that differ from the current revision's `instances`.
    fn changed_scales(&self) -> BTreeMap<String, u32> {
        let scales = self.current().services.iter().filter_map(|(name, spec)| {
            let count = self.services.get(name)?.state.count;
            let is_changed = matches!(spec.service.instances.get(), Instances::Count(written) if written != count);
            is_changed.then(|| (name.clone(), count))
        });
        scales.collect_map()
    }

    /// Makes a stored revision the current one.
    pub(crate) fn switch_to(&mut self, number: u64, phase: Phase, set: &Options, step: &mut Step) {
        if self.state.fallback == Some(self.state.revision) && number != self.state.revision {
            self.state.fallback_scales = self.changed_scales();
        }
        let next = &self.revisions[&number];
        let counts = next.services.keys().map(|name| (name.clone(), self.count_after(name, next, set))).collect_map();
        self.state.release = if phase == Phase::RollingOut { self.plan_release(number, &counts, step) } else { None };
        for (name, spec) in &next.services {
            if self.hold_of(name).is_some_and(|hold| hold.revision.is_some()) {
                continue;
            }
            let new = || Service::new(service::State::default(), Replicas::new(&spec.group()), spec.clone());
            self.services.entry(name.clone()).or_insert_with(new).begin_update(counts[name], step);
        }
        self.state.revision = number;
        if self.revisions.values().any(|revision| !revision.record.uploads.is_empty()) {
            storage::put(step, storage::current_uploads(self.name()), &number);
        }
        self.set_phase(phase, step);
        self.link_specs();
    }

    /// Where a rollback goes: to the revision that an unfinished update has left, or else to the newest earlier one that was
    /// rolled out completely. It is never one that another rollback has left.
    pub(crate) fn rollback_target(&self) -> Option<u64> {
        let is_usable = |number: &u64| {
            let record = self.revisions.get(number).map(|revision| &revision.record);
            record.is_some_and(|record| record.has_succeeded && !record.is_rejected)
        };
        let earlier = self.revisions.range(..self.state.revision).rev().map(|(number, _)| *number);
        let unfinished = self.state.fallback.filter(|number| *number != self.state.revision);
        unfinished.into_iter().chain(earlier).find(is_usable)
    }

    /// Goes to a stored revision, which rejects those after it.
    pub(crate) fn roll_back_to(&mut self, number: u64, step: &mut Step) {
        self.switch_to(number, Phase::RollingBack, &Options::new(), step);
        self.reject_later_revisions(step);
    }

    /// Release 0.5.0 did not mark the revisions that a rollback left, so call it before a new one is added too.
    pub(crate) fn reject_later_revisions(&mut self, step: &mut Step) {
        for (number, revision) in self.revisions.range_mut(self.state.revision..) {
            let is_rejected = *number > self.state.revision;
            if revision.record.is_rejected != is_rejected {
                revision.record.is_rejected = is_rejected;
                storage::put(step, storage::revision(&self.state.identity.name, number), &revision.record);
            }
        }
    }

    /// Gives each service its specifications.
    pub(crate) fn link_specs(&mut self) {
        let held = self.services.keys().map(|name| self.hold_of(name).and_then(|hold| hold.revision));
        let held = Vec::from_iter(held);
        for ((name, service), held) in self.services.iter_mut().zip(held) {
            service.versions.clear();
            service.revisions.clear();
            // The revision that applies comes last, so that it wins.
            let applied = self.revisions.get(&held.unwrap_or(self.state.revision));
            for revision in self.revisions.values().chain(applied) {
                if let Some((spec, version)) = revision.services.get(name).zip(revision.version_of(name)) {
                    service.revisions.insert(spec.revision, spec.clone());
                    service.versions.insert(version, spec.clone());
                    service.spec = spec.clone();
                    service.version = version;
                }
            }
        }
    }

    /// Ends an update that has failed or succeeded. Returns whether the services are affected.
    pub(crate) fn check_update(&mut self, step: &mut Step) -> bool {
        let phase = self.state.phase;
        if !matches!(phase, Phase::RollingOut | Phase::RollingBack | Phase::Paused) {
            return false;
        }
        let mut services = self.current().services.keys().filter_map(|name| self.services.get(name));
        if self.state.release.is_none() && services.clone().all(|service| service.has_converged) {
            self.succeed(step);
            return true;
        }
        let failure_of = |service: &'_ Service| Some((service.spec.clone(), service.replicas.failure()?.to_owned()));
        let failed = match self.release_failure() {
            Some((spec, why)) => Some((spec, why.to_owned())),
            None => services.by_ref().filter(|service| self.hold_of(&service.spec.name).is_none()).find_map(failure_of),
        };
        let Some((spec, why)) = failed else { return false };
        if phase == Phase::Paused {
            return false;
        }
        let failure = format!("revision {}, service {}: {why}", self.state.revision, spec.name);
        tracing::warn!(stack = self.name(), %failure, "an update has failed");
        let may_roll_back = phase == Phase::RollingOut && spec.service.update.rollback;
        let has_fallback = self.state.fallback.is_some_and(|number| number != self.state.revision);
        let fallback = if may_roll_back && has_fallback { self.rollback_target() } else { None };
        let upgraded = fallback.and_then(|number| self.service_with_new_program(number));
        self.state.failure = Some(match &upgraded {
            Some(name) => format!("{failure}; the previous program of {name} may not be able to read its volumes now"),
            None => failure,
        });
        match fallback {
            Some(number) if upgraded.is_none() => self.roll_back_to(number, step),
            _ => self.set_phase(Phase::Paused, step),
        }
        true
    }

    /// A service with volumes whose program differs from that in an earlier revision.
    fn service_with_new_program(&self, earlier: u64) -> Option<String> {
        let before = &self.revisions.get(&earlier)?.services;
        let is_upgraded = |spec: &&Arc<Spec>| {
            let may_have_run = spec.service.volume.is_some() && self.hold_of(&spec.name).is_none();
            may_have_run && before.get(&spec.name).is_some_and(|old| !old.has_same_program(spec))
        };
        self.current().services.values().find(is_upgraded).map(|spec| spec.name.clone())
    }

    fn succeed(&mut self, step: &mut Step) {
        let number = self.state.revision;
        if let Some(revision) = self.revisions.get_mut(&number).filter(|revision| !revision.record.has_succeeded) {
            revision.record.has_succeeded = true;
            storage::put(step, storage::revision(&self.state.identity.name, number), &revision.record);
        }
        if self.state.phase != Phase::RollingBack {
            self.state.failure = None;
        }
        self.state.fallback = Some(number);
        self.state.fallback_scales.clear();
        self.set_phase(Phase::Done, step);
    }

    /// Deletes the old revisions that nothing needs.
    pub(crate) fn prune(&mut self, step: &mut Step) {
        let mut kept: BTreeSet<u64> = self.revisions.keys().rev().take(KEPT_REVISIONS).copied().collect_set();
        kept.extend(self.state.fallback.into_iter().chain(self.rollback_target()).chain([self.state.revision]));
        for service in self.services.values() {
            kept.insert(service.spec.revision);
            kept.extend(service.state.runs.active.iter().map(|run| run.view.revision));
            for replica in service.replicas.all().values() {
                let versions = replica.runs().map(|run| run.version).chain([replica.version]);
                kept.extend(versions.map(|version| service.spec_of(version).revision));
            }
        }
        for (number, revision) in self.revisions.extract_if(.., |number, _| !kept.contains(number)) {
            delete_revision(&self.state.identity.name, number, &revision, step);
        }
        self.link_specs();
    }

    /// Deletes a service that has been stopped, unless it keeps volumes. Returns whether it did.
    pub(crate) fn remove_if_empty(&mut self, name: &str, step: &mut Step) -> bool {
        let destroys_data = self.state.phase == Phase::Destroying;
        let is_empty = |service: &Service| service.has_stopped() && (destroys_data || service.replicas.all().is_empty());
        if self.state.is_kept || self.is_being_removed() || !self.services.get(name).is_some_and(is_empty) {
            return false;
        }
        if destroys_data && !self.services[name].release_all_lost_volumes(step) {
            return false;
        }
        if let Some(service) = self.services.remove(name) {
            step.delete(storage::service(&service.spec.group()));
            service.replicas.remove(destroys_data, step);
        }
        true
    }

    /// Deletes the records of a stack without services.
    pub(crate) fn delete(self, step: &mut Step) {
        step.delete(storage::stack(self.name()));
        step.delete(storage::current_uploads(self.name()));
        for (number, revision) in &self.revisions {
            delete_revision(self.name(), *number, revision, step);
        }
    }
}

fn delete_revision(stack: &str, number: u64, revision: &Revision, step: &mut Step) {
    step.delete(storage::revision(stack, number));
    if !revision.record.uploads.is_empty() {
        step.delete(storage::upload_references(stack, number));
    }
}
