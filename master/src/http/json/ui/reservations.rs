//! The reservations that have a label, with the tasks that use them. Offers show a framework only the unused ones.
//!
//! After a restore, the list has all agents that have returned. It also describes all of the framework's tasks, so that the
//! framework can keep those that its state lacks.

use std::collections::BTreeMap;
use std::time::Duration;

use mesos_protocol::ids::{AgentId, FrameworkId, TaskId};
use mesos_protocol::resources::Resource;
use mesos_protocol::task::Task;
use serde_json::{Value, json};

use crate::http::query::Process;
use crate::http::ui::ReservationQuery;
use crate::view::{List, Snapshot, View};

/// A page ends with the agent that brings it to this many resources and tasks.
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
    let is_restored = process.restored_at.is_some_and(|time| snapshot.elected_at < time + RESTORE_PERIOD);
    let mut tasks_by_agent = tasks_by_agent(view, framework);
    let mut agents = Vec::new();
    let mut listed = 0;
    let mut next = None;
    for agent in view.agents.values().filter(|agent| agent.id.as_str() > query.after.as_str()) {
        let resources = agent.info.resources.filter(|resource| owner_of(resource, &query.label).is_some());
        let tasks = tasks_by_agent.remove(&agent.id).unwrap_or_default();
        let described = if is_restored { Vec::from_iter(tasks.iter().map(|task| describe(task))) } else { Vec::new() };
        if resources.is_empty() && !is_restored {
            continue;
        }
        listed += (resources.len() + described.len()).max(1);
        agents.push(json!({
            "id": agent.id,
            "hostname": agent.info.hostname,
            "address": agent.address.node,
            "attributes": agent.info.attributes,
            "domain": agent.info.domain,
            "resources": resources,
            "tasks": by_reservation(&tasks, &query.label),
            "active_tasks": described,
        }));
        if listed >= PAGE_RESOURCES {
            next = Some(&agent.id);
            break;
        }
    }
    let awaits_agents = is_restored && query.now < snapshot.elected_at + agent_wait(view);
    let restored_at = if is_restored { process.restored_at } else { None };
    let mut gone_agents = Vec::new();
    if let Some(time) = restored_at
        && next.is_none()
    {
        gone_agents.extend(view.gone.iter().filter(|(_, since)| **since >= time).map(|(id, _)| id));
    }
    json!({
        "agents": agents,
        "next": next,
        "awaits_agents": awaits_agents,
        "is_restored": is_restored,
        "restored_at": restored_at,
        "gone_agents": gone_agents,
    })
}

/// The framework's active tasks.
fn tasks_by_agent<'a>(view: &'a View, framework: Option<&str>) -> BTreeMap<&'a AgentId, Vec<&'a Task>> {
    let mut found: BTreeMap<_, Vec<&Task>> = BTreeMap::new();
    let framework = framework.and_then(|id| FrameworkId::new(id).ok()).and_then(|id| view.frameworks.get(&id));
    let active = framework.into_iter().flat_map(|framework| framework.list(List::Active));
    for task in active.filter(|task| !task.state.is_terminal()) {
        found.entry(&task.agent_id).or_default().push(task);
    }
    found
}

/// Groups tasks by the value of their reservation's label.
fn by_reservation<'a>(tasks: &[&'a Task], label: &str) -> BTreeMap<&'a str, Vec<&'a TaskId>> {
    let mut found: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for task in tasks {
        if let Some(owner) = task.resources.iter().find_map(|resource| owner_of(resource, label)) {
            found.entry(owner).or_default().push(&task.task_id);
        }
    }
    found
}

fn describe(task: &Task) -> Value {
    let last = task.statuses.iter().rfind(|status| status.state == task.state);
    json!({
        "id": task.task_id,
        "name": task.name,
        "state": task.state,
        "resources": task.resources,
        "discovery": task.discovery,
        "started": task.statuses.first().and_then(|status| status.timestamp),
        "healthy": last.and_then(|status| status.healthy),
        "check_status": last.and_then(|status| status.check_status.as_ref()),
    })
}

/// For how long after its election the agents are likely still returning to a restored master.
fn agent_wait(view: &View) -> Duration {
    if view.recovered.is_empty() { MIN_AGENT_WAIT } else { MAX_AGENT_WAIT }
}
