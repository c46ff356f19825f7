//! The file `timed-log` in the sandbox: the lines of stdout and stderr, each after its time and a space.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Write},
    path::Path,
};

use crate::{dir::Dir, output::open_regular};

/// The file starts again at this size, which is a kubelet's default.
const SIZE_MAX: u64 = 10 << 20;
/// A line that has no end at this length is split.
const LINE_MAX: usize = 1 << 20;

pub(crate) struct TimedLog {
    file: File,
    /// For each stream, the line that has no end yet. It is held back, so that the other stream cannot split it.
    unfinished: BTreeMap<&'static str, Vec<u8>>,
}

impl TimedLog {
    pub(crate) fn create(sandbox: &Path) -> io::Result<TimedLog> {
        let file = open_regular(&Dir::open(sandbox)?, "timed-log", File::options().append(true).create(true))?;
        Ok(TimedLog { file, unfinished: BTreeMap::new() })
    }

    pub(crate) fn append(&mut self, stream: &'static str, data: &[u8]) -> io::Result<()> {
        let held = self.unfinished.entry(stream).or_default();
        let end = match data.iter().rposition(|byte| *byte == b'\n') {
            Some(index) => index + 1,
            None if held.len() >= LINE_MAX => 0,
            None => {
                held.extend(data);
                return Ok(());
            }
        };
        held.extend(&data[..end]);
        let lines = std::mem::replace(held, data[end..].to_vec());
        self.write(&lines)
    }

    /// Writes the lines that have no end.
    pub(crate) fn finish(self) -> io::Result<()> {
        self.unfinished.values().filter(|line| !line.is_empty()).try_for_each(|line| self.write(line))
    }

    fn write(&self, lines: &[u8]) -> io::Result<()> {
        if self.file.metadata()?.len() >= SIZE_MAX {
            self.file.set_len(0)?;
        }
        let time = format!("{:.9} ", jiff::Timestamp::now());
        let mut writer = io::BufWriter::new(&self.file);
        for line in lines.split_inclusive(|byte| *byte == b'\n') {
            writer.write_all(time.as_bytes())?;
            writer.write_all(line)?;
        }
        if !lines.ends_with(b"\n") {
            writer.write_all(b"\n")?;
        }
        writer.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_do_not_split_each_others_lines() {
        let sandbox = tempfile::tempdir().unwrap();
        let mut log = TimedLog::create(&sandbox.path().canonicalize().unwrap()).unwrap();
        for (stream, data) in [("stdout", "one\nt"), ("stderr", "error\n"), ("stdout", "w"), ("stdout", "o\nlast")] {
            log.append(stream, data.as_bytes()).unwrap();
        }
        log.finish().unwrap();
        let text = std::fs::read_to_string(sandbox.path().join("timed-log")).unwrap();
        assert_eq!(Vec::from_iter(text.lines().map(|line| &line[31..])), ["one", "error", "two", "last"]);
    }
}
