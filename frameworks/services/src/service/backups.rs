//! Backups and restores of one service. An *operation* is a list of stages, and is stored, so a new leader continues it.
//!
//! | Operation | Stages |
//! |---|---|
//! | Backup with a hook | Begin, Find, Save, Commit |
//! | Backup of volumes | Begin, Find, Stop, Save, Commit |
//! | Restore | Describe, Verify, Stop, Load, Switch. Stop comes first if an instance is not ready. |
//! | Restore of keyed actors, while their program runs on some instance | Describe, Verify, Check, Stop, Load, Switch |
//!
//! Stop replaces each task with an *idle* one, which holds the volume but does not run the program. The other stages are
//! [transfers](mesos_executors::backups) or scripts that the instances' executors run. Load puts the new data
//! beside the old, so only Switch changes what the program will see.

mod losses;
mod parts;
mod requests;
mod schedule;
mod scripts;

use std::{collections::BTreeSet, time::Duration};

use libprocess::collections::Collect;
use mesos_executors::{backups::Manifest, command::requests::Reply};
use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use self::parts::Parts;
pub(super) use self::{requests::OLD_AGENT_REFUSAL, scripts::discard_staged};
use super::{Service, calls::Purpose, schedule::Next};
use crate::model::{BackupKind, BackupView};

/// The start of the key of a service's timer.
pub(crate) const TIMER: &str = "backups:";
/// The stored configuration of an idle task.
pub(super) const IDLE: &str = "idle";
const KEPT_RESULTS: usize = 10;
/// Where an agent with default flags mounts the volume in an image.
const MOUNTED_VOLUME: &str = "/mnt/mesos/sandbox/data";
/// How long idle tasks may take to start, after the kill grace period.
const STOP_TIMEOUT: Duration = secs(180);

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Backups {
    operation: Option<Operation>,
    /// The last operations, oldest first.
    results: Vec<BackupView>,
    next: Option<Next>,
    /// A restore has begun to overwrite the volumes, and none has finished. The program must not start on them.
    is_incomplete: bool,
    /// The id of the stack whose volumes were restored.
    pub(super) data_id: Option<String>,
    /// The instances that have got an empty volume since the last backup or restore, and cannot get their data from another.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) lost: BTreeSet<u32>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Operation {
    view: BackupView,
    stage: Stage,
    /// The stages that follow.
    rest: Vec<Stage>,
    /// The instances that have yet to finish the stage.
    pending: BTreeSet<u32>,
    /// The instance for the stages that need only one.
    worker: u32,
    /// Set from Stop on: when that stage fails, in seconds since the Unix epoch.
    stop_deadline: Option<u64>,
    /// That of the volumes that are being restored.
    data_id: Option<String>,
    /// Set if a keyed backup has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    parts: Option<Parts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    Begin,
    Find,
    Stop,
    Save,
    Commit,
    Describe,
    Verify,
    /// Asks the running program whether it can read the backup.
    Check,
    Load,
    /// Replaces the old data with what was loaded. It is not in `rest`, because it follows every Load.
    Switch,
}

impl Operation {
    fn purpose(&self) -> Purpose {
        if self.view.kind == BackupKind::Restore { Purpose::Restore } else { Purpose::Backup }
    }

    /// Each leader derives the same id, so it gets the reply to a request of the one before.
    fn run_id(&self) -> String {
        match self.round() {
            _ if self.stage == Stage::Switch => format!("{}/switch", self.view.id),
            0 => format!("{}/{}", self.view.id, self.rest.len()),
            round => format!("{}/{}/{round}", self.view.id, self.rest.len()),
        }
    }

    /// What to add to an instance's failure. A full disk often does not show in it: tar's last line names no cause, and a disk
    /// quota ends the task.
    fn advice(&self) -> &'static str {
        if self.stage == Stage::Load {
            "; check that the volume and its disk have space for both the old and the new data"
        } else {
            ""
        }
    }
}

impl Backups {
    pub(super) fn is_unused(&self) -> bool {
        *self == Backups::default()
    }

    pub(crate) fn needs_idle_tasks(&self) -> bool {
        self.is_incomplete || self.operation.as_ref().is_some_and(|operation| operation.stop_deadline.is_some())
    }

    pub(super) fn wanted_calls(&self) -> Vec<(u32, Purpose)> {
        let Some(operation) = &self.operation else { return Vec::new() };
        operation.pending.iter().map(|index| (*index, operation.purpose())).collect()
    }

    /// The last operations, and the one in progress.
    pub(crate) fn views(&self) -> Vec<BackupView> {
        let running =
            self.operation.iter().map(|operation| BackupView { progress: self.progress(), ..operation.view.clone() });
        self.results.iter().cloned().chain(running).collect()
    }

