//! Authorises requests at the first node, and carries them to the leader over QUIC.

use std::net::SocketAddr;

use libprocess::{
    Node, Reply, Role,
    http::{Principal, Request, Response},
    time::secs,
};
use mesos_access::{Approver, Caller, acl::Action, security::Security};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{HttpCall, peer};

pub(super) const ROUTE: &str = "/election/forwarded";

/// Carries the [`Origin`]. HTTP clients cannot send this header name.
const ORIGIN: &str = ":origin";

/// Replaces [`ORIGIN`] in a request from [another framework](super::peer). Release 0.2.0 lacks the checks for those, and
/// refuses them because it does not know this name.
pub(super) const PEER_ORIGIN: &str = ":peer-origin";

/// Marks a request that a node on another host has forwarded.
pub(super) const FROM_OTHER_HOST: &str = ":from-other-host";

/// The fields of a request that forwarding overwrites.
#[derive(Serialize, Deserialize)]
struct Origin {
    path: String,
    rest: String,
    asker: Option<String>,
    role: Option<Role>,
    principal: Option<String>,
    /// Followers of release 0.2.0 send none.
    #[serde(default)]
    caller: Caller,
}

pub(super) fn error(status: u16, message: &str) -> Response {
    Response { status, ..Response::json(&json!({ "message": message })) }
}

pub(super) fn pong(request: &Request) -> Response {
    let wants_json = request.headers.get("accept").is_some_and(|accept| accept.starts_with("application/json"));
    if wants_json { Response::json(&"pong") } else { Response::text("pong") }
}

pub(super) async fn authorize(node: &Node, request: &mut Request, by_role: bool) -> Result<(), Response> {
    if is_read(request) {
        return check_policy(node, request, by_role);
    }
    node.require_write(request).await?;
    check_policy(node, request, by_role)?;
    request.restricted_user().map_or(Ok(()), |user| Err(user.refuse(&format!("{} {}", request.method, request.path))))?;
    let (principal, uid) = (request.peer_principal(), request.socket_owner());
    tracing::info!(target: "audit", caller = request.describe_caller(), principal, uid, method = request.method, path = request.path, "API call");
    Ok(())
}

fn is_read(request: &Request) -> bool {
    matches!(request.method.as_str(), "GET" | "HEAD")
}

/// Checks a request against the current policy, which may have arrived or changed since it passed the node's gate.
pub(super) fn check_policy(node: &Node, request: &Request, by_role: bool) -> Result<(), Response> {
    // Without users, the gate has not looked at the caller's password, so a 401 or 403 could be wrong.
    if request.role.is_none() && request.principal.is_none() && Security::of(node).policy().enforced {
        return Err(error(503, "this node received the access policy after the request; send the request again"));
    }
    if by_role {
        return Ok(());
    }
    let required: &[Action] =
        if is_read(request) { &[Action::ViewFrameworks, Action::ViewTasks] } else { &[Action::Administer] };
    let approver = Approver::of(node, request);
    for action in required {
        approver.check_all(*action).map_err(|denied| error(403, &denied.to_string()))?;
    }
    Ok(())
}

/// Puts a call into the leading actor's mailbox, and returns whether it was accepted.
pub(super) type Deliver = Box<dyn Fn(HttpCall) -> bool + Send + Sync>;

/// Hands a request to the leading actor on this node.
pub(super) fn deliver(node: &Node, to_leader: &Deliver, call: HttpCall) {
    let (HttpCall { request, reply: caller }, (reply, response)) = (call, Reply::pair());
    if !to_leader(HttpCall { request, reply }) {
        return caller.send(error(503, "the leader is overloaded or restarting; retry shortly"));
    }
    node.spawn_future(async move {
        if let Some(response) = caller.while_wanted(response).await {
            caller.send(response.unwrap_or_else(|_| error(503, "the leader did not finish the request; check its effect")));
        }
    });
}

/// Addresses a request to [`ROUTE`], with its path and caller in `header`.
pub(super) fn wrap(mut request: Request, header: &str) -> Request {
    let origin = Origin {
        caller: Caller::of(&request),
        path: std::mem::replace(&mut request.path, ROUTE.to_owned()),
        rest: std::mem::take(&mut request.rest),
        asker: request.asker.take(),
        role: request.role,
        principal: request.principal.take().map(|principal| principal.to_string()),
    };
    request.headers.remove("authorization");
    request.headers.insert(header.to_owned(), json!(origin).to_string());
    request
}

/// Sends a request to the leader's node, once: a write may not be safe to repeat.
pub(super) fn forward(node: &Node, leader: SocketAddr, HttpCall { request, reply }: HttpCall) {
    let request = wrap(request, ORIGIN);
    let sender = node.clone();
    node.spawn_future(async move {
        let failed = |cause| error(503, &format!("the leader at {leader} did not respond: {cause}; retry shortly"));
        if let Some(response) = reply.while_wanted(sender.fetch_stream(leader, request, secs(25))).await {
            reply.send(response.unwrap_or_else(failed));
        }
    });
}

/// Restores a forwarded request, if it comes from a framework's node with the cluster key or this node's principal.
pub(super) fn unwrap(node: &Node, request: &mut Request) -> Result<(), Response> {
    // With --insecure, every node has the role `Anyone`.
    let is_peer = request.role == Some(node.role())
        && request.peer_principal().is_none_or(|principal| node.principal().as_deref() == Some(principal));
    // A follower passes on the headers that its QUIC caller chose, so only the one that it sets itself counts.
    let is_from_follower = request.headers.contains_key(ORIGIN);
    let header = if is_from_follower { ORIGIN } else { PEER_ORIGIN };
    if !is_peer && request.headers.contains_key(PEER_ORIGIN) {
        return Err(error(403, "the two frameworks cannot vouch for callers; give both the cluster key or one principal"));
    }
    let sender = request.asker.as_deref().and_then(|asker| asker.parse::<SocketAddr>().ok());
    if sender.is_none_or(|sender| sender.ip() != node.address().ip()) {
        request.headers.insert(FROM_OTHER_HOST.to_owned(), String::new());
    }
    let text = request.headers.remove(header);
    let origin = if is_peer { text.and_then(|text| serde_json::from_str(&text).ok()) } else { None };
    let Origin { path, rest, asker, role, principal, caller } =
        origin.ok_or_else(|| error(403, "only followers may forward requests"))?;
    request.path = path;
    request.rest = rest;
    request.asker = asker;
    request.role = role;
    caller.restore(request);
    request.principal = principal.map(|name| Principal { value: Some(name), ..Principal::default() });
    if is_from_follower { Ok(()) } else { peer::admit(node, request) }
}
