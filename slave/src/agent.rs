//! Agent: offers a machine to the master, runs tasks on it, and reports their status.
//!
//! Receives messages from the master and executors through its ports, and events from containers and the status update
//! manager.
//! Sends without blocking, so it never waits for a peer.
//! Fails together with its sibling actors. Its next incarnation recovers from the checkpoint.

/// Enters a span with the ids of a task, its framework and this agent.
macro_rules! task_span {
    ($name:literal, $agent:expr, $key:expr) => {{
        let agent_id = $agent.membership.agent_id.as_ref().map(tracing::field::display);
        tracing::info_span!($name, task_id = %$key.1, framework_id = %$key.0, agent_id).entered()
    }};
}

mod accounts;
mod commit;
mod containers;
mod delivery;
mod downloads;
mod ending;
mod executor_api;
mod executor_runs;
mod executors;
mod free_memory;
mod hooks;
mod kill;
mod launch_queue;
mod lending;
mod manifests;
mod operations;
mod queries;
mod recover;
mod register;
mod run_task;
mod secrets;
mod spec;
#[cfg(test)]
mod tests;
mod updates;
mod uploads;

use std::{path::PathBuf, sync::Arc, time::Duration};

use libprocess::{
    CapacityNotice, Outbox, Phase as Phases,
    collections::LookupMap,
    http::{Request, Response},
    prelude::*,
};
use mesos_containerizer::{Ended, LaunchError, actors, host::Host, launcher::Launched};
use mesos_detector::Detector;
use mesos_module::{Hooks, Verdict};
use mesos_protocol::{
    agent::AgentInfo,
    ids::{AgentId, ClusterId, ContainerId, Term},
    messages::{
        self, agent_executor,
        master_agent::{ToAgent, ToMaster},
        operations::{Position, Report, ToAgent as Command},
    },
};

use crate::{
    Config,
    archive::Archive,
    checkpoint,
    metrics::{Levels, Metrics},
    sampler::Sampler,
    snapshot::{History, Query},
    state::State,
    status_updates::{self, News, TaskKey},
    usage,
};

/// Capacity of the outbox to the master. Dropped messages are retried, or their loss is harmless.
const TO_MASTER_MAX: usize = 10_000;

/// Capacity of the outboxes to the containerizer and the status update manager, which get a few messages per task.
const TO_OWN_MAX: usize = 100_000;

/// Interval for resending launches and kills that an executor has not reacted to.
const RESEND_EVERY: Duration = secs(5);

/// Maximum tasks, and maximum executors, listed when the actor is inspected.
const SHOWN_MAX: usize = 20;

const REGISTER: &str = "register";
const SILENCE: &str = "silence";
const RESEND: &str = "resend";

#[derive(Clone)]
pub(crate) struct Args {
    pub config: Arc<Config>,
    pub detector: Detector,
    pub boot_id: Option<String>,
    /// `None` if the agent stores nothing.
    pub checkpoint: Option<Pid<checkpoint::Message>>,
    /// Folder of sandboxes.
    pub work_dir: PathBuf,
    pub registration: crate::conditions::Registration,
    /// The agent's description, without an id.
    pub info: Arc<AgentInfo>,
    pub host: Host,
    /// `None` without `--log_archive`.
    pub archive: Option<Arc<Archive>>,
    pub sampler: Sampler,
    /// `None` if accounting is turned off.
    pub usage: Option<Pid<usage::Message>>,
    /// `None` without `--hooks`.
    pub hooks: Option<Hooks>,
    /// Starts containers.
    pub containerizer: Pid<actors::Command>,
    /// The status update manager.
    pub status_updates: Pid<status_updates::Message>,
}

