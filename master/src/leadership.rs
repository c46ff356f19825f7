//! The actor `leadership`: runs the `leader` supervisor while this master is the Raft leader, and tells clients who leads.

use std::net::SocketAddr;
use std::time::Duration;

use libprocess::Phase;
use libprocess::http::{Access, Request, Response};
use libprocess::metrics::Gauge;
use libprocess::prelude::*;
use libprocess_raft::Status;
use mesos_protocol::messages::ResolveMasters;
use mesos_protocol::messages::{leadership, state};

use crate::access::agents::EnforcingAgents;
use crate::http::{self, Views, events::Events, redirect};
use crate::metrics::Metrics;
use crate::replicated::Replica;
use crate::scheduler_api::SchedulerApi;
use crate::work_dir::WorkDir;
use crate::{Flags, allocator, backups, framework_state, master_actor, registrar, start_failure, task_nodes, usage};

const LOOKUP_INTERVAL: Duration = secs(2);

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) flags: Flags,
    pub(crate) policy: crate::config::PolicyFlags,
    pub(crate) replica: Replica,
    pub(crate) work_dir: Option<WorkDir>,
    pub(crate) max_subscribers: usize,
    pub(crate) backups: Option<backups::Settings>,
    pub(crate) enforcing_agents: EnforcingAgents,
    pub(crate) hooks: Option<mesos_module::Hooks>,
}

#[derive(Debug)]
pub(crate) enum Message {
    Client(leadership::Request),
    /// `/redirect`.
    Redirect(Request, Reply<Response>),
    /// A path under `/master` that no other actor serves.
    Unrouted(Request, Reply<Response>),
    /// Replies when a single master leads, or as soon as this master has to wait for peers or disk space.
    AwaitReady(Reply<Result<(), Exit>>),
    RaftChanged(Status),
    /// The children of that supervisor have started, or failed to.
    Started(Pid, Result<(), Exit>),
    ShuttingDown(Reply<()>),
    Resolve(ResolveMasters),
    Resolved(Vec<SocketAddr>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Stage {
    Starting,
    Leading,
    Stopping,
}

/// The `leader` supervisor of one Raft term.
struct Tenure {
    supervisor: Pid,
    raft_term: u64,
    stage: Stage,
}

impl Tenure {
    fn step_down(&mut self, ctx: &mut Context<Leadership>) {
        tracing::info!("no longer the leader");
        self.stage = Stage::Stopping;
        ctx.stop_child(&self.supervisor);
    }
}

pub(crate) struct Leadership {
    args: Args,
    status: Status,
    tenure: Option<Tenure>,
    ready: Option<Reply<Result<(), Exit>>>,
    shutting_down: bool,
    elected: Gauge,
    /// The addresses of the members that are listed by name.
    resolved: Vec<SocketAddr>,
    /// `None` during a lookup.
    next_lookup: Option<Duration>,
}

impl Actor for Leadership {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|_, request| Message::Client(request));
        ctx.port(|_, request| Message::Resolve(request));
        for path in ["/redirect", "/master/redirect"] {
            ctx.route(path, Access::Open, "redirects to the leading master", Message::Redirect);
        }
        ctx.route("/master", Access::Read, "on a follower, redirects to the same path on the leader", Message::Unrouted);
        ctx.join_shutdown(Phase::StopAccepting, Message::ShuttingDown);
        clear_gauges(&ctx.node());
        let clock = ctx.clock();
        ctx.node().metrics().pull("master/uptime_secs", move || clock.now().as_secs_f64());
        let (status, elected) = (args.replica.status(), ctx.node().metrics().gauge("master/elected"));
        ctx.pipe(std::future::ready(status.clone()), Message::RaftChanged);
        Ok(Leadership {
            args,
            status,
            tenure: None,
            ready: None,
            shutting_down: false,
            elected,
            resolved: Vec::new(),
            next_lookup: Some(Duration::ZERO),
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Client(leadership::Request::Status { reply }) => {
                reply.send(self.view());
                self.resolve_members(ctx);
            }
            Message::Resolve(ResolveMasters(reply)) => reply.send(self.resolved.clone()),
            Message::Resolved(addresses) => {
                self.resolved = addresses;
                self.next_lookup = Some(ctx.clock().now() + LOOKUP_INTERVAL);
            }
            Message::Client(_) => {}
            Message::Redirect(request, reply) => reply.send(redirect::to_leader_root(&self.args.replica.status(), &request)),
            Message::Unrouted(request, reply) => reply.send(match self.view().leading {
                true => redirect::unserved(&request),
                false => redirect::to_leader(&self.args.replica.status(), &request),
            }),
            Message::AwaitReady(reply) => self.ready = Some(reply),
            Message::RaftChanged(status) => self.on_raft_changed(status, ctx).await?,
            Message::Started(supervisor, outcome) => self.on_started(&supervisor, outcome, ctx)?,
            Message::ShuttingDown(done) => {
                self.shutting_down = true;
                done.send(());
            }
        }
        let leading = self.stage() == Some(Stage::Leading);
        self.elected.set(f64::from(u8::from(leading)));
        let in_group = self.status.members.len() > 1 || self.status.waiting_for.is_some();
        if let Some(ready) = self.ready.take_if(|_| leading || in_group || self.status.disk_full.is_some()) {
            ready.send(Ok(()));
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if notice.relation != Relation::Child {
            return Ok(());
        }
        clear_gauges(&ctx.node());
        self.elected.set(0.0);
        match self.tenure.take() {
            Some(tenure) if tenure.stage != Stage::Stopping && !self.shutting_down => Err(notice.reason),
            _ => self.follow_raft(ctx).await,
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "stage": self.stage(),
            "raft_term": self.status.term,
            "leader": self.status.leader,
            "waiting_for": self.args.replica.status().waiting_for,
        }))
    }
}

