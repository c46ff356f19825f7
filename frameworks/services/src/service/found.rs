//! Keeps the tasks that were launched after the backup from which the masters were restored.
//!
//! A task's discovery information has a digest of what it was made from, by which its version is recognised. It also has
//! the addresses that the task got, so that the task is restarted if a dependency has moved since.
//!
//! | Version | Stateless task | Stateful task |
//! |---|---|---|
//! | In the restored state | Continues, and is updated if that is not the current version | The same |
//! | Newer than the backup | Is replaced as in an update | Continues until the next `up`, `rollback` or `restart` |
//! | Newer, and the restored revision [may be less protected](may_be_less_protected) | Continues, and no instance starts until the next `up` or `rollback` | The same |

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_framework::{
    prelude::*,
    replicas::{ActiveTasks, Found, Replica, Run},
    volumes::inventory::ActiveTask,
};
use mesos_protocol::values::Labels;
use sha2::{Digest, Sha256};

use super::{Service, addresses::Addresses, backups::IDLE, launch::Configuration, members::Surroundings, render};
use crate::revision::Spec;

/// The label in a stateful task's discovery information that has a digest of the name of each of its secrets.
const SECRETS_LABEL: &str = "mesos.secrets";

fn secret_digests(spec: &Spec) -> BTreeSet<String> {
    let names = spec.service.secrets.values().chain(spec.service.secret_files.values());
    names.map(|name| format!("{:.8}", hex::encode(Sha256::digest(name.as_bytes())))).collect_set()
}

/// Adds the label by which a restored state learns of a task's secrets.
pub(super) fn label_secrets(labels: Labels, spec: &Spec) -> Labels {
    let digests = Vec::from_iter(secret_digests(spec));
    if digests.is_empty() || !spec.service.stateful { labels } else { labels.with(SECRETS_LABEL, digests.join(",")) }
}

/// Whether the restored revision is open, or lacks one of the task's secrets. A task of release 0.6.0 has no label.
fn may_be_less_protected(restored: &Spec, task: &ActiveTask) -> bool {
    if restored.is_open() {
        return true;
    }
    let Some(label) = task.discovery.as_ref().and_then(|discovery| discovery.labels.get(SECRETS_LABEL)) else {
        return false;
    };
    let known = secret_digests(restored);
    label.split(',').any(|digest| !known.contains(digest))
}

impl Service {
    /// The version of a task, if the stored state has it.
    pub(crate) fn version_of(&self, task: &ActiveTask) -> Option<u64> {
        let mut newest_first = self.versions.iter().rev();
        let found =
            newest_first.find(|(_, spec)| task.version() == Some(spec.digest()) && !spec.has_other_image_than(&task.status));
        found.map(|(version, _)| *version)
    }

    /// `surroundings` are those of the task's version, or else of the current one.
    pub(crate) fn take_over(
        &mut self,
        index: u32,
        task: &ActiveTask,
        surroundings: &Surroundings,
        active: &ActiveTasks<'_>,
        step: &mut Step,
    ) {
        let known = self.version_of(task);
        let version = known.unwrap_or(self.version);
        let spec = self.spec_of(version).clone();
        let may_lose_auth = known.is_none() && task.version() != Some(IDLE) && may_be_less_protected(&spec, task);
        // This comes first, because the data needs its password even if the task cannot be kept.
        if may_lose_auth {
            self.change(step, |state| state.awaits_deploy = true);
        }
        let Some(ports) = spec.port_names().map(|name| task.port(name)).collect() else { return };
        let has_volume = !task.offer.resources.persistent_volumes().is_empty();
        let is_wanted = task.version() != Some(IDLE)
            && spec.service.stateful == task.reservation.is_some()
            && spec.service.volume.is_some() == has_volume;
        let addresses = Addresses::of_found_task(task);
        let continues = spec.service.stateful || may_lose_auth;
        let unknown = Configuration::unknown(continues.then_some(self.state.restarts));
        let configuration = Configuration { addresses: addresses.clone(), ..unknown }.text();
        if !is_wanted || !self.replicas.take_over(index, Found { task, version, configuration, ports }, active, step) {
            return;
        }
        tracing::info!(task = %task.status.task_id, is_known_version = known.is_some(), "keeping a task that is newer than the state");
        // The task of the backup may have been reported as lost already. It has not failed, but was replaced by this one.
        let replaced = self.replicas.all()[&index].last_task.as_ref();
        if self.last_failure.as_ref().is_some_and(|failure| Some(&failure.task) == replaced) {
            self.last_failure = None;
        }
        if known.is_some()
            && let Some(run) = &self.replicas.all()[&index].run
            && let Ok((_, rendered)) = render(&spec, surroundings, &self.replicas, index, &run.site, self.state.restarts)
        {
            self.replicas.reconfigured(index, Configuration { addresses, ..rendered }.text(), step);
        }
    }

    /// Records which stateful instances have no task among `active`. Returns whether those have changed.
    pub(crate) fn note_unconfirmed(&mut self, active: &ActiveTasks<'_>, step: &mut Step) -> bool {
        let is_unconfirmed =
            |replica: &Replica| replica.home.is_some() && !replica.runs().any(|run| active.contains_key(&run.task));
        let in_service = self.replicas.all().range(..self.state.count);
        let unconfirmed = in_service.filter(|(_, replica)| is_unconfirmed(replica)).map(|(index, _)| *index).collect_set();
        let has_changed = unconfirmed != self.state.unconfirmed;
        self.change(step, |state| state.unconfirmed = unconfirmed);
        has_changed
    }

    /// The instances whose tasks are of a revision that the stored state lacks.
    pub(crate) fn of_unknown_revision(&self) -> Vec<u32> {
        let is_unknown = |run: &Run| !run.is_stopping && Configuration::parse(&run.configuration).is_unknown();
        let all = self.replicas.all().iter();
        all.filter(|(_, replica)| replica.runs().any(is_unknown)).map(|(index, _)| *index).collect()
    }

    /// The commands that bring back the revision that the restored state lacks.
    pub(super) fn redeploy_advice(&self) -> String {
        let stack = &self.spec.stack.name;
        if self.spec.package.is_none() {
            "deploy the stack's latest file again".to_owned()
        } else if self.state.awaits_deploy && self.spec.is_open() {
            format!(
                "run `mesos service down {stack}` and `mesos package upgrade {stack} --set auth=true`, or add --yes to the upgrade alone to stay open"
            )
        } else {
            format!("run `mesos package upgrade {stack}` with the options that were set since the backup")
        }
    }

    /// Why no instance may start, and what to do.
    pub(crate) fn deploy_warning(&self) -> Option<String> {
        self.state.awaits_deploy.then(|| {
            format!(
                "no instance starts, because the masters' restored revision may lack a password or secret of a newer one; {}",
                self.redeploy_advice()
            )
        })
    }

    /// Makes the next review restart those instances, because a user has said which revision is wanted.
    pub(crate) fn outdate_unknown_revisions(&mut self, step: &mut Step) {
        self.change(step, |state| state.awaits_deploy = false);
        for index in self.of_unknown_revision() {
            self.replicas.reconfigured(index, Configuration::unknown(None).text(), step);
        }
    }
}
