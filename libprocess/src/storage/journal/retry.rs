//! Journal writes that wait out a full or read-only disk, or a lack of descriptors or threads.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use super::{JournalError, NewLayouts, check_end};
use crate::{
    Node,
    runtime::{
        backoff,
        os::files::{Appender, Disk},
    },
};

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

pub(super) type OnStall = Arc<dyn Fn(&Node, &io::Error) + Send + Sync>;

/// One batch and its position.
pub(super) struct Write {
    pub(super) disk: Arc<dyn Disk>,
    pub(super) path: PathBuf,
    pub(super) preallocate: u64,
    pub(super) bytes: Vec<u8>,
    /// The segment's length after the write.
    pub(super) end: u64,
    pub(super) layouts: Option<NewLayouts>,
}

impl Write {
    pub(super) async fn run(
        self,
        mut open: Option<Arc<dyn Appender>>,
        node: Node,
        on_stall: OnStall,
    ) -> Result<Arc<dyn Appender>, JournalError> {
        if let Some(layouts) = &self.layouts {
            let mut backoff = BACKOFF_MIN;
            while let Err(error) = layouts.save(&*self.disk).await {
                // As for a segment, a failure to open cannot be told from other errors. Each attempt writes a new file.
                stall(&node, &on_stall, &error, &mut backoff).await;
            }
        }
        let mut backoff = BACKOFF_MIN;
        loop {
            let file = match open.take() {
                Some(file) => Ok(file),
                None => self.reopen(backoff > BACKOFF_MIN).await,
            };
            let error = match file {
                Ok(file) => match file.commit(self.bytes.clone()).await {
                    Ok(end) => return Ok(check_end(&self.path, end, self.end).map(|()| file)?),
                    Err(error) if can_pass(&error) => error,
                    Err(error) => return Err(error.into()),
                },
                // EMFILE has no error kind of its own, so every failure to open is retried.
                Err(error) => error,
            };
            stall(&node, &on_stall, &error, &mut backoff).await;
        }
    }

    /// Opens the segment. After a failed attempt, first removes what that attempt wrote.
    async fn reopen(&self, failed: bool) -> io::Result<Arc<dyn Appender>> {
        if failed && self.disk.exists(&self.path).await? {
            let mut committed = self.disk.read(&self.path).await?;
            committed.truncate(self.end as usize - self.bytes.len());
            self.disk.write_again(&self.path, committed).await?;
        }
        self.disk.open_append(&self.path, self.preallocate).await
    }
}

async fn stall(node: &Node, on_stall: &OnStall, error: &io::Error, backoff: &mut Duration) {
    on_stall(node, error);
    node.sleep(*backoff).await;
    *backoff = backoff::doubled(*backoff, BACKOFF_MAX);
}

fn can_pass(error: &io::Error) -> bool {
    use io::ErrorKind::{OutOfMemory, QuotaExceeded, ReadOnlyFilesystem, StorageFull, WouldBlock};
    matches!(error.kind(), StorageFull | QuotaExceeded | ReadOnlyFilesystem | WouldBlock | OutOfMemory)
}
