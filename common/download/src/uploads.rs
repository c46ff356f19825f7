//! Downloads from the masters' upload store. They run in the agent's process, because a worker has no certificate.

use std::{fs::File, io, os::unix::fs::FileExt, time::Duration};

use libprocess::{os::blocking, prelude::*};
use mesos_protocol::{
    roles::Role,
    uploads::{Download, DownloadError, FileId, URI_PREFIX},
    values::Blob,
};

use crate::{
    checksum::{self, Checksum},
    progress::{self, Progress},
};

/// How long one chunk is retried. It covers an election and the agent's reregistration.
const CHUNK_TIMEOUT: Duration = secs(30);
const RETRY_DELAY: Duration = millis(100);

/// The mode in the sandbox of an uploaded file or directory. Its owner can write to it, and the user's umask makes no
/// difference, unless it leaves the group and others no permission at all.
pub fn upload_mode(mode: u32) -> u32 {
    let usual = if mode & 0o100 == 0 { 0o644 } else { 0o755 };
    if mode & 0o077 == 0 { usual & 0o700 } else { usual }
}

/// Whether the commands of Mesos have packed this tar archive. They give its first entry the tar library's fixed time. A
/// framework may upload other archives, whose modes are its own choice.
pub(crate) fn is_packed_by_mesos(archive: &File) -> bool {
    let mut header = tar::Header::new_gnu();
    archive.read_exact_at(header.as_mut_bytes(), 0).is_ok()
        && header.mtime().is_ok_and(|time| time == tar::DETERMINISTIC_TIMESTAMP)
}

/// A container's access to the uploads of its role.
#[derive(Clone)]
pub struct UploadAccess {
    /// The agent's node.
    pub node: Node,
    /// The role that the container's resources are allocated to.
    pub role: Role,
}

/// A file in the store.
pub(crate) struct Stored<'a> {
    node: &'a Node,
    file: FileId,
}

impl<'a> Stored<'a> {
    /// `None` if the URI has another source.
    pub(crate) fn of(uri: &str, access: Option<&'a UploadAccess>) -> io::Result<Option<Stored<'a>>> {
        let Some(content) = uri.strip_prefix(URI_PREFIX) else { return Ok(None) };
        let content = content.parse().map_err(io::Error::other)?;
        let Some(UploadAccess { node, role }) = access else {
            return Err(io::Error::other("uploads belong to a role, and this container has none; run it as a task"));
        };
        Ok(Some(Stored { node, file: FileId { role: role.clone(), content } }))
    }

    /// No other URI has this key, because [`Stored::of`] refuses it as a URI.
    pub(crate) fn cache_key(&self) -> crate::cache::Key {
        (None, format!("{URI_PREFIX}{}/{}", self.file.content, self.file.role))
    }

    /// Fills an empty file, and verifies it.
    pub(crate) async fn download(&self, mut target: File, progress: &Progress) -> io::Result<()> {
        let content = self.file.content.clone();
        let mut offset = 0;
        while offset < content.size() {
            progress.set(progress::megabytes(offset, Some(content.size())));
            let chunk = self.chunk(offset).await.map_err(io::Error::other)?;
            if chunk.is_empty() {
                break;
            }
            let length = chunk.len() as u64;
            target = blocking::run(move || target.write_all_at(&chunk, offset).map(|()| target)).await?;
            offset += length;
        }
        blocking::run(move || checksum::verify(&mut target, Checksum::Sha256(content.sha256()))).await
    }

    async fn chunk(&self, offset: u64) -> Result<Blob, String> {
        let agent: Pid<Download> = self.node.pid(&Address::new("agent", self.node.address()));
        let deadline = self.node.clock().now() + CHUNK_TIMEOUT;
        loop {
            let why = match agent.ask(|reply| Download { file: self.file.clone(), offset, reply }, CHUNK_TIMEOUT).await {
                Ok(Ok(chunk)) => return Ok(chunk),
                Ok(Err(DownloadError::Failed(why))) => return Err(why),
                Ok(Err(DownloadError::Unavailable(why))) => why,
                Err(error) => format!("the agent did not relay the request: {error}"),
            };
            if self.node.clock().now() >= deadline {
                return Err(why);
            }
            self.node.sleep(RETRY_DELAY).await;
        }
    }
}
