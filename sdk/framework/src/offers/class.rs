//! What the demands of one class have in common.

use std::{collections::BTreeSet, time::Duration};

use mesos_driver::placement::{Constraint, Needs};
use mesos_protocol::{
    ids::{AgentId, ExecutorId},
    roles::Role,
};

use super::{Claim, Demand, Kind};

/// Demands with equal keys fit the same offers.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ClassKey {
    /// It is compared first, because many classes of replicas differ in nothing else.
    replica: Option<ReplicaKey>,
    share: String,
    role: Role,
    needs: Needs,
    executor: Option<ExecutorId>,
    unit: u32,
    holds_offers: bool,
    per_offer: Option<(String, u32)>,
    time_limit: Option<Duration>,
    constraints: Vec<Vec<String>>,
    lenient_constraints: Vec<Vec<String>>,
    agents: Option<BTreeSet<AgentId>>,
    excluded_agents: BTreeSet<AgentId>,
    volumes: BTreeSet<String>,
}

impl ClassKey {
    /// `role` is the demand's, or else the framework's default.
    pub(super) fn new(demand: &Demand, role: &Role) -> ClassKey {
        ClassKey {
            replica: demand.replica.clone().map(ReplicaKey::new),
            share: demand.share.clone(),
            role: role.clone(),
            needs: demand.widest_needs(),
            executor: demand.executor.as_ref().map(|executor| executor.executor_id.clone()),
            unit: demand.unit(),
            holds_offers: demand.holds_offers,
            per_offer: demand.per_offer.clone(),
            time_limit: demand.time_limit,
            constraints: parts(&demand.constraints),
            lenient_constraints: parts(&demand.lenient_constraints),
            agents: demand.agents.clone(),
            excluded_agents: demand.excluded_agents.clone(),
            volumes: demand.volumes.clone(),
        }
    }
}

/// The field, operator and value of each constraint.
fn parts(constraints: &[Constraint]) -> Vec<Vec<String>> {
    constraints.iter().cloned().map(Vec::<String>::from).collect()
}

/// A [`Kind`] with a total order, which its `f64` lacks.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ReplicaKey {
    Launch { group: String },
    Reserve { group: String, volume_bits: Option<u64>, data_set: Option<String> },
    OnAgent(AgentId),
    OnReservation(Claim),
    Volume(AgentId),
}

impl ReplicaKey {
    fn new(kind: Kind) -> ReplicaKey {
        match kind {
            Kind::Launch { group } => ReplicaKey::Launch { group },
            Kind::Reserve { group, volume, data_set } => {
                ReplicaKey::Reserve { group, volume_bits: volume.map(f64::to_bits), data_set }
            }
            Kind::OnAgent(agent) => ReplicaKey::OnAgent(agent),
            Kind::OnReservation(claim) => ReplicaKey::OnReservation(claim),
            Kind::Volume { agent, .. } => ReplicaKey::Volume(agent),
        }
    }
}
