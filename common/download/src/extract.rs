//! Extracts archives into a sandbox.

mod unzip;

use std::{
    fs::{self, File},
    io::{self, BufReader},
    path::{Path, PathBuf},
};

use crate::{
    compression,
    untar::{self, Destination},
    uploads::upload_mode,
};
use mesos_os::{context, paths};

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Format {
    Tar,
    /// An uploaded directory or private file. Release 0.5.0 packed these with modes such as 444 and 640.
    Upload,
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
        match self {
            Format::Zip => unzip::unpack(file, &mut Sandbox(sandbox)),
            Format::Gzip => {
                let mut target = create(sandbox, &Path::new(name).with_extension(""))?;
                io::copy(&mut compression::gunzip(BufReader::new(file)), &mut target).map(drop)
            }
            Format::Upload => untar::unpack_with_modes(&mut BufReader::new(file), &mut Sandbox(sandbox), upload_mode),
            Format::Tar => {
                let mut tar = compression::decompress(file)?;
                untar::unpack(&mut tar, &mut Sandbox(sandbox))?;
                // The checksum of a compressed stream is at its end.
                io::copy(&mut tar, &mut io::sink()).map(drop)
            }
        }
    }
}

/// Creates or replaces a file in the sandbox, without writing through a link.
pub(crate) fn create(sandbox: &Path, path: &Path) -> io::Result<File> {
    let mut sandbox = Sandbox(sandbox);
    let target = sandbox.place(path)?.ok_or_else(|| io::Error::other(format!("{path:?} is not a file name")))?;
    sandbox.remove(&target).and_then(|()| File::create_new(target)).map_err(context(format!("cannot create {path:?}")))
}

/// The canonical path of a sandbox.
struct Sandbox<'a>(&'a Path);

impl Destination for Sandbox<'_> {
    const KEEPS_OWNERS: bool = false;

    fn place(&mut self, path: &Path) -> io::Result<Option<PathBuf>> {
        let target = paths::prepare(self.0, path)?;
        if ["stdout", "stderr"].iter().any(|log| target.starts_with(self.0.join(log))) {
            return Err(io::Error::other(format!("{path:?} is reserved for the task's output; rename the file")));
        }
        Ok(Some(target).filter(|target| target != self.0))
    }

    fn find(&mut self, path: &Path) -> io::Result<PathBuf> {
        paths::prepare(self.0, path)
    }

    /// As with tar, a directory is replaced only if it is empty.
    fn remove(&mut self, target: &Path) -> io::Result<()> {
        if paths::is_dir(target) { fs::remove_dir(target) } else { paths::remove(target) }
    }
}
