//! The sending side: capacity checks and their exemptions.

use std::{
    collections::BTreeSet,
    fmt::Debug,
    sync::atomic::Ordering,
    task::{Poll, Waker},
    time::Duration,
};

use libprocess_wire::{AskError, Life};

use super::{AnySlot, Body, Envelope, Overflow, Rare, SAMPLE, Senders, Slot, moves};
use crate::{
    actor::{
        Exit,
        message_context::{MessageContext, WithContext},
    },
    lock::Guard,
    sync::waiter_list,
};

/// What a sender does when there is no capacity.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum WhenFull {
    /// It gets its message back.
    None,
    /// It waits, and so may take any place. Others have a share meanwhile, so that neither keeps the other out.
    Waits,
}

/// After somebody waited for capacity, those who do not have a share for so many batches, lest he comes too late when he was
/// woken.
const SHARED: u8 = 64;

impl<M> Senders<M> {
    /// Whoever waits got a place, or nobody does: the others have their share again.
    fn share(&mut self) {
        self.rare.get_or_insert_default().share = (self.capacity / 4).max(1);
    }

    /// The reader takes a batch.
    #[cold]
    pub(super) fn share_on(&mut self) {
        if !self.somebody_waits() {
            self.shared -= 1;
            self.share();
        }
    }

    /// Whoever waits is woken before the reader takes the next message, not after it was handled, if the others have had
    /// their share: in the smallest mailboxes there is no other place. How many messages that makes.
    pub(super) fn taken_next(&self) -> u32 {
        u32::from(self.rare.as_ref().is_some_and(|rare| rare.share == 0))
    }

    pub(super) fn somebody_waits(&self) -> bool {
        self.rare.as_ref().is_some_and(|rare| !rare.for_room.is_empty())
    }
}

impl Rare {
    /// Enters a task. Nobody says that one waits no more: when there are many, and once a second at most, all before it are
    /// to be woken, and whoever still waits enters again.
    fn wait_for_room(&mut self, waker: &Waker, now_ms: u32) -> Vec<Waker> {
        let mut asked = Vec::new();
        if self.for_room.last().is_some_and(|last| last.will_wake(waker)) {
            return asked;
        }
        if self.for_room.len() >= MANY_WAITERS && now_ms.wrapping_sub(self.asked_ms) >= 1000 {
            self.asked_ms = now_ms;
            asked = std::mem::take(&mut self.for_room);
        }
        // A task that gave up and tries again is entered anew each time.
        let mut tasks = BTreeSet::new();
        waiter_list::push(&mut self.for_room, waker.clone(), |waker| {
            tasks.insert((waker.data().addr(), std::ptr::from_ref(waker.vtable()).addr()))
        });
        asked
    }

    /// Enters a task to be woken with that many messages left in hand, or more.
    fn wait_for_progress(&mut self, waker: &Waker, at: u32) {
        self.progress_at = if self.for_progress.is_empty() { at } else { self.progress_at.max(at) };
        if !self.for_progress.iter().any(|task| task.will_wake(waker)) {
            self.for_progress.push(waker.clone());
        }
    }
}

/// So many tasks that wait for capacity are worth finding out which of them still do.
const MANY_WAITERS: usize = 16;

