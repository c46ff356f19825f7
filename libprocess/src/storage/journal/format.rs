//! Encoding of segments, batches and records, without I/O. `docs/journal.md` specifies the format.
//!
//! A batch's checksum covers its records, its position and the synced offset. That offset distinguishes a torn tail from
//! corruption.

use std::fmt;

/// The first bytes of every segment.
pub(super) const MAGIC: [u8; 8] = *b"LPJOURNL";

/// The format version. Readers reject other versions.
pub(super) const FORMAT: u32 = 1;

/// Magic, format, checksum, number of the segment.
pub(super) const SEGMENT_HEADER: usize = 24;

/// The first bytes of every batch, used to resynchronise after corruption.
const BATCH_MAGIC: [u8; 4] = *b"LPB\x01";

/// Magic, length, synced offset, checksum.
pub(super) const BATCH_HEADER: usize = 20;

/// Kind, stream, sequence number, version, length.
const RECORD_HEADER: usize = 19;

/// Limits on stream ids and sequence numbers, which start at 1. No real journal reaches them; they keep the counters from
/// overflowing.
const STREAM_MAX: u32 = u32::MAX / 2;
const SEQ_MAX: u64 = u64::MAX / 2;

/// Size limit for a batch's records. A compacted history may exceed it, in a batch of its own.
pub(super) const BATCH_MAX: usize = 128 << 20;

/// Size limit for a compacted history. A batch must stay below 4 GiB, including the rest of a segment that is moved with it.
pub(super) const BASE_MAX: usize = 2 << 30;

/// The type of a record.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// The stream's name and that of its events; once per segment, before the stream's first record there.
    Named = 1,
    /// An event.
    Event = 2,
    /// Everything with a smaller number is superseded by what follows in this batch.
    Base = 3,
    /// An event moved from an older segment. It keeps its sequence number.
    Moved = 4,
}

impl Kind {
    fn read(byte: u8) -> Option<Kind> {
        [Kind::Named, Kind::Event, Kind::Base, Kind::Moved].into_iter().find(|kind| *kind as u8 == byte)
    }
}

/// One record of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Record<'a> {
    pub(super) kind: Kind,
    pub(super) stream: u32,
    pub(super) seq: u64,
    /// The version of the event type.
    pub(super) version: u16,
    pub(super) bytes: &'a [u8],
}

impl<'a> Record<'a> {
    /// Parses a name record into the actor's name, which may contain NUL bytes, and its event type name.
    pub(super) fn names(&self) -> Option<(&'a str, &'a str)> {
        std::str::from_utf8(self.bytes).ok()?.rsplit_once('\0')
    }

    /// Encoded size in bytes.
    pub(super) fn size(&self) -> u64 {
        (RECORD_HEADER + self.bytes.len()) as u64
    }

    /// Appends the encoded record to `out`.
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(self.kind as u8);
        out.extend_from_slice(&self.stream.to_le_bytes());
        out.extend_from_slice(&self.seq.to_le_bytes());
        out.extend_from_slice(&self.version.to_le_bytes());
        // A batch has less than 4 GiB, so this fits.
        out.extend_from_slice(&(self.bytes.len() as u32).to_le_bytes());
        out.extend_from_slice(self.bytes);
    }
}

/// The header of a segment.
pub(super) fn segment_header(number: u64) -> [u8; SEGMENT_HEADER] {
    let mut out = [0; SEGMENT_HEADER];
    out[..8].copy_from_slice(&MAGIC);
    out[8..12].copy_from_slice(&FORMAT.to_le_bytes());
    out[16..24].copy_from_slice(&number.to_le_bytes());
    let sum = crc32fast::hash(&[&out[..12], &out[16..]].concat());
    out[12..16].copy_from_slice(&sum.to_le_bytes());
    out
}

/// Encodes `records` as a batch at `offset` of a segment that is synced up to `synced`.
pub(super) fn batch(segment: u64, offset: u64, synced: u64, records: &[u8], out: &mut Vec<u8>) {
    let length = (records.len() as u32).to_le_bytes();
    out.extend_from_slice(&BATCH_MAGIC);
    out.extend_from_slice(&length);
    out.extend_from_slice(&synced.to_le_bytes());
    out.extend_from_slice(&checksum(segment, offset, length, synced, records).to_le_bytes());
    out.extend_from_slice(records);
}

