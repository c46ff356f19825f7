//! The uploaded files of a revision. The client sends their bytes to the masters, and only their checksums to the scheduler.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use mesos_framework::replicas::VOLUME_PATH;
use mesos_protocol::{
    roles::Role,
    uploads::{self, Files, MAX_FILES, Upload},
};

use crate::{
    revision::{Revision, Spec},
    stack::StackFile,
};

/// By the path in the stack file.
pub(crate) type Uploads = BTreeMap<String, Upload>;

impl StackFile {
    /// The paths that its services upload.
    pub fn upload_paths(&self) -> BTreeSet<String> {
        self.services.values().flat_map(|service| service.upload.iter().cloned()).collect_set()
    }
}

/// The uploads of a new revision. A path that the request omits keeps its current file, so that a client without the files
/// can change the rest of the stack.
pub(crate) fn choose(file: &StackFile, requested: &Uploads, current: Option<&Revision>) -> Result<Uploads, String> {
    let paths = file.upload_paths();
    if paths.len() > MAX_FILES {
        return Err(format!("upload: a stack has at most {MAX_FILES} paths; upload their directory"));
    }
    let mut chosen = Uploads::new();
    for path in paths {
        let kept = current.and_then(|current| current.record.uploads.get(&path));
        let Some(upload) = requested.get(&path).or(kept) else {
            return Err(format!("upload: {path:.200?} has not been uploaded; run `mesos service up FILE` where it exists"));
        };
        chosen.insert(path, upload.clone());
    }
    Ok(chosen)
}

/// An error starts with the member's name.
pub(crate) fn check(spec: &Spec) -> Result<(), String> {
    uploads::check_names(&spec.uploads).map_err(|why| format!("upload: {why}"))?;
    for Upload { name, .. } in &spec.uploads {
        let is_volume = spec.service.volume.is_some() && name == VOLUME_PATH;
        if is_volume || spec.service.files.contains_key(name) || spec.service.secret_files.contains_key(name) {
            return Err(format!("upload: the service's volume or one of its files has the name {name:?} too; rename it"));
        }
    }
    Ok(())
}

/// The value that keeps the masters from deleting the files.
pub(crate) fn references(role: &Role, uploads: &Uploads) -> Files {
    Files { role: role.clone(), files: uploads.values().map(|upload| upload.content.clone()).collect_set() }
}