impl Leadership {
    fn stage(&self) -> Option<Stage> {
        self.tenure.as_ref().map(|tenure| tenure.stage)
    }

    fn view(&self) -> leadership::Leadership {
        let status = self.args.replica.status();
        let masters = status.members.into_iter().map(|member| member.address).collect();
        leadership::Leadership::new(status.leading && self.stage() == Some(Stage::Leading), status.leader, masters)
    }

    fn resolve_members(&mut self, ctx: &mut Context<Self>) {
        let mut named = self.args.replica.status().members;
        named.retain(|member| member.address.parse::<SocketAddr>().is_err());
        if named.is_empty() {
            return self.resolved.clear();
        }
        if self.next_lookup.is_none_or(|due| ctx.clock().now() < due) {
            return;
        }
        self.next_lookup = None;
        let node = ctx.node();
        let lookup = async move {
            let mut addresses = Vec::new();
            for member in named {
                addresses.extend(crate::access::log::addresses_of(&node, &member.address).await.unwrap_or_default());
            }
            addresses.retain(|address| address.is_ipv4() == node.address().is_ipv4() && !address.ip().is_loopback());
            addresses
        };
        ctx.without_deadline(|ctx| ctx.pipe(lookup, Message::Resolved));
    }

    async fn on_raft_changed(&mut self, status: Status, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Some(work_dir) = self.args.work_dir.take_if(|_| status.formed)
            && let Err(error) = work_dir.finish_import().await
        {
            tracing::warn!(%error, "cannot mark the work directory as migrated; the next start will retry");
        }
        self.status = status.clone();
        let replica = self.args.replica.clone();
        ctx.pipe(async move { replica.leadership_changed(&status).await }, Message::RaftChanged);
        self.follow_raft(ctx).await
    }

    /// Starts or stops the `leader` supervisor to match the Raft role.
    async fn follow_raft(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match &mut self.tenure {
            Some(tenure) if tenure.stage != Stage::Stopping && !leads_in(&self.status, tenure.raft_term) => {
                tenure.step_down(ctx);
            }
            None if self.status.leading && !self.shutting_down => {
                let leader = ctx.supervisor("leader").strategy(Strategy::RestForOne).backoff(millis(20)..=secs(5));
                let leader = leader.start().await?;
                let supervisor = leader.pid().pin();
                self.tenure =
                    Some(Tenure { supervisor: supervisor.clone(), raft_term: self.status.term, stage: Stage::Starting });
                let started = start_leader(ctx.node(), leader, self.args.clone());
                ctx.pipe(started, move |outcome| Message::Started(supervisor, outcome));
            }
            _ => {}
        }
        Ok(())
    }

