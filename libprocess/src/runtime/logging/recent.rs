//! The end of the process's log, kept in memory for `/inspect/log`.

use std::{collections::VecDeque, io};

use parking_lot::Mutex;

const LINES_MAX: usize = 1000;
const LINE_BYTES_MAX: usize = 2048;

static LINES: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// Takes one line with each write.
pub(super) struct Recent;

impl io::Write for Recent {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(&line[..line.len().min(LINE_BYTES_MAX)]).trim_end().to_owned();
        let mut lines = LINES.lock();
        if lines.len() == LINES_MAX {
            lines.pop_front();
        }
        lines.push_back(text);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Oldest first.
pub(crate) fn recent_lines() -> Vec<String> {
    LINES.lock().iter().cloned().collect()
}
