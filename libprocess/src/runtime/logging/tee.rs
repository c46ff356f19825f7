//! Logging to a second destination.

use std::{
    io::{self, Write},
    sync::OnceLock,
};

use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use super::{
    queue::Queue,
    stderr::Stderr,
    subscriber::{Level, install},
};

pub(super) static COPIES: OnceLock<Queue> = OnceLock::new();

/// Like [`to_stderr`](super::subscriber::to_stderr), without colours, and also passes each line to `copy`. Lines that are more verbose than
/// `stderr_level` go to `copy` only. It runs on a thread of its own, so it may block.
pub fn to_stderr_and(
    level: &Level,
    json: bool,
    stderr_level: tracing::Level,
    copy: impl Fn(tracing::Level, &[u8]) + Send + Sync + 'static,
) {
    let copies = COPIES.get_or_init(|| Queue::new("the log files were too slow", Box::new(copy)));
    install(level, json, false, Tee { stderr_level, copies });
}

struct Tee {
    stderr_level: tracing::Level,
    copies: &'static Queue,
}

struct Line<'a>(&'a Tee, tracing::Level);

impl<'a> MakeWriter<'a> for Tee {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        Line(self, tracing::Level::INFO)
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        Line(self, *event.level())
    }
}

impl Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Line(tee, level) = *self;
        tee.copies.write(level, line, || 0);
        if level <= tee.stderr_level { Stderr.write(line) } else { Ok(line.len()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
