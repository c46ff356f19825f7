//! Keeps a batch together: no old task stops until all the new ones have been watched, and the framework agrees.

use std::time::Duration;

use crate::{
    Step,
    replicas::{Replica, Replicas, Target, replica::Stage, rollout::Rollout, run::RunState},
};

enum Batch {
    Empty,
    /// A task of the wanted version is missing, or is not up.
    Incomplete,
    /// All tasks have been up since then.
    Up {
        since: Duration,
    },
}

/// The new replicas of a rollout belong to its batch too. `version` is the one that the replica should have.
pub(super) fn is_in_batch(replica: &Replica, version: u64, rollout: &Rollout) -> bool {
    match replica.stage() {
        Stage::Updating { .. } => true,
        Stage::Starting => !rollout.is_idle() && version == rollout.version,
        Stage::Steady => false,
    }
}

impl Replicas {
    /// Whether only [`Target::holds_switch`] kept a batch from ending in the last `advance`.
    pub fn awaits_switch(&self) -> bool {
        self.awaits_switch
    }

    /// Returns whether the batch may end now. If not, it records what the batch waits for.
    pub(super) fn check_switch(&mut self, target: &Target<'_>, watch: Duration, holds_switch: bool, step: &Step) -> bool {
        match self.batch(target) {
            Batch::Empty => true,
            Batch::Incomplete => false,
            Batch::Up { since } => {
                let is_watched = self.alarm.check(since + watch, step);
                self.awaits_switch = is_watched && holds_switch;
                is_watched && !holds_switch
            }
        }
    }

    fn batch(&self, target: &Target<'_>) -> Batch {
        let mut last_up = None;
        for (index, replica) in &self.replicas {
            let Some(version) = target.version_of(*index) else { continue };
            if !is_in_batch(replica, version, &self.rollout) {
                continue;
            }
            let Some(run) = replica.run.as_ref().filter(|run| run.version == version) else { return Batch::Incomplete };
            let RunState::Up { since } = run.state() else { return Batch::Incomplete };
            last_up = last_up.max(Some(since));
        }
        last_up.map_or(Batch::Empty, |since| Batch::Up { since })
    }
}
