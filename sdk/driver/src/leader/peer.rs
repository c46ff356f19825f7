//! Calls another framework's API for the caller of a request, who gets no right that it would lack there.
//!
//! The request travels like one that a follower forwards, so the other framework applies the policy to the original caller.
//! That is enough for cluster users and callers over QUIC, whom all nodes identify alike. Each node decides by itself about
//! its `--http_credentials` and about anonymous callers on loopback, so both sides check those here.

use std::net::SocketAddr;

use libprocess::{
    Exit, Node,
    http::{Request, Response},
    time::secs,
};
use mesos_access::{Caller, security::Security};
use nix::unistd::geteuid;
use serde::Deserialize;

use super::proxy::{self, FROM_OTHER_HOST, PEER_ORIGIN};
use crate::cluster;

const ADVICE: &str = "use the `mesos` command, or the password of a cluster user";

/// The response of `/master/peer-frameworks`.
#[derive(Deserialize)]
struct Trusted {
    frameworks: Vec<Framework>,
}

#[derive(Deserialize)]
struct Framework {
    name: String,
    address: SocketAddr,
}

/// The leader of another framework.
pub struct Peer {
    node: Node,
    address: SocketAddr,
}

impl Peer {
    /// The trusted framework with this name, if one is subscribed.
    pub async fn find(node: &Node, name: &str) -> Result<Option<Peer>, Exit> {
        let Trusted { mut frameworks } = cluster::read_master(node, "/master/peer-frameworks", secs(8)).await?;
        frameworks.retain(|framework| framework.name == name);
        if frameworks.len() > 1 {
            return Err(Exit::failed(format!("several frameworks are named {name}; rename all but one")));
        }
        Ok(frameworks.pop().map(|framework| Peer { node: node.clone(), address: framework.address }))
    }

    /// Sends `request` once, as the caller of `original`, which must have been admitted as a write. A refusal has status 403.
    pub async fn send(&self, original: &Request, mut request: Request) -> Response {
        if let Some(why) = self.objection(original) {
            return proxy::error(403, &format!("{why}; {ADVICE}"));
        }
        // The route is the first segment of the path.
        request.rest = request.path.match_indices('/').nth(1).map_or("", |(at, _)| &request.path[at..]).to_owned();
        request.asker.clone_from(&original.asker);
        request.principal.clone_from(&original.principal);
        request.role = original.role;
        Caller::of(original).restore(&mut request);
        match self.node.fetch(self.address, proxy::wrap(request, PEER_ORIGIN), secs(20)).await {
            Ok(response) => response,
            Err(cause) => proxy::error(503, &format!("no response from {}: {cause}; check the effect", self.address)),
        }
    }

    fn objection(&self, original: &Request) -> Option<&'static str> {
        if original.role.is_some() {
            return None;
        }
        if original.principal.is_some() {
            let has_own_users = Security::of(&self.node).own_authenticator.is_some();
            return has_own_users.then_some("a framework with --http_credentials cannot pass on callers over HTTP");
        }
        let is_same_host = self.address.ip() == self.node.address().ip() && !original.headers.contains_key(FROM_OTHER_HOST);
        let is_privileged = original.socket_owner().is_some_and(|uid| uid == 0 || uid == geteuid().as_raw());
        (!is_same_host || !is_privileged)
            .then_some("an anonymous caller must be root or the daemon's user, on the host of both frameworks' leaders")
    }
}

/// The receiving side's check of a restored request.
pub(super) fn admit(node: &Node, request: &Request) -> Result<(), Response> {
    let security = Security::of(node);
    let is_known = match (request.role, &request.principal) {
        (Some(_), _) => !security.lacks_own_credentials(&Caller::of(request)),
        (None, Some(_)) => security.policy().enforced,
        (None, None) => security.own_authenticator.is_none(),
    };
    if is_known { Ok(()) } else { Err(proxy::error(403, &format!("it requires authentication; {ADVICE}"))) }
}
