//! Starts a key's actor for its first message, restarts it with its queued messages, and stops it when it is unused.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use libprocess::{
    hosted::{Hosted, with_span},
    prelude::*,
    wire::Term,
};

use super::{
    Answer, Message, Owner, PendingWrite, Request,
    admission::Forecast,
    reminders::{Blame, Firing},
    replies::counted_reply,
};
use crate::{
    awake::{Awake, Responder},
    context::Storage,
    protocol::actor_name,
    tags::Tag,
};

/// Busy actors cannot be stopped, so a partition may exceed its share of `max_active` by this many.
const MAX_EXCESS: usize = 16_384;
/// One search for unused actors passes over this many busy ones.
const MAX_SKIPPED: usize = 8;

#[derive(PartialEq)]
enum Stage {
    Running,
    Stopping,
    /// The next incarnation waits for this one's writes, since it must recover them.
    Exited(Exit),
}

/// How an incarnation has ended.
#[derive(Clone, Copy)]
pub(super) struct Ending {
    pub(super) has_failed: bool,
    /// The owner had not told it to stop.
    pub(super) is_own: bool,
    /// It has failed after a write, or its start, was refused for lack of capacity.
    pub(super) is_pushed_back: bool,
}

impl Ending {
    pub(super) const FAILURE: Ending = Ending { has_failed: true, is_own: true, is_pushed_back: false };
}

pub(super) struct Activation {
    pub(super) actor: Hosted,
    pub(super) awake: Arc<Awake>,
    stage: Stage,
    /// Of its last message, or of the last search that found it busy.
    last_used: Duration,
    last_message: Duration,
    /// Each unanswered request holds a clone.
    pub(super) responder: Arc<Responder>,
    /// Uncommitted writes.
    pub(super) writes: usize,
    /// After the last of them, if that was admitted.
    pub(super) forecast: Option<Forecast>,
    /// Requests for the next incarnation, or behind a reminder.
    pub(super) waiting: Vec<Request>,
    /// Each message allows one restart, so an actor that exits without handling any cannot loop.
    restarts_left: usize,
    pub(super) reminder: Option<Firing>,
    /// Of the last answered call with an idempotency key.
    pub(super) last_call: Option<Tag>,
    /// Of the calls that have ended, while their messages are stashed or have piped work. Their writes must store receipts too.
    pub(super) unfinished_calls: Vec<Tag>,
    /// Whether this incarnation has been told to stop.
    is_finished: bool,
    is_overwritten: bool,
    /// An operator's deletions and imports, which wait until this incarnation has exited.
    overwrites: VecDeque<PendingWrite>,
}

impl Activation {
    pub(super) fn is_running(&self) -> bool {
        self.stage == Stage::Running
    }

    pub(super) fn may_stop(&self) -> bool {
        self.stage == Stage::Running && Arc::strong_count(&self.responder) == 1
    }

    /// Whether it has unanswered requests, messages or piped futures.
    pub(super) fn is_working(&self) -> bool {
        !self.may_stop() || self.awake.has_jobs() || !self.actor.is_idle()
    }

    /// Whether it can write nothing until it gets another message.
    pub(super) fn is_idle(&self) -> bool {
        self.actor.is_idle() && !self.awake.has_jobs() && self.waiting.is_empty()
    }

    /// The actor handles its queued messages first.
    pub(super) fn finish(&mut self, ctx: &mut Context<Owner>) {
        self.stage = Stage::Stopping;
        self.is_finished = true;
        self.awake.release();
        ctx.finish_child(&self.actor.untyped());
    }

    /// Call it when the actor has exited. Nobody waits for these messages, so the next incarnation does not get them.
    fn discard_unfinished_calls(&mut self) {
        if !self.unfinished_calls.is_empty() {
            self.actor.discard_tagged(&Vec::from_iter(self.unfinished_calls.iter().map(Tag::number)));
            self.unfinished_calls.clear();
        }
    }

    pub(super) fn abort(&self, ctx: &mut Context<Owner>) {
        if self.actor.is_idle() {
            ctx.finish_child(&self.actor.untyped());
        } else {
            ctx.node().kill(&self.actor.untyped());
        }
    }
}

impl Owner {
    fn max_active(&self) -> usize {
        let config = &self.tenure.keyed.config;
        config.max_active / config.partitions as usize
    }

    pub(super) fn is_over_budget(&self) -> bool {
        self.tenure.keyed.budget.should_evict(self.tenure.awake.used())
    }

    fn spawn(&self, key: &Arc<str>, ctx: &mut Context<Self>) -> Result<(Hosted, Arc<Awake>), AskError> {
        let keyed = &self.tenure.keyed;
        let awake = Awake::new(&self.tenure);
        let storage = Storage {
            key: key.clone(),
            tenure: self.tenure.clone(),
            awake: awake.clone(),
            owner: ctx.me().pin(),
            attached: Default::default(),
            is_queueing: false.into(),
        };
        let actor = keyed.factory.spawn(ctx, actor_name(&keyed.public_name, key), Arc::new(storage)).map_err(|error| {
            tracing::warn!(?key, "cannot start a keyed actor: {error}");
            AskError::HandlerFailed
        })?;
        Ok((actor, awake))
    }

