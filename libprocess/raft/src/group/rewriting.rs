//! Copies the own table into a new file, which returns the space of deleted rows to the disk. An erasure also rewrites the log.
//!
//! The copy follows the writes to the old file, as one for another member does. Only its last step holds those writes up.

use std::{convert::Infallible, future::pending, io, time::Duration};

use libprocess::time::{millis, secs};

use super::Group;
use crate::{
    runtime::sleep,
    storage::{CopyWriter, Image},
    table::{Budget, Export},
};

const FLUSH_CHECK_INTERVAL: Duration = millis(100);
/// The old file stays for this long, for the reads that have begun.
const READ_GRACE: Duration = secs(5);

impl Group {
    /// Runs until storage fails.
    pub(super) async fn rewrite_table_on_request(&self) -> io::Result<Infallible> {
        let Some(table) = &self.store.table else { return pending().await };
        loop {
            table.config.space.rewrite_requested().await;
            match table.config.space.erasure().running {
                Some(index) => table.config.space.end_erasure(self.erase(index, &table.config.budget).await?),
                None => _ = self.rewrite_table(&table.config.budget).await?,
            }
        }
    }

    /// True if no file has anything left of what the commands up to `index` have deleted.
    async fn erase(&self, index: u64, budget: &Budget) -> io::Result<bool> {
        if self.metrics().last_applied.is_none_or(|applied| applied.index < index) {
            return Ok(false);
        }
        let unfinished_copy = self.incoming.lock().await.take();
        self.end_copy(unfinished_copy).await;
        if !self.rewrite_table(budget).await? {
            return Ok(false);
        }
        while self.store.contents.lock().state.purged.is_none_or(|purged| purged.index < index) {
            self.raft.trigger().purge_log(index).await.map_err(io::Error::other)?;
            self.network.abandon_entries(index);
            sleep(FLUSH_CHECK_INTERVAL).await;
        }
        self.store.rewrite_log().await?;
        Ok(true)
    }

    /// False if the copy has failed. That changes nothing, and is only logged.
    async fn rewrite_table(&self, budget: &Budget) -> io::Result<bool> {
        self.flush_table().await?;
        let _second_copy = budget.second_copy.acquire().await;
        let turn = budget.incoming_copies.acquire().await;
        let Some(old) = self.store.current_table() else { return Ok(false) };
        let mut export = None;
        self.shared.machine.with_table(&mut |table| export = Some(table.export(budget)));
        let Some(export) = export else { return Ok(false) };
        let mut writer = match self.store.create_table().await {
            Ok(file) => CopyWriter::new(file),
            Err(error) => {
                warn(&error);
                return Ok(false);
            }
        };

        let copy = async {
            self.copy_until_current(&export, &mut writer, budget).await?;
            let pause = self.store.pause_snapshots().await;
            Ok((self.copy_until_current(&export, &mut writer, budget).await?, pause))
        };
        let mut is_rewritten = true;
        match copy.await {
            Ok((image, pause)) => {
                let base = self.store.adopt_table(writer.file(), &image, &pause).await?;
                self.shared.machine.with_table(&mut |table| table.on_rewritten(base.clone(), image.clone()));
            }
            Err(error) => {
                warn(&error);
                is_rewritten = false;
            }
        }
        drop(export);
        let new = writer.abandon().await;
        drop(turn);
        sleep(READ_GRACE).await;
        // This keeps the one that is current.
        for file in [old, new] {
            if let Err(error) = self.store.discard_table(file).await {
                warn(&error);
                is_rewritten = false;
            }
        }
        Ok(is_rewritten)
    }

    /// Waits until the file has the applied commands, since the deletions among them are what makes the copy smaller.
    async fn flush_table(&self) -> io::Result<()> {
        let applied = self.metrics().last_applied.map(Into::into);
        while self.store.snapshot_extent().0 < applied {
            self.raft.trigger().snapshot().await.map_err(io::Error::other)?;
            sleep(FLUSH_CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Returns the snapshot that the new file then equals.
    async fn copy_until_current(&self, export: &Export, writer: &mut CopyWriter, budget: &Budget) -> io::Result<Image> {
        loop {
            let (batch, image) = export.next_with_image().await.map_err(io::Error::other)?;
            budget.pace_transfer(&self.store.node, batch.size()).await;
            writer.add(batch).await?;
            if let Some(image) = image {
                writer.flush().await?;
                return Ok(image);
            }
        }
    }
}

fn warn(error: &io::Error) {
    tracing::warn!("cannot free the space of deleted rows: {error}; will retry");
}
