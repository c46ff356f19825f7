//! The `master` actor: passes messages to [`Master`] and applies its effects.
//!
//! Receives messages from agents and schedulers through its ports, from the allocator and from timers, and requests for
//! `/master/...`.
//! Sends through one [`Outbox`] per agent and framework. Allocator facts and registry changes each have one message in
//! flight at a time.
//! Never blocks: messages wait in bounded queues, and a peer whose queue is full is treated as disconnected.
//! Fails when the registry cannot be written; the next incarnation recovers from the registry.

mod access;
mod admission;
mod agent_link;
mod enrolled;
mod http_schedulers;
mod invitations;
mod links;
mod operator;
mod throttle;
mod uploads;

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use libprocess::http::{Access, Request, Response};
use libprocess::prelude::*;
use libprocess::{CapacityNotice, Phase};
use mesos_module::{Hooks, Verdict};
use mesos_protocol::ids::{AgentId, FrameworkId, UpdateUuid};
use mesos_protocol::messages::{conditions, master_agent, master_scheduler, operations};

use crate::access::agents::EnforcingAgents;
use crate::access::log::CommitError;
use crate::allocator::{self, Allocation, Feed};
use crate::flags::Flags;
use crate::http;
use crate::master::{Census, Effect, Master, Moment, Settings, Timer};
use crate::metrics::Metrics;
use crate::registrar::{
    self,
    registry::{Change, Refused},
};
use crate::replicated::Replica;
use crate::view::{self, Publisher};
pub(crate) use admission::bind_principal;
use agent_link::Outgoing;
pub(crate) use http_schedulers::HttpCall;
use links::Links;

/// Interval between heartbeats to frameworks.
const HEARTBEAT: Duration = Duration::from_secs(15);

/// Timeout for registry recovery.
const RECOVERY_TIME_MAX: Duration = Duration::from_secs(60);

/// Interval between gauge updates.
const LEVELS_EVERY: Duration = Duration::from_secs(1);

/// In messages. All blocked connections are woken whenever half of the mailbox is free, so a large one keeps that rare.
pub(crate) const MAILBOX_CAPACITY: usize = 4096;

#[derive(Clone)]
pub(crate) struct Args {
    /// The settings of the operator.
    pub(crate) flags: Flags,
    pub(crate) policy: crate::config::PolicyFlags,
    /// The actor that writes the registry.
    pub(crate) registrar: Pid<registrar::Message>,
    pub(crate) replica: Replica,
    pub(crate) enforcing_agents: EnforcingAgents,
    /// `None` without `--hooks`.
    pub(crate) hooks: Option<Hooks>,
}

