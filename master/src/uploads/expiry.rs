//! Deletes the files that nothing has used or referenced for the retention time.
//!
//! The leader removes them from the catalogue. Each master then deletes its own unused files that the catalogue does not
//! list, which include abandoned uploads.

use std::time::Duration;

use libprocess::time::hours;
use libprocess_raft::Status;

use super::Store;
use super::catalogue::Edit;
use crate::access::log::{self, Entry};

/// A restored log lacks the files and references that came after its backup. Users have this long to deploy again.
const RESTORE_GRACE: Duration = hours(24);

/// Keeps a log entry small.
const MAX_REMOVALS: usize = 1000;

impl Store {
    pub(super) async fn expire(&self, status: &Status) -> Result<(), String> {
        // Without a leader, this master's catalogue may be outdated.
        if status.leader.is_none() || !self.may_delete() {
            return Ok(());
        }
        if status.leading {
            self.remove_from_catalogue().await?;
        }
        for file in self.directory.reserved() {
            if !self.is_in_catalogue(&file) {
                self.directory.delete_if_unused(&file, self.settings.retention).await.map_err(|error| error.to_string())?;
            }
        }
        Ok(())
    }

    fn may_delete(&self) -> bool {
        let Some(now) = self.node.conditions().confirmed_time() else { return false };
        self.replica.read(|state| match &state.recovery {
            Some(recovery) => now >= Duration::from_micros(recovery.time) + RESTORE_GRACE,
            // A master that is joining has no state yet.
            None => state.registry.is_some(),
        })
    }

    async fn remove_from_catalogue(&self) -> Result<(), String> {
        let _editing = self.editing.lock().await;
        let catalogue = self.catalogue();
        self.directory.touch(self.references().keys().filter(|file| catalogue.contains(file)));
        let unused = catalogue.into_iter().filter(|file| self.directory.unused_for(file) >= self.settings.retention);
        let unused = Vec::from_iter(unused.take(MAX_REMOVALS));
        if unused.is_empty() {
            return Ok(());
        }
        tracing::info!(files = unused.len(), "deleting unused uploads");
        log::commit(&self.node, &self.replica, Entry::Uploads(Edit::Remove(unused))).await.map_err(|error| error.to_string())
    }
}
