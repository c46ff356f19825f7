//! Keeps a batch together: no old task stops until all the new ones have been watched, and the framework agrees.

use std::time::Duration;

use crate::{
    Step,
    replicas::{Replicas, Target, replica::Stage, run::RunState},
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

impl Replicas {
    /// Whether only [`Target::holds_switch`] kept a batch from ending in the last `advance`.
    pub fn awaits_switch(&self) -> bool {
        self.awaits_switch
    }

    /// Returns whether the batch may end now. If not, it records what the batch waits for.
    pub(super) fn check_switch(&mut self, target: &Target<'_>, watch: Duration, is_held: bool, step: &Step) -> bool {
        match self.batch(target) {
            Batch::Empty => true,
            Batch::Incomplete => false,
            Batch::Up { since } => {
                let is_watched = self.alarm.check(since + watch, step);
                self.awaits_switch = is_watched && is_held;
                is_watched && !is_held
            }
        }
    }

    /// The replicas that a rollout adds belong to its batch too.
    fn batch(&self, target: &Target<'_>) -> Batch {
        let mut last_up = None;
        for (index, replica) in &self.replicas {
            let Some(version) = target.version_of(*index) else { continue };
            let is_in_batch = match replica.stage() {
                Stage::Updating { .. } => true,
                Stage::Starting => !self.rollout.is_idle() && version == target.version,
                Stage::Steady => false,
            };
            if !is_in_batch {
                continue;
            }
            let Some(run) = replica.run.as_ref().filter(|run| run.version == version) else { return Batch::Incomplete };
            let RunState::Up { since } = run.state() else { return Batch::Incomplete };
            last_up = last_up.max(Some(since));
        }
        last_up.map_or(Batch::Empty, |since| Batch::Up { since })
    }
}
