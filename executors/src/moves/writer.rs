//! Applies the changes of one pass to the receiver's volume.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File, Metadata, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{DirBuilderExt, FileExt, FileTypeExt, MetadataExt, OpenOptionsExt, PermissionsExt, lchown, symlink},
    },
    path::{Component, Path, PathBuf},
};

use nix::{
    fcntl::{AT_FDCWD, OFlag},
    sys::{
        stat::{Mode, UtimensatFlags, utimensat},
        time::TimeSpec,
    },
    unistd::{mkfifo, syncfs},
};
use serde_bytes::ByteBuf;

use super::{
    INCOMPLETE_FILE,
    protocol::{Attributes, Block, Change, XATTR_PREFIX, at, bytes_of, digest, path_of, read_block},
};

/// So that the last sync of a pass is quick.
const MAX_UNSYNCED_BYTES: usize = 256 << 20;

pub(super) struct Writer<'a> {
    volume: &'a Path,
    /// The files with several links that this pass has given to one of their paths.
    claimed_inodes: BTreeSet<u64>,
    unsynced_bytes: usize,
    /// All later changes are skipped.
    failure: Option<io::Error>,
}

impl Writer<'_> {
    pub(super) fn new(volume: &Path) -> Writer<'_> {
        Writer { volume, claimed_inodes: BTreeSet::new(), unsynced_bytes: 0, failure: None }
    }

    pub(super) fn fail(&mut self, error: io::Error) {
        self.failure = Some(error);
    }

    pub(super) fn change(&mut self, path: &[u8], change: Change) {
        if self.failure.is_none() {
            self.failure = self.resolve(path).and_then(|full| self.apply(&full, change)).map_err(at(path_of(path))).err();
        }
    }

    pub(super) fn compare(&mut self, blocks: &[Block]) -> io::Result<Vec<usize>> {
        self.failure.take().map_or(Ok(()), Err)?;
        let mut differing = Vec::new();
        for (position, block) in blocks.iter().enumerate() {
            let data = open(&self.resolve(&block.path)?).and_then(|file| read_block(&file, block.offset));
            if digest(&data.map_err(at(path_of(&block.path)))?) != block.digest {
                differing.push(position);
            }
        }
        Ok(differing)
    }

    pub(super) fn sync(&mut self) -> io::Result<()> {
        self.failure.take().map_or(Ok(()), Err)?;
        self.unsynced_bytes = 0;
        Ok(syncfs(File::open(self.volume)?)?)
    }

    fn resolve(&self, path: &[u8]) -> io::Result<PathBuf> {
        let path = path_of(path);
        if !path.components().all(|component| matches!(component, Component::Normal(_))) {
            return Err(io::Error::other("the path is outside the volume"));
        }
        Ok(self.volume.join(path))
    }

    fn apply(&mut self, path: &Path, change: Change) -> io::Result<()> {
        match change {
            Change::Directory { names } => self.make_directory(path, &names),
            Change::File { size } => self.make_file(path, size),
            Change::Symlink { target } => {
                remove(path)?;
                symlink(path_of(&target), path)
            }
            Change::HardLink { original } => {
                remove(path)?;
                fs::hard_link(self.resolve(&original)?, path)
            }
            Change::Fifo if keep_if(path, |present| present.file_type().is_fifo())?.is_some() => Ok(()),
            Change::Fifo => Ok(mkfifo(path, Mode::S_IRUSR | Mode::S_IWUSR)?),
            Change::Write { offset, data } => {
                open(path)?.write_all_at(&data, offset)?;
                self.unsynced_bytes += data.len();
                if self.unsynced_bytes >= MAX_UNSYNCED_BYTES { self.sync() } else { Ok(()) }
            }
            // The agent has chosen the owner of the volume itself, and may have kept it.
            Change::Attributes(Attributes { mode, .. }) if path == self.volume => unless_denied(set_mode(path, mode)),
            Change::Attributes(attributes) => set_attributes(path, &attributes),
        }
    }

    fn make_directory(&self, path: &Path, names: &[ByteBuf]) -> io::Result<()> {
        match keep_if(path, Metadata::is_dir)? {
            Some(present) => allow(path, &present, 0o700)?,
            None => return DirBuilder::new().mode(0o700).create(path),
        }
        for entry in fs::read_dir(path)? {
            let name = entry?.file_name();
            let is_marker = path == self.volume && name == INCOMPLETE_FILE;
            if !is_marker && names.binary_search(&bytes_of(&name)).is_err() {
                remove(&path.join(name))?;
            }
        }
        Ok(())
    }

    fn make_file(&mut self, path: &Path, size: u64) -> io::Result<()> {
        match keep_if(path, |present| present.is_file() && !self.claimed_inodes.contains(&present.ino()))? {
            Some(present) => {
                if present.nlink() > 1 {
                    self.claimed_inodes.insert(present.ino());
                }
                allow(path, &present, 0o600)?;
            }
            None => drop(File::options().write(true).create_new(true).mode(0o600).open(path)?),
        }
        // Blocks of zeros then need no write, and stay holes.
        open(path)?.set_len(size)
    }
}

fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(path)
}

fn metadata(path: &Path) -> io::Result<Option<Metadata>> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns what is at the path if it fits, and otherwise removes it.
fn keep_if(path: &Path, fits: impl FnOnce(&Metadata) -> bool) -> io::Result<Option<Metadata>> {
    let present = metadata(path)?.filter(fits);
    if present.is_none() {
        remove(path)?;
    }
    Ok(present)
}

/// An earlier pass may have made directories read-only.
fn remove(path: &Path) -> io::Result<()> {
    let Some(present) = metadata(path)? else { return Ok(()) };
    if !present.is_dir() {
        return fs::remove_file(path);
    }
    allow(path, &present, 0o700)?;
    for entry in fs::read_dir(path)? {
        remove(&entry?.path())?;
    }
    fs::remove_dir(path)
}

fn allow(path: &Path, present: &Metadata, bits: u32) -> io::Result<()> {
    if present.mode() & bits == bits { Ok(()) } else { set_mode(path, present.mode() | bits) }
}

fn set_mode(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode & 0o7777))
}

fn unless_denied(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        result => result,
    }
}

fn set_attributes(path: &Path, attributes: &Attributes) -> io::Result<()> {
    let present = fs::symlink_metadata(path)?;
    if present.is_file() || present.is_dir() {
        for name in xattr::list(path).into_iter().flatten().filter(|name| name.as_bytes().starts_with(XATTR_PREFIX)) {
            xattr::remove(path, name)?;
        }
        for (name, value) in &attributes.xattrs {
            xattr::set(path, path_of(name), value)?;
        }
    }
    // Only root can give files away. This comes before the mode, because it clears the set-user-ID bit.
    let uid = attributes.uid.unwrap_or(nix::unistd::geteuid().as_raw());
    let gid = attributes.gid.unwrap_or(nix::unistd::getegid().as_raw());
    if (uid, gid) != (present.uid(), present.gid()) {
        unless_denied(lchown(path, Some(uid), Some(gid)))?;
    }
    if !present.is_symlink() {
        set_mode(path, attributes.mode)?;
    }
    let modified = TimeSpec::new(attributes.modified.0, attributes.modified.1);
    Ok(utimensat(AT_FDCWD, path, &TimeSpec::UTIME_OMIT, &modified, UtimensatFlags::NoFollowSymlink)?)
}
