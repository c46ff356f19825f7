//! Group commit. A *round* is one exchange with a majority: a batch of writes, or else a check of leadership.
//!
//! A reply leaves only after a round that began after its request was delivered. So reads are linearizable whatever the
//! clocks do, and a write pays for no second round.

use std::{
    collections::{BTreeSet, VecDeque},
    fmt, mem,
    sync::Arc,
    time::Duration,
};

use libprocess::{WireType, prelude::*};
use libprocess_raft::Error;

use super::{
    Answer, Message, Owner,
    admission::{Admission, Growth},
    commit::{Committed, Round, Write},
    is_fence_disabled,
    reminders::ReminderChange,
};
use crate::{
    awake::Awake,
    config::MAX_KEY_BYTES,
    formats::{Format, Formats},
    pacing::FinishedRound,
    state::{Change, Outcome, batch::Operation},
};

/// A batch ends with the write that exceeds this size.
const BATCH_BYTES: usize = 1 << 20;

pub(crate) struct PendingWrite {
    pub(crate) operation: Operation,
    /// The type of the user's data in its change.
    pub(crate) wire: Option<&'static WireType>,
    /// `None` for the owner's own writes.
    pub(crate) awake: Option<Arc<Awake>>,
    pub(crate) reply: Option<Reply<Outcome>>,
    /// It belongs to a queued commit, so it may get its outcome before its round.
    pub(crate) is_queued: bool,
}

impl PendingWrite {
    pub(super) fn own(operation: Operation) -> PendingWrite {
        PendingWrite { operation, wire: None, awake: None, reply: None, is_queued: false }
    }

    pub(super) fn refuse(self, cause: AskError) {
        if let Some(reply) = self.reply {
            reply.refuse(cause);
        }
    }

    /// The key of the actor that waits for it.
    fn writer(&self) -> Option<&Arc<str>> {
        match &self.operation {
            Operation::Change { key, .. } if self.awake.is_some() => Some(key),
            _ => None,
        }
    }

    /// Adds the formats of its data that are not `stored` to `new`.
    fn add_formats(&self, stored: &Formats, new: &mut Formats) {
        let add = |wire: Option<&WireType>, stored: &BTreeSet<Format>, new: &mut BTreeSet<Format>| {
            new.extend(wire.filter(|wire| !stored.iter().any(|format| format.describes(wire))).map(Format::of));
        };
        match &self.operation {
            Operation::Change { change: Change::Remind { .. }, .. } => add(self.wire, &stored.reminders, &mut new.reminders),
            Operation::Change { effects, .. } => {
                add(self.wire, &stored.events, &mut new.events);
                add(effects.as_ref().and_then(|effects| effects.reminder_wire), &stored.reminders, &mut new.reminders);
                let items = effects.as_ref().and_then(|effects| effects.stream.as_ref()?.wire);
                let is_new = |wire: &&WireType| !stored.events.iter().any(|format| format.describes_items(wire));
                new.events.extend(items.filter(is_new).map(Format::of_items));
            }
            Operation::Receive(shipment) => {
                new.reminders.extend(shipment.formats.iter().filter(|format| !stored.reminders.contains(format)).cloned());
            }
            Operation::Remove(_) | Operation::SetReply { .. } | Operation::Put { .. } | Operation::Upkeep(_) => {}
        }
    }
}

impl fmt::Debug for PendingWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes for {:?}", self.operation.weight(), self.writer().map_or("the partition", |key| key))
    }
}

/// Who waits for a write, and what that write has reserved.
struct Writer {
    key: Option<Arc<str>>,
    reply: Option<Reply<Outcome>>,
    growth: Growth,
    admission: Option<Admission>,
}

#[derive(Default)]
pub(super) struct Rounds {
    pub(super) started: u64,
    confirmed: u64,
    began: Duration,
    /// A round is scheduled or in flight.
    pub(super) is_busy: bool,
    pub(super) is_in_flight: bool,
    /// The scheduled round waits for the end of a backup's hold, or for the stored messages to be read.
    is_deferred: bool,
    /// Bounded by the actors, each of which awaits a write that is not admitted, and by the stored messages.
    queued: VecDeque<(PendingWrite, Writer)>,
    /// Of the queued writes, and of those in flight.
    pub(super) uncommitted: Growth,
    /// Writes are numbered from 1, and end in that order.
    last_number: u64,
    pub(super) last_ended: u64,
    /// These two are of the round in flight.
    writers: Vec<Writer>,
    reminder_changes: Vec<ReminderChange>,
    answers: Vec<Answer>,
}

impl Rounds {
    pub(super) fn has_answers(&self) -> bool {
        !self.answers.is_empty()
    }

    /// Fails the writes of an owner that exits. Dropping their replies would log a warning for each.
    pub(super) fn abandon(&mut self) {
        let writers = self.writers.drain(..).chain(self.queued.drain(..).map(|(_, writer)| writer));
        for reply in writers.filter_map(|writer| writer.reply) {
            reply.refuse(AskError::ConnectionLost);
        }
    }

