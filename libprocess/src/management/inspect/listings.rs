//! Sorted listings of a node's actors, truncated to a limit.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    iter::successors,
    sync::{Arc, atomic::Ordering},
};

use libprocess_wire::Name;
use serde::Serialize;
use serde_json::Value;

use super::{ActorInfo, Branch, SHOWN_MAX, grow, info, listed, node_info, parent, taken_by};
use crate::{
    management::http::{Request, Response, fetch::body_max},
    node::NodeCore,
    runtime::{collections::Collect, mailbox::AnySlot, observers::preview::STOPPING},
};

/// The default for the `limit` parameter.
const LIMIT: usize = 10_000;

/// The maximum for the `limit` parameter, about 25 MB of output.
const LIMIT_MAX: usize = 50_000;

/// Approximate limit on the bytes of message text in one response.
const TEXTS_MAX: usize = 8 << 20;

/// Header with the number of actors that `/__processes__` leaves out: its body is a list as in Mesos.
const LEFT_OUT: &str = "left-out";

/// The sort key. All keys except the name sort in descending order.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Sort {
    /// Queue length, then busy time, so that stuck or busy actors come first.
    Queue,
    Oldest,
    Busy,
    Handled,
    Memory,
    Restarts,
    Name,
}

const SORTS: [(&str, Sort); 7] = [
    ("queue", Sort::Queue),
    ("oldest", Sort::Oldest),
    ("busy", Sort::Busy),
    ("handled", Sort::Handled),
    ("memory", Sort::Memory),
    ("restarts", Sort::Restarts),
    ("name", Sort::Name),
];

impl Sort {
    /// An actor's sort key. Larger values come first.
    fn weight(self, slot: &Arc<dyn AnySlot>, core: &NodeCore) -> [u64; 3] {
        let head = slot.head();
        let (busy, handled) = (head.busy_nanos.load(Ordering::Relaxed), head.handled.load(Ordering::Relaxed));
        match self {
            Sort::Queue => [slot.depth().0 as u64, busy, handled],
            Sort::Oldest => [slot.depth().2.map_or(0, |age| 1 + age.as_millis() as u64), 0, 0],
            Sort::Busy => [busy, handled, 0],
            Sort::Handled => [handled, 0, 0],
            Sort::Memory => [taken_by(slot, core) as u64, 0, 0],
            Sort::Restarts => [u64::from(head.restarts.load(Ordering::Relaxed)), 0, 0],
            Sort::Name => [0; 3],
        }
    }
}

/// Parses the `sort` and `limit` parameters.
fn wanted(request: &Request) -> Result<(Sort, usize), Response> {
    let word = request.query.get("sort").map_or("queue", String::as_str);
    let Some((_, sort)) = SORTS.iter().find(|(known, _)| *known == word) else {
        let known: Vec<&str> = SORTS.iter().map(|(known, _)| *known).collect();
        return Err(Response::error(400, &format!("sort must be one of {}: ?sort=busy", known.join(", "))));
    };
    let limit = match request.query.get("limit").map(|text| text.parse::<usize>()) {
        None => LIMIT,
        Some(Ok(limit @ 1..)) => limit.min(LIMIT_MAX),
        Some(_) => return Err(Response::error(400, "limit must be a number of actors: ?limit=100")),
    };
    Ok((*sort, limit))
}

/// All actors of a node, in display order.
type Sorted = [Arc<dyn AnySlot>];

/// Responds with the requested number of actors, or as many as fit into a message to another node.
fn shown(core: &Arc<NodeCore>, request: &Request, show: fn(&Arc<NodeCore>, &Sorted, usize) -> Response) -> Response {
    let (sort, limit) = match wanted(request) {
        Ok(wanted) => wanted,
        Err(refused) => return refused,
    };
    let mut weighed: Vec<_> = listed(core).into_iter().map(|slot| (Reverse(sort.weight(&slot, core)), slot)).collect();
    // The sort is stable, so ties stay in name order.
    weighed.sort_by_key(|(weight, _)| *weight);
    let all: Vec<_> = weighed.into_iter().map(|(_, slot)| slot).collect();
    fitting(limit, body_max(core), |limit| show(core, &all, limit))
}