#[derive(Debug)]
pub(crate) enum Message {
    /// From an agent.
    Agent {
        /// The sender, as authenticated by the connection.
        sender: Sender,
        message: master_agent::ToMaster,
    },
    /// From an agent, about custom and default executors.
    Executors(Sender, mesos_protocol::messages::executors::ToMaster),
    /// From a scheduler.
    Scheduler {
        /// The sender, as authenticated by the connection.
        sender: Sender,
        message: master_scheduler::ToMaster,
        /// Whether the admission of a subscription has authenticated a principal.
        verified: bool,
    },
    /// From a scheduler that uses the HTTP API.
    HttpScheduler(Box<HttpCall>, Reply<Response>),
    /// A registration or subscription from a node that has a credential.
    WithCredential(admission::Proof, Box<Message>),
    /// The rate limit with this index allows the next call.
    RateLimitDue(usize),
    /// A disconnection that waited behind the framework's rate-limited calls.
    FrameworkLost(FrameworkId, Address),
    /// The hooks have decided on the launch with this ticket.
    Reviewed(AgentId, u64, Verdict),
    /// An agent's health.
    Conditions(Sender, conditions::Report),
    /// An agent enforces no memory limits.
    Unlimited(Sender, conditions::Unlimited),
    /// An agent's resources and operations.
    Report(Sender, operations::Report),
    /// A call of the operator API that writes, or that reads roles, quota, weights, operations or maintenance.
    Operator { call: Box<mesos_v1::master::Call>, request: Request, reply: Reply<Response> },
    /// A step of an operator's request.
    OperatorEvent(operator::Event),
    /// A new incarnation of the allocator has started and needs the full state.
    AllocatorStarted {
        /// The recipient of the snapshot.
        allocator: Pid<allocator::Message>,
    },
    /// The allocator decided what is to be offered.
    Allocated(Allocation),
    /// The allocator's reply to the last facts. If it could not apply them, that incarnation exits.
    FactsTaken {
        /// The allocator incarnation.
        generation: u64,
        understood: bool,
    },
    /// The registrar has made changes durable, or refused some.
    Applied {
        changes: Vec<Change>,
        /// One outcome each.
        outcomes: Result<Vec<Result<(), Refused>>, AskError>,
    },
    /// An agent's outbox can send again.
    AgentCapacity(AgentId, CapacityNotice),
    /// A framework's outbox can send again.
    FrameworkCapacity(FrameworkId, CapacityNotice),
    /// A timer fired.
    Due(Timer),
    /// Time to send heartbeats to all frameworks.
    HeartbeatDue,
    /// Time to prune absent agents from the registry.
    RegistryGcDue,
    /// Time to invite more agents, although earlier ones have not responded.
    InvitationsDue,
    /// Time to update the gauges.
    LevelsDue,
    /// The access policy may have changed.
    AccessDue,
    /// A commit of the owners of framework ids has ended.
    BindingsStored(Result<(), CommitError>),
    /// From the upload store: whether this agent has an active task in the role.
    RunsRole(Sender, mesos_protocol::roles::Role, Reply<bool>),
    /// From the actor `handover`.
    Census(Reply<Census>),
    /// A reader wants a snapshot or events.
    View(view::Request),
    /// The node is shutting down: accept no new work.
    StopAccepting {
        /// Sent immediately.
        done: Reply<()>,
    },
    /// The node is shutting down: finish the accepted work.
    Drain {
        /// Sent once the accepted work has reached the agents and the registry.
        done: Reply<()>,
    },
    /// An HTTP control request.
    Http {
        request: Request,
        /// Receives the outcome.
        reply: Reply<Response>,
    },
    /// A request about the agents of other clusters, with its handler.
    ForeignAgents(fn(&mut Master, &Request) -> Result<Response, Response>, Request, Reply<Response>),
}

impl Message {
    fn is_reregistration(&self) -> bool {
        matches!(
            self,
            Message::Agent { message: master_agent::ToMaster::Reregister { .. }, .. }
                | Message::Executors(_, mesos_protocol::messages::executors::ToMaster::Reregister { .. })
        )
    }
}

/// Owns the master's state and the outboxes to its peers.
pub(crate) struct Leader {
    args: Args,
    master: Master,
    links: Links,
    admission: admission::Admission,
    invitations: invitations::Invitations,
    access: access::Progress,
    requests: operator::Requests,
    allocator: Option<Pid<allocator::Message>>,
    feed: Feed,
    /// The current allocator incarnation still needs the full state.
    tell_all: bool,
    /// A `Facts` message is in flight.
    telling: bool,
    /// The last allocation number acknowledged to the allocator.
    told_taken: u64,
    /// Changes that wait for the registrar, oldest first.
    changes: VecDeque<Change>,
    /// A request to the registrar is in flight.
    writing: bool,
    /// Frameworks with pending reconciliation whose outboxes may have capacity.
    asking: BTreeSet<FrameworkId>,
    /// During shutdown: sent once all accepted work is done.
    drained: Option<Reply<()>>,
    publisher: Publisher,
}

