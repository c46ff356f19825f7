//! What it means for a request that its task has ended without a result.

use std::time::Duration;

use libprocess::{backoff, time::secs};
use mesos_protocol::{
    ids::AgentId,
    status::{Reason, Source, TaskState, TaskStatus},
};

use super::{
    TaskError,
    requests::{Request, Requests},
};
use crate::{
    Step,
    tasks::{Outcome, Task},
};

/// It ends a task that takes its hosts down, or whose executor can start nowhere.
const MAX_INTERRUPTIONS: u32 = 20;
const FIRST_DELAY: Duration = secs(1);
const MAX_DELAY: Duration = secs(30);

#[derive(Debug, PartialEq)]
pub(super) enum Ending {
    /// The launch has not reached the agent.
    NeverStarted,
    /// The task is at fault, and uses a retry.
    Failure(String),
    /// Its shared executor has died, perhaps because of this task. Running it alone shows whether that is so.
    Crash(String),
    /// The executor has failed on an agent where the program is not known to run.
    BadStart(AgentId, String),
    /// The cluster or an upgrade has ended it.
    Interruption(String),
    Final(TaskError),
}

impl Ending {
    pub(super) fn of(task: &Task, outcome: Outcome, status: &TaskStatus, requests: &Requests) -> Ending {
        let cause = status.message.clone().unwrap_or_else(|| format!("its state is {}", status.state));
        let is_alone = task.attempt.as_ref().is_some_and(|attempt| attempt.is_alone);
        // A drain or a preemption gives a reason. A reconciliation does not say who has killed the task.
        let is_users_kill = !task.is_killing && matches!(status.reason, None | Some(Reason::TaskKilledDuringLaunch));
        match outcome {
            Outcome::NeverStarted => Ending::NeverStarted,
            Outcome::Killed if is_users_kill => Ending::Final(TaskError::Killed),
            // An executor that has ended since its offer starts again, and takes resources that were meant for the tasks.
            Outcome::Failed if status.reason == Some(Reason::TaskInvalid) => Ending::Interruption(cause),
            Outcome::Failed if status.state == TaskState::Error => Ending::Final(TaskError::Failed(cause)),
            Outcome::Failed if status.source == Some(Source::Executor) => Ending::Failure(cause),
            Outcome::Failed if !task.has_started && !requests.proven_agents.contains(&task.agent) => {
                Ending::BadStart(task.agent.clone(), cause)
            }
            Outcome::Failed if !is_alone => Ending::Crash(cause),
            Outcome::Failed if task.has_started => Ending::Failure(cause),
            _ => Ending::Interruption(cause),
        }
    }
}

impl Step {
    /// Schedules the next attempt of a request, or returns the error with which it ends.
    pub(super) fn retry_request(&mut self, name: &str, ending: Ending) -> Result<(), TaskError> {
        let Some(Request { record, plan, .. }) = self.requests.by_name.get_mut(name) else { return Ok(()) };
        // Such an agent always has free resources, so it would get every further attempt.
        if let Ending::BadStart(agent, _) = &ending
            && !self.requests.proven_agents.is_empty()
        {
            plan.demand.excluded_agents.insert(agent.clone());
        }
        let (failures, interruptions) = (record.failures, record.interruptions);
        let is_crash = matches!(ending, Ending::Crash(_));
        let delay = match ending {
            _ if record.is_cancelled => return Err(TaskError::Cancelled),
            Ending::Final(error) => return Err(error),
            Ending::NeverStarted => Duration::ZERO,
            Ending::Failure(cause) if failures >= plan.retries => return Err(TaskError::Failed(cause)),
            Ending::Failure(cause) => {
                tracing::info!(task = name, cause, "the task has failed; retrying");
                self.change_request(name, |record| record.failures += 1);
                backoff::doubled_times(FIRST_DELAY, failures, MAX_DELAY)
            }
            Ending::Crash(cause) | Ending::BadStart(_, cause) | Ending::Interruption(cause)
                if interruptions + 1 >= MAX_INTERRUPTIONS =>
            {
                return Err(TaskError::Interrupted(cause));
            }
            Ending::Crash(cause) | Ending::BadStart(_, cause) | Ending::Interruption(cause) => {
                tracing::info!(task = name, cause, "the task was interrupted; running it again");
                self.change_request(name, |record| {
                    record.interruptions += 1;
                    record.is_isolated |= is_crash;
                });
                match interruptions {
                    0 => Duration::ZERO,
                    _ => backoff::doubled_times(FIRST_DELAY, interruptions - 1, MAX_DELAY),
                }
            }
        };
        if delay.is_zero() {
            self.resume_request(name);
        } else {
            self.requests.retries.set(name.to_owned(), self.now + delay);
        }
        Ok(())
    }
}
