//! The actor `admin`: endpoints for the group's membership and for backups.
//!
//! It runs on every master, so it can reply to a request that ends this master's leadership.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::select;
use libprocess::http::{self, Access, Request, Response};
use libprocess::prelude::*;
use libprocess_raft::{Error, Member, StateMachine, Status};
use serde_json::json;

use super::redirect;
use crate::access::log::check_joining;
use crate::conditions::MemberConditions;
use crate::config::host_port;
use crate::replicated::{Replica, Replicated, backup_file};

/// Maximum concurrent operations. Each backup holds a copy of the state in memory.
const MAX_RUNNING: usize = 2;
/// Time after which an unfinished backup download is aborted.
const DOWNLOAD_TIMEOUT: Duration = mins(10);
const CHUNK_BYTES: usize = 64 << 10;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Add,
    Remove,
    Move,
    Transfer,
    Backup,
}

const ACTIONS: [(&str, Action, &str); 5] = [
    ("/master/masters/add", Action::Add, "POST {\"address\"}: adds a running master to the group"),
    ("/master/masters/remove", Action::Remove, "POST {\"address\"}: removes a master from the group"),
    ("/master/masters/move", Action::Move, "POST {\"address\", \"to\"}: changes the address of a master"),
    ("/master/masters/transfer", Action::Transfer, "POST {\"address\"?}: transfers leadership to another master"),
    ("/master/registry/backup", Action::Backup, "POST: returns a backup of the registry and all framework state"),
];

#[derive(Debug)]
pub(crate) enum Message {
    List(Request, Reply<Response>),
    Run(Action, Request, Reply<Response>),
    Registry(Request, Reply<Response>),
    Finished,
}

pub(crate) struct Admin {
    replica: Replica,
    conditions: MemberConditions,
    running: usize,
}

impl Actor for Admin {
    type Args = (Replica, MemberConditions);
    type Message = Message;

    async fn start((replica, conditions): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.route("/master/masters", Access::Read, "the masters, with their role and replication lag", Message::List);
        ctx.route("/registrar(1)/registry", Access::Read, "this master's replica of the registry", Message::Registry);
        for (path, action, help) in ACTIONS {
            ctx.route(path, Access::Write, help, move |request, reply| Message::Run(action, request, reply));
        }
        Ok(Admin { replica, conditions, running: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let status = self.replica.status();
        match message {
            Message::List(request, reply) | Message::Run(_, request, reply) if !request.rest.is_empty() => {
                reply.send(redirect::unserved(&request));
            }
            // Without a leader, this master's own view helps to find the cause.
            Message::List(_, reply) if status.leading || status.leader.is_none() => {
                reply.send(list(&status, &self.conditions))
            }
            Message::Run(action, request, reply) if status.leading => self.run(action, request, reply, ctx),
            Message::List(request, reply) | Message::Run(_, request, reply) => {
                reply.send(redirect::to_leader(&status, &request))
            }
            Message::Registry(request, reply) => {
                let registry = self.replica.read(|state| state.registry.clone());
                let json = registry.as_ref().map_or_else(|| json!({}), super::registry::render);
                reply.send(mesos_http::legacy::jsonp(&request, Response::json(&json)));
            }
            Message::Finished => self.running -= 1,
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(json!({ "running": self.running }))
    }
}

impl Admin {
    fn run(&mut self, action: Action, request: Request, reply: Reply<Response>, ctx: &mut Context<Self>) {
        if request.method != "POST" {
            return reply.send(Response::error(405, "this endpoint only accepts POST"));
        }
        if self.running >= MAX_RUNNING {
            return reply.send(Response::error(503, "other backups or membership changes are running; retry later"));
        }
        let Body { address, to } = match Body::parse(action, &request.body) {
            Ok(body) => body,
            Err(why) => return reply.send(Response::error(400, &why)),
        };
        tracing::info!(target: "audit", ?action, address, to, caller = request.describe_caller(), "operator request");
        self.running += 1;
        let (node, replica) = (ctx.node(), self.replica.clone());
        let conditions = self.conditions.clone();
        let operation = async move {
            let joining = match action {
                Action::Add => address.as_deref(),
                Action::Move => to.as_deref(),
                Action::Remove | Action::Transfer | Action::Backup => None,
            };
            if let Some(master) = joining
                && let Err(error) = check_joining(&node, &replica, master).await
            {
                return reply.send(failure(&error));
            }
            let outcome = match (action, address.as_deref(), to.as_deref()) {
                (Action::Backup, _, None) => return backup(&node, &replica, reply).await,
                (Action::Add, Some(address), None) => replica.add(address).await,
                (Action::Remove, Some(address), None) => replica.remove(address).await,
                (Action::Move, Some(address), Some(to)) => replica.move_member(address, to).await,
                (Action::Transfer, address, None) => replica.transfer(address).await,
                _ => return reply.send(Response::error(400, Body::expected(action))),
            };
            reply.send(outcome.map_or_else(|error| failure(&error), |()| list(&replica.status(), &conditions)));
        };
        ctx.without_deadline(|ctx| ctx.pipe(operation, |()| Message::Finished));
    }
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    address: Option<String>,
    to: Option<String>,
}

impl Body {
    fn expected(action: Action) -> &'static str {
        match action {
            Action::Move => r#"the body must be {"address": "host:port", "to": "host:port"}"#,
            _ => r#"the body must be {"address": "host:port"}"#,
        }
    }

    fn parse(action: Action, bytes: &[u8]) -> Result<Body, String> {
        if bytes.is_empty() {
            return Ok(Body::default());
        }
        let body: Body = serde_json::from_slice(bytes).map_err(|why| format!("{}: {why}", Body::expected(action)))?;
        let normalise = |address: Option<String>| address.as_deref().map(host_port).transpose();
        Ok(Body { address: normalise(body.address)?, to: normalise(body.to)? })
    }
}

fn list(status: &Status, conditions: &MemberConditions) -> Response {
    let describe = |member: &Member| {
        let role = match (member.leader, member.voter) {
            (true, _) => "leader",
            (false, true) => "follower",
            (false, false) => "learner",
        };
        json!({
            "id": format!("{:016x}", member.id),
            "address": member.address,
            "role": role,
            "lag": member.lag,
            "reachable": member.reachable,
            "conditions": conditions.lock().get(&member.address).cloned().unwrap_or_default(),
        })
    };
    Response::json(&json!({
        "leader": status.leader,
        "raft_term": status.term,
        "applied": status.applied,
        "waiting_for": status.waiting_for,
        "disk_full": status.disk_full,
        "masters": status.members.iter().map(describe).collect::<Vec<_>>(),
    }))
}

fn failure(error: &Error) -> Response {
    Response::error(if matches!(error, Error::Refused(_)) { 409 } else { 503 }, &error.to_string())
}

async fn backup(node: &Node, replica: &Replica, reply: Reply<Response>) {
    if let Err(error) = replica.barrier().await {
        return reply.send(failure(&error));
    }
    let file = match replica.read(Replicated::snapshot) {
        Ok(snapshot) => backup_file(&snapshot),
        Err(why) => return reply.send(Response::error(500, &why)),
    };
    let (writer, reader) = http::pipe();
    reply.send(Response::stream("application/octet-stream", reader));
    let download = async move {
        for chunk in file.chunks(CHUNK_BYTES) {
            if writer.write(chunk).await.is_err() {
                return;
            }
        }
        writer.close();
    };
    select(pin!(download), pin!(node.sleep(DOWNLOAD_TIMEOUT))).await;
}
