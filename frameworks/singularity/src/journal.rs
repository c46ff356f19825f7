//! Passes what has happened on to the history, the webhooks and the owners' mail.

use std::sync::Arc;

use mesos_framework::{
    history::{History, Retention},
    notify::{self, Delivery, Mailer, Notifier},
    prelude::*,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    Config,
    entry::{DeployState, Entry, Marker, Scope, TaskRecord},
    model::{Deploy, now},
    storage, views,
    webhooks::{WebhookType, Webhooks},
};

names!(EventType {
    Created,
    Updated,
    Deleting,
    Deleted,
    Paused,
    Unpaused,
    EnteredCooldown,
    ExitedCooldown,
    Finished,
    DeployedToUnpause,
    Bounced,
    Scaled,
    ScaleReverted,
});

/// An ended deploy or a change of a request.
#[derive(Serialize, Deserialize)]
pub(crate) struct Event {
    pub(crate) scope: Scope,
    /// In the form of the API.
    pub(crate) body: Value,
}

impl Event {
    pub(crate) fn was_canceled(&self) -> bool {
        self.body["deployResult"]["deployState"] == json!(DeployState::Canceled)
    }
}

pub(crate) struct Journal {
    /// The owners of all three are requests.
    pub(crate) tasks: History<TaskRecord>,
    pub(crate) deploys: History<Event>,
    pub(crate) requests: History<Event>,
    pub(crate) webhooks: Webhooks,
    pub(crate) mail: Option<(Arc<Mailer>, Notifier)>,
}

impl Journal {
    pub(crate) fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Journal, LoadError> {
        let retention = |per_owner, mebibytes: usize| Retention::new(per_owner, mebibytes << 20, config.history_age);
        Ok(Journal {
            tasks: History::load_models(stored, storage::TASK_HISTORY, retention(1000, 8))?,
            deploys: History::load_models(stored, storage::DEPLOY_HISTORY, retention(100, 4))?,
            requests: History::load_models(stored, storage::REQUEST_HISTORY, retention(100, 2))?,
            webhooks: Webhooks::load(stored, step)?,
            mail: None,
        })
    }

    pub(crate) fn task(&self, id: &str) -> Option<&TaskRecord> {
        self.tasks.get(id)
    }

    pub(crate) fn deploy(&self, request: &str, deploy: &str) -> Option<&Event> {
        self.deploys.get(&format!("{request}/{deploy}"))
    }

    pub(crate) fn request_changed(
        &mut self,
        entry: &Entry,
        event: EventType,
        user: Option<&str>,
        message: Option<&str>,
        step: &mut Step,
    ) {
        let request = views::request(&entry.record.definition);
        let body =
            json!({ "createdAt": now(step), "user": user, "eventType": event, "request": request, "message": message });
        let role = &entry.record.scope.role;
        self.webhooks.publish(WebhookType::Request, role, [entry.id(), "", ""], || body.clone(), step);
        let id = step.new_id();
        let added = self.requests.add_for(step, role, entry.id(), &id, Event { scope: entry.scope(), body });
        if let Err(cause) = added {
            tracing::warn!(%cause, "cannot add a request's event to the history");
        }
    }

    pub(crate) fn deploy_started(&mut self, role: &Role, marker: &Marker, deploy: &Deploy, step: &mut Step) {
        let body = || json!({ "deployMarker": views::marker(&deploy.request_id, marker), "deploy": deploy, "eventType": "STARTING" });
        self.webhooks.publish(WebhookType::Deploy, role, [&deploy.request_id, &deploy.id, ""], body, step);
    }

    pub(crate) fn deploy_ended(&mut self, scope: Scope, marker: &Marker, deploy: &Deploy, result: Value, step: &mut Step) {
        let request = &deploy.request_id;
        let body = json!({ "deployMarker": views::marker(request, marker), "deploy": deploy, "deployResult": result });
        let event = || views::with(body.clone(), json!({ "eventType": "FINISHED" }));
        let role = scope.role.clone();
        self.webhooks.publish(WebhookType::Deploy, &role, [request, &deploy.id, ""], event, step);
        let added = self.deploys.add_for(step, &role, request, &format!("{request}/{}", deploy.id), Event { scope, body });
        if let Err(cause) = added {
            tracing::warn!(%cause, "cannot add a deploy to the history");
        }
    }

    /// Publishes a task's last update.
    pub(crate) fn task_changed(&mut self, entry: &Entry, task: &TaskRecord, step: &mut Step) {
        let body = || {
            let update = task.updates.last().map(|update| views::update(task, update));
            json!({ "task": views::active_task(entry, task), "taskUpdate": update })
        };
        let ids = [entry.id(), &task.deploy_id, task.id.as_str()];
        self.webhooks.publish(WebhookType::Task, &entry.record.scope.role, ids, body, step);
    }

    pub(crate) fn task_ended(&mut self, task: TaskRecord, step: &mut Step) {
        let (role, request, id) = (task.scope.role.clone(), task.request_id.clone(), task.id.clone());
        let added = self.tasks.add_for(step, &role, &request, id.as_str(), task);
        if let Err(cause) = added {
            tracing::warn!(%cause, "cannot add a task to the history");
        }
    }

    pub(crate) fn mail(&self, entry: &Entry, subject: String, text: String, step: &mut Step) {
        tracing::info!(details = ?text, "{subject}");
        let Some((mailer, notifier)) = &self.mail else { return };
        let subject = format!("[Singularity] {subject}");
        for to in entry.record.definition.owners.iter().flat_map(|owner| notify::recipients(owner)) {
            let (mailer, parts) = (mailer.clone(), (to.clone(), subject.clone(), text.clone()));
            let send = move || mailer.send(&parts.0, parts.1.clone(), parts.2.clone());
            let delivery = Delivery::new(subject.clone(), to, entry.record.scope.role.clone(), send);
            let notifier = notifier.clone();
            step.after_commit(move || delivery.queue(&notifier));
        }
    }
}
