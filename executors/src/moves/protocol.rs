//! The messages of a pass, version 1. Paths are relative to the volume.

use std::{
    ffi::OsStr,
    fs::File,
    io,
    os::unix::{ffi::OsStrExt, fs::FileExt},
    path::Path,
};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use sha2::{Digest, Sha256};

/// The name by which the two sides agree on this version.
pub(super) const NAME: &[u8] = b"mesos-volume/1";
pub(super) const BLOCK_BYTES: u64 = 256 << 10;
/// The other extended attributes belong to the host.
pub(super) const XATTR_PREFIX: &[u8] = b"user.";

#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    /// It has no response. The next response reports its failure.
    Change(ByteBuf, Change),
    /// The response lists the positions of the blocks that differ.
    Compare(Vec<Block>),
    /// The response comes when all changes are durable.
    Sync,
}

/// The error is the receiver's, as text.
pub(super) type Response = Result<Vec<usize>, String>;

/// Each replaces whatever else is at its path.
#[derive(Serialize, Deserialize)]
pub(super) enum Change {
    /// Its other entries are removed. The names are sorted.
    Directory {
        names: Vec<ByteBuf>,
    },
    File {
        size: u64,
    },
    Symlink {
        target: ByteBuf,
    },
    HardLink {
        original: ByteBuf,
    },
    Fifo,
    Write {
        offset: u64,
        data: ByteBuf,
    },
    Attributes(Attributes),
}

#[derive(Serialize, Deserialize)]
pub(super) struct Attributes {
    pub(super) mode: u32,
    /// These two are `None` for the task's own, whose numbers may differ between the hosts.
    pub(super) uid: Option<u32>,
    pub(super) gid: Option<u32>,
    /// Seconds and nanoseconds.
    pub(super) modified: (i64, i64),
    pub(super) xattrs: Vec<(ByteBuf, ByteBuf)>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Block {
    pub(super) path: ByteBuf,
    pub(super) offset: u64,
    pub(super) digest: [u8; 32],
}

/// It is shorter at the end of the file.
pub(super) fn read_block(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let mut data = vec![0; file.metadata()?.len().saturating_sub(offset).min(BLOCK_BYTES) as usize];
    let mut length = 0;
    while length < data.len() {
        match file.read_at(&mut data[length..], offset + length as u64)? {
            0 => break,
            count => length += count,
        }
    }
    data.truncate(length);
    Ok(data)
}

pub(super) fn digest(data: &[u8]) -> [u8; 32] {
    Sha256::digest(data).into()
}

pub(super) fn bytes_of(name: impl AsRef<OsStr>) -> ByteBuf {
    ByteBuf::from(name.as_ref().as_bytes())
}

pub(super) fn path_of(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

/// Adds the path to an error.
pub(super) fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{:.200}: {error}", format!("{path:?}")))
}
