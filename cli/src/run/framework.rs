//! Run: the framework behind `mesos run`.
//!
//! Receives cluster events, signals, the ends of output streams, and timers.
//! Sends output to its printers, and the outcome once to its caller.
//! Exits when all instances are terminal and their output is written, or on request.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    sync::{Arc, mpsc},
    time::Duration,
};

use libprocess::{Actor, Context, Exit, Pid, os::process::Signal, time::secs};
use mesos_driver::{
    Driver, Event, Update,
    placement::{Available, Needs},
};
use mesos_framework::tasks;
use mesos_protocol::{
    framework::FrameworkInfo,
    ids::{FrameworkId, TaskId},
    images::ImageDigest,
    offer::{Filters, Offer},
    resources::{Name, Resources},
    status::{Reason, TaskState},
    task::{KillPolicy, TaskDraft},
    values::Scalar,
};
use serde_json::{Value, json};

use super::{NOT_RUN, explain, progress::PullLog, verdict};
use crate::{
    commands::list,
    failure::Failure,
    output::{self, Print, READER_GONE, Stream},
    remote::Remote,
    signals::{self, Inbox},
    tail::{self, Ended, Tail},
};

/// Delay before explaining why nothing was launched.
const EXPLAIN_AFTER: Duration = secs(4);

/// Time between SIGTERM and SIGKILL of a task that is ended for us.
const GRACE: Duration = secs(3);

/// How long after SIGKILL was due to stop waiting for a task.
const GIVE_UP_AFTER: Duration = secs(1);

const PROGRESS_INTERVAL: Duration = Duration::from_millis(250);

/// What to run.
#[derive(Clone)]
pub(super) struct Order {
    pub(super) info: FrameworkInfo,
    pub(super) task: TaskDraft,
    pub(super) needs: Resources,
    pub(super) instances: u32,
    pub(super) has_image: bool,
    /// Print status messages on stderr as JSON lines.
    pub(super) json: bool,
    /// Waits when nothing fits.
    pub(super) waits: bool,
    /// The cluster is external and outlives this command.
    pub(super) elsewhere: bool,
    pub(super) remote: Remote,
    pub(super) stdout: Pid<Print>,
    pub(super) stderr: Pid<Print>,
    pub(super) signals: Inbox,
    pub(super) outcome: mpsc::Sender<Outcome>,
}

/// The result of the run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    /// The exit status.
    pub(super) code: u8,
    /// A message for stderr; empty if already reported.
    pub(super) why: String,
    /// Some tasks did not terminate in time, so a peer is unresponsive and shutdown does not wait for it.
    pub(super) gave_up: bool,
}

impl Outcome {
    fn new(code: u8, why: impl Into<String>) -> Outcome {
        Outcome { code, why: why.into(), gave_up: false }
    }
}

#[derive(Debug)]
pub(super) enum Message {
    Event(Event),
    /// A termination signal.
    Signalled(Signal),
    /// The reader of the output has closed it.
    ReaderGone,
    /// An output of a task was written to its end, or not.
    Output(TaskId, Stream, Ended),
    /// New bytes of a task's pull log.
    Progress(TaskId, Vec<u8>),
    /// It is time to say why nothing runs.
    Explain,
    /// What the master says of its agents and offers.
    Agents(Result<explain::Cluster, Failure>),
    /// The agent list, fetched to decide whether this lost task can be launched again.
    LostAtLaunch(Update, Result<Value, Failure>),
    /// The kill grace period has expired.
    GraceOver,
    /// Tasks are still running after SIGKILL.
    GiveUp,
    /// All lines are printed.
    Printed(Outcome),
}

impl From<Event> for Message {
    fn from(event: Event) -> Message {
        Message::Event(event)
    }
}

/// An instance that was launched.
struct Instance {
    agent: Option<SocketAddr>,
    host: String,
    /// The tails of the task's outputs.
    outputs: Vec<(Stream, Pid<tail::Message>)>,
    /// Whether the tails were started.
    shown: bool,
    /// The agent has sent a status update.
    started: bool,
    over: bool,
    /// Followed while the task is staging.
    pull_log: Option<PullLog>,
}

