//! Holds requests back until a node knows whether its cluster has users.

use std::{sync::atomic::Ordering, time::Duration};

use libprocess::{
    Node,
    http::{BoxedFuture, Request, Response},
    time::{millis, secs},
};

use super::{Security, routes};

const TIMEOUT: Duration = secs(15);
const POLL_INTERVAL: Duration = millis(50);

pub(super) fn missing() -> Response {
    Response::error(503, "this node has not received the access policy; check that the Mesos masters are reachable")
}

/// `None` if the request can be decided now.
pub(super) fn wait(
    security: &Security,
    node: &Node,
    route: &str,
    request: &Request,
) -> Option<BoxedFuture<Result<(), Response>>> {
    let holds_key = request.role.is_some() && request.peer_principal().is_none();
    if !security.waits_for_policy.load(Ordering::Relaxed) || security.has_policy() || holds_key || routes::is_public(route) {
        return None;
    }
    let (current, node) = (security.current.clone(), node.clone());
    Some(Box::pin(async move {
        let deadline = node.clock().now() + TIMEOUT;
        while !current.is_loaded() {
            if node.clock().now() >= deadline {
                return Err(missing());
            }
            node.sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }))
}
