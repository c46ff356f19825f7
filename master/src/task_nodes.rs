//! The actor `task-nodes`: certifies the actor nodes of tasks and executors, and keeps each informed of its group.
//!
//! An agent vouches only for the container that a request comes from. The group and the role come from the master's own task
//! list. Nothing is stored, because every node registers again with a new leader.

mod calls;
mod directory;
mod identity;
mod lookup;
mod rights;
mod stuck;
mod targets;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use libprocess::{
    http::{self, Access},
    identity::{Revocations, tasks::node_id},
    prelude::*,
};
use mesos_access::{Approver, policy::Policy, security::Security, shares::Slots};
use mesos_module::{Problem, Problems};
use mesos_protocol::messages::task_nodes::{
    ACTOR, Caller, MASTER_CALL_ROUTE, MASTER_ROUTE, MAX_NODES_PER_EXECUTOR, Member, POLL_INTERVAL, Refusal, Request,
    Response, Settings, Sync, ToMaster, Version, check_node_name,
};

pub(crate) use self::identity::check_labels;
use self::{
    directory::{Directory, Entry},
    identity::Identity,
};
use crate::{
    config::PolicyFlags,
    gateway::{IsNode, is_connected_daemon},
    master_actor,
    replicated::Replica,
    view::{self, View},
};

const DEFAULT_CERTIFICATE_LIFETIME: Duration = libprocess::time::hours(24);

/// How often the nodes are checked against the task list and the access policy.
const SWEEP_INTERVAL: Duration = secs(1);

/// Once its agent has registered with a new leader, a node registers within this time.
const REGISTRATION_TIME: Duration = POLL_INTERVAL.saturating_mul(3);

/// For this long, a new leader takes an unknown name for one whose nodes have not registered yet.
const WARM_UP_TIME: Duration = secs(15);

/// Requests that wait for the task list.
const MAX_UNCHECKED: usize = 10_000;
const MAX_INSPECTIONS: usize = 1024;
/// Each may have 1 MiB.
const MAX_CALLS: usize = 256;
const MAX_ENROLMENTS: usize = 256;

type Responder = Reply<Result<Response, Refusal>>;

#[derive(Debug)]
enum Message {
    Remote(Sender, ToMaster),
    IsNode(IsNode),
    Http(http::Request, Reply<http::Response>),
    FindStuck(http::Request, Reply<http::Response>),
    Call(http::Request, Reply<http::Response>),
    ModuleProblem(Sender, Problem),
    /// The task list, from after these requests arrived.
    Viewed(Result<View, AskError>, Vec<Relayed>),
    SweepDue,
}

#[derive(Debug)]
struct Relayed {
    agent: Sender,
    caller: Caller,
    request: Request,
    reply: Responder,
}

#[derive(Clone)]
struct Args {
    master: Pid<master_actor::Message>,
    replica: Replica,
    lifetime: Duration,
}

/// A request that waits for a change of its group.
struct Poll {
    known: Version,
    since: Duration,
    reply: Responder,
}

/// What the settings of all groups derive from, besides the policy.
#[derive(Default, PartialEq)]
struct Shared {
    revoked: Revocations,
    key_ids: Vec<String>,
    is_complete: bool,
}

struct Server {
    args: Args,
    node: Node,
    directory: Directory,
    /// By group and node.
    polls: BTreeMap<String, BTreeMap<String, Poll>>,
    unchecked: Vec<Relayed>,
    awaits_view: bool,
    next_sweep: Duration,
    /// From this time on, a node that has not registered is taken to have ended.
    complete_from: Duration,
    started: Duration,
    policy: Arc<Policy>,
    shared: Shared,
    inspections: Slots,
    calls: Slots,
    enrolments: Slots,
    module_problems: Problems,
}