fn checksum(segment: u64, offset: u64, length: [u8; 4], synced: u64, records: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&segment.to_le_bytes());
    hasher.update(&offset.to_le_bytes());
    hasher.update(&length);
    hasher.update(&synced.to_le_bytes());
    hasher.update(records);
    hasher.finalize()
}

fn word<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at.checked_add(N)?)?.try_into().ok()
}

/// A batch that was read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Batch<'a> {
    pub(super) offset: u64,
    /// The offset up to which the segment was synced when this batch was written.
    pub(super) synced: u64,
    pub(super) records: &'a [u8],
}

impl<'a> Batch<'a> {
    /// Reads the batch at `offset`, if it is complete and valid.
    fn read(segment: u64, bytes: &'a [u8], offset: usize) -> Option<Batch<'a>> {
        let (magic, length) = (word::<4>(bytes, offset)?, word::<4>(bytes, offset + 4)?);
        let (synced, sum) = (u64::from_le_bytes(word(bytes, offset + 8)?), u32::from_le_bytes(word(bytes, offset + 16)?));
        let begin = offset + BATCH_HEADER;
        let records = bytes.get(begin..begin.checked_add(u32::from_le_bytes(length) as usize)?)?;
        let whole = magic == BATCH_MAGIC && sum == checksum(segment, offset as u64, length, synced, records);
        whole.then_some(Batch { offset: offset as u64, synced, records })
    }

    /// Where the next batch begins.
    pub(super) fn end(&self) -> u64 {
        self.offset + (BATCH_HEADER + self.records.len()) as u64
    }

    /// The records in order. A crash cannot cause an error here, since the checksum has matched.
    pub(super) fn records(&self) -> impl Iterator<Item = Result<Record<'a>, Malformed>> + use<'a> {
        let mut rest = self.records;
        let place = self.offset;
        std::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }
            let read = read_record(&mut rest).ok_or(Malformed { batch: place });
            if read.is_err() {
                rest = &[];
            }
            Some(read)
        })
    }
}

/// An invalid record in a batch with a valid checksum. The writer was buggy or newer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Malformed {
    pub(super) batch: u64,
}

fn read_record<'a>(rest: &mut &'a [u8]) -> Option<Record<'a>> {
    let kind = Kind::read(*rest.first()?)?;
    let stream = u32::from_le_bytes(word(rest, 1)?);
    let seq = u64::from_le_bytes(word(rest, 5)?);
    if stream > STREAM_MAX || seq > SEQ_MAX {
        return None;
    }
    let version = u16::from_le_bytes(word(rest, 13)?);
    let length = u32::from_le_bytes(word(rest, 15)?) as usize;
    let bytes = rest.get(RECORD_HEADER..RECORD_HEADER.checked_add(length)?)?;
    *rest = &rest[RECORD_HEADER + length..];
    Some(Record { kind, stream, seq, version, bytes })
}

/// A parsed segment.
#[derive(Debug)]
pub(super) struct Segment<'a> {
    /// The leading complete batches.
    pub(super) batches: Vec<Batch<'a>>,
    /// The end offset of `batches`.
    pub(super) end: u64,
    pub(super) rest: Rest,
}

/// The data after the last complete batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Rest {
    /// Nothing, or preallocated zeros.
    Clean,
    /// A torn write. It was never acknowledged, so it can be truncated.
    Tail,
    /// Corruption before this offset, up to which the segment was synced.
    Damaged(u64),
}

/// Why a file is not a valid segment.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum NotASegment {
    /// No header and no complete batch: a crash interrupted its creation.
    Torn,
    /// The header is corrupt, or not a journal's.
    Foreign,
    /// An unsupported format version.
    Format(u32),
    /// The segment number in the header differs from the file name.
    Number(u64),
}

