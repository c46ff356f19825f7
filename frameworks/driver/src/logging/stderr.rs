//! Standard error for the log: whoever logs never waits for the reader.
//!
//! A line is written at once if stderr takes it. Else it waits here in order, and a thread writes it later; when too much waits,
//! further lines are lost, and their number is told.

use std::{
    collections::VecDeque,
    io::{self, Write},
    mem,
    sync::LazyLock,
    time::Duration,
};

use libprocess::os::output::Output;
use parking_lot::{Condvar, Mutex};

/// Most bytes that wait; further lines are lost.
const WAITING_MAX: usize = 1 << 20;

/// What waits for the reader of stderr.
struct Late {
    lines: VecDeque<Vec<u8>>,
    bytes: usize,
    /// Lines lost since the last one that found room.
    lost: usize,
    /// A thread writes what waits.
    writes: bool,
}

static LATE: Mutex<Late> = Mutex::new(Late { lines: VecDeque::new(), bytes: 0, lost: 0, writes: false });

/// Where it goes; nowhere, if the process had no descriptor left.
static OUTPUT: LazyLock<Option<Output>> = LazyLock::new(|| Output::new(io::stderr()).ok());

/// All that waited is written.
static DONE: Condvar = Condvar::new();

/// Where the log writes; each call brings whole lines.
pub(super) struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut late = LATE.lock();
        let is_first = !late.writes && late.lines.is_empty();
        // Nobody is told of an error of the log itself: there is no other place to say it.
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
    /// True if there was room for it.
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

/// Writes what waits, as slowly as it is read.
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

/// Waits until all that was logged is written, at most so long: before a program ends.
pub(super) fn flush(patience: Duration) {
    DONE.wait_while_for(&mut LATE.lock(), |late| late.writes, patience);
}
