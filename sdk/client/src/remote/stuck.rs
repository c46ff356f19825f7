//! Finds the actors that are suspended or stuck, on a node and on those connected to it.

use std::{fmt, net::SocketAddr, time::Duration};

use libprocess::{Node, http::Request, time::secs, waits::Explanation};
use serde::Deserialize;

use super::Remote;
use crate::failure::Failure;

/// The node sorts these actors first.
const SURVEY: &str = "/inspect/all/top?sort=attention&order=desc&limit=20";

/// Longer than the node waits for its peers.
const SURVEY_TIMEOUT: Duration = secs(8);

#[derive(Clone, Copy, Debug, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
enum State {
    Suspended,
    Stuck,
    #[serde(other)]
    Working,
}

#[derive(Debug, Deserialize)]
pub struct StuckActor {
    pub id: String,
    state: State,
    /// An address, or `AGENT/EXECUTOR`.
    node: String,
    node_role: String,
    queue: u64,
}

#[derive(Deserialize)]
struct Page {
    rows: Vec<StuckActor>,
}

impl StuckActor {
    /// Returns `None` if the node at `at` does not reply, or does not let the caller inspect it.
    pub async fn find(node: &Node, at: SocketAddr) -> Option<Vec<StuckActor>> {
        let response = node.fetch(at, Request::get(SURVEY), SURVEY_TIMEOUT).await.ok()?;
        let mut actors = serde_json::from_slice::<Page>(&response.body).ok()?.rows;
        actors.retain(|actor| actor.state != State::Working);
        Some(actors)
    }

    pub fn is_suspended(&self) -> bool {
        self.state == State::Suspended
    }

    pub fn fix(&self) -> String {
        let (id, address) = (&self.id, self.address());
        match self.is_suspended() {
            true => format!("run `mesos actor resume '{id}@{address}'`"),
            false => format!("`mesos why actor '{id}@{address}'` finds the cause"),
        }
    }

    pub fn is_in(&self, explanation: &Explanation) -> bool {
        explanation.steps.iter().any(|step| step.actor == self.id && step.node.to_string() == self.address())
    }

    fn address(&self) -> &str {
        self.node.rsplit_once('/').map_or(&self.node, |(_, executor)| executor)
    }
}

impl fmt::Display for StuckActor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_suspended() { "is suspended" } else { "looks stuck" };
        let StuckActor { id, node_role, queue, .. } = self;
        write!(f, "the actor {id} of the {node_role} at {} {state} (queued messages: {queue})", self.address())
    }
}

impl Remote {
    /// Explains why a request to a running master timed out. Returns `None` if the master cannot be inspected either.
    pub(super) async fn explain_timeout(&self, at: SocketAddr, path: &str) -> Option<Failure> {
        if !self.node.connections().iter().any(|connection| connection.linked) {
            return None;
        }
        let mut actors = StuckActor::find(&self.node, at).await?;
        // The master may advertise another address than `at`, and it has no role with --insecure.
        actors.retain(|actor| actor.node == at.to_string() || actor.node_role == "master");
        let mut why = format!("the master at {at} is running, but did not answer {path} in time");
        if actors.is_empty() {
            why += "; `mesos top --sort oldest` shows which actor is behind";
        }
        for actor in actors {
            why += &format!("\n  {actor}; {}", actor.fix());
        }
        Some(Failure::new(why))
    }
}
