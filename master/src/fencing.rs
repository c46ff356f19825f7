//! The actor `fencing`: stops a master whose cluster was restored or recovered without it.
//!
//! Lost masters that return with their disks may have a quorum among themselves, and Raft would let them lead. So masters
//! compare the times of their latest recovery: with the members that Raft does not reach, and after a recovery with the
//! former members. The one with the earlier time marks its work directory and exits.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use libprocess::prelude::*;
use libprocess::time::hours;
use mesos_detector::Detector;
use mesos_protocol::ids::ClusterId;
use mesos_protocol::messages::leadership;

use crate::replicated::Replica;
use crate::work_dir::WorkDir;

pub(crate) const ACTOR: &str = "fencing";

const INTERVAL: Duration = secs(1);
const TIMEOUT: Duration = secs(2);
/// How long after a recovery its leader keeps looking for the former masters.
const SEARCH_PERIOD: Duration = hours(30 * 24);

/// Identifies the state of a master. It is sent by position and must not change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Lineage {
    cluster_id: ClusterId,
    /// The time of the latest recovery in microseconds since the Unix epoch, or 0.
    recovered: u64,
}

impl Lineage {
    fn of(replica: &Replica) -> Option<Lineage> {
        replica.read(|state| {
            let cluster_id = state.registry.as_ref()?.cluster_id.clone();
            Some(Lineage { cluster_id, recovered: state.recovery.as_ref().map_or(0, |recovery| recovery.time) })
        })
    }

    fn supersedes(&self, other: &Lineage) -> bool {
        self.cluster_id == other.cluster_id && self.recovered > other.recovered
    }
}

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.fencing", version = 1)]
pub(crate) enum Request {
    /// The sender's lineage, for the receiver's. The next round repeats a request that was lost.
    Compare(Lineage, Reply<Option<Lineage>>),
}

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) replica: Replica,
    pub(crate) work_dir: WorkDir,
    pub(crate) control: Supervisor,
    /// When this master started, since the Unix epoch.
    pub(crate) started: Duration,
}

#[derive(Debug)]
pub(crate) enum Message {
    Peer(Sender, Request),
    Due,
    /// A round has ended, with a master that supersedes this one if it found any.
    Compared(Option<String>),
    Fenced(Exit),
}

pub(crate) struct Fencing {
    args: Args,
    superseded_by: Option<String>,
    /// The recovery that was last ignored, to log it once.
    ignored: Option<u64>,
}

impl Actor for Fencing {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        // After `Fenced` every restart fails here, which ends the master.
        args.work_dir.refuse_if_superseded().await?;
        ctx.port_for(&[Role::Master], Message::Peer);
        ctx.pipe(std::future::ready(()), |()| Message::Due);
        Ok(Fencing { args, superseded_by: None, ignored: None })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Peer(sender, Request::Compare(theirs, reply)) => {
                let own = Lineage::of(&self.args.replica);
                if let (Some(own), Some(address)) = (&own, sender.address)
                    && theirs.supersedes(own)
                {
                    self.on_later_recovery(address, &theirs, ctx);
                }
                reply.send(own);
            }
            Message::Due => {
                let masters = self.masters_to_ask(ctx.clock().since_epoch());
                ctx.pipe(find_successor(ctx.node(), self.args.replica.clone(), masters), Message::Compared);
            }
            Message::Compared(Some(successor)) => self.fence(successor, ctx),
            Message::Compared(None) => self.schedule(ctx),
            Message::Fenced(reason) => return Err(reason),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        let recovery = self.args.replica.read(|state| state.recovery.clone());
        Inspection(serde_json::json!({ "recovery": recovery, "superseded_by": self.superseded_by }))
    }
}

impl Fencing {
    fn former_masters(&self, now: Duration) -> Vec<String> {
        match self.args.replica.read(|state| state.recovery.clone()) {
            Some(recovery) if now < Duration::from_micros(recovery.time) + SEARCH_PERIOD => recovery.former_masters,
            _ => Vec::new(),
        }
    }

