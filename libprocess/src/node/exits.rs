//! Recent actor exits.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use libprocess_wire::{Incarnation, Name, NodeIncarnation};
use parking_lot::Mutex;
use serde::Serialize;

use super::{NodeCore, remote_senders::ELSEWHERE};
use crate::runtime::{
    actor::{
        Exit,
        recent_messages::{Handled, RecentMessages},
    },
    collections::Collect,
    engine::ClockSource,
};

/// Maximum number of retained exits, for normal and abnormal ones separately.
const EXITS_MAX: usize = 1000;

/// A record of an actor's exit.
#[derive(Clone, Debug, Serialize)]
pub struct ExitRecord {
    /// Time since the Unix epoch, in seconds.
    pub at: f64,
    /// Name of the actor.
    pub id: String,
    /// Name and incarnation.
    pub actor: String,
    /// Type of the actor.
    pub kind: String,
    /// The exit reason.
    pub reason: String,
    /// Whether the actor finished normally or was shut down.
    pub orderly: bool,
}

/// A stored exit. It is formatted on demand, since many actors may exit at once and few exits are read.
#[derive(Clone)]
struct Ended {
    /// Since the Unix epoch.
    at: Duration,
    name: Name,
    kind: &'static str,
    counter: u64,
    why: Exit,
    evidence: Evidence,
}

/// What led to an abnormal exit.
#[derive(Clone, Default)]
pub(crate) struct Evidence {
    /// Of a panic.
    pub(crate) location: Option<String>,
    /// With the names of remote senders, which are known only while they are connected. Finding a local sender takes a scan of
    /// all actors, so that is left to the reader.
    messages: Vec<(Handled, Option<String>)>,
}

impl Evidence {
    pub(crate) fn collect(core: &NodeCore, exit: &Exit, recent: &RecentMessages) -> Evidence {
        let location = match exit {
            Exit::Normal | Exit::Shutdown => return Evidence::default(),
            Exit::Panic(text) => crate::runtime::panics::location_of(text),
            _ => None,
        };
        let with_name = |message: Handled| (message, (message.from >= ELSEWHERE).then(|| core.sender_name(message.from)));
        Evidence { location, messages: recent.oldest_first().map(with_name).collect() }
    }
}

/// An exit as `/inspect/exits` shows it.
#[derive(Serialize)]
pub(crate) struct DetailedExit {
    #[serde(flatten)]
    record: ExitRecord,
    location: Option<String>,
    /// Oldest first.
    last_messages: Vec<LastMessage>,
}

#[derive(Serialize)]
struct LastMessage {
    kind: String,
    from: String,
}

/// Separate ring buffers, so that frequent normal exits do not evict failures.
#[derive(Default)]
struct Recent {
    failed: VecDeque<Ended>,
    orderly: VecDeque<Ended>,
}

/// Recent actor exits.
pub struct Exits {
    clock: Arc<ClockSource>,
    node: NodeIncarnation,
    kept: Mutex<Recent>,
}

impl Exits {
    pub(crate) fn new(clock: Arc<ClockSource>, node: NodeIncarnation) -> Exits {
        Exits { clock, node, kept: Mutex::default() }
    }

    pub(crate) fn note(&self, name: &Name, kind: &'static str, counter: u64, why: &Exit, evidence: Evidence) {
        let ended = Ended { at: self.clock.since_epoch(), name: name.clone(), kind, counter, why: why.clone(), evidence };
        let mut kept = self.kept.lock();
        let ring = if why.is_orderly() { &mut kept.orderly } else { &mut kept.failed };
        let oldest = if ring.len() == EXITS_MAX { ring.pop_front() } else { None };
        ring.push_back(ended);
        drop(kept);
        drop(oldest);
    }

    fn record(&self, ended: &Ended) -> ExitRecord {
        let incarnation = Incarnation { node: self.node, counter: ended.counter };
        ExitRecord {
            at: ended.at.as_secs_f64(),
            id: ended.name.to_string(),
            actor: format!("{}#{incarnation}", libprocess_wire::address::escape(&ended.name)),
            kind: ended.kind.to_owned(),
            reason: ended.why.to_string(),
            orderly: ended.why.is_orderly(),
        }
    }

    /// Abnormal exits within this period, oldest first.
    pub fn within(&self, time: Duration) -> Vec<ExitRecord> {
        let since = self.clock.since_epoch().saturating_sub(time);
        self.kept.lock().failed.iter().filter(|ended| ended.at >= since).map(|ended| self.record(ended)).collect()
    }

    /// Like [`Exits::within`], including normal exits.
    pub fn all_within(&self, time: Duration) -> Vec<ExitRecord> {
        self.ended_within(time).iter().map(|ended| self.record(ended)).collect()
    }

    /// The reason of the latest exit of an actor with this name.
    pub fn last_reason(&self, name: &str) -> Option<Exit> {
        self.ended_within(Duration::MAX).into_iter().rfind(|ended| *ended.name == *name).map(|ended| ended.why)
    }

    fn ended_within(&self, time: Duration) -> Vec<Ended> {
        let since = self.clock.since_epoch().saturating_sub(time);
        let kept = self.kept.lock();
        let mut ends: Vec<Ended> =
            kept.failed.iter().chain(&kept.orderly).filter(|ended| ended.at >= since).cloned().collect();
        ends.sort_by_key(|ended| ended.at);
        ends
    }

    /// The exits within this period whose reasons `is_wanted` accepts, oldest first.
    pub(crate) fn detailed(&self, core: &NodeCore, time: Duration, is_wanted: impl Fn(&Exit) -> bool) -> Vec<DetailedExit> {
        let mut ends = self.ended_within(time);
        let mut names: BTreeMap<u64, Name> = ends.iter().map(|ended| (ended.counter, ended.name.clone())).collect_map();
        ends.retain(|ended| is_wanted(&ended.why));
        let senders: BTreeSet<u64> =
            ends.iter().flat_map(|ended| &ended.evidence.messages).map(|(message, _)| message.from).collect_set();
        for slot in core.registry.matching(|slot| senders.contains(&slot.counter())) {
            names.insert(slot.counter(), slot.head().name.clone());
        }
        let local_name = |from| core.sender_among(from, |counter| names.get(&counter).map(Name::to_string));
        let last_message = |(message, remote): (Handled, Option<String>)| LastMessage {
            kind: core.variants.name(message.variant).unwrap_or_default(),
            from: remote.unwrap_or_else(|| local_name(message.from)),
        };
        let detail = |ended: Ended| DetailedExit {
            record: self.record(&ended),
            location: ended.evidence.location,
            last_messages: ended.evidence.messages.into_iter().map(last_message).collect(),
        };
        ends.into_iter().map(detail).collect()
    }

    /// An incarnation's exit reason, if it was abnormal.
    pub(crate) fn reason(&self, counter: u64) -> Option<Exit> {
        self.kept.lock().failed.iter().rev().find(|ended| ended.counter == counter).map(|ended| ended.why.clone())
    }

    /// The last abnormal exit reason of each actor, by name.
    pub(crate) fn last_errors(&self) -> BTreeMap<String, String> {
        self.kept.lock().failed.iter().map(|ended| (ended.name.to_string(), ended.why.to_string())).collect_map()
    }

    /// All retained abnormal exits, oldest first.
    pub fn all(&self) -> Vec<ExitRecord> {
        self.kept.lock().failed.iter().map(|ended| self.record(ended)).collect()
    }
}
