//! The `members` actor, which runs the gossip protocol.
//!
//! ```text
//!   each second      ping the neighbours on the ring; no reply for 2 s: ask others to ping; for 5 s: suspect it
//!   suspect for 5 s  down, unless it refutes the suspicion with a greater incarnation
//!   a change         sent once to all neighbours within 20 ms, batched with other changes
//!   digest mismatch  full comparison, at most once a second per peer and four times a second in total
//!   each 5 s         try a lost node or a seed, so that a partitioned cluster reconnects
//! ```
//!
//! A change costs each node one table update and one message per neighbour (about log2 of the members). Only full
//! comparisons, at most four a second, visit every member. The actor never blocks.

mod entries;
mod handover;
mod heartbeat;
mod receive;
mod seeds;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
    time::Duration,
};

use libprocess_wire::{Address, Name, Pid, Reply};

use super::{
    Member, MemberState, Seed,
    directory::{Changes, Claim, Directory, Tables},
    entry_log::{ENTRIES_MAX, EntryLog},
    gossip::{Delta, Entry, EntryKey, Gossip, Kind, Record},
    view::{Merged, View},
    watches::{Tell, Topic, Update, Watches},
};
use crate::{
    Actor, Context, Exit, ExitNotice, Inspection, Relation, Sender,
    node::NodeCore,
    runtime::collections::{Collect, LookupMap},
};

pub(crate) use self::handover::Handover;
use self::seeds::Seeds;

/// Name of the actor.
pub(crate) const NAME: &str = "members";

/// The ping interval.
const PERIOD: Duration = Duration::from_secs(1);

/// Silence after which a neighbour is also pinged indirectly.
const ASK_OTHERS: Duration = Duration::from_secs(2);

/// Silence after which a neighbour is suspected.
const SILENCE: Duration = Duration::from_secs(5);

/// Time for a suspected node to refute the suspicion.
const SUSPICION: Duration = Duration::from_secs(5);

/// Number of nodes asked for an indirect ping.
const OTHERS: usize = 3;

/// Delay for batching outgoing updates.
const GATHER: Duration = Duration::from_millis(20);

/// Number of periods between attempts to reach a lost node or a seed.
const RECONNECT: u64 = 5;

/// How long a down node is retried.
const FORGET: Duration = Duration::from_secs(3600);

/// Nodes that pinged this one, or replied to its ping, within this time also receive updates.
const HEARD: Duration = Duration::from_secs(3);

/// Maximum number of summaries or records per message.
const PART: usize = 256;

/// Maximum number of deltas per message.
const DELTAS: usize = 8;

/// Maximum number of concurrent indirect pings on behalf of other nodes.
const ASKED_MAX: usize = 64;

/// Minimum interval between full comparisons, across all peers.
const COMPARE: Duration = Duration::from_millis(250);

/// Retry interval for a watcher whose mailbox is full.
const RETRY: Duration = Duration::from_millis(50);

pub(crate) enum Message {
    /// Gossip from another node's `members` actor.
    Heard(Sender, Gossip),
    Tick,
    /// Sends the batched updates.
    Flush,
    /// Retries the watchers whose mailboxes were full.
    Retry,
    /// Joins the cluster through these seeds.
    Join(Vec<Seed>),
    /// Like `Join`, and forgets the earlier seeds.
    ReplaceSeeds(Vec<Seed>),
    /// Marks another member as left.
    Remove(SocketAddr),
    /// The result of resolving a seed's host name.
    Found(Seed, std::io::Result<Vec<SocketAddr>>),
    /// Leaves the cluster.
    Leave(Reply<()>),
    /// Registers a local actor under a name or in a group.
    Enter {
        kind: Kind,
        key: Name,
        actor: Pid,
        lost: Option<Tell>,
        reply: Reply<Result<(), Refused>>,
    },
    /// Removes such a registration.
    Withdraw {
        kind: Kind,
        key: Name,
        actor: Pid,
    },
    /// Subscribes a local actor to a topic, starting with the current state. Replies with the watch id, or `None` if the
    /// actor has exited.
    Watch {
        topic: Topic,
        actor: Pid,
        tell: Tell,
        reply: Reply<Option<u64>>,
    },
    /// Cancels a watch.
    Unwatch {
        actor: Pid,
        number: u64,
        reply: Reply<()>,
    },
}

