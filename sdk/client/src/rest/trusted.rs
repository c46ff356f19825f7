//! All trusted frameworks, for a command that asks each of them.

use std::net::SocketAddr;

use libprocess::http::{Request, Response};
use mesos_protocol::messages::schedulers::Location;
use serde::Deserialize;

use super::locate::ROUTE;
use crate::{
    failure::Failure,
    remote::{ANSWER_MAX, Remote},
};

const FAR_RTT_SECONDS: f64 = 0.02;

/// The master's list.
#[derive(Default, Deserialize)]
pub struct Trusted {
    pub frameworks: Vec<Framework>,
    /// The names of those that may subscribe again.
    pub disconnected: Vec<String>,
    #[serde(default)]
    pub(super) disconnected_kinds: Vec<String>,
}

#[derive(Clone, Deserialize)]
pub struct Framework {
    pub id: String,
    pub name: String,
    /// Which program it is.
    pub kind: Option<String>,
    pub principal: Option<String>,
    pub address: SocketAddr,
    /// Where the leader serves it.
    path: Option<String>,
}

impl Trusted {
    pub async fn read(cluster: &Remote) -> Result<Trusted, Failure> {
        let Some(response) = cluster.get_optional(ROUTE).await? else { return Ok(Trusted::default()) };
        serde_json::from_slice(&response.body).map_err(|error| Failure::new(format!("cannot read {ROUTE}: {error}")))
    }
}

impl Framework {
    /// A framework that a user has named, and that need not be trusted.
    pub(crate) fn at(leader: Location, name: &str) -> Framework {
        let Location { id, address, actor, .. } = leader;
        Framework { id: id.to_string(), name: name.to_owned(), kind: Some(actor), principal: None, address, path: None }
    }

    /// Whether `word` is its id, its name or its kind.
    pub fn is_called(&self, word: &str) -> bool {
        self.id == word || self.name == word || self.kind.as_deref() == Some(word)
    }

    /// Far from the cluster, it reads through the leader, which saves the two round trips of a new connection.
    pub async fn get(&self, cluster: &Remote, path: &str) -> Result<Response, Failure> {
        let leader = *cluster.leader();
        let is_far = cluster.node.connections().iter().any(|one| one.peer == leader && one.rtt > Some(FAR_RTT_SECONDS));
        if is_far
            && !cluster.is_local()
            && let Some(prefix) = &self.path
            && let request = Request::get(&format!("{}{path}", prefix.trim_end_matches('/')))
            && let Ok(response) = cluster.node.fetch(leader, request, ANSWER_MAX).await
            && response.is_success()
        {
            return Ok(response);
        }
        self.send(cluster, Request::get(path)).await
    }

    /// Returns the response whatever its status.
    pub async fn send(&self, cluster: &Remote, request: Request) -> Result<Response, Failure> {
        let response = cluster.node.fetch(self.address, request, ANSWER_MAX).await;
        response.map_err(|error| Failure::new(format!("nothing answers at {}: {error}", self.address)))
    }
}
