//! The actor `conditions`: watches this master's disk and central actors, and exchanges clocks and conditions with the others.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, select};
use libprocess::ConnectError;
use libprocess::conditions::{Condition, Kind, MAX_CLOCK_SKEW, Monitor, TICK};
use libprocess::keys::ClusterKey;
use libprocess::prelude::*;
use libprocess_raft::Member;
use mesos_protocol::messages::conditions::{ACTOR, GetTime};
use mesos_protocol::messages::{leadership, state};
use parking_lot::Mutex;

use crate::access::log::addresses_of;
use crate::replicated::Replica;

/// Limits for the report of one node.
pub(crate) const MAX_CONDITIONS: usize = 16;
pub(crate) const MAX_MESSAGE_CHARS: usize = 1000;

const CENTRAL_ACTORS: &[&str] = &["allocator", leadership::ACTOR, "master", "registrar", state::ACTOR];
const NEXT_TICK: &str = "tick";
const MAX_NAMED: usize = 5;
const TIMEOUT: Duration = secs(2);

/// Sent by position: add variants at the end, and change none.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.conditions.masters", version = 1)]
pub(crate) enum Request {
    /// Asks for the time since the Unix epoch, and the conditions. The next tick repeats it.
    Poll(Reply<(Duration, Vec<Condition>)>),
    /// Why the sender is about to exit. If it is lost, the sender is only shown as unreachable.
    Exiting(Condition, Reply<()>),
}

/// The last known conditions of each member, by its `host:port`.
pub(crate) type MemberConditions = Arc<Mutex<BTreeMap<String, Vec<Condition>>>>;

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) replica: Replica,
    pub(crate) work_dir: Option<PathBuf>,
    pub(crate) members: MemberConditions,
}

#[derive(Debug)]
pub(crate) enum Message {
    Tick,
    Peer(Sender, Request),
    GetTime(GetTime),
    Polled(String, Polled),
}

#[derive(Debug)]
pub(crate) enum Polled {
    Replied {
        pid: Pid<Request>,
        time: Duration,
        conditions: Vec<Condition>,
    },
    OlderRelease,
    /// With the addresses that its name resolves to.
    Silent(Vec<std::net::SocketAddr>),
}

/// What a member says about the time.
#[derive(Clone, Copy, Default)]
enum Vote {
    #[default]
    None,
    /// It is this master, or cannot be asked.
    Agrees,
    /// Its time when this master's monotonic clock was zero.
    Start(Duration),
}

#[derive(Default)]
struct Peer {
    pid: Option<Pid<Request>>,
    addresses: Vec<std::net::SocketAddr>,
    is_polling: bool,
    vote: Vote,
}

pub(crate) struct Watcher {
    args: Args,
    monitor: Monitor,
    /// The last key whose fingerprint was written. It changes in a rotation.
    cluster_key: Option<ClusterKey>,
    /// Includes this master.
    peers: BTreeMap<String, Peer>,
}

impl Actor for Watcher {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port_for(&[Role::Master], Message::Peer);
        ctx.port_for(&[Role::Master, Role::Agent], |_, request| Message::GetTime(request));
        ctx.node().conditions().serve_ready();
        let monitor = Monitor::new(ctx.node(), args.work_dir.clone(), CENTRAL_ACTORS);
        let mut watcher = Watcher { args, monitor, cluster_key: None, peers: BTreeMap::new() };
        watcher.remember_key(ctx.node());
        watcher.poll_members(ctx);
        Ok(watcher)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let node = ctx.node();
        match message {
            Message::Tick => {
                self.monitor.tick();
                self.remember_key(ctx.node());
                node.conditions().set("storage", self.args.replica.failure().map(storage_failure));
                // Only the leader sees such a node return.
                let expired = if self.args.replica.is_leading() { node.conditions().expired_peers() } else { Vec::new() };
                node.conditions().set("peers", expired_peers(&expired));
                self.poll_members(ctx);
            }
            Message::Peer(_, Request::Poll(reply)) => reply.send((node.clock().since_epoch(), node.conditions().list())),
            Message::Peer(sender, Request::Exiting(condition, reply)) => {
                let is_sender = |peer: &Peer| sender.address.is_some_and(|address| peer.addresses.contains(&address));
                if let Some((member, _)) = self.peers.iter().find(|(_, peer)| is_sender(peer)) {
                    self.args.members.lock().insert(member.clone(), vec![condition]);
                }
                reply.send(());
            }
            Message::GetTime(GetTime(reply)) => reply.send(node.conditions().confirmed_time()),
            Message::Polled(member, polled) => self.on_polled(member, polled, &node),
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(&*self.args.members.lock())
    }
}

impl Watcher {
    fn remember_key(&mut self, node: Node) {
        let (Some(work_dir), Some(key)) = (self.args.work_dir.clone(), node.cluster_key()) else { return };
        if key.file().is_none() || self.cluster_key.as_ref() == Some(&key) {
            return;
        }
        self.cluster_key = Some(key.clone());
        // This actor must not wait for the disk.
        node.clone().spawn_future(async move {
            if let Err(error) = crate::key_check::remember(&node, &work_dir, &key).await {
                tracing::warn!(%error, "cannot store the fingerprint of the cluster key");
            }
        });
    }

