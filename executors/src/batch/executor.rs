//! The batch executor's actor: slots, the queue of items, and the exchange with the scheduler.
//!
//! No item is tied to a slot. The actor only keeps the number of running items within the number of open slots.

mod items;

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::Arc,
    time::Duration,
};

use libprocess::prelude::*;
use mesos_protocol::{
    container::Secret,
    ids::TaskId,
    status::{Source, TaskState, TaskStatus},
    task::{KillPolicy, TaskInfo, VariableValue},
};
use parking_lot::Mutex;

use super::{
    Commands, Outcome, calls,
    inputs::{Inputs, Selection, TransferGuard},
    pace::Pace,
    protocol::{self, Data, Item, Options, ToExecutor, ToScheduler},
    reports::{Reports, Urgency},
    uploads::Uploads,
};
use crate::{
    command::task_environment,
    driver::{Driver, Event, Subscription},
    kill_policy::{self, Kill, SHUTDOWN_RESERVE},
};

/// An item that has waited this long for a slot goes back to the scheduler.
const QUEUE_TIMEOUT: Duration = secs(2);
/// How long a killed slot waits for the acknowledgement of its results.
const ACKNOWLEDGE_TIMEOUT: Duration = secs(5);
/// The same during a shutdown, where it must fit into [`SHUTDOWN_RESERVE`].
const SHUTDOWN_ACKNOWLEDGE_TIMEOUT: Duration = secs(1);
/// The scheduler shuts down an executor without slots. This is the fallback.
const IDLE_TIMEOUT: Duration = secs(60);
const READ_FILE_RETRY: Duration = secs(2);

const REPORT: &str = "report";
const READ_FILE: &str = "read file";
const IDLE: &str = "idle";
const ACKNOWLEDGE: &str = "acknowledge";

#[derive(Debug)]
pub(super) enum Message {
    Event(Event),
    Ended(u16, Outcome),
    SharedInputs(io::Result<()>),
    ItemInputs(u16, Item, io::Result<()>),
    Warning(u16, i32),
    TimeLimit(u16),
    GraceOver(u16),
    NotAcknowledged(TaskId),
    ReportDue,
    ReadFile,
    Idle,
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

/// What the executor knows from its first slot on.
struct Job {
    time_limit: Option<Duration>,
    options: Options,
    uploads: Uploads,
    inputs: Arc<Inputs>,
    /// Set until the files of [`Options::shared_inputs`] are here.
    transfer: Option<TransferGuard>,
    /// The scheduler understands detailed reports.
    wants_details: bool,
}

/// A slot that may run items.
struct Slot {
    kill_policy: Option<KillPolicy>,
    /// The scheduler needs its resources for other work.
    is_released: bool,
}

/// A slot whose terminal update waits for an acknowledgement from the scheduler.
struct Closing {
    state: TaskState,
    /// See [`Reports::flush`].
    mark: u64,
}

struct Running {
    position: u32,
    attempt: u8,
    started: Duration,
    timed_out: bool,
    kill: Option<Kill>,
    /// Set while the item waits for the files of [`Options::item_inputs`].
    transfer: Option<TransferGuard>,
    /// The killed slot that ends with this item.
    killed_slot: Option<TaskId>,
}

struct Queued {
    item: Item,
    since: Duration,
}

pub(super) struct BatchExecutor {
    driver: Driver,
    environment: Vec<(String, String)>,
    commands: Box<dyn Commands>,
    subscription: Option<Box<Subscription>>,
    job: Option<Job>,
    slots: BTreeMap<TaskId, Slot>,
    closing: BTreeMap<TaskId, Closing>,
    /// By runner.
    running: BTreeMap<u16, Running>,
    queue: VecDeque<Queued>,
    reports: Reports,
    /// When the timer [`REPORT`] fires.
    report_timer: Option<Duration>,
    pace: Pace,
    /// As of the latest reply.
    is_exhausted: bool,
    is_shutting_down: bool,
}

impl Actor for BatchExecutor {
    type Args = (Driver, Vec<(String, String)>, Arc<Mutex<Option<Box<dyn Commands>>>>);
    type Message = Message;