    /// A follower asks nobody while it has a leader, which asks in its place.
    fn masters_to_ask(&self, now: Duration) -> Vec<String> {
        let status = self.args.replica.status();
        if status.leader.is_some() && !status.leading {
            return Vec::new();
        }
        let mut masters = self.former_masters(now);
        masters.retain(|former| status.members.iter().all(|member| member.address != *former));
        let silent = status.members.into_iter().filter(|member| member.reachable != Some(true));
        masters.extend(silent.map(|member| member.address));
        masters
    }

    /// The next round starts when the leadership changes, or after the interval if there are other masters.
    fn schedule(&self, ctx: &mut Context<Self>) {
        let (node, replica) = (ctx.node(), self.args.replica.clone());
        let status = replica.status();
        let alone = status.leading && status.members.len() == 1 && self.former_masters(ctx.clock().since_epoch()).is_empty();
        let due = async move {
            let changed = pin!(replica.leadership_changed(&status));
            if alone {
                changed.await;
            } else {
                select(pin!(node.sleep(INTERVAL)), changed).await;
            }
        };
        ctx.pipe(due, |()| Message::Due);
    }

    /// A group that has outlived the recovery was not lost: somebody recovered a copy of a work directory. If the recovered
    /// master is one of its members instead, the next round finds it.
    fn on_later_recovery(&mut self, address: SocketAddr, theirs: &Lineage, ctx: &mut Context<Self>) {
        let outlived = self.args.started < Duration::from_micros(theirs.recovered);
        if !outlived || self.args.replica.status().leader.is_none() {
            return self.fence(address.to_string(), ctx);
        }
        if self.ignored.replace(theirs.recovered) != Some(theirs.recovered) {
            tracing::error!(
                "the master {address} runs a recovered copy of this cluster, although this group is working; stop one of the two"
            );
        }
    }

    fn fence(&mut self, successor: String, ctx: &mut Context<Self>) {
        if self.superseded_by.replace(successor.clone()).is_some() {
            return;
        }
        let Args { work_dir, control, .. } = self.args.clone();
        let stop = async move {
            // An error means that the master is exiting already.
            let _ = control.stop_child(leadership::ACTOR).await;
            if let Err(error) = work_dir.mark_superseded(&successor).await {
                tracing::error!("cannot mark the work directory as outdated: {error}");
            }
            Exit::failed(format!("the cluster was restored or recovered without this master, as {successor} reports"))
        };
        ctx.pipe(stop, Message::Fenced);
    }
}

/// The first of these masters to reply that it supersedes this one.
async fn find_successor(node: Node, replica: Replica, masters: Vec<String>) -> Option<String> {
    let own = Lineage::of(&replica)?;
    let mut replies: FuturesUnordered<_> = masters.into_iter().map(|master| compare(&node, master, own.clone())).collect();
    while let Some(reply) = replies.next().await {
        if let Some((master, theirs)) = reply
            && theirs.supersedes(&own)
        {
            return Some(master);
        }
    }
    None
}

/// `None` if the master is down, holds no state, or is of a release without this actor.
async fn compare(node: &Node, master: String, own: Lineage) -> Option<(String, Lineage)> {
    let detector = Detector::new(&master).ok()?;
    let mut addresses = node.offload(move || detector.addresses()).await.ok()?.ok()?;
    addresses.retain(|address| *address != node.address());
    for address in addresses {
        node.require_cluster_key(address);
        let connect = pin!(node.connect::<Request>(Address::new(ACTOR, address).to_string()));
        if let Either::Left((Ok(pid), _)) = select(connect, pin!(node.sleep(TIMEOUT))).await {
            let theirs = pid.ask(|reply| Request::Compare(own, reply), TIMEOUT).await.ok()??;
            return Some((master, theirs));
        }
    }
    None
}
