//! The file `timed-log` in the sandbox: the lines of stdout and stderr, each after its time and a space.

use std::{
    fs::File,
    io::{self, Write},
    path::Path,
};

use crate::{dir::Dir, output::open_regular};

/// The file starts again at this size, which is a kubelet's default.
const SIZE_MAX: u64 = 10 << 20;

pub(crate) struct TimedLog {
    file: File,
    /// The stream whose line has no end yet.
    unfinished: Option<&'static str>,
}

impl TimedLog {
    pub(crate) fn create(sandbox: &Path) -> io::Result<TimedLog> {
        let file = open_regular(&Dir::open(sandbox)?, "timed-log", File::options().append(true).create(true))?;
        Ok(TimedLog { file, unfinished: None })
    }

    pub(crate) fn append(&mut self, stream: &'static str, data: &[u8]) -> io::Result<()> {
        if self.file.metadata()?.len() >= SIZE_MAX {
            self.file.set_len(0)?;
            self.unfinished = None;
        }
        let time = format!("{:.9} ", jiff::Timestamp::now());
        let mut writer = io::BufWriter::new(&self.file);
        if self.unfinished.take_if(|other| *other != stream).is_some() {
            writer.write_all(b"\n")?;
        }
        for line in data.split_inclusive(|byte| *byte == b'\n') {
            if self.unfinished.is_none() {
                writer.write_all(time.as_bytes())?;
            }
            writer.write_all(line)?;
            self.unfinished = if line.ends_with(b"\n") { None } else { Some(stream) };
        }
        writer.flush()
    }
}
