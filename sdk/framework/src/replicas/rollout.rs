//! The progress towards one version: its states, its transitions and its stored record.

use std::{collections::BTreeSet, mem::take, time::Duration};

use mesos_protocol::units::display_duration;
use serde::{Deserialize, Serialize};

use super::{
    ROLLOUT_PREFIX, Replica, Replicas,
    plan::{Batching, Plan},
    replica::Stage,
};
use crate::Step;

/// The [module's documentation](super) has the diagram.
#[derive(Default)]
enum State {
    /// All replicas have reached the version.
    #[default]
    Idle,
    Running(Progress),
    /// The update has failed, so no existing replica gets the version any more.
    Paused {
        progress: Progress,
        cause: String,
    },
}

#[derive(Clone, Default)]
struct Progress {
    /// The replicas that have been updated and watched.
    passed: u32,
    /// The tasks of the version that have failed.
    failures: u32,
    last_failure: Option<String>,
    /// Since when a replica has been awaited, without another one entering or leaving the batch. It is not stored.
    stalled_since: Option<Duration>,
}

#[derive(Default)]
pub(super) struct Rollout {
    pub(super) version: u64,
    state: State,
    /// The replicas that have failed in an ordered update.
    pub(super) failed: BTreeSet<u32>,
    /// Since when a replaced replica has been awaited. It is not stored.
    pub(super) replacing_since: Option<Duration>,
}

impl Rollout {
    fn new(version: u64, state: State) -> Rollout {
        Rollout { version, state, ..Rollout::default() }
    }

    fn progress(&self) -> Option<&Progress> {
        match &self.state {
            State::Idle => None,
            State::Running(progress) | State::Paused { progress, .. } => Some(progress),
        }
    }

    fn progress_mut(&mut self) -> Option<&mut Progress> {
        match &mut self.state {
            State::Idle => None,
            State::Running(progress) | State::Paused { progress, .. } => Some(progress),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle)
    }

    pub(super) fn is_paused(&self) -> bool {
        matches!(self.state, State::Paused { .. })
    }

    /// The number of canaries that have not been watched yet.
    pub(super) fn remaining_canaries(&self, plan: &Plan<'_>) -> u32 {
        self.progress().map_or(0, |progress| plan.canaries.saturating_sub(progress.passed))
    }

    /// Any state → `Running`.
    fn on_new_version(&mut self, version: u64) {
        *self = Rollout::new(version, State::Running(Progress::default()));
    }

    /// Any state → `Idle`.
    fn on_converged(&mut self) {
        *self = Rollout::new(self.version, State::Idle);
    }

    /// `Running` → `Paused`. An ordered update can also fail while `Idle`. A paused rollout keeps its first cause.
    pub(super) fn on_failed(&mut self, cause: String) {
        self.state = match take(&mut self.state) {
            State::Idle => State::Paused { progress: Progress::default(), cause },
            State::Running(progress) => State::Paused { progress, cause },
            paused @ State::Paused { .. } => paused,
        };
    }

    /// `Paused` → `Running`, with its failures forgotten.
    fn on_resumed(&mut self) {
        if let Some(&Progress { passed, .. }) = self.progress() {
            *self = Rollout::new(self.version, State::Running(Progress { passed, ..Progress::default() }));
        }
    }

    /// Counts a replica that has been updated and watched.
    pub(super) fn on_replica_passed(&mut self) {
        if let Some(progress) = self.progress_mut() {
            progress.passed += 1;
        }
    }

    pub(super) fn restart_timeout(&mut self) {
        if let Some(progress) = self.progress_mut() {
            progress.stalled_since = None;
        }
    }
}

/// A [`Rollout`] as it is stored.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Record {
    version: u64,
    is_active: bool,
    passed: u32,
    failures: u32,
    last_failure: Option<String>,
    /// Why it is paused.
    failure: Option<String>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    failed: BTreeSet<u32>,
}

