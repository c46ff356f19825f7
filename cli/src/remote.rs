//! A cluster elsewhere, as a person who looks and steers sees it: endpoints asked over QUIC in the operator role.

use std::{
    collections::BTreeSet,
    future::{Future, poll_fn},
    net::SocketAddr,
    task::Poll,
    time::Duration,
};

use clap::Args;
use libprocess::{
    AskError, Node,
    http::{Reader, Request, Response},
    time::{millis, secs},
};
use serde_json::Value;

use crate::{
    commands::{list, list_of},
    failure::Failure,
    node_flags::KeyFlags,
};

/// A node that has not answered after this time is not reached.
pub(crate) const ANSWER_MAX: Duration = millis(4000);

/// How long a look at all nodes waits for the master's list of agents.
const AGENTS_WITHIN: Duration = millis(1000);

/// Tasks in one answer of a master, which has to stay below the largest message.
const TASKS_AT_ONCE: usize = 200;

/// Which cluster is meant.
#[derive(Args, Clone, Debug)]
pub(crate) struct RemoteFlags {
    /// The master: host or host:port.
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT", default_value = "127.0.0.1:5050")]
    pub(crate) master: String,
    #[command(flatten)]
    pub(crate) key: KeyFlags,
    /// In place of the master a node was named, which may belong to no cluster.
    #[arg(skip)]
    pub(crate) is_node: bool,
}

impl RemoteFlags {
    /// The same, but for a node that was named.
    pub(crate) fn of_node(self, node: &str) -> RemoteFlags {
        RemoteFlags { master: node.to_owned(), is_node: true, ..self }
    }

    /// The same, but for the node of an actor whose whole address was typed.
    pub(crate) fn of_actor(self, actor: &str) -> RemoteFlags {
        match actor.rsplit_once('@') {
            // Printed addresses name a life behind that.
            Some((_, node)) => self.of_node(node.split('#').next().unwrap_or_default()),
            None => self,
        }
    }

    /// Reaches the cluster.
    ///
    /// # Errors
    /// No such host, no key, or no master that answers within 4 s.
    pub(crate) async fn connect(&self) -> Result<Remote, Failure> {
        let master = node_at(&self.master)?;
        let node = self.key.operator(master).await?;
        let remote = Remote { node, master, key: self.key.clone(), is_node: self.is_node };
        remote.get(remote.master, "/health").await?;
        Ok(remote)
    }
}

/// Where a node listens that somebody named as host:port.
pub(crate) fn node_at(text: &str) -> Result<SocketAddr, Failure> {
    let found = mesos_driver::masters(text).map_err(Failure::new)?;
    found.first().copied().ok_or_else(|| Failure::new("no node is named"))
}

/// A cluster that was reached. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Remote {
    pub(crate) node: Node,
    /// The master, or the one node that was named.
    pub(crate) master: SocketAddr,
    key: KeyFlags,
    /// One node was named in place of a master.
    pub(crate) is_node: bool,
}

impl Remote {
    /// What a node answers to a `GET`.
    pub(crate) async fn get(&self, at: SocketAddr, path: &str) -> Result<Response, Failure> {
        let answer = self.node.fetch(at, Request::get(path), ANSWER_MAX).await;
        self.checked(at, path, answer)
    }

    /// What a node answers to a `GET`, as JSON.
    pub(crate) async fn json(&self, at: SocketAddr, path: &str) -> Result<Value, Failure> {
        parsed(at, path, &self.get(at, path).await?)
    }

    /// What a node answers to a request, as JSON.
    pub(crate) async fn ask(&self, at: SocketAddr, request: Request) -> Result<Value, Failure> {
        let path = request.path.clone();
        let answer = self.node.fetch(at, request, ANSWER_MAX).await;
        parsed(at, &path, &self.checked(at, &path, answer)?)
    }

    /// What a node answers piece by piece.
    pub(crate) async fn stream(&self, at: SocketAddr, request: Request) -> Result<Reader, Failure> {
        let path = request.path.clone();
        let answer = self.node.fetch_stream(at, request, ANSWER_MAX).await;
        let stream = self.checked(at, &path, answer)?.stream;
        stream.ok_or_else(|| Failure::new(format!("{at}{path} answers at once; is it a node of this release?")))
    }

    /// What the master answers to a `POST` of JSON.
    pub(crate) async fn post(&self, path: &str, body: &Value) -> Result<Value, Failure> {
        let answer = self.node.fetch(self.master, Request::post(path, body), ANSWER_MAX).await;
        parsed(self.master, path, &self.checked(self.master, path, answer)?)
    }

    /// All tasks that the master knows, in as many questions as it takes; `query` narrows them.
    pub(crate) async fn tasks(&self, query: &[(&str, &str)]) -> Result<Vec<Value>, Failure> {
        let narrowed: String = query.iter().map(|(key, value)| format!("&{key}={}", escaped(value))).collect();
        let mut tasks = Vec::new();
        loop {
            let path = format!("/master/tasks?order=asc&limit={TASKS_AT_ONCE}&offset={}{narrowed}", tasks.len());
            let mut page = self.json(self.master, &path).await?;
            let Some(some) = page["tasks"].as_array_mut() else { return Ok(tasks) };
            let last = some.len() < TASKS_AT_ONCE;
            tasks.append(some);
            if last {
                return Ok(tasks);
            }
        }
    }

