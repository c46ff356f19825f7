//! Takes an instance out of the load balancers before it is killed, so that it gets no request that it would not answer.

use std::time::Duration;

use mesos_framework::prelude::*;

use super::Service;

/// The start of the key of a service's timer.
pub(crate) const TIMER: &str = "draining:";
/// A load balancer asks for the instances every second.
const DELAY: Duration = secs(3);

impl Service {
    /// The tasks that a load balancer sends requests to. Pass them to [`drain`](Self::drain) after the replicas have advanced.
    pub(super) fn balanced_tasks(&self) -> Vec<TaskId> {
        if !self.spec.is_balanced() || self.conditions.stops {
            return Vec::new();
        }
        let runs = self.replicas.all().values().flat_map(|replica| replica.serving());
        runs.filter(|run| run.is_up()).map(|run| run.task.clone()).collect()
    }

    /// Delays the kills that are new, unless no other task could take the requests. A new leader sends the delayed ones at once.
    pub(super) fn drain(&mut self, balanced: Vec<TaskId>, step: &mut Step) {
        let (killed, staying): (Vec<_>, Vec<_>) =
            balanced.into_iter().partition(|id| step.task(id).is_some_and(|task| task.is_killing));
        if !staying.is_empty() {
            for id in killed {
                step.hold_new_kill(&id);
                self.draining.insert(id, step.now() + DELAY);
            }
        }
        self.draining.retain(|_, end| *end > step.now());
        if let Some(end) = self.draining.values().min() {
            step.wake_at(format!("{TIMER}{}", self.spec.group()), *end);
        }
        let runs = self.replicas.all().values().flat_map(|replica| replica.run.iter().chain(&replica.old));
        for run in runs.filter(|run| run.is_stopping && !self.draining.contains_key(&run.task)) {
            step.release_kill(&run.task);
        }
    }
}
