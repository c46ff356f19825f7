//! One node's actors that are not idle, and what each awaits.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
};

use serde::{Deserialize, Serialize};

use super::{BLOCKED_MS, Kind};
use crate::{
    Role,
    management::conditions::Condition,
    node::NodeCore,
    runtime::{
        actor::awaited::Awaited,
        collections::Collect,
        mailbox::AnySlot,
        observers::preview::{self, READY},
    },
};

const ACTORS_MAX: usize = 1000;
/// For one actor.
const WAITS_MAX: usize = 16;
const SENDERS_MAX: usize = 64;
const SCANNED_MESSAGES_MAX: usize = 4096;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    /// The advertised address, which other reports refer to.
    pub node: SocketAddr,
    pub(super) actors: BTreeMap<String, BusyActor>,
    /// The number of omitted actors.
    pub(super) left_out: usize,
    /// Empty for masters and agents, whose conditions the leader already has.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(with = "super::reported_conditions")]
    pub conditions: Vec<Condition>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct BusyActor {
    pub(super) counter: u64,
    /// As in `ActorInfo`.
    pub(super) current: Option<String>,
    pub(super) current_ms: u64,
    /// Waits for actors come first, and timers last, because a timer beside another wait is usually its timeout.
    pub(crate) awaits: Vec<Wait>,
    pub(super) suspended: bool,
    /// Set from a failure until a restart has succeeded.
    pub(super) failures: Option<u32>,
    /// The actor, possibly this one, whose handler holds the thread.
    pub(crate) blocked_by: Option<String>,
    pub(super) queue: usize,
    pub(super) capacity: usize,
    /// The sender of the current request: an address, or `#COUNTER` for an actor of this process.
    pub(super) asked_by: Option<String>,
    /// The type of each such sender's newest queued message. It is filled only for an actor that awaits another.
    pub(super) queued: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Wait {
    pub kind: Kind,
    pub actor: Option<String>,
    pub node: Option<SocketAddr>,
    pub ms: u64,
}

pub(crate) fn report(core: &NodeCore) -> Report {
    let mut slots = core.registry.matching(|slot| {
        let head = slot.head();
        head.current.load(Ordering::Relaxed) != 0 || head.is_suspended() || slot.progress().0 > 0
    });
    slots.extend(core.restarts.slots());
    // Possible causes come before their victims.
    slots.sort_by_cached_key(|slot| {
        let head = slot.head();
        let turn = head.worker.turn_of(slot.counter());
        let is_cause = turn.is_some() || head.is_suspended();
        (Reverse((is_cause, head.in_work(turn).1)), head.name.clone())
    });
    let left_out = slots.len().saturating_sub(ACTORS_MAX);
    slots.truncate(ACTORS_MAX);
    let conditions = if matches!(core.role, Role::Master | Role::Agent) { Vec::new() } else { core.conditions().list() };
    Report { node: core.address(), actors: busy_actors(core, &slots), left_out, conditions }
}

pub(crate) fn busy_actors(core: &NodeCore, slots: &[Arc<dyn AnySlot>]) -> BTreeMap<String, BusyActor> {
    let mut waits: BTreeMap<u64, Vec<Arc<Awaited>>> = BTreeMap::new();
    let mut blockers = BTreeMap::new();
    let mut seen = BTreeSet::new();
    for worker in slots.iter().map(|slot| &slot.head().worker).filter(|worker| seen.insert(worker.index)) {
        for wait in worker.waits.pending() {
            waits.entry(wait.counter).or_default().push(wait);
        }
        let running = worker.running.load(Ordering::Acquire);
        if worker.turn_of(running).is_some_and(|turn| turn.as_millis() as u64 >= BLOCKED_MS) {
            blockers.insert(worker.index, core.sender_name(running));
        }
    }
    let mut actors = BTreeMap::new();
    for slot in slots {
        let own_waits = waits.remove(&slot.counter()).unwrap_or_default();
        let blocked_by = blockers.get(&slot.head().worker.index).cloned();
        actors.insert(slot.head().name.to_string(), describe(&**slot, own_waits, blocked_by));
    }
    actors
}

fn describe(slot: &dyn AnySlot, mut waits: Vec<Arc<Awaited>>, blocked_by: Option<String>) -> BusyActor {
    let head = slot.head();
    let core = &head.node;
    let (current, lasts) = head.in_work(head.worker.turn_of(slot.counter()));
    waits.retain(|wait| current > READY && wait.is_of_current_handler(head));
    waits.sort_by_key(|wait| (wait.target.is_none(), wait.kind == Kind::Timer, wait.since));
    let to_wait = |wait: &Arc<Awaited>| Wait {
        kind: wait.kind,
        actor: wait.target.as_ref().map(|target| target.name.to_string()),
        node: wait.target.as_ref().map(|target| target.node),
        ms: core.clock.now().saturating_sub(wait.since).as_millis() as u64,
    };
    let sender = |from| core.sender_among(from, |_| None);
    let mut queued = BTreeMap::new();
    if waits.iter().any(|wait| wait.target.is_some()) {
        slot.visit_newest(SCANNED_MESSAGES_MAX, &mut |from, message| {
            if queued.len() < SENDERS_MAX {
                queued.entry(from).or_insert_with(|| preview::variant(message));
            }
        });
    }
    let restart = core.restarts.of(slot);
    let (queue, capacity, _) = slot.depth();
    BusyActor {
        counter: slot.counter(),
        current: restart.as_ref().map_or_else(|| core.variants.name(current), |restart| Some(restart.activity())),
        current_ms: lasts.unwrap_or_default().as_millis() as u64,
        awaits: waits.iter().take(WAITS_MAX).map(to_wait).collect(),
        suspended: head.is_suspended(),
        failures: core.restarts.get(&head.name).map(|restart| restart.failures),
        blocked_by,
        queue,
        capacity,
        asked_by: head.asked_by().map(sender),
        queued: queued.into_iter().map(|(from, variant)| (sender(from), variant)).collect_map(),
    }
}