#[derive(Debug)]
pub(crate) enum Message {
    /// From the master.
    Master(Sender, ToAgent),
    /// From an executor.
    Executor(Sender, agent_executor::ToAgent),
    /// From the master, about custom and default executors.
    Runs(Sender, messages::executors::ToAgent),
    /// From the master, about tasks that reference secrets.
    Secrets(Sender, mesos_access::secrets::messages::ToAgent),
    /// A request to `/api/v1/executor`.
    ExecutorCall(Request, Reply<Response>),
    /// The uid of the executor that a request names was looked up.
    ExecutorUid(ContainerId, Option<u32>, Request, Reply<Response>),
    /// A container has the resources of its tasks up to this sequence number, or cannot get them.
    ContainerUpdated(ContainerId, u64, Result<Result<(), LaunchError>, AskError>),
    /// A slow launch no longer counts against the limit of concurrent launches.
    SlowLaunch(ContainerId),
    /// From the status update manager.
    Updates(News),
    /// The containers from before the agent left its cluster are gone.
    Emptied(Result<(), Exit>),
    /// A search for the leading master has finished.
    Found(Result<std::net::SocketAddr, mesos_detector::Error>),
    /// Time to check the connections to the masters.
    CheckLeader(mesos_detector::LeaderCheck),
    /// From a new leader.
    Invited(Sender, mesos_protocol::messages::Invitation),
    /// A batch is on disk, or the checkpoint actor has failed.
    Committed(bool),
    /// The journal cannot write for this reason, and keeps trying.
    Stalled(String),
    /// The disk hangs, and launches should not wait for it any longer.
    DiskHangs,
    /// Time to ask again for a container whose actor has failed.
    Reattach(ContainerId),
    /// An operation or another command from the master.
    Command(Sender, Command),
    /// The operations up to this position, received under this id, are on disk.
    Applied(AgentId, Position, Box<crate::reservations::Reservations>),
    /// The hooks have decided on the launch with this ticket.
    Reviewed(u64, Verdict),
    /// Replaces a message that `hold_back` has taken.
    Held,
    /// It is time to register (again).
    Register,
    /// The master did not ping for too long.
    Silence,
    /// Time to resend unconfirmed launches and kills.
    Resend,
    /// A container's launch result.
    Launched(ContainerId, Result<Result<Launched, LaunchError>, AskError>, containers::Over),
    /// A container ended.
    Ended(ContainerId, Result<Ended, AskError>),
    /// An executor's container may still wait for files, an image or a program.
    Downloading(ContainerId),
    /// An executor took too long to register.
    NotRegistered(ContainerId),
    /// An executor has this much time left to register again.
    Reconnecting(ContainerId, Duration),
    /// An executor took too long to end.
    NotEnded(ContainerId),
    /// The node is shutting down: start no more tasks.
    StopAccepting(Reply<()>),
    /// The node is shutting down: deliver the pending status updates.
    Drain(Reply<()>),
    /// Shuts down all executors, and replies once they have terminated.
    WindDown(Reply<()>),
    /// From the endpoints and metrics.
    Query(Query),
    /// From the resource estimator and the QoS controller.
    Lending(crate::lending::Request),
    /// From the fetcher.
    Download(mesos_protocol::uploads::Download),
    /// An outbox can send again.
    CapacityNotice(To, CapacityNotice),
}

/// Identifies an outbox.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum To {
    Master,
    /// The master's port for executor runs.
    Runs,
    Containerizer,
    StatusUpdates,
    Usage,
    /// The master's port for operations.
    Reports,
    /// The executor in this container.
    Executor(ContainerId),
}

/// The agent's registration state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// Containers of a former incarnation, or of another cluster, are being destroyed.
    Recovering,
    /// Not registered, and trying to register.
    Disconnected,
    /// Registered with a master.
    Running,
}

/// The agent's identity in the cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct Membership {
    /// The highest master term seen.
    pub(crate) term: Term,
    pub(crate) cluster_id: Option<ClusterId>,
    pub(crate) agent_id: Option<AgentId>,
}

/// The agent of a machine.
pub(crate) struct Agent {
    args: Args,
    phase: Phase,
    membership: Membership,
    attempts: register::Attempts,
    /// A search for the leader is under way.
    searching: bool,
    /// The last leader that was found.
    leader: Option<std::net::SocketAddr>,
    commits: commit::Commits,
    launches: launch_queue::LaunchQueue,
    reviews: hooks::Reviews,
    master: Outbox<Agent, ToMaster>,
    runs: Outbox<Agent, messages::executors::ToMaster>,
    /// The wait statuses of the latest executor runs, for a master that missed their exit.
    exits: std::collections::VecDeque<(messages::executors::RunId, i32)>,
    /// The monitored master incarnation.
    watched: Option<(u64, Pid<ToMaster>)>,
    ping_timeout: Duration,
    pings: run_task::Pings,
    containerizer: Outbox<Agent, actors::Command>,
    status_updates: Outbox<Agent, status_updates::Message>,
    usage: Outbox<Agent, usage::Message>,
    state: State,
    /// Terminal tasks, kept so that a late launch does not start them.
    over: LookupMap<TaskKey, u64>,
    ending: ending::Ending,
    operations: operations::Operations,
    reports: Outbox<Agent, Report>,
    /// The idle resources that are offered as revocable.
    estimate: mesos_protocol::resources::Resources,
    metrics: Metrics,
}

