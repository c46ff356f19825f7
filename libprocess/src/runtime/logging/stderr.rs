//! Non-blocking log output to stderr. A line is written immediately if stderr accepts it, and is queued otherwise.

use std::{
    fs::File,
    io::{self, Write},
    os::fd::AsFd,
    sync::LazyLock,
};

use tracing::Level;

use super::queue::Queue;
use crate::runtime::os::output::Output;

enum Target {
    /// Any write can block, for as long as the disk hangs.
    File(File),
    Stream(Output),
}

/// `None` if the process was out of file descriptors.
static TARGET: LazyLock<Option<Target>> = LazyLock::new(|| {
    let file = File::from(io::stderr().as_fd().try_clone_to_owned().ok()?);
    Some(if file.metadata().ok()?.is_file() { Target::File(file) } else { Target::Stream(Output::new(file).ok()?) })
});

pub(super) static QUEUE: LazyLock<Queue> = LazyLock::new(|| Queue::new("stderr was not being read", Box::new(write_queued)));

fn write_queued(_: Level, line: &[u8]) {
    // There is nowhere to report an error.
    let _ = match &*TARGET {
        Some(Target::File(file)) => (&*file).write_all(line),
        Some(Target::Stream(output)) => output.write_while(line, || true),
        None => Ok(()),
    };
}

/// The log writer. Each call passes whole lines.
pub(super) struct Stderr;

impl Write for Stderr {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        QUEUE.write(Level::INFO, line, || match &*TARGET {
            Some(Target::File(_)) => 0,
            Some(Target::Stream(output)) => output.offer(line).unwrap_or(line.len()),
            None => line.len(),
        });
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
