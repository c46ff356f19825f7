//! Sends events to webhooks, in order and at least once. The events wait in the stored state.

use libprocess::time::mins;
use mesos_framework::{
    fetch::{Fetch, Fetched, check_url},
    history::{History, Retention},
    prelude::*,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    model::{Millis, ensure, now},
    storage,
};

/// The prefix of the keys of timers and HTTP requests. The webhook's id follows.
pub(crate) const KEY: &str = "webhook:";
const MAX_WEBHOOKS: usize = 32;
const RETENTION: Retention = Retention::new(1000, 4 << 20, mins(7 * 24 * 60));

names!(WebhookType { Request, Deploy, Task });

object!(Webhook {
    id: String,
    uri: String,
    r#type: Option<WebhookType>,
    timestamp: Option<Millis>,
    user: Option<String>,
});

#[derive(Serialize, Deserialize)]
struct Queued {
    id: String,
    url: String,
    body: Value,
}

pub(crate) struct Webhooks {
    pub(crate) table: Table<Webhook>,
    /// Its owners are webhooks.
    outbox: History<Queued>,
    /// The event that each webhook is being sent, or will be sent again.
    sending: std::collections::BTreeMap<String, String>,
}

impl Webhooks {
    pub(crate) fn load(stored: &Snapshot, step: &mut Step) -> Result<Webhooks, LoadError> {
        let (table, outbox) =
            (Table::load_models(stored, storage::WEBHOOKS)?, History::load_models(stored, storage::OUTBOX, RETENTION)?);
        let mut webhooks = Webhooks { table, outbox, sending: Default::default() };
        let ids = Vec::from_iter(webhooks.table.rows().keys().cloned());
        for id in &ids {
            webhooks.send_next(id, step);
        }
        Ok(webhooks)
    }

    /// Returns whether it is new.
    pub(crate) fn add(&mut self, webhook: Webhook, user: Option<String>, step: &mut Step) -> Result<bool, ApiError> {
        let kind = webhook.r#type.ok_or_else(|| ApiError::bad_request("type: write REQUEST, DEPLOY or TASK"))?;
        check_url(&webhook.uri).map_err(|why| ApiError::bad_request(format!("uri: {why}")))?;
        let id = format!("{kind}-{}", webhook.uri);
        if self.table.get(&id).is_some() {
            return Ok(false);
        }
        ensure(self.table.rows().len() < MAX_WEBHOOKS, format!("there are {MAX_WEBHOOKS} webhooks already; remove one"))?;
        self.table.insert(&id, Webhook { id: id.clone(), timestamp: Some(now(step)), user, ..webhook }, step)?;
        Ok(true)
    }

    /// Returns whether it existed.
    pub(crate) fn remove(&mut self, id: &str, step: &mut Step) -> bool {
        self.outbox.forget(id, step);
        self.table.remove(id, step).is_some()
    }

    /// A webhook's events, the oldest first.
    pub(crate) fn queued(&self, id: &str) -> impl Iterator<Item = &Value> {
        self.outbox.of(id).rev().map(|queued| &queued.body)
    }

    /// `ids` are those of the request, the deploy and the task. They need no escaping.
    pub(crate) fn publish(
        &mut self,
        kind: WebhookType,
        role: &Role,
        ids: [&str; 3],
        body: impl Fn() -> Value,
        step: &mut Step,
    ) {
        for webhook in Vec::from_iter(self.table.rows().values().filter(|webhook| webhook.r#type == Some(kind)).cloned()) {
            let url = webhook.uri.replace("$REQUEST_ID", ids[0]).replace("$DEPLOY_ID", ids[1]).replace("$TASK_ID", ids[2]);
            let id = step.new_id();
            let added = self.outbox.add_for(step, role, &webhook.id, &id, Queued { id: id.clone(), url, body: body() });
            if let Err(cause) = added {
                tracing::warn!(%cause, "cannot queue a webhook's request");
            }
            if !self.sending.contains_key(&webhook.id) {
                self.send_next(&webhook.id, step);
            }
        }
    }

    pub(crate) fn send_next(&mut self, id: &str, step: &mut Step) {
        self.sending.remove(id);
        let Some(queued) = self.outbox.of(id).next_back() else { return };
        let mut fetch = Fetch::new("POST", &queued.url);
        fetch.accepts_partial_body = true;
        crate::views::complete(fetch.body.insert(queued.body.clone()));
        step.fetch(format!("{KEY}{id}"), fetch);
        self.sending.insert(id.to_owned(), queued.id.clone());
    }

    pub(crate) fn on_response(&mut self, id: &str, result: Result<Fetched, String>, step: &mut Step) {
        if result.as_ref().is_ok_and(Fetched::is_success) {
            if let Some(event) = self.sending.get(id) {
                self.outbox.remove(event, step);
            }
            return self.send_next(id, step);
        }
        // The id contains the URL, which may be a secret.
        let cause = result.map_or_else(|error| error, |response| format!("status {}", response.status));
        tracing::warn!(cause, waiting = self.outbox.of(id).count(), "a webhook has failed; retrying in 10 s");
        step.wake_at(format!("{KEY}{id}"), step.now() + secs(10));
    }
}
