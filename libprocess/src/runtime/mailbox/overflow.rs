//! Overflow policies.

use std::{collections::VecDeque, fmt::Debug, sync::atomic::Ordering};

use libprocess_wire::{AskError, Dropped, Incarnation, dropping_because};

use super::{Body, Envelope, Senders, Slot};
use crate::runtime::actor::Exit;

/// The policy for a full mailbox. Exit notices, timers, control messages and the results of `pipe` and `request` are never
/// dropped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Overflow {
    /// Backpressure: `tell` returns the message, `send` waits, and remote senders are slowed.
    #[default]
    Wait,
    /// Drops the oldest queued message.
    DropOldest,
    /// Drops the incoming message.
    DropNewest,
}

impl<M: Debug + Send + 'static> Slot<M> {
    /// Applies a dropping overflow policy. The dropped message becomes a dead letter, and a request in it fails with `Full`.
    #[cold]
    pub(super) fn displace(&self, incarnation: Option<Incarnation>, body: Body<M>, from: u64) -> Result<(), AskError> {
        // Take both locks: the oldest message may be in the reader's batch, and no other sender may take the freed slot.
        let (mut batch, mut senders) = (self.batch.lock(), self.senders.lock());
        if !self.admits(incarnation) {
            drop((batch, senders));
            self.dead_letter(Envelope { body, from, sent_ms: 0 }, &Exit::NoSuchActor);
            return Ok(());
        }
        let (displaced, wake) = if self.find_capacity(&mut senders) {
            senders.free_slots -= 1;
            (None, self.push(&mut senders, body, from))
        } else if senders.overflow == Overflow::DropOldest {
            (self.take_oldest(&mut batch, &mut senders), self.push(&mut senders, body, from))
        } else {
            (Some(Envelope { body, from, sent_ms: 0 }), false)
        };
        if displaced.is_some() {
            senders.rare.get_or_insert_default().displaced += 1;
        }
        drop((batch, senders));
        if wake {
            self.schedule();
        }
        let Some(victim) = displaced else { return Ok(()) };
        let reason = victim.drop_reason(Dropped::Displaced);
        if let Some(message) = victim.body.into_message() {
            let node = &self.head.node;
            node.displaced.fetch_add(1, Ordering::Relaxed);
            node.dead_letters.note(&self.head.name, victim.from, Exit::failed("its mailbox was full"), &message);
            dropping_because(reason, || drop(message));
        }
        Ok(())
    }

    /// Takes the oldest message out of the mailbox; `None` if only notices and timers wait.
    fn take_oldest(&self, batch: &mut VecDeque<Envelope<M>>, senders: &mut Senders<M>) -> Option<Envelope<M>> {
        if batch.is_empty() {
            // Make the queue the reader's next batch, so that further drops can pop from the front.
            *batch = VecDeque::from(std::mem::take(&mut senders.queue));
        }
        let taken = take_first(batch, Body::is_sent);
        self.head.remaining.store(batch.len() as u32, Ordering::Release);
        taken.or_else(|| {
            let at = senders.queue.iter().position(|envelope| envelope.body.is_sent())?;
            Some(senders.queue.remove(at))
        })
    }

    /// Takes the next message from the reader's batch, skipping notices.
    pub(crate) fn take_next_message(&self) -> Option<Envelope<M>> {
        let mut batch = self.batch.lock();
        let taken = take_first(&mut batch, Body::is_message);
        self.head.remaining.store(batch.len() as u32, Ordering::Release);
        taken
    }

    /// Puts messages, in order, at the front of the mailbox. Called by the reader.
    pub(crate) fn put_back(&self, mut messages: VecDeque<Envelope<M>>) {
        // Uncount them, because progress waiters rely on the handled count.
        let handled = self.head.handled.load(Ordering::Relaxed);
        self.head.handled.store(handled.saturating_sub(messages.len() as u64), Ordering::Relaxed);
        let mut batch = self.batch.lock();
        messages.append(&mut batch);
        *batch = messages;
        self.head.remaining.store(batch.len() as u32, Ordering::Release);
    }
}

fn take_first<M>(batch: &mut VecDeque<Envelope<M>>, which: fn(&Body<M>) -> bool) -> Option<Envelope<M>> {
    let at = batch.iter().position(|envelope| which(&envelope.body))?;
    batch.remove(at)
}
