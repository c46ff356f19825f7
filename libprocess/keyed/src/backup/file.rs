//! The backup of one partition. It starts with its format (u32).
//!
//! In format 2, records follow, each after its length and its CRC-32 (both u32). Format 1 is one [`WholeFile`].

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::{
    codec,
    os::files::{Appender, Disk},
    prelude::*,
};
use libprocess_raft::table::Rows;
use serde_bytes::ByteBuf;

use super::{holders::Holders, outboxes::Arrived};
use crate::{
    errors::Damage,
    {formats::Formats, state::v1},
};

const WHOLE_FORMAT: u32 = 1;
const FORMAT: u32 = 2;
const FORMAT_BYTES: usize = 4;
const RECORD_HEADER_BYTES: usize = 8;
/// A batch of rows ends with one of at most 4 MiB.
pub(super) const MAX_RECORD_BYTES: usize = 16 << 20;

/// Why a file cannot be restored.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FileError {
    #[error("it is damaged; use another backup")]
    Damaged,
    #[error("it is damaged ({0}); use another backup")]
    InvalidRow(Damage),
    #[error("it is damaged, or belongs to another partition; use another backup")]
    OutOfOrder,
    #[error("it ends early; use a complete backup")]
    Truncated,
    #[error("{0}; use a complete backup")]
    Unreadable(#[from] io::Error),
    #[error("it is not a backup of format {WHOLE_FORMAT} or {FORMAT}; use the release that wrote it")]
    OtherFormat,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Record {
    Start {
        partition: u32,
        partitions: u32,
    },
    /// Changes, which apply in their order.
    Rows(Rows),
    End(Formats),
    /// It comes before the end.
    Arrived(Arrived),
}

impl Wire for Record {
    const NAME: &'static str = "libprocess.keyed.backup";
    const VERSION: u16 = FORMAT as u16;
}

#[derive(Deserialize)]
struct WholeFile {
    _format: u32,
    partition: u32,
    partitions: u32,
    checksum: u32,
    snapshot: ByteBuf,
}

#[derive(Clone)]
pub(super) struct Writer(Arc<dyn Appender>);

impl Writer {
    /// Replaces any earlier file.
    pub(super) async fn create(disk: &dyn Disk, path: &Path, partition: u32, partitions: u32) -> io::Result<Writer> {
        disk.remove(path).await?;
        let writer = Writer(disk.open_append(path, 0).await?);
        writer.0.append(FORMAT.to_le_bytes().to_vec()).await?;
        writer.write(&Record::Start { partition, partitions }).await?;
        Ok(writer)
    }

    /// It syncs each record, because unwritten pages count against the memory limit, and cannot be reclaimed.
    pub(super) async fn write(&self, record: &Record) -> io::Result<()> {
        let mut bytes = vec![0; RECORD_HEADER_BYTES];
        codec::encode_into(record, &mut bytes).map_err(io::Error::other)?;
        let (header, payload) = bytes.split_at_mut(RECORD_HEADER_BYTES);
        header[..4].copy_from_slice(&(payload.len() as u32).to_le_bytes());
        header[4..].copy_from_slice(&crc32fast::hash(payload).to_le_bytes());
        self.0.commit(bytes).await.map(drop)
    }
}

pub(crate) enum Location {
    Local(Arc<dyn Disk>, PathBuf),
    /// The file with this number, on another instance.
    Remote(Arc<Holders>, u32),
}

impl Location {
    async fn read_at(&self, offset: u64, length: usize) -> io::Result<Vec<u8>> {
        match self {
            Location::Local(disk, path) => disk.read_at(path, offset, length).await,
            Location::Remote(holders, number) => holders.read_at(*number, offset, length).await,
        }
    }

    async fn format(&self) -> io::Result<Option<u32>> {
        Ok(self.read_at(0, FORMAT_BYTES).await?.try_into().ok().map(u32::from_le_bytes))
    }
}

pub(crate) struct Reader {
    location: Location,
    offset: u64,
    /// The rest of a file of format 1, last first.
    converted: Vec<Record>,
}

/// False also if the file cannot be read.
pub(super) async fn has_format_1(location: &Location) -> bool {
    location.format().await.is_ok_and(|format| format == Some(WHOLE_FORMAT))
}

impl Reader {
    /// Of the next record. A file of format 1 has no positions, and no stored messages that would need them.
    pub(super) fn position(&self) -> u64 {
        self.offset
    }

    pub(super) fn seek(&mut self, position: u64) {
        self.offset = position;
    }

    /// Reads [`Record::Start`], and also returns the backup's number of partitions.
    pub(crate) async fn open(location: Location, expected: u32) -> Result<(Reader, u32), FileError> {
        let converted = match (location.format().await?, &location) {
            (Some(WHOLE_FORMAT), Location::Local(disk, path)) => convert(&disk.read(path).await?)?,
            (Some(FORMAT), _) => Vec::new(),
            _ => return Err(FileError::OtherFormat),
        };
        let mut reader = Reader { location, offset: FORMAT_BYTES as u64, converted };
        match reader.next().await? {
            Record::Start { partition, partitions } if partition == expected => Ok((reader, partitions)),
            _ => Err(FileError::OutOfOrder),
        }
    }

    /// Do not call it after [`Record::End`].
    pub(crate) async fn next(&mut self) -> Result<Record, FileError> {
        if let Some(record) = self.converted.pop() {
            return Ok(record);
        }
        let header = self.read(RECORD_HEADER_BYTES).await?;
        let (length, checksum): (u32, u32) = codec::decode(&header).map_err(|_| FileError::Damaged)?;
        if length as usize > MAX_RECORD_BYTES {
            return Err(FileError::Damaged);
        }
        let payload = self.read(length as usize).await?;
        if crc32fast::hash(&payload) != checksum {
            return Err(FileError::Damaged);
        }
        codec::decode(&payload).map_err(|_| FileError::Damaged)
    }

    async fn read(&mut self, length: usize) -> Result<Vec<u8>, FileError> {
        let bytes = self.location.read_at(self.offset, length).await?;
        self.offset += length as u64;
        if bytes.len() == length { Ok(bytes) } else { Err(FileError::Truncated) }
    }
}

fn convert(bytes: &[u8]) -> Result<Vec<Record>, FileError> {
    let WholeFile { partition, partitions, checksum, snapshot, .. } =
        codec::decode(bytes).map_err(|_| FileError::Damaged)?;
    if checksum != crc32fast::hash(&snapshot) {
        return Err(FileError::Damaged);
    }
    let (summary, rows) = v1::State::decode(&snapshot).map_err(FileError::InvalidRow)?;
    Ok(vec![Record::End(summary.formats), Record::Rows(rows), Record::Start { partition, partitions }])
}
