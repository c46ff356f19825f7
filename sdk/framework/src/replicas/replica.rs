//! The stored record of one replica, its states, and the transitions between them.

use std::time::Duration;

use libprocess::time::{mins, secs};
use mesos_driver::Backoff;
use mesos_protocol::{
    ids::TaskId,
    status::{Reason, TaskStatus},
};
use serde::{Deserialize, Serialize};

use super::{Home, Run, Site, launches::Queued, run::RunState};
use crate::{
    Step,
    tasks::{Outcome, Task},
};

/// A volume that no task has reached probably does not exist, so the record of its release expires soon unless it appears.
const UNCONFIRMED_RELEASE_TIME: Duration = mins(24 * 60);

/// Whether the other replicas count this one as their peer. The [module's documentation](super) has the diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    /// It has not joined yet, or has left.
    Outside,
    Joined,
    /// It has been told to leave, and is a member until it has left.
    Leaving,
}

/// Whether a replica has to be watched. The [module's documentation](super) has the diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It has not been watched since it entered service.
    Starting,
    /// It has been watched. It stays in this stage when its task fails and is launched again.
    Steady,
    /// It belongs to the current batch of an update, or is surging off a drained agent.
    Updating {
        /// It was `Starting` when it entered the batch.
        is_new: bool,
    },
}

impl Stage {
    pub(super) fn is_new(self) -> bool {
        matches!(self, Stage::Starting | Stage::Updating { is_new: true })
    }
}

/// One index of a group.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Replica {
    /// The version of its next task.
    pub version: u64,
    /// Its task.
    pub run: Option<Run>,
    /// The task that `run` is replacing.
    pub old: Option<Run>,
    /// Its reservation, if it is stateful and has been placed.
    pub home: Option<Home>,
    /// Where it was before its reservation was given up.
    pub replaced: Option<Site>,
    // The next four fields store `Membership` and `Stage`, and show them to frameworks. Only `set_membership` and `set_stage`
    // write them.
    /// It has joined its group and has not left.
    pub has_joined: bool,
    /// It has been told to leave.
    pub is_leaving: bool,
    /// It has not been watched since it entered service.
    pub is_new: bool,
    is_updating: bool,
    /// The tasks that have failed since it was last ready.
    pub failures: u32,
    /// The tasks that have ended without a request.
    pub restarts: u32,
    /// Why the last of them ended, until it is ready again.
    pub message: Option<String>,
    /// The last of them.
    pub last_task: Option<TaskId>,
    #[serde(skip, default = "backoff")]
    pub(super) backoff: Backoff,
    #[serde(skip)]
    pub(super) queued: Option<Queued>,
    #[serde(skip)]
    pub(super) confirmed_until: Duration,
}

fn backoff() -> Backoff {
    Backoff::new(secs(1), 2.0, mins(5))
}

impl Replica {
    pub(super) fn new(version: u64) -> Replica {
        Replica {
            version,
            run: None,
            old: None,
            home: None,
            replaced: None,
            has_joined: false,
            is_leaving: false,
            is_new: true,
            is_updating: false,
            failures: 0,
            restarts: 0,
            message: None,
            last_task: None,
            backoff: backoff(),
            queued: None,
            confirmed_until: Duration::ZERO,
        }
    }

    pub(super) fn membership(&self) -> Membership {
        match (self.has_joined, self.is_leaving) {
            (false, _) => Membership::Outside,
            (true, false) => Membership::Joined,
            (true, true) => Membership::Leaving,
        }
    }

    fn set_membership(&mut self, membership: Membership) {
        self.has_joined = membership != Membership::Outside;
        self.is_leaving = membership == Membership::Leaving;
    }

    pub(super) fn stage(&self) -> Stage {
        match (self.is_updating, self.is_new) {
            (false, true) => Stage::Starting,
            (false, false) => Stage::Steady,
            (true, is_new) => Stage::Updating { is_new },
        }
    }

    fn set_stage(&mut self, stage: Stage) {
        self.is_new = stage.is_new();
        self.is_updating = matches!(stage, Stage::Updating { .. });
    }

    /// The state of its newer task, if it has one.
    pub(super) fn run_state(&self) -> Option<RunState> {
        self.run.as_ref().map(Run::state)
    }