impl fmt::Display for NotASegment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NotASegment::Torn => f.write_str("its header is cut short"),
            NotASegment::Foreign => f.write_str("its first bytes are not those of a journal, or are damaged"),
            NotASegment::Format(format) => {
                write!(
                    f,
                    "it has format {format}, and this program knows only format {FORMAT}: use the program that wrote it"
                )
            }
            NotASegment::Number(number) => write!(f, "its header says segment {number}: it was renamed or copied"),
        }
    }
}

/// Reads a segment.
pub(super) fn segment(number: u64, bytes: &[u8]) -> Result<Segment<'_>, NotASegment> {
    header(number, bytes)?;
    Ok(batches_from(number, bytes, SEGMENT_HEADER))
}

pub(super) fn batches_from(number: u64, bytes: &[u8], mut at: usize) -> Segment<'_> {
    let mut batches = Vec::new();
    while let Some(batch) = Batch::read(number, bytes, at) {
        at = batch.end() as usize;
        batches.push(batch);
    }
    let end = at as u64;
    if bytes[at..].iter().all(|byte| *byte == 0) {
        return Segment { batches, end, rest: Rest::Clean };
    }
    let behind = behind_damage(number, bytes, at);
    let synced = batches.iter().map(|batch| batch.synced).chain(behind).max().unwrap_or(0);
    let rest = if end < synced { Rest::Damaged(synced) } else { Rest::Tail };
    Segment { batches, end, rest }
}

fn header(number: u64, bytes: &[u8]) -> Result<(), NotASegment> {
    let Some(found) = word::<SEGMENT_HEADER>(bytes, 0) else { return Err(NotASegment::Torn) };
    if found == segment_header(number) {
        return Ok(());
    }
    // After a crash, some file systems keep a new file's length but lose its first bytes.
    if found == [0; SEGMENT_HEADER] && behind_damage(number, bytes, 0).next().is_none() {
        return Err(NotASegment::Torn);
    }
    let format = u32::from_le_bytes([found[8], found[9], found[10], found[11]]);
    let said = u64::from_le_bytes(word(&found, 16).unwrap_or_default());
    if found[..8] == MAGIC && format != FORMAT {
        return Err(NotASegment::Format(format));
    }
    if found == segment_header(said) {
        return Err(NotASegment::Number(said));
    }
    Err(NotASegment::Foreign)
}