impl Actor for Leader {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let lead = args.registrar.ask(|reply| registrar::Message::Lead { reply }, RECOVERY_TIME_MAX);
        let registry = lead.await.map_err(|why| Exit::failed(format_args!("cannot recover the registry: {why}")))?;
        // The replica has applied the whole log by now.
        crate::access::enforce(&ctx.node(), &args.replica);
        let settings = settings(&args, &registry, &ctx.random());
        tracing::info!(
            cluster = %settings.cluster_id, term = %settings.term, agents = registry.agents.len(), "elected as the leader"
        );
        let metrics = Metrics::of(ctx.node().metrics());
        let mut master = Master::new(settings, registry, metrics);
        master.approver = mesos_http::acl::Approver::on(&ctx.node());
        let vault = crate::access::secrets::Vault::new(ctx.node(), args.replica.clone());
        vault.prepare().await;
        master.vault = Some(vault);
        master.reviews.has_hooks = args.hooks.is_some();
        // Nodes of an embedded cluster have the master role, and a peer that may control the cluster may also act as an
        // agent.
        ctx.port_for(&[Role::Master, Role::Agent], |sender, message| Message::Agent { sender, message });
        ctx.port_for(&[Role::Master, Role::Agent], Message::Report);
        ctx.port_for(&[Role::Master, Role::Agent], Message::Conditions);
        ctx.port_for(&[Role::Master, Role::Agent], Message::Unlimited);
        ctx.port_for(&[Role::Master, Role::Agent], Message::Executors);
        ctx.port_for(&[Role::Master, Role::Framework, Role::Operator], |sender, message| Message::Scheduler {
            sender,
            message,
            verified: false,
        });
        ctx.route(
            http::paths::KILL,
            Access::Write,
            "POST {\"task_id\", \"framework_id\"?}: kills a task",
            |request, reply| Message::Http { request, reply },
        );
        ctx.route(http::paths::FOREIGN_AGENTS, Access::Read, "the waiting agents of other clusters", |request, reply| {
            Message::ForeignAgents(http::foreign_agents::list, request, reply)
        });
        let help = "POST {\"agents\"}: lets these agents of other clusters join, which kills their tasks";
        ctx.route(http::paths::ADMIT, Access::Write, help, |request, reply| {
            Message::ForeignAgents(http::foreign_agents::admit, request, reply)
        });
        ctx.join_shutdown(Phase::StopAccepting, |done| Message::StopAccepting { done });
        ctx.join_shutdown(Phase::Drain, |done| Message::Drain { done });
        ctx.every(HEARTBEAT, "heartbeat", || Message::HeartbeatDue);
        ctx.every(args.flags.registry_gc_interval, "registry gc", || Message::RegistryGcDue);
        ctx.every(LEVELS_EVERY, "levels", || Message::LevelsDue);
        let mut leader = Leader {
            args,
            master,
            links: Links::default(),
            admission: admission::Admission::start(ctx),
            invitations: invitations::Invitations::default(),
            access: access::Progress::default(),
            requests: operator::Requests::default(),
            allocator: None,
            feed: Feed::default(),
            tell_all: false,
            telling: false,
            told_taken: 0,
            changes: VecDeque::new(),
            writing: false,
            asking: BTreeSet::new(),
            drained: None,
            publisher: Publisher::new(ctx.clock().since_epoch()),
        };
        leader.start_access(ctx);
        leader.start_operator(ctx);
        leader.start_invitations(ctx);
        leader.apply_effects(ctx);
        Ok(leader)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.begin_event(ctx)?;
        let Some(message) = self.admit(message, ctx) else {
            self.apply_effects(ctx);
            return Ok(());
        };
        if message.is_reregistration() {
            self.invite_next(ctx);
        }
        match message {
            Message::WithCredential(..) | Message::RateLimitDue(_) => {}
            Message::FrameworkLost(id, address) => self.master.on_framework_lost(&id, &address),
            Message::Agent { sender, message } => self.on_agent(&sender, message, Vec::new()),
            Message::Executors(sender, message) => self.on_executors(&sender, message),
            Message::Scheduler { sender, message, verified } => self.on_scheduler(&sender, verified, message),
            Message::HttpScheduler(call, reply) => reply.send(self.on_http_scheduler(*call, ctx)),
            Message::Reviewed(id, ticket, verdict) => self.master.on_reviewed(&id, ticket, verdict),
            Message::Conditions(sender, conditions::Report { agent_id, conditions, reply }) => {
                reply.send(self.master.on_conditions(sender.address, &agent_id, conditions));
            }
            Message::Unlimited(sender, conditions::Unlimited { agent_id, why }) => {
                self.master.on_unlimited(sender.address, &agent_id, &why);
            }
            Message::Report(sender, report) => {
                if let Some(from) = sender.pid {
                    self.master.on_report(&from.address(), report);
                }
            }
            Message::Operator { call, request, reply } => self.on_operator(*call, &request, reply, ctx),
            Message::OperatorEvent(event) => self.on_operator_event(event, ctx),
            Message::AllocatorStarted { allocator } => self.on_allocator_started(allocator),
            Message::Allocated(allocation) => self.master.on_allocated(allocation),
            Message::FactsTaken { generation, understood } => self.on_facts_taken(generation, understood),
            Message::Applied { changes, outcomes } => self.on_applied(changes, outcomes, ctx)?,
            Message::AgentCapacity(id, notice) => self.links.agent_has_capacity(&id, notice, ctx),
            Message::FrameworkCapacity(id, notice) => {
                self.links.framework_has_capacity(&id, notice, ctx);
                if self.master.has_questions(&id) {
                    self.asking.insert(id);
                }
            }
            Message::Due(timer) => {
                self.master.is_overloaded = ctx.mailbox_len() >= MAILBOX_CAPACITY / 4;
                self.master.on_timer(timer);
            }
            Message::HeartbeatDue => self.on_heartbeat_due(),
            Message::InvitationsDue => self.on_invitations_due(ctx),
            Message::RegistryGcDue if ctx.node().conditions().confirmed_time().is_none() => {}
            Message::RegistryGcDue => self.master.on_registry_gc_due(),
            Message::LevelsDue => {
                self.publisher.update(&mut self.master.state);
                self.master.metrics.show(&self.publisher.view);
            }
            Message::AccessDue => self.on_access_due(ctx),
            Message::BindingsStored(outcome) => self.on_bindings_stored(outcome),
            Message::RunsRole(agent, role, reply) => reply.send(self.runs_role(&agent, &role)),
            Message::Census(reply) => reply.send(self.master.census()),
            Message::View(request) => self.publisher.handle(request, &mut self.master),
            Message::StopAccepting { done } => self.on_stop_accepting(done),
            Message::Drain { done } => self.drained = Some(done),
            Message::Http { request, reply } => reply.send(http::kill::answer(&mut self.master, &request)),
            Message::ForeignAgents(handler, request, reply) => {
                reply.send(handler(&mut self.master, &request).unwrap_or_else(|refusal| refusal));
            }
        }
        self.apply_effects(ctx);
        self.check()
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.begin_event(ctx)?;
        match notice.relation {
            Relation::Monitor(reference) => self.on_peer_ended(reference, &notice),
            // Any admitted peer can link to the master, so a link's exit must not stop the master.
            Relation::Link | Relation::Child => {}
        }
        self.apply_effects(ctx);
        self.check()
    }

    fn inspect(&self) -> Inspection {
        let state = &self.master.state;
        Inspection(serde_json::json!({
            "master_id": self.master.settings.master_id,
            "cluster_id": self.master.settings.cluster_id,
            "term": self.master.settings.term,
            "agents": state.agents.len(),
            "agents_recovered": state.recovered.len(),
            "agents_unreachable": state.unreachable.len(),
            "frameworks": state.frameworks.len(),
            "tasks": state.frameworks.values().map(|framework| framework.tasks.len()).sum::<usize>(),
            "offers": state.offers.len(),
            "facts_waiting": self.feed.len(),
            "changes_waiting": self.changes.len(),
        }))
    }
}

