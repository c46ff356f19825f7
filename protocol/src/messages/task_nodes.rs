//! Messages about the actor nodes that run in tasks and custom executors.
//!
//! ```text
//!   node ──ToAgent──▶ agent ──ToMaster::Relayed──▶ leader ◀──ToMaster::Lookup── client
//! ```
//!
//! A node always has one [`Sync`] waiting at the leader, and repeats it after any failure. Each one describes the node in full,
//! so neither the agent nor the masters store anything.

pub mod keyed;
pub mod load;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    time::Duration,
};

use libprocess_wire::{AskError, Reply, Wire};
use serde::{Deserialize, Serialize};

use crate::{
    ids::{AgentId, ContainerId, ExecutorId, FrameworkId},
    labels::group,
};

/// The receiving actor on agents and on the leader.
pub const ACTOR: &str = "task-nodes";

/// The variable with the credential that authenticates a container's nodes to their agent.
pub const CREDENTIAL_VARIABLE: &str = "MESOS_NODE_CREDENTIAL";

/// The variable that tells the nodes of one container apart. It extends their stable names, and selects their journals.
pub const NAME_VARIABLE: &str = "MESOS_NODE_NAME";

/// A node creates this file in its sandbox once it is [`Stage::Ready`], and then keeps its modification time current.
pub const READY_FILE: &str = ".actors-ready";

/// The leader's route: the list of nodes, and `/<id>/<path>` for an endpoint of one node.
pub const MASTER_ROUTE: &str = "/master/task-nodes";

/// The agent's route through which the leader reaches an endpoint of a node: `/<id>/<path>`.
pub const AGENT_ROUTE: &str = "/task-nodes";

/// The leader's route for calls with JSON: `/<stable name>/<path>`.
pub const MASTER_CALL_ROUTE: &str = "/master/call";

/// Like [`AGENT_ROUTE`], for a call. An agent of 0.4.0 would pass it on there without its body and its idempotency key.
pub const AGENT_CALL_ROUTE: &str = "/task-calls";

/// The variable with the port on which a node takes calls with JSON. A service has it if it names a port `call`.
pub const CALL_PORT_VARIABLE: &str = "PORT_CALL";

/// The leader replies to a [`Sync`] after about this time, even if nothing has changed.
pub const POLL_INTERVAL: Duration = Duration::from_secs(20);

/// The number of nodes that a container may have for each of its tasks. The agent enforces it.
pub const MAX_NODES_PER_TASK: usize = 64;

/// The number of nodes that a container may have, whatever its tasks. The master enforces it.
pub const MAX_NODES_PER_EXECUTOR: usize = 2048;

/// The most bytes in a name that is looked up.
pub const MAX_NAME_BYTES: usize = 512;

/// An entry of [`Roster::reaches`] that is no group. It says that the leader lists the nodes of related groups, as
/// [`Member::RELATED`]. Older leaders do not.
pub const LISTS_RELATED: &str = "lists-related";

/// A request from a node.
#[derive(Debug, Serialize, Deserialize)]
pub struct ToAgent {
    /// The agent checks it against the sender's certificate.
    pub container_id: ContainerId,
    /// The node's public key.
    pub key: [u8; 32],
    /// For the leader.
    pub request: Request,
    /// The leader's response.
    pub reply: Reply<Result<Response, Refusal>>,
}

impl Wire for ToAgent {
    const NAME: &'static str = "mesos.task_nodes.to_agent";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// A message to the leader.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToMaster {
    /// From an agent.
    Relayed {
        /// The node, as the agent has authenticated it.
        caller: Caller,
        /// The node's request.
        request: Request,
        /// For the node.
        reply: Reply<Result<Response, Refusal>>,
    },
    /// From an agent: the node with this id has ended. If this is lost, the node is removed when its task ends.
    Ended(String),
    /// From a client outside the cluster: [`Request::Lookup`] with the client's own rights.
    Lookup(String, Reply<Result<Response, Refusal>>),
}

impl Wire for ToMaster {
    const NAME: &'static str = "mesos.task_nodes.to_master";
    const VERSION: u16 = 1;

    precompiled_codec!();
}

