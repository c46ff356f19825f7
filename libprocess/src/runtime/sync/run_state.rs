//! An actor's scheduling state. The actor is in the run queue at most once, and no wake-up is lost.
//!
//! Invariant: writes before a wake are visible to the next turn. Waking an idle actor synchronises through the run queue.
//! Any other wake sets `WOKEN`, which only the start of a turn clears.

use crate::primitives::{AtomicU8, Ordering};

const IDLE: u8 = 0;
/// Queued or running. Sharing one state lets most turns begin without an atomic swap.
const ACTIVE: u8 = 1;
/// Active, and woken once more.
const WOKEN: u8 = 2;

/// Whether an actor is idle, active, or woken while active.
pub(crate) struct RunState(AtomicU8);

impl RunState {
    pub(crate) fn idle() -> Self {
        RunState(AtomicU8::new(IDLE))
    }

    /// Records a wake. Returns true if the caller must enqueue the actor.
    #[inline]
    pub(crate) fn schedule(&self) -> bool {
        // Write even an unchanged value. A plain load could be reordered before the waker's earlier writes, and a turn that
        // begins just then would miss both those and the wake.
        let next = |seen| Some(if seen == IDLE { ACTIVE } else { WOKEN });
        self.0.try_update(Ordering::AcqRel, Ordering::Relaxed, next) == Ok(IDLE)
    }

    /// Called at the start of a turn.
    #[inline]
    pub(crate) fn begin(&self) {
        // If this load misses a wake, `finish` sees it.
        if self.0.load(Ordering::Relaxed) == WOKEN {
            self.0.swap(ACTIVE, Ordering::Acquire);
        }
    }

    /// Called at the end of a turn. Returns true if the actor was woken meanwhile, and must be enqueued again.
    #[inline]
    pub(crate) fn finish(&self) -> bool {
        self.0.compare_exchange(ACTIVE, IDLE, Ordering::Release, Ordering::Relaxed).is_err()
    }
}
