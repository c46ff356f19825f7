//! Finds the lines that the engine has logged, but has not passed to a client before their connection ended.
//!
//! An attached client's output has no time stamps, so the end of the log is compared with the end of the sandbox's file.

use std::{
    collections::BTreeSet,
    fs::File,
    io::{self, Read, Seek, SeekFrom, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use nix::fcntl::OFlag;

/// How much of the end of the log is compared. The sandbox's file also has the messages of clients, so more of it is read.
const LOG_BYTES: u64 = 1 << 20;
const DELIVERED_BYTES: u64 = 2 * LOG_BYTES;

/// Copies the end of `log` that the file `delivered` lacks to `output`. Blocks.
pub(super) fn copy(log: File, delivered: &Path, mut output: impl Write) -> io::Result<()> {
    // The task may have replaced its file with a link or a FIFO.
    let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
    let delivered = File::options().read(true).custom_flags(flags.bits()).open(delivered)?;
    let (log, delivered) = (read_end(log, LOG_BYTES)?, read_end(delivered, DELIVERED_BYTES)?);
    output.write_all(undelivered(&log, &delivered).as_bytes())?;
    output.flush()
}

/// The engine's log has only valid UTF-8, so both sides are read as that.
fn read_end(mut file: File, bytes: u64) -> io::Result<String> {
    let start = file.metadata()?.len().saturating_sub(bytes);
    file.seek(SeekFrom::Start(start))?;
    let mut end = Vec::new();
    file.take(bytes).read_to_end(&mut end)?;
    Ok(String::from_utf8_lossy(&end).into_owned())
}

/// What follows the last line of `log` that was delivered. A line that repeats an earlier one counts as delivered.
fn undelivered<'a>(log: &'a str, delivered: &str) -> &'a str {
    // A terminal adds carriage returns.
    let known = BTreeSet::from_iter(delivered.lines().map(str::trim_end));
    let missing = log.split_inclusive('\n').rev().take_while(|line| !known.contains(line.trim_end()));
    let length: usize = missing.map(str::len).sum();
    &log[log.len() - length..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_what_follows_the_last_delivered_line() {
        for (log, delivered, missed) in [
            ("1\n2\n3\n", "0\n1\n", "2\n3\n"),
            ("1\n2\n", "1\n2\n", ""),
            ("1\n2\n", "1\n2\n3\n", ""),
            ("1\n2\n", "1\nerror waiting for container\n", "2\n"),
            ("1\r\n2\r\n", "1\r\r\n", "2\r\n"),
            ("only\n", "", "only\n"),
            ("", "1\n", ""),
        ] {
            assert_eq!(undelivered(log, delivered), missed, "{log:?} after {delivered:?}");
        }
    }
}
