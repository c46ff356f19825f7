//! Read-only inspection of a journal, even while its node runs.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use serde::Serialize;

use super::{
    LOCK, SEGMENT_MAX,
    folder::{Extent, JournalError, damaged, number, path},
    format::{self, Kind, NotASegment, Rest},
    layouts, watermark,
};

/// A journal.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Contents {
    /// The segment files, oldest first.
    pub segments: Vec<Segment>,
    /// The histories, ordered by stream id.
    pub histories: Vec<History>,
}

/// One file of a journal.
#[derive(Clone, Debug, Serialize)]
pub struct Segment {
    /// The segment number.
    pub number: u64,
    /// The file's path.
    pub file: PathBuf,
    /// The file's size.
    pub bytes: u64,
    /// Number of complete batches.
    pub batches: u64,
    /// Describes a torn tail or corruption after the last complete batch.
    pub rest: Option<String>,
    /// Whether the segment is corrupt, so that a node would refuse the journal.
    pub damaged: bool,
}

/// One actor's event stream.
#[derive(Clone, Debug, Serialize)]
pub struct History {
    /// Name of the actor.
    pub actor: String,
    /// Name of the type of its events.
    pub events: String,
    /// Events that recovery would replay.
    pub needed: Vec<Event>,
    /// Events in the files that were superseded by later ones.
    pub superseded: u64,
}

/// A stored event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    /// The sequence number in the history, from 1.
    pub number: u64,
    /// Version of its type.
    pub version: u16,
    /// The number of its segment.
    pub segment: u64,
    /// The encoded event.
    #[serde(serialize_with = "hexadecimal")]
    pub bytes: Vec<u8>,
}

fn hexadecimal<S: serde::Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
    let digits: String = hex::encode(bytes);
    to.serialize_str(&digits)
}

/// A history being read. Sequence numbers below `base` are superseded.
struct Reading {
    history: History,
    base: u64,
    events: BTreeMap<u64, Event>,
}

/// Reads the journal in a directory. Corruption is reported in its [`Segment`], whose remainder is skipped.
///
/// # Errors
/// A file cannot be read, there is no journal, or a record belongs to an unknown stream.
pub fn read(folder: &Path) -> Result<Contents, JournalError> {
    // First, because a running node keeps advancing it.
    let watermark = watermark::parse(std::fs::read(watermark::path(folder)))?;
    let (mut numbers, mut was_opened) = (Vec::new(), false);
    for entry in std::fs::read_dir(folder)? {
        let name = entry?.file_name();
        was_opened |= name == LOCK;
        numbers.extend(name.to_str().and_then(number));
    }
    // A journal has no segment until its first event.
    if numbers.is_empty() && !was_opened {
        return Err(damaged(folder, "it contains no journal segment (journal-….log)"));
    }
    // A node refuses a journal whose layouts it cannot parse.
    let layouts_file = layouts::path(folder);
    layouts::parse(&layouts_file, std::fs::read(&layouts_file))?;
    numbers.sort_unstable();
    let extent = Extent::new(folder, &numbers, SEGMENT_MAX, watermark)?;
    let (mut segments, mut streams) = (Vec::new(), BTreeMap::new());
    for number in numbers {
        let file = path(folder, number);
        let bytes = match std::fs::read(&file) {
            Ok(bytes) => bytes,
            // A running node has deleted the segment, so it had no live events.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => continue,
            Err(error) => return Err(error.into()),
        };
        segments.push(take(&mut streams, number, &bytes, &file, &extent)?);
    }
    Ok(Contents { segments, histories: streams.into_values().map(finish).collect() })
}

fn finish(reading: Reading) -> History {
    let superseded = reading.events.range(..reading.base).count() as u64;
    let needed = reading.events.into_iter().filter(|(number, _)| *number >= reading.base).map(|(_, event)| event);
    History { needed: needed.collect(), superseded, ..reading.history }
}

fn take(
    streams: &mut BTreeMap<u32, Reading>,
    number: u64,
    bytes: &[u8],
    file: &Path,
    extent: &Extent,
) -> Result<Segment, JournalError> {
    let newest = Some(number) == extent.last;
    let mut told =
        Segment { number, file: file.to_owned(), bytes: bytes.len() as u64, batches: 0, rest: None, damaged: false };
    let segment = match format::segment(number, bytes) {
        Ok(segment) => segment,
        Err(why) => {
            told.damaged = why != NotASegment::Torn || extent.check(number, 0).is_err();
            told.rest = Some(why.to_string());
            return Ok(told);
        }
    };
    let end = segment.end;
    told.batches = segment.batches.len() as u64;
    (told.rest, told.damaged) = match segment.rest {
        Rest::Clean => (None, false),
        Rest::Tail => (Some(format!("a crash tore the batch at offset {end}")), !newest),
        Rest::Damaged(synced) => {
            (Some(format!("damaged at offset {end}; everything before {synced} was on the disk")), true)
        }
    };
    if !told.damaged
        && let Err(why) = extent.check(number, end)
    {
        told.rest = Some(why.to_string());
        told.damaged = true;
    }
    for record in segment.batches.iter().flat_map(|batch| batch.records()) {
        let record = record.map_err(|why| damaged(file, format!("the batch at offset {} holds no records", why.batch)))?;
        if record.kind == Kind::Named {
            let names = record.names();
            let (actor, events) = names.ok_or_else(|| damaged(file, format!("stream {} has no name", record.stream)))?;
            let (actor, events) = (actor.to_owned(), events.to_owned());
            let history = History { actor, events, needed: Vec::new(), superseded: 0 };
            streams.entry(record.stream).or_insert(Reading { history, base: 0, events: BTreeMap::new() });
            continue;
        }
        let reading = streams.get_mut(&record.stream);
        let reading = reading.ok_or_else(|| damaged(file, format!("stream {} is not named", record.stream)))?;
        match record.kind {
            Kind::Base => reading.base = reading.base.max(record.seq),
            _ => {
                let event =
                    Event { number: record.seq, version: record.version, segment: number, bytes: record.bytes.to_vec() };
                reading.events.insert(record.seq, event);
            }
        }
    }
    Ok(told)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mutated_records_are_told_or_refused() {
        format::tests::mutate_records(|number, bytes| {
            let mut streams = BTreeMap::new();
            let extent = Extent::new(Path::new("journal"), &[number], SEGMENT_MAX, (0, 0)).unwrap();
            let told = take(&mut streams, number, bytes, Path::new("journal"), &extent).is_ok();
            streams.into_values().for_each(|reading| drop(finish(reading)));
            told
        });
    }
}
