//! Tells owners about failed, disabled and deleted jobs.

mod channel;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt, sync::Arc};

use libprocess::collections::Collect;
use mesos_driver::prelude::*;
use mesos_framework::notify::{self, Delivery, Notifier};
use mesos_framework::prelude::Role;
use serde_json::Value;

use crate::{Config, job::Job};
use channel::Channel;
pub(crate) use channel::NotifyFlags;

/// The job's fields that a webhook receives.
const FIELDS: &str = "command cpus epsilon errorCount errorsSinceLastSuccess executor executorFlags lastError lastSuccess mem \
                      retries softError successCount uris";

#[derive(Clone)]
pub(crate) struct Notification {
    pub(crate) subject: String,
    message: String,
    owners: Vec<String>,
    role: Role,
    fields: BTreeMap<&'static str, String>,
}

impl fmt::Debug for Notification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.subject)
    }
}

fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

impl Notification {
    pub(crate) fn new(job: &Job, config: &Config, subject: String, message: String) -> Notification {
        let shown = job.to_json();
        let fields = FIELDS.split(' ').map(|name| (name, text(&shown[name]))).chain([("job", job.definition.name.clone())]);
        Notification {
            subject,
            message,
            owners: job.definition.owners().map(str::to_owned).collect(),
            role: job.definition.role(config).clone(),
            fields: fields.collect_map(),
        }
    }

    fn send(mut self, prefix: &str, channels: &[(Arc<Channel>, Notifier)]) {
        tracing::info!(details = ?self.message, "{}", self.subject);
        self.subject.insert_str(0, prefix);
        for (channel, notifier) in channels {
            for to in channel.recipients(&self) {
                let (channel, notification, recipient) = (channel.clone(), self.clone(), to.clone());
                let send = move || channel.deliver(notification.clone(), recipient.clone());
                Delivery::new(self.subject.clone(), to, self.role.clone(), send).queue(notifier);
            }
        }
    }
}

/// Hands a notification to all channels, without blocking.
pub(crate) type Notify = Arc<dyn Fn(Notification) + Send + Sync>;

/// Starts a supervised notifier for each configured channel.
pub(crate) async fn start<A: Actor>(config: &Config, ctx: &mut Context<A>) -> Result<Notify, Exit> {
    let channels = config.notify.channels(config.hostname.as_deref()).map_err(Exit::failed)?;
    let notifiers = notify::start(&Vec::from_iter(channels.iter().map(|(name, _)| *name)), ctx).await?;
    let channels = Vec::from_iter(channels.into_iter().map(|(_, channel)| Arc::new(channel)).zip(notifiers));
    let prefix = config.notify.subject_prefix();
    Ok(Arc::new(move |notification: Notification| notification.send(&prefix, &channels)))
}
