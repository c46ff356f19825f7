//! Gossip-based cluster membership, which also replicates names and groups.
//!
//! ```text
//!   Node::join(seeds) ─▶ actor `members` ◀══ pings, updates, digests ═══▶ `members` of a few other nodes
//!                                    │ writes                                     (neighbours on a ring, about log2 of all)
//!                                    ▼
//!   members(), whereis(), group() ◀─ directory        watchers ◀─ changes, one by one
//! ```
//!
//! A node joins by contacting a seed, or by being contacted as one. It owns its actors' names and group entries, which
//! disappear with the actor or the node. Every node holds a replica, so lookups are local.
//!
//! With up to a few hundred nodes, a change spreads within 1 s, or within 30 s at 20 % message loss. A silent node is
//! marked down within 15 s. A healed partition converges within 30 s, and the older registration of a name, by wall clock,
//! wins. Names are not unique during a partition.
//!
//! ```
//! use libprocess::{testing::{seeds, simulate}, time::secs};
//!
//! simulate(seeds(3), async |sim| {
//!     let one = sim.node("10.0.0.1:5050").start().await;
//!     let two = sim.node("10.0.0.2:5050").start().await;
//!     one.join(libprocess::membership::Seed::NONE).unwrap();                       // the first node has no seeds
//!     two.join([one.address()]).unwrap();
//!     sim.clock().advance(secs(1)).await;
//!     assert_eq!(one.members(), two.members());
//!     assert_eq!(one.members().len(), 2);
//! });
//! ```

mod actor;
pub(crate) mod directory;
mod entry_log;
mod gossip;
mod seed;
mod view;
mod watches;

#[cfg(test)]
mod tests;

use std::{fmt, fmt::Debug, net::SocketAddr, sync::Arc, time::Duration};

use libprocess_wire::{Address, AskError, Name, NodeIncarnation, Pid, Reply};
use serde::{Deserialize, Serialize};

use self::actor::{Handover, Membership, NAME};
pub use self::seed::{BadSeed, Seed};
pub(crate) use self::{
    actor::{Message, Refused},
    gossip::Kind,
    watches::{Tell, Topic, Update},
};
use crate::{
    Actor, Context, Node, Role, Sender, SpawnError, Supervisor,
    node::{NodeCore, within},
};

/// Name of the `members` actor's supervisor.
const SUPERVISOR: &str = "membership";

/// Timeout for announcing a graceful leave.
const GOODBYE: Duration = Duration::from_secs(1);

/// A member's liveness.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum MemberState {
    /// The node is responding.
    Alive,
    /// The node is not responding, but its entries are still valid.
    Suspect,
    /// The node timed out. Its entries are removed until it returns.
    Down,
    /// The node left gracefully.
    Left,
}

impl MemberState {
    /// Whether the node's entries are valid.
    pub fn is_present(self) -> bool {
        matches!(self, MemberState::Alive | MemberState::Suspect)
    }
}

impl fmt::Display for MemberState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            MemberState::Alive => "alive",
            MemberState::Suspect => "suspect",
            MemberState::Down => "down",
            MemberState::Left => "left",
        })
    }
}

/// A node of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Member {
    /// Its advertised address.
    pub node: SocketAddr,
    /// Its current incarnation.
    pub life: NodeIncarnation,
    /// The role that it claims. Only a connection to it authenticates that role.
    pub role: Role,
    /// A member's liveness.
    pub state: MemberState,
}

/// An error from a membership, name or group operation.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ClusterError {
    /// Another actor holds the name.
    #[error("the name {name} is held by {by}")]
    Held {
        /// The name.
        name: Name,
        /// The current holder.
        by: Address,
    },
    /// A name or group must have 1 to 255 bytes.
    #[error("invalid cluster-wide name {0:?}: it must have 1 to 255 bytes")]
    BadName(Name),
    /// The actor is remote or has exited.
    #[error("the actor has exited or is not on this node")]
    NoSuchActor,
    /// This node has reached its limit of 65,536 entries.
    #[error("this node has reached its limit of names and group members")]
    Full,
    /// The node is shutting down, or another actor has the name `members`.
    #[error("cannot start cluster membership: {0}")]
    NotStarted(SpawnError),
}

pub(crate) fn checked(name: Name) -> Result<Name, ClusterError> {
    if name.is_empty() || name.len() > 255 { Err(ClusterError::BadName(name)) } else { Ok(name) }
}

