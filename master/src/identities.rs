//! The actor `identities`: endpoints for revocations and namespace owners. It runs on every master, and hands the
//! replicated revocations to the node, which enforces them.

pub(crate) mod data;

use libprocess::http::{Access, Request, Response};
use libprocess::identity::check_principal;
use libprocess::prelude::*;
use serde_json::json;

use crate::http::redirect;
use crate::replicated::{Command, Replica};
use data::Edit;

const MAX_RUNNING: usize = 64;

type ParseEdit = fn(String, u64) -> Result<Edit, String>;

#[derive(Debug)]
pub(crate) enum Message {
    Status(Request, Reply<Response>),
    /// The edit that the body's one field asks for.
    Edit(&'static str, ParseEdit, Request, Reply<Response>),
    Finished,
    EnforceDue,
}

pub(crate) struct Server {
    replica: Replica,
    running: usize,
}

/// Makes the node refuse the principals that this master's replica knows to be revoked.
pub(crate) fn enforce(node: &Node, replica: &Replica) {
    node.revoke(&replica.read(|state| state.identities.revoked.clone()));
}

fn revoke(principal: String, time: u64) -> Result<Edit, String> {
    check_principal(&principal).map_err(|error| error.to_string())?;
    Ok(Edit::Revoke { principal, time })
}

impl Actor for Server {
    type Args = Replica;
    type Message = Message;

    async fn start(replica: Replica, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let help = "this master's key ids, connected nodes, revocations and namespace owners";
        ctx.route("/master/identities", Access::Read, help, Message::Status);
        let help = "POST {\"principal\"}: revokes its tokens and certificates";
        ctx.route("/master/identities/revoke", Access::Write, help, |request, reply| {
            Message::Edit("principal", revoke, request, reply)
        });
        let help = "POST {\"namespace\"}: removes the owner of a state namespace";
        ctx.route("/master/identities/disown", Access::Write, help, |request, reply| {
            Message::Edit("namespace", |namespace, _| Ok(Edit::Disown { namespace }), request, reply)
        });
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
            Message::Edit(field, parse, request, reply) => match self.parse(field, parse, &request, ctx) {
                Ok(edit) => {
                    tracing::info!(?edit, caller = request.describe_caller(), "operator request");
                    self.running += 1;
                    let (node, replica) = (ctx.node(), self.replica.clone());
                    let commit = async move { reply.send(commit(&node, &replica, edit).await) };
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

    fn parse(&self, field: &str, parse: ParseEdit, request: &Request, ctx: &Context<Self>) -> Result<Edit, Response> {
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
        let body: serde_json::Value = serde_json::from_slice(&request.body).unwrap_or_default();
        let name = body[field].as_str().ok_or_else(|| format!("the body must be {{\"{field}\": \"NAME\"}}"));
        let edit = name.and_then(|name| parse(name.to_owned(), ctx.clock().since_epoch().as_millis() as u64));
        let edit = edit.map_err(|why| Response::error(400, &why))?;
        self.replica.read(|state| state.identities.check(&edit)).map_err(|why| Response::error(409, &why))?;
        Ok(edit)
    }
}

/// Responds with the nodes that the edit has disconnected from this master.
async fn commit(node: &Node, replica: &Replica, edit: Edit) -> Response {
    let mut disconnected = node.peer_certificates();
    disconnected
        .retain(|peer| matches!(&edit, Edit::Revoke { principal, .. } if peer.principal.as_ref() == Some(principal)));
    match replica.propose(Command::Identities(edit)).await.map(|output| output.identities) {
        Ok(None) => {
            enforce(node, replica);
            Response::json(&json!({ "disconnected": disconnected }))
        }
        Ok(Some(why)) => Response::error(409, &why),
        Err(error) => Response::error(503, &error.to_string()),
    }
}