/// The framework.
pub(super) struct Run {
    order: Order,
    driver: Driver,
    framework_id: Option<FrameworkId>,
    /// Instances still to be launched.
    left: u32,
    /// Instances that are non-terminal or still have output to print.
    instances: BTreeMap<TaskId, Instance>,
    /// The highest exit status so far, and why if it is not the task's own.
    outcome: Outcome,
    /// The exit status, once shutdown was requested.
    ending: Option<u8>,
    explained: bool,
    done: bool,
}

const EXPLAIN: &str = "explain";
const GRACE_OVER: &str = "grace";

impl Actor for Run {
    type Args = Order;
    type Message = Message;

    async fn start(order: Order, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let driver = Driver::subscribe(order.info.clone(), ctx).await?;
        let me = ctx.me();
        // Delivers the signals buffered so far. Signals after the actor's exit are ignored.
        order.signals.deliver(move |signal| drop(me.tell(Message::Signalled(signal))));
        let me = ctx.me();
        let watched = output::watch_reader(move || drop(me.tell(Message::ReaderGone)));
        watched.map_err(|failure| Exit::failed(failure.why))?;
        ctx.after(EXPLAIN_AFTER, EXPLAIN, Message::Explain);
        Ok(Run {
            left: order.instances,
            driver,
            order,
            framework_id: None,
            instances: BTreeMap::new(),
            outcome: Outcome::new(0, ""),
            ending: None,
            explained: false,
            done: false,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Event(event) => self.on_event(event, ctx).await,
            Message::Signalled(signal) => self.on_signal(signal, ctx),
            Message::ReaderGone => self.on_reader_gone(ctx),
            Message::Output(task, stream, how) => self.on_output(&task, stream, how, ctx),
            Message::Progress(task, bytes) => self.on_progress(task, &bytes, ctx),
            Message::Explain => self.explain(ctx),
            Message::Agents(answer) => self.on_agents(answer, ctx),
            Message::LostAtLaunch(update, agents) => self.on_lost_at_launch(&update, agents, ctx).await,
            Message::GraceOver => self.kill_at_once(ctx),
            Message::GiveUp => self.give_up(ctx),
            Message::Printed(outcome) => {
                let _ = self.order.outcome.send(outcome);
                ctx.exit(Exit::Normal);
            }
        }
        if self.left == 0 && self.instances.is_empty() {
            self.finish(ctx);
        }
        Ok(())
    }
}

impl Run {
    // --- the cluster ------------------------------------------------------------------------------------------------

    async fn on_event(&mut self, event: Event, ctx: &mut Context<Self>) {
        match event {
            Event::Subscribed { framework_id, .. } => self.framework_id = Some(framework_id),
            Event::Disconnected => self.say("lost the master; searching for the leader"),
            Event::Offers(offers) => {
                for offer in offers {
                    self.on_offer(offer, ctx);
                }
            }
            Event::Update(update) => self.on_update(update, ctx).await,
            Event::Rescinded(_) | Event::Failure { .. } => {}
            // It has no executors of its own, no operations, and asks for nothing that could be refused.
            Event::Message { .. } | Event::Operation(_) | Event::InverseOffers(_) | Event::InverseRescinded(_) => {}
            Event::Refused { call, why } => self.say(format!("the master refused {call}: {why}")),
            // The driver ends this actor with the reason.
            Event::Error(_) => {}
        }
    }

    fn on_offer(&mut self, offer: Offer, ctx: &mut Context<Self>) {
        let (mut available, needs) = (Available::of(&offer), needs_of(&self.order.needs));
        let matches = (0..self.left).map_while(|_| available.take(&needs, 0).ok());
        let drafts: Vec<TaskDraft> = matches.map(|matched| self.order.task.clone().resources(matched.resources)).collect();
        if drafts.is_empty() {
            let nothing_runs = self.left > 0 && self.instances.is_empty() && self.ending.is_none();
            let filters = if self.left == 0 { Filters::forever() } else { Filters::default() };
            self.driver.decline(offer, filters);
            // An embedded cluster will not gain resources.
            if nothing_runs && !self.order.waits {
                self.explain(ctx);
            }
            return;
        }
        self.left -= drafts.len() as u32;
        if self.left == 0 {
            ctx.cancel(EXPLAIN);
        }
        let agent = offer.address.as_deref().and_then(|address| address.parse().ok());
        let host = offer.hostname.clone();
        // While instances are pending, unused and freed resources should be offered again immediately.
        let filters = if self.left == 0 { Filters::forever() } else { Filters::none() };
        for task in self.driver.launch_filtered(offer, drafts, filters) {
            let host = host.clone();
            let pull_log = match (agent, &self.framework_id) {
                (Some(agent), Some(framework)) if self.order.has_image => {
                    Some(PullLog::new(agent, framework.as_str(), task.as_str()))
                }
                _ => None,
            };
            let instance =
                Instance { agent, host, outputs: Vec::new(), shown: false, started: false, over: false, pull_log };
            self.instances.insert(task.clone(), instance);
            self.on_progress(task, &[], ctx);
        }
    }

