//! Prints output that is read from its start: that of batch tasks and of the log archive.

use std::collections::VecDeque;

use crate::{failure::Failure, output::Stream};

/// Writes at once, unless only the last lines or one JSON value are wanted.
pub struct Sink {
    destination: Stream,
    max_lines: Option<u64>,
    as_json: bool,
    lines: VecDeque<Vec<u8>>,
}

impl Sink {
    pub fn new(destination: Stream, max_lines: Option<u64>, as_json: bool) -> Sink {
        Sink { destination, max_lines, as_json, lines: VecDeque::new() }
    }

    pub fn write(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if self.max_lines.is_none() && !self.as_json {
            return self.destination.write(bytes);
        }
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            match self.lines.back_mut() {
                Some(last) if !last.ends_with(b"\n") => last.extend(part),
                _ => self.lines.push_back(part.to_vec()),
            }
            if self.max_lines.is_some_and(|max| self.lines.len() as u64 > max) {
                self.lines.pop_front();
            }
        }
        Ok(())
    }

    /// Prints what was held back, or returns it for JSON.
    pub fn finish(self) -> Result<Option<String>, Failure> {
        let bytes = Vec::from(self.lines).concat();
        if self.as_json {
            Ok(Some(String::from_utf8_lossy(&bytes).into_owned()))
        } else {
            self.destination.write(&bytes).map(|()| None)
        }
    }
}
