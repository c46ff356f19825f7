//! The instances of a type, including this one. A libprocess group supplies their addresses, and polls supply the rest.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use libprocess::{collections::Collect, prelude::*};
use parking_lot::Mutex;

use super::{Host, Message};
use crate::{
    formats::Versions,
    keyed::KeyedType,
    protocol::{GetItemVersion, GetUsage, Led, POLL_TIMEOUT, Report, ToHost, Usage},
};

/// A new instance is given partitions once it has been up for this long.
pub(super) const STABLE_AFTER: Duration = secs(3);

/// Raft lists a member by its instance, in the form of `host:port`.
pub(super) fn member_name(instance: u32) -> String {
    format!("instance-{instance}:1")
}

pub(super) fn instance_of(member: &str) -> Option<u32> {
    member.strip_prefix("instance-")?.strip_suffix(":1")?.parse().ok()
}

pub(super) struct Peer {
    pub(super) address: Address,
    pub(super) report: Report,
    /// When it may get its partitions back. `None` if it has not answered its last poll.
    pub(super) stable_at: Option<Duration>,
    /// The last reply of the process at `address`.
    usage: Option<Usage>,
    /// When to ask for that again. `None` while a request is open.
    next_usage: Option<Duration>,
    /// Whether the process at `address` has been asked for its version of items, and has not failed to reply.
    is_asked: bool,
    /// The last known one, which outlasts a restart. 0 until it is known, and `None` if the program has no streams.
    item_version: Option<u16>,
}

pub(super) struct Peers {
    pub(super) group: String,
    instance: u32,
    /// The last report of each instance.
    known: BTreeMap<u32, Peer>,
    asked: BTreeSet<Address>,
    /// Why a node that answers is ignored.
    pub(super) conflicts: BTreeMap<Address, String>,
    /// For the replicas.
    pub(super) addresses: Arc<Mutex<BTreeMap<u32, SocketAddr>>>,
}

impl Peers {
    pub(super) fn new(keyed: &KeyedType) -> Peers {
        Peers {
            group: format!("keyed.{}", keyed.name),
            instance: keyed.site.lock().instance,
            known: BTreeMap::new(),
            asked: BTreeSet::new(),
            conflicts: BTreeMap::new(),
            addresses: Arc::default(),
        }
    }

    pub(super) fn own(&self) -> &Report {
        &self.known[&self.instance].report
    }

    pub(super) fn set_own(&mut self, report: Report, item_version: Option<u16>, ctx: &Context<Host>) {
        let address = ctx.me().pin().address();
        self.insert(address.clone(), report, ctx.clock().now());
        self.on_item_version(&address, Ok(item_version));
    }

    pub(super) fn set_own_led(&mut self, led: BTreeMap<u32, Led>) {
        if let Some(own) = self.known.get_mut(&self.instance) {
            own.report.led = led;
        }
    }

    pub(super) fn live(&self) -> impl Iterator<Item = &Peer> {
        self.known.values().filter(|peer| peer.stable_at.is_some())
    }

    /// The instance, if it is live.
    pub(super) fn get(&self, instance: u32) -> Option<&Peer> {
        self.known.get(&instance).filter(|peer| peer.stable_at.is_some())
    }

    /// Whether scaling down has removed the instance. A live one speaks for itself.
    pub(super) fn is_removed(&self, instance: u32) -> bool {
        self.get(instance).map_or(instance >= self.own().instances, |peer| peer.report.is_leaving())
    }

    pub(super) fn leader_of(&self, partition: u32) -> Option<(&Peer, &Led)> {
        self.live().filter_map(|peer| Some((peer, peer.report.led.get(&partition)?))).max_by_key(|(_, led)| led.term)
    }

    /// The versions that every instance reads. One that has never answered counts as old.
    pub(super) fn common_versions(&self) -> Versions {
        let mut common = self.own().versions;
        for instance in 0..self.own().instances {
            let versions = self.known.get(&instance).map(|peer| peer.report.versions).unwrap_or_default();
            common.event = common.event.min(versions.event);
            common.message = common.message.min(versions.message);
        }
        common
    }

    /// Like [`Peers::common_versions`], for the instances that have streams. `None` while a live one has yet to tell its version.
    pub(super) fn common_item_version(&self) -> Option<u16> {
        if self.live().any(|peer| peer.item_version == Some(0)) {
            return None;
        }
        let of_instance = |instance| self.known.get(&instance).map_or(Some(0), |peer| peer.item_version);
        (0..self.own().instances).filter_map(of_instance).min().or(Some(u16::MAX))
    }

    /// The last known usage of another instance, even if that is down.
    pub(super) fn usage(&self, instance: u32) -> Option<Usage> {
        self.known.get(&instance)?.usage
    }

