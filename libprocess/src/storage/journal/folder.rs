//! Scans a journal's directory at start.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess_wire::{Name, WireType};

use super::{
    LOCK, Place,
    format::{self, Kind, NotASegment, Record, Rest},
    watermark::{self, Position},
};
use crate::{
    Node,
    runtime::{advice::Tool, os::files::Disk},
};

/// Memory limit for events held for recovery. It applies separately to the startup cache and to each reread.
pub(super) const HELD_MAX: u64 = 64 << 20;

/// Timeout and polling interval for the directory lock. A node that has just stopped in this process holds the lock until
/// its last disk call returns.
const LAST_CALL_MAX: Duration = Duration::from_secs(5);
const LOOK_EVERY: Duration = Duration::from_millis(10);

/// An error from opening or using a journal.
#[derive(Clone, Debug, thiserror::Error)]
pub enum JournalError {
    /// An I/O error.
    #[error("{0}")]
    Disk(Arc<io::Error>),
    /// A file is corrupt or not a journal segment: its path and the problem.
    #[error("{0} cannot be used: {1}; restore the directory from a backup, or move it away to start without history")]
    Damaged(PathBuf, String),
    /// Another node has locked this directory.
    #[error("another node writes the journal in {0}: stop that node, or use another directory")]
    InUse(PathBuf),
    /// The stream holds events of another type: its name, the type found, the type wanted.
    #[error(
        "the journal's history of {0} is of type {1}, and not {2}: rename the actor, or delete its \
                 history with the program that wrote it"
    )]
    OtherEvents(Name, String, &'static str),
    /// An event cannot be written or read.
    #[error("cannot encode or decode an event of {0}: {1}")]
    Event(Name, String),
    /// The node has no journal.
    #[error("this node has no journal: {}", Tool::Journal)]
    None,
    /// The journal has stopped.
    #[error("the journal of this node has ended")]
    Ended,
    /// The actor called `persist` before `recover`.
    #[error("{0} called persist before recovery or after forget: call ctx.recover first in start")]
    NotRecovered(Name),
}

impl From<io::Error> for JournalError {
    fn from(error: io::Error) -> Self {
        JournalError::Disk(Arc::new(error))
    }
}

/// A stored event: its sequence number, type version and bytes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Stored {
    pub(crate) seq: u64,
    pub(crate) version: u16,
    pub(crate) bytes: Vec<u8>,
}

impl Stored {
    pub(super) fn of(record: &Record<'_>) -> Stored {
        Stored { seq: record.seq, version: record.version, bytes: record.bytes.to_vec() }
    }

    /// Memory use in bytes.
    fn held(&self) -> u64 {
        (size_of::<Stored>() + self.bytes.len()) as u64
    }
}

/// The history of one actor.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) name: Name,
    /// Name of the type of its events.
    pub(super) events: String,
    /// The event type of the actor that has opened the stream, until its first event has put the layout into the journal.
    pub(super) unrecorded: Option<&'static WireType>,
    pub(super) next: u64,
    /// Events with smaller numbers are superseded.
    pub(super) base: u64,
    /// Live bytes by segment.
    pub(super) live: BTreeMap<u64, u64>,
    /// The last segment that has this stream's name record.
    pub(super) named_in: u64,
    /// Bytes of events since the base.
    pub(super) grown: u64,
    /// Size of the base, or half the history's size if compaction was requested since and did not happen.
    pub(super) base_size: u64,
    /// The events cached from startup until the actor recovers. `None` if they must be reread.
    pub(super) warm: Option<Vec<Stored>>,
}

impl Stream {
    pub(super) fn new(name: Name, events: String) -> Self {
        Stream {
            name,
            events,
            unrecorded: None,
            next: 1,
            base: 0,
            live: BTreeMap::new(),
            named_in: 0,
            grown: 0,
            base_size: 0,
            warm: Some(Vec::new()),
        }
    }

    /// Accounts for a record in `segment`. Returns true for a live event.
    pub(super) fn note(&mut self, kind: Kind, seq: u64, size: u64, segment: u64) -> bool {
        match kind {
            Kind::Base => {
                self.base = self.base.max(seq);
                self.next = self.next.max(seq);
                self.live.clear();
                (self.grown, self.base_size) = (0, 0);
                false
            }
            Kind::Event | Kind::Moved if seq >= self.base => {
                self.next = self.next.max(seq + 1);
                self.grown += if kind == Kind::Event { size } else { 0 };
                *self.live.entry(segment).or_default() += size;
                true
            }
            Kind::Named | Kind::Event | Kind::Moved => false,
        }
    }

