//! Best-effort notifications. Each channel has its own actor, so a slow server delays nothing else. Within a channel, teams
//! take turns, and each gets a share of the queue.
//!
//! [`start`] returns a [`Notifier`] for each channel. Queue a [`Delivery`] with it after the commit. For mail, add [`MailFlags`] to
//! the framework's flags.
//!
//! # Example
//! ```
//! use std::sync::Arc;
//!
//! use mesos_framework::{
//!     notify::{self, Delivery, Mailer, Notifier},
//!     prelude::*,
//! };
//!
//! fn report_failure(owner: &str, mailer: &Arc<Mailer>, notifier: &Notifier, step: &mut Step) {
//!     for to in notify::recipients(owner) {
//!         let mailer = mailer.clone();
//!         let address = to.clone();
//!         let send = move || mailer.send(&address, "Job failed".to_owned(), "See its log.".to_owned());
//!         let delivery = Delivery::new("Job failed".to_owned(), to, Role::any(), send);
//!         let notifier = notifier.clone();
//!         step.after_commit(move || delivery.queue(&notifier));
//!     }
//! }
//!
//! assert_eq!(notify::recipients("ask ann@example.com or bob@example.com"), ["ann@example.com", "bob@example.com"]);
//! ```

mod mail;

use std::{error::Error, fmt, io, sync::Arc, time::Duration};

use clap::Args;
use lettre::message::Mailbox;
use libprocess::{Node, os::blocking};
use mesos_driver::{
    Backoff,
    access::{Slot, Slots},
    prelude::*,
};

use self::mail::Encryption;
pub use self::mail::{Mailer, recipients};
use crate::fair_queue::FairQueue;

/// How long a server may take.
pub const TIMEOUT: Duration = Duration::from_secs(10);
const ATTEMPTS: u32 = 4;
const MAX_WAITING: usize = 10_000;

/// Why a notification was not sent.
pub type Failure = Box<dyn Error + Send + Sync>;

/// The flags of the SMTP server.
#[derive(Args, Clone, Debug)]
pub struct MailFlags {
    /// SMTP server for mail to owners. Off loopback it must offer TLS with a trusted certificate [default port: 25, or 465 with --mail_ssl].
    #[arg(long = "mail_server", value_name = "HOST:PORT", requires = "mail_from", value_parser = checked_server)]
    mail_server: Option<String>,
    /// Sender address of the mail.
    #[arg(long = "mail_from", value_name = "ADDRESS")]
    mail_from: Option<Mailbox>,
    /// User name at the SMTP server.
    #[arg(long = "mail_user", value_name = "NAME", requires = "mail_password")]
    mail_user: Option<String>,
    /// Password of the SMTP user.
    #[arg(long = "mail_password", value_name = "PASSWORD")]
    mail_password: Option<String>,
    /// Use TLS from the first byte, in place of STARTTLS.
    #[arg(long = "mail_ssl")]
    mail_ssl: bool,
    /// Accept any certificate of the SMTP server, and send plain text if it has no TLS.
    #[arg(long = "mail_insecure", conflicts_with_all = ["mail_user", "mail_ssl"])]
    mail_insecure: bool,
}

/// Refuses a bad address at the start, because a standby makes its mailer only when it becomes the leader.
fn checked_server(server: &str) -> Result<String, Failure> {
    mail::host_and_port(server)?;
    Ok(server.to_owned())
}

impl MailFlags {
    /// The mailer for these flags, or `None` without a server. `hostname` replaces the name of this host in the greeting.
    pub fn mailer(&self, hostname: Option<&str>) -> Result<Option<Mailer>, String> {
        mesos_http_client::install_tls_provider();
        let (Some(server), Some(from)) = (&self.mail_server, self.mail_from.clone()) else { return Ok(None) };
        let login = self.mail_user.clone().zip(self.mail_password.clone());
        let encryption = if self.mail_ssl {
            Encryption::Implicit
        } else if self.mail_insecure {
            Encryption::Opportunistic
        } else {
            Encryption::Required
        };
        let mailer = Mailer::new(server, from, login.map(Into::into), encryption, hostname);
        mailer.map(Some).map_err(|why| format!("--mail_server {server:?}: {why}"))
    }
}