pub(crate) async fn start(
    leader: &Supervisor,
    master: Pid<master_actor::Message>,
    replica: Replica,
    flags: &PolicyFlags,
) -> Result<(), SpawnError> {
    let lifetime = flags.task_certificate_lifetime.unwrap_or(DEFAULT_CERTIFICATE_LIFETIME);
    leader.child::<Server>(ACTOR, Args { master, replica, lifetime }).spread().start().await.map(drop)
}

fn not_active() -> Refusal {
    Refusal::Denied("the master knows no such active task or executor on this agent".to_owned())
}

impl Actor for Server {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(Message::Remote);
        ctx.port_for(&[Role::Master], |_, request| Message::IsNode(request));
        ctx.port_for(&[Role::Master, Role::Agent], Message::ModuleProblem);
        let help = "the actor nodes of tasks: ?name=; /<id>/inspect/<view> and /<id>/operate/<action> reach one of them; \
                    /targets and /<id>/metrics are for Prometheus";
        ctx.route(MASTER_ROUTE, Access::Read, help, Message::Http);
        ctx.route(stuck::ROUTE, Access::Read, "deadlocks, blocked threads and crash loops: ?limit=", Message::FindStuck);
        let help = "POST /<stack>/<actor>[/<key>]/<message> calls an actor with JSON; /<stack>/openapi.json describes them";
        ctx.route(MASTER_CALL_ROUTE, Access::Write, help, Message::Call);
        Ok(Server {
            args,
            node: ctx.node(),
            directory: Directory::default(),
            polls: BTreeMap::new(),
            unchecked: Vec::new(),
            awaits_view: false,
            next_sweep: Duration::ZERO,
            complete_from: ctx.clock().now() + REGISTRATION_TIME,
            started: ctx.clock().now(),
            policy: Arc::default(),
            shared: Shared::default(),
            inspections: Slots::new("inspections in progress", MAX_INSPECTIONS),
            calls: Slots::new("calls in progress", MAX_CALLS),
            enrolments: Slots::new("requests for a join token", MAX_ENROLMENTS),
            module_problems: Problems::default(),
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::IsNode(IsNode(address, reply)) => {
                let is_node =
                    is_connected_daemon(&self.node, address) || !self.directory.named(&address.to_string()).is_empty();
                let is_certain = is_node || ctx.clock().now() >= self.complete_from;
                reply.send(is_certain.then_some(is_node));
            }
            Message::Remote(agent, ToMaster::Relayed { caller, request, reply }) => {
                self.on_relayed(Relayed { agent, caller, request, reply });
            }
            Message::Remote(agent, ToMaster::Ended(id)) => {
                if self.directory.nodes.get(&id).is_some_and(|entry| is_agent_of(&agent, &entry.identity)) {
                    self.remove(&id);
                }
            }
            Message::Remote(client, ToMaster::Lookup(name, reply)) => reply.send(self.resolve_for(&client, &name)),
            Message::Http(request, reply) => self.on_http(request, reply),
            Message::FindStuck(request, reply) => self.on_find_stuck(request, reply),
            Message::Call(request, reply) => self.on_call(request, reply),
            Message::ModuleProblem(daemon, problem) => {
                self.module_problems.insert(daemon.address.unwrap_or(self.node.address()), problem, ctx.clock().now());
            }
            Message::Viewed(view, requests) => self.on_viewed(view, requests, ctx),
            Message::SweepDue => {}
        }
        self.request_view(ctx);
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "nodes": self.directory.nodes.len(),
            "groups": self.directory.groups.len(),
            "unchecked_requests": self.unchecked.len(),
        }))
    }
}

fn id_of(caller: &Caller) -> String {
    node_id(&caller.origin.to_string(), &caller.key)
}

fn is_agent_of(sender: &Sender, identity: &Identity) -> bool {
    sender.address == Some(identity.agent) && (sender.role == Role::Agent || sender.principal().is_none())
}

