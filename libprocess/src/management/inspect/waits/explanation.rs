//! A chain of waits in words, with its cause and its fix.

use std::{fmt, net::SocketAddr};

use libprocess_wire::Address;
use serde::{Deserialize, Serialize};

use super::{Kind, Wait, report::BusyActor};
use crate::runtime::advice::Tool;

/// Where a chain of waits ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cause {
    Deadlock,
    PossibleDeadlock,
    Suspended,
    BlockedThread,
    UnreachableNode,
    SlowDisk,
    Timer,
    Restarting,
    OtherFuture,
    Working,
    Idle,
    #[serde(other)]
    Unknown,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Explanation {
    pub cause: Cause,
    pub summary: String,
    pub steps: Vec<Step>,
    /// In a cycle, the index of the step that the last one awaits.
    pub cycle_from: Option<usize>,
    pub fix: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    pub actor: String,
    pub node: SocketAddr,
    /// The name that commands take.
    pub label: String,
    /// The type of the current message.
    pub message: Option<String>,
    pub wait: Option<Wait>,
    /// The type of the request whose reply is awaited.
    pub request: Option<String>,
    /// The rest of a sentence that begins with `label`.
    pub text: String,
}

impl Explanation {
    pub(super) fn new(cause: Cause, steps: Vec<Step>, cycle_from: Option<usize>) -> Explanation {
        let last = steps.last().map_or("", |step| &step.label);
        let in_cycle = steps.len() - cycle_from.unwrap_or(0);
        let (summary, fix) = match cause {
            Cause::Deadlock => (
                format!("deadlock: {in_cycle} actors await each other"),
                format!("{} ends it; to prevent it, replace one await with ctx.request or ctx.pipe", Tool::Kill(last)),
            ),
            Cause::PossibleDeadlock => (
                format!("possible deadlock: {in_cycle} actors await each other, but another actor may still reply"),
                format!("if it lasts, {} ends it", Tool::Kill(last)),
            ),
            Cause::Suspended => (format!("suspended: {last} handles no messages"), format!("run {}", Tool::Resume(last))),
            Cause::BlockedThread => (
                format!("blocked thread: a handler of {last} holds its thread, so no other actor runs there"),
                "move the slow call into node.offload, or start the actor with .blocking(); no command can interrupt the call"
                    .to_owned(),
            ),
            Cause::UnreachableNode => (
                format!("unreachable node: the node of {last} could not be asked"),
                format!("check its process and its network; {} shows the links to it", Tool::Connections),
            ),
            Cause::SlowDisk => (
                format!("slow disk: {last} awaits its node's journal"),
                "if it lasts, check the load and the free space of the journal's disk".to_owned(),
            ),
            Cause::Timer => (
                format!("timer: {last} sleeps in a handler, or awaits something with a timeout"),
                "use ctx.after or ctx.pipe, so that it handles other messages meanwhile".to_owned(),
            ),
            Cause::Restarting => (format!("restart back-off: {last} has not started again after a failure"), format!("{} shows why", Tool::Exits)),
            Cause::OtherFuture => (
                format!("slow handler: {last} awaits something that is not recorded, such as I/O, a lock or a channel"),
                format!("{} ends it; to keep the mailbox moving, run the future with ctx.pipe", Tool::Kill(last)),
            ),
            Cause::Working => {
                (format!("not stuck: {last} is handling messages"), format!("{} shows their times", Tool::Mailbox(last)))
            }
            Cause::Idle if steps.len() == 1 => (
                format!("not stuck: {last} has no messages"),
                format!("if it should have some, see {} and {}", Tool::DeadLetters, Tool::Connections),
            ),
            Cause::Idle => (
                format!("no reply yet: {last} has stored or forwarded the request, or a message is in transit"),
                format!("see {} and {}", Tool::State(last), Tool::Connections),
            ),
            Cause::Unknown => {
                (format!("unknown: the node of {last} has too many busy actors"), format!("see {}", Tool::Mailbox(last)))
            }
        };
        Explanation { cause, summary, steps, cycle_from, fix }
    }

    /// The summary, and an indented line for each step.
    pub fn lines(&self) -> Vec<String> {
        let steps = self.steps.iter().map(|step| format!("  {} {}", step.label, step.text));
        std::iter::once(self.summary.clone()).chain(steps).collect()
    }
}

fn seconds(ms: u64) -> String {
    format!("{:.1} s", ms as f64 / 1000.0)
}

impl BusyActor {
    pub(super) fn activity(&self) -> String {
        match &self.current {
            // The names of activities other than messages are in parentheses.
            Some(activity) if activity.starts_with('(') => format!("is in the state {activity}"),
            Some(message) if self.awaits.is_empty() => format!("handles {message} ({})", seconds(self.current_ms)),
            Some(message) => format!("handles {message}"),
            None if self.suspended => format!("is suspended (queued messages: {})", self.queue),
            None => format!("waits for its thread (queued messages: {})", self.queue),
        }
    }
}

impl Wait {
    pub(super) fn describe(&self, target: &str, request: Option<&str>) -> String {
        let what = match (self.kind, request) {
            (Kind::Reply, Some(request)) => format!("the reply to {request} from {target}"),
            (Kind::Reply, None) => format!("a reply from {target}"),
            (Kind::Capacity, _) => format!("capacity in the mailbox of {target}"),
            (Kind::Start, _) => format!("the start of {target}"),
            (Kind::Exit, _) => format!("the exit of {target}"),
            (Kind::Journal, _) => "the journal".to_owned(),
            (Kind::Timer, _) => "a timer".to_owned(),
            (Kind::Other, _) => "something else".to_owned(),
        };
        format!("awaits {what} ({})", seconds(self.ms))
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let target = self.actor.as_deref().zip(self.node).map(|(actor, node)| Address::new(actor, node).to_string());
        f.write_str(&self.describe(&target.unwrap_or_default(), None))
    }
}
