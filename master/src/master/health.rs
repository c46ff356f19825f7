//! Excludes unhealthy agents from offers.

use std::net::SocketAddr;
use std::time::Duration;

use libprocess::conditions::{Condition, Kind};
use mesos_protocol::ids::AgentId;
use mesos_protocol::messages::conditions::REPORT_INTERVAL;

use super::{Effect, Master, Timer};
use crate::allocator::Fact;
use crate::conditions::{MAX_CONDITIONS, MAX_MESSAGE_CHARS};
use crate::state::{Exclusion, Health};

const REPORT_LIFETIME: Duration = REPORT_INTERVAL.saturating_mul(6);

impl Master {
    /// Returns whether the agent is excluded.
    pub(crate) fn on_conditions(&mut self, from: Option<SocketAddr>, id: &AgentId, mut conditions: Vec<Condition>) -> bool {
        if self.state.connected_agent(id).is_none_or(|agent| Some(agent.address.node) != from) {
            self.drop_message("conditions", id);
            return false;
        }
        conditions.truncate(MAX_CONDITIONS);
        for condition in &mut conditions {
            condition.message = condition.message.chars().take(MAX_MESSAGE_CHARS).collect();
        }
        self.effect(Effect::After(Timer::Conditions(id.clone()), REPORT_LIFETIME));
        let health = Health { exclusion: self.judge(id, &conditions), conditions };
        let is_excluded = health.is_excluded();
        self.set_health(id, health);
        is_excluded
    }

    pub(crate) fn on_unlimited(&mut self, from: Option<SocketAddr>, id: &AgentId, why: &str) {
        if self.state.connected_agent(id).is_none_or(|agent| Some(agent.address.node) != from) {
            self.drop_message("unlimited", id);
        } else if let Some(agent) = self.state.agents.get_mut(id) {
            agent.why_unlimited = Some(format!("{why:.MAX_MESSAGE_CHARS$}").into());
        }
    }

    fn judge(&self, id: &AgentId, conditions: &[Condition]) -> Exclusion {
        let kinds = conditions.iter().map(|condition| condition.kind);
        let kinds = Vec::from_iter(kinds.filter(|kind| !kind.is_warning() && !self.ignored_conditions.contains(kind)));
        if kinds.is_empty() {
            return Exclusion::None;
        }
        if self.state.agents.get(id).is_some_and(|agent| agent.health.exclusion == Exclusion::Overridden) {
            return Exclusion::Overridden;
        }
        if kinds.iter().any(|kind| matches!(kind, Kind::DiskFull | Kind::DiskFailing)) {
            return Exclusion::Unconditional;
        }
        // One workload can stall every disk, and a single master with a wrong clock contradicts every agent.
        let limit = match self.state.agents.len() {
            2 => 1,
            agents => agents / 3,
        };
        let others = self.limited_exclusions.len() - usize::from(self.limited_exclusions.contains(id));
        if others < limit { Exclusion::WithinLimit } else { Exclusion::OverLimit }
    }

    pub(super) fn set_health(&mut self, id: &AgentId, health: Health) {
        if self.state.agents.get(id).is_none_or(|agent| agent.health == health) {
            return;
        }
        let Some(agent) = self.state.agents.get_mut(id) else { return };
        if health.exclusion == Exclusion::WithinLimit {
            self.limited_exclusions.insert(id.clone());
        } else {
            self.limited_exclusions.remove(id);
        }
        let excluded = health.is_excluded();
        let previous = std::mem::replace(&mut agent.health, health);
        if previous.is_excluded() == excluded {
            return;
        }
        if excluded {
            tracing::warn!(agent = %id, conditions = ?agent.health.conditions, "excluding an unhealthy agent from offers");
            self.rescind_agent(id);
        } else {
            tracing::info!(agent = %id, "offering an excluded agent again");
        }
        self.fact(Fact::AgentExcluded { id: id.clone(), excluded });
    }

    /// Offers an excluded agent in spite of its conditions. False if it is not excluded, or is deactivated as well.
    pub(crate) fn override_exclusion(&mut self, id: &AgentId) -> bool {
        let Some(agent) = self.state.agents.get(id).filter(|agent| agent.health.is_excluded() && !agent.deactivated) else {
            return false;
        };
        self.set_health(id, Health { exclusion: Exclusion::Overridden, ..agent.health.clone() });
        true
    }
}