/// The executor in whose container a node runs. A command executor has its task's id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the types of the fields say what they are")]
pub struct Origin {
    pub agent_id: AgentId,
    pub framework_id: FrameworkId,
    pub executor_id: ExecutorId,
}

/// The holder in a certificate. No id has a slash.
impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.agent_id, self.framework_id, self.executor_id)
    }
}

/// A node that has sent a request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Caller {
    /// Where it runs.
    pub origin: Origin,
    /// Its public key.
    pub key: [u8; 32],
    /// The source of its datagrams.
    pub address: SocketAddr,
}

/// What a node asks of the leader.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Returns a [`Response::Roster`] once the group differs from what the node knows.
    Sync(Sync),
    /// Returns the [`Response::Found`] for a stable name.
    Lookup(String),
    /// Returns a [`Response::Token`], for a task that runs a framework.
    Token,
    /// Returns a [`Response::Caller`] if this call token, which may be empty, admits its bearer to the node.
    CheckCallToken(Token),
    /// Returns a [`Response::Parent`] if this user token has the signature of a call token that admits its bearer to the node.
    CheckUserToken(Token),
}

/// Registers a node, and watches its group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Sync {
    /// Grows with each request, since a late one must not undo a newer one.
    pub sequence: u64,
    /// How far the node is.
    pub stage: Stage,
    /// Where it gossips. That is its own address, unless the task runs a daemon on a second node.
    pub gossip: SocketAddr,
    /// Of the last roster.
    pub known: Option<Version>,
    /// Asks for a certificate, and for an immediate reply.
    pub wants_certificate: bool,
    /// The value of [`NAME_VARIABLE`].
    pub name: Option<String>,
}

/// The life cycle of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// Its peers cannot reach it yet.
    Enrolling,
    /// It is starting its actors.
    Starting,
    /// Stable names resolve to it.
    Ready,
    /// It is about to stop.
    Leaving,
}

/// A state of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Random. It changes with the leader and with the [`Settings`].
    pub epoch: u64,
    /// The number of changes of members.
    pub changes: u64,
}

/// The leader's reply.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Response {
    /// The node's group.
    Roster(Box<Roster>),
    /// The ready nodes that have a name.
    Found {
        /// As in their certificates.
        group: String,
        /// It may be empty.
        nodes: Vec<SocketAddr>,
    },
    /// How a framework in a task joins the cluster.
    Token {
        /// All masters.
        masters: Vec<String>,
        /// The ids of the cluster keys. There are none without peer authentication.
        key_ids: Vec<String>,
        /// A short-lived join token, or why the task gets none.
        token: Result<Token, String>,
    },
    /// The bearer of a call token.
    Caller {
        /// Empty in a cluster without users.
        principal: String,
        /// When the token expires, since the Unix epoch.
        expires: Duration,
    },
    /// The call token from which a user token is derived.
    Parent {
        /// Empty in a cluster without users.
        principal: String,
        /// When the call token expires, since the Unix epoch.
        expires: Duration,
        /// Verifies all user tokens of this parent. `None` without peer authentication, where no signature is checked.
        key: Option<VerificationKey>,
    },
}

/// The SHA-256 of a call token's text, which mailbox listings must not show.
#[derive(PartialEq, Serialize, Deserialize)]
pub struct VerificationKey(pub [u8; 32]);

impl fmt::Debug for VerificationKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("VerificationKey(hidden)")
    }
}

/// The text of a token, which mailbox listings must not show.
#[derive(PartialEq, Serialize, Deserialize)]
pub struct Token(pub String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(hidden)")
    }
}

/// Why a request has failed. It may succeed later.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    /// The leader cannot be asked, or is busy.
    #[error("{0}")]
    Unavailable(String),
    /// The leader has decided against it.
    #[error("{0}")]
    Denied(String),
}

impl Refusal {
    /// A request to the leader has failed.
    pub fn no_reply(error: AskError) -> Refusal {
        Refusal::Unavailable(match error {
            AskError::NoSuchActor => "the master is not leading".to_owned(),
            error => format!("the leading master did not reply: {error}"),
        })
    }

