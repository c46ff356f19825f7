//! How a node comes to hold a group, before Raft starts.
//!
//! The founder writes the first snapshot, which names the ids of all members. Every other node is blank until a member sends
//! a Raft request to its id; it then downloads that member's snapshot. Both are one atomic write. A blank node never votes.

use std::{collections::BTreeMap, io, net::SocketAddr, sync::Arc};

use futures_util::{FutureExt, future::join_all};
use libprocess::{Node, backoff, collections::Collect, time::millis};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    Status,
    actor::Shared,
    machine::Applier,
    network::Network,
    protocol::Identity,
    runtime::{race, sleep},
    storage::{Header, Image, Store},
    types::{Entry, LogId, Membership, NOBODY, Origin, Payload, Vote},
};

const UNDISCOVERED: &str = "the first members to be discovered";

/// The checksum of a seed that decodes.
#[derive(Clone, Copy)]
pub(crate) struct Seed(u32);

impl Seed {
    pub(crate) async fn verify(node: &Node, shared: &Shared) -> io::Result<Option<Seed>> {
        let Some(bytes) = shared.seed.lock().clone() else { return Ok(None) };
        let machine = shared.machine.clone();
        let is_summary = shared.config.table.is_some();
        let verify = move || {
            let decoded = if is_summary { machine.decode_summary(&bytes) } else { machine.decode(&bytes) };
            decoded.map(|_| Seed(crc32fast::hash(&bytes)))
        };
        let seed = node.offload_for_store(verify).await?;
        seed.map(Some).map_err(|cause| io::Error::other(format!("cannot load the initial state: {cause}")))
    }
}

pub(crate) struct Formation {
    shared: Arc<Shared>,
    store: Arc<Store>,
    network: Arc<Network>,
    seed: Option<u32>,
    /// The member that invited this node, and its group.
    invitation: Mutex<Option<(SocketAddr, u64)>>,
    invited: Notify,
}

impl Formation {
    pub(crate) fn new(shared: Arc<Shared>, store: Arc<Store>, network: Arc<Network>, seed: Option<Seed>) -> Self {
        let (formed, peers) = (store.origin().is_some(), &shared.config.peers);
        let awaited = if shared.config.discovers { UNDISCOVERED.to_owned() } else { peers.join(", ") };
        let waiting_for = (!formed && !awaited.is_empty()).then(|| format!("waiting for {awaited}"));
        shared.status.set(Status { formed, waiting_for, ..shared.status.get() }, None);
        let seed = seed.map(|Seed(checksum)| checksum);
        Formation { shared, store, network, seed, invitation: Mutex::default(), invited: Notify::new() }
    }

    pub(crate) fn identity(&self) -> Identity {
        let held = self.store.origin();
        Identity {
            id: self.store.id(),
            advertised: self.store.node.address(),
            schema: self.store.schema.clone(),
            group: held.map(|origin| origin.group).or(self.invitation.lock().map(|(_, group)| group)),
            seed: held.map_or(self.seed, |origin| origin.seed),
            available: false,
        }
    }

    pub(crate) fn invite(&self, from: SocketAddr, group: u64) {
        self.invitation.lock().get_or_insert((from, group));
        self.invited.notify_one();
    }

    /// Returns when the store holds a group and is ready for Raft.
    pub(crate) async fn run(&self, applier: &mut Applier) -> io::Result<()> {
        let report_full_disk = async {
            loop {
                self.store.full_changed.notified().await;
                self.shared.status.set(Status { disk_full: self.store.disk_full(), ..self.shared.status.get() }, None);
            }
        };
        let form = async {
            match self.store.origin() {
                Some(_) => self.reconfigure().await,
                None => {
                    let image = self.first_snapshot().await?;
                    let is_seeded_table = self.store.is_table(&image.header);
                    let table = if is_seeded_table { Some(self.store.open_seed_table().await?) } else { None };
                    applier.install(image, table).await?;
                }
            }
            self.shared.seed.lock().take();
            self.cover_snapshot_term();
            self.store.flush().await
        };
        race(form, report_full_disk).await
    }

    async fn first_snapshot(&self) -> io::Result<Image> {
        loop {
            if let Some(members) = race(self.invited.notified().map(|()| None), self.await_founding().map(Some)).await {
                return self.found(members).await;
            }
            let Some((from, group)) = *self.invitation.lock() else { continue };
            match self.network.download(from, group).await {
                Ok(image) if !self.identity().conflicts_with(image.header.origin) => {
                    tracing::info!("joining the Raft group of {from}");
                    if !self.store.is_table(&image.header) {
                        return Ok(image);
                    }
                    // A table takes long to copy, so the node joins with no entries, and the leader then has it install one.
                    return self.snapshot_of_new_state(Header { origin: image.header.origin, ..Header::default() }).await;
                }
                Ok(_) => self.report(CannotForm::Conflict(vec!["this node".to_owned(), from.to_string()])),
                Err(cause) => self.report(CannotForm::NoSnapshot { from: from.to_string(), cause: cause.to_string() }),
            }
            sleep(self.shared.config.heartbeat()).await;
            self.invitation.lock().take();
        }
    }

