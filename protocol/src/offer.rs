//! Offers and decline filters.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::agent::{Domain, Unavailability};
use crate::attributes::Attributes;
use crate::ids::{AgentId, ExecutorId, FrameworkId, OfferId};
use crate::resources::Resources;
use crate::roles::Role;

/// Resources of one agent, set aside for one role of one framework until it answers or they are rescinded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The offer's id.
    pub id: OfferId,
    /// The receiving framework.
    pub framework_id: FrameworkId,
    /// The agent that has the resources.
    pub agent_id: AgentId,
    /// The agent's name.
    pub hostname: String,
    /// The `host:port` of the agent's HTTP endpoints.
    pub address: Option<String>,
    /// What is offered, allocated to the role.
    pub resources: Resources,
    /// The agent's attributes.
    pub attributes: Attributes,
    /// The role that the resources are allocated to.
    pub role: Role,
    /// The framework's executors on the agent.
    pub executor_ids: Vec<ExecutorId>,
    /// The agent's fault domain.
    pub domain: Option<Domain>,
    /// The agent's maintenance window.
    pub unavailability: Option<Unavailability>,
}

impl Offer {
    /// The attribute that names the master's region. Only offers from other regions have it, and only those to this
    /// product's own frameworks, which do not learn the region when they subscribe.
    #[doc(hidden)]
    pub const MASTER_REGION: &'static str = crate::labels::OfferAttribute::MasterRegion.key();

    /// An offer of these resources in the default role, with no further agent details.
    pub fn of(id: OfferId, framework_id: FrameworkId, agent_id: AgentId, resources: Resources) -> Offer {
        Offer {
            id,
            framework_id,
            agent_id,
            hostname: String::new(),
            address: None,
            resources,
            attributes: Attributes::default(),
            role: Role::any(),
            executor_ids: Vec::new(),
            domain: None,
            unavailability: None,
        }
    }
}

/// Asks a framework to release its resources on an agent scheduled for maintenance. Accepting or declining is not binding.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InverseOffer {
    /// Shares the id space of offers.
    pub id: OfferId,
    /// The receiving framework.
    pub framework_id: FrameworkId,
    /// Which agent; absent: wherever `resources` are.
    pub agent_id: Option<AgentId>,
    /// The `host:port` of the agent's HTTP endpoints.
    pub address: Option<String>,
    /// The agent's maintenance window.
    pub unavailability: Unavailability,
    /// What is asked for; empty: all that the framework has there.
    pub resources: Resources,
}

/// What a framework would like to be offered. The allocators that come with Mesos do not act on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResourceRequest {
    /// On this agent; absent: anywhere.
    pub agent_id: Option<AgentId>,
    /// The requested resources.
    pub resources: Resources,
}

/// What to do with resources that were offered and not used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filters {
    /// How long the resources are not offered to the framework again. Default: 5 s; at most 365 days.
    pub refuse: Duration,
}

/// The default filter duration: 5 s.
pub const REFUSE_DEFAULT: Duration = Duration::from_secs(5);

/// The maximum filter duration: 365 days.
pub const REFUSE_MAX: Duration = Duration::from_secs(365 * 24 * 60 * 60);

impl Filters {
    /// Filters the resources for `time`, at most 365 days.
    pub fn refuse(time: Duration) -> Filters {
        Filters { refuse: time.min(REFUSE_MAX) }
    }

    /// Filters the resources for the maximum of 365 days, or until a revive.
    pub const fn forever() -> Filters {
        Filters { refuse: REFUSE_MAX }
    }

    /// No filter: the resources may be offered again immediately.
    pub const fn none() -> Filters {
        Filters { refuse: Duration::ZERO }
    }

    /// Reads seconds as the public API carries them: negative or unreadable ones count as 5 s.
    pub fn from_seconds(seconds: f64) -> Filters {
        match Duration::try_from_secs_f64(seconds) {
            Ok(time) => Filters::refuse(time),
            Err(_) if seconds > 0.0 => Filters::forever(),
            Err(_) => Filters::default(),
        }
    }
}

impl Default for Filters {
    fn default() -> Filters {
        Filters { refuse: REFUSE_DEFAULT }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusal_is_five_seconds_unless_said_and_at_most_a_year() {
        assert_eq!(Filters::default().refuse, Duration::from_secs(5));
        assert_eq!(Filters::from_seconds(1.5).refuse, Duration::from_millis(1500));
        assert_eq!(Filters::from_seconds(0.0), Filters::none());
        for seconds in [-1.0, f64::NAN, f64::NEG_INFINITY] {
            assert_eq!(Filters::from_seconds(seconds), Filters::default(), "{seconds}");
        }
        for seconds in [4e7, 1e300, f64::INFINITY] {
            assert_eq!(Filters::from_seconds(seconds), Filters::forever(), "{seconds}");
        }
        assert_eq!(Filters::refuse(Duration::MAX), Filters::forever());
    }
}
