//! Where an item's output is in its executor's sandbox.
//!
//! Items that run one after another share a pair of append-only files, so a million items need only a few files.
//! [`INDEX`] is a sparse file with one [`Record`] for each item that has started, at [`offset_of`] its position.
//!
//! To follow a running item, read from [`Span::start`] to the end of the file, and then read the record again before using
//! the bytes: if the item has ended meanwhile, the bytes from [`Span::end`] on belong to the next item.

/// The directory of the index and the output files, relative to the sandbox.
pub const DIRECTORY: &str = ".batch";
/// The index, relative to the sandbox.
pub const INDEX: &str = ".batch/index";
/// The size of a record, with its line end.
pub const RECORD_BYTES: usize = 80;
/// The first field of a record.
pub const VERSION: u8 = 1;

/// The end of a span whose item still runs.
const OPEN: &str = "----------------";

/// Where the record of the item at `position` starts in the index.
pub fn offset_of(position: u32) -> u64 {
    u64::from(position) * RECORD_BYTES as u64
}

/// One of an item's two outputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

impl Stream {
    /// The file of this stream in pair number `files`, relative to the sandbox.
    pub fn path(self, files: u16) -> String {
        match self {
            Stream::Stdout => format!("{DIRECTORY}/{files}.stdout"),
            Stream::Stderr => format!("{DIRECTORY}/{files}.stderr"),
        }
    }
}

/// A range of bytes in an output file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// The offset of the first byte.
    pub start: u64,
    /// The offset after the last byte. `None` while the item runs, and if the executor died before the item ended.
    pub end: Option<u64>,
}

/// The output of an item's latest attempt in this sandbox. It is written when the item starts, and again when it ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Record {
    /// From 0.
    pub attempt: u8,
    /// The number of the pair of output files.
    pub files: u16,
    /// The item's part of the stdout file.
    pub stdout: Span,
    /// The item's part of the stderr file.
    pub stderr: Span,
}

/// Why bytes are not a record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseError {
    /// A newer executor wrote the record.
    #[error("{INDEX} has version {0}, but this program reads only version {VERSION}; upgrade it")]
    Version(u8),
    /// Something else has written to the index.
    #[error("{INDEX} is damaged; read the files in {DIRECTORY}/ directly")]
    Damaged,
}

impl Record {
    /// The file with one of the item's outputs, relative to the sandbox.
    pub fn path(&self, stream: Stream) -> String {
        stream.path(self.files)
    }

    /// The item's part of that file.
    pub fn span(&self, stream: Stream) -> Span {
        match stream {
            Stream::Stdout => self.stdout,
            Stream::Stderr => self.stderr,
        }
    }

    /// Whether the item has ended, so that its output is complete.
    pub fn has_ended(&self) -> bool {
        self.stdout.end.is_some() && self.stderr.end.is_some()
    }

    /// Returns [`RECORD_BYTES`] of ASCII, for offsets below 10^16.
    pub fn format(&self) -> String {
        let span = |span: Span| match span.end {
            Some(end) => format!("{:016} {end:016}", span.start),
            None => format!("{:016} {OPEN}", span.start),
        };
        format!("{VERSION} {:03} {:05} {} {}\n", self.attempt, self.files, span(self.stdout), span(self.stderr))
    }

    /// Parses what a read of [`RECORD_BYTES`] has returned. Returns `None` for a hole or the end of the index, which mean
    /// that the item has not started in this sandbox.
    pub fn parse(bytes: &[u8]) -> Result<Option<Record>, ParseError> {
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        let text = std::str::from_utf8(bytes).map_err(|_| ParseError::Damaged)?;
        let fields: Vec<&str> = text.trim_end().split(' ').collect();
        let version: u8 = number(fields[0])?;
        if version > VERSION {
            return Err(ParseError::Version(version));
        }
        let [_, attempt, files, stdout_start, stdout_end, stderr_start, stderr_end] = fields[..] else {
            return Err(ParseError::Damaged);
        };
        if version != VERSION || bytes.len() != RECORD_BYTES {
            return Err(ParseError::Damaged);
        }
        Ok(Some(Record {
            attempt: number(attempt)?,
            files: number(files)?,
            stdout: span(stdout_start, stdout_end)?,
            stderr: span(stderr_start, stderr_end)?,
        }))
    }
}

fn number<T: std::str::FromStr>(field: &str) -> Result<T, ParseError> {
    field.parse().map_err(|_| ParseError::Damaged)
}

fn span(start: &str, end: &str) -> Result<Span, ParseError> {
    let start = number(start)?;
    let end = if end == OPEN { None } else { Some(number(end)?) };
    if end.is_some_and(|end| end < start) {
        return Err(ParseError::Damaged);
    }
    Ok(Span { start, end })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const VERSION_1: &str = "1 002 00007 0000000000000010 0000000000000025 0000000000000003 ----------------\n";

    fn spans() -> impl Strategy<Value = Span> {
        let offset = || 0..5_000_000_000_000_000_u64;
        (offset(), prop::option::of(offset()))
            .prop_map(|(start, length)| Span { start, end: length.map(|length| start + length) })
    }

    #[test]
    fn version_1_is_stable() {
        let (stdout, stderr) = (Span { start: 10, end: Some(25) }, Span { start: 3, end: None });
        let record = Record { attempt: 2, files: 7, stdout, stderr };
        assert_eq!(record.format(), VERSION_1);
        assert_eq!(Record::parse(VERSION_1.as_bytes()), Ok(Some(record)));
        assert_eq!(record.path(Stream::Stderr), ".batch/7.stderr");
    }

    #[test]
    fn holes_and_foreign_bytes_are_not_records() {
        assert_eq!(Record::parse(&[]), Ok(None));
        assert_eq!(Record::parse(&[0; RECORD_BYTES]), Ok(None));
        assert_eq!(Record::parse(b"2 other fields\n"), Err(ParseError::Version(2)));
        assert_eq!(Record::parse(&VERSION_1.as_bytes()[..RECORD_BYTES - 2]), Err(ParseError::Damaged));
        assert_eq!(Record::parse(VERSION_1.replace("25", "05").as_bytes()), Err(ParseError::Damaged));
    }

    proptest! {
        #[test]
        fn records_round_trip(attempt: u8, files: u16, stdout in spans(), stderr in spans()) {
            let record = Record { attempt, files, stdout, stderr };
            let text = record.format();
            prop_assert_eq!(text.len(), RECORD_BYTES);
            prop_assert_eq!(Record::parse(text.as_bytes()), Ok(Some(record)));
        }

        #[test]
        fn a_damaged_record_has_no_reversed_span(position in 0..RECORD_BYTES, byte: u8) {
            let mut bytes = VERSION_1.as_bytes().to_vec();
            bytes[position] = byte;
            if let Ok(Some(record)) = Record::parse(&bytes) {
                prop_assert!(record.stdout.end.is_none_or(|end| end >= record.stdout.start));
            }
        }
    }
}
