//! The progress of a download or pull. A worker prints it as lines on its standard output.

use std::{
    fs::File,
    io::{self, Write},
    sync::Arc,
};

use parking_lot::Mutex;

use mesos_os::subprocess;

/// Longer lines are cut.
const LINE_MAX: u64 = 512;

/// The smallest step that is reported.
const STEP: u64 = 100 << 10;

#[derive(Debug, Default)]
enum Source {
    #[default]
    None,
    Text(String),
    Output(File),
}

/// Shared between a transfer and those who show it.
#[derive(Clone, Debug, Default)]
pub struct Progress(Arc<Mutex<Source>>);

impl Progress {
    /// Replaces the description.
    pub fn set(&self, text: impl Into<String>) {
        *self.0.lock() = Source::Text(text.into());
    }

    pub(crate) fn follow(&self, output: File) {
        *self.0.lock() = Source::Output(output);
    }

    /// False while the transfer waits for a worker, or for another container's download.
    pub fn has_begun(&self) -> bool {
        !matches!(*self.0.lock(), Source::None)
    }

    /// The latest line.
    pub fn describe(&self) -> String {
        match &*self.0.lock() {
            Source::None => "waiting for a worker, or for another container's download".into(),
            Source::Text(text) => text.clone(),
            Source::Output(file) => {
                let tail = subprocess::tail(file, LINE_MAX).unwrap_or_default();
                String::from_utf8_lossy(&tail).lines().next_back().unwrap_or("connecting").to_owned()
            }
        }
    }
}

/// Reports a worker's progress.
pub fn report(line: &str) {
    // One write, so that a reader sees whole lines.
    let _ = io::stdout().write_all(format!("{line}\n").as_bytes());
}

/// Describes how much of a file has been transferred.
pub fn megabytes(done: u64, size: Option<u64>) -> String {
    let megabytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
    let total = size.map(|size| format!(" of {:.1}", megabytes(size))).unwrap_or_default();
    format!("{:.1}{total} MB", megabytes(done))
}

/// Reports the bytes that are written to a file.
pub(crate) struct Counting<'a> {
    file: &'a mut File,
    size: Option<u64>,
    written: u64,
    next_report: u64,
}

impl Counting<'_> {
    pub(crate) fn new(file: &mut File, size: Option<u64>) -> Counting<'_> {
        let mut counting = Counting { file, size, written: 0, next_report: 0 };
        counting.report();
        counting
    }

    fn report(&mut self) {
        report(&megabytes(self.written, self.size));
        // Growing steps keep the output small.
        self.next_report = self.written + STEP.max(self.written / 100);
    }
}

impl Write for Counting<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.written += count as u64;
        if self.written >= self.next_report {
            self.report();
        }
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}
