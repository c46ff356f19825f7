//! The actor `agent-conditions`: watches the agent's disk, clock and central actors, and reports to the leader.
//!
//! It has a thread of its own and sends its own messages, so it can report that the agent is stuck.

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use libprocess::{
    conditions::{Condition, MAX_CLOCK_SKEW, Monitor, TICK},
    prelude::*,
    time::hours,
};
use mesos_protocol::{
    ids::AgentId,
    messages::conditions::{self, GetTime, REPORT_INTERVAL, Report},
};
use parking_lot::Mutex;

use crate::agent;

pub(crate) const ACTOR: &str = "agent-conditions";

const CENTRAL_ACTORS: &[&str] = &["agent", "containerizer", "status_updates"];
const NEXT_TICK: &str = "tick";
/// A jump of the clock is noticed without asking, so this only has to find drift.
const CLOCK_INTERVAL: Duration = hours(1);

/// The agent's id and leader at its last registration.
pub(crate) type Registration = Arc<Mutex<Option<(AgentId, SocketAddr)>>>;

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) agent: Pid<agent::Message>,
    pub(crate) registration: Registration,
    pub(crate) work_dir: PathBuf,
    /// For how long launches wait for a stalled disk, if the agent is not excluded.
    pub(crate) launch_timeout: Duration,
}

#[derive(Debug)]
pub(crate) enum Message {
    Tick,
    Reported(Result<bool, AskError>),
    LeadersTime(Option<Duration>),
}

pub(crate) struct Watcher {
    args: Args,
    monitor: Monitor,
    reported: Vec<Condition>,
    reported_to: Option<SocketAddr>,
    next_report: Duration,
    is_excluded: bool,
    clock_asked_at: Option<Duration>,
}

impl Actor for Watcher {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.node().conditions().doubt_clock();
        ctx.after(TICK, NEXT_TICK, Message::Tick);
        Ok(Watcher {
            monitor: Monitor::new(ctx.node(), Some(args.work_dir.clone()), CENTRAL_ACTORS),
            args,
            reported: Vec::new(),
            reported_to: None,
            next_report: Duration::ZERO,
            is_excluded: false,
            clock_asked_at: None,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Tick => {
                ctx.after(TICK, NEXT_TICK, Message::Tick);
                self.monitor.tick();
                let registration = self.args.registration.lock().clone();
                if let Some((agent_id, leader)) = registration {
                    self.report(agent_id, leader, ctx);
                    self.check_clock(leader, ctx);
                }
            }
            Message::Reported(reply) => self.is_excluded = reply.unwrap_or(self.is_excluded),
            Message::LeadersTime(Some(time)) => judge_clock(&ctx.node(), time),
            Message::LeadersTime(None) => {}
        }
        if self.monitor.current_stall().is_some_and(|stall| self.is_excluded || stall >= self.args.launch_timeout) {
            // The next tick repeats a message that did not fit.
            let _ = self.args.agent.tell(agent::Message::DiskHangs);
        }
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({ "conditions": self.reported, "excluded": self.is_excluded }))
    }
}

impl Watcher {
    /// A healthy agent sends nothing.
    fn report(&mut self, agent_id: AgentId, leader: SocketAddr, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let conditions = ctx.node().conditions().list();
        let is_due = now >= self.next_report || self.reported_to != Some(leader);
        if conditions == self.reported && (conditions.is_empty() || !is_due) {
            return;
        }
        self.reported.clone_from(&conditions);
        self.reported_to = Some(leader);
        self.next_report = now + REPORT_INTERVAL;
        let master = ctx.node().pid(&Address::new("master", leader));
        let reply = async move { master.ask(|reply| Report { agent_id, conditions, reply }, REPORT_INTERVAL).await };
        ctx.pipe(reply, Message::Reported);
    }

    fn check_clock(&mut self, leader: SocketAddr, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let interval = if ctx.node().conditions().confirmed_time().is_some() { CLOCK_INTERVAL } else { REPORT_INTERVAL };
        if self.clock_asked_at.is_none_or(|asked| now >= asked + interval) {
            self.clock_asked_at = Some(now);
            ctx.pipe(time_of(ctx.node(), leader), Message::LeadersTime);
        }
    }
}

async fn time_of(node: Node, leader: SocketAddr) -> Option<Duration> {
    let pid = node.connect(Address::new(conditions::ACTOR, leader).to_string()).await.ok()?;
    pid.ask(GetTime, REPORT_INTERVAL).await.ok()?
}

fn judge_clock(node: &Node, leaders_time: Duration) {
    let own = node.clock().since_epoch();
    if own.abs_diff(leaders_time) <= MAX_CLOCK_SKEW {
        node.conditions().confirm_clock(leaders_time);
    } else {
        node.conditions().contradict_clock("the masters", leaders_time);
    }
}