    /// Whether to request compaction: the history has grown by more than `least` and more than four times its last compacted
    /// size. An actor that declines is asked again when its history has doubled.
    pub(super) fn is_long(&mut self, least: u64) -> bool {
        let is_long = self.grown > least.max(4 * self.base_size);
        if is_long {
            self.base_size = self.grown / 2;
        }
        is_long
    }

    /// Total live bytes.
    pub(super) fn needed(&self) -> u64 {
        self.live.values().sum()
    }

    /// Caches a record for recovery after `note`, while the cache is within its limit.
    fn keep(&mut self, record: &Record<'_>, is_needed: bool, held: &mut u64) {
        if record.kind == Kind::Base {
            // A base supersedes the cached events, and the whole history follows it.
            *held -= size(self.warm.replace(Vec::new()));
        } else if is_needed && let Some(warm) = &mut self.warm {
            let stored = Stored::of(record);
            *held += stored.held();
            warm.push(stored);
            if *held > HELD_MAX {
                *held -= size(self.warm.take());
            }
        }
    }
}

/// Memory use of a cached history, in bytes.
fn size(warm: Option<Vec<Stored>>) -> u64 {
    warm.iter().flatten().map(Stored::held).sum()
}

/// The result of scanning the directory.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) streams: BTreeMap<u32, Stream>,
    /// Length of each segment.
    pub(super) segments: BTreeMap<u64, u64>,
}

/// The file of a segment.
pub(super) fn path(folder: &Path, segment: u64) -> PathBuf {
    folder.join(format!("journal-{segment:016x}.log"))
}

/// Parses the segment number in a file name. `u64::MAX` is rejected because it has no successor.
pub(super) fn number(name: &str) -> Option<u64> {
    let number = u64::from_str_radix(name.strip_prefix("journal-")?.strip_suffix(".log")?, 16).ok()?;
    (number < u64::MAX).then_some(number)
}