    /// Its active tasks, the newer first.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.run.iter().chain(&self.old)
    }

    pub(super) fn runs_mut(&mut self) -> impl Iterator<Item = &mut Run> {
        self.run.iter_mut().chain(&mut self.old)
    }

    pub(super) fn find_run(&mut self, task: &TaskId) -> Option<&mut Run> {
        self.runs_mut().find(|run| run.task == *task)
    }

    pub(super) fn has_tasks(&self) -> bool {
        self.run.is_some() || self.old.is_some()
    }

    pub(super) fn is_member(&self) -> bool {
        self.membership() != Membership::Outside
    }

    /// Whether it has joined, and one of its tasks is up.
    pub fn is_ready(&self) -> bool {
        self.is_member() && self.runs().any(Run::is_up)
    }

    /// Like [`is_ready`](Self::is_ready), but a task that is being replaced does not count.
    pub(super) fn is_ready_by_newer_task(&self) -> bool {
        self.is_member() && self.run.as_ref().is_some_and(Run::is_up)
    }

    /// Whether it has this version, and its task is not stale.
    pub fn is_current(&self, version: u64) -> bool {
        self.version == version && self.run.as_ref().is_none_or(|run| run.version == version && !run.is_stale)
    }

    /// Whether it belongs to the current batch of an update.
    pub fn is_updating(&self) -> bool {
        matches!(self.stage(), Stage::Updating { .. })
    }

    pub(super) fn has_volume(&self) -> bool {
        self.home.as_ref().is_some_and(Home::has_volume)
    }

    /// Whether it has a volume on which a task may have run.
    pub fn may_have_data(&self) -> bool {
        self.home.as_ref().is_some_and(|home| home.has_volume() && home.is_confirmed)
    }

    /// Whether nothing is left to do for this version.
    pub(super) fn is_in_place(&self, version: u64) -> bool {
        self.is_current(version) && self.is_ready() && self.is_steady()
    }

    /// Whether it has been watched, and is not being replaced.
    pub fn is_steady(&self) -> bool {
        self.stage() == Stage::Steady && self.old.is_none()
    }
}

// Transitions of the membership.
impl Replica {
    /// `Outside` → `Joined`.
    pub(super) fn on_joined(&mut self) {
        if self.membership() == Membership::Outside {
            self.set_membership(Membership::Joined);
        }
    }

    /// `Joined` → `Leaving`.
    pub(super) fn on_told_to_leave(&mut self) {
        self.set_membership(Membership::Leaving);
    }

    /// `Leaving` → `Outside`.
    pub(super) fn on_left(&mut self, step: &mut Step) {
        self.set_membership(Membership::Outside);
        self.stop_all_tasks(step);
    }

    /// `Leaving` → `Outside`, and it is new again. Its task is killed to abort the departure, and the next one joins.
    pub(super) fn on_wanted_again(&mut self, step: &mut Step) {
        self.set_stage(if self.is_updating() { Stage::Updating { is_new: true } } else { Stage::Starting });
        self.on_left(step);
    }
}

// Transitions of the stage.
impl Replica {
    /// Any stage → `Updating`.
    pub(super) fn on_entered_batch(&mut self) {
        self.set_stage(Stage::Updating { is_new: self.stage().is_new() });
    }

    /// `Updating` → the stage that it had before, because its update has failed or is no longer wanted.
    pub(super) fn on_update_abandoned(&mut self) {
        self.set_stage(if self.stage().is_new() { Stage::Starting } else { Stage::Steady });
    }

    /// Any stage → `Starting`, for a replica without tasks. It then gets the next version without waiting for its turn.
    pub(super) fn on_starting_over(&mut self) {
        self.set_stage(Stage::Starting);
    }

    /// Any stage → `Steady`, because its newer task has been up for long enough.
    pub(super) fn on_watched(&mut self, step: &mut Step) {
        self.set_stage(Stage::Steady);
        self.failures = 0;
        self.message = None;
        if let Some(old) = &mut self.old {
            old.stop(step);
        }
    }
}