    async fn start((driver, mut environment, commands): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let commands = commands.lock().take().ok_or_else(|| Exit::failed("the batch executor cannot restart"))?;
        environment.retain(|(name, _)| name != "MESOS_EXECUTOR_TYPE");
        ctx.after(IDLE_TIMEOUT, IDLE, Message::Idle);
        Ok(BatchExecutor {
            driver,
            environment,
            commands,
            subscription: None,
            job: None,
            slots: BTreeMap::new(),
            closing: BTreeMap::new(),
            running: BTreeMap::new(),
            queue: VecDeque::new(),
            reports: Reports::default(),
            report_timer: None,
            pace: Pace::default(),
            is_exhausted: false,
            is_shutting_down: false,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(event) => self.on_event(event, ctx).await?,
            Message::Ended(runner, outcome) => self.on_ended(runner, &outcome, ctx),
            Message::SharedInputs(result) => self.on_shared_inputs(result).await?,
            Message::ItemInputs(runner, item, result) => self.on_item_inputs(runner, item, result, ctx),
            Message::Warning(runner, signal) => self.commands.warn(runner, signal),
            Message::TimeLimit(runner) => self.on_time_limit(runner, ctx),
            Message::GraceOver(runner) => self.commands.kill(runner),
            Message::NotAcknowledged(task_id) => self.end_slot(&task_id, ctx).await?,
            Message::ReportDue => self.report_timer = None,
            Message::ReadFile => self.read_file(ctx).await?,
            Message::Idle if self.has_slots() => {}
            Message::Idle => ctx.exit(Exit::Normal),
        }
        self.start_items(ctx);
        self.end_acknowledged_slots(ctx).await?;
        self.report_if_due(ctx).await?;
        if self.is_shutting_down && !self.has_slots() {
            ctx.exit(Exit::Normal);
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "slots": self.slots.len(),
            "closing_slots": self.closing.len(),
            "running": self.running.len(),
            "queued": self.queue.len(),
            "unacknowledged": self.reports.unacknowledged(),
        }))
    }
}

/// Events from the agent and the scheduler.
impl BatchExecutor {
    async fn on_event(&mut self, event: Event, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match event {
            Event::Subscribed(subscription) => {
                // The first one stays, because a restarted agent no longer has the values of secrets.
                self.subscription.get_or_insert(subscription);
                self.reports.restart();
            }
            Event::Disconnected => {}
            Event::Launch(task) => self.open_slot(*task, ctx).await?,
            Event::LaunchGroup(tasks) => {
                for task in tasks {
                    self.open_slot(task, ctx).await?;
                }
            }
            Event::Kill { task_id, kill_policy } => self.kill_slot(&task_id, kill_policy, ctx),
            Event::Message(data) => match protocol::decode(&data) {
                Ok(message) => self.on_scheduler(message, ctx).await?,
                Err(error) => tracing::warn!(%error, "ignoring an unknown message from the scheduler"),
            },
            Event::Shutdown => self.shut_down(ctx),
        }
        Ok(())
    }