    pub(crate) fn progress(&self) -> Option<String> {
        let text = match self.operation.as_ref()?.stage {
            Stage::Begin | Stage::Find => "checking the location of the backup",
            Stage::Stop => "stopping the instances to copy their data",
            Stage::Save | Stage::Commit => "writing the backup",
            Stage::Describe | Stage::Verify | Stage::Check => "verifying the backup",
            Stage::Load | Stage::Switch => "restoring the backup",
        };
        Some(text.to_owned())
    }

    /// Why the last backup failed.
    pub(super) fn failure(&self) -> Option<&String> {
        self.results.iter().rfind(|result| result.kind != BackupKind::Restore)?.failure.as_ref()
    }
}

impl Service {
    /// Whether a restore has failed halfway.
    pub(crate) fn needs_restore(&self) -> bool {
        self.state.backups.is_incomplete && self.state.backups.operation.is_none() && !self.conditions.stops
    }

    /// The unreachable host that the backup or restore in progress waits for.
    pub(crate) fn host_awaited_by_backup(&self) -> Option<&str> {
        let operation = self.state.backups.operation.as_ref()?;
        let mut in_service = self.replicas.all().range(..self.index_limit());
        in_service.find_map(|(index, replica)| {
            if operation.stage != Stage::Stop && !operation.pending.contains(index) {
                return None;
            }
            Some(replica.unreachable()?.site.location.hostname())
        })
    }

    /// The stage of the backup or restore in progress, and what holds it up.
    pub(crate) fn backup_progress(&self) -> Option<String> {
        let progress = self.state.backups.progress()?;
        match self.host_awaited_by_backup() {
            Some(host) => Some(format!("{progress}, but {host} is unreachable; if that host is lost, replace its instance")),
            None => Some(progress),
        }
    }

    /// A restore writes to the volume of every instance.
    fn check_reachable(&self) -> Result<(), String> {
        for (index, replica) in self.replicas.all().range(..self.index_limit()) {
            if let Some(run) = replica.unreachable() {
                let (host, group) = (run.site.location.hostname(), self.spec.group());
                return Err(format!(
                    "instance {index} is on {host}, which is unreachable; bring that host back, or first run \
                     `mesos service replace {group}-{index}`"
                ));
            }
        }
        Ok(())
    }

    /// Whether all instances have the current revision, and none is being added or removed.
    pub(super) fn check_unchanging(&self) -> Result<(), String> {
        self.check_not_busy()?;
        if let Some(warning) = self.deploy_warning() {
            return Err(warning);
        }
        let count = self.index_limit();
        let is_current = self.replicas.all().range(..count).all(|(_, replica)| {
            // Idle tasks are all restarted at once, so it is enough that their successors will be current.
            replica.is_current(self.version) || (self.state.backups.is_incomplete && replica.version == self.version)
        });
        if count == 0 {
            Err("the service has no instances; scale it up".to_owned())
        } else if !is_current || self.conditions.awaits_release || !self.replicas.is_placed(count) {
            Err("the service is being started, updated or scaled; wait for that, or roll it back".to_owned())
        } else {
            Ok(())
        }
    }

    /// The instance that would lead a backup, or why none can begin.
    fn backup_worker(&self) -> Result<u32, String> {
        self.check_unchanging()?;
        let service = &self.spec.service;
        if service.copies_volumes() && !self.is_settled() {
            return Err("a copy of the volumes needs all instances to be ready; see `mesos service ps`".to_owned());
        }
        match service.backup.as_ref().and_then(|backup| backup.role.as_ref()) {
            Some(role) => {
                self.with_role(role).next().ok_or(format!("no ready instance has the role {role}; see `mesos service ps`"))
            }
            None => self.ready().next().ok_or_else(|| "no instance is ready; see `mesos service ps`".to_owned()),
        }
    }

    pub(crate) fn start_backup(
        &mut self,
        kind: BackupKind,
        location: String,
        step: &mut Step,
    ) -> Result<BackupView, String> {
        let worker = self.backup_worker()?;
        let stages: &[Stage] = if self.spec.service.copies_volumes() {
            &[Stage::Begin, Stage::Find, Stage::Stop, Stage::Save, Stage::Commit]
        } else {
            &[Stage::Begin, Stage::Find, Stage::Save, Stage::Commit]
        };
        let time = jiff::Timestamp::from_millisecond(step.now().as_millis() as i64).unwrap_or_default();
        let name = format!("{}-{}", self.spec.group(), time.strftime("%Y%m%dT%H%M%S%.3fZ"));
        Ok(self.start_operation(kind, location, name, worker, stages, step))
    }