/// The synced offsets of the valid batches after a corrupt position.
fn behind_damage(number: u64, bytes: &[u8], from: usize) -> impl Iterator<Item = u64> {
    let starts = (from + 1..bytes.len()).filter(|at| bytes[*at] == BATCH_MAGIC[0]);
    starts.filter_map(move |at| Batch::read(number, bytes, at)).map(|batch| batch.synced)
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::mutations;
    use proptest::prelude::*;

    /// Records of two batches: a name record with two events, and a new base.
    const RECORDS: &str = include_str!("records.txt");

    /// Calls `reads` with segments that have valid checksums and mutated records.
    pub(in crate::storage::journal) fn mutate_records(reads: impl Fn(u64, &[u8]) -> bool) {
        mutations::mutate(&mutations::from_hex(RECORDS), |records| {
            let mut bytes = segment_header(7).to_vec();
            batch(7, SEGMENT_HEADER as u64, 0, records, &mut bytes);
            reads(7, &bytes)
        });
    }

    #[test]
    fn mutated_segments_hold_a_beginning_of_what_was_written() {
        let mut written = segment_header(7).to_vec();
        for records in mutations::from_hex(RECORDS) {
            let offset = written.len() as u64;
            batch(7, offset, offset, &records, &mut written);
        }
        let all = events(&segment(7, &written).unwrap());
        mutations::mutate(&[&written], |bytes| {
            let Ok(read) = segment(7, bytes) else { return false };
            assert!(all.starts_with(&events(&read)));
            true
        });
    }

    fn written(batches: &[Vec<Vec<u8>>], synced_each: bool) -> Vec<u8> {
        let mut bytes = segment_header(7).to_vec();
        let mut seq = 0;
        for events in batches {
            let mut records = Vec::new();
            for event in events {
                seq += 1;
                Record { kind: Kind::Event, stream: 1, seq, version: 1, bytes: event }.write(&mut records);
            }
            let offset = bytes.len() as u64;
            batch(7, offset, if synced_each { offset } else { 0 }, &records, &mut bytes);
        }
        bytes
    }

    fn events(segment: &Segment<'_>) -> Vec<Vec<u8>> {
        let records = segment.batches.iter().flat_map(|batch| batch.records());
        records.map(|record| record.unwrap().bytes.to_vec()).collect()
    }

    proptest! {
        #[test]
        fn what_is_written_is_read(batches in prop::collection::vec(prop::collection::vec(any::<Vec<u8>>(), 1..4), 0..5)) {
            let bytes = written(&batches, true);
            let read = segment(7, &bytes).unwrap();
            prop_assert_eq!(read.rest, Rest::Clean);
            prop_assert_eq!(events(&read), batches.concat());
        }

        #[test]
        fn a_cut_at_any_place_leaves_whole_batches_and_a_tail(
            batches in prop::collection::vec(prop::collection::vec(any::<Vec<u8>>(), 1..4), 1..5),
            cut in any::<prop::sample::Index>(),
        ) {
            let bytes = written(&batches, true);
            let cut = SEGMENT_HEADER + cut.index(bytes.len() - SEGMENT_HEADER);
            let read = segment(7, &bytes[..cut]).unwrap();
            let events = events(&read);
            prop_assert!(batches.concat().starts_with(&events));
            prop_assert!(matches!(read.rest, Rest::Clean | Rest::Tail));
        }

        /// After any corruption, a reader gets a prefix of the written data or an error.
        #[test]
        fn changed_bytes_are_noticed(
            batches in prop::collection::vec(prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 1..4), 1..6),
            place in any::<prop::sample::Index>(),
            flip in 1u8..,
        ) {
            let mut bytes = written(&batches, true);
            let place = place.index(bytes.len());
            bytes[place] ^= flip;
            let Ok(read) = segment(7, &bytes) else { return Ok(()) };
            let got = events(&read);
            prop_assert!(batches.concat().starts_with(&got));
            prop_assert!(got.len() < batches.concat().len(), "the change went unnoticed");
            // All but the last batch were synced before the last was written.
            let last = read.batches.len() + 1 == batches.len();
            prop_assert_eq!(matches!(read.rest, Rest::Tail), last, "{:?}", read.rest);
        }

        #[test]
        fn no_bytes_panic(bytes: Vec<u8>, behind: Vec<u8>) {
            let _ = segment(7, &bytes);
            let mut known = written(&[vec![vec![1]]], true);
            known.extend(behind);
            let _ = segment(7, &known);
        }
    }

    #[test]
    fn a_segment_of_another_kind_number_or_format_is_named() {
        let bytes = written(&[vec![vec![1]]], true);
        assert_eq!(segment(8, &bytes).unwrap_err(), NotASegment::Number(7));
        assert_eq!(segment(7, b"not a journal, but some text").unwrap_err(), NotASegment::Foreign);
        assert_eq!(segment(7, &bytes[..10]).unwrap_err(), NotASegment::Torn);
        let mut newer = bytes;
        newer[8] = 9;
        assert_eq!(segment(7, &newer).unwrap_err(), NotASegment::Format(9));
    }

    #[test]
    fn these_are_the_bytes_of_the_format() {
        let mut records = Vec::new();
        Record { kind: Kind::Event, stream: 0x0102, seq: 3, version: 4, bytes: b"hi" }.write(&mut records);
        assert_eq!(records, [2, 2, 1, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 4, 0, 2, 0, 0, 0, b'h', b'i']);
        let mut bytes = segment_header(7).to_vec();
        batch(7, 24, 24, &records, &mut bytes);
        assert_eq!(&bytes[..12], b"LPJOURNL\x01\0\0\0");
        assert_eq!(&bytes[16..24], [7, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(&bytes[24..32], b"LPB\x01\x15\0\0\0");
        assert_eq!(&bytes[32..40], [24, 0, 0, 0, 0, 0, 0, 0]);
        assert_eq!(bytes.len(), 24 + BATCH_HEADER + 21);
    }
}
