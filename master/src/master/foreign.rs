//! Agents of another cluster, as a master meets them after it has lost its state.
//!
//! To join, such an agent kills its tasks, and new frameworks may get its reservations and volumes. The old state may yet be
//! restored, so an agent that has any of those waits until an operator admits it.

use std::sync::Arc;
use std::time::Duration;

use libprocess::Address;
use mesos_protocol::ids::{AgentId, ClusterId};

use super::{Effect, Master, Returning, Timer};
use crate::state::ForeignAgent;

/// An agent repeats its request at least once a minute.
const LISTED_FOR: Duration = Duration::from_mins(3);
/// Further agents are listed when these have been admitted.
const MAX_LISTED: usize = 100_000;

impl Master {
    pub(super) fn on_foreign_agent(&mut self, agent: Returning, cluster_id: &ClusterId) {
        let Returning { id, from, info, tasks, executors, .. } = agent;
        let known = self.state.foreign.get(&id);
        let is_listed = known.is_some();
        let foreign = ForeignAgent {
            hostname: info.hostname.clone(),
            address: from.clone(),
            cluster_id: cluster_id.clone(),
            tasks: tasks.len(),
            executors: executors.len(),
            has_reservations: info.resources.iter().any(|one| one.is_dynamically_reserved() || one.is_persistent_volume()),
            is_admitted: known.is_some_and(|known| known.is_admitted),
        };
        if foreign.is_admitted || foreign.is_idle() {
            if !foreign.is_admitted {
                self.state.foreign.remove(&id);
            }
            self.let_join(from, cluster_id);
            return;
        }
        let reason = format!(
            "this is cluster {}, and agent {id} belongs to cluster {cluster_id}; {}",
            self.settings.cluster_id,
            foreign.advice()
        );
        self.turn_away(from, reason, false);
        if is_listed || self.state.foreign.len() < MAX_LISTED {
            self.state.foreign.insert(id.clone(), Arc::new(foreign));
            self.effect(Effect::After(Timer::Foreign(id), LISTED_FOR));
        }
    }

    /// Lets a listed agent join. Its entry stays for a while, in case the message is lost and the agent asks again.
    pub(crate) fn admit_foreign_agent(&mut self, id: &AgentId) {
        let Some(agent) = self.state.foreign.get_mut(id) else { return };
        Arc::make_mut(agent).is_admitted = true;
        let agent = agent.clone();
        self.let_join(agent.address.clone(), &agent.cluster_id);
        self.effect(Effect::After(Timer::Foreign(id.clone()), LISTED_FOR));
    }

    fn let_join(&mut self, agent: Address, cluster_id: &ClusterId) {
        let own = &self.settings.cluster_id;
        let reason = format!("this is cluster {own}, so the agent leaves cluster {cluster_id} and joins under a new id");
        self.turn_away(agent, reason, true);
    }
}
