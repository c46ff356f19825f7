//! The start of a deploy whose revision has hooks `release`. Until those have succeeded, the services are *held*: each keeps the
//! revision and the scale that it has, or does not start.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use super::{Deployment, Phase};
use crate::{
    model::RunKind,
    revision::Spec,
    service::{
        Service,
        runs::{Ending, Run},
    },
    storage,
};

const MAX_RETRY_DELAY: Duration = secs(300);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Release {
    held: BTreeMap<String, Hold>,
    /// From when the next hook may start, in seconds since the Unix epoch.
    pub(crate) due: u64,
    /// Those of one hook, in a row.
    pub(crate) failures: u32,
    /// That hook's service, and its last failure.
    pub(crate) failure: Option<(String, String)>,
    /// The hook is not tried again.
    pub(crate) has_failed: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Hold {
    /// `None` if the service does not run yet.
    pub(crate) revision: Option<u64>,
    /// The scale that the new revision changes it to.
    count: Option<u32>,
}

impl Deployment {
    pub(crate) fn hold_of(&self, service: &str) -> Option<Hold> {
        self.state.release.as_ref()?.held.get(service).copied()
    }

    /// The revision whose hooks may start.
    pub(crate) fn releases(&self) -> Option<u64> {
        let release = self.state.release.as_ref()?;
        (self.state.phase == Phase::RollingOut && !release.has_failed).then_some(self.state.revision)
    }

    /// The services whose hooks have yet to succeed.
    pub(crate) fn unreleased(&self) -> impl Iterator<Item = &Arc<Spec>> {
        self.current().unreleased()
    }

    /// There is one at a time. It may be of an earlier deploy.
    pub(crate) fn release_run(&self) -> Option<&Run> {
        self.services.values().find_map(|service| service.active_runs(RunKind::Release).next())
    }

    /// What holds the services after a deploy of this revision. `counts` are the scales that it gives them.
    pub(super) fn plan_release(&self, number: u64, counts: &BTreeMap<String, u32>, step: &Step) -> Option<Release> {
        let is_running_hook = self.release_run().is_some_and(|run| run.view.task.is_some());
        if self.revisions[&number].unreleased().next().is_none() && !is_running_hook {
            return None;
        }
        let runs = |service: &&Service| !self.is_down() && !service.conditions.stops;
        let mut held = BTreeMap::new();
        for name in BTreeSet::from_iter(counts.keys().chain(self.services.keys())) {
            let service = self.services.get(name).filter(runs);
            let revision = match self.hold_of(name) {
                Some(earlier) => earlier.revision,
                None => service.map(|service| service.spec.revision),
            };
            let count = match (revision, service) {
                (Some(_), Some(service)) => counts.get(name).copied().filter(|count| *count != service.state.count),
                _ => None,
            };
            held.insert(name.clone(), Hold { revision, count });
        }
        Some(Release { held, due: step.now().as_secs(), failures: 0, failure: None, has_failed: false })
    }

    /// Lets a service go on to the stack's revision.
    pub(crate) fn free(&mut self, name: &str, step: &mut Step) {
        let Some(hold) = self.state.release.as_mut().and_then(|release| release.held.remove(name)) else { return };
        if let Some(service) = self.services.get_mut(name) {
            service.begin_update(hold.count.unwrap_or(service.state.count), step);
        }
        self.save(step);
        self.link_specs();
    }

    pub(crate) fn end_release(&mut self, step: &mut Step) {
        for name in Vec::from_iter(self.services.keys().cloned()) {
            self.free(&name, step);
        }
        self.state.release = None;
        self.save(step);
    }

    pub(crate) fn on_release_ended(&mut self, run: &Run, ending: &Ending, step: &mut Step) {
        let name = &run.view.service;
        let Some(revision) = self.revisions.get_mut(&run.view.revision) else { return };
        if *ending == Ending::Succeeded {
            revision.record.released.insert(name.clone());
            storage::put(step, storage::revision(&self.state.identity.name, run.view.revision), &revision.record);
        }
        let max_failures = revision.services.get(name).map_or(1, |spec| spec.service.update.failures);
        let Some(release) = &mut self.state.release else { return };
        release.due = step.now().as_secs();
        match ending {
            _ if run.view.revision != self.state.revision => {}
            Ending::Succeeded => {
                release.failures = 0;
                release.failure = None;
            }
            Ending::Failed(why) => {
                release.due += 2_u64.saturating_pow(release.failures).min(MAX_RETRY_DELAY.as_secs());
                release.failures = release.failures.saturating_add(1);
                release.failure = Some((name.clone(), format!("the hook release has failed: {why:.500}")));
                release.has_failed = self.state.fallback.is_some() && release.failures >= max_failures;
            }
            Ending::Interrupted(_) => {}
        }
        self.save(step);
    }

    /// Fails the update, because a hook could not start.
    pub(crate) fn give_up_release(&mut self, service: &str, why: String, step: &mut Step) {
        if let Some(release) = &mut self.state.release {
            release.failure = Some((service.to_owned(), why));
            release.has_failed = true;
        }
        self.save(step);
    }

    /// Whether the last deploy's hook has failed, and has not succeeded since.
    pub(crate) fn has_failed_release(&self) -> bool {
        let is_retrying = self.state.release.as_ref().is_some_and(|release| release.failure.is_some());
        let newest = self.revisions.values().next_back();
        is_retrying
            || (self.state.failure.is_some() && newest.is_some_and(|revision| revision.unreleased().next().is_some()))
    }

    /// The service whose hook has failed the update, and the cause.
    pub(super) fn release_failure(&self) -> Option<(Arc<Spec>, &str)> {
        let (name, why) = self.state.release.as_ref().filter(|release| release.has_failed)?.failure.as_ref()?;
        Some((self.current().services.get(name)?.clone(), why))
    }
}
