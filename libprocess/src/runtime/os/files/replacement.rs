//! Atomic file replacement: writes a temporary file, and renames it.

use std::{
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown},
    path::Path,
};

use super::real::sync_folder_of;
use crate::runtime::os::random::random_u64;

/// Whether a replacement survives a crash of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// The file and its directory are synced.
    Synced,
    /// Nothing is synced, so a crash may leave the file damaged. For content that can be rebuilt.
    Unsynced,
}

/// The permissions of the new file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileAccess {
    /// Mode 0600.
    Private,
    /// Mode 0600, with this user id and group id.
    PrivateTo(u32, u32),
    /// Mode 0644, whatever the umask.
    Public,
    /// What the umask allows.
    Umask,
}

/// Creates or replaces a file, so that readers see its old content or the new one. Blocks.
///
/// The temporary file has a unique name that starts with a dot, so writers need no lock.
pub fn replace(path: &Path, bytes: &[u8], access: FileAccess, durability: Durability) -> io::Result<()> {
    let temporary = path.with_file_name(format!(".tmp-{:x}", random_u64()));
    replace_via(path, &temporary, bytes, access, durability)
}

/// Like [`replace`], for one writer at a time. With a fixed temporary name, the leftovers of crashes do not accumulate.
pub fn replace_via(
    path: &Path,
    temporary: &Path,
    bytes: &[u8],
    access: FileAccess,
    durability: Durability,
) -> io::Result<()> {
    let mut file = create(temporary, access)?;
    let mut write_and_rename = || {
        file.write_all(bytes)?;
        match access {
            FileAccess::PrivateTo(user, group) => fchown(&file, Some(user), Some(group))?,
            FileAccess::Public => file.set_permissions(Permissions::from_mode(0o644))?,
            FileAccess::Private | FileAccess::Umask => {}
        }
        if durability == Durability::Synced {
            file.sync_all()?;
        }
        fs::rename(temporary, path)
    };
    if let Err(error) = write_and_rename() {
        let _ = fs::remove_file(temporary);
        return Err(error);
    }
    if durability == Durability::Synced { sync_folder_of(path) } else { Ok(()) }
}

fn create(temporary: &Path, access: FileAccess) -> io::Result<File> {
    let mode = if access == FileAccess::Umask { 0o666 } else { 0o600 };
    let open = || File::options().write(true).create_new(true).mode(mode).open(temporary);
    match open() {
        // A leftover is not reused, because it may be a link or have other permissions.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => fs::remove_file(temporary).and_then(|()| open()),
        opened => opened,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, symlink};

    use super::*;

    #[test]
    fn replaces_content_and_mode() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let plain = File::create(&path).unwrap().metadata().unwrap();
        for (access, mode) in [
            (FileAccess::Private, 0o600),
            (FileAccess::Public, 0o644),
            (FileAccess::PrivateTo(plain.uid(), plain.gid()), 0o600),
            (FileAccess::Umask, plain.mode() & 0o777),
        ] {
            for durability in [Durability::Synced, Durability::Unsynced] {
                let text = format!("{access:?} {durability:?}");
                replace(&path, text.as_bytes(), access, durability).unwrap();
                assert_eq!(fs::read_to_string(&path).unwrap(), text);
                assert_eq!(path.metadata().unwrap().mode() & 0o777, mode, "{text}");
            }
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }

    #[test]
    fn leftover_link_is_not_followed() {
        let directory = tempfile::tempdir().unwrap();
        let [path, temporary, other] = ["file", "file.tmp", "other"].map(|name| directory.path().join(name));
        symlink(&other, &temporary).unwrap();
        replace_via(&path, &temporary, b"new", FileAccess::Private, Durability::Synced).unwrap();
        assert_eq!(fs::read(path).unwrap(), b"new");
        assert!(!other.exists());
    }

    #[test]
    fn failure_leaves_no_temporary_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("directory");
        fs::create_dir(&path).unwrap();
        replace(&path, b"new", FileAccess::Private, Durability::Synced).unwrap_err();
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