    fn on_started(&mut self, supervisor: &Pid, outcome: Result<(), Exit>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let current =
            self.tenure.as_mut().filter(|tenure| tenure.supervisor == *supervisor && tenure.stage == Stage::Starting);
        let Some(tenure) = current else { return Ok(()) };
        match outcome {
            Ok(()) => tenure.stage = Stage::Leading,
            Err(_) if !leads_in(&self.args.replica.status(), tenure.raft_term) => tenure.step_down(ctx),
            Err(error) => {
                if let Some(ready) = self.ready.take() {
                    ready.send(Err(error.clone()));
                }
                return Err(error);
            }
        }
        Ok(())
    }
}

fn leads_in(status: &Status, raft_term: u64) -> bool {
    status.leading && status.term == raft_term
}

/// A follower reports no agents, frameworks or tasks.
fn clear_gauges(node: &Node) {
    Metrics::of(node.metrics()).show(&crate::view::View::default());
}

async fn start_leader(
    node: Node,
    leader: Supervisor,
    Args { flags, policy, replica, max_subscribers, backups, enforcing_agents, hooks, .. }: Args,
) -> Result<(), Exit> {
    let planted = flags.planted;
    let args = registrar::Args {
        writer: registrar::Writer::new(&node, replica.clone(), &flags),
        store_timeout: flags.registry_store_timeout,
        answers_before_written: planted.answers_before_written,
    };
    let registrar = leader.child::<registrar::Registrar>("registrar", args).start().await.map_err(start_failure)?;
    let options = mesos_allocator::Options {
        policy: flags.policy().map_err(Exit::failed)?,
        allocation_interval: flags.allocation_interval,
        ..policy.options()
    };
    let args = master_actor::Args {
        flags: flags.clone(),
        policy: policy.clone(),
        registrar,
        replica: replica.clone(),
        enforcing_agents: enforcing_agents.clone(),
        hooks,
    };
    let master = leader.child::<master_actor::Leader>("master", args).capacity(master_actor::MAILBOX_CAPACITY);
    let master = master.start().await.map_err(start_failure)?;
    leader.child::<SchedulerApi>("schedulers", master.clone()).spread().start().await.map_err(start_failure)?;
    // Before the allocator, so that the views stay up when it crashes.
    let events = leader.child::<Events>("events", (master.clone(), max_subscribers)).spread();
    let events = events.start().await.map_err(start_failure)?;
    let restored_at = replica.read(|state| Some(Duration::from_micros(state.recovery.as_ref()?.time)));
    let domain = policy.domain.clone();
    let filters_gpus = policy.options().filter_gpu_resources;
    let args = http::Args { master: master.clone(), events, flags, domain, filters_gpus, enforcing_agents, restored_at };
    leader.child::<Views>("views", args).spread().start().await.map_err(start_failure)?;
    task_nodes::start(&leader, master.clone(), replica.clone(), &policy).await.map_err(start_failure)?;
    let args = allocator::Args {
        master,
        options,
        forgets_filters: planted.forgets_filters,
        whitelist: policy.whitelist(),
        revocation: policy.revocation,
    };
    leader.child::<allocator::Allocator>("allocator", args).spread().start().await.map_err(start_failure)?;
    let framework_state = leader.child::<framework_state::Server>(state::ACTOR, replica.clone()).on_network_thread();
    framework_state.start().await.map_err(start_failure)?;
    // Summing up a year blocks its thread.
    let accounting = leader.child::<usage::Server>(mesos_protocol::usage::ACTOR, replica.clone()).blocking();
    accounting.start().await.map_err(start_failure)?;
    if let Some(settings) = backups {
        leader.child::<backups::Backups>("backups", (settings, replica)).start().await.map_err(start_failure)?;
    }
    Ok(())
}
