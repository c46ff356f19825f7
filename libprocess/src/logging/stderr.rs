//! Non-blocking log output to stderr.
//!
//! A line is written immediately if stderr accepts it. Otherwise it is buffered in order for a background thread. When the
//! buffer is full, further lines are dropped and their count is reported.

use std::{
    collections::VecDeque,
    io::{self, Write},
    mem,
    sync::LazyLock,
    time::Duration,
};

use crate::os::output::Output;
use parking_lot::{Condvar, Mutex};

/// Buffer capacity in bytes; further lines are dropped.
const WAITING_MAX: usize = 1 << 20;

/// Output buffered for a slow reader.
struct Late {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Lines dropped since the last buffered one.
    lost: usize,
    /// Whether a thread is draining the buffer.
    writes: bool,
}

static LATE: Mutex<Late> = Mutex::new(Late { lines: VecDeque::new(), bytes: 0, lost: 0, writes: false });

/// `None` if the process was out of file descriptors.
static OUTPUT: LazyLock<Option<Output>> = LazyLock::new(|| Output::new(io::stderr()).ok());

/// Signalled when the buffer is drained.
static DONE: Condvar = Condvar::new();

/// The log writer. Each call passes whole lines.
pub(super) struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut late = LATE.lock();
        let is_first = !late.writes && late.lines.is_empty();
        // Write errors are ignored, as there is nowhere to report them.
        let offer = |output: &Output| output.offer(line).unwrap_or(line.len());
        let written = if is_first { OUTPUT.as_ref().map_or(line.len(), offer) } else { 0 };
        if written < line.len() && late.keep(&line[written..]) && !mem::replace(&mut late.writes, true) {
            let started = std::thread::Builder::new().name("log".into()).spawn(write_late);
            late.writes = started.is_ok();
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Late {
    /// Buffers the line. Returns false if the buffer is full.
    fn keep(&mut self, line: &[u8]) -> bool {
        if self.bytes + line.len() > WAITING_MAX {
            self.lost += 1;
            return false;
        }
        self.tell_lost();
        self.push(line.to_vec());
        true
    }

    fn tell_lost(&mut self) {
        if self.lost > 0 {
            let lost = format!("dropped {} log lines because stderr was not being read\n", mem::take(&mut self.lost));
            self.push(lost.into_bytes());
        }
    }

    fn push(&mut self, line: Vec<u8>) {
        self.bytes += line.len();
        self.lines.push_back(line);
    }
}

/// Drains the buffer with blocking writes.
fn write_late() {
    let mut late = LATE.lock();
    while let Some(line) = late.lines.pop_front() {
        late.bytes -= line.len();
        drop(late);
        let _reader_gone = OUTPUT.as_ref().map(|output| output.write_while(&line, || true));
        late = LATE.lock();
        if late.lines.is_empty() {
            late.tell_lost();
        }
    }
    late.writes = false;
    DONE.notify_all();
}

/// Waits, with a timeout, until the buffer is drained. Called before the program exits.
pub(super) fn flush(timeout: Duration) {
    DONE.wait_while_for(&mut LATE.lock(), |late| late.writes, timeout);
}