fn settings(args: &Args, registry: &registrar::registry::Registry, random: &libprocess::Random) -> Settings {
    let Args { flags, policy, .. } = args;
    Settings {
        master_id: UpdateUuid::from_random(random.bytes()).to_string(),
        cluster_id: registry.cluster_id.clone(),
        term: registry.term,
        ping_interval: flags.agent_ping_timeout,
        missed_pings_max: flags.max_agent_ping_timeouts,
        agent_reregister_timeout: flags.agent_reregister_timeout,
        offer_timeout: flags.offer_timeout,
        heartbeat_interval: HEARTBEAT,
        root_submissions: flags.root_submissions,
        domain: policy.domain.clone(),
        require_agent_domain: policy.require_agent_domain,
        completed_frameworks_max: flags.max_completed_frameworks,
        completed_tasks_max: flags.max_completed_tasks_per_framework,
        unreachable_tasks_max: flags.max_unreachable_tasks_per_framework,
        pattern_limits: flags.pattern_limits(),
        absent_age_max: flags.registry_max_agent_age,
        absent_agents_max: flags.registry_max_agent_count,
    }
}

impl Leader {
    /// After a pause, overdue timers can fire before `leadership` stops this actor. A deposed master must not act on them.
    fn begin_event(&mut self, ctx: &Context<Self>) -> Result<(), Exit> {
        self.master.moment = Moment { now: ctx.clock().now(), epoch: ctx.clock().since_epoch() };
        if self.args.replica.is_leading() { Ok(()) } else { Err(Exit::Shutdown) }
    }