impl Shared {
    fn settings(&self, node: &Node, identity: &Identity) -> Settings {
        let principals = rights::principals(node, identity);
        let mut revoked = self.revoked.clone();
        if let Some(principals) = &principals {
            revoked.retain(|name, _| principals.contains(libprocess::identity::revoked_principal(name)));
        }
        let group = identity.claims.group.clone();
        Settings { group, principals, revoked, key_ids: self.key_ids.clone(), is_complete: self.is_complete }
    }
}

impl Server {
    /// A certificate or a token needs the current task list. Other requests of a known node rely on the last sweep.
    fn on_relayed(&mut self, relayed: Relayed) {
        let wants_credential =
            matches!(relayed.request, Request::Token | Request::Sync(Sync { wants_certificate: true, .. }));
        match self.directory.nodes.get(&id_of(&relayed.caller)) {
            Some(entry) if !wants_credential => self.serve(Some(entry.identity.clone()), relayed),
            _ if self.unchecked.len() < MAX_UNCHECKED => self.unchecked.push(relayed),
            _ => relayed.reply.send(Err(Refusal::Unavailable("the master has too many requests from tasks".to_owned()))),
        }
    }

    fn request_view(&mut self, ctx: &mut Context<Self>) {
        let is_sweep_due = !self.directory.nodes.is_empty() && ctx.clock().now() >= self.next_sweep;
        if self.awaits_view || self.unchecked.is_empty() && !is_sweep_due {
            return;
        }
        self.awaits_view = true;
        let master = self.args.master.clone();
        let view = async move {
            let (reply, snapshot) = Reply::pair();
            master.send(master_actor::Message::View(view::Request::Snapshot(reply))).await.map_err(|error| error.cause())?;
            Ok(snapshot.await?.visible_to(&Approver::default()).view)
        };
        let requests = std::mem::take(&mut self.unchecked);
        ctx.without_deadline(|ctx| ctx.pipe(view, |view| Message::Viewed(view, requests)));
    }

    fn on_viewed(&mut self, view: Result<View, AskError>, requests: Vec<Relayed>, ctx: &mut Context<Self>) {
        // If the master has failed, this actor restarts with it.
        let Ok(view) = view else { return };
        self.awaits_view = false;
        let now = ctx.clock().now();
        if now >= self.next_sweep {
            self.next_sweep = now + SWEEP_INTERVAL;
            ctx.after(SWEEP_INTERVAL, "sweep", Message::SweepDue);
            self.sweep(&view, now);
        }
        for relayed in requests {
            self.serve(Identity::of(&relayed.caller.origin, &view, None), relayed);
        }
    }

    fn serve(&mut self, identity: Option<Identity>, Relayed { agent, caller, request, reply }: Relayed) {
        let Some(identity) = identity.filter(|identity| is_agent_of(&agent, identity)) else {
            return reply.send(Err(not_active()));
        };
        let id = id_of(&caller);
        // The framework has reused the task's id since the last sweep.
        if self.directory.nodes.get(&id).is_some_and(|entry| entry.identity.claims.group != identity.claims.group) {
            self.remove(&id);
        }
        match request {
            Request::Sync(sync) => self.on_sync(id, caller, identity, &sync, reply),
            Request::Lookup(name) => {
                let own = &identity.claims;
                let may_reach =
                    |other: &Identity| other.claims.group == own.group || own.reaches.contains(&other.claims.group);
                reply.send(self.resolve(&name, may_reach));
            }
            Request::CheckCallToken(token) => reply.send(self.check_call_token(&token.0, &identity).map_err(Refusal::from)),
            Request::CheckUserToken(token) => reply.send(self.check_user_token(&token.0, &identity).map_err(Refusal::from)),
            Request::Token => {
                // A lone master may have changed its address since it wrote the list.
                let masters = match self.args.replica.status().members {
                    members if members.len() > 1 => members.into_iter().map(|member| member.address).collect(),
                    _ => vec![self.node.address().to_string()],
                };
                let slot = match self.enrolments.take_for(Some(identity.role.top_level()), 1) {
                    Ok(slot) => slot,
                    Err(why) => return reply.send(Err(Refusal::Unavailable(why))),
                };
                let (node, replica) = (self.node.clone(), self.args.replica.clone());
                self.node.spawn_future(async move {
                    let token = rights::token(&node, &replica, &identity).await.map_err(|error| error.to_string());
                    reply.send(Ok(Response::Token { masters, key_ids: node.cluster_key_ids(), token }));
                    drop(slot);
                });
            }
        }
    }

