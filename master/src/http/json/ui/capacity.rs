//! The agents with their unused resources. Offers show a framework neither the full agents nor the inactive ones.

use mesos_protocol::attributes::Attribute;
use mesos_protocol::offer::Offer;
use serde_json::{Value, json};

use crate::http::query::Process;
use crate::http::ui::CapacityQuery;
use crate::view::{AgentView, View};

const PAGE_AGENTS: usize = 500;

pub(super) fn page(query: &CapacityQuery, view: &View, process: &Process) -> Value {
    let after = query.after.as_deref().unwrap_or_default();
    let limit = if query.after.is_some() { PAGE_AGENTS } else { usize::MAX };
    let agents = view.agents.values().filter(|agent| agent.id.as_str() > after);
    agents.filter_map(|agent| describe(agent, query, view, process)).take(limit).collect()
}

/// An agent of another region is left out, or is marked as in an offer.
fn describe(agent: &AgentView, query: &CapacityQuery, view: &View, process: &Process) -> Option<Value> {
    let info = &agent.info;
    let mut attributes = info.attributes.clone();
    if let (Some(own), Some(other)) = (&process.domain, &info.domain)
        && own.region != other.region
    {
        if !query.has_all_regions {
            return None;
        }
        attributes.push(Attribute::new(Offer::MASTER_REGION, own.region.as_str()).ok()?);
    }
    let mut used = agent.sums(&view.usage_on(&agent.id)).used;
    used.unallocate();
    let total = info.resources.scalars().non_revocable();
    let mut unused = total.clone();
    unused.subtract_what_is_there(&used);
    Some(json!({
        "id": agent.id,
        "hostname": info.hostname,
        "address": agent.address.node,
        "attributes": attributes,
        "domain": info.domain,
        "is_connected": agent.connected,
        "is_active": agent.is_active() && !agent.health.is_excluded(),
        "skips_gpu_filter": !process.filters_gpus,
        "unavailability": agent.unavailability,
        "total": total,
        "unused": unused,
    }))
}
