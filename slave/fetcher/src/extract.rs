//! Extracts archives into a sandbox.

use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    io::{self, BufRead, BufReader, Read},
    os::unix::fs::{PermissionsExt, symlink},
    path::{Path, PathBuf},
};

use flate2::read::MultiGzDecoder;

use crate::{context, paths};

const XZ_MEMORY_KB: u32 = 512 << 10;
const LINK_MAX: u64 = 4096;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Format {
    Tar,
    Zip,
    Gzip,
}

impl Format {
    pub(crate) fn of(name: &str) -> Option<Format> {
        match name.rsplit_once('.')? {
            (_, "tar" | "tgz" | "tbz2" | "txz") => Some(Format::Tar),
            (stem, "gz" | "bz2" | "xz") if stem.ends_with(".tar") => Some(Format::Tar),
            (_, "zip") => Some(Format::Zip),
            (_, "gz") => Some(Format::Gzip),
            _ => None,
        }
    }

    pub(crate) fn extract(self, file: File, name: &str, sandbox: &Path) -> io::Result<()> {
        let mut reader = BufReader::new(file);
        match self {
            Format::Zip => unzip(reader, sandbox),
            Format::Gzip => {
                let mut target = create(sandbox, &Path::new(name).with_extension(""))?;
                io::copy(&mut MultiGzDecoder::new(reader), &mut target).map(drop)
            }
            Format::Tar => match reader.fill_buf()? {
                [0x1f, 0x8b, ..] => untar(&mut MultiGzDecoder::new(reader), sandbox),
                [b'B', b'Z', b'h', ..] => untar(&mut bzip2::read::MultiBzDecoder::new(reader), sandbox),
                [0xfd, b'7', b'z', ..] => {
                    untar(&mut lzma_rust2::XzReader::new_mem_limit(reader, true, XZ_MEMORY_KB), sandbox)
                }
                _ => untar(&mut reader, sandbox),
            },
        }
    }
}

/// Creates or replaces a file in the sandbox, without writing through a link.
pub(crate) fn create(sandbox: &Path, path: &Path) -> io::Result<File> {
    File::create_new(vacate(sandbox, path)?).map_err(context(format!("cannot create {path:?}")))
}

/// Prepares `path`, and removes a file or link that is already there.
fn vacate(sandbox: &Path, path: &Path) -> io::Result<PathBuf> {
    let target = paths::prepare(sandbox, path)?;
    if ["stdout", "stderr"].iter().any(|log| target.starts_with(sandbox.join(log))) {
        return Err(io::Error::other(format!("{path:?} is reserved for the task's output; rename the file")));
    }
    if !paths::is_dir(&target) {
        paths::remove(&target)?;
    }
    Ok(target)
}

fn untar(reader: &mut dyn Read, sandbox: &Path) -> io::Result<()> {
    let mut archive = tar::Archive::new(reader);
    let mut directories = BTreeMap::new();
    for entry in archive.entries()? {
        let mut entry = entry?;
        let target = vacate(sandbox, &entry.path()?)?;
        if target == sandbox {
            continue;
        }
        if entry.header().entry_type().is_dir() {
            fs::create_dir_all(&target)?;
            directories.insert(target, entry.header().mode()?);
        } else {
            paths::unpack_entry(sandbox, &mut entry, &target)?;
        }
    }
    // Modes come last, because a directory may be read-only.
    for (directory, mode) in directories.iter().rev() {
        fs::set_permissions(directory, Permissions::from_mode(mode & 0o777))?;
    }
    // The checksum of a compressed stream is at its end.
    io::copy(archive.into_inner(), &mut io::sink()).map(drop)
}

fn unzip(reader: BufReader<File>, sandbox: &Path) -> io::Result<()> {
    let mut archive = zip::ZipArchive::new(reader)?;
    for index in 0..archive.len() {
        let mut entry = archive.by_index(index)?;
        let path = PathBuf::from(entry.name()?.into_owned());
        if entry.is_dir() {
            fs::create_dir_all(vacate(sandbox, &path)?)?;
        } else if entry.is_symlink() {
            symlink(io::read_to_string(entry.take(LINK_MAX))?, vacate(sandbox, &path)?)?;
        } else {
            let mut file = create(sandbox, &path)?;
            io::copy(&mut entry, &mut file)?;
            let mode = entry.unix_mode().map(|mode| mode & 0o777).filter(|mode| *mode != 0);
            file.set_permissions(Permissions::from_mode(mode.unwrap_or(0o644)))?;
        }
    }
    Ok(())
}