/// Why a registration failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Refused {
    Held(Address),
    Gone,
    Full,
}

impl std::fmt::Debug for Message {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Message::Heard(from, gossip) => write!(f, "Heard({gossip:?} from {from:?})"),
            Message::Tick => f.write_str("Tick"),
            Message::Flush => f.write_str("Flush"),
            Message::Retry => f.write_str("Retry"),
            Message::Join(seeds) => write!(f, "Join({seeds:?})"),
            Message::ReplaceSeeds(seeds) => write!(f, "ReplaceSeeds({seeds:?})"),
            Message::Remove(node) => write!(f, "Remove({node})"),
            Message::Found(seed, found) => write!(f, "Found({seed}: {found:?})"),
            Message::Leave(_) => f.write_str("Leave"),
            Message::Enter { kind, key, actor, .. } => write!(f, "Enter({kind:?} {key}: {actor})"),
            Message::Withdraw { kind, key, actor } => write!(f, "Withdraw({kind:?} {key}: {actor})"),
            Message::Watch { topic, actor, .. } => write!(f, "Watch({topic:?} for {actor})"),
            Message::Unwatch { actor, number, .. } => write!(f, "Unwatch({number} for {actor})"),
        }
    }
}

/// The failure detector's state for one neighbour.
struct Probe {
    /// Since when the neighbour has been silent.
    silent: Option<Duration>,
    monitor: u64,
}

/// A local actor that has entries or watches.
#[derive(Default)]
struct Local {
    monitor: u64,
    pid: Option<Pid>,
    entries: BTreeSet<EntryKey>,
    watches: Vec<u64>,
    /// For each name, the watch to notify when the name is lost.
    lost: LookupMap<Name, u64>,
}

/// Changes not yet sent to neighbours.
#[derive(Default)]
struct Fresh {
    records: BTreeSet<SocketAddr>,
    entry_logs: BTreeSet<SocketAddr>,
    armed: bool,
}

/// The `members` actor.
pub(crate) struct Membership {
    core: std::sync::Weak<NodeCore>,
    /// For the next incarnation, if this one fails.
    handover: Handover,
    /// The actor stopped normally, so there is no handover.
    ended: bool,
    view: View,
    seeds: Seeds,
    ticks: u64,
    probes: BTreeMap<SocketAddr, Probe>,
    heard: BTreeMap<SocketAddr, Duration>,
    asked: LookupMap<SocketAddr, (Duration, BTreeSet<SocketAddr>)>,
    /// Peers with a full comparison in the last second.
    compared: BTreeMap<SocketAddr, Duration>,
    fresh: Fresh,
    locals: BTreeMap<u64, Local>,
    watches: Watches,
    /// Whether the watcher retry timer is armed.
    retries: bool,
}

impl Actor for Membership {
    type Args = Handover;
    type Message = Message;

