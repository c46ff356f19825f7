//! Unpacks tar archives, for sandboxes and for image layers.

mod pax;

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use nix::sys::{stat::Mode, time::TimeSpec};
use tar::{Entry, EntryType};

use crate::attributes::{Attributes, Directories};
use mesos_os::{context, paths};
use pax::Pax;

const BLOCK: usize = 512;

/// GNU tar's entry for a directory in an incremental archive.
const DUMPED_DIRECTORY: u8 = b'D';

/// GNU tar's entry for the name of the archive.
const LABEL: u8 = b'V';

/// GNU tar's entry for the rest of a file that starts in another volume.
const CONTINUATION: u8 = b'M';

/// Decides where the entries of an archive go. In the paths that it returns, only the last component may be a link.
pub trait Destination {
    /// Whether owners and the setuid, setgid and sticky bits are kept.
    const KEEPS_OWNERS: bool;

    /// Creates the parent directories of the entry `path`, and returns its place, or `None` to skip it.
    ///
    /// # Errors
    /// The path is not allowed.
    fn place(&mut self, path: &Path) -> io::Result<Option<PathBuf>>;

    /// Finds the file `path` that a hard link refers to.
    ///
    /// # Errors
    /// The path is not allowed.
    fn find(&mut self, path: &Path) -> io::Result<PathBuf>;

    /// Removes whatever is at the place `target`.
    ///
    /// # Errors
    /// It cannot or must not be replaced.
    fn remove(&mut self, target: &Path) -> io::Result<()>;
}

/// Unpacks an uncompressed archive. Skips devices.
///
/// # Errors
/// Names the entry.
pub fn unpack(tar: &mut dyn Read, destination: &mut impl Destination) -> io::Result<()> {
    unpack_with_modes(tar, destination, std::convert::identity)
}

/// `new_mode` turns an entry's mode into that of its file or directory.
pub(crate) fn unpack_with_modes(
    tar: &mut dyn Read,
    destination: &mut impl Destination,
    new_mode: fn(u32) -> u32,
) -> io::Result<()> {
    let mut archive = tar::Archive::new(skip_label(tar)?);
    let mut directories = Directories::default();
    for entry in archive.entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_pax_global_extensions() {
            continue;
        }
        let pax = Pax::read(&mut entry)?;
        let path = match &pax.sparse_name {
            Some(name) => name.clone(),
            None => entry.path()?.into_owned(),
        };
        if let Some(target) = destination.place(&path)? {
            unpack_to(&mut entry, &pax, target, destination, &mut directories, new_mode)
                .map_err(context(format!("cannot extract {path:?}")))?;
        }
    }
    directories.finish()
}

/// The tar library cannot read a label, because its size field is empty.
fn skip_label(tar: &mut dyn Read) -> io::Result<impl Read> {
    let mut first = Vec::new();
    Read::take(&mut *tar, BLOCK as u64).read_to_end(&mut first)?;
    if first.len() == BLOCK {
        let header = tar::Header::from_byte_slice(&first);
        if header.entry_type().as_byte() == LABEL && header.as_old().size == [0; 12] {
            first.clear();
        }
    }
    Ok(io::Cursor::new(first).chain(tar))
}

fn unpack_to<D: Destination>(
    entry: &mut Entry<'_, impl Read>,
    pax: &Pax,
    target: PathBuf,
    destination: &mut D,
    directories: &mut Directories,
    new_mode: fn(u32) -> u32,
) -> io::Result<()> {
    let new_attributes = |header: &tar::Header| -> io::Result<Attributes> {
        let stored = attributes(header, pax, D::KEEPS_OWNERS)?;
        Ok(Attributes { mode: new_mode(stored.mode), ..stored })
    };
    match entry.header().entry_type() {
        EntryType::Char | EntryType::Block => destination.remove(&target),
        EntryType::Link => {
            let original = destination.find(&entry.link_name()?.unwrap_or_default())?;
            // tar stores a file that is named twice as a link to itself.
            if original == target {
                return target.symlink_metadata().map(drop);
            }
            destination.remove(&target)?;
            fs::hard_link(original, target)
        }
        // A sparse file has a placeholder for a name, which tar may have cut off after a slash.
        _ if !pax.is_sparse && is_directory(entry) => {
            if !paths::is_dir(&target) {
                destination.remove(&target)?;
            }
            directories.create(target, new_attributes(entry.header())?)
        }
        _ => {
            destination.remove(&target)?;
            create(entry, pax, &target)?;
            new_attributes(entry.header())?.apply(&target)
        }
    }
}

/// See [`crate::untar::unpack_entry`].
pub(crate) fn unpack_one(root: &Path, entry: &mut Entry<'_, impl Read>, target: &Path) -> io::Result<()> {
    match entry.header().entry_type() {
        EntryType::Char | EntryType::Block => Ok(()),
        EntryType::Link => fs::hard_link(paths::prepare(root, &entry.link_name()?.unwrap_or_default())?, target),
        _ => Pax::read(entry).and_then(|pax| create(entry, &pax, target)),
    }
}

fn is_directory(entry: &Entry<'_, impl Read>) -> bool {
    match entry.header().entry_type() {
        EntryType::Directory => true,
        // The oldest format has no type for directories.
        EntryType::Regular => entry.path_bytes().ends_with(b"/"),
        other => other.as_byte() == DUMPED_DIRECTORY,
    }
}

/// Creates a file, a symbolic link or a FIFO.
fn create(entry: &mut Entry<'_, impl Read>, pax: &Pax, target: &Path) -> io::Result<()> {
    match entry.header().entry_type() {
        EntryType::Fifo => Ok(nix::unistd::mkfifo(target, Mode::from_bits_truncate(entry.header().mode()?))?),
        kind if kind.as_byte() == CONTINUATION => Err(io::Error::other("multi-volume archives are not supported")),
        _ if pax.is_sparse => pax.expand(entry, &mut File::create_new(target)?),
        _ => entry.unpack(target).map(drop),
    }
}

fn attributes(header: &tar::Header, pax: &Pax, keeps_owners: bool) -> io::Result<Attributes> {
    // Times before 1970 are stored in two's complement.
    let seconds = header.mtime().ok().map(|seconds| TimeSpec::new(seconds.cast_signed(), 0));
    let modified = pax.modified.or(seconds);
    if !keeps_owners {
        return Ok(Attributes { mode: header.mode()? & 0o777, owner: None, modified });
    }
    let id = |id: u64| u32::try_from(id).map_err(context(format!("invalid owner {id}")));
    let owner = (id(header.uid()?)?, id(header.gid()?)?);
    Ok(Attributes { mode: header.mode()? & 0o7777, owner: Some(owner), modified })
}

/// Writes a tar entry to `target`, which [`paths::prepare`] returned and which is free unless both are directories. Skips devices.
/// Prefer [`unpack`], which also restores the names and attributes of sparse files.
///
/// # Errors
/// A hard link to a file outside `root`, or an I/O error.
pub fn unpack_entry(root: &Path, entry: &mut tar::Entry<'_, impl Read>, target: &Path) -> io::Result<()> {
    let unpacked = unpack_one(root, entry, target);
    unpacked.map_err(|error| context(format!("cannot extract {:?}", entry.path().unwrap_or_default()))(error))
}
