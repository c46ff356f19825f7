//! Replaces tasks in batches: for a new version, because they are stale, or because their agent is being drained.

use std::{collections::BTreeSet, mem::swap, time::Duration};

use libprocess::time::secs;
use mesos_protocol::units::display_duration;
use serde::{Deserialize, Serialize};

use super::{Policy, ROLLOUT_PREFIX, Replica, Replicas, Run, Target};
use crate::{Step, maintenance::Phase};

/// A task that is not watched for an update counts as started once it has been up for this long.
const STABLE_TIME: Duration = secs(1);

/// The progress towards one version.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Rollout {
    pub(super) version: u64,
    is_active: bool,
    /// The replicas that have been updated and watched.
    passed: u32,
    failures: u32,
    last_failure: Option<String>,
    /// Why it has stopped.
    pub(super) failure: Option<String>,
    /// The replicas that have failed in an ordered update.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) failed: BTreeSet<u32>,
    #[serde(skip)]
    progress_at: Option<Duration>,
    #[serde(skip)]
    replacing_since: Option<Duration>,
}

impl Replicas {
    /// Why the update to the target's version has failed. It is then paused, until the version changes or it is resumed.
    pub fn failure(&self) -> Option<&str> {
        self.rollout.failure.as_deref()
    }

    /// Gives a failed update another try.
    pub fn resume(&mut self, step: &mut Step) {
        if self.rollout.is_active {
            let Rollout { version, passed, .. } = self.rollout;
            self.rollout = Rollout { version, passed, is_active: true, ..Rollout::default() };
            self.save_rollout(step);
        }
    }

    /// Whether only [`Target::holds_switch`] kept a batch from ending in the last `advance`.
    pub fn awaits_switch(&self) -> bool {
        self.awaits_switch
    }

    pub(super) fn begin_rollout(&mut self, target: &Target<'_>, step: &mut Step) {
        if self.rollout.version != target.version {
            self.rollout = Rollout { version: target.version, is_active: true, ..Rollout::default() };
            if target.order.is_some() {
                self.clear_batch();
            }
            self.save_rollout(step);
        }
    }

    pub(super) fn count_failure(&mut self, version: u64, message: String, step: &mut Step) {
        if self.rollout.is_active && self.rollout.version == version {
            self.rollout.failures = self.rollout.failures.saturating_add(1);
            self.rollout.last_failure = Some(message);
            self.save_rollout(step);
        }
    }

    pub(super) fn save_rollout(&self, step: &mut Step) {
        step.put(format!("{ROLLOUT_PREFIX}{}", self.group), &self.rollout);
    }

    fn is_at_canaries(&self, target: &Target<'_>) -> bool {
        self.rollout.is_active && !target.skips_canaries && self.rollout.passed < target.policy.canaries
    }

    /// Whether a batch that switches together has to wait.
    fn holds_batch(&mut self, target: &Target<'_>, watch: Duration, step: &Step) -> bool {
        let is_member = |(index, replica): &(&u32, &Replica)| {
            let is_added = |version| replica.is_new && self.rollout.is_active && version == target.version;
            target.version_of(**index).is_some_and(|version| replica.is_updating || is_added(version))
        };
        let mut members = self.replicas.iter().filter(is_member).peekable();
        if members.peek().is_none() {
            return false;
        }
        let up_since = |(index, replica): (&u32, &Replica)| {
            let is_wanted = |run: &&Run| Some(run.version) == target.version_of(*index);
            replica.run.as_ref().filter(|run| run.is_up()).filter(is_wanted)?.up_since
        };
        let Some(last) = members.try_fold(Duration::ZERO, |last, member| Some(last.max(up_since(member)?))) else {
            return true;
        };
        if !Self::is_due(&mut self.wake_at, last + watch, step) {
            return true;
        }
        self.awaits_switch = target.holds_switch;
        target.holds_switch
    }

    /// Ends the updates and first starts of the replicas that have been ready for long enough.
    pub(super) fn finish_watches(&mut self, target: &Target<'_>, step: &mut Step) {
        let policy = target.policy;
        let watch = if self.is_at_canaries(target) { policy.canary_watch } else { policy.watch };
        let passed = self.rollout.passed;
        self.awaits_switch = false;
        if policy.switches_together && self.holds_batch(target, watch, step) {
            return;
        }
        for (index, replica) in self.replicas.range_mut(..target.count) {
            let Some(run) = replica.run.as_ref().filter(|run| replica.has_joined && run.is_up()) else { continue };
            if !replica.is_new && !replica.is_updating && replica.message.is_none() {
                continue;
            }
            // After a rollback, the old task must not be stopped for the one that is no longer wanted.
            if target.version_of(*index).is_some_and(|version| replica.can_restore(version, step)) {
                continue;
            }
            let time = if replica.is_updating { watch } else { watch.min(STABLE_TIME) };
            if !Self::is_due(&mut self.wake_at, run.up_since.unwrap_or_default() + time, step) {
                continue;
            }
            if self.rollout.is_active && replica.is_updating && run.version == target.version {
                self.rollout.passed += 1;
            }
            self.rollout.progress_at = None;
            (replica.is_new, replica.is_updating, replica.failures, replica.message) = (false, false, 0, None);
            replica.old.iter_mut().for_each(|old| old.stop(step));
            self.edited.insert(*index);
        }
        if self.rollout.passed != passed {
            self.save_rollout(step);
        }
    }