impl<M: Debug + Send + 'static> Slot<M> {
    #[inline]
    pub(super) fn sent_ms(&self, senders: &Senders<M>, now: impl FnOnce() -> Duration) -> u32 {
        // Sampled by the length of the queue: cheap, and an empty mailbox always tells the age of its first message.
        if (senders.queue.len() as u64).is_multiple_of(SAMPLE) { (now().as_millis() as u32).max(1) } else { 0 }
    }

    /// Room for one more, computed again from what the reader has taken.
    #[cold]
    pub(super) fn find_room(&self, senders: &mut Senders<M>) -> bool {
        let waiting = senders.queue.len() as u32 + self.head.remaining.load(Ordering::Acquire);
        senders.room = senders.capacity.saturating_sub(waiting);
        senders.room > 0
    }

    #[inline(always)]
    pub(super) fn push(&self, senders: &mut Senders<M>, body: Body<M>, from: u64) -> bool {
        let sent_ms = self.sent_ms(senders, || self.head.worker.clock.lately());
        senders.queue.push(Envelope { body, from, sent_ms });
        std::mem::replace(&mut senders.parked, false)
    }

    /// Delivers one message within the bound, and takes it only then.
    #[inline]
    pub(crate) fn deliver(
        &self,
        life: Option<Life>,
        message: &mut Option<M>,
        from: u64,
        sender: WhenFull,
    ) -> Result<(), AskError> {
        let mut senders = self.senders.lock();
        if let Err(cause) = self.take_room(&mut senders, life, sender) {
            return self.no_room(senders, cause, life, message, from);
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

    /// As [`Slot::deliver`], with what travels with the message; for a request, when it was asked.
    pub(super) fn deliver_with_context(
        &self,
        life: Option<Life>,
        message: &mut Option<M>,
        (from, sender): (u64, WhenFull),
        msg_context: MessageContext,
        asked: Option<Duration>,
    ) -> Result<(), AskError> {
        let Some(held) = message.take() else { return Ok(()) };
        // Boxed outside of the lock; it comes back if there is no capacity.
        let contextual = Box::new(WithContext { msg_context, message: held });
        let mut senders = self.senders.lock();
        if let Err(cause) = self.take_room(&mut senders, life, sender) {
            let displaces = cause == AskError::Full && senders.overflow != Overflow::Wait;
            drop(senders);
            if displaces {
                return self.displace(life, Body::WithContext(contextual), from);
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

    /// A message that found no place: it stays with its sender, unless this mailbox drops some.
    #[cold]
    pub(super) fn no_room(
        &self,
        senders: Guard<'_, Senders<M>>,
        cause: AskError,
        life: Option<Life>,
        message: &mut Option<M>,
        from: u64,
    ) -> Result<(), AskError> {
        let displaces = cause == AskError::Full && senders.overflow != Overflow::Wait;
        drop(senders);
        match message.take_if(|_| displaces) {
            Some(message) => self.displace(life, Body::Message(message), from),
            None => Err(cause),
        }
    }

    /// Takes the place of one message, if there is one.
    #[inline]
    pub(super) fn take_room(&self, senders: &mut Senders<M>, life: Option<Life>, sender: WhenFull) -> Result<(), AskError> {
        if !self.admits(life) {
            return Err(AskError::NoSuchActor);
        }
        if senders.room == 0 && !self.find_room(senders) || senders.shared != 0 && !self.has_share(senders, sender) {
            return Err(AskError::Full);
        }
        senders.room -= 1;
        Ok(())
    }

    /// While those who do not wait have a share: true if this one may take a place.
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
    pub(super) fn admits(&self, life: Option<Life>) -> bool {
        match life {
            None => self.counter() != 0,
            Some(life) => life.counter == self.counter() && life.node == self.head.node.life && life.counter != 0,
        }
    }

    /// Delivers what is never refused: a timer's message or a notice; false if that incarnation is over.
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

    /// Puts a place in the mailbox aside for one message.
    pub(crate) fn reserve(&self, life: Option<Life>, sender: WhenFull) -> Result<(), AskError> {
        let mut senders = self.senders.lock();
        match self.take_room(&mut senders, life, sender) {
            // Place is made when the message is there.
            Err(AskError::Full) if senders.overflow != Overflow::Wait => Ok(()),
            taken => taken,
        }
    }

    /// Puts a place aside, or wakes the task when there is one.
    pub(crate) fn poll_reserve(&self, life: Option<Life>, cx: &mut std::task::Context<'_>) -> Poll<Result<(), AskError>> {
        loop {
            match self.reserve(life, WhenFull::Waits) {
                Err(AskError::Full) if self.poll_room(cx).is_pending() => return Poll::Pending,
                Err(AskError::Full) => {}
                result => return Poll::Ready(result),
            }
        }
    }

    /// Ready when there may be capacity, or nobody who could make it; else the task is woken then.
    pub(crate) fn poll_room(&self, cx: &mut std::task::Context<'_>) -> Poll<()> {
        let mut senders = self.senders.lock();
        // The reader may have made room, or ended, since the task looked.
        if self.counter() == 0 || self.find_room(&mut senders) {
            return Poll::Ready(());
        }
        if senders.shared == 0 {
            senders.share();
        }
        senders.shared = SHARED;
        let now_ms = self.head.worker.clock.lately().as_millis() as u32;
        let asked = senders.rare.get_or_insert_default().wait_for_room(cx.waker(), now_ms);
        self.plan_waking(&senders);
        drop(senders);
        asked.into_iter().for_each(Waker::wake);
        Poll::Pending
    }

    /// How many messages wait.
    pub(crate) fn waiting(&self) -> usize {
        self.senders.lock().queue.len() + self.head.remaining.load(Ordering::Acquire) as usize
    }

    /// Ready when so many messages were handled, or none wait; else the task is woken then, or earlier.
    pub(crate) fn poll_handled(&self, until: u64, cx: &mut std::task::Context<'_>) -> Poll<()> {
        let mut senders = self.senders.lock();
        let left = self.head.remaining.load(Ordering::Acquire);
        let handled = self.head.handled.load(Ordering::Relaxed);
        let waiting = senders.queue.len() as u64 + u64::from(left);
        // One that is being taken is counted nowhere. What will never be handled went when an incarnation ended.
        if waiting == 0 || handled >= until || handled + waiting + 1 < until {
            return Poll::Ready(());
        }
        // Those that are not in hand yet are handled when all that are have been.
        let at = u32::try_from(until - handled).map_or(0, |more| left.saturating_sub(more));
        senders.rare.get_or_insert_default().wait_for_progress(cx.waker(), at);
        self.plan_waking(&senders);
        Poll::Pending
    }

    /// Gives a place back that was put aside.
    pub(crate) fn give_back(&self) {
        let mut senders = self.senders.lock();
        // Where messages are dropped, none may have been taken.
        if self.counter() != 0 && senders.overflow == Overflow::Wait {
            senders.room += 1;
        }
    }

    /// Delivers into a place put aside for that incarnation.
    pub(crate) fn deliver_into_reserve(
        &self,
        life: Option<Life>,
        message: M,
        from: u64,
        msg_context: Option<MessageContext>,
    ) {
        let mut senders = self.senders.lock();
        if !self.admits(life) {
            drop(senders);
            self.dead_letter(message, from, Exit::NoSuchActor);
            return;
        }
        let waiting = senders.queue.len() as u32 + self.head.remaining.load(Ordering::Acquire);
        if senders.overflow != Overflow::Wait && waiting >= senders.capacity {
            drop(senders);
            // Errors belong to messages that come back; this one has left its sender.
            let _taken = self.displace(life, Body::new(message, msg_context), from);
            return;
        }
        let wake = self.push(&mut senders, Body::new(message, msg_context), from);
        drop(senders);
        if wake {
            self.schedule();
        }
    }
}