    /// The activation that is about to get a message.
    pub(super) fn activate(&mut self, key: &Arc<str>, ctx: &mut Context<Self>) -> Result<&mut Activation, AskError> {
        let now = ctx.clock().now();
        if !self.actors.contains_key(key) {
            if self.parked_keys.contains(key) {
                return Err(AskError::HandlerFailed);
            }
            self.stop_unused(ctx);
            if self.actors.len() >= self.max_active() + MAX_EXCESS {
                return Err(AskError::Full);
            }
            let (actor, awake) = self.spawn(key, ctx)?;
            let activation = Activation {
                actor,
                responder: Responder::new(awake.clone()),
                awake,
                stage: Stage::Running,
                last_used: now,
                last_message: now,
                writes: 0,
                forecast: None,
                waiting: Vec::new(),
                restarts_left: 0,
                reminder: None,
                last_call: None,
                unfinished_calls: Vec::new(),
                is_finished: false,
                is_overwritten: false,
                overwrites: VecDeque::new(),
            };
            self.actors.insert(key.clone(), activation);
            self.inbox.end_rest(key, now);
        }
        let activation = self.actors.to_back(key).expect("the key is active");
        activation.last_used = now;
        activation.last_message = now;
        activation.restarts_left = self.tenure.keyed.config.capacity.min(activation.restarts_left + 1);
        Ok(activation)
    }

    pub(super) fn deliver_now(&mut self, request: Request, ctx: &mut Context<Self>) {
        let keyed = self.tenure.keyed.clone();
        let Request { envelope, origin, tag, .. } = &request;
        let is_paused = self.reminders.is_paused(&envelope.key);
        let activation = match self.activate(&envelope.key, ctx) {
            Ok(activation) => activation,
            Err(cause) => return request.caller.finish(Err(cause)),
        };
        let mut answer = None;
        let delivered = if is_paused || !activation.is_running() || !activation.waiting.is_empty() {
            Err(AskError::NoSuchActor)
        } else if envelope.has_reply {
            let (reply, awaited) = counted_reply(keyed.budget.clone(), &activation.responder, origin.deadline);
            answer = Some(awaited);
            let term = origin.deadline.map(|ends| Term { asked: activation.last_used, ends });
            with_span(origin.span, || keyed.factory.deliver(&activation.actor, &envelope.message, Some(reply), term, *tag))
        } else {
            with_span(origin.span, || keyed.factory.deliver(&activation.actor, &envelope.message, None, None, None))
        };
        match delivered {
            Ok(()) => {}
            Err(AskError::NoSuchActor) if activation.waiting.len() < keyed.config.capacity => {
                return activation.waiting.push(request);
            }
            Err(AskError::NoSuchActor) => return request.caller.finish(Err(AskError::Full)),
            Err(cause) => return request.caller.finish(Err(cause)),
        }
        let mut caller = request.caller;
        caller.is_delivered = true;
        let (Some(answer), Some(reply)) = (answer, &caller.reply) else { return caller.finish(Ok(Vec::new())) };
        let open = activation.responder.clone();
        let responder = open.clone();
        let delivered_in = self.rounds.started;
        self.unanswered += 1;
        let answer = reply.while_wanted(answer);
        let durable_answer = async move {
            let (result, sender) = match answer.await.unwrap_or(Err(AskError::TimedOut)) {
                Ok((payload, sender)) => (Ok(payload), sender),
                Err(cause) => (Err(cause), None),
            };
            let awake = sender.unwrap_or_else(|| responder.current());
            let result = awake.vet(result);
            awake.gate.wait().await.map_err(|_| AskError::ConnectionLost)?;
            result
        };
        ctx.pipe(durable_answer, move |result| {
            drop(open);
            Message::Answered(Answer { caller, result, delivered_in })
        });
    }

    /// Stops the actors that have been idle for long, and the least recently used ones above the limits.
    pub(super) fn stop_unused(&mut self, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        let job_time = self.tenure.keyed.config.limits.job_time;
        let mut skipped = 0;
        while skipped < MAX_SKIPPED
            && let Some((key, oldest)) = self.actors.front()
            && (now - oldest.last_used >= self.tenure.keyed.config.idle_after
                || self.actors.len() - self.stopping > self.max_active()
                || self.is_over_budget())
        {
            let key = key.clone();
            let is_crowded = self.actors.len() - self.stopping > self.max_active() || self.is_over_budget();
            let holds_work = self.inbox.keeps_awake(&key, is_crowded) || self.reminder_keeps_awake(&key, is_crowded);
            let activation = self.actors.to_back(&key).expect("the key is active");
            activation.last_used = now;
            // A stream may never end, so it must not keep other keys from waking.
            if !is_crowded {
                activation.last_message = activation.last_message.max(*activation.awake.last_item.lock());
            }
            let has_jobs = activation.awake.has_jobs();
            let awaits_jobs = has_jobs && (holds_work || now < activation.last_message + job_time);
            if activation.may_stop() && activation.actor.is_idle() && !awaits_jobs {
                if has_jobs {
                    tracing::warn!(?key, "an actor goes to sleep after {job_time:?}, which cancels its piped futures");
                }
                activation.finish(ctx);
                self.stopping += 1;
            } else {
                skipped += 1;
            }
        }
    }

