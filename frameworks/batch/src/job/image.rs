//! Keeps a job to the image that its tag meant when the first executor started.

use mesos_executors::batch::protocol::{self, ToExecutor};
use mesos_framework::{container::with_image, prelude::*};
use mesos_protocol::{
    container::ContainerInfo,
    ids::ExecutorId,
    images::{ImageDigest, fresh_container, is_tag},
};
use serde::{Deserialize, Serialize};

use super::{
    Job,
    slots::{Executor, executor_of},
};

/// What a job's tag has resolved to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Pin {
    digest: ImageDigest,
    /// The number of the first executor that names the digest. The description of an earlier one must stay the same.
    first_executor: u32,
}

impl Job {
    /// The container of the executor with this number.
    pub(super) fn container(&self, executor: u32) -> Option<ContainerInfo> {
        let name = self.spec().image.as_ref()?;
        if !self.definition.resolves_tag {
            return Some(with_image(name.clone(), false, None));
        }
        let mut container = fresh_container(name);
        if let Some(pin) = self.state.image.as_ref().filter(|pin| executor >= pin.first_executor) {
            pin.digest.pin(&mut container);
        }
        Some(container)
    }

    /// Whether the executor was launched before the job had a digest.
    fn is_resolving_tag(&self, executor: &Executor) -> bool {
        self.definition.resolves_tag
            && self.spec().image.as_deref().is_some_and(is_tag)
            && self.state.image.as_ref().is_none_or(|pin| executor.number < pin.first_executor)
    }

    /// Whether an executor may get tasks. Its first report can overtake the status that has its digest.
    pub(super) fn has_right_image(&self, executor: &Executor, step: &Step) -> bool {
        let is_checked = |slot: &TaskId| step.task(slot).is_some_and(|slot| slot.has_started && !slot.is_killing);
        !self.is_resolving_tag(executor) || executor.slots.iter().any(is_checked)
    }

    /// Records the first digest that is reported, and ends an executor that has got another image meanwhile.
    pub(super) fn note_image(&mut self, slot: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        if outcome != Outcome::Running {
            return;
        }
        let Some(id) = executor_of(&slot.id) else { return };
        if !self.executors.live.get(&id).is_some_and(|executor| self.is_resolving_tag(executor)) {
            return;
        }
        if let Some(digest) = ImageDigest::reported_in(status) {
            let first_executor = self.state.executors + 1;
            let pin = self.state.image.get_or_insert_with(|| Pin { digest: digest.clone(), first_executor });
            // Archives may differ between agents, and no other one can be had.
            if pin.digest != digest && pin.digest.is_pullable() && digest.is_pullable() {
                return self.replace_executor(&id, step);
            }
        }
        step.send(&slot.agent, &id, protocol::encode(&ToExecutor::Poll));
    }

    fn replace_executor(&mut self, id: &ExecutorId, step: &mut Step) {
        let Some(executor) = self.executors.live.get_mut(id) else { return };
        executor.has_failed = true;
        for slot in &executor.slots {
            step.kill(slot);
        }
        let kind = executor.kind();
        self.executors.close_to_new_slots(&kind, id);
        self.abort_gang("its image's tag moved while it started".to_owned(), step);
    }
}
