//! The receiving side: batches, the control lane, and waking blocked senders.

use std::{collections::VecDeque, fmt::Debug, sync::atomic::Ordering, task::Waker};

use super::{BUSY_FROM, CONTROL, Control, Envelope, GATHERED, KEPT_MAX, PlainBatch, RESIZED_EVERY, STREAM, Senders, Slot};

/// The result of checking the control lane and the queue.
pub(crate) enum Found {
    /// Messages are available from [`Slot::pop`].
    Messages,
    Control(Control),
    Nothing,
}

impl<M: Debug + Send + 'static> Slot<M> {
    /// Whether a control message is pending or the actor is suspended.
    #[inline]
    pub(crate) fn is_held_up(&self) -> bool {
        self.head.held_up.load(Ordering::Relaxed) != 0
    }

    /// Takes the next entry of the batch.
    #[inline]
    pub(crate) fn pop(&self) -> Option<Envelope<M>> {
        if self.batch_is_empty() {
            return None;
        }
        // Make no calls from here on: spilling the message across a call costs more than the rest of this function.
        let mut batch = self.batch.lock();
        let envelope = batch.pop_front()?;
        self.head.remaining.store(batch.len() as u32, Ordering::Release);
        Some(envelope)
    }

    /// The batch, if its next entry is a plain message.
    #[inline(always)]
    pub(crate) fn plain_batch(&self) -> Option<PlainBatch<'_, M>> {
        if self.batch_is_empty() { None } else { PlainBatch::new(self.batch.lock(), &self.head.remaining) }
    }

    /// A lock-free check. If a sender fills the batch concurrently, `next_batch` finds it.
    #[inline(always)]
    fn batch_is_empty(&self) -> bool {
        let left = self.head.remaining.load(Ordering::Relaxed);
        if left < u32::from(self.head.wake_below.load(Ordering::Relaxed)) {
            self.wake_waiting();
        }
        left == 0
    }

    /// Checks the control lane and suspension, then refills the batch.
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

    /// Takes the whole queue as the next batch, or parks the reader if it is empty.
    pub(super) fn next_batch(&self) -> Found {
        let mut gathered = false;
        loop {
            let mut batch = self.batch.lock();
            let mut senders = self.senders.lock();
            // A sender may have filled the batch in order to drop its oldest message.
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
                // Reuse both allocations: an empty deque converts to a vector, and back, without copying.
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
                    // Make the progress waiters recompute their threshold for this batch.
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
            // A task may have started waiting just as the last message was taken.
            if !senders.somebody_waits() {
                senders.shared = 0;
            }
            let waiting = senders.rare.as_mut().map(|rare| rare.all_waiting()).unwrap_or_default();
            self.plan_waking(&senders);
            // An idle actor frees large buffers. One that has handled few messages frees all, since there may be very many
            // such actors.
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

    /// Wakes blocked senders once half the mailbox is free, so that they send in batches, and wakes the progress waiters
    /// that are due.
    #[cold]
    #[inline(never)]
    fn wake_waiting(&self) {
        let mut senders = self.senders.lock();
        let left = self.head.remaining.load(Ordering::Relaxed);
        let waiting = senders.queue.len() as u32 + left;
        let has_capacity = waiting - left.min(senders.taken_next()) <= senders.capacity / 2;
        if has_capacity {
            senders.free_slots = senders.capacity.saturating_sub(waiting);
        }
        let woken = senders.rare.as_mut().map(|rare| rare.woken(has_capacity, left)).unwrap_or_default();
        self.plan_waking(&senders);
        drop(senders);
        woken.into_iter().for_each(Waker::wake);
    }

    /// Computes when the reader next wakes waiters: as rarely as possible, since that takes the senders' lock.
    pub(super) fn plan_waking(&self, senders: &Senders<M>) {
        let below = senders.rare.as_ref().map_or(0, |rare| {
            let half_free = (senders.capacity / 2).checked_sub(senders.queue.len() as u32);
            let enough = half_free.map_or(0, |left| left + senders.taken_next());
            let for_capacity = if rare.for_capacity.is_empty() { 0 } else { enough + 1 };
            let for_progress = if rare.for_progress.is_empty() { 0 } else { rare.progress_at + 1 };
            for_capacity.max(for_progress)
        });
        // Saturating delays the wakeup somewhat in very large mailboxes.
        let below = u16::try_from(below).unwrap_or(u16::MAX);
        // Write only on change, because senders read the same cache line.
        if self.head.wake_below.load(Ordering::Relaxed) != below {
            self.head.wake_below.store(below, Ordering::Relaxed);
        }
    }
}