/// One message to one recipient.
pub struct Delivery {
    subject: String,
    to: String,
    role: mesos_protocol::roles::Role,
    send: Arc<dyn Fn() -> Result<(), Failure> + Send + Sync>,
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.subject)
    }
}

impl Delivery {
    /// `subject` and `to` are for the log, and `role` is that of the work that the message is about.
    ///
    /// `send` runs on a thread that may block, and should give up after [`TIMEOUT`]. It is tried up to four times.
    pub fn new(
        subject: String,
        to: String,
        role: mesos_protocol::roles::Role,
        send: impl Fn() -> Result<(), Failure> + Send + Sync + 'static,
    ) -> Delivery {
        Delivery { subject, to, role, send: Arc::new(send) }
    }

    /// Hands the message to a notifier, without blocking. If the queue is full, the message is dropped with an error in the log.
    pub fn queue(self, notifier: &Notifier) {
        let subject = self.subject.clone();
        if notifier.0.tell(Message::Queue(self)).is_err() {
            tracing::error!(notifier = %notifier.0, subject, "dropping a notification: the channel is backed up");
        }
    }

    async fn send_with_retries(self, node: Node) {
        let Delivery { subject, to, send, .. } = self;
        let mut backoff = Backoff::new(secs(1), 4.0, mins(1));
        loop {
            let send = send.clone();
            let Err(error) = blocking::run(move || send().map_err(io::Error::other)).await else { return };
            let delay = backoff.fail(node.clock().now());
            if backoff.failures() == ATTEMPTS {
                tracing::error!(%error, to, subject, "cannot send a notification");
                return;
            }
            node.sleep(delay).await;
        }
    }
}

/// The actor of one channel.
#[derive(Clone, Debug)]
pub struct Notifier(Pid<Message>);

/// Starts a supervised notifier for each name. Call it once, in [`start_actors`](crate::Framework::start_actors).
pub async fn start<A: Actor>(names: &[&'static str], ctx: &mut Context<A>) -> Result<Vec<Notifier>, Exit> {
    let supervisor = ctx.supervisor("notifiers").start().await?;
    ctx.link(&supervisor.pid());
    let mut notifiers = Vec::new();
    for name in names {
        notifiers.push(Notifier(supervisor.child::<Channel>(*name, ()).capacity(MAX_WAITING).start().await?));
    }
    Ok(notifiers)
}

#[derive(Debug)]
enum Message {
    Queue(Delivery),
    Sent,
}

/// Sends one delivery at a time.
struct Channel {
    waiting: FairQueue<(Delivery, Slot)>,
    slots: Slots,
    is_sending: bool,
}

impl Channel {
    fn new() -> Channel {
        Channel { waiting: FairQueue::new(), slots: Slots::new("waiting notifications", MAX_WAITING), is_sending: false }
    }

    fn queue(&mut self, delivery: Delivery) {
        let team = delivery.role.top_level().to_owned();
        match self.slots.take_for(Some(&team), 1) {
            Ok(slot) => self.waiting.push(&team, (delivery, slot)),
            Err(why) => tracing::error!(subject = delivery.subject, why, "dropping a notification"),
        }
    }
}

impl Actor for Channel {
    type Args = ();
    type Message = Message;

    async fn start((): (), _ctx: &mut Context<Self>) -> Result<Self, Exit> {
        Ok(Channel::new())
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Queue(delivery) => self.queue(delivery),
            Message::Sent => self.is_sending = false,
        }
        if !self.is_sending
            && let Some((delivery, _slot)) = self.waiting.pop()
        {
            self.is_sending = true;
            let sending = delivery.send_with_retries(ctx.node());
            ctx.without_deadline(|ctx| ctx.pipe(sending, |()| Message::Sent));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_of_one_team_neither_drops_nor_delays_another() {
        let mut channel = Channel::new();
        for role in std::iter::repeat_n("eng", MAX_WAITING).chain(["ops"]) {
            let role = mesos_protocol::roles::Role::new(role).unwrap();
            channel.queue(Delivery { subject: String::new(), to: String::new(), role, send: Arc::new(|| Ok(())) });
        }
        let order = Vec::from_iter(std::iter::from_fn(|| channel.waiting.pop()).map(|(delivery, _)| delivery.role));
        assert_eq!((order.len(), order[1].as_str()), (8751, "ops"));
    }
}