impl Actor for Agent {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[], |_, download| Message::Download(download));
        ctx.port(Message::Command);
        ctx.port(Message::Master);
        ctx.port_for(&[Role::Executor], Message::Executor);
        ctx.port(Message::Runs);
        ctx.port(Message::Secrets);
        ctx.port_for(&[Role::Master], Message::Invited);
        executor_api::route(ctx);
        crate::api::start(&args, ctx).await?;
        ctx.join_shutdown(Phases::StopAccepting, Message::StopAccepting);
        ctx.join_shutdown(Phases::Drain, Message::Drain);
        ctx.every(RESEND_EVERY, RESEND, || Message::Resend);
        let operations = operations::Operations::load(&args, ctx.node()).await?;
        let outbox = |to: To| move |notice| Message::CapacityNotice(to.clone(), notice);
        let history = History::new(args.config.api.max_completed_executors_per_framework);
        let mut agent = Agent {
            phase: Phase::Recovering,
            membership: Membership::default(),
            attempts: register::Attempts::default(),
            searching: false,
            leader: None,
            commits: commit::Commits::default(),
            launches: launch_queue::LaunchQueue::default(),
            reviews: hooks::Reviews::default(),
            master: Outbox::new(TO_MASTER_MAX, outbox(To::Master)),
            runs: Outbox::new(TO_MASTER_MAX, outbox(To::Runs)),
            exits: Default::default(),
            watched: None,
            ping_timeout: Duration::ZERO,
            pings: run_task::Pings::default(),
            containerizer: Outbox::new(TO_OWN_MAX, outbox(To::Containerizer)).to(args.containerizer.clone()),
            status_updates: Outbox::new(TO_OWN_MAX, outbox(To::StatusUpdates)).to(args.status_updates.clone()),
            usage: Outbox::new(TO_OWN_MAX, outbox(To::Usage)),
            state: State::counted_at(Levels::new(&ctx.node()), history),
            over: LookupMap::new(),
            ending: ending::Ending::default(),
            operations,
            reports: Outbox::new(1, outbox(To::Reports)),
            estimate: Default::default(),
            metrics: Metrics::new(&ctx.node()),
            args,
        };
        agent.usage.set_receiver(agent.args.usage.clone());
        agent.recover(ctx).await?;
        crate::metrics::report_resources(&ctx.node(), ctx.me());
        Ok(agent)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let (message, values) = secrets::unpack(message);
        match self.hold_back(message, &values, ctx).unwrap_or(Message::Held) {
            Message::Master(sender, message) => self.on_master(&sender, message, &values, ctx),
            Message::Executor(sender, message) => self.on_executor(&sender, message, ctx),
            Message::Runs(sender, message) => self.on_runs(&sender, message, &values, ctx),
            Message::Secrets(_, message) => secrets::answer_probe(message),
            Message::ExecutorCall(request, reply) => self.on_executor_call(request, reply, ctx).await,
            Message::ExecutorUid(container_id, uid, request, reply) => {
                self.on_executor_uid(&container_id, uid, request, reply, ctx).await
            }
            Message::ContainerUpdated(container_id, upto, outcome) => {
                self.on_container_updated(&container_id, upto, outcome, ctx)
            }
            Message::SlowLaunch(container_id) => drop(self.launches.starting.remove(&container_id)),
            Message::Updates(news) => self.on_news(news, ctx),
            Message::Emptied(outcome) => outcome.map(|()| self.join(ctx))?,
            Message::CheckLeader(check) => self.check_leader(check, ctx),
            Message::Invited(sender, invitation) => self.on_invited(&sender, &invitation, ctx),
            Message::Committed(true) => self.on_committed(ctx),
            Message::Committed(false) => return Err(Exit::failed("the checkpoint actor has failed")),
            Message::Stalled(cause) => self.on_stalled(cause),
            Message::DiskHangs => self.on_disk_hangs(ctx),
            Message::Reattach(container_id) => self.launch_container(&container_id, ctx),
            Message::Found(found) => self.on_found(found, ctx),
            Message::Command(sender, command) => self.on_command(&sender, command, ctx),
            Message::Applied(agent_id, position, next) => self.on_applied(agent_id, position, *next, ctx),
            Message::Reviewed(ticket, verdict) => self.on_reviewed(ticket, verdict, ctx),
            Message::Held => {}
            Message::Register => self.on_register(ctx),
            Message::Silence => self.disconnect("no ping from the master", ctx),
            Message::Resend => self.on_resend(ctx),
            Message::Launched(container_id, outcome, over) => self.on_launched(&container_id, outcome, over, ctx),
            Message::Ended(container_id, outcome) => self.on_ended(&container_id, outcome, ctx),
            Message::Downloading(container_id) => self.on_downloading(&container_id, ctx),
            Message::NotRegistered(container_id) => self.on_not_registered(&container_id, ctx),
            Message::Reconnecting(container_id, remaining) => self.count_down_reconnection(container_id, remaining, ctx),
            Message::NotEnded(container_id) => self.destroy(&container_id, ctx),
            Message::StopAccepting(done) => self.on_stop_accepting(done, ctx),
            Message::Drain(done) => self.on_drain(done),
            Message::WindDown(done) => self.on_wind_down(done, ctx),
            Message::Download(download) => self.relay_download(download, ctx),
            Message::Lending(request) => self.on_lending(request, ctx),
            Message::Query(query) => self.on_query(query, ctx),
            Message::CapacityNotice(to, notice) => self.on_capacity(&to, notice, ctx),
        }
        self.commit(ctx);
        self.launch_waiting(ctx);
        self.end_wind_down();
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let watched = self.watched.as_ref().is_some_and(|(monitor, _)| notice.relation == Relation::Monitor(*monitor));
        if watched {
            self.disconnect(&format!("the master is gone: {}", notice.reason), ctx);
        }
        Ok(())
    }

    /// Unregisters an agent that will not return under its id.
    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        if self.args.checkpoint.is_some() && !self.ending.leaving {
            return;
        }
        if let (Some(agent_id), Some(master)) = (self.membership.agent_id.clone(), self.master.receiver()) {
            // If this is lost, the master's pings time out.
            let _ = master.tell(ToMaster::Unregister { agent_id });
        }
    }

    /// Lists at most twenty tasks and twenty executors.
    fn inspect(&self) -> Inspection {
        let tasks = self.state.tasks().take(SHOWN_MAX).map(|(_, id, entry)| format!("{id} {}", entry.task.state));
        let executors = self.state.executors().take(SHOWN_MAX).map(|(_, id, run)| format!("{id} {}", run.phase().name()));
        Inspection(serde_json::json!({
            "phase": format!("{:?}", self.phase),
            "id": self.membership.agent_id,
            "term": self.membership.term,
            "tasks": self.state.tasks().count(),
            "some_tasks": tasks.collect::<Vec<_>>(),
            "executors": self.state.executors().count(),
            "some_executors": executors.collect::<Vec<_>>(),
            "tasks_that_were_over_before": self.over.len(),
        }))
    }
}

impl Agent {
    fn on_capacity(&mut self, to: &To, notice: CapacityNotice, ctx: &mut Context<Self>) {
        match to {
            To::Master => self.master.resume(notice, ctx),
            To::Runs => self.runs.resume(notice, ctx),
            To::Containerizer => self.containerizer.resume(notice, ctx),
            To::StatusUpdates => self.status_updates.resume(notice, ctx),
            To::Usage => self.usage.resume(notice, ctx),
            To::Reports => self.reports.resume(notice, ctx),
            To::Executor(container_id) => {
                if let Some(executor) = self.state.executor_mut(container_id) {
                    executor.outbox.resume(notice, ctx);
                }
            }
        }
    }
}
