//! From an agent to the leader, about the agent's health.

use std::time::Duration;

use libprocess_wire::{Reply, Wire, condition::Condition};
use serde::{Deserialize, Serialize};

use crate::ids::AgentId;

/// The masters' actor that takes [`GetTime`].
pub const ACTOR: &str = "conditions";

/// An agent that has conditions repeats its report at this interval.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// For the actor `master`, which forgets a report that is not repeated. So the loss of the last, empty one is harmless.
#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    pub agent_id: AgentId,
    pub conditions: Vec<Condition>,
    /// Whether the agent is excluded from offers.
    pub reply: Reply<bool>,
}

impl Wire for Report {
    const NAME: &'static str = "mesos.conditions.report";
    const VERSION: u16 = 1;
}

/// For the actor `master`, after each registration of an agent that enforces no memory limits. Nobody sends it again, since
/// only `mesos status` depends on it. Releases before 0.7.0 lack this protocol.
#[derive(Debug, Serialize, Deserialize)]
pub struct Unlimited {
    pub agent_id: AgentId,
    /// A clause about the agent, such as "it does not run as root".
    pub why: String,
}

impl Wire for Unlimited {
    const NAME: &'static str = "mesos.conditions.unlimited";
    const VERSION: u16 = 1;
}

/// Asks for the time since the Unix epoch. The reply is `None` unless most masters agree on it. The agent retries.
#[derive(Debug, Serialize, Deserialize)]
pub struct GetTime(pub Reply<Option<Duration>>);

impl Wire for GetTime {
    const NAME: &'static str = "mesos.conditions.time";
    const VERSION: u16 = 1;
}