/// The numbers of the segments in a folder.
pub(super) async fn segments(disk: &dyn Disk, folder: &Path) -> Result<Vec<u64>, JournalError> {
    let entries = disk.list(folder).await?;
    let mut numbers: Vec<u64> = entries.iter().filter(|entry| !entry.is_dir).filter_map(|e| number(&e.name)).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Locks the directory, and returns a disk handle that holds the lock. Two writers would overwrite each other's acknowledged
/// events.
pub(super) async fn keep_alone(node: &Node, folder: &Path) -> Result<Arc<dyn Disk>, JournalError> {
    let (disk, lock, until) = (node.disk(), folder.join(LOCK), node.clock().now() + LAST_CALL_MAX);
    loop {
        if let Some(alone) = disk.keep_alone(&lock).await? {
            return Ok(alone);
        }
        if node.clock().now() >= until {
            return Err(JournalError::InUse(folder.to_owned()));
        }
        node.sleep(LOOK_EVERY).await;
    }
}

/// How far each segment must reach. One that was cut between two batches is valid by itself.
pub(super) struct Extent {
    pub(super) last: Option<u64>,
    segment_max: u64,
    watermark: Position,
}

impl Extent {
    /// Fails if a segment is missing from the sorted `numbers`.
    pub(super) fn new(
        folder: &Path,
        numbers: &[u64],
        segment_max: u64,
        watermark: Position,
    ) -> Result<Extent, JournalError> {
        if numbers.is_empty() {
            watermark::check((0, 0), watermark).map_err(|why| damaged(folder, why.to_string()))?;
        }
        // Only the oldest segment is ever deleted.
        if let Some(pair) = numbers.windows(2).find(|pair| pair[1] != pair[0] + 1) {
            return Err(damaged(&path(folder, pair[0] + 1), "it is missing"));
        }
        Ok(Extent { last: numbers.last().copied(), segment_max, watermark })
    }

    pub(super) fn check(&self, segment: u64, end: u64) -> Result<(), watermark::Truncated> {
        if Some(segment) == self.last {
            watermark::check((segment, end), self.watermark)
        } else if end < self.segment_max {
            Err(watermark::Truncated::EarlierSegment { end })
        } else {
            Ok(())
        }
    }
}

/// Scans the directory, and truncates any torn tail after the last complete batch.
pub(super) async fn recover(disk: &dyn Disk, place: &Place, watermark: Position) -> Result<Found, JournalError> {
    let folder = &place.folder;
    disk.create_dir_all(folder).await?;
    let mut found = Found::default();
    let numbers = segments(disk, folder).await?;
    let last = numbers.last().copied();
    let extent = Extent::new(folder, &numbers, place.segment_max, watermark)?;
    let mut held = 0;
    for number in numbers {
        let path = path(folder, number);
        let mut bytes = disk.read(&path).await?;
        let (end, torn) = take(&mut found, number, &bytes, &path, &mut held)?;
        if torn && Some(number) != last {
            return Err(damaged(&path, format!("segment {number} ends in a torn batch, yet others follow it")));
        }
        extent.check(number, end).map_err(|why| damaged(&path, why.to_string()))?;
        if torn {
            tracing::warn!(file = %path.display(), cut = bytes.len() as u64 - end, "discarded a batch torn by a crash");
        }
        // Truncate preallocated space or a torn tail, so that appends follow the last complete batch. The rest may be only
        // in the page cache if the process died before its sync or the sync failed, and no later sync flushes pages whose
        // sync failed. So rewrite and sync the segment before trusting it.
        if Some(number) == last {
            bytes.truncate(end as usize);
            disk.write_again(&path, bytes).await?;
        }
        found.segments.insert(number, end);
    }
    found.streams.values_mut().filter_map(|stream| stream.warm.as_mut()).for_each(order);
    Ok(found)
}

/// Sorts and deduplicates events. A crash during a move can leave an event in two segments.
pub(super) fn order(events: &mut Vec<Stored>) {
    events.sort_by_key(|stored| stored.seq);
    events.dedup_by_key(|stored| stored.seq);
}

pub(super) fn damaged(path: &Path, why: impl Into<String>) -> JournalError {
    JournalError::Damaged(path.to_owned(), why.into())
}

/// Scans one segment. Returns the end of its last complete batch, and whether a torn one follows.
fn take(found: &mut Found, number: u64, bytes: &[u8], path: &Path, held: &mut u64) -> Result<(u64, bool), JournalError> {
    let segment = match format::segment(number, bytes) {
        Ok(segment) => segment,
        // A crash interrupted the segment's creation, so it holds no batch.
        Err(NotASegment::Torn) => return Ok((0, !bytes.is_empty())),
        Err(why) => return Err(damaged(path, why.to_string())),
    };
    let torn = match segment.rest {
        Rest::Clean => false,
        Rest::Tail => true,
        Rest::Damaged(synced) => {
            let at = segment.end;
            let why = format!("the bytes at offset {at} are damaged, and everything before {synced} was on the disk");
            return Err(damaged(path, why));
        }
    };
    for batch in &segment.batches {
        for record in batch.records() {
            let record = record.map_err(|e| damaged(path, format!("the batch at offset {} holds no records", e.batch)))?;
            if record.kind == Kind::Named {
                let names = record.names();
                let (name, events) = names.ok_or_else(|| damaged(path, format!("stream {} has no name", record.stream)))?;
                let stream = found.streams.entry(record.stream);
                stream.or_insert_with(|| Stream::new(name.into(), events.to_owned())).named_in = number;
                continue;
            }
            let stream = found.streams.get_mut(&record.stream);
            let stream = stream.ok_or_else(|| damaged(path, format!("stream {} is not named", record.stream)))?;
            let is_needed = stream.note(record.kind, record.seq, record.size(), number);
            stream.keep(&record, is_needed, held);
        }
    }
    Ok((segment.end, torn))
}

/// A segment's events that match `is_wanted`. Its first `written` bytes must be intact.
pub(super) fn events<'a>(
    number: u64,
    bytes: &'a [u8],
    written: u64,
    path: &Path,
    is_wanted: impl Fn(&Record<'a>) -> bool,
) -> Result<Vec<Record<'a>>, JournalError> {
    let segment = format::segment(number, bytes).map_err(|why| damaged(path, why.to_string()))?;
    if segment.end < written {
        return Err(damaged(path, format!("the bytes at offset {} are damaged", segment.end)));
    }
    let mut events = Vec::new();
    for record in segment.batches.iter().flat_map(|batch| batch.records()) {
        let record = record.map_err(|e| damaged(path, format!("the batch at offset {} holds no records", e.batch)))?;
        if matches!(record.kind, Kind::Event | Kind::Moved) && is_wanted(&record) {
            events.push(record);
        }
    }
    Ok(events)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_is_known_by_its_name_if_another_can_follow_it() {
        let name = |segment| path(Path::new(""), segment).display().to_string();
        assert_eq!([0, 7, u64::MAX - 1].map(|segment| number(&name(segment))), [Some(0), Some(7), Some(u64::MAX - 1)]);
        assert_eq!([number(&name(u64::MAX)), number("journal-x.log"), number("7.log")], [None; 3]);
    }

    #[test]
    fn mutated_records_are_taken_in_or_refused() {
        format::tests::mutate_records(|number, bytes| {
            let mut found = Found::default();
            let taken = take(&mut found, number, bytes, Path::new("journal"), &mut 0).is_ok();
            found.streams.values_mut().filter_map(|stream| stream.warm.as_mut()).for_each(order);
            taken
        });
    }
}
