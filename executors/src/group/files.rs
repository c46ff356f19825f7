//! The files of a task that its framework can replace.

use libprocess::prelude::*;
use mesos_protocol::{
    container::{Secret, VolumeSource},
    task::TaskInfo,
};

use super::{DefaultExecutor, Message};
use crate::lifecycle::{File, FileUpdate, Volumes};

/// Takes these files out of a task's volumes, where they have travelled as secrets.
pub(super) fn extract(task: &mut TaskInfo, modes: &Volumes<u32>) -> Volumes<File> {
    let mut volumes = Volumes::new();
    let Some(container) = &mut task.container else { return volumes };
    for (target, modes) in modes {
        let files = volumes.entry(target.clone()).or_default();
        for (path, mode) in modes {
            let whole = if path.is_empty() { target.clone() } else { format!("{target}/{path}") };
            let found = container.volumes.extract_if(.., |volume| volume.container_path == whole).next();
            if let Some(VolumeSource::Secret(Secret::Value(content))) = found.and_then(|volume| volume.source) {
                files.insert(path.clone(), File { mode: *mode, content: content.to_vec() });
            }
        }
    }
    volumes
}

impl DefaultExecutor {
    pub(super) fn on_file_update(&mut self, data: &[u8], ctx: &mut Context<Self>) {
        let Ok(FileUpdate { receipt, mut volumes }) = serde_json::from_slice(data) else { return };
        let Some(task) = self.tasks.get_mut(&receipt.task) else { return };
        volumes.retain(|target, _| task.files.contains_key(target));
        task.files.extend(volumes.clone());
        let running = task.runner.clone().filter(|_| task.actor.is_some());
        let updated = async move {
            match running {
                Some(runner) => runner.update_files(volumes).await.map(|()| receipt),
                None => Ok(receipt),
            }
        };
        ctx.pipe(updated, Message::FilesUpdated);
    }
}