    async fn start(handover: Handover, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(Message::Heard);
        let node = ctx.node();
        let incarnation = u64::try_from(ctx.clock().since_epoch().as_micros()).unwrap_or(0).max(1);
        let record = Record {
            node: node.address(),
            life: node.incarnation(),
            role: node.role(),
            incarnation,
            state: MemberState::Alive,
        };
        let mut membership = Membership {
            core: std::sync::Arc::downgrade(&node.core),
            handover,
            ended: false,
            view: View::new(record),
            seeds: Seeds::default(),
            ticks: 0,
            probes: BTreeMap::new(),
            heard: BTreeMap::new(),
            asked: LookupMap::new(),
            compared: BTreeMap::new(),
            fresh: Fresh::default(),
            locals: BTreeMap::new(),
            watches: Watches::default(),
            retries: false,
        };
        membership.inherit(ctx);
        Ok(membership)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Heard(from, gossip) => self.on_heard(&from, gossip, ctx),
            Message::Tick => self.on_tick(ctx),
            Message::Flush => self.on_flush(ctx),
            Message::Retry => self.on_retry(ctx),
            Message::Join(seeds) => self.on_join(seeds, ctx),
            Message::ReplaceSeeds(seeds) => {
                self.seeds = Seeds::default();
                self.on_join(seeds, ctx);
            }
            Message::Remove(node) => self.mark(&node, MemberState::Left, ctx),
            Message::Found(seed, found) => self.on_found(seed, found),
            Message::Leave(reply) => self.on_leave(reply, ctx),
            Message::Enter { kind, key, actor, lost, reply } => {
                self.on_enter(EntryAsked { kind, key, actor, lost, reply }, ctx)
            }
            Message::Withdraw { kind, key, actor } => self.on_withdraw(kind, key, &actor, ctx),
            Message::Watch { topic, actor, tell, reply } => reply.send(self.on_watch(topic, &actor, tell, ctx)),
            Message::Unwatch { actor, number, reply } => {
                self.on_unwatch(&actor, number, ctx);
                reply.send(());
            }
        }
        Ok(())
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let Relation::Monitor(number) = notice.relation else { return Ok(()) };
        let address = notice.pid.address();
        if address.node == self.view.me {
            if let Some(node_incarnation) = address.life {
                self.local_ended(node_incarnation.counter, ctx);
            }
        } else if self.probes.get(&address.node).is_some_and(|probe| probe.monitor == number) {
            self.probes.remove(&address.node);
            // The transport lost the node. The suspicion is refuted if other members still reach it.
            self.suspect(&address.node, ctx);
        }
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, ctx: &mut Context<Self>) {
        self.ended = true;
        self.say_goodbye(ctx);
        ctx.node().core.directory.clear();
    }

    fn inspect(&self) -> Inspection {
        let own = self.view.own();
        Inspection(serde_json::json!({
            "members": self.view.present(),
            "gone": self.view.gone.len(),
            "suspects": self.view.suspects.len(),
            "incarnation": own.incarnation,
            "state": own.state.to_string(),
            "neighbours": self.probes.keys().map(SocketAddr::to_string).collect::<Vec<_>>(),
            "entries": self.view.get(&own.node).map_or(0, |known| known.entry_log.len()),
            "digest": format!("{:016x}", self.view.digest()),
        }))
    }
}

struct EntryAsked {
    kind: Kind,
    key: Name,
    actor: Pid,
    lost: Option<Tell>,
    reply: Reply<Result<(), Refused>>,
}

fn member(record: &Record) -> Member {
    Member { node: record.node, life: record.life, role: record.role, state: record.state }
}

fn claim(owner: &Record, entry: &Entry) -> Claim {
    Claim { since: entry.since, actor: actor(owner, entry) }
}

fn actor(owner: &Record, entry: &Entry) -> Address {
    let node_incarnation = libprocess_wire::Incarnation { node: owner.life, counter: entry.counter };
    Address::new(entry.key.actor.clone(), owner.node).with_incarnation(Some(node_incarnation))
}

impl Membership {
    fn send(&self, to: SocketAddr, gossip: Gossip) {
        let Some(core) = self.core.upgrade().filter(|_| to != self.view.me) else { return };
        // Lost gossip is resent or requested later.
        let _ = core.typed::<Gossip>(&Address::new(NAME, to)).tell(gossip);
    }

    fn has_left(&self) -> bool {
        self.view.own().state == MemberState::Left
    }

    fn with_directory(&self, f: impl FnOnce(&Directory)) {
        if let Some(core) = self.core.upgrade() {
            f(&core.directory);
        }
    }

    // --- joining and leaving -------------------------------------------------------------------------------------------

    fn on_join(&mut self, seeds: Vec<Seed>, ctx: &mut Context<Self>) {
        self.seeds.add(seeds, self.view.me);
        if self.has_left() {
            let own = self.view.own();
            self.view.set_own(Record { incarnation: own.incarnation + 1, state: MemberState::Alive, ..own });
            self.learned(own.node, ctx);
            let record = self.view.own();
            self.with_directory(|directory| directory.member(member(&record)));
        }
        for seed in self.seeds.all() {
            self.try_seed(seed, ctx);
        }
        self.keep_ticking(ctx);
    }

