//! Requests, deploys and tasks in the form of Singularity's API. A member with an older name has both.

mod defaults;

use mesos_framework::prelude::*;
use serde_json::{Value, json};

pub(crate) use self::defaults::complete;
use crate::{
    entry::{Entry, Expiring, ExpiringKind, Marker, PendingRun, TaskRecord, Update},
    machines::{Change, Kind, Machine},
    model::{Deploy, Millis, Request, now},
};

/// Adds the members of one object to another.
pub(crate) fn with(mut object: Value, members: Value) -> Value {
    if let (Some(object), Value::Object(members)) = (object.as_object_mut(), members) {
        object.extend(members);
    }
    object
}

/// Singularity leaves out the members that have no value.
pub(crate) fn prune(value: &mut Value) {
    match value {
        Value::Object(members) => {
            members.retain(|_, member| !member.is_null());
            for member in members.values_mut() {
                prune(member);
            }
        }
        Value::Array(items) => {
            for item in items {
                prune(item);
            }
        }
        _ => {}
    }
}

pub(crate) fn request(request: &Request) -> Value {
    let mut view = json!(request);
    for name in ["agentPlacement", "requiredAgentAttributes", "allowedAgentAttributes", "agentAttributeMinimums"] {
        if let Some(value) = view.get(name).cloned() {
            view[name.replace("agent", "slave").replace("Agent", "Slave")] = value;
        }
    }
    view
}

pub(crate) fn marker(request: &str, marker: &Marker) -> Value {
    let Marker { deploy_id, timestamp, by, .. } = marker;
    json!({ "requestId": request, "deployId": deploy_id, "timestamp": timestamp, "user": by.user, "message": by.message })
}

pub(crate) fn with_state(entry: &Entry) -> Value {
    json!({ "request": request(&entry.record.definition), "state": entry.record.state, "timestamp": entry.record.updated_at })
}

/// A request with its deploys and the ids of its tasks, or without `is_full`, with only the markers of its deploys.
pub(crate) fn parent(entry: &Entry, is_full: bool, step: &Step) -> Value {
    let (id, record) = (entry.id(), &entry.record);
    let active = record.active.as_ref().map(|active| marker(id, active));
    let pending = record.pending.as_ref().map(|pending| marker(id, &pending.marker));
    let has_deploy = active.is_some() || pending.is_some();
    let deploy_state = has_deploy.then(|| json!({ "requestId": id, "activeDeploy": active, "pendingDeploy": pending }));
    let view = with(with_state(entry), json!({ "requestDeployState": deploy_state }));
    if !is_full {
        return view;
    }
    let expiring = |kind| record.expiring.get(&kind).map(|one| expiring(entry, one));
    let details = json!({
        "activeDeploy": entry.active_deploy(),
        "pendingDeploy": entry.pending_deploy(),
        "pendingDeployState": pending_deploy(entry),
        "expiringBounce": expiring(ExpiringKind::Bounce),
        "expiringPause": expiring(ExpiringKind::Pause),
        "expiringScale": expiring(ExpiringKind::Scale),
        "expiringSkipHealthchecks": expiring(ExpiringKind::SkipHealthchecks),
        "taskIds": task_ids(entry, step),
        "loadBalancerError": record.balancer.error,
    });
    with(view, details)
}

fn expiring(entry: &Entry, expiring: &Expiring) -> Value {
    json!({
        "requestId": entry.id(),
        "deployId": entry.record.active.as_ref().map(|marker| &marker.deploy_id),
        "user": expiring.user,
        "startMillis": expiring.started_at,
        "actionId": expiring.action.action_id,
        "expiringAPIRequestObject": expiring.action,
        "bounce": expiring.action.bounce,
        "revertToInstances": expiring.revert_to_instances,
        "revertToSkipHealthchecks": expiring.revert_to_skip_healthchecks,
    })
}

pub(crate) fn pending_deploy(entry: &Entry) -> Option<Value> {
    let (pending, steps) = (entry.record.pending.as_ref()?, entry.pending_deploy()?.steps());
    let count = pending.updated_request.as_ref().unwrap_or(&entry.record.definition).count();
    let verdict = if pending.acceptance.has_passed { "SUCCEEDED" } else { "PENDING" };
    Some(json!({
        "deployMarker": marker(entry.id(), &pending.marker),
        "currentDeployState": "WAITING",
        "updatedRequest": pending.updated_request.as_ref().map(request),
        "deployProgress": {
            "targetActiveInstances": pending.target,
            "currentActiveInstances": pending.current,
            "deployInstanceCountPerStep": steps.size.min(count),
            "deployStepWaitTimeMs": steps.wait,
            "autoAdvanceDeploySteps": steps.advances,
            "stepComplete": pending.step_ended_at.is_some(),
            "stepLaunchComplete": pending.step_ended_at.is_some(),
            "stepAcceptanceResults": { "acceptance_hook": pending.acceptance.began_at.map(|_| verdict) },
            "lbUpdates": {},
            "acceptanceResultMessageHistory": pending.acceptance.message.as_slice(),
            "canary": steps.size < count,
            "failedDeployTasks": Vec::from_iter(pending.failures.iter().filter_map(|failure| failure.get("taskId"))),
            "timestamp": pending.step_ended_at.unwrap_or(pending.step_began_at),
        },
    }))
}

