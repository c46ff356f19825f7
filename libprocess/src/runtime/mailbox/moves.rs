//! Moves a message into the queue and out of the batch with a single copy.
//!
//! The compiler would otherwise copy it piecewise, once per enclosing type. The resulting store-forwarding stalls doubled
//! the cost of a message.

// This is the only module that moves values through raw pointers.
#![allow(unsafe_code)]

use std::{collections::VecDeque, mem, ptr};

use super::{Body, Envelope};
use crate::{
    lock::Guard,
    primitives::{AtomicU32, Ordering},
};

/// Prefetch distance in entries. The reader's core last owned that cache line, and the next lock acquisition waits for the
/// write, which takes about 150 ns between distant cores.
const AHEAD: usize = 16;

/// Moves the message, if any, from `from_place` to the end of the queue.
#[inline(always)]
pub(super) fn push<M>(queue: &mut Vec<Envelope<M>>, from_place: &mut Option<M>, from: u64, sent_ms: u32) {
    let Some(message) = from_place.as_ref() else { return };
    let len = queue.len();
    if len == queue.capacity() {
        grow(queue);
    }
    if let Some(place) = queue.spare_capacity_mut().get(AHEAD) {
        prefetch_for_writing(place);
    }
    // SAFETY: `message` is valid and read once: its source is overwritten, without being dropped, before any other code can
    // observe it. The queue has capacity for one more entry, and nothing here can panic.
    unsafe {
        let entry = Envelope { body: Body::Message(ptr::read(message)), from, sent_ms };
        ptr::write(queue.as_mut_ptr().add(len), entry);
        queue.set_len(len + 1);
        ptr::write(from_place, None);
    }
}

/// A prefetch hint, enabled only on architectures where its benefit was measured.
#[inline(always)]
fn prefetch_for_writing<T>(_place: &T) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: the instruction changes no memory or register, and does not fault on any address.
    unsafe {
        std::arch::asm!("prefetchw [{}]", in(reg) ptr::from_ref(_place), options(nostack, readonly, preserves_flags));
    }
}

#[cold]
fn grow<M>(queue: &mut Vec<Envelope<M>>) {
    // Start with one entry: when there are many actors, most never queue two.
    if queue.capacity() == 0 { queue.reserve_exact(1) } else { queue.reserve(1) }
}

/// A locked batch whose first entry is a plain message.
pub(crate) struct PlainBatch<'a, M> {
    batch: Guard<'a, VecDeque<Envelope<M>>>,
    remaining: &'a AtomicU32,
}

impl<'a, M> PlainBatch<'a, M> {
    #[inline(always)]
    pub(super) fn new(batch: Guard<'a, VecDeque<Envelope<M>>>, remaining: &'a AtomicU32) -> Option<Self> {
        matches!(batch.front(), Some(Envelope { body: Body::Message(_), .. })).then_some(PlainBatch { batch, remaining })
    }

    /// The sender id of the first message.
    #[inline(always)]
    pub(crate) fn sender(&self) -> u64 {
        self.batch.front().map_or(0, |envelope| envelope.from)
    }

    /// Removes the first message.
    #[inline(always)]
    pub(crate) fn take(mut self) -> M {
        let Some(Envelope { body: Body::Message(message), .. }) = self.batch.front() else {
            unreachable!("it is one as long as the lock is held")
        };
        // SAFETY: `message` is valid. The next statement, which cannot panic, removes its entry from the batch and forgets
        // it, so the message always has exactly one owner.
        let message = unsafe { ptr::read(message) };
        mem::forget(self.batch.pop_front());
        self.remaining.store(self.batch.len() as u32, Ordering::Release);
        message
    }
}