    fn on_sync(&mut self, id: String, caller: Caller, identity: Identity, sync: &Sync, reply: Responder) {
        if let Some(Err(why)) = sync.name.as_deref().map(check_node_name) {
            return reply.send(Err(Refusal::Denied(why)));
        }
        match self.directory.nodes.get(&id) {
            Some(entry) if entry.sequence > sync.sequence => return,
            Some(entry) if entry.own_name != sync.name => {
                return reply.send(Err(Refusal::Denied("a node cannot change its name".to_owned())));
            }
            None if self.directory.of_origin(&caller.origin).count() >= MAX_NODES_PER_EXECUTOR => {
                return reply.send(Err(Refusal::too_many_nodes()));
            }
            _ => {}
        }
        let Caller { origin, key, address } = caller;
        let mut certificate = None;
        if sync.wants_certificate {
            match self.node.issue_task_certificate(&origin.to_string(), &identity.claims, key, self.args.lifetime) {
                Ok(issued) => certificate = issued,
                Err(error) => return reply.send(Err(Refusal::Denied(error.to_string()))),
            }
        }
        let group = identity.claims.group.clone();
        let member = Member { gossip: sync.gossip, stage: sync.stage };
        let identity = identity.named(sync.name.as_deref());
        self.insert(&id, Entry { origin, identity, own_name: sync.name.clone(), address, member, sequence: sync.sequence });
        let Some(mut roster) = self.directory.roster(&id, sync.known, self.node.clock().since_epoch()) else { return };
        if sync.wants_certificate || sync.known != Some(roster.version) {
            roster.certificate = certificate;
            return reply.send(Ok(Response::Roster(Box::new(roster))));
        }
        let poll = Poll { known: roster.version, since: self.node.clock().now(), reply };
        self.polls.entry(group).or_default().insert(id, poll);
    }

    fn insert(&mut self, id: &str, entry: Entry) {
        let create = |identity: &Identity| (self.node.random().bits(), self.shared.settings(&self.node, identity));
        for group in self.directory.insert(id, entry, create) {
            self.notify(&group);
        }
    }

    fn remove(&mut self, id: &str) {
        for group in self.directory.remove(id) {
            self.notify(&group);
        }
    }

    fn notify(&mut self, group: &str) {
        for (id, poll) in self.polls.remove(group).unwrap_or_default() {
            self.reply_to(&id, poll);
        }
    }

    fn reply_to(&self, id: &str, poll: Poll) {
        let roster = self.directory.roster(id, Some(poll.known), self.node.clock().since_epoch());
        poll.reply.send(roster.map(|roster| Response::Roster(Box::new(roster))).ok_or_else(not_active));
    }

    fn sweep(&mut self, view: &View, now: Duration) {
        let mut changed = Vec::new();
        for (id, entry) in &self.directory.nodes {
            let identity = Identity::of(&entry.origin, view, Some(&entry.identity.role))
                .filter(|new| new.claims.group == entry.identity.claims.group)
                .map(|new| new.named(entry.own_name.as_deref()));
            if identity.as_ref() != Some(&entry.identity) {
                changed.push((id.clone(), identity.map(|identity| Entry { identity, ..entry.clone() })));
            }
        }
        for (id, entry) in changed {
            match entry {
                Some(entry) => self.insert(&id, entry),
                None => self.remove(&id),
            }
        }
        if !view.recovered.is_empty() {
            self.complete_from = now + REGISTRATION_TIME;
        }
        self.update_settings(now);
        let is_due = move |_: &String, poll: &mut Poll| now >= poll.since + POLL_INTERVAL;
        let due: Vec<_> = self.polls.values_mut().flat_map(|polls| polls.extract_if(.., is_due)).collect();
        for (id, poll) in due {
            self.reply_to(&id, poll);
        }
    }

