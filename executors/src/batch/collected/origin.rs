//! Records in an extended attribute which task a copied file is from, so that a later copy can tell it from the user's own.

use std::{
    fs::{File, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
};

use rustix::fs::{XattrFlags, fsetxattr, lgetxattr};

/// The number is the version of the value, which is `INDEX JOB SIZE SECONDS.NANOSECONDS`.
const ATTRIBUTE: &str = "user.mesos.origin-1";
const MAX_VALUE_BYTES: usize = 256;

/// An edit changes the size or the time, and so makes the file the user's own.
fn fingerprint(job: &str, file: &Metadata) -> String {
    format!("{job} {} {}.{:09}", file.len(), file.mtime(), file.mtime_nsec())
}

pub(super) fn record(file: &File, job: &str, index: u64) -> io::Result<()> {
    let value = format!("{index} {}", fingerprint(job, &file.metadata()?));
    // On a file system without such attributes, the file counts as the user's own, which is safe.
    let _ = fsetxattr(file, ATTRIBUTE, value.as_bytes(), XattrFlags::empty());
    Ok(())
}

/// The index of the task of this job whose unchanged copy is at `path`.
pub(super) fn task_of(path: &Path, job: &str) -> Option<u64> {
    let mut value = [0; MAX_VALUE_BYTES];
    let length = lgetxattr(path, ATTRIBUTE, &mut value[..]).ok()?;
    let (index, recorded) = str::from_utf8(&value[..length]).ok()?.split_once(' ')?;
    if recorded == fingerprint(job, &path.symlink_metadata().ok()?) { index.parse().ok() } else { None }
}
