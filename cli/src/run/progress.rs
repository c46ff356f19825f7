//! Reads the progress of an image pull from a task's sandbox.

use std::{net::SocketAddr, time::Duration};

use libprocess::{Node, http::Request, time::secs};

use crate::tail;

/// A position in a task's pull log.
#[derive(Clone)]
pub(super) struct PullLog {
    agent: SocketAddr,
    path: String,
    offset: u64,
}

impl PullLog {
    pub(super) fn new(agent: SocketAddr, framework: &str, task: &str) -> PullLog {
        PullLog { agent, path: tail::path(framework, task, mesos_images::PULL_LOG), offset: 0 }
    }

    /// Returns the unread bytes after `delay`. There are none if the log does not exist or the agent does not answer.
    pub(super) async fn read(self, node: Node, delay: Duration) -> Vec<u8> {
        if !delay.is_zero() {
            node.sleep(delay).await;
        }
        let response = node.fetch(self.agent, Request::get(&tail::piece(&self.path, self.offset)), secs(2)).await;
        response.ok().filter(|response| response.is_success()).map(|response| response.body).unwrap_or_default()
    }

    /// Moves past the complete lines in the result of [`read`](Self::read), and returns them.
    pub(super) fn advance(&mut self, bytes: &[u8]) -> Vec<String> {
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |last| last + 1);
        self.offset += end as u64;
        String::from_utf8_lossy(&bytes[..end]).lines().map(String::from).collect()
    }
}