pub(crate) fn is_killed(task: &TaskRecord, step: &Step) -> bool {
    step.task(&task.id).is_some_and(|task| task.is_killing)
}

/// A task that runs, has passed its check, and is not being cleaned up.
pub(crate) fn is_healthy(task: &TaskRecord) -> bool {
    task.cleanup.is_none() && (task.is_healthy || (task.run.is_some() && task.running_since.is_some()))
}

pub(crate) fn task_ids(entry: &Entry, step: &Step) -> Value {
    let ids = |is_listed: &dyn Fn(&TaskRecord) -> bool| {
        Vec::from_iter(entry.tasks.values().filter(|task| is_listed(task)).map(TaskRecord::id_object))
    };
    json!({
        "healthy": ids(&is_healthy),
        "notYetHealthy": ids(&|task| task.cleanup.is_none() && !is_healthy(task)),
        "cleaning": ids(&|task| task.cleanup.is_some()),
        "killed": ids(&|task| is_killed(task, step)),
        "loadBalanced": ids(&|task| entry.record.balancer.upstreams.contains_key(&task.id)),
        "pending": Vec::from_iter(waiting(entry, step).iter().map(Waiting::id_object)),
    })
}

/// A pending task: a replica without a task, or a run that has not been launched.
pub(crate) struct Waiting<'a> {
    pub(crate) entry: &'a Entry,
    pub(crate) deploy_id: &'a str,
    instance: u32,
    kind: String,
    created_at: Millis,
    pub(crate) next_run_at: Millis,
    pub(crate) run: Option<&'a PendingRun>,
    /// Why the last offers did not fit.
    pub(crate) reason: Option<&'a str>,
}

pub(crate) fn waiting<'a>(entry: &'a Entry, step: &'a Step) -> Vec<Waiting<'a>> {
    let (record, mut all) = (&entry.record, Vec::new());
    for (index, replica) in entry.replicas.all().iter().filter(|(_, replica)| replica.run.is_none()) {
        let pending = record.pending.as_ref().filter(|pending| pending.marker.version == replica.version);
        let (kind, since) =
            pending.map_or(("TASK_DONE", record.updated_at), |pending| ("NEW_DEPLOY", pending.step_began_at));
        all.extend(entry.deploys.get(&replica.version).map(|deploy| Waiting {
            entry,
            deploy_id: &deploy.id,
            instance: index + 1,
            kind: kind.to_owned(),
            created_at: since,
            next_run_at: since.max(record.launches_after),
            run: None,
            reason: step.why_waiting(&entry.replicas.owner(*index)),
        }));
    }
    all.extend(entry.runs.values().map(|run| Waiting {
        entry,
        deploy_id: entry.active_deploy().map_or("", |deploy| &deploy.id),
        // A run has no instance number yet. Its own number keeps the ids apart.
        instance: (run.number % 1_000_000_000) as u32,
        kind: run.kind.to_string(),
        created_at: run.created_at,
        next_run_at: run.next_run_at,
        run: Some(run),
        reason: step.why_waiting(&entry.run_owner(run.number)),
    }));
    all
}

impl Waiting<'_> {
    pub(crate) fn id(&self) -> String {
        let Waiting { entry, deploy_id, next_run_at, instance, kind, created_at, .. } = self;
        format!("{}-{deploy_id}-{next_run_at}-{instance}-{kind}-{created_at}", entry.id())
    }

    pub(crate) fn id_object(&self) -> Value {
        json!({
            "id": self.id(),
            "requestId": self.entry.id(),
            "deployId": self.deploy_id,
            "nextRunAt": self.next_run_at,
            "instanceNo": self.instance,
            "pendingType": self.kind,
            "createdAt": self.created_at,
        })
    }

    pub(crate) fn task_request(&self) -> Value {
        let deploy = self.entry.deploys.values().find(|deploy| deploy.id == self.deploy_id);
        let pending = with(run_members(self.run), json!({ "pendingTaskId": self.id_object(), "reason": self.reason }));
        json!({ "request": request(&self.entry.record.definition), "deploy": deploy, "pendingTask": pending })
    }

    pub(crate) fn pending_request(&self) -> Value {
        let (request, deploy) = (self.entry.id(), self.deploy_id);
        let own =
            json!({ "requestId": request, "deployId": deploy, "timestamp": self.created_at, "pendingType": self.kind });
        with(run_members(self.run), own)
    }

    /// It has been due for 30 s.
    pub(crate) fn is_late(&self, step: &Step) -> bool {
        now(step).saturating_sub(self.next_run_at) > 30_000
    }
}

