//! Direct handoff: a caller that awaits a reply runs the callee at once if they share a thread.
//!
//! ```text
//!   usual:  caller's turn ▷ queue ▷ callee's turn ▷ queue ▷ caller's turn
//!   direct: caller's turn ( callee's turn ) goes on with the reply in hand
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

/// Most turns that are lent within one, by all that work in it.
const TURNS: u32 = 64;

/// So long a turn lends others, looked at when their number has doubled.
const TIME: Duration = Duration::from_micros(500);

/// Whoever was lent a turn may lend it on, so many times: each of them takes capacity on the thread's stack.
const DEPTH: u32 = 4;

/// What the current turn of a worker has lent. Written by the thread of that home only.
#[derive(Default)]
pub(crate) struct Handoff {
    turns: AtomicU32,
    depth: AtomicU32,
    /// When the first was lent, in ns of the worker's clock.
    since: AtomicU64,
}

impl Handoff {
    /// A turn begins that nobody lent.
    #[inline]
    pub(super) fn begin(&self) {
        self.turns.store(0, Relaxed);
    }

    /// May the current turn lend another one? Counted also if nothing comes of it: asking takes time as well.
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
    /// Lets an actor of this worker work at once, within the turn of the one that waits for it: on the thread of this
    /// worker, and only if nothing came after what it has to do.
    pub(crate) fn lend_turn(&self, wanted: *const ()) {
        if self.trace.is_some() || !self.handoff.may(|| self.now()) {
            return;
        }
        if let Some(runnable) = self.take_newest(wanted) {
            self.run_within(|| self.run_entry(runnable));
        }
    }

    /// Runs another turn within the present one, which goes on afterwards as if nothing had been.
    fn run_within(&self, run: impl FnOnce()) {
        let handoff = &self.handoff;
        let running = self.running.load(Relaxed);
        let took = self.lap();
        handoff.depth.store(handoff.depth.load(Relaxed) + 1, Relaxed);
        // An actor that panics ends itself; its turn returns.
        run();
        handoff.depth.store(handoff.depth.load(Relaxed) - 1, Relaxed);
        // The other one ended its own time: what came before it counts again.
        self.began.store(self.began.load(Relaxed).saturating_sub(took), Relaxed);
        self.running.store(running, Release);
    }
}

#[cfg(test)]
mod tests;
