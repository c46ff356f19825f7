//! Copies the collected files of one executor's tasks to a [`Target`]. It blocks on the target's disk.

use std::{collections::VecDeque, io, ops::Range};

use futures_util::{StreamExt, stream};

use super::{Entry, MAX_INLINE_BYTES, Omissions, Part, RANGE_BYTES, Target, decode_range};

/// The most that an agent returns for one request.
const BLOCK_BYTES: u64 = 64 << 10;
const CACHED_BLOCKS: usize = 8;
/// Requests in flight for a large file.
const READ_AHEAD: usize = 8;
/// Enough for the longest path in JSON.
const MAX_LINE_BYTES: usize = 32 << 10;

/// Reads from one executor's sandbox.
pub trait Source {
    /// Returns `length` bytes, or fewer at the end of the file.
    fn read(&self, part: Part, offset: u64, length: u64) -> impl Future<Output = Result<Vec<u8>, String>>;
}

/// Why a task's files were not copied.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    /// The sandbox cannot be read.
    #[error("{0}")]
    Source(String),
    /// Something else has written to a file, or the executor could not.
    #[error("{0} is damaged or incomplete")]
    Damaged(String),
    /// A file cannot be written.
    #[error("cannot write {0:?}: {1}")]
    Target(String, io::Error),
}

fn damaged(part: Part) -> DownloadError {
    DownloadError::Damaged(part.path())
}

struct Block {
    part: Part,
    start: u64,
    bytes: Vec<u8>,
}

/// It caches what it reads, so it serves only tasks that had ended when it was created.
pub struct Download<S> {
    source: S,
    /// The most recently used block is the first.
    blocks: VecDeque<Block>,
}

impl<S: Source> Download<S> {
    /// Reads nothing yet.
    pub fn new(source: S) -> Download<S> {
        Download { source, blocks: VecDeque::new() }
    }

    /// Copies the files of one task.
    pub async fn copy(&mut self, position: u32, index: u64, target: &mut Target) -> Result<(), DownloadError> {
        let mut bundle = self.range_of(position).await?;
        while !bundle.is_empty() {
            let line = self.read_line(bundle.start).await?;
            bundle.start += line.len() as u64;
            let entry: Entry = serde_json::from_slice(&line).map_err(|_| damaged(Part::Bundles))?;
            match entry.file {
                Some(number) => self.copy_large(&entry, number, index, target).await?,
                None if entry.size > MAX_INLINE_BYTES => return Err(damaged(Part::Bundles)),
                None => {
                    let contents = self.read(Part::Bundles, bundle.start..bundle.start + entry.size).await?;
                    bundle.start += entry.size;
                    target.write(&entry, index, &contents).map_err(|error| DownloadError::Target(entry.path, error))?;
                }
            }
        }
        Ok(())
    }

    /// For a source whose index is [`OMISSIONS_INDEX`](super::OMISSIONS_INDEX).
    pub async fn omissions(&mut self, position: u32) -> Result<Omissions, DownloadError> {
        let range = self.range_of(position).await?;
        if range.is_empty() {
            return Ok(Omissions::default());
        }
        serde_json::from_slice(&self.read_line(range.start).await?).map_err(|_| damaged(Part::Bundles))
    }

    async fn range_of(&mut self, position: u32) -> Result<Range<u64>, DownloadError> {
        let start = u64::from(position) * RANGE_BYTES;
        let range = self.read(Part::Index, start..start + RANGE_BYTES).await?;
        Ok(decode_range(range.try_into().map_err(|_| damaged(Part::Index))?))
    }

    /// Copies one file that is a whole part.
    pub async fn copy_large(
        &self,
        entry: &Entry,
        number: u64,
        index: u64,
        target: &mut Target,
    ) -> Result<(), DownloadError> {
        let part = Part::File(number);
        let unwritable = |error| DownloadError::Target(entry.path.clone(), error);
        let Some(mut partial) = target.resume(entry, index).map_err(unwritable)? else { return Ok(()) };
        let read = async |offset: u64| {
            let length = BLOCK_BYTES.min(entry.size - offset);
            let bytes = self.source.read(part, offset, length).await.map_err(DownloadError::Source)?;
            if bytes.len() as u64 == length { Ok(bytes) } else { Err(damaged(part)) }
        };
        let offsets = (partial.length()..entry.size).step_by(BLOCK_BYTES as usize);
        let mut blocks = stream::iter(offsets).map(read).buffered(READ_AHEAD);
        while let Some(bytes) = blocks.next().await {
            partial.append(&bytes?).map_err(unwritable)?;
        }
        target.finish(entry, partial).map_err(unwritable)
    }

    /// Includes the line end.
    async fn read_line(&mut self, start: u64) -> Result<Vec<u8>, DownloadError> {
        let mut line = Vec::new();
        while line.len() <= MAX_LINE_BYTES {
            let bytes = self.bytes_at(Part::Bundles, start + line.len() as u64).await?;
            if let Some(end) = bytes.iter().position(|byte| *byte == b'\n') {
                line.extend_from_slice(&bytes[..=end]);
                return Ok(line);
            }
            line.extend_from_slice(bytes);
        }
        Err(damaged(Part::Bundles))
    }

    async fn read(&mut self, part: Part, mut range: Range<u64>) -> Result<Vec<u8>, DownloadError> {
        let mut all = Vec::new();
        while !range.is_empty() {
            let bytes = self.bytes_at(part, range.start).await?;
            let count = bytes.len().min((range.end - range.start) as usize);
            all.extend_from_slice(&bytes[..count]);
            range.start += count as u64;
        }
        Ok(all)
    }

    /// At least one byte, up to the end of its block.
    async fn bytes_at(&mut self, part: Part, offset: u64) -> Result<&[u8], DownloadError> {
        let start = offset - offset % BLOCK_BYTES;
        let cached = self.blocks.iter().position(|block| block.part == part && block.start == start);
        let block = match cached.and_then(|number| self.blocks.remove(number)) {
            Some(block) => block,
            None => {
                let bytes = self.source.read(part, start, BLOCK_BYTES).await.map_err(DownloadError::Source)?;
                Block { part, start, bytes }
            }
        };
        self.blocks.push_front(block);
        self.blocks.truncate(CACHED_BLOCKS);
        match self.blocks[0].bytes.get((offset - start) as usize..) {
            None | Some([]) => Err(damaged(part)),
            Some(bytes) => Ok(bytes),
        }
    }
}
