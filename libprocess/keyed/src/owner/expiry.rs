//! Deletes the receipts of calls once their lifetime has ended.
//!
//! A receipt is stored with its expiry. If the program has lowered the lifetime since, some expire later than any new one. Then
//! *sweeps* go through all receipts, and delete them by their age.

use std::time::Duration;

use libprocess::prelude::*;
use libprocess_raft::table::{ScanLimit, key_after};

use super::{Message, Owner, Tenure};
use crate::{
    errors::ReadError,
    state::{batch::Operation, mail},
};

const INTERVAL: Duration = secs(1);
const PAGE: ScanLimit = ScanLimit { rows: 256, bytes: 1 << 20 };
/// The leaders' clocks may differ by this much without causing a sweep.
const CLOCK_TOLERANCE: Duration = secs(5);
/// A lifetime sees at most this many sweeps.
const SWEEPS: u32 = 4;

#[derive(Default)]
pub(super) struct Expiry {
    /// `Duration::MAX` while receipts are being deleted.
    next: Duration,
    sweep: Sweep,
}

#[derive(Clone, Debug)]
pub(crate) enum Sweep {
    /// At this time, if receipts of a longer lifetime exist.
    Begins(Duration),
    /// From this row on.
    Continues(Vec<u8>),
}

impl Default for Sweep {
    fn default() -> Sweep {
        Sweep::Begins(Duration::ZERO)
    }
}

#[derive(Debug)]
pub(crate) struct Expired {
    receipts: Vec<Vec<u8>>,
    has_more: bool,
    sweep: Sweep,
}

fn expiry_rows(from: Duration) -> std::ops::Range<Vec<u8>> {
    mail::expiry_row(from.as_millis() as u64, &[])..mail::all(mail::EXPIRY).end
}

impl Tenure {
    async fn find_expired(&self, sweep: Sweep) -> Result<Expired, ReadError> {
        let clock = self.node.clock();
        let time = clock.since_epoch();
        let rows = self.scan(vec![mail::EXPIRY]..expiry_rows(time).start, PAGE).await?;
        let receipts = rows.keys().map(|row| mail::expiring_receipt(row).map(<[u8]>::to_vec)).collect::<Result<_, _>>()?;
        if rows.len() == PAGE.rows {
            return Ok(Expired { receipts, has_more: true, sweep });
        }
        let mut expired = Expired { receipts, has_more: false, sweep };
        self.continue_sweep(&mut expired, time).await?;
        Ok(expired)
    }

    async fn continue_sweep(&self, expired: &mut Expired, time: Duration) -> Result<(), ReadError> {
        let now = self.node.clock().now();
        let lifetime = self.keyed.config.keep_idempotency_keys;
        let mut range = expiry_rows(time);
        match &expired.sweep {
            Sweep::Continues(row) => range.start = row.clone(),
            Sweep::Begins(at) if now < *at => return Ok(()),
            Sweep::Begins(_) => {
                let longer_lived = expiry_rows(time + lifetime + CLOCK_TOLERANCE);
                if self.scan(longer_lived, ScanLimit { rows: 1, ..PAGE }).await?.is_empty() {
                    expired.sweep = Sweep::Begins(Duration::MAX);
                    return Ok(());
                }
            }
        }
        let page = self.scan(range, PAGE).await?;
        for (row, value) in &page {
            // Release 0.5.0 has not stored the time, and has written the receipt before this owner began.
            let age = mail::receipt_time(value).map_or(now - self.began, |written| time.saturating_sub(written));
            if age >= lifetime {
                expired.receipts.push(mail::expiring_receipt(row)?.to_vec());
            }
        }
        expired.has_more = !page.is_empty();
        expired.sweep = match page.last_key_value() {
            Some((last, _)) => Sweep::Continues(key_after(last)),
            None => Sweep::Begins(now + lifetime / SWEEPS),
        };
        Ok(())
    }
}

impl Owner {
    pub(super) fn expire_receipts(&mut self, ctx: &mut Context<Self>) {
        if ctx.clock().now() < self.expiry.next
            || self.handover.is_some()
            || self.tenure.replica.read(|state| state.summary.totals.mail.receipts.rows == 0)
        {
            return;
        }
        // The condition may be a wrong clock.
        if !ctx.node().conditions().is_healthy() {
            self.expiry.next = ctx.clock().now() + INTERVAL;
            return;
        }
        self.expiry.next = Duration::MAX;
        let tenure = self.tenure.clone();
        let sweep = self.expiry.sweep.clone();
        ctx.pipe(async move { tenure.find_expired(sweep).await }, Message::ExpiredRead);
    }

    pub(super) fn on_expired_read(&mut self, result: Result<Expired, ReadError>, ctx: &mut Context<Self>) {
        let Expired { receipts, has_more, sweep } = match result {
            Ok(expired) => expired,
            Err(cause) => {
                tracing::warn!("cannot delete old idempotency keys: {cause}; will retry");
                return self.on_expired(false, ctx);
            }
        };
        self.expiry.sweep = sweep;
        if receipts.is_empty() {
            return self.on_expired(has_more, ctx);
        }
        let outcome = self.write_own(Operation::Remove(receipts), ctx);
        ctx.pipe(outcome, move |outcome| Message::Expired { has_more: has_more && outcome.is_ok_and(|it| it.is_success()) });
    }

    pub(super) fn on_expired(&mut self, has_more: bool, ctx: &mut Context<Self>) {
        let pause = if has_more { Duration::ZERO } else { INTERVAL };
        self.expiry.next = ctx.clock().now() + pause;
        self.expire_receipts(ctx);
    }
}
