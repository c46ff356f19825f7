//! What an operator should look at: lost, foreign or unhealthy agents, lost frameworks, unfinished drains, and failing tasks.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use mesos_protocol::status::TaskState;
use mesos_protocol::task::Task;
use serde_json::{Value, json};

use super::{Renderer, group};
use crate::state::Exclusion;
use crate::view::{AgentView, View};

/// Older failures are left out.
const RECENT: Duration = Duration::from_secs(3600);
/// A drain names this many of its tasks.
const MAX_NAMED: usize = 3;
/// Unreachable agents stay for weeks, so only the latest get a row. The summary has their number.
const MAX_UNREACHABLE: usize = 10;

/// `now` is the time since the Unix epoch.
pub(super) fn rows(renderer: Renderer<'_>, now: Duration) -> Vec<Value> {
    let view = renderer.view;
    let lost = |kind: &str, id: &str, name: &str| json!({ "kind": kind, "id": id, "name": name, "state": "disconnected" });
    let mut rows = Vec::new();
    for agent in view.agents.values().filter(|agent| !agent.connected) {
        rows.push(lost("agent", agent.id.as_str(), &agent.info.hostname));
    }
    for (id, info) in &view.recovered {
        rows.push(lost("agent", id.as_str(), &info.hostname));
    }
    rows.extend(unreachable_agents(view));
    // These rows have no id, since the agents have no page.
    for agent in view.foreign.values().filter(|agent| !agent.is_admitted) {
        rows.push(
            json!({ "kind": "agent", "name": agent.hostname, "state": "in another cluster", "message": agent.advice() }),
        );
    }
    for framework in view.live_frameworks().filter(|framework| !framework.connected) {
        rows.push(lost("framework", framework.id.as_str(), &framework.info.name));
    }
    rows.extend(view.agents.values().flat_map(|agent| conditions(agent)));
    rows.extend(drains(renderer));
    rows.extend(task_groups(renderer, now));
    rows
}

fn unreachable_agents(view: &View) -> impl Iterator<Item = Value> {
    let mut agents = Vec::from_iter(&view.unreachable);
    agents.sort_by_key(|(_, agent)| Reverse(agent.since));
    agents.into_iter().take(MAX_UNREACHABLE).map(|(id, agent)| {
        json!({
            "kind": "agent",
            "id": id,
            "name": agent.info.hostname,
            "state": "unreachable",
            "message": format!("check its host; if that is lost for good, run `mesos drain mark-gone {id}`"),
            "updated": agent.since.as_secs_f64(),
        })
    })
}

fn conditions(agent: &AgentView) -> impl Iterator<Item = Value> {
    let effect = match agent.health.exclusion {
        Exclusion::None => "",
        Exclusion::Unconditional | Exclusion::WithinLimit => "; until then it gets no new tasks",
        Exclusion::OverLimit => "; it still gets tasks, because at most a third of the agents are excluded for such causes",
        Exclusion::Overridden => "; it still gets tasks, because it was reactivated",
    };
    agent.health.conditions.iter().map(move |condition| {
        json!({
            "kind": "agent",
            "id": agent.id,
            "name": agent.info.hostname,
            "state": condition.kind.to_string(),
            "message": format!("{}{effect}", condition.message),
            "excluded": agent.health.is_excluded(),
        })
    })
}

/// One row for each draining agent that still has tasks.
fn drains(renderer: Renderer<'_>) -> Vec<Value> {
    let view = renderer.view;
    let draining = view.agents.values().filter(|agent| agent.drain.is_some_and(|drain| !drain.drained));
    let mut remaining = BTreeMap::from_iter(draining.map(|agent| (&agent.id, (&agent.info.hostname, Vec::new()))));
    if remaining.is_empty() {
        return Vec::new();
    }
    view.tasks.for_each(&mut |entry| {
        if !entry.task.state.is_terminal()
            && let Some((_, tasks)) = remaining.get_mut(&entry.task.agent_id)
        {
            tasks.push(entry.task.task_id.as_str());
        }
    });
    remaining.retain(|_, (_, tasks)| !tasks.is_empty());
    let rows = remaining.into_iter().map(|(id, (hostname, tasks))| {
        let mut named = tasks[..tasks.len().min(MAX_NAMED)].join(", ");
        if tasks.len() > MAX_NAMED {
            named += &format!(" and {} more", tasks.len() - MAX_NAMED);
        }
        let message = format!(
            "waiting for {named}; a service keeps a task while too many of its others are down, so see `mesos service ps`; an \
             administrator can kill what remains with `mesos drain start {id} --force`"
        );
        json!({ "kind": "agent", "id": id, "name": hostname, "state": "draining", "message": message })
    });
    rows.collect()
}

fn updated(task: &Task) -> Option<Duration> {
    task.statuses.last()?.timestamp
}

fn problem(task: &Task, now: Duration) -> Option<&'static str> {
    let is_unhealthy = task.statuses.last().is_some_and(|status| status.healthy == Some(false));
    let is_recent = updated(task).is_some_and(|time| now.saturating_sub(time) < RECENT);
    match task.state {
        TaskState::Unreachable => Some("unreachable"),
        TaskState::Running if is_unhealthy => Some("unhealthy"),
        state if group(state) == "failed" && is_recent => Some("failed"),
        _ => None,
    }
}

/// One row for the tasks of a framework that share a name and a problem. It shows the latest of them.
fn task_groups(renderer: Renderer<'_>, now: Duration) -> Vec<Value> {
    let mut groups = BTreeMap::new();
    renderer.view.tasks.for_each(&mut |entry| {
        let task = &*entry.task;
        let Some(state) = problem(task, now) else { return };
        let (count, latest) = groups.entry((&task.framework_id, &task.name, state)).or_insert((0, task));
        *count += 1;
        if updated(task) > updated(latest) {
            *latest = task;
        }
    });
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, (_, latest))| Reverse(updated(latest)));
    let rows = groups.into_iter().map(|((framework, name, state), (count, latest))| {
        let status = latest.statuses.last();
        json!({
            "kind": "task",
            "id": latest.task_id,
            "name": name,
            "state": state,
            "count": count,
            "framework_id": framework,
            "framework_name": renderer.framework_name(latest),
            "hostname": renderer.hostname(latest),
            "message": status.and_then(|status| status.message.as_deref()),
            "reason": status.and_then(|status| status.reason).map(|reason| reason.name()),
            "updated": updated(latest).map(|time| time.as_secs_f64()),
        })
    });
    rows.collect()
}