    fn keep_ticking(&mut self, ctx: &mut Context<Self>) {
        if self.ticks == 0 && (self.view.present() > 1 || !self.seeds.is_empty()) {
            self.ticks = 1;
            // Jitter, so that nodes that started together do not ping in step.
            let first = ctx.random().duration(PERIOD);
            ctx.after(first, "tick", Message::Tick);
        }
    }

    fn on_leave(&mut self, reply: Reply<()>, ctx: &mut Context<Self>) {
        self.say_goodbye(ctx);
        reply.send(());
    }

    fn say_goodbye(&mut self, ctx: &mut Context<Self>) {
        if self.has_left() {
            return;
        }
        let own = self.view.own();
        let left = Record { state: MemberState::Left, ..own };
        self.view.set_own(left);
        self.with_directory(|directory| directory.member(member(&left)));
        for node in self.contacts(ctx.clock().now()) {
            self.send(node, Gossip::Update { records: vec![left], deltas: Vec::new() });
        }
        for probe in std::mem::take(&mut self.probes) {
            ctx.demonitor(&self.peer(&probe.0), probe.1.monitor);
        }
        self.seeds = Seeds::default();
        ctx.cancel("tick");
        self.ticks = 0;
    }

    fn peer(&self, node: &SocketAddr) -> Pid {
        let address = Address::new(NAME, *node);
        // The core outlives its actors' turns.
        self.core
            .upgrade()
            .map_or_else(|| Pid::foreign(address.clone(), crate::node::nowhere()), |core| core.untyped(&address))
    }

    /// The recipients of updates: the nodes that this one monitors, and those that it has heard from lately.
    fn contacts(&self, now: Duration) -> BTreeSet<SocketAddr> {
        let heard = self.heard.iter().filter(|(_, at)| now.saturating_sub(**at) < HEARD).map(|(node, _)| *node);
        self.probes.keys().copied().chain(heard).filter(|node| self.view.is_present(node)).collect_set()
    }

    // --- sending updates -----------------------------------------------------------------------------------------------

    fn gather(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.fresh.armed, true) {
            ctx.after(GATHER, "flush", Message::Flush);
        }
    }

    fn on_flush(&mut self, ctx: &mut Context<Self>) {
        self.fresh.armed = false;
        let contacts = self.contacts(ctx.clock().now());
        let records: Vec<Record> = std::mem::take(&mut self.fresh.records)
            .into_iter()
            .filter_map(|node| self.view.get(&node).map(|known| known.record))
            .collect();
        let mut deltas = Vec::new();
        for owner in std::mem::take(&mut self.fresh.entry_logs) {
            if let Some((delta, more)) = self.view.untold(&owner) {
                deltas.push(delta);
                if more {
                    self.fresh.entry_logs.insert(owner);
                }
            }
        }
        let mut parts: VecDeque<(Vec<Record>, Vec<Delta>)> =
            records.chunks(PART).map(|part| (part.to_vec(), Vec::new())).collect();
        for part in deltas.chunks(DELTAS) {
            match parts.front_mut() {
                Some(first) if first.1.is_empty() => first.1 = part.to_vec(),
                _ => parts.push_back((Vec::new(), part.to_vec())),
            }
        }
        for (records, deltas) in parts {
            for node in &contacts {
                self.send(*node, Gossip::Update { records: records.clone(), deltas: deltas.clone() });
            }
        }
        if !self.fresh.entry_logs.is_empty() {
            self.gather(ctx);
        }
    }
}

/// Injected faults, which verify that the tests detect such bugs.
#[cfg(test)]
pub(super) mod planted {
    use std::cell::Cell;

    thread_local! {
        /// Name conflicts are never resolved.
        pub(crate) static KEEPS_NAMES: Cell<bool> = const { Cell::new(false) };
        /// Lost updates are never requested again.
        pub(crate) static NEVER_COMPARES: Cell<bool> = const { Cell::new(false) };
        /// A node that is marked down never refutes it.
        pub(crate) static NEVER_REFUTES: Cell<bool> = const { Cell::new(false) };
    }
}
