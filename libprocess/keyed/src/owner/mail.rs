//! Keeps the owner's view of its outbox and inbox in step with their rows, and takes the requests that concern them.

use std::{sync::Arc, time::Duration};

use libprocess::{Sender, prelude::*};
use libprocess_raft::table::{RowChange, Rows, ScanLimit, key_after};

use super::{
    Message, Origin, Owner, Tenure,
    inbox::Inbox,
    receipts::{Attempt, Repeatable},
};
use crate::{
    config::MAX_KEY_BYTES,
    errors::{Damage, ReadError},
    protocol::{DeliverExtended, Purpose},
    state::mail::{self, FORMAT, INBOX, OUTBOX},
};

const SCAN_LIMIT: ScanLimit = ScanLimit { rows: 4096, bytes: 1 << 20 };
const LOAD_RETRY_DELAY: Duration = secs(1);

/// What an owner shows of its stored messages and reminders.
#[derive(Default)]
pub(crate) struct Backlog {
    pub(crate) parked: u64,
    pub(crate) problem: Option<String>,
}

/// Whether the owner keeps track of this row.
pub(super) fn is_tracked((row, change): &(serde_bytes::ByteBuf, RowChange)) -> bool {
    matches!(row.first(), Some(&(FORMAT | INBOX | OUTBOX))) && *change != RowChange::Delete
}

impl Tenure {
    pub(super) fn has_stored_messages(&self) -> bool {
        self.replica.read(|state| state.summary.totals.mail.outbox.rows + state.summary.totals.mail.inbox.rows > 0)
    }

    /// Returns the inbox, and the formats of the outbox. The inbox's limit bounds the result.
    async fn read_mail(self: Arc<Self>, delay: Duration) -> Result<Box<(Inbox, Rows)>, ReadError> {
        self.node.sleep(delay).await;
        // Only backlogs take an inbox this far beyond its limit. Which keys have them shows when they fail again.
        let has_backlogs =
            self.replica.read(|state| state.summary.totals.mail.inbox.reaches(self.keyed.config.limits.inbox.times(2)));
        let (mut inbox, mut rows) = (Inbox::default(), Rows::new());
        for mut range in [FORMAT, INBOX].map(mail::all) {
            loop {
                let reading = self.replica.read(|state| state.table.scan(range.clone(), SCAN_LIMIT));
                let page = reading.await?;
                let Some((last, _)) = page.last_key_value() else { break };
                range.start = key_after(last);
                for (row, value) in page {
                    if row.first() == Some(&INBOX) {
                        inbox.add_row(&row, &value, has_backlogs, Duration::ZERO)?;
                    } else {
                        rows.push((row.into(), RowChange::put(value)));
                    }
                }
            }
        }
        Ok(Box::new((inbox, rows)))
    }
}

impl Owner {
    /// No round starts until the rows are read.
    pub(super) fn load_mail(&mut self, delay: Duration, ctx: &mut Context<Self>) {
        self.is_loading = true;
        ctx.pipe(self.tenure.clone().read_mail(delay), Message::MailLoaded);
    }

    pub(super) fn on_mail_loaded(
        &mut self,
        result: Result<Box<(Inbox, Rows)>, ReadError>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        self.check_lease()?;
        match result {
            Ok(loaded) => {
                let (inbox, rows) = *loaded;
                self.inbox = inbox;
                self.is_loading = false;
                self.track(rows, ctx)?;
                self.scan_outbox(ctx);
                self.resume_rounds(ctx)
            }
            Err(error) => {
                tracing::warn!("cannot read the stored messages: {error}; will retry");
                self.load_mail(LOAD_RETRY_DELAY, ctx);
                Ok(())
            }
        }
    }

    /// Takes committed rows for which [`is_tracked`] holds.
    pub(super) fn track(&mut self, rows: Rows, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let now = ctx.clock().now();
        let mut started = Vec::new();
        for (row, change) in rows {
            match row.as_slice() {
                [INBOX, ..] => self.inbox.add_row(&row, change.bytes(), false, now)?,
                [OUTBOX, ..] => started.extend(self.add_outgoing(&row, change.bytes())?),
                [FORMAT, id @ ..] => self.outbox.add_format(id, change.bytes())?,
                _ => return Err(Damage::Key.into()),
            }
        }
        for lane in started {
            self.ship(lane, ctx);
        }
        self.advance_inbox(ctx);
        Ok(())
    }

    pub(super) fn tick_mail(&mut self, ctx: &mut Context<Self>) {
        self.retry_outbox(ctx);
        self.retry_inbox(ctx);
        self.report_congestion(ctx);
        self.abandon_calls();
        self.expire_receipts(ctx);
        let name = &self.tenure.keyed.public_name;
        let now = ctx.clock().now();
        let stored = self.tenure.replica.read(|state| state.summary.totals.mail.inbox);
        let problem =
            match (self.inbox.check(name, stored, self.tenure.keyed.config.limits.inbox, now), self.outbox.problem(now)) {
                // Either may be the cause of the other.
                (Some(inbox), Some(outbox)) => Some(format!("{inbox}; and in the outbox, {outbox}")),
                (inbox, outbox) => inbox.or(outbox),
            };
        // Each of these needs its own fix.
        let problems = [
            self.parked_keys.first().and_then(|key| self.explain_parked(key)),
            problem,
            self.reminders.problem(name),
            self.failures.problem(name, ctx.clock().since_epoch()),
            self.tenure.streams.problem(name, ctx.clock().since_epoch()),
        ];
        let problem = problems.into_iter().flatten().reduce(|all, next| format!("{all}; and {next}"));
        *self.tenure.backlog.lock() = Backlog { parked: self.inbox.parked.len() as u64, problem };
    }

    pub(super) fn accept_extended(
        &mut self,
        sender: &Sender,
        DeliverExtended { epoch, envelope, purpose, on_behalf_of, reply }: DeliverExtended,
        origin: Origin,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        let reply = Repeatable(Some(reply));
        self.check_lease()?;
        if epoch != self.tenure.epoch || self.is_loading {
            return Ok(());
        }
        let caller = sender.principal().filter(|principal| !principal.is_empty()).unwrap_or(&on_behalf_of);
        match purpose {
            Purpose::Control(control) => self.control(envelope.key, control, caller, reply, ctx),
            Purpose::Read(request) => self.serve_read(envelope.key, request, reply, ctx),
            // A new partition moves to disk within moments.
            Purpose::Once { .. } if !self.tenure.is_on_disk() => {}
            Purpose::Once { id, .. } if id.len().max(caller.len()) > MAX_KEY_BYTES => reply.finish(Err(AskError::TooLarge)),
            Purpose::Once { id, fingerprint } => {
                let row = mail::receipt_row(&envelope.key, caller, &id);
                let (inner, answer) = Reply::pair();
                match self.admit(envelope, inner, sender.address, origin) {
                    Some(request) => self.accept_call(row, Attempt { request, answer, reply, fingerprint }, ctx),
                    None => reply.finish(Err(AskError::Full)),
                }
            }
        }
        Ok(())
    }
}
