//! Moves a message into the queue and out of the batch with a single copy.
//!
//! The compiler would otherwise copy it piecewise, once per enclosing type. The resulting store-forwarding stalls doubled
//! the cost of a message.

// The one place that moves values by their addresses.
#![allow(unsafe_code)]

use std::{collections::VecDeque, mem, ptr};

use super::{Body, Envelope};
use crate::{
    lock::Guard,
    primitives::{AtomicU32, Ordering},
};

/// A sender asks for the place so many entries ahead. The reader's core had it last, and taking the lock for the next message
/// waits until this one is written: where the cores are far apart, that would be some 150 ns each time.
const AHEAD: usize = 16;

/// Moves a message from where its sender has it to the end of the queue; nothing if there is none.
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
    // SAFETY: `message` is valid and read once: its place is overwritten, without being dropped, before anybody else can
    // look at it. There is capacity for one more entry behind the last, and nothing here can panic.
    unsafe {
        let entry = Envelope { body: Body::Message(ptr::read(message)), from, sent_ms };
        ptr::write(queue.as_mut_ptr().add(len), entry);
        queue.set_len(len + 1);
        ptr::write(from_place, None);
    }
}

/// A hint, given only to the processors on which its use was measured.
#[inline(always)]
fn prefetch_for_writing<T>(_place: &T) {
    #[cfg(all(target_arch = "x86_64", not(miri)))]
    // SAFETY: it changes neither memory nor a register, and faults at no address.
    unsafe {
        std::arch::asm!("prefetchw [{}]", in(reg) ptr::from_ref(_place), options(nostack, readonly, preserves_flags));
    }
}

#[cold]
fn grow<M>(queue: &mut Vec<Envelope<M>>) {
    // Most of very many actors never hold two.
    if queue.capacity() == 0 { queue.reserve_exact(1) } else { queue.reserve(1) }
}

/// A batch whose first entry is a message and nothing more.
pub(crate) struct PlainBatch<'a, M> {
    batch: Guard<'a, VecDeque<Envelope<M>>>,
    remaining: &'a AtomicU32,
}

impl<'a, M> PlainBatch<'a, M> {
    #[inline(always)]
    pub(super) fn new(batch: Guard<'a, VecDeque<Envelope<M>>>, remaining: &'a AtomicU32) -> Option<Self> {
        matches!(batch.front(), Some(Envelope { body: Body::Message(_), .. })).then_some(PlainBatch { batch, remaining })
    }

    /// Takes it out.
    #[inline(always)]
    pub(crate) fn take(mut self) -> M {
        let Some(Envelope { body: Body::Message(message), .. }) = self.batch.front() else {
            unreachable!("it is one as long as the lock is held")
        };
        // SAFETY: a valid message lies there. The entry that holds it leaves the batch in the next statement, which cannot
        // panic, and is forgotten; so the message has one owner at any time.
        let message = unsafe { ptr::read(message) };
        mem::forget(self.batch.pop_front());
        self.remaining.store(self.batch.len() as u32, Ordering::Release);
        message
    }
}