    /// The container has reached a limit on its nodes.
    pub fn too_many_nodes() -> Refusal {
        Refusal::Denied(format!(
            "a task may have at most {MAX_NODES_PER_TASK} nodes, and an executor {MAX_NODES_PER_EXECUTOR}; start one, and share it"
        ))
    }
}

/// A group, or its changes.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Roster {
    /// For the next [`Sync`].
    pub version: Version,
    /// The leader's time since the Unix epoch.
    pub as_of: Duration,
    /// Present if `members` lists all nodes, and not only those that have changed.
    pub settings: Option<Settings>,
    /// By node id. `None` for a node that has ended.
    pub members: BTreeMap<String, Option<Member>>,
    /// The other groups that this node may talk to.
    pub reaches: Vec<String>,
    /// The node of the framework's scheduler.
    pub scheduler: Option<SocketAddr>,
    /// If one was asked for, and the cluster authenticates its nodes.
    pub certificate: Option<Vec<u8>>,
}

/// What all nodes of a group have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// As in their certificates.
    pub group: String,
    /// The users and frameworks that may connect. `None` for any, in a cluster without users and ACLs.
    pub principals: Option<BTreeSet<String>>,
    /// When these principals were last revoked, in milliseconds since the Unix epoch.
    pub revoked: BTreeMap<String, u64>,
    /// The ids of the cluster keys. A change calls for a new certificate.
    pub key_ids: Vec<String>,
    /// False while a new leader may not have heard of every node.
    pub is_complete: bool,
}

/// A node of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Where it gossips.
    pub gossip: SocketAddr,
    /// How far it is.
    pub stage: Stage,
}

impl Member {
    /// Stands for a node of another group that the receiver may talk to. Older nodes take it for a member that cannot be
    /// reached yet, so they do not gossip with it.
    #[doc(hidden)]
    pub const RELATED: Member =
        Member { gossip: SocketAddr::new(IpAddr::V4(Ipv4Addr::UNSPECIFIED), 0), stage: Stage::Enrolling };
}

/// Turns any text into a value for [`NAME_VARIABLE`].
pub fn node_name(text: &str) -> String {
    let allowed = |character| if group::is_name_character(character) { character } else { '_' };
    text.chars().map(allowed).take(group::MAX_NAME_BYTES).collect()
}

/// Checks a value of [`NAME_VARIABLE`].
///
/// # Errors
/// It is too long, or has a character that names cannot have.
pub fn check_node_name(name: &str) -> Result<(), String> {
    if node_name(name) == name {
        return Ok(());
    }
    Err(format!("{NAME_VARIABLE} is invalid; use up to {} letters, digits and characters from -_.", group::MAX_NAME_BYTES))
}

/// Splits `[ROLE:]NODES/ACTOR` before the actor. A role and an actor's name may have slashes too.
pub fn split_name(name: &str) -> Option<(&str, &str)> {
    let after_role = name.find(':').and_then(|colon| Some(colon + name[colon..].find('/')?));
    let (nodes, actor) = name.split_at(after_role.or_else(|| name.find('/'))?);
    (!nodes.is_empty() && actor.len() > 1).then(|| (nodes, &actor[1..]))
}

/// Stands for a framework's scheduler among the groups that its tasks reach.
pub fn scheduler_group(framework_id: &FrameworkId) -> String {
    format!("scheduler:{}", libprocess_wire::address::escape(framework_id.as_str()))
}

#[cfg(test)]
mod tests {
    use proptest::{prelude::*, test_runner::RngSeed};

    use super::split_name;

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

        #[test]
        fn names_split_before_the_actor(nodes in "([a-z/]{1,9}:)?[a-z.é-]{1,9}", actor in "[a-zé/()]{1,9}(:[a-z])?") {
            let name = format!("{nodes}/{actor}");
            prop_assert_eq!(split_name(&name), Some((nodes.as_str(), actor.as_str())));
        }

        #[test]
        fn splitting_loses_nothing(name in "[aé:/]{0,6}") {
            if let Some((nodes, actor)) = split_name(&name) {
                prop_assert!(!nodes.is_empty() && !actor.is_empty());
                prop_assert_eq!(&format!("{nodes}/{actor}"), &name);
            }
        }
    }
}
