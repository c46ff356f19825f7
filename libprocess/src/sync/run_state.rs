//! An actor's scheduling state. The actor is in the run queue at most once, and no wake-up is lost.
//!
//! Invariant: writes before a wake are visible to the next turn. Waking an idle actor synchronises through the run queue.
//! Any other wake sets `WOKEN`, which only the start of a turn clears.

use crate::primitives::{AtomicU8, Ordering};

const IDLE: u8 = 0;
/// Queued or running. The two are not told apart, so that most turns begin without an exchange.
const ACTIVE: u8 = 1;
/// Active, and woken once more.
const WOKEN: u8 = 2;

/// Where an actor is between its worker's queue and its thread.
pub(crate) struct RunState(AtomicU8);

impl RunState {
    pub(crate) fn idle() -> Self {
        RunState(AtomicU8::new(IDLE))
    }

    /// Something is to be done: true if it has to be put into the queue.
    #[inline]
    pub(crate) fn schedule(&self) -> bool {
        // It writes even what is there already: a mere look may overtake what the waker wrote before, and a turn that begins
        // just then would miss both that and the wake.
        let next = |seen| Some(if seen == IDLE { ACTIVE } else { WOKEN });
        self.0.fetch_update(Ordering::AcqRel, Ordering::Relaxed, next) == Ok(IDLE)
    }

    /// It was taken out of the queue and runs.
    #[inline]
    pub(crate) fn begin(&self) {
        // A wake that this look misses is found by `finish`.
        if self.0.load(Ordering::Relaxed) == WOKEN {
            self.0.swap(ACTIVE, Ordering::Acquire);
        }
    }

    /// It has run: true if something came meanwhile, and it has to be put into the queue again.
    #[inline]
    pub(crate) fn finish(&self) -> bool {
        self.0.compare_exchange(ACTIVE, IDLE, Ordering::Release, Ordering::Relaxed).is_err()
    }
}