    /// Stops the key's actor first. Until the write is stored, its activation holds new requests back.
    pub(super) fn overwrite(&mut self, key: &Arc<str>, write: PendingWrite, ctx: &mut Context<Self>) {
        if self.handover.is_some() {
            return write.refuse(AskError::NoSuchActor);
        }
        if self.parked_keys.contains(key) && !self.actors.contains_key(key) {
            return self.write(write, ctx);
        }
        let activation = match self.activate(key, ctx) {
            Ok(activation) => activation,
            Err(cause) => return write.refuse(cause),
        };
        activation.overwrites.retain(|write| write.reply.as_ref().is_some_and(Reply::is_wanted));
        activation.overwrites.push_back(write);
        if activation.is_running() {
            activation.finish(ctx);
            self.stopping += 1;
        }
    }

    pub(super) fn on_exit(&mut self, key: Arc<str>, reason: Exit, ctx: &mut Context<Self>) {
        let Some(activation) = self.actors.get_mut(&key) else { return };
        if activation.stage == Stage::Running {
            self.stopping += 1;
        }
        activation.stage = Stage::Exited(reason);
        if activation.writes == 0 {
            self.restart_or_remove(key, ctx);
        }
    }

    pub(super) fn on_written(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        let Some(activation) = self.actors.get_mut(&key) else { return };
        activation.writes -= 1;
        if activation.writes == 0 && matches!(activation.stage, Stage::Exited(_)) {
            self.restart_or_remove(key, ctx);
        }
    }

    fn restart_or_remove(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        if let Some(activation) = self.actors.get_mut(&key)
            && let Some(write) = activation.overwrites.pop_front()
        {
            activation.is_overwritten = true;
            let awake = Some(activation.awake.clone());
            return self.write(PendingWrite { awake, ..write }, ctx);
        }
        let Some(mut activation) = self.actors.remove(&key) else { return };
        self.stopping -= 1;
        let had_started = activation.actor.had_started();
        let ending = self.record_exit(&key, &activation, had_started, ctx);
        self.return_held(&key, &activation.actor, ending, ctx);
        self.return_held_reminders(&key, &mut activation, ending, ctx);
        activation.discard_unfinished_calls();

        let has_messages = activation.actor.has_messages();
        // An incarnation that failed to start has left its messages to one that gets the operator's data.
        let may_restart = (had_started || activation.is_overwritten) && activation.restarts_left > 0;
        let next = if has_messages && may_restart { self.spawn(&key, ctx).ok() } else { None };
        match (activation.reminder.take(), &next) {
            // The reminder may still be in the mailbox.
            (Some(mut firing), Some((actor, _))) => {
                firing.has_failed |= ending.has_failed;
                activation.reminder = Some(firing.watch(actor, ctx));
            }
            (Some(firing), _) if firing.has_failed || ending.has_failed || has_messages => {
                self.postpone_reminder(firing, Blame::of(ending), ctx);
            }
            (Some(firing), _) => self.complete_reminder(firing, ctx),
            (None, _) => {}
        }
        self.on_stored_exit(&key, ending, has_messages, next.as_ref().map(|(actor, _)| actor), ctx);
        let waiting = std::mem::take(&mut activation.waiting);
        match next {
            Some((actor, awake)) => {
                activation.actor = actor;
                activation.responder.replace(awake.clone());
                activation.awake = awake;
                activation.stage = Stage::Running;
                activation.is_finished = false;
                activation.is_overwritten = false;
                activation.restarts_left -= 1;
                self.actors.insert(key.clone(), activation);
            }
            // This fails the queued messages, which a new activation would otherwise inherit.
            None => drop(activation),
        }
        self.deliver_again(&key, waiting, ctx);
        // Only now, so that no delivery finds the key between two incarnations.
        self.advance_inbox(ctx);
    }

    fn record_exit(&mut self, key: &Arc<str>, activation: &Activation, had_started: bool, ctx: &Context<Self>) -> Ending {
        let Stage::Exited(reason) = &activation.stage else { return Ending::FAILURE };
        let has_failed = !reason.is_orderly();
        if has_failed {
            activation.actor.count_restart();
        }
        if activation.is_overwritten {
            self.failures.forget(key);
        } else {
            self.failures.on_exit(key, reason, had_started, ctx.clock().since_epoch());
        }
        let awake = &activation.awake;
        let was_crowded_out = !had_started && awake.lacks_memory.load(Relaxed);
        awake.was_crowded_out.store(was_crowded_out, Relaxed);
        let is_pushed_back = has_failed && (was_crowded_out || awake.is_pushed_back.load(Relaxed));
        Ending { has_failed, is_own: !activation.is_finished, is_pushed_back }
    }
}