/// Builds the response, halving `limit` until it fits into `most` bytes.
fn fitting(mut limit: usize, most: usize, show: impl Fn(usize) -> Response) -> Response {
    loop {
        let response = show(limit);
        if response.body.len() <= most || limit <= 1 {
            return response;
        }
        limit /= 2;
    }
}

#[derive(Serialize)]
struct Top {
    node: Value,
    actors: Vec<ActorInfo>,
    /// Number of omitted actors.
    left_out: usize,
    /// Index and share of busy time.
    threads: Vec<(u32, f64)>,
}

/// `/inspect/top`.
pub(super) fn top(core: &Arc<NodeCore>, request: &Request) -> Response {
    shown(core, request, |core, all, limit| {
        let errors = core.exits.last_errors();
        let actors: Vec<_> = all.iter().take(limit).map(|slot| info(slot, core, &errors)).collect();
        let left_out = all.len() - actors.len();
        Response::json(&Top { node: node_info(core), actors, left_out, threads: core.engine.loads() })
    })
}

#[derive(Serialize)]
struct Tree {
    node: Value,
    tree: Vec<Branch>,
    /// Number of omitted actors.
    left_out: usize,
}

/// `/inspect/tree`.
pub(super) fn tree(core: &Arc<NodeCore>, request: &Request) -> Response {
    shown(core, request, |core, all, limit| {
        let (chosen, errors) = (with_parents(all, limit), core.exits.last_errors());
        let tree = grow(chosen.values().map(|slot| info(slot, core, &errors)).collect());
        Response::json(&Tree { node: node_info(core), tree, left_out: all.len().saturating_sub(chosen.len()) })
    })
}

/// The first actors and their ancestors, up to `limit` in total. A chain that does not fit keeps its topmost actors.
fn with_parents(all: &Sorted, limit: usize) -> BTreeMap<Name, Arc<dyn AnySlot>> {
    let mut chosen: BTreeMap<Name, Arc<dyn AnySlot>> = BTreeMap::new();
    for slot in all {
        if chosen.len() >= limit {
            break;
        }
        let line = successors(Some(slot.clone()), parent).take_while(|slot| !chosen.contains_key(&slot.head().name));
        let (line, remaining) = (line.collect::<Vec<_>>(), limit - chosen.len());
        chosen.extend(line.into_iter().rev().take(remaining).map(|slot| (slot.head().name.clone(), slot)));
    }
    chosen
}

/// One actor as Mesos shows it.
#[derive(Serialize)]
struct Process {
    id: String,
    events: Vec<Event>,
    /// Number of omitted messages.
    left_out: usize,
}

#[derive(Serialize)]
struct Event {
    #[serde(rename = "type")]
    kind: &'static str,
    name: String,
    from: String,
    body: String,
}

/// False once the actor is running `stop` or waiting for its children to exit.
fn is_living(slot: &Arc<dyn AnySlot>) -> bool {
    slot.counter() != 0 && slot.head().current.load(Ordering::Relaxed) != STOPPING
}

/// `/__processes__`. As in Mesos, it omits terminating actors.
pub(super) fn processes(core: &Arc<NodeCore>, request: &Request) -> Response {
    shown(core, request, |core, all, limit| {
        let names: BTreeMap<u64, &Name> = all.iter().map(|slot| (slot.counter(), &slot.head().name)).collect_map();
        let mut texts = 0;
        let process = |slot: &Arc<dyn AnySlot>| {
            let waiting = if texts < TEXTS_MAX { slot.peek(SHOWN_MAX) } else { Vec::new() };
            let events = waiting.into_iter().map(|waiting| {
                texts += waiting.text.len();
                let from = core.sender_among(waiting.from, |counter| names.get(&counter).map(|name| name.to_string()));
                let kind = if waiting.kind == "ExitNotice" { "EXITED" } else { "MESSAGE" };
                Event { kind, name: waiting.kind, from, body: waiting.text }
            });
            let events: Vec<_> = events.collect();
            Process { id: slot.head().name.to_string(), left_out: slot.depth().0.saturating_sub(events.len()), events }
        };
        let living: Vec<_> = all.iter().filter(|slot| is_living(slot)).collect();
        let shown: Vec<_> = living.iter().copied().take(limit).map(process).collect();
        let mut response = Response::json(&shown);
        response.headers.insert(LEFT_OUT.to_owned(), (living.len() - shown.len()).to_string());
        response
    })
}

#[cfg(test)]
mod tests;
