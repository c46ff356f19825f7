//! A running task's handle to its input and its scheduler.

use std::{
    fmt::{self, Debug},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use libprocess::prelude::*;
use mesos_executors::driver::Driver;
use mesos_node::{results, values::Encoded};
use mesos_protocol::{
    ids::TaskId,
    status::{Source, TaskState, TaskStatus},
};

use super::{
    TypedTask,
    formats::{MAX_NOTE_BYTES, Note},
};

/// What a task's actor shares with its executor.
pub(super) struct Link {
    pub(super) id: TaskId,
    pub(super) driver: Driver,
    /// The name of the scheduler's actor.
    pub(super) scheduler: &'static str,
    pub(super) checkpoint: Option<Encoded>,
    pub(super) is_cancelled: AtomicBool,
    /// The last status, with the result.
    pub(super) finished: OnceLock<TaskStatus>,
}

impl Link {
    pub(super) fn status(&self, state: TaskState) -> TaskStatus {
        TaskStatus::new(self.id.clone(), state, Source::Executor)
    }
}

/// The arguments of a [`TypedTask`]'s actor: its input, and its way to the scheduler. Cheap to clone.
pub struct Assignment<T: TypedTask> {
    input: Arc<T::Input>,
    link: Arc<Link>,
}

impl<T: TypedTask> Clone for Assignment<T> {
    fn clone(&self) -> Self {
        Assignment { input: self.input.clone(), link: self.link.clone() }
    }
}

impl<T: TypedTask> Debug for Assignment<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Assignment").field(&self.link.id).finish()
    }
}

impl<T: TypedTask> Assignment<T> {
    pub(super) fn new(input: T::Input, link: Arc<Link>) -> Self {
        Assignment { input: Arc::new(input), link }
    }

    /// The id of this attempt in Mesos. It is also the name of the actor.
    pub fn id(&self) -> &TaskId {
        &self.link.id
    }

    /// What the scheduler has asked for.
    pub fn input(&self) -> &T::Input {
        &self.input
    }

    /// Ends the task with a result, once the current handler has returned.
    ///
    /// # Errors
    /// The result has more than 1 MiB.
    pub fn finish(&self, output: &T::Output, ctx: &mut Context<T>) -> Result<(), Exit> {
        let status = results::attach(self.link.status(TaskState::Finished), output)?;
        self.link.finished.get_or_init(|| status);
        ctx.exit(Exit::Normal);
        Ok(())
    }

    /// Whether the task should stop. The library stops the actor between two handlers, so only a long handler needs this.
    pub fn is_cancelled(&self) -> bool {
        self.link.is_cancelled.load(Ordering::Relaxed)
    }

    /// Sends progress to the scheduler's [callback](super::TaskTypes::with_progress). It is lost while no scheduler leads.
    ///
    /// # Errors
    /// It has more than 64 KiB.
    pub fn report(&self, progress: &T::Progress) -> impl Future<Output = Result<(), Exit>> + Send + use<T> {
        let encoded = Encoded::new(progress, MAX_NOTE_BYTES);
        let link = self.link.clone();
        async move {
            let encoded = encoded.map_err(|cause| Exit::failed(format!("cannot report progress: {cause}")))?;
            link.driver.send_message(Note::encode(&link.id, encoded)).await
        }
    }

    /// Saves what a later attempt needs to continue, in place of the last checkpoint. Returns once the agent has stored it.
    ///
    /// The agent passes it on to the scheduler, which commits it. If the agent is lost before that, the next attempt gets an
    /// earlier one.
    ///
    /// # Errors
    /// It has more than 64 KiB. Write larger state to shared storage, and save its name.
    pub fn save_checkpoint<C: Wire>(&self, checkpoint: &C) -> impl Future<Output = Result<(), Exit>> + Send + use<T, C> {
        let encoded = Encoded::new(checkpoint, MAX_NOTE_BYTES);
        let link = self.link.clone();
        async move {
            let encoded = encoded.map_err(|cause| Exit::failed(format!("cannot save the checkpoint: {cause}")))?;
            let status = TaskStatus { data: Some(Note::encode(&link.id, encoded)), ..link.status(TaskState::Running) };
            link.driver.update_and_wait(status).await
        }
    }

    /// The last checkpoint of the earlier attempts, if there is one.
    ///
    /// # Errors
    /// It has another type, or its type has changed and there is no conversion.
    pub fn last_checkpoint<C: Wire>(&self) -> Result<Option<C>, Exit> {
        let decoded = self.link.checkpoint.as_ref().map(Encoded::decode).transpose();
        decoded.map_err(|cause| Exit::failed(format!("cannot read the checkpoint: {cause}")))
    }

    /// The PID of the leading scheduler, for the messages that it [serves](crate::Handle::serve). The PID changes with a
    /// failover, so get it again for each exchange.
    ///
    /// # Errors
    /// No master has answered for a minute.
    pub async fn scheduler<M: Wire + Debug>(&self) -> Result<Pid<M>, Exit> {
        self.link.driver.scheduler(self.link.scheduler).await
    }
}
