//! Keeps the tasks that were launched after the backup from which the masters were restored.
//!
//! A task's discovery information has a digest of what it was made from, by which its version is recognised. It also has
//! the addresses that the task got, so that the task is restarted if a dependency has moved since.
//!
//! | Version | Stateless task | Stateful task |
//! |---|---|---|
//! | In the restored state | Continues, and is updated if that is not the current version | The same |
//! | Newer than the backup | Is replaced as in an update | Continues until the next `up`, `rollback` or `restart` |

use libprocess::collections::Collect;
use mesos_framework::{
    prelude::*,
    replicas::{ActiveTasks, Found, Replica, Run},
    volumes::inventory::ActiveTask,
};

use super::{Service, addresses::Addresses, backups::IDLE, launch::Configuration, members::Surroundings, render};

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
        let Some(ports) = spec.port_names().map(|name| task.port(name)).collect() else { return };
        let has_volume = !task.offer.resources.persistent_volumes().is_empty();
        let is_wanted = task.version() != Some(IDLE)
            && spec.service.stateful == task.reservation.is_some()
            && spec.service.volume.is_some() == has_volume;
        let addresses = Addresses::of_found_task(task);
        let unknown = Configuration::unknown(spec.service.stateful.then_some(self.state.restarts));
        let configuration = Configuration { addresses: addresses.clone(), ..unknown }.text();
        if !is_wanted || !self.replicas.take_over(index, Found { task, version, configuration, ports }, active, step) {
            return;
        }
        tracing::info!(task = %task.status.task_id, is_known_version = known.is_some(), "keeping a task that is newer than the state");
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

    /// Makes the next review restart those instances, because a user has said which revision is wanted.
    pub(crate) fn outdate_unknown_revisions(&mut self, step: &mut Step) {
        for index in self.of_unknown_revision() {
            self.replicas.reconfigured(index, Configuration::unknown(None).text(), step);
        }
    }
}