    async fn found(&self, members: Membership) -> io::Result<Image> {
        let first = LogId { term: 0, index: 1 };
        let origin = Origin { group: self.store.node.random().below(1 << 53), seed: self.seed };
        let mut header = Header { schema: self.store.schema.clone(), origin, last: Some(first), ..Header::default() };
        header.set_membership(first, members);
        self.store.record_snapshot_layout();
        let seed = self.shared.seed.lock().clone();
        match seed {
            Some(seed) => self.store.node.offload_for_store(move || Image::encode(header, &seed)).await?,
            None => self.snapshot_of_new_state(header).await,
        }
    }

    async fn snapshot_of_new_state(&self, header: Header) -> io::Result<Image> {
        let header = Header { schema: self.store.schema_in_memory(), ..header };
        let machine = self.shared.machine.clone();
        self.store
            .node
            .offload_for_store(move || Image::encode(header, &machine.snapshot().map_err(io::Error::other)?))
            .await?
    }

    /// Gives a group of one its current address, or its first peers.
    ///
    /// A sole member is its own quorum, so it can begin a term and append a membership without an election. It then leads
    /// only with a quorum of the new members.
    async fn reconfigure(&self) {
        let (mut head, uncommitted_peers) = self.head();
        let (id, alone) = (self.store.id(), self.shared.config.peers.is_empty());
        if uncommitted_peers || !head.membership.addresses.keys().eq([&id]) || (head.grown && !alone) {
            return;
        }
        let members = self.await_founding().await;
        if let Some(last) = head.last.take_if(|_| members.addresses != head.membership.addresses) {
            let mut contents = self.store.contents.lock();
            let term = contents.state.vote.map_or(last.term, |vote| vote.term) + 1;
            contents.state.vote = Some(Vote { term, candidate: id, elected: false });
            if contents.entries.is_empty() {
                contents.state.purged = Some(last);
            }
            drop(contents);
            self.store.push(Entry { id: LogId { term, index: last.index + 1 }, payload: Payload::Membership(members) });
        }
    }

    /// The header at the end of the log, and whether the removal of other members may still be uncommitted.
    fn head(&self) -> (Header, bool) {
        let contents = self.store.contents.lock();
        let mut head = contents.snapshot.clone().unwrap_or_default();
        let committed = head.last.max(contents.state.committed);
        for (_, entry) in contents.entries.range(head.last.map_or(0, |last| last.index + 1)..) {
            head.last = Some(entry.id);
            if let Payload::Membership(membership) = &entry.payload {
                head.set_membership(entry.id, membership.clone());
            }
        }
        let uncommitted_peers = head.grown && head.membership_at > committed;
        (head, uncommitted_peers)
    }

    /// Raft requires a vote at least as new as the log, and a node that has just downloaded its snapshot has none.
    fn cover_snapshot_term(&self) {
        let term = self.store.snapshot_extent().0.map_or(0, |last| last.term);
        self.store.contents.lock().state.vote.get_or_insert(Vote { term, candidate: NOBODY, elected: false });
    }

    /// Polls the peers until this node is the one to form the group, and returns the members.
    async fn await_founding(&self) -> Membership {
        let config = &self.shared.config;
        if config.peers.is_empty() && (!config.discovers || self.store.origin().is_some()) {
            if let Err(reason) = self.check_state_exists(&[], &[]) {
                self.report(reason);
                return std::future::pending().await;
            }
            let own = config.own_name.clone().unwrap_or_else(|| self.store.node.address().to_string());
            return Membership::of_voters([(self.store.id(), own)].into());
        }
        let mut pause = millis(20);
        loop {
            let peers = self.shared.peers.lock().clone();
            if peers.is_empty() {
                sleep(pause).await;
                continue;
            }
            let (mut found, mut missing) = (Vec::new(), Vec::new());
            for (peer, reply) in peers.iter().zip(join_all(peers.iter().map(|peer| self.network.identify(peer))).await) {
                match reply {
                    Ok(identity) => found.push((peer.as_str(), identity)),
                    Err(cause) => missing.push(format!("{peer} ({cause})")),
                }
            }
            let has_state = self.check_state_exists(&found, &missing);
            match has_state.and_then(|()| decide(&self.identity(), self.store.origin(), &found, &missing)) {
                Ok(members) => return members,
                Err(reason) => self.report(reason),
            }
            sleep(pause).await;
            pause = backoff::doubled(pause, self.shared.config.heartbeat());
        }
    }