    /// The nodes in question: the one that was named and the members of its cluster; or the master with them, its agents,
    /// and whom else it is connected to, as frameworks.
    pub(crate) async fn nodes(&self) -> Result<Vec<SocketAddr>, Failure> {
        let lists: &[&str] = match self.is_node {
            true => &["/inspect/cluster"],
            false => &["/inspect/connections", "/inspect/cluster"],
        };
        let answers = all(lists.iter().map(|path| self.json(self.master, path))).await;
        let answers = answers.into_iter().collect::<Result<Vec<Value>, Failure>>()?;
        let mut seen = BTreeSet::from([self.master, self.node.address()]);
        let agents = if self.is_node { None } else { self.agents().await };
        let others = agents.iter().chain(&answers).flat_map(nodes_in).filter(|node| seen.insert(*node));
        Ok(std::iter::once(self.master).chain(others).collect())
    }

    /// The master's list of agents; none if that actor is stuck, which is just when one looks. Those that are connected are
    /// found without it.
    async fn agents(&self) -> Option<Value> {
        let answer = self.node.fetch(self.master, Request::get("/master/slaves"), AGENTS_WITHIN).await.ok()?;
        serde_json::from_slice(&answer.body).ok()
    }

    fn checked(&self, at: SocketAddr, path: &str, answer: Result<Response, AskError>) -> Result<Response, Failure> {
        match answer {
            Ok(response) if response.is_success() => Ok(response),
            Ok(response) => {
                let why = String::from_utf8_lossy(&response.body).trim().to_owned();
                Err(Failure::new(if why.is_empty() { format!("{at}{path} answered {}", response.status) } else { why }))
            }
            Err(error) if at == self.master && !self.is_node => {
                let absent = "is a master there (mesos master), and is --master right?";
                Err(unreached(at, &error, &self.key, absent))
            }
            Err(error) => {
                Err(unreached(at, &error, &self.key, "is a node there? `mesos agents` lists those of the cluster"))
            }
        }
    }

    /// Ends the node of this command.
    pub(crate) async fn close(self) {
        self.node.shut_down(secs(1)).await;
    }
}

/// The other nodes that a node names: a master its agents, a member those of its cluster that are there, anybody whom it is
/// connected to. Who only looks is none to look at, and an executor speaks with its agent alone.
fn nodes_in(answer: &Value) -> Vec<SocketAddr> {
    let is_one_of = |value: &Value, words: [&str; 2]| value.as_str().is_some_and(|word| words.contains(&word));
    let agents = list(answer, "slaves").map(|agent| &agent["agent_address"]);
    let members = list(answer, "members").filter(|member| !is_one_of(&member["state"], ["Down", "Left"]));
    let members = members.map(|member| &member["node"]).filter(|node| **node != answer["node"]);
    let peers = list_of(answer).filter(|peer| peer["linked"] == true);
    let peers = peers.filter(|peer| !is_one_of(&peer["role"], ["Operator", "Executor"])).map(|peer| &peer["peer"]);
    agents.chain(members).chain(peers).filter_map(|address| address.as_str()?.parse().ok()).collect()
}

/// What all these futures give, in their order; they run at once.
pub(crate) async fn all<T>(futures: impl IntoIterator<Item = impl Future<Output = T>>) -> Vec<T> {
    let mut running: Vec<_> = futures.into_iter().map(|future| (Box::pin(future), None)).collect();
    poll_fn(|cx| {
        let mut waits = false;
        for (future, value) in running.iter_mut().filter(|(_, value)| value.is_none()) {
            match future.as_mut().poll(cx) {
                Poll::Ready(ready) => *value = Some(ready),
                Poll::Pending => waits = true,
            }
        }
        if waits { Poll::Pending } else { Poll::Ready(()) }
    })
    .await;
    running.into_iter().filter_map(|(_, value)| value).collect()
}

/// A value as it may stand in a query.
pub(crate) fn escaped(value: &str) -> String {
    libprocess::wire::address::escape(value).to_string()
}

/// Why a node was not reached, and what to do; `absent` is for one that may not be there.
pub(crate) fn unreached(at: SocketAddr, error: &AskError, key: &KeyFlags, absent: &str) -> Failure {
    match error {
        AskError::Refused => {
            let why = format!("the node at {at} is there and does not admit this program");
            Failure::new(format!("{why}: {}", key.advice()))
        }
        error => Failure::new(format!("nothing answers at {at}: {error}; {absent}")),
    }
}

fn parsed(at: SocketAddr, path: &str, response: &Response) -> Result<Value, Failure> {
    serde_json::from_slice(&response.body)
        .map_err(|error| Failure::new(format!("{at}{path} did not answer in JSON: {error}; is it a node of this release?")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn named(answer: &Value) -> Vec<String> {
        nodes_in(answer).iter().map(SocketAddr::to_string).collect()
    }

    #[test]
    fn agents_members_that_are_there_and_frameworks_are_nodes_to_look_at() {
        let agents = json!({ "slaves": [{ "id": "c-S0", "agent_address": "10.0.0.7:5051" }] });
        assert_eq!(named(&agents), ["10.0.0.7:5051"]);
        let member = |node: &str, state: &str| json!({ "node": node, "role": "Anyone", "state": state });
        let members = [("10.0.0.1:1", "Alive"), ("10.0.0.2:1", "Alive"), ("10.0.0.3:1", "Suspect"), ("10.0.0.4:1", "Down")];
        let members = members.map(|(node, state)| member(node, state));
        let cluster = json!({ "node": "10.0.0.1:1", "members": members, "names": [], "groups": [] });
        assert_eq!(named(&cluster), ["10.0.0.2:1", "10.0.0.3:1"], "neither itself nor those that are gone");
        let peer = |peer: &str, role: &str, linked: bool| json!({ "peer": peer, "role": role, "linked": linked });
        let connections = json!([
            peer("10.0.0.5:1", "Framework", true),
            peer("10.0.0.6:1", "Framework", false),
            peer("10.0.0.8:1", "Operator", true),
            peer("10.0.0.9:1", "Executor", true),
        ]);
        assert_eq!(named(&connections), ["10.0.0.5:1"]);
    }
}
