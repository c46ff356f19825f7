//! Inspection of a running node without its actors' cooperation: tree, mailboxes, dead letters and exits.

pub(crate) mod control;
mod listings;
mod metrics;
mod nodes;
mod relations;
pub(crate) mod types;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod waits;

use std::{
    collections::BTreeMap,
    future::{Future, poll_fn},
    pin::pin,
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::Duration,
};

use libprocess_wire::{Incarnation, Reply};
use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;

use crate::{
    DeadLetter, DeadLetterFeed, Strategy, Trace, TraceFilter, TraceRecord,
    management::http::{Access, Request, Response, Writer, pipe},
    node::{Node, NodeCore, within},
    runtime::{
        actor::Inspection,
        advice::Tool,
        engine::Job,
        mailbox::{AnySlot, Control},
        observers::handler_times::HandlerTime,
    },
};

/// Maximum number of messages shown per mailbox.
const SHOWN_MAX: usize = 20;

/// Maximum age of the exits shown.
const EXITS_SHOWN: Duration = Duration::from_secs(3600);

/// A snapshot of an actor's runtime statistics.
#[derive(Clone, Debug, Serialize)]
pub struct ActorInfo {
    /// Name on its node.
    pub id: String,
    /// `name@ip:port#life`.
    pub pid: String,
    /// Type of the actor.
    pub kind: String,
    /// Name of the spawner.
    pub parent: Option<String>,
    /// The restart strategy, if the actor is a supervisor.
    pub strategy: Option<Strategy>,
    /// Variant of the current message, or one of `(starting)`, `(exit notice)`, `(inspected)`, `(stopping)` and `(ready)`,
    /// which means waiting to be scheduled. `None` when idle. During a restart back-off, it is a text such as
    /// `(restarting in 2.0 s, after 3 failures)`.
    pub current: Option<String>,
    /// Milliseconds spent on `current`.
    pub current_ms: Option<f64>,
    /// Number of queued messages.
    pub queue: usize,
    /// Mailbox capacity.
    pub capacity: usize,
    /// Messages dropped by the overflow policy.
    pub displaced: u64,
    /// Age of the oldest queued message in milliseconds, if sampled.
    pub oldest_ms: Option<u64>,
    /// Messages handled in this and earlier incarnations.
    pub handled: u64,
    /// Total busy time in milliseconds.
    pub busy_ms: u64,
    /// Shallow size of the actor and its mailbox in bytes, excluding heap data that they point to.
    pub memory: usize,
    /// Seconds since this incarnation began.
    pub age_secs: u64,
    /// Number of restarts by its supervisor.
    pub restarts: u32,
    /// The last abnormal exit reason.
    pub last_error: Option<String>,
    /// Whether the actor is suspended.
    pub suspended: bool,
    /// Index of the thread that runs it.
    pub thread: u32,
    /// Protocols of its open ports.
    #[doc(alias = "ports")]
    pub doors: Vec<String>,
}

