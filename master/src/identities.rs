//! The actor `identities`: endpoints for revocations and namespace owners. It runs on every master, and hands the
//! replicated revocations to the node, which enforces them.

pub(crate) mod data;

use libprocess::http::{Access, Request, Response};
use libprocess::identity::{Revocations, check_principal};
use libprocess::prelude::*;
use serde_json::{Value, json};

use crate::http::redirect;
use crate::replicated::{Command, Replica, Replicated};
use data::{Edit, Identities};

const MAX_RUNNING: usize = 64;

/// Gets a request's body, and the time in milliseconds since the Unix epoch.
type ParseEdits = fn(&Value, &Identities, u64) -> Result<Vec<Edit>, String>;

#[derive(Debug)]
pub(crate) enum Message {
    Status(Request, Reply<Response>),
    Edit(ParseEdits, Request, Reply<Response>),
    Finished,
    EnforceDue,
}

pub(crate) struct Server {
    replica: Replica,
    running: usize,
}

/// The revoked principals, and the logins that have ended.
pub(crate) fn revocations(state: &Replicated) -> Revocations {
    let mut revocations = crate::access::logouts::ended(state);
    revocations.extend(state.identities.revoked.clone());
    revocations
}

/// Makes the node refuse the principals and logins that this master's replica knows to be revoked.
pub(crate) fn enforce(node: &Node, replica: &Replica) {
    node.revoke(&replica.read(revocations));
}

fn name_in(body: &Value, field: &str) -> Result<String, String> {
    body[field].as_str().map(str::to_owned).ok_or_else(|| format!("the body must have \"{field}\": \"NAME\""))
}

fn principal_in(body: &Value, field: &str) -> Result<String, String> {
    let principal = name_in(body, field)?;
    check_principal(&principal).map_err(|error| error.to_string())?;
    Ok(principal)
}

fn revoke(body: &Value, _: &Identities, time: u64) -> Result<Vec<Edit>, String> {
    Ok(vec![Edit::Revoke { principal: principal_in(body, "principal")?, time }])
}

fn disown(body: &Value, identities: &Identities, _time: u64) -> Result<Vec<Edit>, String> {
    let namespace = name_in(body, "namespace")?;
    if body["to"].is_null() {
        return Ok(vec![Edit::Disown { namespace }]);
    }
    let claim = Edit::Claim { namespace: namespace.clone(), principal: principal_in(body, "to")? };
    Ok(if identities.owners.contains_key(&namespace) { vec![Edit::Disown { namespace }, claim] } else { vec![claim] })
}

impl Actor for Server {
    type Args = Replica;
    type Message = Message;

    async fn start(replica: Replica, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let help = "this master's key ids, connected nodes, revocations and namespace owners";
        ctx.route("/master/identities", Access::Read, help, Message::Status);
        let help = "POST {\"principal\"}: revokes its tokens and certificates";
        ctx.route("/master/identities/revoke", Access::Write, help, |request, reply| Message::Edit(revoke, request, reply));
        let help = "POST {\"namespace\", \"to\"?}: removes or replaces the owner of a state namespace";
        ctx.route("/master/identities/disown", Access::Write, help, |request, reply| Message::Edit(disown, request, reply));
        ctx.every(secs(1), "enforce", || Message::EnforceDue);
        enforce(&ctx.node(), &replica);
        Ok(Server { replica, running: 0 })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Status(request, reply) | Message::Edit(.., request, reply) if !request.rest.is_empty() => {
                reply.send(redirect::unserved(&request));
            }
            Message::Status(_, reply) => reply.send(self.status(&ctx.node())),
            Message::Edit(parse, request, reply) => match self.parse(parse, &request, ctx) {
                Ok(edits) => {
                    tracing::info!(?edits, caller = request.describe_caller(), "operator request");
                    self.running += 1;
                    let (node, replica) = (ctx.node(), self.replica.clone());
                    let commit = async move { reply.send(commit(&node, &replica, edits).await) };
                    ctx.without_deadline(|ctx| ctx.pipe(commit, |()| Message::Finished));
                }
                Err(refusal) => reply.send(refusal),
            },
            Message::Finished => self.running -= 1,
            Message::EnforceDue => enforce(&ctx.node(), &self.replica),
        }
        Ok(())
    }
}

impl Server {
    fn status(&self, node: &Node) -> Response {
        let (revoked, owners) =
            self.replica.read(|state| (state.identities.revoked.clone(), state.identities.owners.clone()));
        let (keys, nodes) = (node.cluster_key_ids(), node.peer_certificates());
        Response::json(&json!({ "keys": keys, "nodes": nodes, "revoked": revoked, "owners": owners }))
    }

    fn parse(&self, parse: ParseEdits, request: &Request, ctx: &Context<Self>) -> Result<Vec<Edit>, Response> {
        let status = self.replica.status();
        if request.method != "POST" {
            return Err(Response::error(405, "this endpoint only accepts POST"));
        }
        if !status.leading {
            return Err(redirect::to_leader(&status, request));
        }
        if self.running >= MAX_RUNNING {
            return Err(Response::error(503, "too many changes are in progress; retry later"));
        }
        let body: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        let now = ctx.clock().since_epoch().as_millis() as u64;
        self.replica.read(|state| {
            let edits = parse(&body, &state.identities, now).map_err(|why| Response::error(400, &why))?;
            for edit in &edits {
                state.identities.check(edit).map_err(|why| Response::error(409, &why))?;
            }
            Ok(edits)
        })
    }
}

/// Responds with the nodes that the edits have disconnected from this master.
async fn commit(node: &Node, replica: &Replica, edits: Vec<Edit>) -> Response {
    let is_revoked =
        |name: &String| edits.iter().any(|edit| matches!(edit, Edit::Revoke { principal, .. } if principal == name));
    let mut disconnected = node.peer_certificates();
    disconnected.retain(|peer| peer.principal.as_ref().is_some_and(is_revoked));
    for edit in edits {
        match replica.propose(Command::Identities(edit.clone())).await.map(|output| output.identities) {
            Ok(None) => {}
            Ok(Some(why)) => return Response::error(409, &why),
            Err(error) => return Response::error(503, &error.to_string()),
        }
        if let Edit::Claim { namespace, principal } = &edit
            && replica.read(|state| state.identities.owners.get(namespace) != Some(principal))
        {
            return Response::error(409, &format!("a running framework has claimed {namespace:?} again; stop it first"));
        }
    }
    enforce(node, replica);
    Response::json(&json!({ "disconnected": disconnected }))
}
