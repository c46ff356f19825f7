//! The Raft log, with group commit.

use std::{
    io, mem,
    ops::{Bound, RangeBounds},
    sync::Arc,
};

use libprocess::time::millis;
use openraft::{
    LogState, RaftLogReader,
    storage::{IOFlushed, RaftLogStorage},
    type_config::alias::{EntryOf, LogIdOf, VoteOf},
};
use tokio::sync::oneshot;

use super::{LOG, Store, database::Changes};
use crate::{
    runtime::race,
    types::{Entry, Types},
};

/// Appends wait for the disk when this many bytes are pending.
const MAX_PENDING_BYTES: usize = 32 << 20;
/// A replication message ends with the entry that exceeds this size.
const MESSAGE_BYTES: usize = 512 << 10;
/// How much of the log before a snapshot is kept for slow followers.
const RETAINED_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Batch {
    changes: Changes,
    bytes: usize,
    callbacks: Vec<Box<dyn FnOnce() + Send>>,
    /// The whole log is to be written into new files.
    is_rewrite: bool,
}

impl Store {
    /// Commits pending changes until a write fails.
    pub(crate) async fn write_batches(&self) -> io::Error {
        let Some(directory) = &self.directory else { return self.commit_pending().await };
        race(self.commit_pending(), async { match directory.watermark.run(&self.node).await {} }).await
    }

    async fn commit_pending(&self) -> io::Error {
        loop {
            self.flush_wanted.notified().await;
            if self.pending.lock().callbacks.is_empty() {
                continue;
            }
            let batch = mem::take(&mut *self.pending.lock());
            if let Some(directory) = &self.directory {
                let state = self.contents.lock().state.clone();
                let end = self.contents.lock().end();
                let all_entries = batch.is_rewrite.then(|| self.all_entries());
                if let Err(error) = self.save_layouts().await {
                    return error;
                }
                let commit = || async {
                    directory.watermark.allow(end).await?;
                    let mut log = directory.log.lock().await;
                    match &all_entries {
                        Some(entries) => log.replace(&state, entries).await,
                        None => log.commit(&state, &batch.changes).await,
                    }
                };
                if let Err(error) = self.until_space(LOG, millis(500), commit).await {
                    return error;
                }
                directory.watermark.advance(end);
            }
            batch.callbacks.into_iter().for_each(|callback| callback());
        }
    }

    fn all_entries(&self) -> Changes {
        self.contents.lock().entries.iter().map(|(index, entry)| (*index, Some(entry.clone()))).collect()
    }

    /// Leaves nothing of the deleted entries in the log's files.
    pub(crate) async fn rewrite_log(&self) -> io::Result<()> {
        self.pending.lock().is_rewrite = true;
        self.flush().await
    }

    fn when_durable(&self, callback: impl FnOnce() + Send + 'static) {
        self.pending.lock().callbacks.push(Box::new(callback));
        self.flush_wanted.notify_one();
    }

    /// Waits until the hard state and all entries are durable.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        let (sender, durable) = oneshot::channel();
        self.when_durable(|| _ = sender.send(()));
        durable.await.map_err(|_| io::Error::other("the log writer has stopped"))
    }

    pub(crate) async fn close(&self) -> io::Result<()> {
        match &self.directory {
            Some(directory) if self.disk_full().is_none() => {
                directory.log.lock().await.close();
                self.flush().await?;
                directory.watermark.save().await;
                Ok(())
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn push(&self, entry: Entry) {
        self.contents.lock().entries.insert(entry.id.index, entry.clone());
        if let Some(table) = self.table_on_disk() {
            table.on_push(entry.size());
        }
        let mut pending = self.pending.lock();
        pending.bytes += entry.size();
        pending.changes.insert(entry.id.index, Some(entry));
    }

    fn delete(&self, range: impl RangeBounds<u64>) {
        let mut contents = self.contents.lock();
        let deleted = contents.entries.extract_if(range, |_, _| true);
        self.pending.lock().changes.extend(deleted.map(|(index, _)| (index, None)));
        drop(contents);
        self.recount_log();
    }

    /// The first of a leader's entries that this log has already, and the one that replaces its end, if there is one.
    pub(crate) fn settling_prefix<'a>(&self, entries: &'a [Entry]) -> &'a [Entry] {
        let contents = self.contents.lock();
        for (position, entry) in entries.iter().enumerate() {
            match contents.entries.get(&entry.id.index) {
                Some(own) if own.id == entry.id => {}
                Some(_) => return &entries[..=position],
                None => return &entries[..position],
            }
        }
        entries
    }

    /// The last index to purge after a snapshot at `index`, keeping at most `keep` entries.
    pub(crate) fn purge_point(&self, index: u64, keep: u64) -> Option<u64> {
        let retained =
            self.table_on_disk().map_or(RETAINED_BYTES, |table| table.config.budget.always_retained_bytes() as usize);
        let (contents, mut bytes) = (self.contents.lock(), 0);
        let last = contents.entries.range(..=index).rev().find(|(at, entry)| {
            bytes += entry.size();
            index - **at >= keep || bytes > retained
        });
        last.map(|(at, _)| *at)
    }

    fn read(&self, range: impl RangeBounds<u64>, limit: usize) -> io::Result<Vec<EntryOf<Types>>> {
        let (contents, mut bytes) = (self.contents.lock(), 0);
        let entries = contents.entries.range((range.start_bound(), Bound::Unbounded)).take_while(|(index, entry)| {
            let fits = bytes < limit;
            bytes += entry.size();
            fits && range.contains(index)
        });
        entries.map(|(_, entry)| entry.to_openraft()).collect()
    }
}

impl RaftLogReader<Types> for Arc<Store> {
    async fn try_get_log_entries<R: RangeBounds<u64> + Send>(&mut self, range: R) -> io::Result<Vec<EntryOf<Types>>> {
        self.read(range, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<EntryOf<Types>>> {
        self.read(start..end, MESSAGE_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.contents.lock().state.vote.map(Into::into))
    }
}

impl RaftLogStorage<Types> for Arc<Store> {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let contents = self.contents.lock();
        let last = contents.entries.last_key_value().map(|(_, entry)| entry.id).or(contents.state.purged);
        Ok(LogState { last_purged_log_id: contents.state.purged.map(Into::into), last_log_id: last.map(Into::into) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        self.contents.lock().state.vote = Some((*vote).into());
        self.flush().await
    }

    /// Written with the next batch. After a crash, the next leader supplies what is missing.
    async fn save_committed(&mut self, committed: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.contents.lock().state.committed = committed.map(Into::into);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<Types>>> {
        Ok(self.contents.lock().state.committed.map(Into::into))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + Send,
    {
        entries.into_iter().for_each(|entry| self.push(entry.into()));
        self.when_durable(|| callback.io_completed(Ok(())));
        if self.pending.lock().bytes > MAX_PENDING_BYTES {
            self.flush().await?;
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        self.delete(last.map_or(0, |last| last.index + 1)..);
        // A snapshot that contradicts these entries may be written next.
        self.flush().await
    }

    async fn purge(&mut self, last: LogIdOf<Types>) -> io::Result<()> {
        self.delete(..=last.index);
        self.contents.lock().state.purged = Some(last.into());
        self.when_durable(|| ());
        Ok(())
    }
}
