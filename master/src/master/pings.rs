//! Pings every agent once per interval, and finds the agents that do not reply.

use std::collections::BTreeMap;
use std::time::Duration;

use mesos_protocol::ids::AgentId;
use mesos_protocol::messages::master_agent::ToAgent;

use super::{Effect, Master, Timer};
use crate::state::PingSlot;

/// From this many agents on, pings are spread over the interval. After a failover they would otherwise all be due together.
const SPREAD_FROM: usize = 256;

/// Above this many agents, every other ping to a responsive agent is left out. Their heartbeats are then 32 s apart.
pub(super) const THINNED_ABOVE: usize = 16_384;

/// With a lower `--max_agent_ping_timeouts`, no ping is left out, because the agent would soon give up on the master.
const THINNED_MISSED_MIN: u32 = 4;

/// The number of groups into which pings are spread.
const PHASES: u64 = 1024;

/// Coprime to [`PHASES`], so that consecutive agents fill all groups, and large, so that they are due far apart.
const PHASE_STRIDE: u64 = 633;

/// Pings that are sent before other messages have their turn.
const BATCH_MAX: usize = 256;

/// Each registered agent, by the time of its next ping.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    due: BTreeMap<PingSlot, AgentId>,
    slots_made: u64,
}

/// The numbers of agents, by what the leader has heard of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Census {
    pub(crate) responsive: usize,
    /// Disconnected, or halfway to being unreachable. In a large cluster, a dead connection is noticed later than that.
    pub(crate) silent: usize,
    /// Not reregistered since the failover.
    pub(crate) recovered: usize,
    pub(crate) unreachable: usize,
}

impl Master {
    /// Visits every agent, so it is only for periodic use.
    pub(crate) fn census(&self) -> Census {
        let heard_since = self.moment.now.saturating_sub(self.settings.ping_timeout() / 2);
        let responsive = self.state.agents.values().filter(|agent| agent.connected && agent.heard_at >= heard_since).count();
        Census {
            responsive,
            silent: self.state.agents.len() - responsive,
            recovered: self.state.recovered.len(),
            unreachable: self.state.unreachable.len(),
        }
    }

    /// Pings an agent that has just registered, and counts its missed pings from zero.
    pub(super) fn start_pinging(&mut self, id: &AgentId) {
        let (now, interval, is_large) =
            (self.moment.now, self.settings.ping_interval, self.state.agents.len() >= SPREAD_FROM);
        let Some(agent) = self.state.agents.get_hidden_mut(id) else { return };
        self.pings.due.remove(&agent.ping_slot);
        self.pings.slots_made += 1;
        let at = match is_large {
            true => next_phase(now, interval, self.pings.slots_made * PHASE_STRIDE % PHASES),
            false => now.saturating_add(interval),
        };
        (agent.ping_slot, agent.unanswered_pings) = ((at, self.pings.slots_made), 1);
        self.pings.due.insert(agent.ping_slot, id.clone());
        if self.pings.due.first_key_value().is_some_and(|(_, first)| first == id) {
            self.arm_pings();
        }
        self.ping(id);
    }

    pub(super) fn stop_pinging(&mut self, slot: PingSlot) {
        self.pings.due.remove(&slot);
    }

    pub(super) fn on_pings_due(&mut self) {
        let (now, interval) = (self.moment.now, self.settings.ping_interval);
        let is_thinned = self.state.agents.len() > THINNED_ABOVE && self.settings.missed_pings_max >= THINNED_MISSED_MIN;
        for _ in 0..BATCH_MAX {
            let Some(entry) = self.pings.due.first_entry().filter(|entry| entry.key().0 <= now) else { break };
            let ((due, number), id) = entry.remove_entry();
            let Some(agent) = self.state.agents.get_hidden_mut(&id) else { continue };
            // A master that was paused must not send the missed pings in a row.
            let from = if now - due < interval / 2 { due } else { now };
            agent.ping_slot = (from.saturating_add(interval), number);
            self.pings.due.insert(agent.ping_slot, id.clone());
            // Half of the agents in each interval, so that the load stays even.
            let may_skip = (due.as_nanos() / interval.as_nanos().max(1) + u128::from(number)).is_multiple_of(2);
            if is_thinned && may_skip && agent.connected && agent.unanswered_pings == 0 {
                // It counts as missed, so that a dead agent is unreachable no later than in a small cluster.
                agent.unanswered_pings = 1;
                continue;
            }
            // Under overload, the reply of a connected agent may be waiting for the mailbox.
            if !(self.is_overloaded && agent.connected) {
                let missed = agent.unanswered_pings;
                agent.unanswered_pings = missed.saturating_add(1);
                if missed >= self.settings.missed_pings_max {
                    self.on_agent_silent(&id);
                }
            }
            self.ping(&id);
        }
        self.arm_pings();
    }

    fn arm_pings(&mut self) {
        if let Some(((at, _), _)) = self.pings.due.first_key_value() {
            self.effect(Effect::After(Timer::Pings, at.saturating_sub(self.moment.now)));
        }
    }

    /// The ping shares the agent's link, so it never overtakes a launch.
    pub(super) fn ping(&mut self, id: &AgentId) {
        let Some(agent) = self.state.agents.get_hidden_mut(id) else { return };
        agent.pings += 1;
        let ping = ToAgent::Ping { term: self.settings.term, seq: agent.pings, connected: agent.connected };
        let effect = match agent.connected {
            true => Effect::ToAgent(id.clone(), ping),
            // The actor that has its name now may not know that it was disconnected.
            false => Effect::AnswerAgent(agent.place(), ping),
        };
        self.effect(effect);
    }

    pub(super) fn heard_of(&mut self, id: &AgentId) {
        if let Some(agent) = self.state.agents.get_hidden_mut(id) {
            (agent.heard_at, agent.unanswered_pings) = (self.moment.now, 0);
        }
    }

    /// An agent has missed too many pings. Its first interval may have been short, so the time is checked too.
    pub(super) fn on_agent_silent(&mut self, id: &AgentId) {
        let Some(agent) = self.state.agents.get(id) else { return };
        if self.moment.now.saturating_sub(agent.heard_at) >= self.settings.ping_timeout() {
            self.give_up_later(id);
        }
    }
}

/// The first time after `now` at which a group is due.
fn next_phase(now: Duration, interval: Duration, phase: u64) -> Duration {
    let period = interval.as_nanos().max(1);
    let offset = period * u128::from(phase) / u128::from(PHASES);
    let elapsed = (now.as_nanos() + period - offset) % period;
    now.saturating_add(Duration::from_nanos(u64::try_from(period - elapsed).unwrap_or(u64::MAX)))
}
