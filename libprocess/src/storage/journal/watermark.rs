//! The file `watermark` of a journal or a Raft store: a position up to which the log is known to have been durable.
//!
//! A log whose end was zeroed, cut off or rolled back is valid by itself, so only a record outside it shows the loss. The file
//! is written after the log's sync and is not synced, so no commit waits for it. It may be behind, missing or torn, but it is
//! never ahead.

use std::{
    convert::Infallible,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{
    Node,
    runtime::os::files::{Disk, RandomAccess},
    time::millis,
};

/// A journal's segment and offset, or a Raft log's term and index.
pub type Position = (u64, u64);

/// The last byte is the version.
const MAGIC: &[u8] = b"LPWMARK\x01";
const SIZE: usize = 28;
/// The shortest time between two writes.
const INTERVAL: Duration = millis(100);

fn encode((major, minor): Position) -> Vec<u8> {
    let mut bytes = [MAGIC, &major.to_le_bytes(), &minor.to_le_bytes()].concat();
    bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<Position> {
    let (major, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    let position = (u64::from_le_bytes(*major), u64::from_le_bytes(*rest.first_chunk()?));
    (bytes == encode(position)).then_some(position)
}

pub(super) fn path(directory: &Path) -> PathBuf {
    directory.join("watermark")
}

/// Interprets the result of reading the file.
pub(super) fn parse(read: io::Result<Vec<u8>>) -> io::Result<Position> {
    match read {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Position::default()),
        bytes => Ok(decode(&bytes?).unwrap_or_else(|| {
            tracing::warn!("a log's watermark is torn or damaged, so a loss at the end of that log would not be noticed");
            Position::default()
        })),
    }
}

/// A log ends too early.
#[derive(Debug, thiserror::Error)]
pub enum Truncated {
    #[error("it has lost acknowledged writes: it ends at {end:?}, and the file `watermark` says {watermark:?}")]
    BeforeWatermark { end: Position, watermark: Position },
    #[error("it ends at offset {end}, but it was full when the next one began")]
    EarlierSegment { end: u64 },
}

/// Fails if a log that ends at `end` has lost writes.
pub fn check(end: Position, watermark: Position) -> Result<(), Truncated> {
    if end >= watermark { Ok(()) } else { Err(Truncated::BeforeWatermark { end, watermark }) }
}

pub struct Watermark {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    position: Mutex<Position>,
    advanced: Notify,
    file: tokio::sync::Mutex<Option<Arc<dyn RandomAccess>>>,
}

impl Watermark {
    pub async fn open(disk: Arc<dyn Disk>, directory: &Path) -> io::Result<Watermark> {
        let path = path(directory);
        let position = Mutex::new(parse(disk.read_at(&path, 0, SIZE).await)?);
        Ok(Watermark { disk, path, position, advanced: Notify::new(), file: Default::default() })
    }

    pub fn position(&self) -> Position {
        *self.position.lock()
    }

    /// Notes that the log is durable up to `end`.
    pub fn advance(&self, end: Position) {
        *self.position.lock() = end;
        self.advanced.notify_one();
    }

    /// Must have succeeded before a write that leaves the log ending at `end`, if that can be earlier than before.
    pub async fn allow(&self, end: Position) -> io::Result<()> {
        if end >= *self.position.lock() {
            return Ok(());
        }
        let mut file = self.file.lock().await;
        *file = None;
        self.disk.remove(&self.path).await?;
        *self.position.lock() = Position::default();
        Ok(())
    }

    /// Keeps the file up to date.
    pub async fn run(&self, node: &Node) -> Infallible {
        loop {
            self.advanced.notified().await;
            node.sleep(INTERVAL).await;
            self.save().await;
        }
    }

    /// Errors are ignored: they only leave the file behind, and the log's own writes report a bad disk.
    pub async fn save(&self) {
        let mut file = self.file.lock().await;
        let position = *self.position.lock();
        if file.is_none() && position != Position::default() {
            *file = self.disk.open_random_access(&self.path).await.ok();
        }
        let Some(file) = &*file else { return };
        let target = file.clone();
        let write = move || {
            if target.size()? != SIZE as u64 {
                target.resize(SIZE as u64)?;
            }
            target.write(0, &encode(position))
        };
        let _ = file.run(Box::new(move || drop(write()))).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_version_1_and_ignores_any_damage() {
        let bytes = b"LPWMARK\x01\x02\0\0\0\0\0\0\0\x07\0\0\0\0\0\0\0\xd8\x37\x06\x57";
        assert_eq!(decode(bytes), Some((2, 7)));
        for bit in 0..8 * SIZE {
            let mut damaged = *bytes;
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&damaged), decode(&bytes[..bit / 8])), (None, None));
        }
    }
}