impl NodeCore {
    /// The `members` actor, started on demand. After a failure it restarts with this node's entries and watchers.
    pub(crate) async fn speaker(self: &Arc<Self>) -> Result<Pid<Message>, ClusterError> {
        let node = Node::from_core(self.clone());
        if let Some(speaker) = node.find::<Message>(NAME) {
            return Ok(speaker);
        }
        let keeper = node
            .supervisor(SUPERVISOR)
            .on_runtime_thread()
            .with::<Membership>(NAME, Handover::default(), |child| child)
            .start()
            .await;
        let why = match keeper {
            Ok(_) => SpawnError::ShuttingDown,
            Err(why) => {
                // The actor is being started concurrently, or restarted. Its supervisor replies once that is done.
                if let Some(keeper) = Supervisor::find(&node, SUPERVISOR) {
                    let _started = keeper.list().await;
                }
                why
            }
        };
        node.find::<Message>(NAME).ok_or(ClusterError::NotStarted(why))
    }

    pub(crate) async fn enter(
        self: &Arc<Self>,
        kind: Kind,
        key: Name,
        actor: Pid,
        lost: Option<Tell>,
    ) -> Result<(), ClusterError> {
        let (key, ended) = (checked(key)?, ClusterError::NotStarted(SpawnError::ShuttingDown));
        let (reply, answer) = Reply::pair();
        let enter = Message::Enter { kind, key: key.clone(), actor: actor.pin(), lost, reply };
        self.speaker().await?.send(enter).await.map_err(|_| ended.clone())?;
        answer.await.map_err(|_| ended)?.map_err(|why| match why {
            Refused::Held(by) => ClusterError::Held { name: key, by },
            Refused::Gone => ClusterError::NoSuchActor,
            Refused::Full => ClusterError::Full,
        })
    }

    pub(crate) async fn withdraw(self: &Arc<Self>, kind: Kind, key: Name, actor: Pid) -> Result<(), ClusterError> {
        let gone = self.speaker().await?.send(Message::Withdraw { kind, key, actor: actor.pin() }).await;
        gone.map_err(|_| ClusterError::NotStarted(SpawnError::ShuttingDown))
    }

    /// Subscribes a local actor to a topic, and returns the watch id.
    pub(crate) async fn watch_topic<W: Debug + Send + 'static>(
        self: &Arc<Self>,
        topic: Topic,
        to: &Pid<W>,
        map: impl Fn(&Arc<NodeCore>, Update) -> Option<W> + Send + 'static,
    ) -> Result<u64, ClusterError> {
        if let Topic::Name(name) | Topic::Group(name) = &topic {
            checked(name.clone())?;
        }
        let (reply, answer) = Reply::pair();
        let watch = Message::Watch { topic, actor: to.pin().erase(), tell: self.teller(to, map), reply };
        let ended = ClusterError::NotStarted(SpawnError::ShuttingDown);
        self.speaker().await?.send(watch).await.map_err(|_| ended.clone())?;
        answer.await.map_err(|_| ended)?.ok_or(ClusterError::NoSuchActor)
    }

    /// Builds a callback that sends updates, converted by `map`, to an actor's current incarnation.
    pub(crate) fn teller<W: Debug + Send + 'static>(
        self: &Arc<Self>,
        to: &Pid<W>,
        map: impl Fn(&Arc<NodeCore>, Update) -> Option<W> + Send + 'static,
    ) -> Tell {
        let (core, to) = (self.me.clone(), to.pin());
        Box::new(move |update| {
            let core = core.upgrade().ok_or(AskError::NoSuchActor)?;
            match map(&core, update) {
                Some(message) => to.tell(message).map_err(|error| error.cause()),
                None => Ok(()),
            }
        })
    }
}

/// # Members, names and groups of a cluster
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// node.join(["shops.example.org:5050".parse::<libprocess::membership::Seed>()?])?;
/// for shop in node.group::<Order>("shops") {
///     shop.send(Order).await?;
/// }
/// # Ok(()) }
/// ```
impl Node {
    /// Joins a cluster through any of these addresses or host names. With [`Seed::NONE`], it waits to be contacted. Later calls
    /// add seeds.
    ///
    /// Each attempt resolves a name and tries all its addresses. Failed lookups are logged and retried.
    ///
    /// # Errors
    /// The node is shutting down.
    pub fn join(&self, seeds: impl IntoIterator<Item = impl Into<Seed>>) -> Result<(), ClusterError> {
        if self.core.is_down() {
            return Err(ClusterError::NotStarted(SpawnError::ShuttingDown));
        }
        let (node, seeds) = (self.clone(), seeds.into_iter().map(Into::into).collect());
        self.spawn_future(async move {
            if let Err(why) = node.join_now(seeds).await {
                tracing::error!(%why, "cannot join the cluster");
            }
        });
        Ok(())
    }

