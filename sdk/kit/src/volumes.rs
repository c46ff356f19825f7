//! [`Volumes`]: what the persistent volumes of a simulated cluster hold, and the backups of that.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
};

use mesos_executors::{
    backups::{Action, Manifest, Transfer},
    moves::{self, Endpoint, Listening},
};
use mesos_protocol::{ids::TaskId, task::TaskInfo};
use parking_lot::Mutex;

/// The records in each volume, by its persistence id. Clones share them.
#[derive(Clone, Default)]
pub struct Volumes(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    volumes: BTreeMap<String, Vec<String>>,
    /// By the backup's name and the part's number.
    parts: BTreeMap<(String, u32), Vec<String>>,
    manifests: BTreeMap<String, Manifest>,
    /// The copies that are not sealed.
    incomplete: BTreeSet<String>,
    /// What a restore has loaded beside each volume's records.
    staged: BTreeMap<String, Vec<String>>,
    /// The volumes whose next load fails.
    failing: BTreeSet<String>,
}

impl Volumes {
    /// The persistence id of a task's first volume.
    pub fn id_of(task: &TaskInfo) -> Option<String> {
        task.resources.iter().find_map(|resource| Some(resource.disk()?.persistence.as_ref()?.id.clone()))
    }

    /// The records in a volume, oldest first.
    pub fn read(&self, id: &str) -> Vec<String> {
        self.0.lock().volumes.get(id).cloned().unwrap_or_default()
    }

    /// Adds a record, as a client of the volume's task would.
    pub fn append(&self, id: &str, record: &str) {
        self.0.lock().volumes.entry(id.to_owned()).or_default().push(record.to_owned());
    }

    /// Whether it is a copy that is not sealed.
    pub fn is_incomplete(&self, id: &str) -> bool {
        self.0.lock().incomplete.contains(id)
    }

    /// Makes the next restore into a volume fail while it loads the backup, as a broken hook does.
    pub fn fail_next_load(&self, id: &str) {
        self.0.lock().failing.insert(id.to_owned());
    }

    /// The last step of a restore.
    pub(crate) fn switch_to_staged(&self, volume: &str) {
        let mut contents = self.0.lock();
        let records = contents.staged.remove(volume).unwrap_or_default();
        contents.volumes.insert(volume.to_owned(), records);
    }

    /// Runs a step of a move for the task that has `volume`. An endpoint names its volume and its task.
    pub(crate) fn copy(
        &self,
        volume: &str,
        task: &TaskId,
        records: Vec<String>,
        action: moves::Action,
    ) -> io::Result<String> {
        let mut contents = self.0.lock();
        match action {
            moves::Action::Listen { .. } if !records.is_empty() && !contents.incomplete.contains(volume) => {
                return Ok(serde_json::to_string(&Listening::InUse)?);
            }
            moves::Action::Listen { host, port } => {
                contents.incomplete.insert(volume.to_owned());
                let endpoint = Endpoint { host, port, certificate: volume.to_owned(), token: task.to_string() };
                return Ok(serde_json::to_string(&Listening::At(endpoint))?);
            }
            moves::Action::Send { to, .. } if contents.incomplete.contains(&to.certificate) => {
                contents.volumes.insert(to.certificate, records);
            }
            moves::Action::Send { .. } => return Err(io::Error::other("the volume is sealed")),
            moves::Action::Seal => _ = contents.incomplete.remove(volume),
            moves::Action::Cancel => {}
        }
        Ok(String::new())
    }

    /// Runs a step of a backup or restore for the task that has `volume`. Returns the output for its reply.
    pub(crate) fn transfer(&self, volume: &str, transfer: Transfer) -> io::Result<String> {
        let Transfer { backup, action, .. } = transfer;
        let missing = || io::Error::other("there is no such backup");
        let mut contents = self.0.lock();
        match action {
            Action::Save { part, .. } => {
                let records = contents.volumes.get(volume).cloned().unwrap_or_default();
                contents.parts.insert((backup, part), records);
            }
            Action::Commit { manifest, .. } => {
                contents.manifests.insert(backup, manifest);
            }
            Action::Describe { .. } => {
                let named = contents.manifests.values().rfind(|manifest| backup.is_empty() || manifest.name == backup);
                return Ok(serde_json::to_string(named.ok_or_else(missing)?)?);
            }
            Action::Load { part, .. } => {
                if contents.failing.remove(volume) {
                    return Err(io::Error::other("the script exited with status 1"));
                }
                let records = contents.parts.get(&(backup, part)).cloned().ok_or_else(missing)?;
                contents.staged.insert(volume.to_owned(), records);
            }
            Action::Begin { .. } | Action::Find | Action::Verify { .. } | Action::Cancel => {}
        }
        Ok(String::new())
    }
}