    fn update_settings(&mut self, now: Duration) {
        let policy = Security::of(&self.node).policy();
        let shared = Shared {
            revoked: self.args.replica.read(crate::identities::revocations),
            key_ids: self.node.cluster_key_ids(),
            is_complete: now >= self.complete_from,
        };
        if Arc::ptr_eq(&policy, &self.policy) && shared == self.shared {
            return;
        }
        self.policy = policy;
        self.shared = shared;
        let mut changed = Vec::new();
        for (name, group) in &mut self.directory.groups {
            let Some(any) = group.nodes.first().and_then(|id| self.directory.nodes.get(id)) else { continue };
            let settings = self.shared.settings(&self.node, &any.identity);
            if settings != group.settings {
                group.settings = settings;
                group.version.epoch = self.node.random().bits();
                changed.push(name.clone());
            }
        }
        for group in changed {
            self.notify(&group);
        }
    }

    fn resolve(&self, name: &str, may_reach: impl Fn(&Identity) -> bool) -> Result<Response, Refusal> {
        match lookup::resolve(&self.directory, name, may_reach) {
            Err(Refusal::Denied(why)) if self.node.clock().now() < self.started + WARM_UP_TIME => {
                Err(Refusal::Unavailable(why))
            }
            resolved => resolved,
        }
    }

    fn resolve_for(&self, client: &Sender, name: &str) -> Result<Response, Refusal> {
        let principal = Security::of(&self.node).authenticate(client, None).map_err(Refusal::Denied)?;
        let caller = mesos_access::Caller::of_sender(client, principal.as_deref());
        let approver = Approver::on(&self.node).for_caller(&caller);
        // Nodes accept every holder of the cluster key, whatever the ACLs say.
        self.resolve(name, |identity| caller.holds_key() || rights::check(&approver, &identity.role).is_ok())
    }

    fn on_http(&self, request: http::Request, reply: Reply<http::Response>) {
        let approver = Approver::of(&self.node, &request);
        if request.rest.is_empty() {
            return reply.send(lookup::list(&self.directory, &approver, &request).unwrap_or_else(|refusal| refusal));
        }
        if request.rest.trim_start_matches('/') == "targets" {
            let listed = targets::list(&self.directory, self.node.address(), &approver, &request);
            return reply.send(listed.unwrap_or_else(|refusal| refusal));
        }
        let agent = match lookup::agent_for(&self.directory, &approver, &request) {
            Ok(agent) => agent,
            Err(refusal) => return reply.send(refusal),
        };
        let relayed = lookup::relay(self.node.clone(), agent, request);
        self.start_inspection(&approver, reply, async { relayed.await.unwrap_or_else(|refusal| refusal) });
    }

    fn on_find_stuck(&self, request: http::Request, reply: Reply<http::Response>) {
        let approver = Approver::of(&self.node, &request);
        match stuck::Survey::new(&self.directory, &approver, request) {
            Ok(survey) => {
                let modules = self.module_problems.rows(self.node.clock().now());
                self.start_inspection(&approver, reply, survey.run(self.node.clone(), modules));
            }
            Err(refusal) => reply.send(refusal),
        }
    }

    fn start_inspection(
        &self,
        approver: &Approver,
        reply: Reply<http::Response>,
        response: impl Future<Output = http::Response> + Send + 'static,
    ) {
        let slot = match self.inspections.take(approver) {
            Ok(slot) => slot,
            Err(why) => return reply.send(http::Response::error(503, &why)),
        };
        self.node.spawn_future(async move {
            reply.send(response.await);
            drop(slot);
        });
    }
}
