//! Passes calls with JSON to the nodes of tasks, and checks call tokens for the nodes that take calls themselves.

use std::{collections::BTreeSet, net::SocketAddr, time::Duration};

use libprocess::{
    http::{
        Request, Response,
        calls::{
            self, Failure,
            user_tokens::{self, ParentKey, TokenError},
        },
    },
    prelude::*,
};
use mesos_access::{
    Approver, Denied,
    call_tokens::{self, CallToken},
};
use mesos_protocol::messages::task_nodes::{self, AGENT_CALL_ROUTE, Refusal, VerificationKey, split_name};

use super::{Server, identity::Identity, rights};
use crate::access::call_tokens::is_revoked;

/// The agent gives up a second earlier.
const GRACE: Duration = secs(2);
/// How many nodes a call is offered to while none has its actor.
const MAX_ATTEMPTS: usize = 8;

/// A node, by its id and its agent.
type Candidate = (String, SocketAddr);

#[derive(Debug, thiserror::Error)]
pub(super) enum TokenRefusal {
    /// With the cause that the verification of a JWT gives.
    #[error("{0}")]
    Invalid(String),
    #[error("the token lacks a claim")]
    MissingClaim,
    #[error(
        "the token is revoked, by `mesos auth revoke`, a new password or a restore of the masters; get another with `mesos auth \
         token STACK`"
    )]
    Revoked,
    #[error("this token is only for {0}")]
    OtherStack(String),
    #[error("{0}")]
    Denied(Denied),
    #[error(transparent)]
    UserToken(#[from] TokenError),
    #[error("its parent is refused: {0}")]
    Parent(Box<TokenRefusal>),
}

impl From<TokenRefusal> for Refusal {
    fn from(refusal: TokenRefusal) -> Refusal {
        Refusal::Denied(refusal.to_string())
    }
}

impl Server {
    pub(super) fn on_call(&self, request: Request, reply: Reply<Response>) {
        let approver = Approver::of(&self.node, &request);
        let admitted = self.choose_nodes(&approver, &request).and_then(|(candidates, path)| {
            let slot = self.calls.take(&approver).map_err(|why| Failure::not_handled(429, why))?;
            Ok((candidates, path, slot))
        });
        let (candidates, path, slot) = match admitted {
            Ok(admitted) => admitted,
            Err(failure) => return reply.send(failure.into()),
        };
        let node = self.node.clone();
        self.node.spawn_future(async move {
            if let Some(result) = reply.while_wanted(forward(&node, candidates, &path, &request)).await {
                reply.send(result.unwrap_or_else(Response::from));
            }
            drop(slot);
        });
    }

    /// Also returns the path after the nodes' name.
    fn choose_nodes(&self, approver: &Approver, request: &Request) -> Result<(Vec<Candidate>, String), Failure> {
        user_tokens::refuse_if_given(request)?;
        let rest = request.rest.strip_prefix('/').unwrap_or_default();
        // A role may have slashes, and a key may have a colon.
        let plain = rest.split_once('/').filter(|(name, _)| !self.directory.named(name).is_empty());
        let usage = || Failure::not_handled(404, "use POST /call/STACK/ACTOR/MESSAGE, or GET /call/STACK/openapi.json");
        let (name, path) = plain.or_else(|| split_name(rest)).ok_or_else(usage)?;
        let token = request.principal.as_ref().and_then(CallToken::of);
        if let Some(token) = &token {
            self.check_not_revoked(token).map_err(|refusal| Failure::not_handled(401, refusal.to_string()))?;
        }
        let may_reach = |identity: &Identity| {
            rights::check(approver, &identity.role).is_ok() && token.as_ref().is_none_or(|token| covers(token, identity))
        };
        let mut addresses = match self.resolve(name, may_reach) {
            Ok(task_nodes::Response::Found { nodes, .. }) if !nodes.is_empty() => nodes,
            Ok(_) => return Err(Failure::not_handled(503, format!("no instance of {name} is ready; retry later"))),
            Err(Refusal::Unavailable(why)) => return Err(Failure::not_handled(503, why)),
            Err(Refusal::Denied(why)) => {
                let scope = token.map(|token| format!("; this token is only for {}", token.name)).unwrap_or_default();
                return Err(Failure::not_handled(404, why + &scope));
            }
        };
        let first = self.node.random().below(addresses.len() as u64) as usize;
        addresses.rotate_left(first);
        // The services of a stack may have different actors, so each of them is tried once.
        let mut services = BTreeSet::new();
        let nodes = addresses.iter().flat_map(|address| self.directory.named(&address.to_string()));
        let chosen = nodes.filter(|(_, entry)| may_reach(&entry.identity) && services.insert(&entry.identity.prefix));
        let candidates = chosen.take(MAX_ATTEMPTS).map(|(id, entry)| (id.clone(), entry.identity.agent));
        Ok((candidates.collect(), path.to_owned()))
    }

