//! `/master/actors`: suspends and resumes actors for the web UI.
//!
//! `/operate` needs an operator's certificate. This route serves only the users who can get one with `mesos login`, and
//! never an anonymous caller.

use std::net::SocketAddr;
use std::time::Duration;

use libprocess::Node;
use libprocess::http::{Request, Response};
use mesos_access::Approver;
use mesos_access::security::audit;
use serde::Deserialize;

pub(super) const PATH: &str = "/master/actors";

const TIMEOUT: Duration = Duration::from_secs(6);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    node: SocketAddr,
    actor: String,
    suspended: bool,
}

/// The gate admits only administrators. `server` names the actor that serves this route.
pub(super) async fn serve(node: Node, server: String, request: Request) -> Result<Response, Response> {
    let Change { node: address, actor, suspended } = crate::access::body(&request)?;
    let verb = if suspended { "suspend" } else { "resume" };
    let refuse = |why: &str| Response::error(409, &format!("{why}; run `mesos actor {verb} {actor}@{address}`"));
    if Approver::of(&node, &request).user().is_none() {
        return Err(refuse("over HTTP, only an administrator of a cluster with users can control actors"));
    }
    if address == node.address() && actor.trim_matches('/') == server {
        return Err(refuse("this actor serves the request that would resume it"));
    }
    if address != node.address() && node.peer_role(address).is_none() {
        return Err(refuse("the master is not connected to this node"));
    }
    audit(&request, "controlling an actor", format_args!("{verb} {actor}@{address}"));
    let inner = Request { method: "POST".into(), path: format!("/operate/{verb}/{actor}"), ..Request::default() };
    let response = node.fetch(address, inner.for_administrator(&request), TIMEOUT).await;
    match response.map_err(|error| Response::error(502, &format!("{address} did not respond: {error}")))? {
        response if response.is_success() => Ok(mesos_http::empty(200)),
        refusal => Err(super::as_text(&refusal)),
    }
}
