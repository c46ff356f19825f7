//! The actor `task-nodes`: relays between the actor nodes in this agent's containers and the leading master.
//!
//! It tells the master which container a request comes from, and when a node has ended. It stores nothing, because the nodes
//! repeat their requests after a restart.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use libprocess::{
    http::{
        self, Access,
        calls::{self, Failure},
    },
    identity::tasks::node_id,
    prelude::*,
};
use mesos_protocol::{
    ids::ContainerId,
    messages::task_nodes::{
        ACTOR, AGENT_CALL_ROUTE, AGENT_ROUTE, Caller, MAX_NAME_BYTES, MAX_NODES_PER_TASK, Origin, POLL_INTERVAL, Refusal,
        Request, Sync, ToAgent, ToMaster, check_node_name,
    },
};

use crate::{agent, credential, snapshot::Query};

/// Requests of one container that may be in progress, besides one for each of its nodes.
const MAX_REQUESTS: usize = 4 * MAX_NODES_PER_TASK;

/// How long a node that was lost may take to return, while its container lives.
const RETURN_TIMEOUT: Duration = secs(5);

const NOT_CONNECTED: &str = "the node is not connected to its agent";

/// A node responds to a call within its timeout.
const CALL_GRACE: Duration = secs(1);

#[derive(Debug)]
pub(crate) enum Message {
    Request(Sender, ToAgent),
    /// The agent has looked up the container of a request.
    Located(Pid, ToAgent, Result<Location, Refusal>),
    Finished(ContainerId),
    ContainerEnded(ContainerId),
    /// The node with this id has not returned.
    NotReturned(String),
    Inspect(http::Request, Reply<http::Response>),
    Call(http::Request, Reply<http::Response>),
}

/// What the agent knows about the container of a request.
#[derive(Debug)]
pub(crate) struct Location {
    pub(crate) origin: Origin,
    pub(crate) leader: SocketAddr,
    /// The number of its tasks.
    pub(crate) tasks: usize,
}

struct TaskNode {
    container_id: ContainerId,
    /// The actor that speaks for the node, while it is monitored.
    speaker: Option<(Pid, u64)>,
    address: SocketAddr,
    leader: Pid<ToMaster>,
}

pub(crate) struct Relay {
    agent: Pid<agent::Message>,
    /// By node id.
    nodes: BTreeMap<String, TaskNode>,
    requests: BTreeMap<ContainerId, usize>,
}

/// If the relay's mailbox is full, the master learns of the end from the task's status.
pub(crate) fn container_ended(node: &Node, container_id: &ContainerId) {
    if let Some(relay) = node.find(ACTOR) {
        let _ = relay.tell(Message::ContainerEnded(container_id.clone()));
    }
}

impl Actor for Relay {
    type Args = Pid<agent::Message>;
    type Message = Message;

    async fn start(agent: Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        // A task may link to this actor, and its exit must not restart the agent.
        ctx.trap_exits();
        ctx.port_for(&[Role::Executor], Message::Request);
        ctx.route(AGENT_ROUTE, Access::Open, "for masters, over QUIC: an endpoint of a task's actor node", Message::Inspect);
        ctx.route(AGENT_CALL_ROUTE, Access::Open, "for masters, over QUIC: a call of a task's actor", Message::Call);
        Ok(Relay { agent, nodes: BTreeMap::new(), requests: BTreeMap::new() })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Request(sender, call) => match self.admit(sender, &call) {
                Ok(speaker) => self.locate(speaker, call, ctx),
                Err(refusal) => call.reply.send(Err(refusal)),
            },
            Message::Located(speaker, call, located) => self.forward(speaker, call, located, ctx),
            Message::Finished(container_id) => self.finish(&container_id),
            Message::ContainerEnded(container_id) => self.remove(|_, node| node.container_id == container_id, ctx),
            Message::NotReturned(lost) => self.remove(|id, node| *id == lost && node.speaker.is_none(), ctx),
            Message::Inspect(request, reply) => self.relay_inspection(request, reply, &ctx.node()),
            Message::Call(request, reply) => self.relay_call(request, reply, &ctx.node()),
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        for (id, node) in &mut self.nodes {
            if node.speaker.take_if(|(_, monitor)| notice.relation == Relation::Monitor(*monitor)).is_some() {
                ctx.after(RETURN_TIMEOUT, ("return", id), Message::NotReturned(id.clone()));
            }
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "nodes": self.nodes.len(), "requests": self.requests.values().sum::<usize>() }))
    }
}

impl Relay {
    /// Counts the request as in progress, and returns its sender.
    fn admit(&mut self, sender: Sender, call: &ToAgent) -> Result<Pid, Refusal> {
        let (true, Some(speaker)) = (credential::admits_node(&sender, &call.container_id), sender.pid) else {
            return Err(Refusal::Denied("the credential belongs to another container".to_owned()));
        };
        if matches!(&call.request, Request::Lookup(name) if name.len() > MAX_NAME_BYTES) {
            return Err(Refusal::Denied(format!("a name has at most {MAX_NAME_BYTES} bytes")));
        }
        if let Request::Sync(Sync { name: Some(name), .. }) = &call.request {
            check_node_name(name).map_err(Refusal::Denied)?;
        }
        let requests = self.requests.entry(call.container_id.clone()).or_default();
        let nodes = self.nodes.values().filter(|node| node.container_id == call.container_id);
        if *requests >= MAX_REQUESTS + nodes.count() {
            return Err(Refusal::Unavailable(format!("this task has {requests} requests in progress; retry later")));
        }
        *requests += 1;
        Ok(speaker)
    }

