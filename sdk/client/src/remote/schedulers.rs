//! The leading schedulers of frameworks, by the frameworks' names.

use libprocess::http::Request;
use mesos_protocol::messages::schedulers::{Location, ROUTE};

use super::{ANSWER_MAX, Remote, decoded, escaped};
use crate::{failure::Failure, table::printable};

/// What the leader knows of a name.
pub enum Scheduler {
    Leading(Location),
    /// It may be failing over.
    Absent(Failure),
    Ambiguous(Failure),
    /// Also if the master does not answer.
    Unknown,
}

impl Remote {
    /// Asks once, so that a name which is no framework's costs little while the masters are in trouble.
    pub async fn scheduler_named(&self, name: &str) -> Scheduler {
        let leader = *self.leader();
        let request = Request::get(&format!("{ROUTE}?name={}", escaped(name)));
        let Ok(response) = self.node.fetch(leader, request, ANSWER_MAX).await else { return Scheduler::Unknown };
        let failure = || Failure::new(printable(String::from_utf8_lossy(&response.body).trim()));
        match response.status {
            200 => decoded(leader, ROUTE, &response).map_or(Scheduler::Unknown, Scheduler::Leading),
            409 => Scheduler::Ambiguous(failure()),
            503 => Scheduler::Absent(failure()),
            _ => Scheduler::Unknown,
        }
    }

    /// The leading scheduler's node, if the caller may inspect it.
    pub(super) async fn inspectable_scheduler(&self, name: &str) -> Option<std::net::SocketAddr> {
        let Scheduler::Leading(Location { address, actor, .. }) = self.scheduler_named(name).await else { return None };
        self.get(address, &format!("/inspect/mailbox/{}", escaped(&actor))).await.ok().map(|_| address)
    }
}
