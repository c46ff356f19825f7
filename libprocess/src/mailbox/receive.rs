//! The receiving side: batches, the control lane, and waking blocked senders.

use std::{collections::VecDeque, fmt::Debug, sync::atomic::Ordering, task::Waker};

use super::{BUSY_FROM, CONTROL, Control, Envelope, GATHERED, KEPT_MAX, PlainBatch, RESIZED_EVERY, STREAM, Senders, Slot};

/// What a reader without messages in hand finds.
pub(crate) enum Found {
    /// Messages: [`Slot::pop`] gives them.
    Messages,
    Control(Control),
    Nothing,
}

impl<M: Debug + Send + 'static> Slot<M> {
    /// True if something goes before the messages: control, or standing still.
    #[inline]
    pub(crate) fn is_held_up(&self) -> bool {
        self.head.held_up.load(Ordering::Relaxed) != 0
    }

    /// The next message in hand.
    #[inline]
    pub(crate) fn pop(&self) -> Option<Envelope<M>> {
        if self.batch_is_empty() {
            return None;
        }
        // Nothing is called from here on: the message would be put aside meanwhile, which costs more than all the rest.
        let mut batch = self.batch.lock();
        let envelope = batch.pop_front()?;
        self.head.remaining.store(batch.len() as u32, Ordering::Release);
        Some(envelope)
    }

    /// The next in hand, if it is a message and nothing more.
    #[inline(always)]
    pub(crate) fn plain_batch(&self) -> Option<PlainBatch<'_, M>> {
        if self.batch_is_empty() { None } else { PlainBatch::new(self.batch.lock(), &self.head.remaining) }
    }

    /// A look without the lock. A sender may put the next batch together meanwhile: then the reader finds it there.
    #[inline(always)]
    fn batch_is_empty(&self) -> bool {
        let left = self.head.remaining.load(Ordering::Relaxed);
        if left < u32::from(self.head.wake_below.load(Ordering::Relaxed)) {
            self.wake_waiting();
        }
        left == 0
    }

    /// What is to be done before the next message in hand, or to get more of them.
    #[inline(never)]
    pub(crate) fn find(&self) -> Found {
        if self.head.held_up.load(Ordering::Relaxed) & CONTROL != 0
            && let Some(control) = self.next_control()
        {
            return Found::Control(control);
        }
        if self.head.is_suspended() {
            return Found::Nothing;
        }
        self.next_batch()
    }

    /// Takes all that was sent meanwhile; parks the reader when there is nothing.
    pub(super) fn next_batch(&self) -> Found {
        let mut gathered = false;
        loop {
            let mut batch = self.batch.lock();
            let mut senders = self.senders.lock();
            // A sender may have put the next batch together, to drop the oldest of it.
            if !batch.is_empty() {
                return Found::Messages;
            }
            let streams = self.head.streams.load(Ordering::Relaxed);
            if streams && !gathered && (1..GATHERED).contains(&senders.queue.len()) {
                gathered = true;
                drop(senders);
                drop(batch);
                self.head.worker.lull();
                continue;
            }
            if !senders.queue.is_empty() {
                // Both hold on to their storage: an empty deque becomes a vector, and back, without copying.
                let mut emptied = Vec::from(std::mem::take(&mut *batch));
                let usual = senders.queue.len();
                if self.head.handled.load(Ordering::Relaxed) % RESIZED_EVERY < usual as u64 {
                    emptied.shrink_to(2 * usual);
                }
                *batch = VecDeque::from(std::mem::replace(&mut senders.queue, emptied));
                let taken = batch.len() as u32;
                self.head.streams.store(taken >= STREAM, Ordering::Relaxed);
                self.head.remaining.store(taken, Ordering::Release);
                if senders.shared != 0 {
                    senders.share_on();
                }
                if let Some(rare) = &mut senders.rare {
                    // Whoever waits for messages to be handled finds out anew how many of this batch that takes.
                    rare.progress_at = taken;
                }
                self.plan_waking(&senders);
                return Found::Messages;
            }
            if senders.rare.as_ref().is_some_and(|rare| !rare.control.is_empty()) {
                drop(senders);
                drop(batch);
                return self.next_control().map_or(Found::Nothing, Found::Control);
            }
            // A reader that is faster than its sender would be parked and woken for every other message.
            if streams {
                self.head.streams.store(false, Ordering::Relaxed);
                drop(senders);
                drop(batch);
                self.head.worker.lull();
                continue;
            }
            senders.parked = true;
            // One may have begun to wait just when the last message was taken.
            if !senders.somebody_waits() {
                senders.shared = 0;
            }
            let waiting = senders.rare.as_mut().map(|rare| rare.all_waiting()).unwrap_or_default();
            self.plan_waking(&senders);
            // An idle actor keeps no large buffers, and one that has done little yet, of which there may be very many, none.
            let kept = if self.head.handled.load(Ordering::Relaxed) < BUSY_FROM { 0 } else { KEPT_MAX };
            if senders.queue.capacity() > kept {
                senders.queue = Vec::new();
            }
            if batch.capacity() > kept {
                *batch = VecDeque::new();
            }
            drop(senders);
            drop(batch);
            waiting.into_iter().for_each(Waker::wake);
            return Found::Nothing;
        }
    }

    #[cold]
    pub(super) fn next_control(&self) -> Option<Control> {
        let mut senders = self.senders.lock();
        let rare = senders.rare.as_mut()?;
        let control = rare.control.pop_front();
        self.head.hold_up(CONTROL, !rare.control.is_empty());
        control
    }

    /// Wakes the senders that wait once half of the mailbox is free, so that they come in batches, and those that wait for
    /// messages to be handled once these are.
    #[cold]
    #[inline(never)]
    fn wake_waiting(&self) {
        let mut senders = self.senders.lock();
        let left = self.head.remaining.load(Ordering::Relaxed);
        let waiting = senders.queue.len() as u32 + left;
        let has_room = waiting - left.min(senders.taken_next()) <= senders.capacity / 2;
        if has_room {
            senders.room = senders.capacity.saturating_sub(waiting);
        }
        let woken = senders.rare.as_mut().map(|rare| rare.woken(has_room, left)).unwrap_or_default();
        self.plan_waking(&senders);
        drop(senders);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Computes when the reader wakes somebody next: as seldom as it can, since that takes the senders' lock.
    pub(super) fn plan_waking(&self, senders: &Senders<M>) {
        let below = senders.rare.as_ref().map_or(0, |rare| {
            let half_free = (senders.capacity / 2).checked_sub(senders.queue.len() as u32);
            let enough = half_free.map_or(0, |left| left + senders.taken_next());
            let for_room = if rare.for_room.is_empty() { 0 } else { enough + 1 };
            let for_progress = if rare.for_progress.is_empty() { 0 } else { rare.progress_at + 1 };
            for_room.max(for_progress)
        });
        // In very large mailboxes somewhat later.
        let below = u16::try_from(below).unwrap_or(u16::MAX);
        // Senders read what lies beside it: it is written only when it changes.
        if self.head.wake_below.load(Ordering::Relaxed) != below {
            self.head.wake_below.store(below, Ordering::Relaxed);
        }
    }
}
