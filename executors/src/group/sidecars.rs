//! Stops each sidecar after the tasks that were started after it.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_protocol::{ids::TaskId, messages::agent_executor::ToExecutor, task::KillPolicy};

use super::{DefaultExecutor, Member};
use crate::kill_policy;

/// For a sidecar whose grace period the other tasks have used up.
const MIN_GRACE: Duration = secs(2);

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Sidecar {
    Serving,
    /// It was killed with this deadline, and waits for the later tasks.
    Deferred(Duration),
    Killed,
    /// The later tasks have ended by themselves, so it finishes whatever its exit status.
    Dismissed,
}

impl DefaultExecutor {
    fn is_last(&self, task: &Member) -> bool {
        !self.tasks.values().any(|other| other.group == task.group && other.position > task.position)
    }

    /// Notes the kill of a sidecar, which [`Self::stop_sidecars`] passes on. Returns its group.
    pub(super) fn defer_kill(&mut self, id: &TaskId, policy: Option<KillPolicy>, now: Duration) -> Option<u64> {
        let task = self.tasks.get_mut(id).filter(|task| task.actor.is_some())?;
        let deadline = now.saturating_add(kill_policy::grace(policy, task.info.kill_policy));
        task.sidecar = Some(match task.sidecar? {
            Sidecar::Serving => Sidecar::Deferred(deadline),
            Sidecar::Deferred(earlier) => Sidecar::Deferred(earlier.min(deadline)),
            Sidecar::Killed | Sidecar::Dismissed => return None,
        });
        task.killing = true;
        Some(task.group)
    }

    pub(super) async fn stop_sidecars(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        while let Some(task) = self.due_sidecar() {
            let mut kill_policy = None;
            if let Some(Sidecar::Deferred(deadline)) = task.sidecar {
                kill_policy = Some(KillPolicy::grace(deadline.saturating_sub(ctx.clock().now()).max(MIN_GRACE)));
            }
            task.sidecar = Some(if task.killing { Sidecar::Killed } else { Sidecar::Dismissed });
            let id = task.info.task_id.clone();
            self.end(&id, ToExecutor::Kill { task_id: id.clone(), kill_policy }, ctx).await?;
        }
        Ok(())
    }

    fn due_sidecar(&mut self) -> Option<&mut Member> {
        let is_due =
            |task: &&Member| matches!(task.sidecar, Some(Sidecar::Serving | Sidecar::Deferred(_))) && self.is_last(task);
        let id = self.tasks.values().find(is_due)?.info.task_id.clone();
        self.tasks.get_mut(&id)
    }
}
