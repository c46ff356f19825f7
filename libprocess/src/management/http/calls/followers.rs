//! Ends a streamed response when its caller's token expires or is revoked, and limits the streams of one end user.
//!
//! One job checks all streams of a node, so that a follower needs neither a task nor a timer for this.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::Mutex;

use super::Failure;
use crate::{management::http::StreamHandle, node::Node, time::millis};

const CHECK_INTERVAL: Duration = millis(500);
const MAX_PER_SUBJECT: usize = 64;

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
    /// That of a user token.
    pub(super) subject: Option<String>,
}

/// The job runs while there is a follower.
#[derive(Default)]
pub(super) struct Followers(Mutex<Watched>);

#[derive(Default)]
struct Watched {
    followers: Vec<Follower>,
    counts_by_subject: BTreeMap<String, usize>,
}

pub(super) fn watch(node: &Node, follower: Follower) -> Result<(), Failure> {
    if follower.expires.is_none() && follower.credential.is_none() {
        return Ok(());
    }
    let mut watched = node.core.http().calls.followers.0.lock();
    if let Some(subject) = &follower.subject {
        let count = watched.counts_by_subject.entry(subject.clone()).or_default();
        if *count == MAX_PER_SUBJECT {
            let fix = "close some, or give each user a subject of their own";
            return Err(Failure::not_handled(
                429,
                format!("this token's subject follows {MAX_PER_SUBJECT} streams here; {fix}"),
            ));
        }
        *count += 1;
    }
    watched.followers.push(follower);
    if watched.followers.len() == 1 {
        drop(watched);
        node.spawn_future(check_until_none_is_left(node.clone()));
    }
    Ok(())
}

async fn check_until_none_is_left(node: Node) {
    loop {
        node.sleep(CHECK_INTERVAL).await;
        let now = node.clock().since_epoch().as_secs_f64();
        let Watched { followers, counts_by_subject } = &mut *node.core.http().calls.followers.0.lock();
        followers.retain(|follower| {
            let has_expired = follower.expires.is_some_and(|expires| expires <= now);
            if has_expired || follower.credential.clone().is_some_and(|credential| !credential.poll_validity(&node)) {
                follower.stream.abort("the caller's token has expired or is revoked");
            }
            let is_open = follower.stream.is_open();
            if !is_open && let Some(count) = follower.subject.as_ref().and_then(|subject| counts_by_subject.get_mut(subject))
            {
                *count -= 1;
            }
            is_open
        });
        counts_by_subject.retain(|_, count| *count > 0);
        if followers.is_empty() {
            followers.shrink_to_fit();
            return;
        }
    }
}