/// Cached size of an incarnation's future by actor type, since a running one cannot be measured.
#[derive(Default)]
pub(crate) struct IncarnationSizes(Mutex<BTreeMap<&'static str, usize>>);

impl IncarnationSizes {
    /// The measured size, or else the cached one; 0 if no actor of that type has been idle yet.
    fn of(&self, kind: &'static str, measured: Option<usize>) -> usize {
        let mut known = self.0.lock();
        if let Some(bytes) = measured {
            known.insert(kind, bytes);
        }
        known.get(kind).copied().unwrap_or(0)
    }
}

/// The actor's parent, if that incarnation is still alive.
fn parent(slot: &Arc<dyn AnySlot>) -> Option<Arc<dyn AnySlot>> {
    let core = &slot.head().node;
    if let Some(restart) = core.restarts.of(&**slot) {
        return core.registry.get(&restart.supervisor);
    }
    let parent = slot.head().family.lock().parent.clone()?;
    parent.slot.upgrade().filter(|slot| slot.counter() == parent.counter)
}

/// The running actors and those that wait for their restart, by name.
fn listed(core: &NodeCore) -> Vec<Arc<dyn AnySlot>> {
    let mut all = core.registry.matching(|_| true);
    all.extend(core.restarts.slots());
    all.sort_by(|a, b| a.head().name.cmp(&b.head().name));
    all.dedup_by(|a, b| a.head().name == b.head().name);
    all
}

/// An actor's shallow size in bytes.
fn taken_by(slot: &Arc<dyn AnySlot>, core: &NodeCore) -> usize {
    let (mailbox, measured) = slot.memory();
    mailbox + core.http().incarnation_sizes.of((slot.head().kind)(), measured)
}

fn info(slot: &Arc<dyn AnySlot>, core: &NodeCore, errors: &BTreeMap<String, String>) -> ActorInfo {
    let head = slot.head();
    let (queue, capacity, oldest) = slot.depth();
    let counter = crate::runtime::actor::lifecycle::present(&**slot);
    let incarnation = (counter != 0).then_some(Incarnation { node: core.incarnation, counter });
    // Read this first, so that a turn that ends meanwhile is counted next time instead of twice.
    let busy = Duration::from_nanos(head.busy_nanos.load(Ordering::Acquire));
    let turn = head.worker.turn_of(counter);
    let (current, lasts) = head.in_work(turn);
    let strategy = head.family.lock().relations.as_ref().and_then(|relations| relations.strategy);
    ActorInfo {
        id: head.name.to_string(),
        pid: slot.pid().with_incarnation(incarnation).to_string(),
        kind: (head.kind)().to_owned(),
        parent: parent(slot).map(|parent| parent.head().name.to_string()),
        strategy,
        current: core.restarts.of(&**slot).map_or_else(|| core.variants.name(current), |restart| Some(restart.activity())),
        current_ms: lasts.map(|time| time.as_micros() as f64 / 1000.0),
        queue,
        capacity,
        displaced: slot.displaced(),
        oldest_ms: oldest.map(|age| age.as_millis() as u64),
        handled: head.handled.load(Ordering::Relaxed),
        busy_ms: (busy + turn.unwrap_or_default()).as_millis() as u64,
        memory: taken_by(slot, core),
        age_secs: core.clock.now().as_secs().saturating_sub(u64::from(slot.started_secs())),
        restarts: head.restarts.load(Ordering::Relaxed),
        last_error: errors.get(&*head.name).cloned(),
        suspended: head.is_suspended(),
        thread: head.worker.index,
        doors: core.ports.protocols(&head.name).into_iter().map(str::to_owned).collect(),
    }
}

/// Depth limit of the tree. Consumers recurse over it, and JSON parsers reject more than 128 nesting levels.
const LEVELS_MAX: usize = 50;

/// An actor and its children.
#[derive(Clone, Debug, Serialize)]
pub struct Branch {
    /// The actor itself.
    #[serde(flatten)]
    pub actor: ActorInfo,
    /// Its children, by name.
    pub children: Vec<Branch>,
    /// Number of descendants omitted below the depth limit of 50. [`Node::list_actors`] and `/inspect/top` list them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub only_in_top: Option<usize>,
}

type ByParent = BTreeMap<Option<String>, Vec<ActorInfo>>;

fn branches(of: &Option<String>, by_parent: &mut ByParent, levels: usize) -> Vec<Branch> {
    let actors = by_parent.remove(of).unwrap_or_default();
    actors
        .into_iter()
        .map(|actor| {
            let id = Some(actor.id.clone());
            let (children, only_in_top) = match levels {
                1 => (Vec::new(), take_below(id, by_parent)),
                _ => (branches(&id, by_parent, levels - 1), None),
            };
            Branch { actor, children, only_in_top }
        })
        .collect()
}

/// Removes all descendants of an actor, and returns their number if there are any.
fn take_below(actor: Option<String>, by_parent: &mut ByParent) -> Option<usize> {
    let (mut count, mut parents) = (0, vec![actor]);
    while let Some(parent) = parents.pop() {
        let children = by_parent.remove(&parent).unwrap_or_default();
        count += children.len();
        parents.extend(children.into_iter().map(|child| Some(child.id)));
    }
    (count > 0).then_some(count)
}

/// Builds the actor tree.
fn grow(actors: Vec<ActorInfo>) -> Vec<Branch> {
    let mut by_parent = ByParent::new();
    for actor in actors {
        by_parent.entry(actor.parent.clone()).or_default().push(actor);
    }
    let mut tree = branches(&None, &mut by_parent, LEVELS_MAX);
    // Children whose parent has just exited appear as roots until they exit too.
    let left = by_parent.into_values().flatten();
    tree.extend(left.map(|actor| Branch { actor, children: Vec::new(), only_in_top: None }));
    tree
}

impl Node {
    /// All actors, by name.
    pub fn list_actors(&self) -> Vec<ActorInfo> {
        let errors = self.core.exits.last_errors();
        listed(&self.core).iter().map(|slot| info(slot, &self.core, &errors)).collect()
    }

    /// The actor tree, limited to 50 levels.
    pub fn tree(&self) -> Vec<Branch> {
        grow(self.list_actors())
    }

    /// Sampled handler times of an actor, by message variant.
    pub fn handler_times(&self, name: &str) -> Vec<HandlerTime> {
        self.core.registry.get(name).map(|slot| times(&slot, &self.core)).unwrap_or_default()
    }

    /// The queued messages of the named actor, or `None` if it does not exist. Works even if the actor is stuck.
    pub fn mailbox(&self, name: &str) -> Option<Vec<crate::QueuedMessage>> {
        self.core.registry.get(name).map(|slot| slot.peek(SHOWN_MAX))
    }
}

fn node_info(core: &NodeCore) -> serde_json::Value {
    json!({
        "address": core.address().to_string(),
        "life": format!("{:016x}", core.incarnation),
        "role": core.role.to_string(),
        "actors": core.registry.len(),
        "uptime_secs": core.clock.now().as_secs_f64(),
    })
}

fn times(slot: &Arc<dyn AnySlot>, core: &NodeCore) -> Vec<HandlerTime> {
    let times = slot.head().family.lock().relations.as_ref().and_then(|relations| relations.times.clone());
    times.map(|times| times.shown(|number| core.variants.name(number))).unwrap_or_default()
}

pub(crate) fn name_in(request: &Request) -> Result<String, Response> {
    match request.rest.trim_start_matches('/') {
        "" => Err(Response::error(400, "missing actor name; use a path such as /inspect/mailbox/<id>")),
        name => Ok(name.to_owned()),
    }
}

pub(crate) fn nobody(core: &NodeCore, name: &str) -> Response {
    if let Some(restart) = core.restarts.get(name) {
        return Response::error(404, &format!("{name} is not running {}; {} shows why", restart.activity(), Tool::Exits));
    }
    Response::error(404, &format!("no actor named {name} on this node; {} lists them", Tool::Tree))
}

fn mailbox(core: &Arc<NodeCore>, request: &Request) -> Response {
    let name = match name_in(request) {
        Ok(name) => name,
        Err(response) => return response,
    };
    match core.registry.get(&name).or_else(|| core.restarts.get(&name).map(|restart| restart.slot)) {
        Some(slot) => {
            let actor = info(&slot, core, &core.exits.last_errors());
            let messages: Vec<_> = slot.peek(SHOWN_MAX).into_iter().map(|waiting| named(core, waiting)).collect();
            let awaits = awaits(core, &slot);
            Response::json(
                &json!({ "actor": actor, "awaits": awaits, "messages": messages, "handler_times": times(&slot, core) }),
            )
        }
        None => nobody(core, &name),
    }
}

/// What holds up an actor, in phrases such as `awaits a timer (2.0 s)`.
fn awaits(core: &NodeCore, slot: &Arc<dyn AnySlot>) -> Vec<String> {
    let Some((name, actor)) = waits::busy_actors(core, std::slice::from_ref(slot)).pop_first() else { return Vec::new() };
    match actor.blocked_by {
        Some(blocker) if blocker == name => vec!["blocks its thread".to_owned()],
        Some(blocker) => vec![format!("shares a thread that {blocker} blocks")],
        None => actor.awaits.iter().map(ToString::to_string).collect(),
    }
}

fn exits(core: &Arc<NodeCore>, request: &Request) -> Response {
    let Ok(within) = request.query.get("within").map_or(Ok(EXITS_SHOWN), |text| text.parse().map(Duration::from_secs))
    else {
        return Response::error(400, "within must be a number of seconds: /inspect/exits?within=600");
    };
    let wants_all = request.query.get("all").is_some_and(|all| all != "0");
    Response::json(&core.exits.detailed(core, within, |exit| wants_all || !exit.is_orderly()))
}

/// A queued message as JSON, with the sender's name if it is still alive.
fn named(core: &NodeCore, waiting: crate::QueuedMessage) -> serde_json::Value {
    let from = core.sender_name(waiting.from);
    json!({ "age_ms": waiting.age_ms, "from": from, "kind": waiting.kind, "size": waiting.size, "text": waiting.text })
}

/// Adds the built-in inspection endpoints.
pub(crate) fn serve(core: &Arc<NodeCore>, version: &'static str, flags: BTreeMap<String, String>) {
    let weak = || Arc::downgrade(core);
    let gone = || Response::error(503, "the node is shutting down");
    let with = move |me: std::sync::Weak<NodeCore>, answer: fn(&Arc<NodeCore>, &Request) -> Response| {
        move |request: &Request| me.upgrade().map_or_else(gone, |core| answer(&core, request))
    };
    let health =
        with(weak(), |core, _| core.conditions().respond(|kind| kind == crate::management::conditions::Kind::ActorStuck));
    core.route_fn("/health", Access::Open, "200 once the node serves its routes, unless it is stuck", health);
    core.route_fn("/version", Access::Open, "version of this program", move |_| {
        Response::json(&json!({ "version": version }))
    });
    core.route_fn("/flags", Access::Read, "flags and their values, secrets hidden", move |_| {
        Response::json(&json!({ "flags": flags }))
    });
    let help = "actors and their queued messages; ?sort= and ?limit= as for /inspect/top";
    core.route_look("/__processes__", Access::Read, help, listings::processes);
    core.route_look("/inspect/tree", Access::Read, TREE_HELP, listings::tree);
    core.route_look("/inspect/top", Access::Read, TOP_HELP, listings::top);
    core.route_fn(
        "/inspect/mailbox/",
        Access::Read,
        "an actor's queued messages: /inspect/mailbox/<id>",
        with(weak(), mailbox),
    );
    core.route_fn("/inspect/deadletters", Access::Read, "undeliverable messages", {
        with(weak(), |core, _| {
            let letters = &core.dead_letters;
            let by: Vec<_> =
                letters.by_receiver().into_iter().map(|(to, count)| json!({ "to": to, "count": count })).collect();
            Response::json(&json!({ "total": letters.total(), "by_receiver": by, "newest": letters.samples() }))
        })
    });
    core.route_job("/inspect/deadletters/follow", Access::Read, LETTERS_HELP, letters);
    core.route_fn("/inspect/connections", Access::Read, "connections to other nodes", {
        with(weak(), |core, _| Response::json(&crate::network::transport::connections::with_states(core)))
    });
    let help = "abnormal exits in the last hour or ?within=SECONDS; ?all=1 includes normal exits";
    core.route_look("/inspect/exits", Access::Read, help, exits);
    core.route_look(waits::ROUTE, Access::Read, "the actors that are not idle, and what they await", |core, _| {
        Response::json(&waits::report(core))
    });
    core.route_look("/inspect/types", Access::Read, "queues, handler time and restarts by actor type", |core, _| {
        Response::json(&json!({ "types": types::by_type(core) }))
    });
    core.route_fn("/inspect/log", Access::Read, "the last lines of this process's log", |_| {
        Response::json(&json!({ "lines": crate::runtime::logging::recent_lines() }))
    });
    core.route_fn("/inspect/cluster", Access::Read, "members, names and groups of the cluster", {
        with(weak(), |core, _| {
            let mut shown = core.directory.shown();
            // Identifies this node among the members.
            shown["node"] = json!(core.address());
            Response::json(&shown)
        })
    });
    core.route_fn("/help/", Access::Read, "this node's endpoints: /help/<id>/<route>, ?format=json", {
        with(weak(), |core, request| crate::management::http::help(core, request))
    });
    core.route_job("/inspect/trace/", Access::Read, TRACE_HELP, trace);
    core.route_job("/inspect/state/", Access::Read, "an actor's state: /inspect/state/<id>", state);
    let help = "an actor's links and monitors: /inspect/relations/<id>";
    core.route_look("/inspect/relations/", Access::Read, help, relations::list);
    nodes::serve(core);
    metrics::serve(core);
}

/// The only view that needs the actor's cooperation.
async fn state(core: Arc<NodeCore>, request: Request) -> Response {
    let name = match name_in(&request) {
        Ok(name) => name,
        Err(response) => return response,
    };
    let Some(slot) = core.registry.get(&name) else { return nobody(&core, &name) };
    let (reply, answer) = Reply::<Inspection>::pair();
    if slot.control(slot.counter(), Control::Inspect(reply)).is_err() {
        return nobody(&core, &name);
    }
    match within(&core, Duration::from_secs(5), answer).await {
        Ok(inspection) => Response::json(&inspection),
        Err(error) => {
            let handler = core.variants.name(slot.head().current.load(Ordering::Relaxed));
            let facts = Vec::from_iter(
                handler.map(|name| format!("is still in the handler of {name}")).into_iter().chain(awaits(&core, &slot)),
            );
            let why = match facts.is_empty() {
                true => error.to_string(),
                false => format!("it {}; {} finds the cause", facts.join(" and "), Tool::Why("")),
            };
            Response::error(504, &format!("cannot get the state of {name}: {why}"))
        }
    }
}

const TREE_HELP: &str = "the tree of actors, up to 50 levels; ?sort= and ?limit= as for /inspect/top";

const TOP_HELP: &str = "actors with queue, busy time and restarts; ?limit= (default 10000); ?sort= by queue, oldest, busy, \
 handled, memory, restarts or name";

const TRACE_HELP: &str = "streams an actor's handled messages as JSON lines: /inspect/trace/<id>?type=&from=&sample=&limit=";

/// Heartbeat interval, which bounds the time to detect a disconnected reader.
const TRACE_BEAT: Duration = Duration::from_secs(1);

/// Streams a trace until its limit is reached or the reader disconnects.
async fn trace(core: Arc<NodeCore>, request: Request) -> Response {
    let number = |key: &str, default: u64| match request.query.get(key) {
        None => Ok(default),
        Some(text) => text.parse().map_err(|_| Response::error(400, &format!("{key} must be a number: ?{key}=10"))),
    };
    let (sample, limit) = match (number("sample", 1), number("limit", u64::MAX)) {
        (Ok(sample), Ok(limit)) => (sample, limit),
        (Err(refused), _) | (_, Err(refused)) => return refused,
    };
    let actor = match request.rest.is_empty() {
        true => None,
        false => match name_in(&request) {
            Ok(name) if core.registry.get(&name).is_none() => return nobody(&core, &name),
            Ok(name) => Some(name),
            Err(response) => return response,
        },
    };
    let word = |key: &str| request.query.get(key).cloned();
    let filter = TraceFilter { actor, message: word("type"), from: word("from"), sample };
    let Some(trace) = Node::from_core(core.clone()).trace(filter) else {
        return Response::error(503, "too many traces are open on this node");
    };
    stream(&core, trace, limit)
}

const LETTERS_HELP: &str = "streams dead letters as JSON lines";

/// Streams dead letters until the reader disconnects.
async fn letters(core: Arc<NodeCore>, _request: Request) -> Response {
    match core.dead_letters.follow() {
        Some(feed) => stream(&core, feed, u64::MAX),
        None => Response::error(503, "too many dead letter feeds are open on this node"),
    }
}

/// A source of streamed records.
trait Feed: Send + 'static {
    type Record: Serialize + Send;

    /// None once the node is gone.
    fn next(&mut self) -> impl Future<Output = Option<Self::Record>> + Send;
    /// Number of records dropped because the reader fell behind.
    fn lost(&self) -> u64;
}

