//! The typed tasks that the scheduler has asked for, from the request until the result's callback.
//!
//! A request is in one of three states: it has a demand in the launch queue, it has an active task, or it waits for a retry.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use mesos_node::values::{Encoded, ValueError};
use mesos_protocol::{
    ids::{AgentId, ExecutorId},
    labels::TaskLabel,
    resources::Name,
    task::TaskDraft,
};
use serde::{Deserialize, Serialize};

use super::{
    TaskTypes, TypedTask,
    formats::{Launch, MAX_INPUT_BYTES, MAX_NOTE_BYTES, Note},
    program::{EXECUTOR_MEBIBYTES, REFERENCE_KEY},
    types::Plan,
};
use crate::{
    Step,
    http::ApiError,
    offers::Placement,
    table::{Budget, LoadError, Snapshot, batches},
    timers::Timers,
};

const REQUEST_PREFIX: &str = "mesos/request/";
const CHECKPOINT_PREFIX: &str = "mesos/checkpoint/";
const MAX_NAME_BYTES: usize = 1000;

/// The stored part of a request.
#[derive(Serialize, Deserialize)]
pub(super) struct Record {
    #[serde(rename = "type")]
    pub(super) task_type: String,
    input: Encoded,
    /// Since the Unix epoch. It orders the launch queue.
    requested_micros: u64,
    /// The attempts that have used a retry.
    pub(super) failures: u32,
    /// The other attempts that have ended since the last checkpoint.
    pub(super) interruptions: u32,
    /// An executor has died while it ran, so it runs in a process of its own.
    pub(super) is_isolated: bool,
    pub(super) is_cancelled: bool,
}

pub(super) struct Request {
    pub(super) record: Record,
    checkpoint: Option<Encoded>,
    pub(super) plan: Plan,
}

impl Request {
    fn is_alone(&self) -> bool {
        self.plan.needs_own_process || self.record.is_isolated
    }
}

/// How a typed task was launched. It is part of the task's stored record.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Attempt {
    pub(crate) executor: ExecutorId,
    /// Of the message type in the build that runs it.
    message_version: u16,
    pub(super) is_alone: bool,
}

#[derive(Default)]
pub(crate) struct Requests {
    pub(super) by_name: BTreeMap<String, Request>,
    types: BTreeSet<&'static str>,
    /// When the requests that wait for a retry are queued again.
    pub(super) retries: Timers,
    /// Cancelled requests without a task, whose callbacks have yet to run.
    pub(super) cancelled: BTreeSet<String>,
    /// Why no task can be launched until the program is uploaded.
    obstacle: Option<String>,
    /// The agents on which this leader has seen the program run.
    pub(super) proven_agents: BTreeSet<AgentId>,
    last_requested_micros: u64,
}

impl Requests {
    pub(crate) fn on_agent_lost(&mut self, agent: &AgentId) {
        self.proven_agents.remove(agent);
    }

    pub(crate) fn obstacle(&self, owner: &str) -> Option<&str> {
        if self.by_name.contains_key(owner) { self.obstacle.as_deref() } else { None }
    }
}

/// # Typed tasks
impl Step {
    /// Asks for a [typed task](crate::typed). Its result comes to the callback in
    /// [`Framework::task_types`](crate::Framework::task_types). The request is stored, so do not repeat it in `load`.
    ///
    /// `name` is the task's *owner*, as in [`cancel`](Self::cancel) and [`why_waiting`](Self::why_waiting).
    ///
    /// # Errors
    /// The name is in use (409), the input has more than 128 KiB (413), or the stored state is full (507). Nothing changes then.
    pub fn spawn_task<T: TypedTask>(&mut self, name: &str, input: &T::Input) -> Result<(), ApiError> {
        let input_error = |cause| value_error(&format!("cannot store the input of task {name:.100}"), cause);
        let encoded = Encoded::new(input, MAX_INPUT_BYTES).map_err(input_error)?;
        self.add_request(name, T::NAME, encoded, Plan::new::<T>(input))
    }

    /// Whether a typed task has this name. It does from [`spawn_task`](Self::spawn_task) until its result's callback.
    pub fn has_task(&self, name: &str) -> bool {
        self.requests.by_name.contains_key(name)
    }