    /// Whether all other instances are up, and have the space to keep partitions on disk.
    pub(super) fn are_ready_for_disk(&self) -> bool {
        let expected = (0..self.own().instances).chain(self.live().map(|peer| peer.report.instance));
        expected.filter(|instance| *instance != self.instance).all(|instance| {
            self.get(instance).is_some() && self.usage(instance).is_some_and(|usage| usage.used <= usage.capacity)
        })
    }

    fn poll_usage(&mut self, ctx: &mut Context<Host>) {
        let now = ctx.clock().now();
        let others = self.known.values_mut().filter(|peer| peer.report.instance != self.instance);
        for peer in others.filter(|peer| peer.stable_at.is_some()) {
            if peer.next_usage.take_if(|at| now >= *at).is_some() {
                let address = peer.address.clone();
                let usage = ctx.node().pid(&address).ask(GetUsage, POLL_TIMEOUT);
                ctx.pipe(usage, |result| Message::UsageReported(address, result));
            }
        }
    }

    pub(super) fn on_usage(&mut self, address: &Address, result: Result<Usage, AskError>, now: Duration) {
        let Some(peer) = self.known.values_mut().find(|peer| peer.address == *address) else { return };
        peer.next_usage = Some(now);
        if let Ok(usage) = result {
            peer.usage = Some(usage);
        }
    }

    fn poll_item_versions(&mut self, ctx: &mut Context<Host>) {
        for peer in self.known.values_mut().filter(|peer| peer.stable_at.is_some() && !peer.is_asked) {
            peer.is_asked = true;
            let address = peer.address.clone();
            let version = ctx.node().pid(&address).ask(GetItemVersion, POLL_TIMEOUT);
            ctx.pipe(version, |result| Message::ItemVersionReported(address, result));
        }
    }

    pub(super) fn on_item_version(&mut self, address: &Address, result: Result<Option<u16>, AskError>) {
        let Some(peer) = self.known.values_mut().find(|peer| peer.address == *address) else { return };
        peer.is_asked = result.is_ok();
        if let Ok(version) = result {
            peer.item_version = version;
        }
    }

    pub(super) fn poll(&mut self, ctx: &mut Context<Host>) {
        self.poll_usage(ctx);
        self.poll_item_versions(ctx);
        let node = ctx.node();
        let mut addresses: BTreeSet<Address> = node.group_pids(&self.group).iter().map(Pid::address).collect_set();
        // Gossip can take seconds to spread, and a stopping node leaves the group before it hands its partitions over.
        addresses.extend(self.live().flat_map(|peer| peer.report.hosts.iter().cloned()));
        self.conflicts.retain(|address, _| addresses.contains(address));
        for address in addresses {
            node.redial_if_silent(address.node);
            if address.node != node.address() && self.asked.insert(address.clone()) {
                let report = node.pid(&address).ask(ToHost::Report, POLL_TIMEOUT);
                ctx.pipe(report, |result| Message::Reported(address, result));
            }
        }
    }

    pub(super) fn on_report(&mut self, address: Address, result: Result<Report, AskError>, now: Duration) {
        self.asked.remove(&address);
        self.conflicts.remove(&address);
        let report = match result {
            Ok(report) => report,
            Err(cause) => return self.on_silence(&address, cause),
        };
        match self.conflict(&address, &report) {
            Some(conflict) => drop(self.conflicts.insert(address, conflict)),
            None => self.insert(address, report, now),
        }
    }

    fn on_silence(&mut self, address: &Address, cause: AskError) {
        let Some(peer) = self.known.values_mut().find(|peer| peer.address == *address) else { return };
        if peer.stable_at.is_some() && !peer.report.is_stopping {
            tracing::warn!("instance {} of the keyed type {} does not answer: {cause}", peer.report.instance, address.name);
        }
        peer.stable_at = None;
    }

    fn conflict(&self, address: &Address, Report { instance, partitions, .. }: &Report) -> Option<String> {
        let own = self.own().partitions;
        if *partitions != own {
            return Some(format!("instance {instance} has {partitions} partitions, and this one has {own}; use one number"));
        }
        let holder = self.get(*instance)?.address.node;
        (holder != address.node).then(|| format!("{holder} and {} both run as instance {instance}; stop one", address.node))
    }

    fn insert(&mut self, address: Address, report: Report, now: Duration) {
        let mut addresses = self.addresses.lock();
        addresses.retain(|_, node| *node != address.node);
        addresses.insert(report.instance, address.node);
        match self.known.get_mut(&report.instance) {
            Some(peer) if peer.address == address => {
                peer.stable_at.get_or_insert(now + STABLE_AFTER);
                peer.report = report;
            }
            earlier => {
                let item_version = earlier.map_or(Some(0), |peer| peer.item_version);
                let stable_at = Some(now + STABLE_AFTER);
                let peer =
                    Peer { address, report, stable_at, usage: None, next_usage: Some(now), is_asked: false, item_version };
                self.known.insert(peer.report.instance, peer);
            }
        }
    }
}