    fn on_allocator_started(&mut self, allocator: Pid<allocator::Message>) {
        self.allocator = Some(allocator);
        self.feed.clear();
        (self.tell_all, self.telling, self.told_taken) = (true, false, 0);
        self.master.on_allocator_started();
    }

    fn on_facts_taken(&mut self, generation: u64, understood: bool) {
        if self.master.allocator_incarnation().0 == generation {
            // An incarnation that could not apply the facts exits, and its successor gets the full state.
            self.telling = !understood;
        }
    }

    fn on_applied(
        &mut self,
        changes: Vec<Change>,
        outcomes: Result<Vec<Result<(), Refused>>, AskError>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        self.writing = false;
        let outcomes = outcomes.map_err(|why| Exit::failed(format_args!("cannot write the registry: {why}")))?;
        for (change, outcome) in changes.into_iter().zip(outcomes) {
            self.master.on_applied(change, outcome);
            self.do_all(ctx);
        }
        Ok(())
    }

    fn on_heartbeat_due(&mut self) {
        for (id, address) in self.links.stalled() {
            tracing::warn!(framework = %id, "disconnecting a scheduler that does not read its events");
            self.master.on_framework_lost(&id, &address);
        }
        self.master.on_heartbeat_due();
    }

    fn on_stop_accepting(&mut self, done: Reply<()>) {
        tracing::info!("shutting down: no more offers or registrations");
        self.master.closing = true;
        done.send(());
    }

    /// Does what was decided, and what follows from it, until nothing is left to do.
    fn apply_effects(&mut self, ctx: &mut Context<Self>) {
        self.do_all(ctx);
        self.answer_questions(ctx);
        self.tell_allocator(ctx);
        self.ask_registrar(ctx);
        self.end_drain();
        self.publisher.update_if_due(&mut self.master.state, self.master.moment.now);
    }

    /// Completes the drain once all accepted work has reached the agents and the registry. The next master resends what
    /// frameworks have not received.
    fn end_drain(&mut self) {
        let written = self.changes.is_empty() && !self.writing;
        if self.drained.is_some() && written && self.master.reviews.is_empty() && self.links.agents_have_all() {
            self.drained.take().into_iter().for_each(|done| done.send(()));
        }
    }

    fn do_all(&mut self, ctx: &mut Context<Self>) {
        loop {
            let effects = self.master.take_effects();
            if effects.is_empty() {
                return;
            }
            effects.into_iter().for_each(|effect| self.do_one(effect, ctx));
        }
    }

    /// Sends reconciliation replies while each framework's outbox has capacity, and resumes when it has more.
    fn answer_questions(&mut self, ctx: &mut Context<Self>) {
        while let Some(id) = self.asking.pop_first() {
            while self.links.takes_more(&id) && self.master.answer_some(&id) {
                self.do_all(ctx);
            }
            self.do_all(ctx);
        }
    }

    fn do_one(&mut self, effect: Effect, ctx: &mut Context<Self>) {
        match effect {
            Effect::ToAgent(id, message) => self.tell_agent(&id, Outgoing::Base(message), ctx),
            Effect::Command(id, command) => self.tell_agent(&id, Outgoing::Operations(command), ctx),
            Effect::Executors(id, message) => self.tell_agent(&id, Outgoing::Executors(message), ctx),
            Effect::LaunchWithSecrets(id, launch, values) => {
                let message = mesos_access::secrets::messages::ToAgent::Launch { launch, values };
                self.tell_agent(&id, Outgoing::Secrets(message), ctx);
            }
            Effect::Review(id, ticket) => self.review(id, ticket, ctx),
            Effect::CommandAt(address, command) => drop(ctx.node().pid(&address).tell(command)),
            Effect::Reply(ticket, outcome) => self.requests.finish(ticket, outcome, ctx),
            Effect::Abort(why) => {
                tracing::error!("exiting: {why}");
                let node = ctx.node();
                node.kill(&node.untyped(&Address::new("control", node.address())));
            }
            // Executors' messages are best effort, and the only events whose number nothing bounds.
            Effect::ToFramework(id, master_scheduler::ToScheduler::Message { .. }) if !self.links.takes_more(&id) => {
                self.master.metrics.dropped_messages.increment();
            }
            Effect::ToFramework(id, message) => {
                if let Some(address) = self.links.tell_framework(&id, message, ctx) {
                    self.master.on_framework_lost(&id, &address);
                }
            }
            // Without an outbox there is no order to preserve, and an agent that gets no reply retries.
            Effect::AnswerAgent(address, message) => drop(ctx.node().pid(&address).tell(message)),
            Effect::AnswerFramework(address, message) => drop(ctx.node().pid(&address).tell(message)),
            Effect::AgentConnected(id, address) => self.links.connect_agent(id, address, ctx),
            Effect::AgentDisconnected(id) => self.links.disconnect_agent(&id, ctx),
            Effect::FrameworkConnected(id, address) => {
                let principal = self.master.state.frameworks.get(&id).and_then(|known| known.info.principal.as_deref());
                self.admission.throttle.connect(&id, &address, principal);
                self.links.connect_framework(id, address, ctx);
            }
            Effect::FrameworkDisconnected(id) => {
                self.admission.throttle.disconnect(&id);
                self.links.disconnect_framework(&id, ctx);
            }
            Effect::Answer(id) => drop(self.asking.insert(id)),
            Effect::Fact(fact) => self.feed.push(fact),
            Effect::Change(change) => self.changes.push_back(change),
            Effect::After(timer, time) => ctx.after(time, ("due", &timer), Message::Due(timer.clone())),
            Effect::Cancel(timer) => ctx.cancel(("due", timer)),
        }
    }