    fn finish(&mut self, container_id: &ContainerId) {
        match self.requests.get_mut(container_id) {
            Some(requests) if *requests > 1 => *requests -= 1,
            _ => drop(self.requests.remove(container_id)),
        }
    }

    fn locate(&self, speaker: Pid, call: ToAgent, ctx: &mut Context<Self>) {
        let query = |reply| agent::Message::Query(Query::Origin(call.container_id.clone(), reply));
        ctx.pipe(self.agent.ask(query, POLL_INTERVAL), move |located| {
            let busy = |error| Err(Refusal::Unavailable(format!("the agent did not reply: {error}")));
            Message::Located(speaker, call, located.unwrap_or_else(busy))
        });
    }

    fn forward(
        &mut self,
        speaker: Pid,
        ToAgent { container_id, key, request, reply }: ToAgent,
        located: Result<Location, Refusal>,
        ctx: &mut Context<Self>,
    ) {
        let located = located.and_then(|Location { origin, leader, tasks }| {
            let id = node_id(&origin.to_string(), &key);
            self.check_capacity(&id, &container_id, tasks)?;
            Ok((id, origin, leader))
        });
        let (id, origin, leader) = match located {
            Ok(located) => located,
            Err(refusal) => {
                self.finish(&container_id);
                return reply.send(Err(refusal));
            }
        };
        let leader = ctx.node().pid(&Address::new(ACTOR, leader));
        let address = speaker.address().node;
        let asked = leader
            .ask(|reply| ToMaster::Relayed { caller: Caller { origin, key, address }, request, reply }, 2 * POLL_INTERVAL);
        let speaker = match self.nodes.remove(&id).and_then(|node| node.speaker) {
            Some(monitored) => monitored,
            None => (speaker.clone(), ctx.monitor(&speaker)),
        };
        self.nodes.insert(id, TaskNode { container_id: container_id.clone(), speaker: Some(speaker), address, leader });
        let relayed = async move {
            if let Some(response) = reply.while_wanted(asked).await {
                reply.send(response.unwrap_or_else(|error| Err(Refusal::no_reply(error))));
            }
        };
        ctx.pipe(relayed, |()| Message::Finished(container_id));
    }

    fn check_capacity(&self, id: &str, container_id: &ContainerId, tasks: usize) -> Result<(), Refusal> {
        let in_container = self.nodes.values().filter(|node| node.container_id == *container_id);
        if self.nodes.contains_key(id) || in_container.count() < MAX_NODES_PER_TASK * tasks.max(1) {
            return Ok(());
        }
        Err(Refusal::too_many_nodes())
    }

    fn remove(&mut self, has_ended: impl FnMut(&String, &mut TaskNode) -> bool, ctx: &mut Context<Self>) {
        for (id, node) in self.nodes.extract_if(.., has_ended) {
            if let Some((speaker, monitor)) = node.speaker {
                ctx.demonitor(&speaker, monitor);
            }
            let _ = node.leader.tell(ToMaster::Ended(id));
        }
    }

    /// The node that a master's request names, and the rest of the path. The master has authorised the caller, and limits the
    /// requests in progress.
    fn target<'a>(&self, request: &'a http::Request) -> Result<(Option<SocketAddr>, &'a str), http::Response> {
        // Without peer authentication, a master has the role `Anyone`.
        if !matches!(request.role, Some(Role::Master | Role::Anyone)) {
            let status = if request.role.is_some() { 403 } else { 404 };
            return Err(http::Response::error(status, "only masters may use this endpoint; use /master/task-nodes"));
        }
        let (id, path) = request.rest.trim_start_matches('/').split_once('/').unwrap_or_default();
        Ok((self.nodes.get(id).filter(|node| node.speaker.is_some()).map(|node| node.address), path))
    }

    fn relay_call(&self, request: http::Request, reply: Reply<http::Response>, node: &Node) {
        let (address, path) = match self.target(&request) {
            Ok((Some(address), path)) => (address, format!("{}/{path}", calls::ROUTE)),
            Ok((None, _)) => return reply.send(Failure::not_handled(503, format!("{NOT_CONNECTED}; retry later")).into()),
            Err(refusal) => return reply.send(refusal),
        };
        let relay = node.clone();
        node.spawn_future(async move {
            if let Some(result) = reply.while_wanted(calls::relay(&relay, address, path, &request, CALL_GRACE)).await {
                reply.send(result.unwrap_or_else(Into::into));
            }
        });
    }

    fn relay_inspection(&self, mut request: http::Request, reply: Reply<http::Response>, node: &Node) {
        let (address, path) = match self.target(&request) {
            Ok((Some(address), path)) => (address, path),
            Ok((None, _)) => return reply.send(http::Response::error(502, NOT_CONNECTED)),
            Err(refusal) => return reply.send(refusal),
        };
        let view = path.trim_start_matches("inspect/").to_owned();
        let inner = http::Request {
            method: request.method.clone(),
            path: format!("/{path}"),
            query: request.query.clone(),
            body: std::mem::take(&mut request.body),
            ..Default::default()
        };
        let relay = node.clone();
        node.spawn_future(
            async move { reply.send(relay.relay_inspection(address, &view, inner.on_behalf_of(&request)).await) },
        );
    }
}