    fn on_progress(&mut self, task: TaskId, bytes: &[u8], ctx: &mut Context<Self>) {
        let Some(log) = self.instances.get_mut(&task).and_then(|instance| instance.pull_log.as_mut()) else { return };
        let lines = log.advance(bytes);
        ctx.pipe(log.clone().read(ctx.node(), PROGRESS_INTERVAL), |bytes| Message::Progress(task, bytes));
        for line in lines {
            self.say(line);
        }
    }

    /// A launch that was lost in a master failover is repeated, but only if the command cannot have run.
    async fn on_update(&mut self, update: Update, ctx: &mut Context<Self>) {
        let Some(instance) = self.instances.get_mut(&update.task_id) else { return };
        // The instances that start later run the same image. Only the first digest has an effect.
        if let Some(digest) = ImageDigest::reported_in(&update) {
            self.order.task.pin_image(&digest);
        }
        instance.started |= !matches!(update.state, TaskState::Staging | TaskState::Lost);
        match tasks::Outcome::of(&update, instance.started) {
            tasks::Outcome::NeverStarted => self.relaunch(&update.task_id),
            // Without partition awareness, TASK_LOST does not say whether the agent is connected.
            tasks::Outcome::Lost if !instance.started && update.reason == Some(Reason::Reconciliation) => {
                ctx.pipe(self.agents(), |agents| Message::LostAtLaunch(update, agents));
            }
            _ => self.report(&update, ctx).await,
        }
    }

    /// A connected agent that does not know the task never received it. A lost agent may have run it.
    async fn on_lost_at_launch(&mut self, update: &Update, agents: Result<Value, Failure>, ctx: &mut Context<Self>) {
        let is_connected = |agent: &Value| agent["id"] == json!(update.agent_id) && agent["active"] == true;
        if self.order.info.checkpoint && agents.is_ok_and(|agents| list(&agents, "slaves").any(is_connected)) {
            self.relaunch(&update.task_id);
        } else {
            self.report(update, ctx).await;
        }
    }

    fn relaunch(&mut self, task: &TaskId) {
        self.instances.remove(task);
        if self.ending.is_none() {
            self.say(format!("{task} did not reach its agent; launching it again"));
            self.left += 1;
            self.driver.revive([]);
        }
    }

    fn agents(&self) -> impl Future<Output = Result<Value, Failure>> + Send + use<> {
        let remote = self.order.remote.clone();
        async move { remote.json(remote.master, "/master/slaves").await }
    }

    async fn report(&mut self, update: &Update, ctx: &mut Context<Self>) {
        let Some(instance) = self.instances.get_mut(&update.task_id).filter(|instance| !instance.over) else { return };
        let at = update.timestamp.unwrap_or(ctx.clock().since_epoch());
        let line = verdict::line(update, at, &instance.host);
        let shown = if self.order.json { verdict::json(update, at, &instance.host).to_string() } else { line.clone() };
        if let Some(mut log) = instance.pull_log.take_if(|_| update.state != TaskState::Staging)
            && matches!(update.state, TaskState::Starting | TaskState::Running | TaskState::Failed)
        {
            // The agent has just been heard from, so this is quick, and it keeps the lines in order.
            let rest = log.clone().read(ctx.node(), Duration::ZERO).await;
            for line in log.advance(&rest) {
                self.say(line);
            }
        }
        if update.state == TaskState::Running || update.state.is_terminal() {
            self.show_output(update, ctx).await;
        }
        if update.state.is_terminal() {
            self.on_over(update, &line);
        }
        self.print(shown);
    }