    /// Like [`Node::join`], but forgets the earlier seeds. Use it if seeds come and go, because a node
    /// retries an absent seed for ever.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn replace_seeds(&self, seeds: Vec<Seed>) -> Result<(), ClusterError> {
        let sent = self.core.speaker().await?.send(Message::ReplaceSeeds(seeds)).await;
        sent.map_err(|_| ClusterError::NotStarted(SpawnError::ShuttingDown))
    }

    /// Removes a member that is known to have ended, without waiting for its silence. A live one refutes this.
    #[doc(hidden)]
    pub async fn remove_member(&self, member: SocketAddr) -> Result<(), ClusterError> {
        let sent = self.core.speaker().await?.send(Message::Remove(member)).await;
        sent.map_err(|_| ClusterError::NotStarted(SpawnError::ShuttingDown))
    }

    /// Ignores the gossip of nodes that `admits` refuses. Otherwise every node that can connect, except an executor, may join
    /// the cluster and its groups. Members trust each other's gossip, so call this on every node, before it joins. Only the
    /// first call counts.
    pub fn restrict_cluster(&self, admits: impl Fn(&Sender) -> bool + Send + Sync + 'static) {
        self.core.directory.admits.get_or_init(|| Box::new(admits));
    }

    pub(crate) async fn join_now(&self, seeds: Vec<Seed>) -> Result<(), ClusterError> {
        let joined = self.core.speaker().await?.send(Message::Join(seeds)).await;
        joined.map_err(|_| ClusterError::NotStarted(SpawnError::ShuttingDown))
    }

    /// Leaves the cluster, which removes this node's entries from its peers. Shutdown does this automatically.
    pub async fn leave_cluster(&self) {
        let Some(speaker) = self.find::<Message>(NAME) else { return };
        let (reply, answer) = Reply::pair();
        if speaker.tell(Message::Leave(reply)).is_ok() {
            let _ = within(&self.core, GOODBYE, answer).await;
        }
    }

    /// The live members, including this node if it has joined, sorted by address.
    pub fn members(&self) -> Vec<Member> {
        self.core.directory.members()
    }

    /// Sends a local actor one message per member, then one per change. While its mailbox is full, only each member's
    /// latest state is kept. Returns an id for [`Node::unwatch`].
    ///
    /// # Errors
    /// The actor has exited, or the node is shutting down.
    pub async fn watch_members<W: Debug + Send + 'static>(
        &self,
        to: &Pid<W>,
        map: impl Fn(Member) -> W + Send + 'static,
    ) -> Result<u64, ClusterError> {
        let map = move |_: &Arc<NodeCore>, update| match update {
            Update::Member(member) => Some(map(member)),
            _ => None,
        };
        self.core.watch_topic(Topic::Members, to, map).await
    }

    /// Cancels one watch of members, a name or a group. Notifications that are already queued still arrive.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn unwatch<W: 'static>(&self, to: &Pid<W>, number: u64) -> Result<(), ClusterError> {
        let (reply, answer) = Reply::pair();
        let unwatch = Message::Unwatch { actor: to.pin().erase(), number, reply };
        let ended = ClusterError::NotStarted(SpawnError::ShuttingDown);
        self.core.speaker().await?.send(unwatch).await.map_err(|_| ended.clone())?;
        answer.await.map_err(|_| ended)
    }
}

/// # Members, names and groups of a cluster
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: Actor<Args = (), Message = Order>>(ctx: &mut Context<Shop>) -> Result<(), Exit> {
/// ctx.join_group("shops").await?;
/// # Ok(()) }
/// ```
impl<A: Actor> Context<A> {
    /// Notifies this actor of membership changes.
    ///
    /// # Errors
    /// See [`Node::watch_members`].
    pub async fn watch_members(&mut self, map: impl Fn(Member) -> A::Message + Send + 'static) -> Result<u64, ClusterError> {
        self.node().watch_members(&self.me(), map).await
    }

    /// Cancels one of this actor's watches.
    ///
    /// # Errors
    /// See [`Node::unwatch`].
    pub async fn unwatch(&mut self, number: u64) -> Result<(), ClusterError> {
        self.node().unwatch(&self.me(), number).await
    }
}
