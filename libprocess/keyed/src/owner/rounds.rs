//! Group commit. A *round* is one exchange with a majority: a batch of writes, or else a check of leadership.
//!
//! A reply leaves only after a round that began after its request was delivered. So reads are linearizable whatever the
//! clocks do, and a write pays for no second round.

use std::{collections::VecDeque, fmt, mem, sync::Arc, time::Duration};

use libprocess::{WireType, prelude::*};
use libprocess_raft::Error;

use super::{Answer, Message, Owner, is_fence_disabled};
use crate::{
    config::MAX_KEY_BYTES,
    formats::{Format, Formats},
    state::{Change, Command, Outcome},
};

/// A batch ends with the write that exceeds this size.
const BATCH_BYTES: usize = 1 << 20;
const MAX_PAUSE: Duration = millis(10);

pub(crate) struct PendingWrite {
    pub(crate) key: Arc<str>,
    pub(crate) change: Change,
    /// The type of the user's data in it.
    pub(crate) wire: Option<&'static WireType>,
    /// `None` for the owner's own writes.
    pub(crate) reply: Option<Reply<Outcome>>,
}

impl fmt::Debug for PendingWrite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes for {:?}", self.change.size(), self.key)
    }
}

#[derive(Default)]
pub(super) struct Rounds {
    pub(super) started: u64,
    confirmed: u64,
    began: Duration,
    paused_until: Duration,
    /// A round is scheduled or in flight.
    pub(super) is_busy: bool,
    /// Bounded by the actors, each of which awaits its write.
    queued: VecDeque<PendingWrite>,
    writers: Vec<(Arc<str>, Option<Reply<Outcome>>)>,
    /// The serials of the reminders that the round in flight settles.
    fired: Vec<u64>,
    answers: Vec<Answer>,
}

impl Rounds {
    /// The round starts after the actors that are ready to run, so that their writes share it.
    fn schedule(&mut self, ctx: &mut Context<Owner>) {
        if !self.is_busy {
            self.is_busy = true;
            let node = ctx.node();
            let pause = self.paused_until.saturating_sub(ctx.clock().now());
            ctx.pipe(async move { node.sleep(pause).await }, |()| Message::StartRound);
        }
    }

    /// A round costs much more than a write in it. So with several writers, the next one waits for as long as this one took.
    fn confirm(&mut self, now: Duration) {
        self.confirmed = self.started;
        if self.writers.len() + self.queued.len() > 1 {
            self.paused_until = now + MAX_PAUSE.min(now - self.began);
        }
    }

    /// Returns the next changes, and those of their formats that are not `stored` yet.
    fn take_batch(&mut self, stored: &Formats) -> (Vec<(Arc<str>, Change)>, Formats) {
        let mut changes = Vec::new();
        let mut new_formats = Formats::default();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(PendingWrite { key, change, wire, reply }) = self.queued.pop_front()
        {
            let (known, new) = match change {
                Change::Remind { .. } => (&stored.reminders, &mut new_formats.reminders),
                _ => (&stored.events, &mut new_formats.events),
            };
            if let Some(wire) = wire
                && !known.iter().any(|format| format.describes(wire))
            {
                new.insert(Format::of(wire));
            }
            if let Change::Fired { serial, .. } = change {
                self.fired.push(serial);
            }
            bytes += change.size() + 3 * MAX_KEY_BYTES;
            self.writers.push((key.clone(), reply));
            changes.push((key, change));
        }
        (changes, new_formats)
    }
}

impl Owner {
    pub(super) fn write(&mut self, write: PendingWrite, ctx: &mut Context<Self>) {
        if write.reply.is_some()
            && let Some(activation) = self.actors.get_mut(&write.key)
        {
            activation.writes += 1;
        }
        self.rounds.queued.push_back(write);
        self.rounds.schedule(ctx);
    }

    pub(super) fn release(&mut self, answer: Answer, ctx: &mut Context<Self>) {
        if self.rounds.confirmed > answer.delivered_in || is_fence_disabled() {
            return answer.caller.finish(answer.result);
        }
        self.rounds.answers.push(answer);
        self.rounds.schedule(ctx);
    }

    pub(super) fn start_round(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.check_lease()?;
        self.rounds.started += 1;
        self.rounds.began = ctx.clock().now();
        let tenure = self.tenure.clone();
        let (changes, new_formats) = tenure.replica.read(|state| self.rounds.take_batch(&state.formats));
        let round = async move {
            if changes.is_empty() {
                return tenure.replica.barrier().await.map(|()| Vec::new());
            }
            let max_bytes = tenure.keyed.max_partition_bytes();
            let applied =
                tenure.replica.propose(Command::Write { epoch: tenure.epoch, max_bytes, new_formats, changes }).await?;
            if applied.epoch == tenure.epoch { Ok(applied.outcomes) } else { Err(Error::NotLeader) }
        };
        ctx.pipe(round, Message::RoundEnded);
        Ok(())
    }

    pub(super) fn end_round(&mut self, result: Result<Vec<Outcome>, Error>, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.check_lease()?;
        self.rounds.is_busy = false;
        let outcomes = match result {
            Ok(outcomes) => outcomes,
            // One slow heartbeat fails a check of leadership, which is safe to repeat while the lease lasts.
            Err(_) if self.rounds.writers.is_empty() => {
                self.rounds.is_busy = true;
                ctx.after(millis(10), Key("round"), Message::StartRound);
                return Ok(());
            }
            Err(Error::NotLeader) => return Err(Exit::Shutdown),
            Err(error) => return Err(error.into()),
        };
        self.rounds.confirm(ctx.clock().now());
        for serial in self.rounds.fired.drain(..) {
            self.firing.remove(&serial);
        }
        for ((key, reply), outcome) in mem::take(&mut self.rounds.writers).into_iter().zip(outcomes) {
            if let Some(reply) = reply {
                reply.send(outcome);
                self.on_written(key, ctx);
            }
        }
        for answer in mem::take(&mut self.rounds.answers) {
            self.release(answer, ctx);
        }
        if !self.rounds.queued.is_empty() {
            self.rounds.schedule(ctx);
        }
        Ok(())
    }
}