    fn poll_members(&mut self, ctx: &mut Context<Self>) {
        ctx.after(TICK, NEXT_TICK, Message::Tick);
        let node = ctx.node();
        let members = self.args.replica.status().members;
        let is_member = |address: &String| members.iter().any(|member| member.address == *address);
        self.peers.retain(|address, _| is_member(address));
        self.args.members.lock().retain(|address, _| is_member(address));
        if let [only] = &members[..] {
            node.conditions().confirm_clock(node.clock().since_epoch());
            self.args.members.lock().insert(only.address.clone(), node.conditions().list());
            return;
        }
        self.judge_clock(&members, &node);
        for Member { address, .. } in members {
            let peer = self.peers.entry(address.clone()).or_default();
            if !std::mem::replace(&mut peer.is_polling, true) {
                ctx.pipe(poll(node.clone(), address.clone(), peer.pid.take()), |polled| Message::Polled(address, polled));
            }
        }
    }

    fn on_polled(&mut self, member: String, polled: Polled, node: &Node) {
        let Some(peer) = self.peers.get_mut(&member) else { return };
        peer.is_polling = false;
        let mut members = self.args.members.lock();
        let known = members.entry(member).or_default();
        match polled {
            Polled::Replied { pid, time, conditions } => {
                let address = pid.address().node;
                let start = time.saturating_sub(node.clock().now());
                peer.vote = if address == node.address() { Vote::Agrees } else { Vote::Start(start) };
                peer.addresses = vec![address];
                peer.pid = Some(pid);
                *known = conditions;
            }
            Polled::OlderRelease => peer.vote = Vote::Agrees,
            // Its last conditions stay, because they may explain the silence.
            Polled::Silent(addresses) => {
                if addresses.iter().any(|address| node.has_certificate_date_error(*address)) {
                    *known = vec![Condition::new(Kind::ClockWrong, mesos_detector::WRONG_DATES.to_owned())];
                }
                peer.vote = Vote::None;
                peer.addresses = addresses;
            }
        }
    }

    fn judge_clock(&self, members: &[Member], node: &Node) {
        let own = node.clock().since_epoch();
        let voters = Vec::from_iter(members.iter().filter(|member| member.voter));
        let times = voters.iter().filter_map(|member| match self.peers.get(&member.address)?.vote {
            Vote::None => None,
            Vote::Agrees => Some(own),
            Vote::Start(start) => Some(start + node.clock().now()),
        });
        let (agreeing, contradicting): (Vec<_>, Vec<_>) = times.partition(|time| time.abs_diff(own) <= MAX_CLOCK_SKEW);
        if 2 * agreeing.len() > voters.len() {
            node.conditions().confirm_clock(own);
        } else if 2 * contradicting.len() > voters.len() {
            node.conditions().contradict_clock("the other masters", contradicting[0]);
        } else {
            node.conditions().doubt_clock();
        }
    }
}

async fn connect(node: &Node, member: &str) -> Result<Pid<Request>, Polled> {
    let addresses = addresses_of(node, member).await.unwrap_or_default();
    for address in &addresses {
        node.require_cluster_key(*address);
        match node.connect(Address::new(ACTOR, *address).to_string()).await {
            Ok(pid) => return Ok(pid),
            Err(ConnectError::Failed { cause: AskError::NoSuchActor, .. }) => return Err(Polled::OlderRelease),
            Err(_) => {}
        }
    }
    Err(Polled::Silent(addresses))
}

async fn poll(node: Node, member: String, known: Option<Pid<Request>>) -> Polled {
    let pid = match known {
        Some(pid) => pid,
        None => match connect(&node, &member).await {
            Ok(pid) => pid,
            Err(polled) => return polled,
        },
    };
    match pid.ask(Request::Poll, TIMEOUT).await {
        Ok((time, conditions)) => Polled::Replied { pid, time, conditions },
        Err(_) => Polled::Silent(vec![pid.address().node]),
    }
}

fn expired_peers(peers: &[std::net::SocketAddr]) -> Option<Condition> {
    if peers.is_empty() {
        return None;
    }
    let mut named = Vec::from_iter(peers.iter().take(MAX_NAMED).map(ToString::to_string)).join(", ");
    if peers.len() > MAX_NAMED {
        named += &format!(" and {} more", peers.len() - MAX_NAMED);
    }
    let message = format!(
        "refusing {named} for an expired certificate; start each such node with a new --join_token from `mesos cluster token`"
    );
    Some(Condition::new(Kind::PeersExpired, message))
}

fn storage_failure(error: &Exit) -> Condition {
    Condition::new(Kind::StorageFailed, error.to_string().trim_start_matches("failed: ").to_owned())
}

/// Tells the other masters that this one cannot open its Raft store, so that `mesos status` shows the cause.
pub(crate) async fn announce_failure(node: &Node, masters: &[String], error: &Exit) {
    let requests = masters.iter().map(|master| async move {
        let pid = connect(node, master).await.ok()?;
        pid.ask(|reply| Request::Exiting(storage_failure(error), reply), TIMEOUT).await.ok()
    });
    select(join_all(requests), pin!(node.sleep(TIMEOUT))).await;
}
