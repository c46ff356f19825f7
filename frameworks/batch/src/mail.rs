//! Mail about a job's start and end.

use std::sync::Arc;

use libprocess::{Actor, Context, Exit};
use mesos_framework::{
    notify::{self, Delivery, MailFlags, Mailer, Notifier},
    prelude::*,
};

use crate::{
    job::Job,
    model::{JobState, MailEvent},
    progress::Status,
};

/// Empty without a mail server.
#[derive(Default)]
pub(crate) struct Outbox(Option<(Arc<Mailer>, Notifier)>);

impl Outbox {
    pub(crate) async fn start<A: Actor>(flags: &MailFlags, ctx: &mut Context<A>) -> Result<Outbox, Exit> {
        let Some(mailer) = flags.mailer(None).map_err(Exit::failed)? else { return Ok(Outbox(None)) };
        Ok(Outbox(notify::start(&["mail"], ctx).await?.pop().map(|notifier| (Arc::new(mailer), notifier))))
    }

    pub(crate) fn has_server(&self) -> bool {
        self.0.is_some()
    }

    pub(crate) fn on_start(&self, job: &Job, step: &mut Step) {
        self.send(job, &[MailEvent::Begin], "has started", step);
    }

    pub(crate) fn on_requeue(&self, job: &Job, step: &mut Step) {
        self.send(job, &[MailEvent::Requeue], "was requeued", step);
    }

    pub(crate) fn on_end(&self, job: &Job, step: &mut Step) {
        use MailEvent::{End, Fail, TimeLimit};
        match job.stage() {
            JobState::Succeeded => self.send(job, &[End], "has succeeded", step),
            JobState::Cancelled => self.send(job, &[End, Fail], "was cancelled", step),
            _ if job.progress.count(Status::TimedOut) > 0 => {
                self.send(job, &[End, Fail, TimeLimit], "has reached its time limit", step);
            }
            _ => self.send(job, &[End, Fail], "has failed", step),
        }
    }

    /// Sends one message, if the job has asked for any of the events.
    fn send(&self, job: &Job, events: &[MailEvent], what: &str, step: &mut Step) {
        let (Some((mailer, notifier)), Some(mail)) = (&self.0, &job.spec().mail) else { return };
        if !events.iter().any(|event| mail.on.contains(event)) {
            return;
        }
        let subject = format!("Job {} ({}) {what}", job.id, job.spec().name);
        let mut text = format!("{subject}.\n\nSubmitter: {}\n", job.definition.submitter);
        if let Some(message) = job.state.verdict.as_ref().and_then(|verdict| verdict.message.as_ref()) {
            text += &format!("Reason: {message}\n");
        }
        text += &format!("Details: mesos batch show {}\n", job.id);
        for to in &mail.to {
            let mailer = mailer.clone();
            let message = (to.clone(), subject.clone(), text.clone());
            let send = move || {
                let (to, subject, text) = message.clone();
                mailer.send(&to, subject, text)
            };
            let delivery = Delivery::new(subject.clone(), to.clone(), job.definition.role.clone(), send);
            let notifier = notifier.clone();
            step.after_commit(move || delivery.queue(&notifier));
        }
    }
}
