//! The sending side: capacity checks and their exemptions.

use std::{
    collections::BTreeSet,
    fmt::Debug,
    sync::atomic::Ordering,
    task::{Poll, Waker},
    time::Duration,
};

use libprocess_wire::{AskError, Incarnation};

use super::{AnySlot, Body, Envelope, Overflow, Rare, SAMPLE, Senders, Slot, moves};
use crate::{
    lock::Guard,
    runtime::{
        actor::{
            Exit,
            message_context::{MessageContext, WithContext},
        },
        sync::waiter_list,
    },
};

/// What a sender does when there is no capacity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WhenFull {
    /// The sender gets its message back.
    None,
    /// The sender waits, and may take any free slot. Non-waiting senders get a quota meanwhile, so that neither kind
    /// starves.
    Waits,
}

/// Number of batches for which the quota stays in force after a sender waited, so that a woken sender still finds capacity.
const SHARED: u8 = 64;

impl<M> Senders<M> {
    /// Refills the quota of non-waiting senders, when a waiter got a slot or there is none.
    fn share(&mut self) {
        self.rare.get_or_insert_default().share = (self.capacity / 4).max(1);
    }

    /// Updates the quota when the reader takes a batch.
    #[cold]
    pub(super) fn share_on(&mut self) {
        if !self.somebody_waits() {
            self.shared -= 1;
            self.share();
        }
    }

    /// 1 if the quota is used up, otherwise 0. Waiters are then woken before the reader takes the next message instead of
    /// after it is handled, because the smallest mailboxes have no other slot.
    pub(super) fn taken_next(&self) -> u32 {
        u32::from(self.rare.as_ref().is_some_and(|rare| rare.share == 0))
    }

    pub(super) fn somebody_waits(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| !rare.for_capacity.is_empty())
    }
}

impl Rare {
    /// Registers a capacity waiter. Waiters never deregister, so a long list is returned for waking, at most once a second.
    /// Tasks that still wait then register again.
    fn wait_for_capacity(&mut self, waker: &Waker, now_ms: u32) -> Vec<Waker> {
        let mut asked = Vec::new();
        if self.for_capacity.last().is_some_and(|last| last.will_wake(waker)) {
            return asked;
        }
        if self.for_capacity.len() >= MANY_WAITERS && now_ms.wrapping_sub(self.asked_ms) >= 1000 {
            self.asked_ms = now_ms;
            asked = std::mem::take(&mut self.for_capacity);
        }
        // Deduplicate, since a task registers again on each retry.
        let mut tasks = BTreeSet::new();
        waiter_list::push(&mut self.for_capacity, waker.clone(), |waker| {
            tasks.insert((waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr()))
        });
        asked
    }

    /// Registers a task to be woken no later than when `at` messages remain in the batch.
    fn wait_for_progress(&mut self, waker: &Waker, at: u32) {
        self.progress_at = if self.for_progress.is_empty() { at } else { self.progress_at.max(at) };
        if !self.for_progress.iter().any(|task| task.will_wake(waker)) {
            self.for_progress.push(waker.clone());
        }
    }
}

/// The waiter list length at which stale waiters are purged.
const MANY_WAITERS: usize = 16;

