//! Cluster-wide actor names.
//!
//! A name belongs to one incarnation, so a restarted actor must register again in `start`. If both sides of a partition
//! register a name, the older registration wins afterwards and the other holder gets [`NameLost`].
//!
//! ```
//! use libprocess::{prelude::*, names::NameLost, testing::{seeds, simulate}};
//!
//! struct Leader;
//!
//! #[derive(Debug, Serialize, Deserialize, Wire)]
//! #[wire(name = "example.leader", version = 1)]
//! enum Message { Hello(Reply<String>), #[serde(skip)] Lost(NameLost) }
//!
//! impl Actor for Leader {
//!     type Args = ();
//!     type Message = Message;
//!
//!     async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
//!         ctx.accept_remote();
//!         ctx.register("leader", Message::Lost).await?;       // fails if another one holds it
//!         Ok(Leader)
//!     }
//!
//!     async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
//!         match message {
//!             Message::Hello(reply) => reply.send(format!("I am {}", ctx.name())),
//!             Message::Lost(_) => ctx.exit(Exit::Normal),     // an older leader was cut off from us
//!         }
//!         Ok(())
//!     }
//! }
//!
//! simulate(seeds(3), async |sim| {
//!     let (one, two) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
//!     two.join([one.address()]).unwrap();
//!     one.join(libprocess::membership::Seed::NONE).unwrap();
//!     one.spawn::<Leader>("anna", ()).await.unwrap();
//!     sim.clock().advance(secs(1)).await;
//!     let leader = two.whereis::<Message>("leader").unwrap();
//!     assert_eq!(leader.ask(Message::Hello, secs(1)).await.unwrap(), "I am anna");
//!     two.spawn::<Leader>("bert", ()).await.unwrap_err();
//! });
//! ```

use std::{fmt::Debug, sync::Arc};

use libprocess_wire::{Name, Pid, Wire};

use crate::{
    Actor, Context, Node,
    cluster::membership::{ClusterError, Kind, Topic, Update},
    node::NodeCore,
};

/// The name was lost to an older registration after a partition healed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameLost {
    /// The name.
    pub name: Name,
    /// The incarnation that holds it.
    pub to: Pid,
}

/// The holder of a name has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NameHeld {
    /// The name.
    pub name: Name,
    /// The incarnation that holds it now, if any does.
    pub by: Option<Pid>,
}

impl Node {
    /// Registers a cluster-wide name for a local actor's current incarnation. `lost` builds the message that it gets if an
    /// older registration takes the name.
    ///
    /// # Errors
    /// [`ClusterError::Held`] if another actor is known to hold the name.
    pub async fn register<M: Debug + Send + 'static>(
        &self,
        name: impl Into<Name>,
        actor: &Pid<M>,
        lost: impl Fn(NameLost) -> M + Send + 'static,
    ) -> Result<(), ClusterError> {
        let map = move |core: &Arc<NodeCore>, update| match update {
            Update::Lost { name, to } => Some(lost(NameLost { name, to: core.untyped(&to) })),
            _ => None,
        };
        let lost = self.core.teller(actor, map);
        self.core.enter(Kind::Name, name.into(), actor.erase(), Some(lost)).await
    }

    /// Releases a local actor's cluster-wide name.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn unregister<M: 'static>(&self, name: impl Into<Name>, actor: &Pid<M>) -> Result<(), ClusterError> {
        self.core.withdraw(Kind::Name, name.into(), actor.erase()).await
    }

    /// The incarnation that holds that name in the cluster, as far as this node knows.
    pub fn whereis<M: Wire + Debug>(&self, name: &str) -> Option<Pid<M>> {
        self.core.directory.holder(name).map(|holder| self.core.typed(&holder))
    }

    /// Like [`Node::whereis`], but returns an untyped PID.
    pub fn whereis_untyped(&self, name: &str) -> Option<Pid> {
        self.core.directory.holder(name).map(|holder| self.core.untyped(&holder))
    }

    /// Sends a local actor the name's holder, then each change. While its mailbox is full, only the latest is kept. Returns
    /// an id for [`Node::unwatch`].
    ///
    /// # Errors
    /// The actor has exited, the node is shutting down, or the name is invalid.
    pub async fn watch_name<W: Debug + Send + 'static>(
        &self,
        name: impl Into<Name>,
        to: &Pid<W>,
        map: impl Fn(NameHeld) -> W + Send + 'static,
    ) -> Result<u64, ClusterError> {
        let name: Name = name.into();
        let topic = Topic::Name(name.clone());
        let map = move |core: &Arc<NodeCore>, update| match update {
            Update::Holder(by) => Some(map(NameHeld { name: name.clone(), by: by.map(|by| core.untyped(&by)) })),
            _ => None,
        };
        self.core.watch_topic(topic, to, map).await
    }
}

impl<A: Actor> Context<A> {
    /// Gives this actor a name in the cluster: see [`Node::register`].
    ///
    /// # Errors
    /// As [`Node::register`].
    pub async fn register(
        &mut self,
        name: impl Into<Name>,
        lost: impl Fn(NameLost) -> A::Message + Send + 'static,
    ) -> Result<(), ClusterError> {
        self.node().register(name, &self.me(), lost).await
    }

    /// Releases a cluster-wide name of this actor.
    ///
    /// # Errors
    /// See [`Node::unregister`].
    pub async fn unregister(&mut self, name: impl Into<Name>) -> Result<(), ClusterError> {
        self.node().unregister(name, &self.me()).await
    }

    /// Notifies this actor of a name's holder: see [`Node::watch_name`].
    ///
    /// # Errors
    /// As [`Node::watch_name`].
    pub async fn watch_name(
        &mut self,
        name: impl Into<Name>,
        map: impl Fn(NameHeld) -> A::Message + Send + 'static,
    ) -> Result<u64, ClusterError> {
        self.node().watch_name(name, &self.me(), map).await
    }
}