impl From<Record> for Rollout {
    fn from(Record { version, is_active, passed, failures, last_failure, failure, failed }: Record) -> Rollout {
        let progress = Progress { passed, failures, last_failure, stalled_since: None };
        let state = match failure {
            Some(cause) => State::Paused { progress, cause },
            None if is_active => State::Running(progress),
            None => State::Idle,
        };
        Rollout { version, state, failed, replacing_since: None }
    }
}

impl Replicas {
    /// Why the update to the target's version has failed. It is then paused, until the version changes or it is resumed.
    pub fn failure(&self) -> Option<&str> {
        match &self.rollout.state {
            State::Paused { cause, .. } => Some(cause),
            State::Idle | State::Running(_) => None,
        }
    }

    /// Gives a failed update another try.
    pub fn resume(&mut self, step: &mut Step) {
        if !self.rollout.is_idle() {
            self.rollout.on_resumed();
            self.save_rollout(step);
        }
    }

    pub(super) fn save_rollout(&self, step: &mut Step) {
        let Progress { passed, failures, last_failure, .. } = self.rollout.progress().cloned().unwrap_or_default();
        let record = Record {
            version: self.rollout.version,
            is_active: !self.rollout.is_idle(),
            passed,
            failures,
            last_failure,
            failure: self.failure().map(str::to_owned),
            failed: self.rollout.failed.clone(),
        };
        step.put_record(format!("{ROLLOUT_PREFIX}{}", self.group), &record);
    }

    /// Starts a rollout if the target has a new version.
    pub(super) fn begin_rollout(&mut self, plan: &Plan<'_>, step: &mut Step) {
        if self.rollout.version == plan.target.version {
            return;
        }
        self.rollout.on_new_version(plan.target.version);
        if let Batching::Ordered(_) = plan.batching {
            self.clear_batch();
        }
        self.save_rollout(step);
    }

    /// Counts a failed task against the rollout of its version.
    pub(super) fn count_failure(&mut self, version: u64, message: String, step: &mut Step) {
        if self.rollout.version == version
            && let Some(progress) = self.rollout.progress_mut()
        {
            progress.failures = progress.failures.saturating_add(1);
            progress.last_failure = Some(message);
            self.save_rollout(step);
        }
    }

    /// Ends the rollout when it has succeeded, and pauses it when it has failed.
    pub(super) fn check_rollout(&mut self, plan: &Plan<'_>, step: &mut Step) {
        let target = plan.target;
        if self.rollout.is_idle() {
            return;
        }
        if self.has_converged(target) {
            // The framework may go on to move the replicas that it has left at another version.
            if self.replicas.range(..target.count).all(|(_, replica)| replica.version == target.version) {
                self.rollout.on_converged();
                self.save_rollout(step);
            }
        } else if target.may_fail
            && let Some(cause) = self.find_failure(plan, step)
        {
            self.rollout.on_failed(cause);
            self.save_rollout(step);
        }
    }

    /// Why a running rollout has failed. Otherwise it starts the timeout, if a replica is awaited.
    fn find_failure(&mut self, plan: &Plan<'_>, step: &Step) -> Option<String> {
        let State::Running(progress) = &mut self.rollout.state else { return None };
        if plan.max_failures.is_reached_by(progress.failures) {
            return progress.last_failure.clone();
        }
        if plan.target.is_held {
            return None;
        }
        // A version that fits on no agent still fails at the timeout.
        let fits_somewhere = self.replicas.values().flat_map(Replica::runs).any(|run| run.version == plan.target.version);
        let is_awaited = |replica: &Replica| {
            if replica.is_deferred() && fits_somewhere {
                return false;
            }
            replica.stage() != Stage::Steady && replica.version == plan.target.version && !replica.is_ready_by_newer_task()
        };
        let (&index, _) = self.replicas.range(..plan.target.count).find(|(_, replica)| is_awaited(replica))?;
        let deadline = *progress.stalled_since.get_or_insert(step.now) + plan.timeout;
        if !self.alarm.check(deadline, step) {
            return None;
        }
        let cause = step.why_waiting(&self.owner(index)).map(|why| format!(": {why}")).unwrap_or_default();
        Some(format!("instance {index} was not ready within {}{cause}", display_duration(plan.timeout)))
    }
}