    fn check_not_revoked(&self, token: &CallToken) -> Result<(), TokenRefusal> {
        if self.args.replica.read(|state| is_revoked(state, token)) {
            return Err(TokenRefusal::Revoked);
        }
        Ok(())
    }

    pub(super) fn check_call_token(&self, text: &str, identity: &Identity) -> Result<task_nodes::Response, TokenRefusal> {
        if self.node.role() == Role::Anyone {
            return Ok(task_nodes::Response::Caller { principal: String::new(), expires: Duration::MAX });
        }
        let token = self.admit_call_token(text, identity)?;
        Ok(task_nodes::Response::Caller { principal: token.principal.unwrap_or_default(), expires: token.expires })
    }

    /// Checks the signature and the parent. The node applies the other claims.
    pub(super) fn check_user_token(&self, text: &str, identity: &Identity) -> Result<task_nodes::Response, TokenRefusal> {
        if self.node.role() == Role::Anyone {
            return Ok(task_nodes::Response::Parent { principal: String::new(), expires: Duration::MAX, key: None });
        }
        let parent = call_tokens::parent_of(&self.node, text)?;
        let token = self.admit_call_token(&parent, identity).map_err(|refusal| TokenRefusal::Parent(refusal.into()))?;
        Ok(task_nodes::Response::Parent {
            principal: token.principal.unwrap_or_default(),
            expires: token.expires,
            key: Some(VerificationKey(ParentKey::of(&parent).0)),
        })
    }

    fn admit_call_token(&self, text: &str, identity: &Identity) -> Result<CallToken, TokenRefusal> {
        let principal = call_tokens::verify(&self.node, text).map_err(TokenRefusal::Invalid)?;
        let token = CallToken::of(&principal).ok_or(TokenRefusal::MissingClaim)?;
        self.check_not_revoked(&token)?;
        if !covers(&token, identity) {
            return Err(TokenRefusal::OtherStack(token.name));
        }
        let approver = Approver::on(&self.node).for_principal(token.principal.as_deref());
        rights::check(&approver, &identity.role).map_err(TokenRefusal::Denied)?;
        Ok(token)
    }
}

fn covers(token: &CallToken, identity: &Identity) -> bool {
    let (role, name) = token.name.rsplit_once(':').map_or((None, token.name.as_str()), |(role, name)| (Some(role), name));
    role.is_none_or(|role| role == identity.role.as_str()) && identity.names.iter().any(|own| own == name)
}

async fn forward(node: &Node, candidates: Vec<Candidate>, path: &str, request: &Request) -> Result<Response, Failure> {
    let mut result = Err(Failure::not_handled(503, "the instances have ended; retry later"));
    for (id, agent) in candidates {
        result = calls::relay(node, agent, format!("{AGENT_CALL_ROUTE}/{id}/{path}"), request, GRACE).await;
        if !result.as_ref().is_err_and(|failure| failure.status == 404 && !failure.may_have_been_handled) {
            break;
        }
    }
    result
}
