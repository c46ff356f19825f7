//! A bounded queue of log lines, with a thread that writes them. When it is full, further lines are dropped and counted.

use std::{collections::VecDeque, mem, time::Duration};

use nix::sys::signal::{SigSet, SigmaskHow};
use parking_lot::{Condvar, Mutex, MutexGuard};
use tracing::Level;

const CAPACITY_BYTES: usize = 1 << 20;

/// Writes one line, and may block.
pub(super) type Sink = Box<dyn Fn(Level, &[u8]) + Send + Sync>;

pub(super) struct Queue {
    /// Completes "dropped 3 log lines because".
    cause: &'static str,
    sink: Sink,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<(Level, Vec<u8>)>,
    /// Includes the line that is being written.
    bytes: usize,
    /// Lines dropped since the last queued one.
    dropped: usize,
    has_thread: bool,
}

impl State {
    fn push(&mut self, level: Level, line: Vec<u8>) {
        self.bytes += line.len();
        self.lines.push_back((level, line));
    }

    fn report_dropped(&mut self, cause: &str) {
        if self.dropped > 0 {
            let line = format!("dropped {} log lines because {cause}\n", mem::take(&mut self.dropped));
            self.push(Level::WARN, line.into_bytes());
        }
    }
}

impl Queue {
    pub(super) fn new(cause: &'static str, sink: Sink) -> Queue {
        Queue { cause, sink, state: Mutex::default(), changed: Condvar::new() }
    }

    /// If nothing is queued, `offer` may write a part of the line without blocking, and returns that part's length.
    pub(super) fn write(&'static self, level: Level, line: &[u8], offer: impl FnOnce() -> usize) {
        let mut state = self.state.lock();
        let rest = if state.bytes == 0 { &line[offer()..] } else { line };
        if rest.is_empty() {
            return;
        }
        if state.bytes + rest.len() > CAPACITY_BYTES {
            state.dropped += 1;
        } else {
            state.report_dropped(self.cause);
            state.push(level, rest.to_vec());
        }
        if !state.has_thread {
            state.has_thread = self.start_thread().is_ok();
        }
        self.changed.notify_all();
    }

    /// The thread inherits a full signal mask. It would otherwise get the signals that the program blocks later.
    fn start_thread(&'static self) -> std::io::Result<()> {
        let own_mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
        let started = std::thread::Builder::new().name("log".into()).spawn(|| self.drain());
        own_mask.thread_set_mask()?;
        started.map(drop)
    }

    fn drain(&self) {
        let mut state = self.state.lock();
        loop {
            if let Some((level, line)) = state.lines.pop_front() {
                MutexGuard::unlocked(&mut state, || (self.sink)(level, &line));
                state.bytes -= line.len();
            } else if state.dropped > 0 {
                state.report_dropped(self.cause);
            } else {
                self.changed.notify_all();
                self.changed.wait(&mut state);
            }
        }
    }

    /// Waits until all lines are written.
    pub(super) fn flush(&self, timeout: Duration) {
        self.changed.wait_while_for(&mut self.state.lock(), |state| state.bytes > 0, timeout);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocked_sink_blocks_no_writer() {
        static WRITTEN: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());
        let sink: Sink = Box::new(|_, line| WRITTEN.lock().push(line.to_vec()));
        let queue: &'static Queue = Box::leak(Box::new(Queue::new("it hung", sink)));
        let blocked = WRITTEN.lock();
        for number in 0..7 {
            queue.write(Level::INFO, &vec![number; CAPACITY_BYTES / 4], || 0);
        }
        drop(blocked);
        queue.flush(crate::testing::HANG_TIMEOUT);
        let written = WRITTEN.lock();
        assert_eq!(Vec::from_iter(written[..4].iter().map(|line| line[0])), [0, 1, 2, 3]);
        assert_eq!(written[4..], [b"dropped 3 log lines because it hung\n"]);
    }
}
