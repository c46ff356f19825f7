//! The agents that have made offers lately. They tell when a replica should wait for a better offer.

use std::{collections::BTreeMap, time::Duration};

use libprocess::time::{mins, secs};
use mesos_driver::placement::Location;
use mesos_protocol::{ids::AgentId, offer::Offer};

/// In a larger cluster, any batch of offers has enough agents to choose from.
const MAX_AGENTS: usize = 64;
/// Longer than the interval at which a framework with volumes looks at all offers.
const LIFETIME: Duration = mins(15);
/// Declined offers return sooner than this, if their agents are there.
const SILENCE: Duration = secs(10);
/// After an outage, the agents return within this time of each other.
const RETURN_TIME: Duration = secs(15);

/// The last offers of up to 64 agents.
#[derive(Default)]
pub struct RecentOffers {
    /// With the time of each one's last offer.
    agents: BTreeMap<AgentId, (Location, Duration)>,
    last_offer: Duration,
    /// When the first offer came after a silence.
    resumed_at: Duration,
    /// When this leader took over tasks from another.
    failed_over_at: Option<Duration>,
}

impl RecentOffers {
    /// How long a task waits for the offer of a better agent. The master allocates once a second.
    pub const SPREAD_TIMEOUT: Duration = secs(2);

    /// Call it with all offers. `now` is the time since the Unix epoch.
    pub fn note(&mut self, offers: &[Offer], now: Duration) {
        if now >= self.last_offer + SILENCE {
            self.resumed_at = now;
        }
        self.last_offer = now;
        self.agents.retain(|_, (_, offered_at)| now < *offered_at + LIFETIME);
        for offer in offers {
            if let Some((_, offered_at)) = self.agents.get_mut(&offer.agent_id) {
                *offered_at = now;
            } else if self.agents.len() < MAX_AGENTS {
                self.agents.insert(offer.agent_id.clone(), (Location::of(offer), now));
            }
        }
    }

    pub(crate) fn note_failover(&mut self, now: Duration) {
        self.failed_over_at = Some(now);
    }

    /// Call it when an agent is lost.
    pub fn forget(&mut self, agent: &AgentId) {
        self.agents.remove(agent);
    }

    /// It has none in a large cluster.
    pub fn agents(&self) -> impl Iterator<Item = (&AgentId, &Location)> {
        let count = if self.agents.len() < MAX_AGENTS { MAX_AGENTS } else { 0 };
        self.agents.iter().take(count).map(|(agent, (location, _))| (agent, location))
    }

    /// Whether a demand got no offer at all until just now. Then all agents may have been away, and are returning.
    /// A new leader cannot tell, so it assumes that.
    pub(super) fn are_agents_returning(&self, waiting_since: Duration, now: Duration) -> bool {
        let is_new_leader = self.failed_over_at.is_some_and(|time| now < time + RETURN_TIME);
        is_new_leader || (self.resumed_at > waiting_since + secs(2) && now < self.resumed_at + RETURN_TIME)
    }
}