    async fn on_scheduler(&mut self, message: ToExecutor, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            ToExecutor::Reply(reply) => self.on_reply(reply, ctx),
            ToExecutor::Poll => self.reports.restart(),
            ToExecutor::Cancel(positions) => self.cancel_items(&positions, ctx),
            ToExecutor::Inputs(number, result) => {
                if let Some(job) = &self.job {
                    job.inputs.on_reply(number, result);
                }
            }
            ToExecutor::FilePart { file, offset, bytes } => {
                let Some(job) = &mut self.job else { return Ok(()) };
                if job.uploads.store(file, offset, &bytes, &mut *self.commands)? {
                    self.read_file(ctx).await?;
                    if self.is_ready() {
                        self.reports.raise(Urgency::Now);
                    }
                }
            }
        }
        Ok(())
    }

    fn on_reply(&mut self, reply: protocol::Reply, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let Some(round_trip) = self.reports.acknowledge(reply.sequence, now) else { return };
        self.pace.record_round_trip(round_trip);
        self.is_exhausted = reply.is_exhausted;
        for (task_id, slot) in &mut self.slots {
            slot.is_released = reply.release.contains(task_id);
        }
        self.queue.extend(reply.items.into_iter().map(|item| Queued { item, since: now }));
        self.start_items(ctx);

        // These two happen only on a reply. Without a scheduler, the queue is all the work there is, and an item that has
        // failed since the last reply may be due for a retry.
        let first_without_slot = self.free_slots();
        while let Some(Queued { item, since }) = self.queue.get(first_without_slot)
            && now - *since >= QUEUE_TIMEOUT
        {
            self.reports.give_back(item.position);
            self.queue.remove(first_without_slot);
        }
        if self.is_exhausted && self.reports.unacknowledged() == 0 {
            let unneeded = self.free_slots().saturating_sub(self.queue.len());
            for task_id in self.slots.keys().take(unneeded).cloned().collect::<Vec<_>>() {
                self.close_slot(task_id, TaskState::Finished, ctx);
            }
        }
    }

    /// Reads the job's description. The environment depends on the role of the first slot.
    fn prepare(&mut self, slot: &TaskInfo, ctx: &mut Context<Self>) -> Result<Job, Exit> {
        let executor = self.subscription.as_ref().map(|subscription| &subscription.executor);
        let Some((command, data)) = executor.and_then(|info| info.command.as_ref().zip(info.data.as_ref())) else {
            return Err(Exit::failed("the batch executor needs a command and data in its ExecutorInfo"));
        };
        let data = protocol::decode(data).map_err(|error| {
            Exit::failed(format!("cannot read the batch executor's data: {error}; the agent may need an upgrade"))
        })?;
        let (setup, options) = match data {
            Data::V1(setup) => (setup, Options::default()),
            Data::V2(setup, options) => (setup, options),
        };
        let wants_details = executor.is_some_and(|info| info.labels.get(protocol::DETAILS_LABEL).is_some());
        for variable in &command.environment {
            if matches!(variable.value, VariableValue::Secret(Secret::Reference { .. })) {
                return Err(Exit::failed(format!(
                    "the agent has no value for the secret in {}; launch again",
                    variable.name
                )));
            }
        }
        let sandbox = crate::session::variable(&self.environment, "MESOS_SANDBOX").unwrap_or(".").into();
        let inputs = Inputs::new(ctx.node(), self.driver.clone(), sandbox);
        let mut environment = task_environment(&self.environment, command, slot);
        if executor.is_some_and(|info| info.labels.get(protocol::CALLS_LABEL).is_some())
            && let Some(program) = self.commands.share_program()?
        {
            environment.push((calls::TOKEN_VARIABLE.to_owned(), calls::listen(&inputs)?));
            environment.push((calls::PROGRAM_VARIABLE.to_owned(), program.to_string()));
        }
        self.commands.configure(&options, slot);
        self.commands.prepare(&setup.command, environment).map_err(Exit::failed)?;
        let uploads = Uploads::new(setup.files, &mut *self.commands)?;

        let mut transfer = None;
        if !options.shared_inputs.is_empty() {
            let fetch = inputs.fetch(options.shared_inputs.clone(), Selection::From(0), transfer.get_or_insert_default());
            ctx.pipe(fetch, Message::SharedInputs);
        }
        Ok(Job { time_limit: setup.time_limit, options, uploads, inputs, transfer, wants_details })
    }

    async fn on_shared_inputs(&mut self, result: io::Result<()>) -> Result<(), Exit> {
        if let Err(error) = result {
            self.is_shutting_down = true;
            for task_id in std::mem::take(&mut self.slots).into_keys() {
                let status = TaskStatus::new(task_id, TaskState::Failed, Source::Executor);
                self.driver.update(status.message(error.to_string())).await?;
            }
        } else if let Some(job) = &mut self.job {
            job.transfer = None;
            self.reports.raise(Urgency::Now);
        }
        Ok(())
    }

    async fn read_file(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(request) = self.job.as_ref().and_then(|job| job.uploads.request()) else { return Ok(()) };
        ctx.after(READ_FILE_RETRY, READ_FILE, Message::ReadFile);
        self.driver.send_message(protocol::encode(&request)).await
    }

    fn is_ready(&self) -> bool {
        self.job.as_ref().is_some_and(|job| job.uploads.request().is_none() && job.transfer.is_none())
    }
}

/// Slots.
impl BatchExecutor {
    async fn open_slot(&mut self, task: TaskInfo, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if self.is_shutting_down {
            return self.driver.report(&task.task_id, TaskState::Killed).await;
        }
        if self.job.is_none() {
            self.job = Some(self.prepare(&task, ctx)?);
            self.read_file(ctx).await?;
        }
        self.driver.report(&task.task_id, TaskState::Running).await?;
        self.slots.insert(task.task_id, Slot { kill_policy: task.kill_policy, is_released: false });
        self.reports.raise(Urgency::Now);
        Ok(())
    }

    fn kill_slot(&mut self, task_id: &TaskId, policy: Option<KillPolicy>, ctx: &mut Context<Self>) {
        if let Some(slot) = self.slots.get(task_id) {
            let grace = kill_policy::grace(policy, slot.kill_policy);
            if self.free_slots() > 0 {
                return self.close_slot(task_id.clone(), TaskState::Killed, ctx);
            }
            // The newest item has the least work to lose.
            let candidates = self.running.iter_mut().filter(|(_, item)| item.killed_slot.is_none());
            if let Some((&runner, item)) = candidates.max_by_key(|(_, item)| item.started) {
                item.killed_slot = Some(task_id.clone());
                self.slots.remove(task_id);
                self.stop_item(runner, grace, ctx);
            }
        } else if let Some(closing) = self.closing.get_mut(task_id) {
            if closing.state != TaskState::Killed {
                self.close_slot(task_id.clone(), TaskState::Killed, ctx);
            }
        } else if let Some(grace) = policy.and_then(|policy| policy.grace_period)
            && let Some((&runner, _)) = self.running.iter().find(|(_, item)| item.killed_slot.as_ref() == Some(task_id))
        {
            self.stop_item(runner, grace, ctx);
        }
    }

