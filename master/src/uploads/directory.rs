//! The uploads on this master's disk. Each is a file named `SHA256-SIZE-ROLE`, with the role percent-encoded.
//!
//! A file is complete if it has the size and the hash in its name. Nothing else records that, so a crash cannot leave a wrong
//! record. Each file is verified once after the master has started.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use libprocess::Node;
use libprocess::wire::address::{escape, unescape};
use mesos_protocol::roles::Role;
use mesos_protocol::uploads::{CHUNK_BYTES, Content, FileId};
use mesos_protocol::values::Blob;
use parking_lot::Mutex;
use ring::digest::{Context, SHA256};
use tokio::sync::Mutex as AsyncMutex;

/// For a percent-encoded role, so that a file's name has at most 255 bytes.
pub(super) const MAX_ROLE_BYTES: usize = 175;

/// A sync of the Raft log may have to wait for all unsynced data on the disk, so a file is synced in steps of this size.
const SYNC_BYTES: u64 = 16 << 20;

pub(super) struct Directory {
    node: Node,
    path: PathBuf,
    /// The files on the disk, and those for which space is reserved.
    entries: Mutex<BTreeMap<FileId, Arc<Entry>>>,
}

#[derive(Default)]
pub(super) struct Entry {
    /// On the node's clock.
    last_used: Mutex<Duration>,
    is_verified: AtomicBool,
    /// The CRC-32 of each chunk at the last verification, by its offset.
    chunks: Mutex<BTreeMap<u64, u32>>,
    /// Held while the file is written, verified or deleted. It is fair, which keeps a client's chunks in order. It
    /// has the checksums of the chunks that were appended since the last verification, which then need not be read again.
    changing: AsyncMutex<Checksums>,
    /// Held while the file is copied from another master.
    pub(super) copying: AsyncMutex<()>,
}

/// The checksums of a file's first `size` bytes.
struct Checksums {
    /// ring is about twice as fast as sha2 on processors without SHA instructions.
    sha256: Context,
    size: u64,
    /// The CRC-32 of each chunk, by its offset.
    chunks: BTreeMap<u64, u32>,
}

impl Default for Checksums {
    fn default() -> Checksums {
        Checksums { sha256: Context::new(&SHA256), size: 0, chunks: BTreeMap::new() }
    }
}

impl Checksums {
    fn with(mut self, chunk: &[u8]) -> Checksums {
        self.sha256.update(chunk);
        self.chunks.insert(self.size, crc32fast::hash(chunk));
        self.size += chunk.len() as u64;
        self
    }
}

fn file_name(file: &FileId) -> String {
    format!("{}-{}", file.content, escape(file.role.as_str()))
}

fn parse_name(name: &str) -> Option<FileId> {
    let (end_of_size, _) = name.match_indices('-').nth(1)?;
    let role = unescape(&name[end_of_size + 1..]).ok()?;
    Some(FileId { role: Role::new(role).ok()?, content: name[..end_of_size].parse().ok()? })
}

impl Directory {
    pub(super) async fn open(node: Node, path: PathBuf) -> io::Result<Directory> {
        let found = if node.disk().exists(&path).await? { node.disk().list(&path).await? } else { Vec::new() };
        let directory = Directory { node, path, entries: Mutex::default() };
        directory.touch(&Vec::from_iter(found.iter().filter_map(|entry| parse_name(&entry.name))));
        Ok(directory)
    }

    fn path_of(&self, file: &FileId) -> PathBuf {
        self.path.join(file_name(file))
    }

    /// Adds the entry if it is missing.
    pub(super) fn entry(&self, file: &FileId) -> Arc<Entry> {
        let new = || Arc::new(Entry { last_used: Mutex::new(self.node.clock().now()), ..Entry::default() });
        self.entries.lock().entry(file.clone()).or_insert_with(new).clone()
    }

