//! Unpacks zip archives as Info-ZIP's `unzip` does.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, BufReader, Read},
    os::unix::{ffi::OsStringExt, fs::symlink},
    path::{Path, PathBuf},
};

use jiff::{civil::DateTime, tz::TimeZone};
use nix::sys::{stat::SFlag, time::TimeSpec};
use zip::{ExtraField, System, ZipArchive, read::ZipFile};

use super::Sandbox;
use crate::{
    attributes::{Attributes, Directories},
    untar::Destination,
};
use mesos_os::{context, paths};

const LINK_MAX: u64 = 4096;

type Entry<'a> = ZipFile<'a, BufReader<File>>;

pub(super) fn unpack(file: File, sandbox: &mut Sandbox<'_>) -> io::Result<()> {
    let mut archive = ZipArchive::new(BufReader::new(file))?;
    let mut directories = Directories::default();
    for index in 0..archive.len() {
        let mut entry = archive.by_index(index)?;
        let name = name(&entry)?;
        let is_directory = name.ends_with(b"/");
        let path = PathBuf::from(OsString::from_vec(name));
        let Some(target) = sandbox.place(&path)? else { continue };
        let attributes = Attributes { mode: mode(&entry, is_directory), owner: None, modified: modified(&entry) };
        let failed = || context(format!("cannot extract {path:?}"));
        if !(is_directory && paths::is_dir(&target)) {
            sandbox.remove(&target).map_err(failed())?;
        }
        if is_directory {
            directories.create(target, attributes).map_err(failed())?;
        } else {
            create(&mut entry, &target).and_then(|()| attributes.apply(&target)).map_err(failed())?;
        }
    }
    directories.finish()
}

fn create(entry: &mut Entry<'_>, target: &Path) -> io::Result<()> {
    if !entry.is_symlink() {
        return io::copy(entry, &mut File::create_new(target)?).map(drop);
    }
    let mut original = Vec::new();
    entry.take(LINK_MAX).read_to_end(&mut original)?;
    symlink(OsString::from_vec(original), target)
}

fn name(entry: &Entry<'_>) -> io::Result<Vec<u8>> {
    if entry.system() == System::Unix {
        return Ok(entry.name_raw().to_vec());
    }
    // Some archivers on Windows separate directories with backslashes.
    let name = entry.name()?;
    Ok(if name.contains('/') { name.into_owned() } else { name.replace('\\', "/") }.into_bytes())
}

fn mode(entry: &Entry<'_>, is_directory: bool) -> u32 {
    let stored = entry.unix_mode().filter(|mode| mode & 0o777 != 0);
    match stored {
        // DOS has only a read-only flag, which does not apply to directories.
        Some(mode) if entry.system() == System::Dos && !is_directory => mode & 0o644,
        Some(mode) if entry.system() != System::Dos && (!is_directory || mode & SFlag::S_IFDIR.bits() != 0) => mode & 0o777,
        _ if is_directory => 0o755,
        _ => 0o644,
    }
}

/// Prefers the Unix timestamp. The standard field has the local time of an unknown zone, in steps of two seconds.
fn modified(entry: &Entry<'_>) -> Option<TimeSpec> {
    for field in entry.extra_data_fields() {
        if let ExtraField::ExtendedTimestamp(times) = field
            && let Some(seconds) = times.mod_time()
        {
            return Some(TimeSpec::new(seconds.into(), 0));
        }
    }
    let time = entry.last_modified()?;
    let [month, day, hour, minute, second] =
        [time.month(), time.day(), time.hour(), time.minute(), time.second()].map(u8::cast_signed);
    let local = DateTime::new(time.year().cast_signed(), month, day, hour, minute, second, 0).ok()?;
    Some(TimeSpec::new(TimeZone::system().to_timestamp(local).ok()?.as_second(), 0))
}
