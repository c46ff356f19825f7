//! Tests whether a directory's file system takes writes.

use std::{
    fs::{self, File},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::Path,
};

use nix::{errno::Errno, fcntl::OFlag, sys::statvfs::statvfs};

/// A file system is full with less than this, and less than 1 % of its total.
const MIN_FREE_BYTES: u64 = 64 << 20;
const MIN_FREE_INODES: u64 = 1000;

pub(super) fn probe(directory: &Path) -> io::Result<()> {
    let Err(error) = write_block(directory).and_then(|()| check_space(directory)) else { return Ok(()) };
    match error.raw_os_error().map(Errno::from_raw) {
        // These say nothing about the disk.
        Some(Errno::EMFILE | Errno::ENFILE | Errno::ENOMEM | Errno::ENOENT) => Ok(()),
        _ => Err(io::Error::new(error.kind(), format!("cannot use {}: {error}", directory.display()))),
    }
}

fn write_block(directory: &Path) -> io::Result<()> {
    let unnamed = File::options().write(true).mode(0o600).custom_flags(OFlag::O_TMPFILE.bits()).open(directory);
    let mut file = match unnamed {
        Err(error) if error.raw_os_error() == Some(Errno::EOPNOTSUPP as i32) => {
            let path = directory.join(".probe");
            let file = File::create(&path)?;
            fs::remove_file(path)?;
            file
        }
        file => file?,
    };
    file.write_all(&[1; 4096])?;
    file.sync_data()
}

fn check_space(directory: &Path) -> io::Result<()> {
    let space = statvfs(directory)?;
    let block = space.fragment_size();
    let lacking = if space.blocks_available() * block < MIN_FREE_BYTES.min(space.blocks() / 100 * block) {
        "space"
    } else if space.files_available() < MIN_FREE_INODES.min(space.files() / 100) {
        "inodes"
    } else {
        return Ok(());
    };
    Err(io::Error::new(io::ErrorKind::StorageFull, format!("its file system has almost no {lacking} left")))
}
