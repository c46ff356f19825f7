//! `/state`: counts of what the caller may see.

use mesos_driver::access::Action;
use mesos_framework::prelude::*;
use serde_json::json;

use super::{Reply, unsupported, visible};
use crate::{
    Singularity,
    entry::{Entry, State},
    machines::Kind,
    model::{MachineState, RequestType, now},
    reconciliation::Reconciliation,
    views,
};

/// The tasks that a long-running request has beyond its instances, or lacks.
fn surplus(entry: &Entry) -> i64 {
    let record = &entry.record;
    if !record.definition.is_long_running()
        || record.active.is_none()
        || record.pending.is_some()
        || record.state == State::Paused
    {
        return 0;
    }
    entry.tasks.values().filter(|task| task.cleanup.is_none()).count() as i64 - i64::from(record.definition.count())
}

pub(super) fn respond(scheduler: &Singularity, call: &Call<'_>, path: &[&str], step: &Step) -> Reply {
    if path == ["task-reconciliation"] {
        // It counts the tasks of all roles.
        call.approver.check_all(Action::ViewTasks)?;
        let statistics = scheduler.reconciliation.as_ref().and_then(Reconciliation::statistics);
        return statistics.ok_or_else(|| ApiError::not_found("the reconciliation has not ended; retry shortly"));
    }
    let entries = Vec::from_iter(visible(scheduler, call));
    let provisioned =
        |sign| Vec::from_iter(entries.iter().filter(|entry| surplus(entry).signum() == sign).map(|entry| entry.id()));
    let (under, over) = (provisioned(-1), provisioned(1));
    match path {
        [] => {}
        ["requests", "under-provisioned"] => return Ok(json!(under)),
        ["requests", "over-provisioned"] => return Ok(json!(over)),
        _ => return Err(unsupported(call)),
    }
    let now = now(step);
    let tasks = || entries.iter().flat_map(|entry| entry.tasks.values());
    let waiting = Vec::from_iter(entries.iter().flat_map(|entry| views::waiting(entry, step)));
    let mut late = Vec::new();
    let mut late_on_demand = Vec::new();
    for one in waiting.iter().filter(|one| one.is_late(step)) {
        let list = if one.entry.record.definition.kind() == RequestType::OnDemand { &mut late_on_demand } else { &mut late };
        list.push(one.id_object());
    }
    let requests = |state| entries.iter().filter(|entry| entry.record.state == state).count();
    let deploys = Vec::from_iter(entries.iter().filter_map(|entry| Some((entry.id(), entry.record.pending.as_ref()?))));
    let mut state = json!({
        "generatedAt": now,
        "activeTasks": tasks().count(),
        "launchingTasks": tasks().filter(|task| task.running_since.is_none()).count(),
        "cleaningTasks": tasks().filter(|task| task.cleanup.is_some()).count(),
        "scheduledTasks": waiting.len(),
        "futureTasks": waiting.iter().filter(|one| one.next_run_at > now).count(),
        "maxTaskLag": waiting.iter().map(|one| now.saturating_sub(one.next_run_at)).max().unwrap_or(0),
        "lateTasks": late.len(),
        "listLateTasks": late,
        "onDemandLateTasks": late_on_demand.len(),
        "onDemandListLateTasks": late_on_demand,
        "allRequests": entries.len() - requests(State::Finished) - requests(State::Deleting),
        "activeRequests": requests(State::Active) + requests(State::DeployingToUnpause),
        "pausedRequests": requests(State::Paused),
        "cooldownRequests": requests(State::SystemCooldown),
        "finishedRequests": requests(State::Finished),
        "cleaningRequests": requests(State::Deleting),
        "pendingRequests": 0,
        "lbCleanupRequests": 0,
        "avgStatusUpdateDelayMs": 0,
        "lastHeartbeatAt": 0,
        "oldestDeployStep": deploys.iter().map(|(_, pending)| now.saturating_sub(pending.step_began_at)).max().unwrap_or(0),
        "numDeploys": deploys.len(),
        "activeDeploys": Vec::from_iter(deploys.iter().map(|(id, pending)| views::marker(id, &pending.marker))),
        "oldestDeploy": deploys.iter().map(|(_, pending)| now.saturating_sub(pending.marker.timestamp)).max().unwrap_or(0),
        "underProvisionedRequests": under.len(),
        "overProvisionedRequests": over.len(),
        "underProvisionedRequestIds": under,
        "overProvisionedRequestIds": over,
    });
    let is_leaving = |entry: &Entry, id: &TaskId| {
        step.task(id).is_none_or(|task| task.is_killing) && entry.record.definition.is_load_balanced()
    };
    let leaving = entries.iter().flat_map(|entry| entry.record.balancer.upstreams.keys().filter(|id| is_leaving(entry, id)));
    state["lbCleanupTasks"] = leaving.count().into();
    for (kind, name) in [(Kind::Agent, "Agents"), (Kind::Agent, "Slaves"), (Kind::Rack, "Racks")] {
        let count = |states: &[MachineState]| {
            scheduler.shared.machines.of(kind).values().filter(|one| states.contains(&one.state())).count()
        };
        state[format!("active{name}")] = count(&[MachineState::Active]).into();
        state[format!("dead{name}")] = count(&[MachineState::Dead]).into();
        state[format!("decommissioning{name}")] =
            count(&[MachineState::Decommissioning, MachineState::Decommissioned]).into();
        state[format!("unknown{name}")] = count(&[MachineState::Frozen]).into();
    }
    // Singularity writes both spellings.
    for name in ["Slaves", "Racks"] {
        state[format!("decomissioning{name}")] = state[format!("decommissioning{name}")].clone();
    }
    let is_subscribed = step.framework_id().is_some();
    state["hostStates"] = json!([{
        "master": true,
        "hostname": call.leader,
        "hostAddress": call.leader,
        "uptime": now.saturating_sub(scheduler.leads_since),
        "driverStatus": if is_subscribed { "SUBSCRIBED" } else { "NOT_STARTED" },
        "mesosConnected": is_subscribed,
        "offerCacheSize": 0,
        "availableCachedCpus": 0.0,
        "availableCachedMemory": 0.0,
    }]);
    Ok(state)
}