    /// Fails if the group must not start empty, and neither this node nor a peer that answers has anything to start it from.
    fn check_state_exists(&self, found: &[(&str, Identity)], missing: &[String]) -> Result<(), CannotForm> {
        let Some(advice) = self.shared.config.missing_state else { return Ok(()) };
        if self.store.origin().is_some() || self.seed.is_some() || found.iter().any(|(_, peer)| holds_state(peer)) {
            return Ok(());
        }
        if missing.is_empty() {
            return Err(CannotForm::NoState { advice });
        }
        Err(CannotForm::StateMayBeAway { missing: missing.to_vec(), advice })
    }

    fn report(&self, reason: CannotForm) {
        let reason = reason.to_string();
        if self.shared.status.get().waiting_for.as_ref() != Some(&reason) {
            // An application that names the members also adds them, so the advice is not for its user.
            match self.shared.config.resolver {
                Some(_) => tracing::debug!("{reason}"),
                None => tracing::warn!("{reason}"),
            }
            self.shared.status.set_waiting(Some(reason));
        }
    }
}

fn holds_state(node: &Identity) -> bool {
    node.group.is_some() || node.seed.is_some()
}

/// Why this node does not form the group now. Nodes are given by their addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum CannotForm {
    #[error("{advice}")]
    NoState { advice: &'static str },
    #[error("waiting for {}: {advice}", .missing.join(", "))]
    StateMayBeAway { missing: Vec<String>, advice: &'static str },
    #[error("{0} and {1} are the same node, or have copies of one directory; list each node once")]
    Duplicate(String, String),
    #[error(
        "refusing to form a group: {} each hold their own state; keep one, and move the data of the others away",
        .0.join(" and ")
    )]
    Conflict(Vec<String>),
    #[error("this node ({0}) is not in its list of peers; waiting to be added")]
    Unlisted(String),
    #[error("this node ({0}) is not in its list of peers; it holds its own group: list it, or move its data away")]
    UnlistedWithState(String),
    #[error("waiting for {}; forming a group needs every listed member", .0.join(", "))]
    Missing(Vec<String>),
    #[error("waiting to join the group of {0}; its leader readmits a former member, and a new or removed one must be added")]
    GroupExists(String),
    #[error("waiting for {0} to form the group")]
    OtherFounder(String),
    #[error("cannot download the snapshot of {from}: {cause}")]
    NoSnapshot { from: String, cause: String },
}

/// The members of the group that `me` is to form, or the reason to wait.
fn decide(
    me: &Identity,
    held: Option<Origin>,
    found: &[(&str, Identity)],
    missing: &[String],
) -> Result<Membership, CannotForm> {
    let mut members = BTreeMap::new();
    for (address, peer) in found {
        if let Some(alias) = members.insert(peer.id, (*address).to_owned()) {
            return Err(CannotForm::Duplicate(alias, (*address).to_owned()));
        }
    }
    let listed = members.contains_key(&me.id);
    let holders: Vec<_> = found.iter().filter(|(_, peer)| holds_state(peer)).collect();
    let groups = found.iter().filter_map(|(_, peer)| peer.group).collect_set();
    let adopted = |seed| found.iter().any(|(_, peer)| peer.group.is_some() && peer.seed == Some(seed));
    let seeds = found.iter().filter_map(|(_, peer)| peer.seed).filter(|seed| !adopted(*seed)).count();
    if groups.len() + seeds > 1 || (held.is_some() && holders.len() > 1) {
        return Err(CannotForm::Conflict(holders.iter().map(|(address, _)| (*address).to_owned()).collect()));
    }
    if !listed && (missing.is_empty() || !groups.is_empty()) {
        let own = me.advertised.to_string();
        return Err(if held.is_some() { CannotForm::UnlistedWithState(own) } else { CannotForm::Unlisted(own) });
    }
    if !missing.is_empty() && (held.is_some() || groups.is_empty()) {
        return Err(CannotForm::Missing(missing.to_vec()));
    }
    match holders.into_iter().max_by_key(|(_, peer)| peer.group).or(found.iter().min_by_key(|(_, peer)| peer.advertised)) {
        Some((address, peer)) if peer.group.is_some() && held.is_none() => {
            Err(CannotForm::GroupExists((*address).to_owned()))
        }
        Some((address, peer)) if peer.id != me.id => Err(CannotForm::OtherFounder((*address).to_owned())),
        _ => Ok(Membership::of_voters(members)),
    }
}
