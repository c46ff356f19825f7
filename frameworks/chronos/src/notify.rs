//! Tells owners about failed, disabled and deleted jobs. Each channel has its own actor, so a slow server delays nothing else.

mod channel;
mod mail;

use std::{collections::BTreeMap, fmt, io, sync::Arc};

use libprocess::os::blocking;
use mesos_driver::{Backoff, prelude::*};
use serde_json::Value;

use crate::{Config, job::Job};
use channel::Channel;
pub(crate) use channel::NotifyFlags;

const ATTEMPTS: u32 = 4;
const MAX_WAITING: usize = 10_000;

/// The job's fields that a webhook receives.
const FIELDS: &str = "command cpus epsilon errorCount errorsSinceLastSuccess executor executorFlags lastError lastSuccess mem \
                      retries softError successCount uris";

#[derive(Clone)]
pub(crate) struct Notification {
    pub(crate) subject: String,
    message: String,
    owners: Vec<String>,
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
    pub(crate) fn new(job: &Job, subject: String, message: String) -> Notification {
        let shown = job.to_json();
        let fields = FIELDS.split(' ').map(|name| (name, text(&shown[name]))).chain([("job", job.definition.name.clone())]);
        Notification {
            subject,
            message,
            owners: job.definition.owners().map(str::to_owned).collect(),
            fields: fields.collect(),
        }
    }

    fn send(&self, notifiers: &[Pid<Notification>]) {
        tracing::info!(details = ?self.message, "{}", self.subject);
        for notifier in notifiers.iter().filter(|notifier| notifier.tell(self.clone()).is_err()) {
            tracing::error!(%notifier, subject = %self.subject, "dropping a notification: the channel is backed up");
        }
    }
}

/// Hands a notification to all channels, without blocking.
pub(crate) type Notify = Arc<dyn Fn(Notification) + Send + Sync>;

/// Starts a supervised notifier for each configured channel.
pub(crate) async fn start<A: Actor>(config: &Config, ctx: &mut Context<A>) -> Result<Notify, Exit> {
    let supervisor = ctx.supervisor("notifiers").start().await?;
    ctx.link(&supervisor.pid());
    let mut notifiers = Vec::new();
    for (name, channel) in config.notify.channels(config.hostname.as_deref()).map_err(Exit::failed)? {
        let notifier = Notifier { channel: Arc::new(channel), prefix: config.notify.subject_prefix() };
        notifiers.push(supervisor.child::<Notifier>(name, notifier).capacity(MAX_WAITING).start().await?);
    }
    Ok(Arc::new(move |notification: Notification| notification.send(&notifiers)))
}

#[derive(Clone)]
struct Notifier {
    channel: Arc<Channel>,
    prefix: String,
}

impl Actor for Notifier {
    type Args = Notifier;
    type Message = Notification;

    async fn start(notifier: Notifier, _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(notifier)
    }

    async fn handle(&mut self, mut notification: Notification, ctx: &mut Context<Self>) -> Result<(), Exit> {
        notification.subject.insert_str(0, &self.prefix);
        for to in self.channel.recipients(&notification) {
            let mut backoff = Backoff::new(secs(1), 4.0, mins(1));
            while let Err(error) = self.deliver(notification.clone(), to.clone()).await {
                let delay = backoff.fail(ctx.clock().now());
                if backoff.failures() == ATTEMPTS {
                    tracing::error!(%error, to, subject = %notification.subject, "cannot send a notification");
                    break;
                }
                ctx.node().sleep(delay).await;
            }
        }
        Ok(())
    }
}

impl Notifier {
    async fn deliver(&self, notification: Notification, to: String) -> io::Result<()> {
        let channel = self.channel.clone();
        blocking::run(move || channel.deliver(notification, to).map_err(io::Error::other)).await
    }
}
