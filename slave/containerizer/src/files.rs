//! Results and errors of reading sandbox files.

use std::{fmt, io};

use libprocess::os::blocking;
use nix::{
    errno::Errno,
    unistd::{Group, User},
};
use serde::Serialize;

use crate::launcher::SandboxPath;

/// Most bytes that one read returns: 64 KB, sixteen pages as in Mesos.
pub const READ_MAX: usize = 64 << 10;

/// A piece of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Chunk {
    /// The bytes; fewer than asked for at the file's end.
    pub data: Vec<u8>,
    /// Where they begin. That is the file's size if the offset was absent or past the end, and the first offset that is left if
    /// a rotation has dropped the one asked for.
    pub offset: u64,
}

/// A directory entry, with the fields of Mesos' `/files/browse`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Entry {
    /// Below the sandbox.
    pub path: String,
    /// In bytes.
    pub size: u64,
    /// The hard link count.
    pub nlink: u64,
    /// Last change, in seconds since the Unix epoch.
    pub mtime: i64,
    /// Kind and permissions, as `stat` gives them.
    pub mode: u32,
    /// The owner's user id.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
}

/// See [`crate::host::System::owner_names`].
pub(crate) async fn owner_names(uid: u32, gid: u32) -> (Option<String>, Option<String>) {
    let names = move || {
        Ok((User::from_uid(uid.into())?.map(|user| user.name), Group::from_gid(gid.into())?.map(|group| group.name)))
    };
    blocking::run(names).await.unwrap_or_default()
}

/// Why a file or folder was not read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FileError {
    /// The path does not exist.
    #[error("there is no {0}")]
    Missing(String),
    /// The path is not a regular file.
    #[error("{0} is not a regular file; use /files/browse for a directory")]
    NotAFile(String),
    /// The path is not a directory.
    #[error("a component of {0} is not a directory")]
    NotAFolder(String),
    /// A symbolic link in the path leads out of the sandbox.
    #[error("{0} leads out of its sandbox")]
    Outside(String),
    /// An operating system error.
    #[error("{0}")]
    Failed(String),
}

impl FileError {
    pub(crate) fn of(path: &SandboxPath, error: &io::Error) -> FileError {
        match error.kind() {
            io::ErrorKind::NotFound | io::ErrorKind::InvalidFilename | io::ErrorKind::InvalidInput => {
                FileError::Missing(path.to_string())
            }
            // A loop of links, or a socket.
            _ if matches!(error.raw_os_error().map(Errno::from_raw), Some(Errno::ELOOP | Errno::ENXIO)) => {
                FileError::NotAFile(path.to_string())
            }
            io::ErrorKind::NotADirectory => FileError::NotAFolder(path.to_string()),
            _ => FileError::Failed(format!("cannot read {path}: {error}")),
        }
    }

    /// The corresponding HTTP status.
    pub const fn status(&self) -> u16 {
        match self {
            FileError::Missing(_) => 404,
            FileError::NotAFile(_) | FileError::NotAFolder(_) => 400,
            FileError::Outside(_) => 403,
            FileError::Failed(_) => 500,
        }
    }
}

impl fmt::Display for SandboxPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let run = self.container_id.as_ref().map_or("latest", |container| container.as_str());
        write!(f, "/frameworks/{}/executors/{}/runs/{run}", self.framework_id, self.executor_id)?;
        if self.rest.is_empty() { Ok(()) } else { write!(f, "/{}", self.rest) }
    }
}
