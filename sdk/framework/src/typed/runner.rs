//! The executor of typed tasks. Each task is a child actor on a thread of its own.
//!
//! A task's last status is sent once its actor has exited. The executor exits by itself when it is idle, so those of an old build
//! go without the scheduler's help.

use std::{
    collections::BTreeMap,
    process::ExitCode,
    sync::{Arc, OnceLock, atomic::Ordering},
    time::Duration,
};

use libprocess::{Relation, SpawnError, prelude::*};
use mesos_executors::{
    driver::{self, Driver, Event},
    kill_policy,
};
use mesos_protocol::{
    ids::TaskId,
    status::{Source, TaskState, TaskStatus},
    task::{KillPolicy, TaskInfo},
};

use super::{
    assignment::Link,
    formats::{Launch, Note},
    types::{Starting, TaskType},
};
use crate::Framework;

const IDLE: &str = "idle";
const IDLE_TIMEOUT: Duration = secs(30);
/// A task that ends sooner sends only its last status.
const ANNOUNCE_DELAY: Duration = millis(100);
/// A killed actor exits at once, unless it blocks its thread.
const EXIT_TIMEOUT: Duration = secs(1);
const MAX_ERROR_CHARS: usize = 4096;

/// Runs the executor as the whole program.
pub(crate) fn main<F: Framework>() -> ExitCode {
    mesos_executors::driver::main_with::<Runner>(|driver| Args { owns_process: true, ..Args::new::<F>(driver) })
}

/// Runs the executor on a simulated node.
pub async fn run<F: Framework>(node: &Node, environment: Vec<(String, String)>) -> Exit {
    driver::run::<Runner>(node, environment, Args::new::<F>).await
}

#[derive(Clone)]
pub(super) struct Args {
    driver: Driver,
    types: BTreeMap<&'static str, TaskType>,
    scheduler: &'static str,
    owns_process: bool,
}

impl Args {
    fn new<F: Framework>(driver: Driver) -> Args {
        Args { driver, types: F::task_types().types, scheduler: F::DESCRIPTOR.name, owns_process: false }
    }
}

#[derive(Debug)]
pub(super) enum Message {
    Event(Event),
    Started(TaskId, Result<(), SpawnError>),
    Announce(TaskId),
    /// A killed task should have exited by now.
    Overdue(TaskId),
    Idle,
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

struct Running {
    task_type: TaskType,
    link: Arc<Link>,
    kill_policy: Option<KillPolicy>,
}

pub(super) struct Runner {
    args: Args,
    tasks: BTreeMap<TaskId, Running>,
    /// It was started for one task, and exits with it.
    is_alone: bool,
    has_reported: bool,
}

impl Actor for Runner {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.after(IDLE_TIMEOUT, IDLE, Message::Idle);
        Ok(Runner { args, tasks: BTreeMap::new(), is_alone: false, has_reported: false })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(Event::Launch(task)) => self.launch(&task, ctx).await?,
            Message::Event(Event::Kill { task_id, kill_policy }) => self.kill(&task_id, kill_policy, ctx),
            Message::Event(Event::Message(data)) => self.deliver(&data, &ctx.node()),
            Message::Event(Event::Shutdown) => ctx.exit(Exit::Normal),
            Message::Event(_) | Message::Started(_, Ok(())) => {}
            Message::Started(id, Err(SpawnError::Failed(why))) => self.end(&id, &why, ctx).await?,
            Message::Started(id, Err(error)) => self.end(&id, &error.into(), ctx).await?,
            Message::Announce(id) if self.tasks.contains_key(&id) => {
                self.args.driver.report(&id, TaskState::Running).await?
            }
            Message::Overdue(id) if self.tasks.contains_key(&id) => return self.give_up(&id).await,
            Message::Idle if self.tasks.is_empty() => ctx.exit(Exit::Normal),
            Message::Announce(_) | Message::Overdue(_) | Message::Idle => {}
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match (notice.relation, TaskId::new(&*notice.pid.address().name)) {
            (Relation::Child, Ok(id)) => self.end(&id, &notice.reason, ctx).await,
            _ => Ok(()),
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "tasks": self.tasks.len() }))
    }
}

impl Runner {
    async fn launch(&mut self, task: &TaskInfo, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let id = task.task_id.clone();
        match self.spawn(task, ctx).await {
            Ok(starting) => ctx.pipe(starting, |result| Message::Started(id, result)),
            Err(why) => {
                let failed = TaskStatus::new(id, TaskState::Failed, Source::Executor).message(describe(&why));
                self.args.driver.update(failed).await?;
                self.retire_if_idle(ctx);
            }
        }
        Ok(())
    }