    pub(super) fn leave_agents(&mut self, target: &Target<'_>, step: &mut Step) {
        if step.maintenance.is_empty() {
            return;
        }
        let mut unavailable = self.unavailable(true, target.policy, step);
        for (index, replica) in self.replicas.range_mut(..target.count) {
            let has_volume = replica.home.as_ref().is_some_and(|home| home.volume.is_some());
            let Some(run) = replica.run.as_ref().filter(|run| !run.is_stopping) else { continue };
            match step.maintenance.phase(&run.site.agent) {
                Some(Phase::Begun) => {}
                Some(Phase::Near) if !has_volume => {}
                _ => continue,
            }
            if target.policy.replaces_in_place() {
                self.is_disrupting = true;
                if !replica.may_stop(unavailable, target.policy) {
                    continue;
                }
                unavailable += u32::from(replica.is_ready());
                replica.runs_mut().for_each(|run| run.stop(step));
                if !has_volume {
                    replica.give_up_home(true, step);
                }
            } else {
                replica.replace_task(false, step);
            }
            self.edited.insert(*index);
        }
    }

    pub(super) fn update(&mut self, target: &Target<'_>, step: &mut Step) {
        if target.is_held {
            self.rollout.progress_at = None;
            return;
        }
        let in_place = target.policy.replaces_in_place();
        let is_paused = self.rollout.failure.is_some();
        let mut waiting = Vec::new();
        for (index, replica) in self.replicas.range_mut(..target.count) {
            let Some(version) = target.version_of(*index) else { continue };
            if replica.restore_old(version, step) {
                self.edited.insert(*index);
            }
            let is_stopping = replica.run.as_ref().is_some_and(|run| run.is_stopping);
            let has_version = replica.version == version;
            if replica.is_current(version) || (has_version && is_stopping) || (is_paused && !has_version) {
                continue;
            }
            // Restarting these takes nothing away: they serve nobody, or are in the batch already.
            let has_never_been_up = replica.run.as_ref().is_some_and(|run| !run.has_been_up);
            let is_idle = replica.is_new || replica.is_updating || (has_version && has_never_been_up);
            let serves = replica.has_joined && replica.run.as_ref().is_some_and(Run::is_up);
            if is_idle && !serves {
                replica.version = version;
                replica.backoff.reset();
                replica.run.iter_mut().for_each(|run| run.stop(step));
                self.edited.insert(*index);
            } else if replica.run.is_some() || replica.failures > 0 {
                waiting.push((!replica.is_updating, replica.is_ready(), *index));
            }
        }
        let is_scaling_down = self.replicas.range(target.count..).any(|(_, replica)| replica.run.is_some());
        if !(in_place && is_scaling_down) {
            self.fill_batch(target, waiting, step);
        }
    }

    /// Each entry of `waiting` says whether a replica is outside the batch, whether it is ready, and its index.
    fn fill_batch(&mut self, target: &Target<'_>, mut waiting: Vec<(bool, bool, u32)>, step: &mut Step) {
        let (policy, in_place) = (target.policy, target.policy.replaces_in_place());
        let size = if self.is_at_canaries(target) { policy.canaries - self.rollout.passed } else { policy.batch };
        let mut in_batch = self.replicas.range(..target.count).filter(|(_, replica)| replica.is_updating).count() as u32;
        // An added member may become ready only once the others have been reconfigured to know it.
        let mut unavailable = self.unavailable(false, policy, step) + self.awaited_replacements(target, step);
        let new = self.unavailable(true, policy, step) - unavailable;
        self.is_disrupting |= in_place && !waiting.is_empty();
        waiting.sort_unstable();
        for (is_outside, is_ready, index) in waiting {
            let Some(replica) = self.replicas.get_mut(&index) else { continue };
            let is_stale = replica.run.as_ref().is_some_and(|run| run.is_stale);
            let counted = if is_stale { unavailable } else { unavailable + new };
            let is_blocked = if in_place {
                !replica.may_stop(counted, policy)
            } else {
                replica.old.as_ref().is_some_and(|old| old.is_stopping)
            };
            if is_blocked || (is_outside && in_batch >= size) {
                continue;
            }
            in_batch += u32::from(is_outside);
            unavailable += u32::from(is_ready);
            replica.version = target.version_of(index).unwrap_or(target.version);
            replica.replace_task(in_place, step);
            replica.is_updating = true;
            self.rollout.progress_at = None;
            self.edited.insert(index);
        }
    }