    fn on_over(&mut self, update: &Update, line: &str) {
        let code = verdict::code(update);
        if code > self.outcome.code {
            let why = if code == NOT_RUN { format!("the task was lost or not started: {line}") } else { String::new() };
            self.outcome = Outcome::new(code, why);
        }
        if let Some(instance) = self.instances.get_mut(&update.task_id) {
            instance.over = true;
            for (_, output) in &instance.outputs {
                let _ = output.tell(tail::Message::Finish(tail::retry_after(update.state)));
            }
        }
        self.forget_if_done(&update.task_id);
    }

    // --- output -----------------------------------------------------------------------------------------------------

    /// Starts tailing a task's outputs. A task that never started has none.
    async fn show_output(&mut self, update: &Update, ctx: &mut Context<Self>) {
        let ran = matches!(update.state, TaskState::Running | TaskState::Finished | TaskState::Failed | TaskState::Killed);
        let (Some(framework), Some(instance)) = (&self.framework_id, self.instances.get_mut(&update.task_id)) else {
            return;
        };
        let Some(agent) = instance.agent else { return };
        if !ran || instance.shown || self.ending == Some(READER_GONE) {
            return;
        }
        instance.shown = true;
        for stream in [Stream::Out, Stream::Err] {
            let printer = if stream == Stream::Out { &self.order.stdout } else { &self.order.stderr };
            let (me, task) = (ctx.me(), update.task_id.clone());
            let args = tail::Args {
                agent,
                path: tail::path(framework.as_str(), task.as_str(), stream.file()),
                start: 0,
                printer: printer.clone(),
                finished: update.state.is_terminal().then(|| tail::retry_after(update.state)),
                on_end: Arc::new(move |how| drop(me.tell(Message::Output(task.clone(), stream, how)))),
            };
            let name = format!("{}({})", stream.file(), update.task_id);
            match ctx.spawn::<Tail>(name, args).await {
                Ok(tail) => instance.outputs.push((stream, tail)),
                Err(error) => tracing::warn!(%error, "cannot show a task's output"),
            }
        }
    }

    fn on_output(&mut self, task: &TaskId, stream: Stream, how: Ended, ctx: &mut Context<Self>) {
        if let Some(instance) = self.instances.get_mut(task) {
            instance.outputs.retain(|(known, _)| *known != stream);
        }
        match how {
            Ended::Complete => {}
            Ended::ReaderGone => self.end_with(READER_GONE, ctx),
            Ended::Lost(why) => self.say(format!("cannot read the remaining {} of {task}: {why}", stream.file())),
        }
        self.forget_if_done(task);
    }

    fn forget_if_done(&mut self, task: &TaskId) {
        if self.instances.get(task).is_some_and(|instance| instance.over && instance.outputs.is_empty()) {
            self.instances.remove(task);
        }
    }

    fn say(&self, line: impl Into<String>) {
        let line = line.into();
        self.print(if self.order.json { json!({ "message": line }).to_string() } else { line });
    }

    fn print(&self, line: String) {
        let _ = self.order.stderr.tell(Print::Line(line.into()));
    }

    // --- nothing fits -------------------------------------------------------------------------------------------------

    fn explain(&mut self, ctx: &mut Context<Self>) {
        if self.left == 0 || std::mem::replace(&mut self.explained, true) {
            return;
        }
        if self.left < self.order.instances {
            return self.say(waiting(self.left, self.order.instances));
        }
        ctx.pipe(explain::Cluster::read(self.order.remote.clone()), Message::Agents);
    }

    fn on_agents(&mut self, answer: Result<explain::Cluster, Failure>, ctx: &mut Context<Self>) {
        if self.left < self.order.instances || self.ending.is_some() {
            return;
        }
        let why = match answer {
            Ok(cluster) => {
                let own_id = self.framework_id.as_ref().map(FrameworkId::as_str);
                explain::explain(&self.order.needs, own_id, &cluster)
            }
            // A framework's token does not allow listing the agents.
            Err(_) if ctx.node().role() == libprocess::Role::Framework => {
                "nothing runs yet: no offer is large enough".to_owned()
            }
            Err(failure) => format!("nothing runs yet: {}", failure.why),
        };
        if self.order.waits {
            return self.say(format!("{why}\n  waiting; use --no-wait to exit instead"));
        }
        self.left = 0;
        self.outcome = Outcome::new(NOT_RUN, why);
        self.finish(ctx);
    }

