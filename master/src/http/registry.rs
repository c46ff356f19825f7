//! `/registrar(1)/registry`: this master's replica of the registry, in the JSON of Apache Mesos.

use std::collections::BTreeMap;

use mesos_http::legacy::{merge, message};
use mesos_http::model;
use mesos_protocol::agent::AgentInfo;
use mesos_protocol::ids::AgentId;
use mesos_v1::TimeInfo;
use serde_json::{Value, json};

use crate::operator::reads;
use crate::registrar::registry::{Absent, Registry};

pub(super) fn render(registry: &Registry) -> Value {
    let admitted: Value = registry.agents.iter().map(|(id, info)| admitted(registry, id, info)).collect();
    let policy = &registry.policy;
    let weights = policy.weights.iter().map(|(role, weight)| json!({ "info": { "role": role, "weight": weight } }));
    json!({
        "slaves": { "slaves": admitted },
        "unreachable": { "slaves": absent(&registry.unreachable) },
        "gone": { "slaves": absent(&registry.gone) },
        "schedules": Vec::from_iter((!policy.schedule.is_empty()).then(|| message(&reads::schedule(policy)))),
        "quota_configs": reads::quota(policy).configs.iter().map(|config| message(config)).collect::<Value>(),
        "weights": weights.collect::<Value>(),
    })
}

fn admitted(registry: &Registry, id: &AgentId, info: &AgentInfo) -> Value {
    merge(
        json!({ "info": message(&model::agent_info(info)), "deactivated": registry.policy.deactivated.contains_key(id) }),
        json!({ "drain_info": registry.policy.drain(id).map(|drain| message(&reads::drain_info(drain))) }),
    )
}

fn absent(agents: &BTreeMap<AgentId, Absent>) -> Value {
    agents
        .iter()
        .map(|(id, agent)| json!({ "id": { "value": id }, "timestamp": message(&TimeInfo::from(&agent.since)) }))
        .collect()
}
