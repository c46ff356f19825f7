//! Serves backups: copies of the partition, and a short hold of its rounds, during which its state cannot change.

use std::{collections::BTreeMap, time::Duration};

use libprocess::prelude::*;
use libprocess_raft::table::{Batch, Export, RowChange};

use super::{Message, Owner};
use crate::{
    formats::Formats,
    protocol::{HOLD_TIMEOUT, ToExporter},
    state::mail,
};

const HOLD_TIMER: &str = "hold";
const MAX_EXPORTS: usize = 8;
const EXPIRE_AFTER: Duration = mins(1);
const ENDED: &str = "its copy has ended";

#[derive(Default)]
pub(super) struct Exports {
    /// With the time of their last use.
    open: BTreeMap<u64, (Export, Duration)>,
    hold: Option<Hold>,
}

struct Hold {
    id: u64,
    export: Export,
    /// `None` once the state is captured, which waits for the round in flight.
    reply: Option<Reply<Result<(), String>>>,
}

impl Exports {
    pub(super) fn is_holding(&self) -> bool {
        self.hold.is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.open.retain(|_, (_, last_used)| now < *last_used + EXPIRE_AFTER);
    }

    fn get(&mut self, id: u64, now: Duration) -> Option<Export> {
        let (export, last_used) = self.open.get_mut(&id)?;
        *last_used = now;
        Some(export.clone())
    }
}

/// A restore finds the messages that have arrived by their serials. Their deletions would only name keys that may be erased.
fn without_sent(mut batch: Batch) -> Batch {
    batch.rows.retain(|(row, change)| row.first() != Some(&mail::OUTBOX) || *change != RowChange::Delete);
    batch
}

impl Owner {
    pub(super) fn serve_export(&mut self, request: ToExporter, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.check_lease()?;
        let now = ctx.clock().now();
        match request {
            ToExporter::Pull { export: id, is_first, reply } => {
                if is_first && self.exports.open.len() < MAX_EXPORTS {
                    let export =
                        self.tenure.replica.read(|state| state.table.export_current(&self.tenure.keyed.budget.tables));
                    self.exports.open.insert(id, (export, now));
                }
                match self.exports.get(id, now) {
                    Some(export) => {
                        let batch = async move { export.next().await.map(without_sent).map_err(|error| error.to_string()) };
                        ctx.pipe(async move { reply.send(batch.await) }, |()| Message::Served)
                    }
                    None => reply.send(Err(ENDED.to_owned())),
                }
            }
            ToExporter::Hold { export, hold: id, reply } => match self.exports.get(export, now) {
                None => reply.send(Err(ENDED.to_owned())),
                Some(_) if self.exports.is_holding() => reply.send(Err("another backup is running".to_owned())),
                Some(export) => {
                    self.exports.hold = Some(Hold { id, export, reply: Some(reply) });
                    ctx.after(HOLD_TIMEOUT, HOLD_TIMER, Message::EndHold);
                    self.capture(ctx);
                }
            },
            ToExporter::Release { hold, reply } => self.release_hold(hold, reply, ctx)?,
            ToExporter::End { export } => drop(self.exports.open.remove(&export)),
        }
        Ok(())
    }

    /// Notes the state for a new hold, unless a round is in flight.
    pub(super) fn capture(&mut self, ctx: &mut Context<Self>) {
        if !self.rounds.is_in_flight
            && let Some(hold) = &mut self.exports.hold
            && let Some(reply) = hold.reply.take()
        {
            let captured =
                self.tenure.replica.read(|state| state.table.capture(&hold.export)).map_err(|error| error.to_string());
            reply.send(captured.map(|rest| drop(self.exports.open.insert(hold.id, (rest, ctx.clock().now())))));
        }
    }

    fn release_hold(&mut self, id: u64, reply: Reply<Result<Formats, String>>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if self.exports.hold.as_ref().is_none_or(|hold| hold.id != id) {
            reply.send(Err(format!("the other partitions were not held within {HOLD_TIMEOUT:?}")));
            return Ok(());
        }
        let tenure = self.tenure.clone();
        let formats = tenure.replica.read(|state| state.summary.formats.clone());
        // All partitions are held by now. No other leader has written before that, if this one still leads afterwards.
        let confirm = async move {
            let is_leading = tenure.replica.barrier().await.is_ok() && tenure.has_lease();
            reply.send(if is_leading { Ok(formats) } else { Err("its leader has changed".to_owned()) });
        };
        ctx.pipe(confirm, |()| Message::Served);
        self.end_hold(ctx)
    }

    pub(super) fn end_hold(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        ctx.cancel(HOLD_TIMER);
        if let Some(reply) = self.exports.hold.take().and_then(|hold| hold.reply) {
            reply.send(Err(format!("a write took longer than {HOLD_TIMEOUT:?}")));
        }
        self.resume_rounds(ctx)
    }
}