    /// Sends a message to the actor of a running typed task, after the commit. Delivery is best-effort.
    ///
    /// # Errors
    /// No task of this type and name is launched (404), or the message has more than 64 KiB (413).
    pub fn tell_task<T: TypedTask>(&mut self, name: &str, message: &T::Message) -> Result<(), ApiError> {
        let has_type = self.requests.by_name.get(name).is_some_and(|request| request.record.task_type == T::NAME);
        let launched = self.tasks_of(name).find_map(|task| Some((task, task.attempt.as_ref()?)));
        let (true, Some((task, attempt))) = (has_type, launched) else {
            return Err(ApiError::not_found(format!("no {} task named {name:.100} is running", T::NAME)));
        };
        let encoded = Encoded::for_version(message, attempt.message_version, MAX_NOTE_BYTES)
            .map_err(|cause| value_error(&format!("cannot send the message to task {name}"), cause))?;
        let data = Note::encode(&task.id, encoded);
        self.send(&task.agent.clone(), &attempt.executor.clone(), data);
        Ok(())
    }
}

fn value_error(context: &str, cause: ValueError) -> ApiError {
    let status = if matches!(cause, ValueError::TooLarge { .. }) { 413 } else { 400 };
    ApiError::new(status, format!("{context}: {cause}"))
}

