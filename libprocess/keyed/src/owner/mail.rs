//! Keeps the owner's view of its outbox and inbox in step with their rows, and takes the requests that concern them.

use std::{sync::Arc, time::Duration};

use libprocess::prelude::*;
use libprocess_raft::internal::table::{RowChange, Rows, ScanLimit, key_after};

use super::{
    Message, Origin, Owner, Tenure,
    inbox::Inbox,
    receipts::{Attempt, Repeatable},
};
use crate::{
    config::MAX_KEY_BYTES,
    protocol::{DeliverExtended, Purpose},
    state::{
        batch::INBOX_LIMIT,
        mail::{self, FORMAT, INBOX, OUTBOX},
    },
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

    /// Returns the inbox, and the rows of the outbox. Their limits bound the result.
    async fn read_mail(self: Arc<Self>, delay: Duration) -> Result<Box<(Inbox, Rows)>, String> {
        self.node.sleep(delay).await;
        // Only backlogs take an inbox this far beyond its limit. Which keys have them shows when they fail again.
        let has_backlogs = self.replica.read(|state| state.summary.totals.mail.inbox.reaches(INBOX_LIMIT.times(2)));
        let (mut inbox, mut rows) = (Inbox::default(), Rows::new());
        for mut range in [FORMAT, INBOX, OUTBOX].map(mail::all) {
            loop {
                let reading = self.replica.read(|state| state.table.scan(range.clone(), SCAN_LIMIT));
                let page = reading.await.map_err(|error| error.to_string())?;
                let Some((last, _)) = page.last_key_value() else { break };
                range.start = key_after(last);
                for (row, value) in page {
                    if row.first() == Some(&INBOX) {
                        inbox.add_row(&row, &value, has_backlogs)?;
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
        result: Result<Box<(Inbox, Rows)>, String>,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        self.check_lease()?;
        match result {
            Ok(loaded) => {
                let (inbox, rows) = *loaded;
                self.inbox = inbox;
                self.is_loading = false;
                self.track(rows, ctx)?;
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
        for (row, change) in rows {
            let added = if row.first() == Some(&INBOX) {
                self.inbox.add_row(&row, change.bytes(), false)
            } else {
                self.outbox.add_row(&row, change.bytes())
            };
            added.map_err(Exit::failed)?;
        }
        self.route_outbox(ctx);
        self.advance_inbox(ctx);
        Ok(())
    }

    pub(super) fn tick_mail(&mut self, ctx: &mut Context<Self>) {
        self.retry_outbox(ctx);
        self.retry_inbox(ctx);
        self.abandon_calls();
        self.expire_receipts(ctx);
        let name = &self.tenure.keyed.name;
        let now = ctx.clock().now();
        let stored = self.tenure.replica.read(|state| state.summary.totals.mail.inbox);
        let problem = match (self.inbox.check(name, stored, now), self.outbox.problem(now)) {
            // Either may be the cause of the other.
            (Some(inbox), Some(outbox)) => Some(format!("{inbox}; and in the outbox, {outbox}")),
            (inbox, outbox) => inbox.or(outbox).or_else(|| self.reminders.problem(name)),
        };
        *self.tenure.backlog.lock() = Backlog { parked: self.inbox.parked.len() as u64, problem };
    }

    /// `principal` is the sender's, or empty.
    pub(super) fn accept_extended(
        &mut self,
        principal: &str,
        DeliverExtended { epoch, envelope, purpose, on_behalf_of, reply }: DeliverExtended,
        origin: Origin,
        ctx: &mut Context<Self>,
    ) -> Result<(), Exit> {
        let reply = Repeatable(Some(reply));
        self.check_lease()?;
        if epoch != self.tenure.epoch || self.is_loading {
            return Ok(());
        }
        let caller = if principal.is_empty() { &on_behalf_of } else { principal };
        match purpose {
            Purpose::Control(control) => self.control(envelope.key, control, caller, reply, ctx),
            // A new partition moves to disk within moments.
            Purpose::Once { .. } if !self.tenure.is_on_disk() => {}
            Purpose::Once { id, .. } if id.len().max(caller.len()) > MAX_KEY_BYTES => reply.finish(Err(AskError::TooLarge)),
            Purpose::Once { id, fingerprint } => {
                let row = mail::receipt_row(&envelope.key, caller, &id);
                let (inner, answer) = Reply::pair();
                match self.admit(envelope, inner, origin) {
                    Some(request) => self.accept_call(row, Attempt { request, answer, reply, fingerprint }, ctx),
                    None => reply.finish(Err(AskError::Full)),
                }
            }
        }
        Ok(())
    }
}
