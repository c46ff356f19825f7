//! Operator control of actors: suspend, resume, stop, kill and log level, with an audit log.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use parking_lot::Mutex;
use serde::Serialize;
use serde_json::json;

use crate::{
    management::http::{Access, Request, Response},
    network::FETCHER,
    node::{Node, NodeCore},
    runtime::{
        actor::lifecycle::{StopCause, present, set_stop_cause},
        engine::Job,
        logging,
        mailbox::{AnySlot, Control},
        supervisor::end_and_wait,
    },
    storage::journal::is_journal,
};

/// Capacity of the audit log.
const ACTS_MAX: usize = 200;

/// Default duration of a log level override.
const RAISED_FOR: Duration = Duration::from_secs(600);

/// An audit record of an operator's action.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct AuditRecord {
    /// Time since the Unix epoch, in seconds.
    pub at: f64,
    /// The operator's principal, or role and node.
    pub who: String,
    /// What was done.
    pub act: String,
    /// The actor, or `(all)`.
    pub to: String,
}

/// A node's audit log of recent operator actions.
#[derive(Default)]
pub(crate) struct AuditLog(Mutex<VecDeque<AuditRecord>>);

impl NodeCore {
    fn acted(&self, request: &Request, act: &str, to: &str) {
        let who = request.describe_caller();
        tracing::warn!(%who, act, to, "operator action");
        let at = self.clock.since_epoch().as_secs_f64();
        let mut acts = self.http().acts.0.lock();
        if acts.len() == ACTS_MAX {
            acts.pop_front();
        }
        acts.push_back(AuditRecord { at, who, act: act.to_owned(), to: to.to_owned() });
    }
}