impl<M: Debug + Send + 'static> Slot<M> {
    #[inline]
    pub(super) fn sent_ms(&self, senders: &Senders<M>, now: impl FnOnce() -> Duration) -> u32 {
        // Sampling by queue length is cheap, and always includes the first message in an empty mailbox.
        if (senders.queue.len() as u64).is_multiple_of(SAMPLE) { (now().as_millis() as u32).max(1) } else { 0 }
    }

    /// Recomputes the free capacity from the reader's progress. Returns true if there is any.
    #[cold]
    pub(super) fn find_capacity(&self, senders: &mut Senders<M>) -> bool {
        let waiting = senders.queue.len() as u32 + self.head.remaining.load(Ordering::Acquire);
        senders.free_slots = senders.capacity.saturating_sub(waiting);
        senders.free_slots > 0
    }

    #[inline(always)]
    pub(super) fn push(&self, senders: &mut Senders<M>, body: Body<M>, from: u64) -> bool {
        let sent_ms = self.sent_ms(senders, || self.head.worker.clock.lately());
        senders.queue.push(Envelope { body, from, sent_ms });
        std::mem::replace(&mut senders.parked, false)
    }

    /// Delivers one message, subject to the capacity. On failure, `message` stays with the caller.
    #[inline]
    pub(crate) fn deliver(
        &self,
        incarnation: Option<Incarnation>,
        message: &mut Option<M>,
        from: u64,
        sender: WhenFull,
    ) -> Result<(), AskError> {
        let mut senders = self.senders.lock();
        if let Err(cause) = self.take_capacity(&mut senders, incarnation, sender) {
            return self.no_capacity(senders, cause, incarnation, message, from);
        }
        let sent_ms = self.sent_ms(&senders, || self.head.worker.clock.lately());
        moves::push(&mut senders.queue, message, from, sent_ms);
        let wake = std::mem::replace(&mut senders.parked, false);
        drop(senders);
        if wake {
            self.schedule();
        }
        Ok(())
    }

    /// Like [`Slot::deliver`], with a message context and, for a request, its send time.
    pub(super) fn deliver_with_context(
        &self,
        incarnation: Option<Incarnation>,
        message: &mut Option<M>,
        (from, sender): (u64, WhenFull),
        msg_context: MessageContext,
        asked: Option<Duration>,
    ) -> Result<(), AskError> {
        let Some(held) = message.take() else { return Ok(()) };
        // Box outside the lock. The message is returned if there is no capacity.
        let contextual = Box::new(WithContext { msg_context, message: held });
        let mut senders = self.senders.lock();
        if let Err(cause) = self.take_capacity(&mut senders, incarnation, sender) {
            let displaces = cause == AskError::Full && senders.overflow != Overflow::Wait;
            drop(senders);
            if displaces {
                return self.displace(incarnation, Body::WithContext(contextual), from);
            }
            *message = Some(contextual.message);
            return Err(cause);
        }
        let sent_ms = self.sent_ms(&senders, || asked.unwrap_or_else(|| self.head.worker.clock.lately()));
        senders.queue.push(Envelope { body: Body::WithContext(contextual), from, sent_ms });
        let wake = std::mem::replace(&mut senders.parked, false);
        drop(senders);
        if wake {
            self.schedule();
        }
        Ok(())
    }

    /// Handles a refused message: it stays with the sender, unless the overflow policy drops messages.
    #[cold]
    pub(super) fn no_capacity(
        &self,
        senders: Guard<'_, Senders<M>>,
        cause: AskError,
        incarnation: Option<Incarnation>,
        message: &mut Option<M>,
        from: u64,
    ) -> Result<(), AskError> {
        let displaces = cause == AskError::Full && senders.overflow != Overflow::Wait;
        drop(senders);
        match message.take_if(|_| displaces) {
            Some(message) => self.displace(incarnation, Body::Message(message), from),
            None => Err(cause),
        }
    }

    /// Claims capacity for one message.
    #[inline]
    pub(super) fn take_capacity(
        &self,
        senders: &mut Senders<M>,
        incarnation: Option<Incarnation>,
        sender: WhenFull,
    ) -> Result<(), AskError> {
        if !self.admits(incarnation) {
            return Err(AskError::NoSuchActor);
        }
        if senders.free_slots == 0 && !self.find_capacity(senders) || senders.shared != 0 && !self.has_share(senders, sender)
        {
            return Err(AskError::Full);
        }
        senders.free_slots -= 1;
        Ok(())
    }

    /// Whether this sender may take a slot while the quota is in force.
    #[cold]
    fn has_share(&self, senders: &mut Senders<M>, sender: WhenFull) -> bool {
        if sender == WhenFull::Waits {
            senders.share();
            return true;
        }
        let waiting = senders.queue.len() as u32 + self.head.remaining.load(Ordering::Acquire);
        if waiting < senders.capacity / 2 && !senders.somebody_waits() {
            return true;
        }
        let share = &mut senders.rare.get_or_insert_default().share;
        let had_some = *share > 0;
        *share = share.saturating_sub(1);
        self.plan_waking(senders);
        had_some
    }

    #[inline]
    pub(super) fn admits(&self, incarnation: Option<Incarnation>) -> bool {
        match incarnation {
            None => self.counter() != 0,
            Some(incarnation) => {
                incarnation.counter == self.counter()
                    && incarnation.node == self.head.node.incarnation
                    && incarnation.counter != 0
            }
        }
    }

    /// Delivers a timer message or notice regardless of capacity. Returns false if that incarnation has exited.
    pub(crate) fn deliver_reserved(&self, counter: u64, body: Body<M>) -> bool {
        let mut senders = self.senders.lock();
        if self.counter() != counter || counter == 0 {
            return false;
        }
        let wake = self.push(&mut senders, body, 0);
        drop(senders);
        if wake {
            self.schedule();
        }
        true
    }

    /// Reserves a slot for one message.
    pub(crate) fn reserve(&self, incarnation: Option<Incarnation>, sender: WhenFull) -> Result<(), AskError> {
        let mut senders = self.senders.lock();
        match self.take_capacity(&mut senders, incarnation, sender) {
            // The overflow policy applies on delivery.
            Err(AskError::Full) if senders.overflow != Overflow::Wait => Ok(()),
            taken => taken,
        }
    }

    /// Reserves a slot, or wakes the task when one is free.
    pub(crate) fn poll_reserve(
        &self,
        incarnation: Option<Incarnation>,
        cx: &mut std::task::Context<'_>,
    ) -> Poll<Result<(), AskError>> {
        loop {
            match self.reserve(incarnation, WhenFull::Waits) {
                Err(AskError::Full) if self.poll_room(cx).is_pending() => return Poll::Pending,
                Err(AskError::Full) => {}
                result => return Poll::Ready(result),
            }
        }
    }

    /// Ready when there may be capacity, or the actor has exited.
    pub(crate) fn poll_room(&self, cx: &mut std::task::Context<'_>) -> Poll<()> {
        let mut senders = self.senders.lock();
        // The reader may have freed capacity or exited since the caller's check.
        if self.counter() == 0 || self.find_capacity(&mut senders) {
            return Poll::Ready(());
        }
        if senders.shared == 0 {
            senders.share();
        }
        senders.shared = SHARED;
        let now_ms = self.head.worker.clock.lately().as_millis() as u32;
        let asked = senders.rare.get_or_insert_default().wait_for_capacity(cx.waker(), now_ms);
        self.plan_waking(&senders);
        drop(senders);
        asked.into_iter().for_each(Waker::wake);
        Poll::Pending
    }

    /// Number of queued messages.
    pub(crate) fn waiting(&self) -> usize {
        self.senders.lock().queue.len() + self.head.remaining.load(Ordering::Acquire) as usize
    }

    /// Ready when the handled count reaches `until` or the mailbox is empty. The task may be woken early.
    pub(crate) fn poll_handled(&self, until: u64, cx: &mut std::task::Context<'_>) -> Poll<()> {
        let mut senders = self.senders.lock();
        let left = self.head.remaining.load(Ordering::Acquire);
        let handled = self.head.handled.load(Ordering::Relaxed);
        let waiting = senders.queue.len() as u64 + u64::from(left);
        // A message being dequeued is in neither count. An unreachable target means that messages were discarded on an exit.
        if waiting == 0 || handled >= until || handled + waiting + 1 < until {
            return Poll::Ready(());
        }
        // If the target is beyond this batch, wake at the end of the batch.
        let at = u32::try_from(until - handled).map_or(0, |more| left.saturating_sub(more));
        senders.rare.get_or_insert_default().wait_for_progress(cx.waker(), at);
        self.plan_waking(&senders);
        Poll::Pending
    }

    /// Releases a reserved slot.
    pub(crate) fn give_back(&self) {
        let mut senders = self.senders.lock();
        // With a dropping policy, the reservation may not have taken a slot.
        if self.counter() != 0 && senders.overflow == Overflow::Wait {
            senders.free_slots += 1;
        }
    }

    /// Delivers into a slot reserved for that incarnation.
    pub(crate) fn deliver_into_reserve(
        &self,
        incarnation: Option<Incarnation>,
        message: M,
        from: u64,
        msg_context: Option<MessageContext>,
    ) {
        let mut senders = self.senders.lock();
        if !self.admits(incarnation) {
            drop(senders);
            self.dead_letter(Envelope { body: Body::new(message, msg_context), from, sent_ms: 0 }, &Exit::NoSuchActor);
            return;
        }
        let waiting = senders.queue.len() as u32 + self.head.remaining.load(Ordering::Acquire);
        if senders.overflow != Overflow::Wait && waiting >= senders.capacity {
            drop(senders);
            // Ignore the error: this message can no longer be returned to its sender.
            let _taken = self.displace(incarnation, Body::new(message, msg_context), from);
            return;
        }
        let wake = self.push(&mut senders, Body::new(message, msg_context), from);
        drop(senders);
        if wake {
            self.schedule();
        }
    }
}
