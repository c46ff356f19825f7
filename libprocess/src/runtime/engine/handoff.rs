//! Direct handoff: a caller that awaits a reply runs the callee at once if they share a thread.
//!
//! ```text
//!   usual:  caller's turn ▷ queue ▷ callee's turn ▷ queue ▷ caller's turn
//!   direct: caller's turn ( callee's turn ) continues with the reply
//! ```
//!
//! This skips the run queue. The callee keeps its own accounting and limits. For fairness, one turn hands off at most
//! [`TURNS`] times, for about [`TIME`] in total, nested up to [`DEPTH`] deep. The simulator never hands off.

use std::{
    sync::atomic::{
        AtomicU32, AtomicU64,
        Ordering::{Relaxed, Release},
    },
    time::Duration,
};

use super::{Worker, clock::nanos};

/// Maximum number of handoffs in one turn, including nested ones.
const TURNS: u32 = 64;

/// Time budget for one turn's handoffs, checked whenever their count doubles.
const TIME: Duration = Duration::from_micros(500);

/// Maximum nesting of handoffs. Each level uses stack space.
const DEPTH: u32 = 4;

/// Handoff accounting for a worker's current turn. Only the worker's thread writes it.
#[derive(Default)]
pub(crate) struct Handoff {
    turns: AtomicU32,
    depth: AtomicU32,
    /// Time of the first handoff, in ns on the worker's clock.
    since: AtomicU64,
}

impl Handoff {
    /// Resets the count at the start of a top-level turn.
    #[inline]
    pub(super) fn begin(&self) {
        self.turns.store(0, Relaxed);
    }

    /// Whether the current turn may hand off again. Unsuccessful attempts count too, since they also take time.
    fn may(&self, now: impl FnOnce() -> Duration) -> bool {
        let turns = self.turns.load(Relaxed);
        if turns >= TURNS || self.depth.load(Relaxed) >= DEPTH {
            return false;
        }
        if turns == 0 {
            self.since.store(nanos(now()), Relaxed);
        } else if turns.is_power_of_two() && nanos(now()).saturating_sub(self.since.load(Relaxed)) >= nanos(TIME) {
            self.turns.store(TURNS, Relaxed);
            return false;
        }
        self.turns.store(turns + 1, Relaxed);
        true
    }
}

impl Worker {
    /// Runs the wanted actor inside its caller's turn. Works only on this worker's thread, and only if the actor is the
    /// newest run queue entry.
    pub(crate) fn lend_turn(&self, wanted: *const ()) {
        if self.trace.is_some() || !self.handoff.may(|| self.now()) {
            return;
        }
        if let Some(runnable) = self.take_newest(wanted) {
            self.run_within(|| self.run_entry(runnable));
        }
    }

    /// Runs a nested turn, then restores the outer turn's state.
    fn run_within(&self, run: impl FnOnce()) {
        let handoff = &self.handoff;
        let running = self.running.load(Relaxed);
        let took = self.lap();
        handoff.depth.store(handoff.depth.load(Relaxed) + 1, Relaxed);
        // This does not unwind: a turn catches its actor's panic.
        run();
        handoff.depth.store(handoff.depth.load(Relaxed) - 1, Relaxed);
        // The nested turn has accounted for its own time. Restore the time that the outer turn had used.
        self.began.store(self.began.load(Relaxed).saturating_sub(took), Relaxed);
        self.running.store(running, Release);
    }
}

#[cfg(test)]
mod tests;