impl Step {
    /// Call it after the tasks are restored.
    pub(crate) fn load_requests<F: 'static>(&mut self, types: &TaskTypes<F>, stored: &Snapshot) -> Result<(), LoadError> {
        self.requests.types = types.types.keys().copied().collect();
        if self.settings.program.as_ref().is_some_and(|program| program.needs_upload()) {
            self.requests.obstacle = Some("the scheduler is uploading its program".to_owned());
        } else if stored.0.contains_key(REFERENCE_KEY) {
            self.delete(REFERENCE_KEY);
        }
        let mut checkpoints = stored.list::<Encoded>(CHECKPOINT_PREFIX)?;
        for (name, record) in stored.list::<Record>(REQUEST_PREFIX)? {
            let key = format!("{REQUEST_PREFIX}{name}");
            let unknown = || LoadError::new(&key, format!("this program has no task type {:?}", record.task_type));
            let task_type = types.types.get(record.task_type.as_str()).ok_or_else(unknown)?;
            let plan = (task_type.plan)(&record.input).map_err(|cause| LoadError::new(&key, cause))?;
            check_demand(&record.task_type, &plan).map_err(|cause| LoadError::new(&key, cause))?;
            self.requests.last_requested_micros = self.requests.last_requested_micros.max(record.requested_micros);
            self.requests.by_name.insert(name.clone(), Request { record, checkpoint: checkpoints.remove(&name), plan });
            self.resume_request(&name);
        }
        // A removal that needed several batches was interrupted.
        for name in checkpoints.keys() {
            self.delete(format!("{CHECKPOINT_PREFIX}{name}"));
        }
        Ok(())
    }

    fn add_request(&mut self, name: &str, task_type: &str, input: Encoded, plan: Plan) -> Result<(), ApiError> {
        if !self.requests.types.contains(task_type) {
            return Err(ApiError::new(
                500,
                format!("the task type {task_type} is missing from Framework::task_types; add it"),
            ));
        }
        check_demand(task_type, &plan)?;
        if name.is_empty() || name.len() > MAX_NAME_BYTES {
            return Err(ApiError::bad_request("the name of a task must have 1 to 1,000 bytes"));
        }
        if self.has_task(name) || self.wanted(name) > 0 || self.tasks_of(name).next().is_some() {
            return Err(ApiError::new(409, format!("task {name} has not ended; wait for it, or choose another name")));
        }
        // The requests of one callback keep their order.
        let requested_micros = (self.now.as_micros() as u64).max(self.requests.last_requested_micros + 1);
        let record = Record {
            task_type: task_type.to_owned(),
            input,
            requested_micros,
            failures: 0,
            interruptions: 0,
            is_isolated: false,
            is_cancelled: false,
        };
        self.put(format!("{REQUEST_PREFIX}{name}"), &record, Budget::NewWork)?;
        self.requests.last_requested_micros = requested_micros;
        self.requests.by_name.insert(name.to_owned(), Request { record, checkpoint: None, plan });
        self.resume_request(name);
        Ok(())
    }

    /// Unless a request has an active task, this queues it, or ends it if it is cancelled.
    pub(super) fn resume_request(&mut self, name: &str) {
        let (Some(request), Some(program)) = (self.requests.by_name.get(name), &self.settings.program) else { return };
        if self.tasks_of(name).next().is_some() {
            return;
        }
        if request.record.is_cancelled {
            self.requests.cancelled.insert(name.to_owned());
            return;
        }
        let mut demand = request.plan.demand.clone();
        demand.since.get_or_insert(Duration::from_micros(request.record.requested_micros));
        if request.is_alone() {
            demand.needs = demand.needs.scalar(Name::MEM, EXECUTOR_MEBIBYTES);
        } else {
            demand.executor = Some(program.shared.clone());
        }
        self.want(name, demand);
    }

    /// The task for a placement, if its owner is a request.
    pub(crate) fn place_request(&self, placement: &Placement) -> Option<(TaskDraft, Attempt)> {
        let request = self.requests.by_name.get(&placement.owner)?;
        let program = self.settings.program.as_ref()?;
        let is_alone = request.is_alone();
        let executor = if is_alone { program.executor_for(&placement.task_id) } else { (*program.shared).clone() };
        let attempt =
            Attempt { executor: executor.executor_id.clone(), message_version: request.plan.message_version, is_alone };
        let Record { task_type, input, .. } = &request.record;
        let launch =
            Launch { task_type: task_type.clone(), input: input.clone(), checkpoint: request.checkpoint.clone(), is_alone };
        let mut draft = TaskDraft::by(executor).name(&placement.owner).data(launch.to_data());
        if request.plan.demand.has_default_mem {
            draft = draft.label(TaskLabel::DefaultMem.key(), "true");
        }
        Some((draft.kill_grace(request.plan.kill_grace), attempt))
    }

    pub(crate) fn cancel_request(&mut self, name: &str) {
        self.change_request(name, |record| record.is_cancelled = true);
        self.requests.retries.cancel(name);
        self.resume_request(name);
    }

    pub(super) fn change_request(&mut self, name: &str, change: impl FnOnce(&mut Record)) {
        let Some(request) = self.requests.by_name.get_mut(name) else { return };
        change(&mut request.record);
        let write = batches::put(format!("{REQUEST_PREFIX}{name}"), &request.record);
        self.write(write);
    }

    pub(super) fn save_checkpoint(&mut self, name: &str, checkpoint: Encoded) {
        if let Err(cause) = self.put(format!("{CHECKPOINT_PREFIX}{name}"), &checkpoint, Budget::NewWork) {
            return tracing::warn!(task = name, "keeping the task's earlier checkpoint: {cause}");
        }
        let Some(request) = self.requests.by_name.get_mut(name) else { return };
        request.checkpoint = Some(checkpoint);
        if request.record.interruptions > 0 {
            self.change_request(name, |record| record.interruptions = 0);
        }
    }

    /// Runs `callback` without the request, and deletes the request with the callback's last write.
    pub(super) fn end_request(&mut self, name: &str, callback: impl FnOnce(&mut Step)) {
        let Some(request) = self.requests.by_name.remove(name) else { return };
        callback(self);
        // The callback may have used the name again.
        if !self.has_task(name) {
            self.delete(format!("{REQUEST_PREFIX}{name}"));
        }
        if request.checkpoint.is_some() {
            self.delete(format!("{CHECKPOINT_PREFIX}{name}"));
        }
    }

    /// The agents can fetch the program now, so the waiting requests need offers.
    pub(crate) fn on_program_uploaded(&mut self, reference: &impl Serialize) {
        self.put_record(REFERENCE_KEY.to_owned(), reference);
        if self.requests.obstacle.take().is_some() {
            self.queue.revive(&self.settings.role);
        }
    }

    /// If an earlier upload has succeeded, the masters probably still have the program.
    pub(crate) fn on_upload_failed(&mut self, why: String) {
        if self.requests.obstacle.is_some() {
            self.requests.obstacle = Some(why);
        }
    }
}

fn check_demand(task_type: &str, plan: &Plan) -> Result<(), ApiError> {
    if plan.demand.is_for_one_plain_task() {
        return Ok(());
    }
    let fix = "remove its count, gang, task group, executor, role and user";
    Err(ApiError::new(500, format!("the demand of the task type {task_type} is not for one task of this framework; {fix}")))
}