    /// Restarts the retention of files, and reserves space for those that are new.
    pub(super) fn touch<'a>(&self, files: impl IntoIterator<Item = &'a FileId>) {
        for file in files {
            *self.entry(file).last_used.lock() = self.node.clock().now();
        }
    }

    pub(super) fn reserved(&self) -> Vec<FileId> {
        self.entries.lock().keys().cloned().collect()
    }

    pub(super) fn is_reserved(&self, file: &FileId) -> bool {
        self.entries.lock().contains_key(file)
    }

    pub(super) fn is_verified(&self, file: &FileId) -> bool {
        self.entries.lock().get(file).is_some_and(|entry| entry.is_verified.load(Relaxed))
    }

    pub(super) fn unused_for(&self, file: &FileId) -> Duration {
        let last_used = *self.entry(file).last_used.lock();
        self.node.clock().now().saturating_sub(last_used)
    }

    /// The number of bytes that the disk has of a file.
    pub(super) async fn length(&self, file: &FileId) -> io::Result<u64> {
        Ok(self.node.disk().len(&self.path_of(file)).await?.unwrap_or(0))
    }

    /// Appends a chunk if the file ends at `offset`, so a repeated chunk is harmless. Returns the file's length.
    pub(super) async fn append(&self, file: &FileId, offset: u64, mut chunk: Vec<u8>) -> io::Result<u64> {
        let entry = self.entry(file);
        let mut appended = entry.changing.lock().await;
        let length = self.length(file).await?;
        if length != offset {
            return Ok(length);
        }
        entry.is_verified.store(false, Relaxed);
        // They are put back only after a successful write.
        let mut checksums = std::mem::take(&mut *appended);
        if checksums.size > offset {
            checksums = Checksums::default();
        }
        // Reads are checked in whole chunks. The verification reads whatever follows a shorter one.
        if checksums.size == offset && chunk.len() == CHUNK_BYTES {
            (checksums, chunk) = self.node.offload(move || (checksums.with(&chunk), chunk)).await?;
        }
        if offset == 0 {
            self.node.disk().create_dir_all(&self.path).await?;
        }
        let appender = self.node.disk().open_append(&self.path_of(file), 0).await?;
        let completes_step = (offset + chunk.len() as u64) / SYNC_BYTES > offset / SYNC_BYTES;
        let written = if completes_step { appender.commit(chunk).await } else { appender.append(chunk).await };
        if written.is_err() {
            // The content is unknown now, and the Raft log needs the space if the disk is full.
            self.node.disk().remove(&self.path_of(file)).await?;
        } else {
            *appended = checksums;
        }
        written
    }

    /// Returns whether the file is complete and durable. Deletes it if it has its full size but the wrong content.
    pub(super) async fn verify(&self, file: &FileId) -> io::Result<bool> {
        let entry = self.entry(file);
        let mut appended = entry.changing.lock().await;
        let length = self.length(file).await?;
        if length == file.content.size() && entry.is_verified.load(Relaxed) {
            return Ok(true);
        }
        entry.is_verified.store(false, Relaxed);
        if length < file.content.size() {
            return Ok(false);
        }
        let (disk, path) = (self.node.disk(), self.path_of(file));
        // An empty file has had no chunk that would have created it.
        disk.create_dir_all(&self.path).await?;
        let appender = disk.open_append(&path, 0).await?;
        // They are taken, so that a later verification reads the whole file.
        let checksums = std::mem::take(&mut *appended);
        let (synced, found) = futures_util::future::join(appender.sync(), self.hash_rest(file, checksums)).await;
        if synced.is_err() || found? != file.content {
            tracing::warn!("deleting {}, which does not match its checksum or could not be synced", path.display());
            disk.remove(&path).await?;
            return synced.map(|()| false);
        }
        entry.is_verified.store(true, Relaxed);
        Ok(true)
    }

    async fn hash_rest(&self, file: &FileId, mut checksums: Checksums) -> io::Result<Content> {
        loop {
            let chunk = self.node.disk().read_at(&self.path_of(file), checksums.size, CHUNK_BYTES).await?;
            if chunk.is_empty() {
                *self.entry(file).chunks.lock() = checksums.chunks;
                let sha256 = checksums.sha256.finish().as_ref().try_into().expect("SHA-256 has 32 bytes");
                return Ok(Content::new(sha256, checksums.size));
            }
            checksums = self.node.offload(move || checksums.with(&chunk)).await?;
        }
    }

    /// One chunk of a verified file, which is empty at its end. After damage, the next verification deletes the file.
    pub(super) async fn read(&self, file: &FileId, offset: u64) -> io::Result<Blob> {
        let chunk = self.node.disk().read_at(&self.path_of(file), offset, CHUNK_BYTES).await?;
        let entry = self.entry(file);
        if entry.chunks.lock().get(&offset).is_some_and(|expected| *expected != crc32fast::hash(&chunk)) {
            entry.is_verified.store(false, Relaxed);
            return Err(io::Error::other(format!("{} is damaged", self.path_of(file).display())));
        }
        Ok(chunk.into())
    }

    /// Deletes a file and frees its reservation, unless it was used within `retention`.
    pub(super) async fn delete_if_unused(&self, file: &FileId, retention: Duration) -> io::Result<()> {
        let entry = self.entry(file);
        let mut appended = entry.changing.lock().await;
        if self.unused_for(file) < retention {
            return Ok(());
        }
        *appended = Checksums::default();
        entry.is_verified.store(false, Relaxed);
        self.node.disk().remove(&self.path_of(file)).await?;
        // A new upload of the file may have begun meanwhile.
        if self.unused_for(file) >= retention {
            self.entries.lock().remove(file);
        }
        Ok(())
    }
}
