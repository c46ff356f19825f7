//! Turns the updates and messages of typed tasks into the framework's callbacks.

use mesos_node::{
    results,
    values::{Encoded, ValueError},
};
use mesos_protocol::{
    ids::{AgentId, ExecutorId},
    status::{Source, TaskStatus},
};

use super::{TaskError, endings::Ending, formats::Note};
use crate::{
    Framework,
    instance::Instance,
    tasks::{Outcome, Task},
};

impl<F: Framework> Instance<F> {
    pub(crate) fn on_typed_update(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus) {
        let name = &task.owner;
        if status.source == Some(Source::Executor) {
            self.step.requests.proven_agents.insert(task.agent.clone());
        }
        // An operator may have deleted the request.
        if !self.step.has_task(name) {
            return;
        }
        if !outcome.is_final() {
            if let Some(Ok((_, checkpoint))) = status.data.as_deref().map(Note::decode) {
                self.step.save_checkpoint(name, checkpoint);
            }
            return;
        }
        let ending = match results::encoded(status).map(|output| self.deliver_result(name, Ok(output))) {
            Some(Ok(())) => return,
            // Another build has written the result. This one can run the task again, and will read its own.
            Some(Err(cause)) => {
                tracing::warn!(task = name, "refusing the task's result: {cause}");
                Ending::Interruption(format!("its result was refused: {cause}"))
            }
            None => Ending::of(task, outcome, status, &self.step.requests),
        };
        if let Err(error) = self.step.retry_request(name, ending) {
            self.deliver_error(name, error);
        }
    }

    fn deliver_result(&mut self, name: &str, result: Result<Encoded, TaskError>) -> Result<(), ValueError> {
        let Some(request) = self.step.requests.by_name.get(name) else { return Ok(()) };
        let callback = self.task_types.bind_result(&request.record.task_type, result)?;
        self.step.end_request(name, |step| callback(&mut self.framework, name, step));
        Ok(())
    }

    fn deliver_error(&mut self, name: &str, error: TaskError) {
        self.deliver_result(name, Err(error)).expect("an error needs no decoding");
    }

    /// Ends the requests that were cancelled before they had a task, each in a transaction of its own.
    pub(crate) fn deliver_cancellations(&mut self) {
        while let Some(name) = self.step.requests.cancelled.pop_first() {
            self.deliver_error(&name, TaskError::Cancelled);
            self.step.end_transaction();
        }
    }

    pub(crate) fn queue_due_retries(&mut self) {
        while let Some(name) = self.step.requests.retries.pop_due(self.step.now) {
            self.step.resume_request(&name);
        }
    }

    /// Returns false if the message is from an executor of the framework's own.
    pub(crate) fn on_typed_message(&mut self, agent: &AgentId, executor: &ExecutorId, data: &[u8]) -> bool {
        if self.task_types.is_empty() {
            return false;
        }
        let Ok((id, progress)) = Note::decode(data) else { return false };
        let is_sender = |task: &&Task| {
            task.agent == *agent && task.attempt.as_ref().is_some_and(|attempt| attempt.executor == *executor)
        };
        if let Some(name) = self.step.task(&id).filter(is_sender).map(|task| task.owner.clone())
            && let Some(request) = self.step.requests.by_name.get(&name)
        {
            match self.task_types.bind_progress(&request.record.task_type, progress) {
                Some(Ok(callback)) => self.apply(|framework, step| callback(framework, &name, step)),
                Some(Err(cause)) => tracing::warn!(task = name, "refusing the task's progress: {cause}"),
                None => {}
            }
        }
        true
    }
}