fn run_members(run: Option<&PendingRun>) -> Value {
    let mut members = match run {
        Some(run) => with(json!(run.body), json!({ "user": run.user, "cmdLineArgsList": run.body.command_line_args })),
        None => json!({}),
    };
    defaults::run(&mut members);
    members
}

pub(crate) fn update(task: &TaskRecord, update: &Update) -> Value {
    let Update { timestamp, state, message, reason } = update;
    json!({
        "taskId": task.id_object(),
        "timestamp": timestamp,
        "taskState": state,
        "statusMessage": message,
        "statusReason": reason,
        "previous": [],
    })
}

pub(crate) fn updates(task: &TaskRecord) -> Vec<Value> {
    task.updates.iter().map(|one| update(task, one)).collect()
}

pub(crate) fn active_task(entry: &Entry, record: &TaskRecord) -> Value {
    let deploy = entry.deploys.get(&record.version);
    task(record, request(&entry.record.definition), json!(deploy), deploy)
}

/// The id that a task had while it was pending.
pub(crate) fn pending_id(task: &TaskRecord) -> Value {
    let TaskRecord { request_id, deploy_id, instance, .. } = task;
    let kind = task.run.as_ref().map_or("NEW_DEPLOY".to_owned(), |run| run.kind.to_string());
    let next_run_at = task.run.as_ref().map_or(task.started_at, |run| run.next_run_at);
    let created_at = task.run.as_ref().map_or(task.started_at, |run| run.created_at);
    json!({
        "id": format!("{request_id}-{deploy_id}-{next_run_at}-{instance}-{kind}-{created_at}"),
        "requestId": request_id,
        "deployId": deploy_id,
        "nextRunAt": next_run_at,
        "instanceNo": instance,
        "pendingType": kind,
        "createdAt": created_at,
    })
}

pub(crate) fn task(task: &TaskRecord, request: Value, deploy: Value, definition: Option<&Deploy>) -> Value {
    let pending = with(run_members(task.run.as_ref()), json!({ "pendingTaskId": pending_id(task) }));
    let agent = json!({ "value": task.site.agent });
    let offer = json!({ "agentId": agent, "slaveId": agent, "hostname": task.site.location.hostname() });
    let ports = Vec::from_iter(task.site.ports.iter().map(|port| json!({ "begin": port, "end": port })));
    let mut resources = vec![json!({ "name": "ports", "type": "RANGES", "ranges": { "range": ports } })];
    let default = json!(crate::model::Resources::DEFAULT);
    let amounts = pending.get("resources").or(deploy.get("resources")).unwrap_or(&default);
    for (name, member) in [("cpus", "cpus"), ("mem", "memoryMb"), ("disk", "diskMb")] {
        let value = amounts[member].as_f64().unwrap_or(0.0);
        resources.push(json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } }));
    }
    json!({
        "taskId": task.id_object(),
        "taskRequest": { "request": request, "deploy": deploy, "pendingTask": pending },
        "offers": [offer],
        "offer": offer,
        "rackId": task.rack,
        "mesosTask": {
            "taskId": { "value": task.id },
            "name": task.request_id,
            "command": definition.map(|deploy| task.command_object(deploy)),
            "agentId": agent,
            "slaveId": agent,
            "resources": resources,
        },
    })
}

pub(crate) fn task_summary(task: &TaskRecord) -> Value {
    let last = task.updates.last();
    let (updated_at, state) = (last.map(|update| update.timestamp), last.map(|update| &update.state));
    json!({ "taskId": task.id_object(), "updatedAt": updated_at, "lastTaskState": state, "lastStatus": state, "runId": task.run_id() })
}

pub(crate) fn cleanup(task: &TaskRecord) -> Option<Value> {
    let cleanup = task.cleanup.as_ref()?;
    let (user, message) = (&cleanup.by.user, &cleanup.by.message);
    Some(
        json!({ "taskId": task.id_object(), "cleanupType": cleanup.kind, "timestamp": cleanup.timestamp, "user": user, "message": message }),
    )
}

pub(crate) fn machine_change(id: &str, Change { state, timestamp, by }: &Change) -> Value {
    json!({ "objectId": id, "state": state, "timestamp": timestamp, "user": by.user, "message": by.message })
}

pub(crate) fn machine(kind: Kind, id: &str, machine: &Machine) -> Value {
    let view =
        json!({ "id": id, "firstSeenAt": machine.first_seen_at, "currentState": machine_change(id, &machine.current) });
    if kind == Kind::Rack {
        return with(view, json!({ "rackId": id }));
    }
    let mut attributes = json!(machine.location);
    if let Some(fields) = attributes.as_object_mut() {
        fields.retain(|name, _| !name.starts_with('@'));
    }
    let host = machine.location.hostname();
    with(view, json!({ "agentId": id, "slaveId": id, "host": host, "rackId": machine.rack, "attributes": attributes }))
}
