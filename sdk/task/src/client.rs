//! Calls the actors of tasks by their stable names.

mod named;

use std::{collections::BTreeSet, fmt::Debug, net::SocketAddr, sync::Arc, time::Duration};

use libprocess::{Role, http, identity::tasks::Candidate, prelude::*};
use mesos_detector::Detector;
use mesos_node::{
    identity::NodeIdentity,
    link::{self, JOIN_TIMEOUT, Link, Stage},
    until,
};
use mesos_protocol::messages::{
    schedulers::{self, Location},
    task_nodes::{ACTOR, Refusal, Request, Response, ToMaster, split_name},
};
use parking_lot::Mutex;

pub use self::named::Named;
use self::named::Target;

/// How long a client uses the addresses of a name before it asks again.
pub(crate) const CACHE_TIME: Duration = millis(500);

/// Longer than an election of the masters.
const FIRST_LOOKUP_TIMEOUT: Duration = secs(10);
/// Longer than the failover of a scheduler that has crashed.
const SCHEDULER_TIMEOUT: Duration = secs(20);
const RETRY_DELAY: Duration = millis(100);

/// Why a call has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No actor has received a message. The text gives the cause.
    #[error("{0}")]
    NotDelivered(String),
    /// The request was sent, and may have been handled.
    #[error("the request to {name} failed: {cause}")]
    #[non_exhaustive]
    Failed {
        /// The stable name.
        name: String,
        /// What went wrong.
        cause: AskError,
    },
}

/// Finds actors by names such as `ping.node/counter`. Cheap to clone.
#[derive(Clone)]
pub struct Client {
    node: Node,
    /// `None` on the node of a task, which asks through its agent.
    masters: Option<Arc<Masters>>,
}

struct Masters {
    detector: Detector,
    leader: Mutex<Option<SocketAddr>>,
    /// The groups that the leader has named, whose nodes this client accepts.
    groups: Mutex<BTreeSet<String>>,
    /// The principals of the schedulers that the leader has named.
    schedulers: Mutex<BTreeSet<String>>,
}

impl Client {
    /// Starts a node for a program that only calls actors.
    ///
    /// It selects the cluster and the login as the `mesos` command does, from `MESOS_MASTER`, `MESOS_CONTEXT` and
    /// `mesos login`. In a task that has a group, it uses the task's identity.
    ///
    /// # Errors
    /// The login has ended, or no master answers.
    pub async fn connect() -> Result<Client, Error> {
        let failed = |exit: Exit| Error::NotDelivered(exit.to_string());
        if let Some((node, link)) = link::start_node(Node::builder().threads(1), Stage::Enrolling).await.map_err(failed)? {
            link.confirmed(JOIN_TIMEOUT).await.map_err(failed)?;
            return Ok(Client::of(&node));
        }
        let refused = |error: mesos_node::identity::Error| Error::NotDelivered(error.to_string());
        let mut identity = NodeIdentity::from_environment().map_err(refused)?;
        identity.insecure = std::env::var("MESOS_INSECURE").is_ok_and(|value| matches!(value.as_str(), "true" | "1"));
        let masters = identity.select(std::env::var("MESOS_MASTER").ok().as_deref()).map_err(refused)?;
        let masters = masters.as_deref().unwrap_or("127.0.0.1:5050");
        let node = identity.start(Node::builder().minimal(), masters, None, 0).await.map_err(refused)?;
        Client::through_masters(&node, masters)
    }

    /// A client on the program's own [`node`](crate::node). If the program runs alone, every name selects that node.
    pub fn of(node: &Node) -> Client {
        Client { node: node.clone(), masters: None }
    }

    /// A client on a node that the masters accept, and that has no other purpose.
    #[doc(hidden)]
    pub fn through_masters(node: &Node, masters: &str) -> Result<Client, Error> {
        let detector = Detector::new(masters).map_err(|error| Error::NotDelivered(error.to_string()))?;
        let masters =
            Arc::new(Masters { detector, leader: Mutex::default(), groups: Mutex::default(), schedulers: Mutex::default() });
        let known = masters.clone();
        node.trust_tasks();
        // Another team's task or client could take the port of a copy that has ended.
        node.filter_peers(move |candidate| match candidate {
            Candidate::Task { claims, .. } if known.groups.lock().contains(&claims.group) => Ok(()),
            Candidate::Enrolled { role: Role::Framework, principal, .. } if known.schedulers.lock().contains(principal) => {
                Ok(())
            }
            _ => Err("it is not a node of a group that this client has looked up".to_owned()),
        });
        Ok(Client { node: node.clone(), masters: Some(masters) })
    }

