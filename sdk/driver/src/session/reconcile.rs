//! Reconciliation requests that the master has not answered.
//!
//! A new leader ignores reconciliation and kill requests for a task until the task's agent has reregistered, so the driver
//! repeats them.

use mesos_protocol::{
    ids::{AgentId, TaskId},
    status::{Reason, TaskState, TaskStatus},
};

use super::{ASKED_AT_ONCE, Session};

/// Requests beyond this number are sent once.
const MAX_UNANSWERED: usize = 200_000;

/// This many terminal answers for a task are skipped in favour of the agent's own update.
const SKIPPED_ANSWERS: u8 = 4;

/// The same when a successor asks by name. Its predecessor may have acknowledged the update, so it waits less.
const SKIPPED_FOR_SUCCESSOR: u8 = 2;

#[derive(Debug)]
pub(super) struct Unanswered {
    agent_id: Option<AgentId>,
    skips_left: u8,
}

impl Session {
    pub(crate) fn has_unanswered(&self) -> bool {
        self.subscribed && !self.unanswered.is_empty()
    }

    pub(crate) fn retry_unanswered(&mut self) {
        self.repeat_kills();
        let tasks: Vec<_> = self.unanswered.iter().map(|(id, request)| (id.clone(), request.agent_id.clone())).collect();
        for batch in tasks.chunks(ASKED_AT_ONCE) {
            self.ask(batch.to_vec());
        }
    }

    /// The framework asked about this task.
    pub(super) fn expect_answer(&mut self, task_id: TaskId, agent_id: Option<AgentId>) {
        if self.unanswered.len() < MAX_UNANSWERED {
            let skips_left = if self.came_back { SKIPPED_FOR_SUCCESSOR } else { 0 };
            self.unanswered.entry(task_id).or_insert(Unanswered { agent_id, skips_left });
        }
    }

    /// The driver has subscribed and asks about all its tasks.
    pub(super) fn expect_all_answers(&mut self) {
        for (task_id, known) in &self.tasks {
            let request = Unanswered { agent_id: known.agent_id.clone(), skips_left: SKIPPED_ANSWERS };
            self.unanswered.entry(task_id.clone()).or_insert(request);
        }
    }

    /// Records a status as the answer for its task. Returns false if the status is to be skipped.
    ///
    /// A framework sees one terminal status per task. The master's answer can overtake the update that the agent is
    /// resending, and only that update has the exit status and the reason.
    pub(super) fn accept_answer(&mut self, status: &TaskStatus) -> bool {
        let ended_on_agent = matches!(status.state, TaskState::Finished | TaskState::Failed | TaskState::Killed);
        if ended_on_agent && status.reason == Some(Reason::Reconciliation) && self.over.state(&status.task_id).is_none() {
            let unnamed = Unanswered { agent_id: status.agent_id.clone(), skips_left: SKIPPED_ANSWERS };
            let request = self.unanswered.entry(status.task_id.clone()).or_insert(unnamed);
            if request.skips_left > 0 {
                request.skips_left -= 1;
                return false;
            }
        }
        self.unanswered.remove(&status.task_id);
        true
    }
}
