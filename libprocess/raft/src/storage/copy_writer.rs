//! Writes the batches of a copy to its file. Several share a transaction, which runs while the next ones arrive.

use std::{io, sync::Arc};

use libprocess::os::files::Io;

use super::{Base, TableFile};
use crate::table::{Batch, Rows};

const TRANSACTION_BYTES: usize = 1 << 20;

/// After an error, the file lacks rows and must be discarded.
pub(crate) struct CopyWriter {
    file: Arc<TableFile>,
    buffered: Rows,
    buffered_bytes: usize,
    running: Option<Io<Base>>,
}

impl CopyWriter {
    pub(crate) fn new(file: Arc<TableFile>) -> CopyWriter {
        CopyWriter { file, buffered: Rows::new(), buffered_bytes: 0, running: None }
    }

    pub(crate) fn file(&self) -> Arc<TableFile> {
        self.file.clone()
    }

    pub(crate) async fn add(&mut self, batch: Batch) -> io::Result<()> {
        self.buffered_bytes += batch.size();
        self.buffered.extend(batch.rows);
        if self.buffered_bytes >= TRANSACTION_BYTES {
            self.start_transaction().await?;
        }
        Ok(())
    }

    /// Waits until the file has all rows.
    pub(crate) async fn flush(&mut self) -> io::Result<()> {
        if !self.buffered.is_empty() {
            self.start_transaction().await?;
        }
        self.finish_transaction().await
    }

    /// Returns the file once nothing writes to it.
    pub(crate) async fn abandon(mut self) -> Arc<TableFile> {
        let _ = self.finish_transaction().await;
        self.file
    }

    async fn start_transaction(&mut self) -> io::Result<()> {
        self.finish_transaction().await?;
        self.buffered_bytes = 0;
        self.running = Some(self.file.add(std::mem::take(&mut self.buffered)));
        Ok(())
    }

    async fn finish_transaction(&mut self) -> io::Result<()> {
        if let Some(running) = self.running.take() {
            running.await?;
        }
        Ok(())
    }
}