    /// Returns the next changes, and those of their formats that are not `stored` yet.
    fn take_batch(&mut self, stored: &Formats) -> (Vec<Write>, Formats) {
        let mut writes = Vec::new();
        let mut new_formats = Formats::default();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((write, writer)) = self.queued.pop_front()
        {
            write.add_formats(stored, &mut new_formats);
            if let Operation::Change { key, change, effects } = &write.operation {
                if write.operation.clears_key() {
                    self.reminder_changes.extend(ReminderChange::of(key, &Change::Forget));
                }
                let of_commit = effects.iter().flat_map(|effects| &effects.reminders).map(|(change, _)| change);
                self.reminder_changes.extend(of_commit.chain([change]).filter_map(|change| ReminderChange::of(key, change)));
            }
            bytes += write.operation.weight() + 3 * MAX_KEY_BYTES;
            writes.push(Write { operation: write.operation, awake: write.awake, is_admitted: writer.admission.is_some() });
            self.writers.push(writer);
        }
        (writes, new_formats)
    }
}

impl Owner {
    /// The round starts after the actors that are ready to run, so that their writes share it.
    pub(super) fn schedule_round(&mut self, ctx: &mut Context<Self>) {
        if !self.rounds.is_busy {
            self.rounds.is_busy = true;
            let node = ctx.node();
            let pause = self.tenure.keyed.pacing.pause_left(ctx.clock().now());
            ctx.pipe(async move { node.sleep(pause).await }, |()| Message::StartRound);
        }
    }

    fn confirm_round(&mut self, now: Duration) {
        self.rounds.confirmed = self.rounds.started;
        let round = FinishedRound {
            duration: now - self.rounds.began,
            queueing_delay: self.tenure.replica.queueing_delay(),
            writes: self.rounds.writers.len() + self.rounds.queued.len(),
        };
        self.tenure.keyed.pacing.on_round(round, now);
    }

    pub(super) fn write(&mut self, mut write: PendingWrite, ctx: &mut Context<Self>) {
        if let Some(effects) = write.operation.effects() {
            self.store_formats(effects, ctx);
        }
        self.rounds.last_number += 1;
        if let Some(delivery) = write.operation.delivery() {
            self.receipts.on_write(delivery, self.rounds.last_number);
        }
        let growth = Growth::of(&write.operation);
        let admission = self.admit_write(&mut write, growth, ctx.clock().now());
        if let Some(activation) = write.writer().and_then(|key| self.actors.get_mut(key)) {
            activation.writes += 1;
        }
        self.rounds.uncommitted += growth;
        let writer = Writer { key: write.writer().cloned(), reply: write.reply.take(), growth, admission };
        self.rounds.queued.push_back((write, writer));
        self.schedule_round(ctx);
    }

    pub(super) fn write_own(&mut self, operation: Operation, ctx: &mut Context<Self>) -> libprocess::wire::Answer<Outcome> {
        let (reply, outcome) = Reply::pair();
        self.write(PendingWrite { reply: Some(reply), ..PendingWrite::own(operation) }, ctx);
        outcome
    }

    pub(super) fn release(&mut self, answer: Answer, ctx: &mut Context<Self>) {
        if self.rounds.confirmed > answer.delivered_in || is_fence_disabled() {
            return self.send_reply(answer, ctx);
        }
        self.rounds.answers.push(answer);
        self.schedule_round(ctx);
    }

    pub(super) fn start_round(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.check_lease()?;
        if self.exports.is_holding() || self.is_loading {
            self.rounds.is_deferred = true;
            return Ok(());
        }
        self.rounds.is_in_flight = true;
        self.rounds.started += 1;
        self.rounds.began = ctx.clock().now();
        let tenure = self.tenure.clone();
        let (writes, new_formats) = tenure.replica.read(|state| self.rounds.take_batch(&state.summary.formats));
        let is_congested = self.congestion.is_downstream(ctx.clock().now());
        let round = Round { writes, new_formats, exempt: self.inbox.exempt, is_congested };
        ctx.pipe(async move { tenure.commit(round).await }, Message::RoundEnded);
        Ok(())
    }

    pub(super) fn resume_rounds(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if mem::take(&mut self.rounds.is_deferred) { self.start_round(ctx) } else { Ok(()) }
    }

    pub(super) fn end_round(&mut self, result: Result<Committed, Error>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.check_lease()?;
        self.rounds.is_busy = false;
        self.rounds.is_in_flight = false;
        let Committed { outcomes, tracked } = match result {
            Ok(committed) => committed,
            // One slow heartbeat fails a check of leadership, which is safe to repeat while the lease lasts.
            Err(_) if self.rounds.writers.is_empty() => {
                self.rounds.is_busy = true;
                ctx.after(millis(10), "round", Message::StartRound);
                self.capture(ctx);
                return Ok(());
            }
            Err(Error::NotLeader) => return Err(Exit::Shutdown),
            Err(error) => return Err(error.into()),
        };
        self.confirm_round(ctx.clock().now());
        self.capture(ctx);
        for change in self.rounds.reminder_changes.drain(..) {
            self.reminders.on_committed(change);
        }
        for (writer, outcome) in mem::take(&mut self.rounds.writers).into_iter().zip(outcomes) {
            let Writer { key, reply, growth, admission } = writer;
            self.rounds.last_ended += 1;
            self.rounds.uncommitted -= growth;
            if let Some(admission) = admission {
                admission.on_durable();
            }
            if let Some(reply) = reply {
                reply.send(outcome);
            }
            if let Some(key) = key {
                self.on_written(key, ctx);
            }
        }
        self.track(tracked, ctx)?;
        for answer in mem::take(&mut self.rounds.answers) {
            self.release(answer, ctx);
        }
        if !self.rounds.queued.is_empty() {
            self.schedule_round(ctx);
        }
        Ok(())
    }
}