    /// With an empty name, it takes this service's newest backup.
    pub(crate) fn start_restore(&mut self, location: String, name: String, step: &mut Step) -> Result<BackupView, String> {
        self.check_reachable()?;
        self.check_unchanging()?;
        if let Some(kept) = self.replicas.all().range(self.index_limit()..).find_map(|(_, replica)| replica.home.as_ref()) {
            return Err(format!(
                "a removed instance would bring the old data back; scale up again, or run `mesos service volumes destroy {}`",
                kept.id
            ));
        }
        let service = &self.spec.service;
        let mut texts = service.hooks.restore.iter().chain(service.env.values()).chain(service.files.values());
        if service.hooks.restore.is_some() && texts.any(|text| text.0.contains(MOUNTED_VOLUME)) {
            return Err(format!(
                "the hook restore would write into the old data at {MOUNTED_VOLUME}; in the stack file, replace that path with \
                 data or $SERVICE_DATA"
            ));
        }
        if let Some(checker) = self.backup_checker() {
            let stages = [Stage::Describe, Stage::Verify, Stage::Check, Stage::Stop, Stage::Load];
            return Ok(self.start_operation(BackupKind::Restore, location, name, checker, &stages, step));
        }
        let stages = if self.has_converged {
            [Stage::Describe, Stage::Verify, Stage::Stop, Stage::Load]
        } else {
            [Stage::Stop, Stage::Describe, Stage::Verify, Stage::Load]
        };
        Ok(self.start_operation(BackupKind::Restore, location, name, 0, &stages, step))
    }

    /// An instance whose keyed program runs, and can check a backup. After the loss of a majority, none is ready.
    fn backup_checker(&self) -> Option<u32> {
        self.ready().chain(0..self.index_limit()).find(|index| self.can_check_backups(*index))
    }

    /// Such an instance also writes and restores parts.
    fn can_check_backups(&self, index: u32) -> bool {
        self.running(index).is_some_and(|run| self.calls.checks_backups(&run.task))
    }

    fn start_operation(
        &mut self,
        kind: BackupKind,
        location: String,
        name: String,
        worker: u32,
        stages: &[Stage],
        step: &mut Step,
    ) -> BackupView {
        let started = step.now().as_secs();
        let view =
            BackupView { id: step.new_id(), kind, location, name, started, bytes: None, progress: None, failure: None };
        let operation = Operation {
            view: view.clone(),
            stage: stages[0],
            rest: stages.to_vec(),
            pending: BTreeSet::new(),
            worker,
            stop_deadline: None,
            data_id: None,
            parts: if kind == BackupKind::Restore { None } else { self.parts_of_backup() },
        };
        self.enter_next_stage(operation, step);
        BackupView { progress: self.state.backups.progress(), ..view }
    }

    fn enter_next_stage(&mut self, mut operation: Operation, step: &mut Step) {
        if operation.stage == Stage::Load {
            // Without all instances, the switch would fail halfway.
            if let Some(index) = (0..self.index_limit()).find(|index| self.running(*index).is_none()) {
                return self.fail_backup(&format!("the task of instance {index} has ended; try again"), step);
            }
            operation.rest.push(Stage::Switch);
        }
        if operation.rest.is_empty() {
            self.change(step, |state| state.backups.lost.clear());
            if operation.stage == Stage::Switch {
                self.replicas.disband(step);
                self.change(step, |state| {
                    state.backups.is_incomplete = false;
                    state.backups.data_id = operation.data_id;
                    state.updated = None;
                });
            }
            return self.record_result(operation.view, step);
        }
        operation.stage = operation.rest.remove(0);
        let all = BTreeSet::from_iter(0..self.index_limit());
        operation.pending = match (operation.stage, &operation.parts) {
            (Stage::Stop, _) => BTreeSet::new(),
            (Stage::Find, _) => self.ready().chain([operation.worker]).collect_set(),
            (Stage::Load | Stage::Switch, _) => all,
            (Stage::Save, Some(Parts::SavedBy(writers))) => writers.iter().copied().collect_set(),
            (Stage::Save | Stage::Verify, _) if self.spec.service.copies_volumes() => all,
            _ => BTreeSet::from([operation.worker]),
        };
        if operation.stage == Stage::Stop {
            operation.stop_deadline = Some((step.now() + self.spec.service.kill_grace() + STOP_TIMEOUT).as_secs());
            // Instances that wait after a failure must not hold it up.
            for index in 0..self.index_limit() {
                self.replicas.restart(index, step);
            }
        }
        let overwrites = operation.stage == Stage::Switch;
        if overwrites {
            // New instances take a new revision without waiting for each other, which may be needed after a failure.
            self.replicas.disband(step);
        }
        self.change(step, |state| {
            state.backups.is_incomplete |= overwrites;
            state.backups.operation = Some(operation);
        });
    }

