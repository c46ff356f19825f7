//! The log archive: copies of the tasks' output that outlive their sandboxes. See docs/log-archive.md.
//!
//! ```text
//!   supervisors ── rotated files ──▶ meta/logs/v1/containers ─┐
//!   agent ──────── manifests ──────▶ meta/logs/v1/tasks ──────┴─▶ log_archive ──▶ Store ──▶ /files/archive
//! ```
//!
//! All that waits is on disk, and each upload can be repeated, so no restart loses anything.

mod flags;
pub(crate) mod manifest;
mod uploader;

use std::{
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use libprocess::prelude::*;
use mesos_containerizer::{host::Host, log_spool::LogSpool};
use mesos_download::objects::Store;

pub(crate) use self::flags::ArchiveFlags;
use self::manifest::Manifest;
use crate::Config;

/// Manifests that may wait for their upload.
const MANIFESTS_MAX: usize = 100_000;

pub(crate) struct Archive {
    pub(crate) store: Store,
    node: Node,
    spool: LogSpool,
    /// The directory of the waiting manifests.
    manifests: PathBuf,
    /// Their number at the last scan, and those added since.
    manifest_count: AtomicUsize,
    timeout: Duration,
    disk_headroom: f64,
}

impl Archive {
    /// Must precede garbage collection and all launches. `None` without `--log_archive`.
    pub(crate) async fn open(node: &Node, config: &Config, host: &Host, work_dir: &Path) -> Result<Option<Arc<Self>>, Exit> {
        let flags = &config.archive;
        let Some(target) = flags.target().map_err(Exit::failed)? else { return Ok(None) };
        let directory = work_dir.join("meta/logs/v1");
        let spool = host.sandboxes.spool_logs(directory.join("containers"), flags.log_archive_backlog).await?;
        let manifests = directory.join("tasks");
        node.disk().create_dir_all(&manifests).await?;
        Ok(Some(Arc::new(Archive {
            store: Store::new(target, node.disk()),
            node: node.clone(),
            spool,
            manifests,
            manifest_count: AtomicUsize::new(0),
            timeout: flags.log_archive_timeout,
            disk_headroom: config.gc.gc_disk_headroom,
        })))
    }

    /// The uploader has its own supervisor, so that its failure does not restart the agent.
    pub(crate) async fn start(self: Arc<Self>, parent: &Supervisor) -> Result<(), SpawnError> {
        // The backoff keeps the restart rate below the intensity.
        let supervisor = parent.supervisor("archiving").intensity(100, mins(1)).backoff(secs(1)..=secs(10)).start().await?;
        supervisor.child::<uploader::Uploader>("log_archive", self).start().await.map(drop)
    }

    /// Queues a manifest for upload, without waiting for the disk.
    pub(crate) fn add(self: &Arc<Self>, manifest: Manifest) {
        let archive = self.clone();
        self.node.spawn_future(async move {
            if let Err(error) = archive.write(&manifest).await {
                tracing::warn!(task_id = %manifest.task_id, %error, "cannot queue a task for the log archive");
            }
        });
    }

    async fn write(&self, manifest: &Manifest) -> io::Result<()> {
        if self.manifest_count.fetch_add(1, Ordering::Relaxed) >= MANIFESTS_MAX {
            return Err(io::Error::other(format!("{MANIFESTS_MAX} tasks are waiting; check the store of --log_archive")));
        }
        self.node.disk().write_atomic(&self.manifests.join(manifest.name()), serde_json::to_vec(manifest)?).await
    }
}
