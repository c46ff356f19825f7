//! Cluster-wide groups of actors, which also serve for service discovery.
//!
//! A member is one incarnation. It leaves when it exits or its node is lost, so a restarted actor must join again in
//! `start`.
//!
//! ```
//! use libprocess::{prelude::*, groups::GroupChanged, testing::{Probe, seeds, simulate}};
//!
//! struct Printer;
//!
//! #[derive(Debug, Serialize, Deserialize, Wire)]
//! #[wire(name = "example.print", version = 1)]
//! struct Print(String);
//!
//! impl Actor for Printer {
//!     type Args = ();
//!     type Message = Print;
//!
//!     async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
//!         ctx.accept_remote();
//!         ctx.join_group("printers").await?;
//!         Ok(Printer)
//!     }
//!
//!     async fn handle(&mut self, _: Print, _ctx: &mut Context<Self>) -> Result<(), Exit> { Ok(()) }
//! }
//!
//! simulate(seeds(3), async |sim| {
//!     let (one, two) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
//!     two.join([one.address()]).unwrap();
//!     one.join(libprocess::membership::Seed::NONE).unwrap();
//!     let mut office = Probe::<GroupChanged>::new(&two, "office").await;
//!     two.watch_group("printers", &office.pid(), |change| change).await.unwrap();
//!     let printer = one.spawn::<Printer>("laser", ()).await.unwrap();
//!     assert_eq!(office.next(secs(1)).await.joined, [printer.pin().erase()]);
//!     two.group::<Print>("printers")[0].tell(Print("hello".into())).unwrap();
//!     one.kill(&printer);
//!     assert_eq!(office.next(secs(1)).await.left.len(), 1);
//! });
//! ```

use std::{fmt::Debug, sync::Arc};

use libprocess_wire::{Address, Name, Pid, Wire};

use crate::{
    Actor, Context, Node,
    cluster::membership::{ClusterError, Kind, Topic, Update},
    node::NodeCore,
};

/// A change in a group's members.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct GroupChanged {
    /// The group.
    pub group: Name,
    /// New members. The first notification lists all current members.
    pub joined: Vec<Pid>,
    /// Members that left, exited or lost their node.
    pub left: Vec<Pid>,
}

impl Node {
    /// Adds a local actor's current incarnation to a group.
    ///
    /// # Errors
    /// The actor has exited, or the node is shutting down.
    pub async fn join_group<M: 'static>(&self, group: impl Into<Name>, actor: &Pid<M>) -> Result<(), ClusterError> {
        self.core.enter(Kind::Group, group.into(), actor.erase(), None).await
    }

    /// Removes a local actor from a group.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn leave_group<M: 'static>(&self, group: impl Into<Name>, actor: &Pid<M>) -> Result<(), ClusterError> {
        self.core.withdraw(Kind::Group, group.into(), actor.erase()).await
    }

    /// The known members of a group as `Pid<M>`, sorted by address.
    pub fn group<M: Wire + Debug>(&self, group: &str) -> Vec<Pid<M>> {
        self.core.directory.group(group).iter().map(|member| self.core.typed(member)).collect()
    }

    /// The known members of a group as untyped PIDs.
    pub fn group_pids(&self, group: &str) -> Vec<Pid> {
        self.core.directory.group(group).iter().map(|member| self.core.untyped(member)).collect()
    }

    /// Sends a local actor the group's members, then each change. Changes are merged while its mailbox is full. Returns an
    /// id for [`Node::unwatch`].
    ///
    /// # Errors
    /// The actor has exited, the node is shutting down, or the name is invalid.
    pub async fn watch_group<W: Debug + Send + 'static>(
        &self,
        group: impl Into<Name>,
        to: &Pid<W>,
        map: impl Fn(GroupChanged) -> W + Send + 'static,
    ) -> Result<u64, ClusterError> {
        let group: Name = group.into();
        let topic = Topic::Group(group.clone());
        let map = move |core: &Arc<NodeCore>, update| match update {
            Update::Group { joined, left } => {
                let pids = |of: Vec<Address>| of.iter().map(|member| core.untyped(member)).collect();
                Some(map(GroupChanged { group: group.clone(), joined: pids(joined), left: pids(left) }))
            }
            _ => None,
        };
        self.core.watch_topic(topic, to, map).await
    }
}

impl<A: Actor> Context<A> {
    /// Adds this actor to a group.
    ///
    /// # Errors
    /// See [`Node::join_group`].
    pub async fn join_group(&mut self, group: impl Into<Name>) -> Result<(), ClusterError> {
        self.node().join_group(group, &self.me()).await
    }

    /// Removes this actor from a group.
    ///
    /// # Errors
    /// See [`Node::leave_group`].
    pub async fn leave_group(&mut self, group: impl Into<Name>) -> Result<(), ClusterError> {
        self.node().leave_group(group, &self.me()).await
    }

    /// Notifies this actor of changes to a group.
    ///
    /// # Errors
    /// See [`Node::watch_group`].
    pub async fn watch_group(
        &mut self,
        group: impl Into<Name>,
        map: impl Fn(GroupChanged) -> A::Message + Send + 'static,
    ) -> Result<u64, ClusterError> {
        self.node().watch_group(group, &self.me(), map).await
    }
}
