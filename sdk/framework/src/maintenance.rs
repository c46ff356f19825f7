//! Answers inverse offers, and knows which agents tasks have to leave.
//!
//! The master does not say when the maintenance behind an answered inverse offer is called off. So each answer asks for the
//! next inverse offer within seconds, and an agent is forgotten when they stop coming.

use std::{collections::BTreeMap, time::Duration};

use libprocess::time::{mins, secs};
use mesos_protocol::{
    agent::Unavailability,
    ids::AgentId,
    offer::{Filters, Offer},
};

/// How often inverse offers recur, and how often to call [`Maintenance::expire`].
pub const RENEWAL_INTERVAL: Duration = secs(5);
/// A change of the schedule brings a new inverse offer sooner.
pub const LONGEST_REFUSAL: Duration = mins(60);
const FORGET_AFTER: Duration = secs(20);

/// How near an agent's maintenance is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It begins within the lead time. Tasks that can run elsewhere move.
    Near,
    /// The other tasks stop.
    Begun,
}

impl Phase {
    /// `None` if the window is over, or more than `lead` away.
    pub fn of(window: Unavailability, now: Duration, lead: Duration) -> Option<Phase> {
        let is_over = window.duration.is_some_and(|duration| now >= window.start.saturating_add(duration));
        if is_over || now + lead < window.start {
            None
        } else if now < window.start {
            Some(Phase::Near)
        } else {
            Some(Phase::Begun)
        }
    }
}

/// The agents to leave. `now` is always the time since the Unix epoch.
pub struct Maintenance {
    lead: Duration,
    /// With the time of the last inverse offer.
    agents: BTreeMap<AgentId, (Phase, Duration)>,
}

impl Maintenance {
    /// Tasks leave from `lead` before a window.
    pub fn new(lead: Duration) -> Maintenance {
        Maintenance { lead, agents: BTreeMap::new() }
    }

    /// The phase of an agent that has had inverse offers.
    pub fn phase(&self, agent: &AgentId) -> Option<Phase> {
        self.agents.get(agent).map(|(phase, _)| *phase)
    }

    /// The phase of an offer's agent.
    pub(crate) fn phase_of(&self, offer: &Offer, now: Duration) -> Option<Phase> {
        self.phase_of_window(offer.unavailability, now)
    }

    pub(crate) fn phase_of_window(&self, window: Option<Unavailability>, now: Duration) -> Option<Phase> {
        Phase::of(window?, now, self.lead)
    }

    /// Whether no agent has to be left.
    pub fn is_empty(&self) -> bool {
        self.agents.is_empty()
    }

    /// Notes an inverse offer. Returns the filters to accept it with, and the agent's phase if that has changed.
    pub fn on_inverse_offer(&mut self, agent: &AgentId, window: Unavailability, now: Duration) -> (Filters, Option<Phase>) {
        let Some(phase) = Phase::of(window, now, self.lead) else {
            let until_start = window.start.saturating_sub(now);
            let next = if until_start.is_zero() { LONGEST_REFUSAL } else { until_start.saturating_sub(self.lead) };
            return (Filters::refuse(next.min(LONGEST_REFUSAL)), None);
        };
        let previous = self.agents.insert(agent.clone(), (phase, now)).map(|(phase, _)| phase);
        let new_phase = if previous == Some(phase) { None } else { Some(phase) };
        (Filters::refuse(RENEWAL_INTERVAL), new_phase)
    }

    /// Forgets and returns the agents whose inverse offers have stopped.
    pub fn expire(&mut self, now: Duration) -> Vec<AgentId> {
        self.agents.extract_if(.., |_, (_, renewed)| now >= *renewed + FORGET_AFTER).map(|(agent, _)| agent).collect()
    }

    /// Forgets and returns the agents that take tasks again, according to a list that was requested at `listed_at`.
    pub(crate) fn note_listed(&mut self, listed_at: Duration, takes_tasks: impl Fn(&AgentId) -> bool) -> Vec<AgentId> {
        let ended = self.agents.extract_if(.., |agent, (_, renewed)| *renewed < listed_at && takes_tasks(agent));
        ended.map(|(agent, _)| agent).collect()
    }

    /// Forgets and returns the agents that are offered for use again. Call it before placing tasks there.
    pub fn note_available(&mut self, offers: &[Offer], now: Duration) -> Vec<AgentId> {
        let mut ended = Vec::new();
        for offer in offers {
            if self.phase_of(offer, now).is_none() && self.agents.remove(&offer.agent_id).is_some() {
                ended.push(offer.agent_id.clone());
            }
        }
        ended
    }
}