impl Feed for Trace {
    type Record = TraceRecord;

    async fn next(&mut self) -> Option<TraceRecord> {
        Trace::next(self).await
    }

    fn lost(&self) -> u64 {
        Trace::lost(self)
    }
}

impl Feed for DeadLetterFeed {
    type Record = DeadLetter;

    async fn next(&mut self) -> Option<DeadLetter> {
        DeadLetterFeed::next(self).await
    }

    fn lost(&self) -> u64 {
        DeadLetterFeed::lost(self)
    }
}

/// A streamed response with one line per record. Empty lines are heartbeats.
fn stream(core: &Arc<NodeCore>, feed: impl Feed, limit: u64) -> Response {
    let (writer, reader) = pipe();
    // The job holds the node for at most one heartbeat, so an abandoned reader cannot keep it alive.
    Job::start(&core.inspection_worker(), tell(Arc::downgrade(core), feed, writer, limit));
    Response::stream("application/x-ndjson", reader)
}

async fn tell<F: Feed>(core: std::sync::Weak<NodeCore>, mut feed: F, writer: Writer, limit: u64) {
    let (mut told, mut lost) = (0, 0);
    while told < limit {
        let next = {
            let Some(core) = core.upgrade() else { break };
            let mut sleep = pin!(core.sleep(TRACE_BEAT));
            let mut next = pin!(feed.next());
            let mut gone = pin!(writer.reader_closed());
            poll_fn(|cx| {
                if gone.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(Next::ReaderGone);
                }
                if let Poll::Ready(record) = next.as_mut().poll(cx) {
                    return Poll::Ready(record.map_or(Next::Over, Next::Record));
                }
                sleep.as_mut().poll(cx).map(|()| Next::Beat)
            })
            .await
        };
        let mut line = Vec::new();
        if feed.lost() > lost {
            lost = feed.lost();
            line.extend(format!("{{\"lost\":{lost}}}\n").into_bytes());
        }
        match next {
            Next::ReaderGone => return,
            Next::Over => break,
            Next::Beat => line.push(b'\n'),
            Next::Record(record) => {
                told += 1;
                line.extend(serde_json::to_vec(&record).unwrap_or_default());
                line.push(b'\n');
            }
        }
        if writer.write(line).await.is_err() {
            return;
        }
    }
    writer.close();
}

enum Next<R> {
    Record(R),
    Beat,
    Over,
    ReaderGone,
}
