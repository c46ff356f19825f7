//! Decides which containers a restarted agent keeps.

use std::{collections::BTreeSet, pin::pin, time::Duration};

use futures_util::future::select;
use libprocess::time::secs;
use mesos_protocol::ids::ContainerId;

use super::{Client, Command, containerizer::Inner};
use crate::{
    launcher::{LaunchError, Recovered},
    plan::Kind,
};

/// Timeout for destroying the containers that recovery does not keep.
const DESTROY_TIMEOUT: Duration = secs(60);

impl Client {
    /// Finds the `wanted` executors' containers, and destroys and releases those of all other executors.
    ///
    /// # Errors
    /// With `strict`, a record that cannot be read or an orphan that cannot be killed.
    pub async fn recover(&self, wanted: BTreeSet<ContainerId>, strict: bool) -> Result<Recovered, LaunchError> {
        let (node, _) = self.table.actors().ok_or_else(|| LaunchError("the containerizer is not running".into()))?;
        let (adopted, mut errors) = self.runtime.clone().adopt(strict).await?;
        adopted.into_iter().for_each(|container| self.table.adopt(container));
        self.post(Command(Inner::Revive));

        let mut kept = BTreeSet::new();
        let mut orphans = Vec::new();
        for entry in self.table.select(|_| true) {
            let is_kept = match entry.kind {
                Kind::Executor => wanted.contains(&entry.id),
                Kind::Standalone => true,
                Kind::Nested => entry.id.parent().is_some_and(|parent| kept.contains(&parent)),
                Kind::Session => false,
            };
            if is_kept {
                kept.insert(entry.id);
            } else {
                orphans.push(entry);
            }
        }
        select(pin!(self.destroy_all(&orphans)), pin!(node.sleep(DESTROY_TIMEOUT))).await;
        for orphan in orphans.iter().filter_map(|orphan| self.table.get(&orphan.id).ok()).collect::<Vec<_>>() {
            if orphan.has_exited() {
                tracing::info!(container = %orphan.id, "removed an orphaned container");
                self.forget(&orphan).await;
            } else {
                skip(format!("the processes of the container {} do not exit", orphan.id), strict, &mut errors)?;
            }
        }
        let mut recovered = self.runtime.clone().sweep(wanted, strict).await?;
        recovered.errors += errors;
        self.table.set_recovered(recovered.containers.iter().cloned());
        Ok(recovered)
    }
}

/// Counts an error of recovery, or with `strict` returns it.
pub(crate) fn skip(error: impl std::fmt::Display, strict: bool, errors: &mut u64) -> Result<(), LaunchError> {
    if strict {
        return Err(LaunchError(format!("{error}; repair this, or give up the container with --no-strict")));
    }
    tracing::warn!(%error, "giving up a container");
    *errors += 1;
    Ok(())
}
