//! Logging to a second destination.

use std::io::{self, Write};

use tracing::Metadata;
use tracing_subscriber::fmt::MakeWriter;

use super::{
    stderr::Stderr,
    subscriber::{Level, install},
};

/// Like [`to_stderr`](super::subscriber::to_stderr), without colours, and also passes each line to `copy`. Lines that are more verbose than
/// `stderr_level` go to `copy` only.
pub fn to_stderr_and(
    level: &Level,
    json: bool,
    stderr_level: tracing::Level,
    copy: impl Fn(tracing::Level, &[u8]) + Send + Sync + 'static,
) {
    install(level, json, false, Tee { stderr_level, copy });
}

struct Tee<F> {
    stderr_level: tracing::Level,
    copy: F,
}

struct Line<'a, F>(&'a Tee<F>, tracing::Level);

impl<'a, F: Fn(tracing::Level, &[u8]) + 'a> MakeWriter<'a> for Tee<F> {
    type Writer = Line<'a, F>;

    fn make_writer(&'a self) -> Self::Writer {
        Line(self, tracing::Level::INFO)
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Self::Writer {
        Line(self, *event.level())
    }
}

impl<F: Fn(tracing::Level, &[u8])> Write for Line<'_, F> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let Line(tee, level) = *self;
        (tee.copy)(level, line);
        if level <= tee.stderr_level { Stderr.write(line) } else { Ok(line.len()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