    /// The client's node, for actors that receive messages from the copies.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The actor `NODES/ACTOR`, where `NODES` is a stack, `STACK.SERVICE` or `STACK.SERVICE-INDEX`.
    ///
    /// # Errors
    /// No node that this client may reach has the name, or no master answers.
    pub async fn actor<M: Wire + Debug>(&self, name: &str) -> Result<Named<M>, Error> {
        let Some((nodes, actor)) = split_name(name) else {
            return Err(Error::NotDelivered(format!("{name:?} is not a stable name; write it like ping.node/counter")));
        };
        let addresses = self.first_lookup(FIRST_LOOKUP_TIMEOUT, || self.look_up(nodes, FIRST_LOOKUP_TIMEOUT / 2)).await?;
        Ok(Named::new(self.clone(), Target::Tasks(nodes.into()), actor, addresses))
    }

    /// The leading scheduler of the framework `name`, which must serve `M` with `mesos_framework::Handle::serve`. Requests have
    /// the rights of this client's login, and follow a failover.
    ///
    /// # Errors
    /// No framework that this client may reach has the name, or the client has a task's identity.
    pub async fn scheduler<M: Wire + Debug>(&self, name: &str) -> Result<Named<M>, Error> {
        let Location { actor, address, .. } =
            self.first_lookup(SCHEDULER_TIMEOUT, || self.locate_scheduler(name, FIRST_LOOKUP_TIMEOUT / 2)).await?;
        Ok(Named::new(self.clone(), Target::Scheduler(name.into()), &actor, vec![address]))
    }

    async fn first_lookup<T, F>(&self, timeout: Duration, look_up: impl Fn() -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Refusal>>,
    {
        let deadline = self.now() + timeout;
        loop {
            match look_up().await {
                Ok(found) => return Ok(found),
                Err(Refusal::Unavailable(_)) if self.now() < deadline => self.node.sleep(RETRY_DELAY).await,
                Err(refusal) => return Err(Error::NotDelivered(refusal.to_string())),
            }
        }
    }

    fn now(&self) -> Duration {
        self.node.clock().now()
    }

    async fn locate_scheduler(&self, name: &str, timeout: Duration) -> Result<Location, Refusal> {
        let Some(masters) = &self.masters else {
            return Err(Refusal::Denied(
                "a task's identity reaches only its own framework's scheduler; connect with a login or a join token"
                    .to_owned(),
            ));
        };
        let location = masters.locate(&self.node, name, timeout).await?;
        masters.schedulers.lock().extend(location.principal.clone());
        Ok(location)
    }

    async fn look_up(&self, name: &str, timeout: Duration) -> Result<Vec<SocketAddr>, Refusal> {
        let response = match (&self.masters, Link::of(&self.node)) {
            (Some(masters), _) => masters.ask(&self.node, name, timeout).await?,
            (None, Some(link)) => link.ask(Request::Lookup(name.to_owned()), timeout).await?,
            (None, None) => return Ok(vec![self.node.address()]),
        };
        let Response::Found { group, nodes } = response else {
            return Err(Refusal::no_reply(AskError::NotUnderstood));
        };
        if let Some(masters) = &self.masters {
            masters.groups.lock().insert(group);
        }
        Ok(nodes)
    }
}

impl Masters {
    async fn find_leader(&self, node: &Node, timeout: Duration) -> Result<SocketAddr, Refusal> {
        if let Some(leader) = *self.leader.lock() {
            return Ok(leader);
        }
        let found = until(node.sleep(timeout), self.detector.find(node)).await;
        let found = found.ok_or_else(|| Refusal::no_reply(AskError::TimedOut))?;
        found.map_err(|error| Refusal::Unavailable(error.to_string()))
    }

    async fn locate(&self, node: &Node, name: &str, timeout: Duration) -> Result<Location, Refusal> {
        let leader = self.find_leader(node, timeout).await?;
        let mut request = http::Request::get(schedulers::ROUTE);
        request.query.insert("name".to_owned(), name.to_owned());
        let response = node.fetch(leader, request, timeout).await;
        *self.leader.lock() = response.as_ref().is_ok_and(|response| response.is_success()).then_some(leader);
        let response = response.map_err(Refusal::no_reply)?;
        let text = String::from_utf8_lossy(&response.body).trim().to_owned();
        match response.status {
            200 => serde_json::from_str(&text).map_err(|_| Refusal::no_reply(AskError::NotUnderstood)),
            400..500 => Err(Refusal::Denied(text)),
            _ => Err(Refusal::Unavailable(text)),
        }
    }

    async fn ask(&self, node: &Node, name: &str, timeout: Duration) -> Result<Response, Refusal> {
        let leader = self.find_leader(node, timeout).await?;
        let server = node.pid(&Address::new(ACTOR, leader));
        let response = server.ask(|reply| ToMaster::Lookup(name.to_owned(), reply), timeout).await;
        *self.leader.lock() = response.is_ok().then_some(leader);
        response.map_err(Refusal::no_reply)?
    }
}