    // --- the end ------------------------------------------------------------------------------------------------------

    /// The first signal ends tasks with grace, a second one at once.
    fn on_signal(&mut self, signal: Signal, ctx: &mut Context<Self>) {
        if self.ending.is_some() {
            return self.kill_at_once(ctx);
        }
        self.end_with(signals::exit_code(signal), ctx);
    }

    /// Stops the tasks once stdout is closed. Terminal tasks keep their result.
    fn on_reader_gone(&mut self, ctx: &mut Context<Self>) {
        if self.left > 0 || self.instances.values().any(|instance| !instance.over) {
            self.end_with(READER_GONE, ctx);
        }
    }

    fn end_with(&mut self, code: u8, ctx: &mut Context<Self>) {
        if self.ending.is_some() {
            return;
        }
        self.ending = Some(code);
        self.left = 0;
        let running: Vec<&TaskId> =
            self.instances.iter().filter(|(_, instance)| !instance.over).map(|(task, _)| task).collect();
        for task in &running {
            self.driver.kill_with(task, KillPolicy::grace(GRACE));
        }
        if !running.is_empty() && code != READER_GONE {
            self.say(format!("killing {} tasks; press Ctrl-C again to skip the grace period", running.len()));
        }
        ctx.after(GRACE, GRACE_OVER, Message::GraceOver);
    }

    /// Kills the tasks without a grace period. Waits only briefly for final updates, because the teardown kills them anyway.
    fn kill_at_once(&mut self, ctx: &mut Context<Self>) {
        for (task, _) in self.instances.iter().filter(|(_, instance)| !instance.over) {
            self.driver.kill_with(task, KillPolicy::grace(Duration::ZERO));
        }
        ctx.after(GIVE_UP_AFTER, GRACE_OVER, Message::GiveUp);
    }

    /// A peer is unresponsive: reports the tasks that may still be running, and exits.
    fn give_up(&mut self, ctx: &mut Context<Self>) {
        self.outcome.gave_up = true;
        let left = self.instances.iter().filter(|(_, instance)| !instance.over).map(|(task, _)| task.to_string());
        let left: Vec<String> = left.collect();
        // An embedded cluster kills the tasks when it shuts down.
        if !left.is_empty() && self.order.elsewhere && !self.done {
            self.say(not_ended(&left, self.order.info.failover_timeout));
        }
        self.finish(ctx);
    }

    /// Gives the outcome when all that was to be printed is printed.
    fn finish(&mut self, ctx: &mut Context<Self>) {
        if std::mem::replace(&mut self.done, true) {
            return;
        }
        let outcome = match self.ending {
            Some(code) => Outcome { code, why: String::new(), ..self.outcome },
            None => self.outcome.clone(),
        };
        // After a shutdown request, do not wait for a slow reader.
        let timeout = if self.ending.is_some() { secs(1) } else { secs(24 * 3600) };
        let flushed = self.order.stderr.ask(Print::Flush, timeout);
        ctx.pipe(flushed, move |_| Message::Printed(outcome));
    }
}

fn waiting(left: u32, instances: u32) -> String {
    format!("{left} of {instances} instances {} for resources", if left == 1 { "waits" } else { "wait" })
}

fn not_ended(tasks: &[String], failover: Duration) -> String {
    let (tasks, seconds) = (tasks.join(", "), failover.as_secs());
    format!("may still be running: {tasks}; the master kills them {seconds} s after this command exits")
}

/// The resources of each instance, in the terms of the driver.
fn needs_of(resources: &Resources) -> Needs {
    let add = |needs: Needs, (name, amount): (&Name, Scalar)| needs.scalar(name.clone(), amount.as_f64());
    let ports = resources.ranges(&Name::PORTS);
    let ports = ports.numbers().filter_map(|port| u16::try_from(port).ok());
    resources.scalar_quantities().iter().fold(Needs::default().reserved_last().ports(ports), add)
}

#[cfg(test)]
mod tests;