    fn shut_down(&mut self, ctx: &mut Context<Self>) {
        self.is_shutting_down = true;
        for task_id in self.closing.keys() {
            ctx.after(SHUTDOWN_ACKNOWLEDGE_TIMEOUT, (ACKNOWLEDGE, task_id), Message::NotAcknowledged(task_id.clone()));
        }
        for task_id in self.slots.keys().cloned().collect::<Vec<_>>() {
            self.kill_slot(&task_id, None, ctx);
        }
        let period = self.subscription.as_ref().map_or(Duration::ZERO, |subscription| subscription.shutdown_grace_period);
        for runner in self.running.keys().copied().collect::<Vec<_>>() {
            self.stop_item(runner, period.saturating_sub(SHUTDOWN_RESERVE), ctx);
        }
    }

    fn close_slot(&mut self, task_id: TaskId, state: TaskState, ctx: &mut Context<Self>) {
        self.slots.remove(&task_id);
        if state == TaskState::Killed {
            let timeout = if self.is_shutting_down { SHUTDOWN_ACKNOWLEDGE_TIMEOUT } else { ACKNOWLEDGE_TIMEOUT };
            ctx.after(timeout, (ACKNOWLEDGE, &task_id), Message::NotAcknowledged(task_id.clone()));
        }
        self.closing.insert(task_id, Closing { state, mark: self.reports.flush() });
    }

    async fn end_acknowledged_slots(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        // When the last slot ends, the scheduler requeues whatever it still believes to be here.
        if self.slots.is_empty() && self.reports.unacknowledged() > 0 {
            return Ok(());
        }
        let acknowledged = self.closing.iter().filter(|(_, slot)| self.reports.is_acknowledged(slot.mark));
        for task_id in acknowledged.map(|(task_id, _)| task_id.clone()).collect::<Vec<_>>() {
            self.end_slot(&task_id, ctx).await?;
        }
        Ok(())
    }

    async fn end_slot(&mut self, task_id: &TaskId, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(slot) = self.closing.remove(task_id) else { return Ok(()) };
        ctx.cancel((ACKNOWLEDGE, task_id));
        ctx.after(IDLE_TIMEOUT, IDLE, Message::Idle);
        self.driver.report(task_id, slot.state).await
    }

    /// Whether any slot has yet to get its terminal update.
    fn has_slots(&self) -> bool {
        !self.slots.is_empty() || !self.closing.is_empty() || !self.running.is_empty()
    }

    /// The items that occupy open slots.
    fn occupants(&self) -> impl Iterator<Item = &Running> {
        self.running.values().filter(|item| item.killed_slot.is_none())
    }

    fn free_slots(&self) -> usize {
        self.slots.len() - self.occupants().count()
    }
}

/// Reports.
impl BatchExecutor {
    async fn report_if_due(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(job) = &self.job else { return Ok(()) };
        if !self.queue.is_empty() || self.free_slots() > 0 {
            self.reports.raise(Urgency::Waiting);
        }
        let now = ctx.clock().now();
        if self.reports.due_at() <= now {
            let mut report = self.reports.begin(now);
            report.running = self.running.values().map(|item| item.position).collect();
            report.queued = self.queue.iter().map(|queued| queued.item.position).collect();
            report.wanted = self.wanted(ctx);
            let message = match job.wants_details {
                true => ToScheduler::DetailedReport(report, self.reports.details().to_vec()),
                false => ToScheduler::Report(report),
            };
            self.driver.send_message(protocol::encode(&message)).await?;
            self.commands.reap_orphans();
        }
        // A timer that fires too early is harmless, and cheaper than a new one for each item.
        let due_at = self.reports.due_at();
        if self.report_timer.is_none_or(|fires_at| due_at < fires_at) {
            self.report_timer = Some(due_at);
            ctx.after(due_at - now, REPORT, Message::ReportDue);
        }
        Ok(())
    }

    fn wanted(&self, ctx: &Context<Self>) -> u32 {
        if !self.is_ready() {
            return 0;
        }
        (self.free_slots() + self.queue_length(ctx)).saturating_sub(self.queue.len()) as u32
    }

    /// The length that the queue should have.
    fn queue_length(&self, ctx: &Context<Self>) -> usize {
        let now = ctx.clock().now();
        let ages = self.occupants().map(|item| now - item.started).chain(std::iter::repeat(Duration::ZERO));
        let staying = self.slots.values().filter(|slot| !slot.is_released).count();
        self.pace.queue_length(ages.take(staying)) as usize
    }
}
