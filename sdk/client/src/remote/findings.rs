//! The leader's search for deadlocks, blocked threads and crash loops.

use std::net::SocketAddr;

use libprocess::{Node, http::Request, waits::Explanation};
use serde::{Deserialize, Serialize};

use super::RELAYED_ANSWER_MAX;

/// The nodes that are named as unreachable.
const MAX_NAMED: usize = 5;

#[derive(Default, Deserialize, Serialize)]
pub struct ActorFindings {
    pub findings: Vec<Explanation>,
    /// Those of schedulers and of tasks' nodes, as rows of `mesos status`.
    #[serde(default, skip_serializing)]
    pub conditions: Vec<serde_json::Value>,
    unreachable: Vec<Unreachable>,
    nodes_left_out: usize,
}

#[derive(Deserialize, Serialize)]
struct Unreachable {
    node: String,
    error: String,
}

impl ActorFindings {
    /// Returns `None` if the master does not lead, or does not reply.
    pub async fn read(node: &Node, leader: SocketAddr) -> Option<ActorFindings> {
        let response = node.fetch(leader, Request::get("/master/stuck-actors?limit=1000"), RELAYED_ANSWER_MAX).await.ok()?;
        serde_json::from_slice(&response.body).ok()
    }

    /// What the search does not cover.
    pub fn gaps(&self) -> Vec<String> {
        let named = self.unreachable.iter().take(MAX_NAMED);
        let mut gaps =
            Vec::from_iter(named.map(|gap| format!("the actors of {} were not checked: {}", gap.node, gap.error)));
        let others = self.nodes_left_out + self.unreachable.len() - gaps.len();
        if others > 0 {
            gaps.push(format!("the actors of {others} more nodes were not checked"));
        }
        gaps
    }
}