    fn review(&self, id: AgentId, ticket: u64, ctx: &mut Context<Self>) {
        let Some((hooks, launch)) = self.args.hooks.as_ref().zip(self.master.reviews.launch(&id, ticket)) else { return };
        // The review outlasts the HTTP request that may have caused it.
        ctx.without_deadline(|ctx| ctx.pipe(hooks.review(launch), move |verdict| Message::Reviewed(id, ticket, verdict)));
    }

    fn tell_agent(&mut self, id: &AgentId, message: Outgoing, ctx: &mut Context<Self>) {
        // One principal may register many frameworks, so they have one share of the agent's backlog.
        let framework = message.framework().and_then(|id| self.master.state.frameworks.get(id));
        let sender = framework
            .and_then(|framework| framework.info.principal.as_deref().or(framework.info.id.as_ref().map(|id| id.as_str())));
        if let Some(address) = self.links.tell_agent(id, message, sender, ctx) {
            self.master.on_agent_lost(id, &address);
        }
    }

    /// Sends the queued facts to the allocator, unless a message is in flight.
    fn tell_allocator(&mut self, ctx: &mut Context<Self>) {
        let (generation, taken) = self.master.allocator_incarnation();
        let nothing = self.feed.len() == 0 && taken == self.told_taken && !self.tell_all && self.requests.queries.is_empty();
        let Some(allocator) = self.allocator.clone().filter(|_| !self.telling && !nothing) else { return };
        let (all, upto, facts) = (std::mem::take(&mut self.tell_all), self.master.facts(), self.feed.take());
        let (reply, answer) = Reply::pair();
        let queries = std::mem::take(&mut self.requests.queries);
        let message = allocator::Message::Facts { generation, all, upto, taken, facts, queries, reply };
        (self.telling, self.told_taken) = (true, taken);
        let told = async move { allocator.send(message).await.is_ok() && answer.await.is_ok() };
        ctx.pipe(told, move |understood| Message::FactsTaken { generation, understood });
    }

    /// Sends the queued changes to the registrar, unless a request is in flight.
    fn ask_registrar(&mut self, ctx: &mut Context<Self>) {
        if self.writing || self.changes.is_empty() {
            return;
        }
        self.writing = true;
        let changes: Vec<Change> = self.changes.drain(..).collect();
        let (reply, answer) = Reply::pair();
        let message = registrar::Message::Apply { changes: changes.clone(), reply };
        let registrar = self.args.registrar.clone();
        let applied = async move {
            registrar.send(message).await.map_err(|error| error.cause())?;
            answer.await
        };
        ctx.pipe(applied, move |outcomes| Message::Applied { changes, outcomes });
    }

    /// In debug builds and tests the parts of the state must agree after each message.
    fn check(&self) -> Result<(), Exit> {
        match cfg!(debug_assertions) {
            true => self.master.state.check().map_err(|why| Exit::failed(format_args!("master invariant violated: {why}"))),
            false => Ok(()),
        }
    }
}