// Transitions of both.
impl Replica {
    /// Makes a surplus replica new again that keeps its volume and has no task. Returns whether it has changed.
    ///
    /// It stays `Joined` only if the whole group has stopped. Otherwise it would be started again in order to leave.
    pub(super) fn on_parked(&mut self, has_group_stopped: bool) -> bool {
        let membership = match self.membership() {
            Membership::Joined if has_group_stopped => Membership::Joined,
            _ => Membership::Outside,
        };
        if self.stage().is_new() && self.membership() == membership {
            return false;
        }
        self.set_membership(membership);
        self.set_stage(Stage::Starting);
        true
    }

    /// Any state → `Outside` and `Starting`.
    pub(super) fn on_disbanded(&mut self) {
        self.set_membership(Membership::Outside);
        self.set_stage(Stage::Starting);
        self.replaced = None;
    }

    /// Any state → `Outside` and `Starting`, if it has a reservation. One without a volume is always released.
    pub(super) fn give_up_home(&mut self, volume: VolumeFate, step: &mut Step) {
        let Some(site) = self.release_home(volume, step) else { return };
        if self.is_member() {
            self.replaced = Some(site);
        }
        self.set_membership(Membership::Outside);
        self.set_stage(Stage::Starting);
        self.backoff.reset();
    }

    /// Returns where the reservation was.
    pub(super) fn release_home(&mut self, volume: VolumeFate, step: &mut Step) -> Option<Site> {
        let home = self.home.take()?;
        if volume == VolumeFate::Destroy || !home.has_volume() {
            step.destroy_volume(&home.id, &home.role);
        } else {
            step.disown(&home.id, &home.role);
            if home.is_confirmed {
                step.release_volume(&home.id);
            } else {
                step.release_until(&home.id, step.now + UNCONFIRMED_RELEASE_TIME);
            }
        }
        Some(home.site)
    }
}

/// What becomes of the volume in a reservation that is given up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VolumeFate {
    /// It becomes an unknown volume, which can be adopted.
    Keep,
    Destroy,
}

impl VolumeFate {
    pub(super) fn of_request(destroys_data: bool) -> VolumeFate {
        if destroys_data { VolumeFate::Destroy } else { VolumeFate::Keep }
    }
}

// Tasks.
impl Replica {
    /// Stops its newer task.
    pub(super) fn stop_task(&mut self, step: &mut Step) {
        if let Some(run) = &mut self.run {
            run.stop(step);
        }
    }

    pub(super) fn stop_all_tasks(&mut self, step: &mut Step) {
        for run in self.runs_mut() {
            run.stop(step);
        }
    }

    /// Stops its newer task. The next one starts without back-off.
    pub(super) fn restart(&mut self, step: &mut Step) {
        self.backoff.reset();
        self.stop_task(step);
    }

    /// Removes a task that has ended. Returns its version if that counts as a failure.
    pub(super) fn on_task_ended(
        &mut self,
        task: &Task,
        outcome: Outcome,
        status: &TaskStatus,
        step: &mut Step,
    ) -> Option<u64> {
        self.old.take_if(|old| old.task == task.id);
        let run = self.run.take_if(|run| run.task == task.id)?;
        let has_lost_agent = outcome == Outcome::Lost || status.reason == Some(Reason::AgentDraining);
        if has_lost_agent && !self.has_volume() {
            self.give_up_home(VolumeFate::Keep, step);
        }
        if task.is_killing || outcome == Outcome::NeverStarted {
            return None;
        }
        self.restarts = self.restarts.saturating_add(1);
        self.last_task = Some(run.task);
        let message = format!("{:.500}", status.message.clone().unwrap_or_else(|| status.state.to_string()));
        if has_lost_agent {
            self.message = Some(message);
            return None;
        }
        self.on_failed(message, step.now);
        Some(run.version)
    }

    /// Counts a task that has failed or could not be described, and delays the next one.
    pub(super) fn on_failed(&mut self, message: String, now: Duration) {
        self.failures = self.failures.saturating_add(1);
        self.message = Some(message);
        self.backoff.fail(now);
    }

    /// The cause that a rollout reports for this replica's last failure.
    pub(super) fn describe_failure(&self, index: u32) -> String {
        format!("instance {index} failed: {}", self.message.as_deref().unwrap_or_default())
    }
}
