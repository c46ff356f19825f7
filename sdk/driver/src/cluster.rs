//! The `cluster` actor holds a node's cluster configuration and the state that survives a framework's crash.
//!
//! Receives `Join` when a driver is created, and `Subscribed` and `Left` from drivers. Replies to `Join` with the masters,
//! the operator's flags, and the id of the framework's previous incarnation.

use std::{sync::Arc, time::Duration};

use libprocess::{
    Actor, Context, Exit, Name, Node, Reply,
    collections::LookupMap,
    http::{Request, Response},
    time::secs,
};
use mesos_access::security::Security;
use mesos_detector::Detector;
use mesos_protocol::ids::{ClusterId, FrameworkId};
use nix::unistd;
use serde::de::DeserializeOwned;

use crate::flags::Flags;

/// The actor's name on its node.
pub(crate) const NAME: &str = "cluster";

#[derive(Debug)]
pub(crate) enum Message {
    /// A new incarnation of the named framework is starting.
    Join { framework: Name, reply: Reply<Membership> },
    /// The framework subscribed with this id, which its next incarnation reuses.
    Subscribed { framework: Name, as_who: Identity },
    /// The framework was torn down.
    Left { framework: Name },
    /// Asks for the detector that all clients on this node share.
    Detector(Reply<Detector>),
}

/// What a driver needs to know before it begins.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    pub(crate) flags: Arc<Flags>,
    pub(crate) detector: Detector,
    /// The identity of the framework's previous incarnation.
    pub(crate) known: Option<Identity>,
}

/// Identifies a framework and its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) framework_id: FrameworkId,
    pub(crate) cluster_id: ClusterId,
}

/// Configures the node's cluster. Call it once, before a framework on the node subscribes.
///
/// From then on, the node's endpoints obey the cluster's [access policy](crate::access).
///
/// # Errors
/// The master list is malformed, none of its hosts resolves, or the node has already joined.
pub async fn join(node: &Node, mut flags: Flags) -> Result<(), Exit> {
    let detector = Detector::new(&flags.master)?;
    // Reports a mistyped host name at start, instead of retrying it forever.
    detector.route()?;
    flags.user = flags.user.or_else(current_user);
    node.spawn::<Cluster>(NAME, (Arc::new(flags), detector.clone())).await?;
    // A node without a cluster key is in the simulator, or has no authenticated callers.
    if !node.cluster_key_ids().is_empty() {
        node.set_gate(Security::for_client());
    }
    Security::of(node).wait_for_policy();
    mesos_access::follower::start(node, detector, None).await?;
    Ok(())
}

/// The user that runs this program, which is the default of [`Flags::user`].
pub fn current_user() -> Option<String> {
    unistd::User::from_uid(unistd::geteuid()).ok().flatten().map(|user| user.name)
}

/// Reads one of the leading master's endpoints for frameworks.
pub async fn read_master<T: DeserializeOwned>(node: &Node, path: &str, timeout: Duration) -> Result<T, Exit> {
    let read = read_master_if_served(node, path, timeout).await?;
    read.ok_or_else(|| not_served(path))
}

fn not_served(path: &str) -> Exit {
    Exit::failed(format!("the master does not serve {path} to this node; check its release and the grant `framework`"))
}

/// Like [`read_master`], with `None` from a master that lacks the endpoint. A refusal is an error.
pub async fn read_master_if_served<T: DeserializeOwned>(
    node: &Node,
    path: &str,
    timeout: Duration,
) -> Result<Option<T>, Exit> {
    let response = call_master(node, Request::get(path), timeout).await?;
    if response.status == 404 {
        return Ok(None);
    }
    if response.status == 403 {
        return Err(not_served(path));
    }
    if !response.is_success() {
        return Err(Exit::failed(format!("the master responded with status {}", response.status)));
    }
    Ok(Some(serde_json::from_slice(&response.body)?))
}

/// Sends a request to the leading master.
pub async fn call_master(node: &Node, request: Request, timeout: Duration) -> Result<Response, Exit> {
    let cluster = node.find(NAME).ok_or_else(|| Exit::failed("this node has not joined a cluster"))?;
    let detector = cluster.ask(Message::Detector, secs(1)).await?;
    let master = detector.find(node).await?;
    Ok(node.fetch(master, request, timeout).await?)
}

/// Keeps the identities of this node's frameworks.
pub(crate) struct Cluster {
    flags: Arc<Flags>,
    detector: Detector,
    known: LookupMap<Name, Identity>,
}

impl Actor for Cluster {
    type Args = (Arc<Flags>, Detector);
    type Message = Message;

    async fn start((flags, detector): Self::Args, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Cluster { flags, detector, known: LookupMap::new() })
    }

    async fn handle(&mut self, message: Message, _ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Join { framework, reply } => {
                let known = self.known.get(&framework).cloned();
                reply.send(Membership { flags: self.flags.clone(), detector: self.detector.clone(), known });
            }
            Message::Subscribed { framework, as_who } => drop(self.known.insert(framework, as_who)),
            Message::Detector(reply) => reply.send(self.detector.clone()),
            Message::Left { framework } => drop(self.known.remove(&framework)),
        }
        Ok(())
    }
}