/// # Inspection and tracing
/// ```
/// # use libprocess::prelude::*;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// println!("{:#?}", node.mailbox("shop"));
/// # Ok(()) }
/// ```
impl Node {
    /// Recent operator actions on this node, oldest first.
    pub fn audit_log(&self) -> Vec<AuditRecord> {
        self.core.http().acts.0.lock().iter().cloned().collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Suspend,
    Resume,
    Stop,
    Kill,
}

const ACTIONS: [(&str, Action, &str); 4] = [
    ("suspend", Action::Suspend, "POST /operate/suspend/<id>: suspends an actor; its messages stay queued"),
    ("resume", Action::Resume, "POST /operate/resume/<id>: resumes an actor"),
    ("stop", Action::Stop, "POST /operate/stop/<id>: stops an actor, and kills it after its shutdown time"),
    ("kill", Action::Kill, "POST /operate/kill/<id>: ends an actor at once; its supervisor may restart it"),
];

/// Adds the operator control endpoints.
pub(crate) fn serve(core: &Arc<NodeCore>) {
    for (verb, action, help) in ACTIONS {
        let me = Arc::downgrade(core);
        core.route_fn(&format!("/operate/{verb}/"), Access::Operate, help, move |request| {
            me.upgrade().map_or_else(
                || Response::error(503, "the node is shutting down"),
                |core| apply(&core, request, verb, action),
            )
        });
    }
    let me = Arc::downgrade(core);
    let help = "POST /operate/loglevel/<id>?level=&duration=: overrides an actor's log level; level=default resets it";
    core.route_fn("/operate/loglevel/", Access::Operate, help, move |request| {
        me.upgrade().map_or_else(|| Response::error(503, "the node is shutting down"), |core| log_level(&core, request))
    });
    let me = Arc::downgrade(core);
    core.route_fn("/inspect/acts", Access::Read, "audit log of operator actions", move |_| {
        let acts = me.upgrade().map(|core| Node::from_core(core).audit_log()).unwrap_or_default();
        Response::json(&acts)
    });
    let me = Arc::downgrade(core);
    let help = "raises the log level temporarily: ?level=&duration=; without parameters, shows the level";
    core.route_fn("/logging/toggle", Access::Write, help, move |request| {
        me.upgrade().map_or_else(|| Response::error(503, "the node is shutting down"), |core| toggle(&core, request))
    });
}

/// The actor and incarnation that the request names, or an error response. `?life=` requires a specific incarnation.
fn target(core: &NodeCore, request: &Request) -> Result<(String, Arc<dyn AnySlot>, u64), Response> {
    if request.method != "POST" {
        return Err(Response::error(405, "this endpoint requires POST"));
    }
    let name = crate::management::inspect::name_in(request)?;
    let slot = core.registry.get(&name).ok_or_else(|| crate::management::inspect::nobody(core, &name))?;
    let incarnation = libprocess_wire::Incarnation { node: core.incarnation, counter: present(&*slot) };
    if let Some(meant) = request.query.get("life").filter(|meant| **meant != incarnation.to_string()) {
        let why =
            format!("{name} is incarnation {incarnation}, not {meant}; omit the incarnation to address the current one");
        return Err(Response::error(404, &why));
    }
    Ok((name, slot, incarnation.counter))
}

/// Why this actor must not be suspended or stopped, if the node depends on it.
fn why_needed(name: &str, slot: &dyn AnySlot) -> Option<String> {
    if name == FETCHER {
        let why = "without it, no actor could be resumed or controlled";
        return Some(format!("the actor {name} serves operator requests: {why}"));
    }
    let why = "suspending it blocks them and stopping it stops the node; control those actors or stop the node instead";
    is_journal(slot).then(|| format!("durable actors write through the actor {name}: {why}"))
}

fn apply(core: &NodeCore, request: &Request, verb: &str, action: Action) -> Response {
    let (name, slot, counter) = match target(core, request) {
        Ok(target) => target,
        Err(refused) => return refused,
    };
    if action != Action::Resume
        && let Some(why) = why_needed(&name, &*slot)
    {
        return Response::error(409, &why);
    }
    core.acted(request, verb, &name);
    let actor = super::waits::busy_actors(core, std::slice::from_ref(&slot)).remove(&name);
    match action {
        Action::Suspend | Action::Resume => {
            let control = if action == Action::Suspend { Control::Suspend } else { Control::Resume };
            if slot.control(counter, control).is_err() {
                return crate::management::inspect::nobody(core, &name);
            }
        }
        Action::Stop => stop(slot, counter),
        Action::Kill => slot.kill(counter),
    }
    let mut done = json!({ "actor": name, "act": verb });
    if let Some(blocker) = actor.and_then(|actor| actor.blocked_by) {
        done["blocked_by"] = blocker.into();
    }
    Response::json(&done)
}

fn stop(slot: Arc<dyn AnySlot>, counter: u64) {
    set_stop_cause(&*slot, counter, &Arc::new(StopCause::Operator));
    // Sent here as well, so that the actor takes no further message once the operator has the response.
    let _exited = slot.control(counter, Control::Stop(crate::Exit::Shutdown));
    let core = slot.head().node.clone();
    Job::start(&core.inspection_worker(), async move {
        let _exited = end_and_wait(&core, &slot, counter, slot.head().shutdown()).await;
    });
}

fn duration_in(request: &Request) -> Result<Option<Duration>, Response> {
    let Some(text) = request.query.get("duration") else { return Ok(None) };
    let read = libprocess_wire::units::lenient_duration(text).filter(|time| !time.is_zero());
    read.map(Some).ok_or_else(|| Response::error(400, "duration must be a number and a unit: duration=10mins"))
}

fn log_level(core: &Arc<NodeCore>, request: &Request) -> Response {
    let asked = target(core, request).and_then(|(name, ..)| Ok((name, duration_in(request)?)));
    let (name, time) = match asked {
        Ok(asked) => asked,
        Err(refused) => return refused,
    };
    let word = request.query.get("level").map_or("", String::as_str);
    let level = match word {
        "default" => None,
        word => match logging::parse(word) {
            Ok(level) => Some(level),
            Err(why) => return Response::error(400, &why),
        },
    };
    core.acted(request, &format!("log level {word}"), &name);
    let change = logging::raise_actor(&name, level);
    let time = time.unwrap_or(RAISED_FOR);
    if level.is_some() {
        take_back_after(core, time, change);
    }
    Response::json(&json!({ "actor": name, "level": word, "for_secs": level.map(|_| time.as_secs_f64()) }))
}

fn toggle(core: &Arc<NodeCore>, request: &Request) -> Response {
    let now = || logging::level().map_or("default", |level| level.as_str()).to_lowercase();
    let Some(word) = request.query.get("level") else {
        return match request.query.contains_key("duration") {
            true => Response::error(400, "missing level; use level=debug&duration=10mins"),
            false => Response::text(format!("{}\n", now())),
        };
    };
    // Mesos clients send glog's verbosity.
    let word = match word.parse::<u32>() {
        Ok(0) => "info",
        Ok(1) => "debug",
        Ok(_) => "trace",
        Err(_) => word.as_str(),
    };
    let asked = logging::parse(word).map_err(|why| Response::error(400, &why));
    let (level, time) = match asked.and_then(|level| Ok((level, duration_in(request)?))) {
        Ok((level, Some(time))) => (level, time),
        Ok((_, None)) => return Response::error(400, "missing duration; use level=debug&duration=10mins"),
        Err(refused) => return refused,
    };
    // As in Mesos, the level can be raised for a time, not lowered.
    if level < core.settings().log_level {
        return Response::error(400, &format!("the level is already {}", core.settings().log_level));
    }
    core.acted(request, &format!("log level {word}"), "(all)");
    take_back_after(core, time, logging::raise(Some(level)));
    Response::text(format!("{} for {}s\n", now(), time.as_secs_f64()))
}

/// Reverts a log level override after `time`, unless a later one has replaced it.
fn take_back_after(core: &Arc<NodeCore>, time: Duration, change: logging::Change) {
    let worker = core.engine.main_worker();
    worker.arm(worker.now() + time, crate::runtime::engine::Fire::Run(Box::new(move || logging::revert(change))));
}
