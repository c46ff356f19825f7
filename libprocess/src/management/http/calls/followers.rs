//! Ends a streamed response when its caller's token expires or is revoked.
//!
//! One job checks all streams of a node, so that a follower needs neither a task nor a timer for this.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;

use crate::{management::http::StreamHandle, node::Node, time::millis};

const CHECK_INTERVAL: Duration = millis(500);

/// A credential that can become invalid while a stream is open. All streams that it has opened share it.
pub trait Revocable: Send + Sync {
    /// Replies at once from what is known. It is called twice a second for each stream, and may start to find out more.
    fn poll_validity(self: Arc<Self>, node: &Node) -> bool;
}

pub(super) struct Follower {
    pub(super) stream: StreamHandle,
    /// In seconds since the Unix epoch.
    pub(super) expires: Option<f64>,
    pub(super) credential: Option<Arc<dyn Revocable>>,
}

/// The job runs while there is a follower.
#[derive(Default)]
pub(super) struct Followers(Mutex<Vec<Follower>>);

pub(super) fn watch(node: &Node, follower: Follower) {
    if follower.expires.is_none() && follower.credential.is_none() {
        return;
    }
    let mut followers = node.core.http().calls.followers.0.lock();
    followers.push(follower);
    if followers.len() == 1 {
        drop(followers);
        node.spawn_future(check_until_none_is_left(node.clone()));
    }
}

async fn check_until_none_is_left(node: Node) {
    loop {
        node.sleep(CHECK_INTERVAL).await;
        let now = node.clock().since_epoch().as_secs_f64();
        let mut followers = node.core.http().calls.followers.0.lock();
        followers.retain(|follower| {
            let has_expired = follower.expires.is_some_and(|expires| expires <= now);
            if has_expired || follower.credential.clone().is_some_and(|credential| !credential.poll_validity(&node)) {
                follower.stream.abort("the caller's token has expired or is revoked");
            }
            follower.stream.is_open()
        });
        if followers.is_empty() {
            followers.shrink_to_fit();
            return;
        }
    }
}
