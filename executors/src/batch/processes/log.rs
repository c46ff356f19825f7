//! One of a runner's two output files.

use std::{fs::File, io, os::unix::fs::FileExt};

use super::{Job, cannot};
use crate::batch::{output::Span, protocol::MAX_TAIL_BYTES};

pub(super) struct Log {
    path: String,
    file: File,
    pub(super) length: u64,
    /// The end of the current item's output.
    pub(super) tail: Vec<u8>,
    /// Why some of the current item's output is missing.
    pub(super) error: Option<io::Error>,
}

impl Log {
    pub(super) fn create(job: &Job, path: String) -> io::Result<Log> {
        let file = File::create(job.sandbox.join(&path)).map_err(cannot("create", &path))?;
        Ok(Log { path, file, length: 0, tail: Vec::new(), error: None })
    }

    pub(super) fn begin_item(&mut self) -> Span {
        self.tail.clear();
        self.error = None;
        Span { start: self.length, end: None }
    }

    pub(super) fn append(&mut self, bytes: &[u8]) {
        match self.file.write_all_at(bytes, self.length) {
            Ok(()) => self.length += bytes.len() as u64,
            Err(error) => self.error = Some(cannot("write", &self.path)(error)),
        }
        self.tail.extend_from_slice(&bytes[bytes.len().saturating_sub(MAX_TAIL_BYTES)..]);
        self.tail.drain(..self.tail.len().saturating_sub(MAX_TAIL_BYTES));
    }

    /// Appends a message from the executor, on a line of its own.
    pub(super) fn note(&mut self, message: &str) {
        self.append(line_after(&self.tail, message).as_bytes());
    }
}

/// What to append to `output` so that `message` is its last line.
pub(super) fn line_after(output: &[u8], message: &str) -> String {
    if output.is_empty() || output.ends_with(b"\n") { format!("{message}\n") } else { format!("\n{message}\n") }
}
