//! The reservations that have a label, with the tasks that use them. Offers show a framework only the unused ones.

use std::collections::BTreeMap;
use std::time::Duration;

use mesos_protocol::ids::{AgentId, FrameworkId, TaskId};
use mesos_protocol::resources::Resource;
use serde_json::{Value, json};

use crate::http::query::Process;
use crate::http::ui::ReservationQuery;
use crate::view::{List, Snapshot, View};

/// A page ends with the agent that brings it to this many resources.
const PAGE_RESOURCES: usize = 2000;

/// For this long after a restore, a new leader assumes that its frameworks may not know all their volumes.
const RESTORE_PERIOD: Duration = Duration::from_hours(24);
/// Such a leader waits at least this long for agents, since its registry may not list them.
const MIN_AGENT_WAIT: Duration = Duration::from_secs(10);
/// It waits this long for the agents that its registry does list.
const MAX_AGENT_WAIT: Duration = Duration::from_mins(1);

fn owner_of<'a>(resource: &'a Resource, label: &str) -> Option<&'a str> {
    resource.reservation()?.labels.get(label)
}

pub(super) fn page(query: &ReservationQuery, framework: Option<&str>, process: &Process, snapshot: &Snapshot) -> Value {
    let view = &snapshot.view;
    let mut tasks = tasks_by_agent(view, framework, &query.label);
    let mut agents = Vec::new();
    let mut listed = 0;
    let mut next = None;
    for agent in view.agents.values().filter(|agent| agent.id.as_str() > query.after.as_str()) {
        let resources = agent.info.resources.filter(|resource| owner_of(resource, &query.label).is_some());
        if resources.is_empty() {
            continue;
        }
        listed += resources.len();
        agents.push(json!({
            "id": agent.id,
            "hostname": agent.info.hostname,
            "address": agent.address.node,
            "attributes": agent.info.attributes,
            "domain": agent.info.domain,
            "resources": resources,
            "tasks": tasks.remove(&agent.id).unwrap_or_default(),
        }));
        if listed >= PAGE_RESOURCES {
            next = Some(&agent.id);
            break;
        }
    }
    json!({ "agents": agents, "next": next, "awaits_agents": awaits_agents(query.now, process, snapshot) })
}

/// The framework's active tasks, by their agent and the value of their reservation's label.
fn tasks_by_agent<'a>(
    view: &'a View,
    framework: Option<&str>,
    label: &str,
) -> BTreeMap<&'a AgentId, BTreeMap<&'a str, Vec<&'a TaskId>>> {
    let mut found: BTreeMap<_, BTreeMap<_, Vec<_>>> = BTreeMap::new();
    let framework = framework.and_then(|id| FrameworkId::new(id).ok()).and_then(|id| view.frameworks.get(&id));
    let active = framework.into_iter().flat_map(|framework| framework.list(List::Active));
    for task in active.filter(|task| !task.state.is_terminal()) {
        if let Some(owner) = task.resources.iter().find_map(|resource| owner_of(resource, label)) {
            found.entry(&task.agent_id).or_default().entry(owner).or_default().push(&task.task_id);
        }
    }
    found
}

/// Whether agents are likely still returning after a restore.
fn awaits_agents(now: Duration, process: &Process, snapshot: &Snapshot) -> bool {
    let is_restored = process.restored_at.is_some_and(|time| snapshot.elected_at < time + RESTORE_PERIOD);
    let wait = if snapshot.view.recovered.is_empty() { MIN_AGENT_WAIT } else { MAX_AGENT_WAIT };
    is_restored && now < snapshot.elected_at + wait
}