    async fn spawn(&mut self, task: &TaskInfo, ctx: &mut Context<Self>) -> Result<Starting, Exit> {
        let Launch { task_type, input, checkpoint, is_alone } = Launch::from_data(task.data.as_deref())?;
        self.is_alone = is_alone;
        let unknown = || Exit::failed(format!("this program has no task type {task_type:?}"));
        let task_type = *self.args.types.get(task_type.as_str()).ok_or_else(unknown)?;
        let id = task.task_id.clone();
        let link = Arc::new(Link {
            id: id.clone(),
            driver: self.args.driver.clone(),
            scheduler: self.args.scheduler,
            checkpoint,
            is_cancelled: false.into(),
            finished: OnceLock::new(),
        });
        if self.has_reported {
            ctx.after(ANNOUNCE_DELAY, ("announce", &id), Message::Announce(id.clone()));
        } else {
            // From this status, the scheduler knows that the program runs here, and so that a later crash is a task's fault.
            self.args.driver.update_and_wait(link.status(TaskState::Running)).await?;
            self.has_reported = true;
        }
        let starting = (task_type.spawn)(&input, link.clone(), ctx)?;
        self.tasks.insert(id, Running { task_type, link, kill_policy: task.kill_policy });
        Ok(starting)
    }

    fn deliver(&self, data: &[u8], node: &Node) {
        let (id, message) = match Note::decode(data) {
            Ok(note) => note,
            Err(cause) => return tracing::warn!("dropping a message from the scheduler: {cause}"),
        };
        if let Some(task) = self.tasks.get(&id)
            && let Err(cause) = (task.task_type.tell)(node, id.as_str(), &message)
        {
            tracing::warn!(task = %id, "dropping a message from the scheduler: {cause}");
        }
    }

    fn kill(&self, id: &TaskId, policy: Option<KillPolicy>, ctx: &mut Context<Self>) {
        let Some(task) = self.tasks.get(id) else { return };
        let is_repeated = task.link.is_cancelled.swap(true, Ordering::Relaxed);
        if is_repeated {
            return;
        }
        let grace = kill_policy::grace(policy, task.kill_policy);
        let node = ctx.node();
        if let Some(actor) = (task.task_type.find)(&node, id.as_str()) {
            ctx.node().spawn_future(async move { node.stop(&actor, grace).await });
        }
        ctx.after(grace.saturating_add(EXIT_TIMEOUT), ("overdue", id), Message::Overdue(id.clone()));
    }

    /// A failed start arrives twice: as the result of the spawn, and as an exit.
    async fn end(&mut self, id: &TaskId, why: &Exit, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Some(Running { link, .. }) = self.tasks.remove(id) else { return Ok(()) };
        ctx.cancel(("announce", id));
        ctx.cancel(("overdue", id));
        let status = match link.finished.get() {
            Some(finished) => finished.clone(),
            None if link.is_cancelled.load(Ordering::Relaxed) => link.status(TaskState::Killed),
            None => link.status(TaskState::Failed).message(describe(why)),
        };
        self.args.driver.update(status).await?;
        self.retire_if_idle(ctx);
        Ok(())
    }

    fn retire_if_idle(&self, ctx: &mut Context<Self>) {
        if self.is_alone {
            ctx.exit(Exit::Normal);
        } else if self.tasks.is_empty() {
            ctx.after(IDLE_TIMEOUT, IDLE, Message::Idle);
        }
    }

    /// A thread can be ended only with its process. The agent then reports the other tasks as failed.
    async fn give_up(&self, id: &TaskId) -> Result<(), Exit> {
        let why = "the task blocked its thread beyond the grace period, so its executor exits";
        tracing::warn!(task = %id, "{why}");
        let killed = self.tasks[id].link.status(TaskState::Killed).message(why);
        self.args.driver.update_and_wait(killed).await?;
        if self.args.owns_process {
            std::process::exit(1);
        }
        Err(Exit::failed(why))
    }
}

fn describe(why: &Exit) -> String {
    let text = match why {
        Exit::Normal => "the task's actor has exited without a result; call Assignment::finish".to_owned(),
        Exit::Failed(cause) => cause.to_string(),
        other => other.to_string(),
    };
    text.chars().take(MAX_ERROR_CHARS).collect()
}