    /// The replaced replicas that are not ready yet. They may need the others' reconfiguration too, so they count only until
    /// the timeout.
    fn awaited_replacements(&mut self, target: &Target<'_>, step: &Step) -> u32 {
        let is_awaited = |replica: &Replica| replica.is_new && replica.replaced.is_some() && !replica.is_ready();
        let count = self.replicas.range(..target.count).filter(|(_, replica)| is_awaited(replica)).count() as u32;
        self.rollout.replacing_since = self.rollout.replacing_since.or(Some(step.now)).filter(|_| count > 0);
        let deadline = self.rollout.replacing_since.map(|since| since + target.policy.timeout);
        if deadline.is_some_and(|deadline| Self::is_due(&mut self.wake_at, deadline, step)) { 0 } else { count }
    }

    /// Ends the rollout when it has succeeded or failed.
    pub(super) fn check_rollout(&mut self, target: &Target<'_>, step: &mut Step) {
        if !self.rollout.is_active {
            return;
        }
        if self.has_converged(target) {
            // The framework may go on to move the replicas that it has left at another version.
            if self.replicas.range(..target.count).any(|(_, replica)| replica.version != target.version) {
                return;
            }
            self.rollout = Rollout { version: target.version, ..Rollout::default() };
            return self.save_rollout(step);
        }
        if !target.may_fail || self.rollout.failure.is_some() {
            return;
        }
        let is_pending = |replica: &Replica| {
            let is_ready = replica.has_joined && replica.run.as_ref().is_some_and(Run::is_up);
            (replica.is_new || replica.is_updating) && replica.version == target.version && !is_ready
        };
        let pending = self.replicas.range(..target.count).find(|(_, replica)| is_pending(replica)).map(|(index, _)| *index);
        if self.rollout.failures >= target.policy.max_failures {
            self.rollout.failure = self.rollout.last_failure.clone();
        } else if let Some(index) = pending.filter(|_| !target.is_held) {
            let timeout = target.policy.timeout;
            if Self::is_due(&mut self.wake_at, *self.rollout.progress_at.get_or_insert(step.now) + timeout, step) {
                let cause = step.why_waiting(&self.owner(index)).map(|why| format!(": {why}")).unwrap_or_default();
                self.rollout.failure =
                    Some(format!("instance {index} was not ready within {}{cause}", display_duration(timeout)));
            }
        }
        if self.rollout.failure.is_some() {
            self.save_rollout(step);
        }
    }
}

impl Replica {
    /// Whether its task can be stopped in place, given the number of replicas that are not ready.
    fn may_stop(&self, unavailable: u32, policy: &Policy) -> bool {
        if self.is_ready() {
            return unavailable < policy.max_unavailable;
        }
        // A task that was up may still serve, and fail its check only because another replica is down.
        unavailable <= policy.max_unavailable || !self.run.as_ref().is_some_and(|run| run.has_been_up)
    }

    /// Stops its task, or lets that serve until the replacement has been watched.
    fn replace_task(&mut self, in_place: bool, step: &mut Step) {
        self.backoff.reset();
        if !in_place && self.old.is_none() && self.run.as_ref().is_some_and(Run::is_up) {
            self.old = self.run.take();
            self.is_updating = true;
        } else if self.old.as_ref().is_none_or(|old| !old.is_stopping) || !self.is_ready() {
            self.run.iter_mut().for_each(|run| run.stop(step));
        }
    }

    fn can_restore(&self, version: u64, step: &Step) -> bool {
        let Some(old) = &self.old else { return false };
        old.version == version && !old.is_stale && !old.is_stopping && step.maintenance.phase(&old.site.agent).is_none()
    }

    /// Calls a replacement off if the old task is what is wanted after all. Returns whether it did.
    fn restore_old(&mut self, version: u64, step: &mut Step) -> bool {
        if !self.can_restore(version, step) {
            return false;
        }
        swap(&mut self.run, &mut self.old);
        self.old.iter_mut().for_each(|run| run.stop(step));
        (self.version, self.is_updating) = (version, false);
        self.backoff.reset();
        true
    }
}