    fn record_result(&mut self, result: BackupView, step: &mut Step) {
        self.change(step, |state| {
            state.backups.operation = None;
            state.backups.results.push(result);
            if state.backups.results.len() > KEPT_RESULTS {
                state.backups.results.remove(0);
            }
        });
    }

    /// Ends the operation in progress, if there is one.
    pub(crate) fn fail_backup(&mut self, why: &str, step: &mut Step) {
        let Some(operation) = self.state.backups.operation.clone() else { return };
        self.cancel_transfers(&operation, step);
        let view = operation.view;
        tracing::warn!(service = self.spec.group(), kind = ?view.kind, why, "a backup or restore has failed");
        let effect = match view.kind {
            BackupKind::Restore if self.state.backups.is_incomplete => {
                ". The service stays stopped until a restore succeeds"
            }
            BackupKind::Restore => ". The data is unchanged",
            _ => "",
        };
        self.record_result(BackupView { failure: Some(format!("{why:.600}{effect}")), ..view }, step);
    }

    pub(super) fn on_backup_reply(&mut self, index: u32, reply: Reply, step: &mut Step) {
        let current = self.state.backups.operation.clone();
        let Some(mut operation) = current.filter(|operation| operation.run_id() == reply.run) else { return };
        if let Some(why) = reply.failure {
            let output = reply.output.lines().last().map(|line| format!(": {line}")).unwrap_or_default();
            return self.fail_backup(&format!("instance {index}: {why}{output}{}", operation.advice()), step);
        }
        let manifest = serde_json::from_str::<Manifest>(&reply.output);
        if let Ok(manifest) = &manifest {
            operation.view.bytes = Some(manifest.sizes.iter().fold(0, |sum: u64, size| sum.saturating_add(*size)));
        }
        if operation.stage == Stage::Describe {
            let Ok(manifest) = manifest else { return self.fail_backup("the agent sent an invalid manifest", step) };
            // An executor of release 0.6.0 falls back on another service's backup.
            let group = self.spec.group();
            if operation.view.name.is_empty() && manifest.name.rsplit_once('-').is_none_or(|(service, _)| service != group) {
                let advice = format!("to use another service's, name it with --backup: {:.200}", manifest.name);
                return self.fail_backup(&format!("{group} has no backup there; {advice}"), step);
            }
            if let Err(why) = self.check_manifest(&manifest) {
                return self.fail_backup(&format!("{:.100} {why}", manifest.name), step);
            }
            if !manifest.has_volumes && manifest.sizes.len() > 1 {
                operation.parts = Some(Parts::Restored { count: manifest.sizes.len() as u32, round: 0 });
            }
            operation.view.name = manifest.name;
            operation.data_id = manifest.has_volumes.then_some(manifest.data_id);
        }
        operation.pending.remove(&index);
        if operation.pending.is_empty() && !operation.next_round(self.index_limit()) {
            self.enter_next_stage(operation, step);
        } else {
            self.change(step, |state| state.backups.operation = Some(operation));
        }
    }

    /// Call it before the replicas are advanced.
    pub(super) fn advance_backups(&mut self, step: &mut Step) {
        if self.spec.service.backup.is_none() && self.state.backups.is_unused() {
            return;
        }
        self.note_empty_start(step);
        self.check_operation(step);
        self.follow_schedule(step);
    }

    fn check_operation(&mut self, step: &mut Step) {
        let Some(operation) = self.state.backups.operation.clone() else { return };
        if self.conditions.stops {
            return self.fail_backup("the stack was taken down", step);
        }
        if let Some(index) = operation.pending.iter().find(|index| self.running(**index).is_none()) {
            let advice = operation.advice();
            return self.fail_backup(&format!("the task of instance {index} has ended{advice}; try again"), step);
        }
        if operation.stage != Stage::Stop {
            return;
        }
        let deadline = secs(operation.stop_deadline.unwrap_or(0));
        let is_idle = |index: &u32| self.running(*index).is_some_and(|run| run.configuration == IDLE);
        match (0..self.index_limit()).find(|index| !is_idle(index)) {
            None => self.enter_next_stage(operation, step),
            Some(index) if step.now() >= deadline => {
                self.fail_backup(
                    &format!("cannot reach the volume of instance {index}; bring its host back, or replace it"),
                    step,
                );
            }
            Some(_) => self.wake_for_backups(deadline, step),
        }
    }

    fn wake_for_backups(&self, time: Duration, step: &mut Step) {
        step.wake_at(format!("{TIMER}{}", self.spec.group()), time);
    }
}
