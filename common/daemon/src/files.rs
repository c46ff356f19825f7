//! Writes files so that an interruption leaves the old content or the new one.

use std::{
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::Path,
};

use libprocess::os::{Durability, FileAccess};

pub fn write_public(path: &Path, text: &str) -> Result<(), String> {
    write(path, text, FileAccess::Public)
}

pub fn write_secret(path: &Path, text: &str) -> Result<(), String> {
    write(path, text, FileAccess::Private)
}

/// Like [`write_secret`], but keeps a different key that is there as `NAME.old-N`.
pub fn replace_key(path: &Path, text: &str) -> Result<(), String> {
    if read(path)?.is_some_and(|old| old != text) {
        let mut names = (1..1000).map(|number| path.with_added_extension(format!("old-{number}")));
        let kept = names.find(|name| !name.exists());
        let kept = kept.ok_or_else(|| format!("{} has too many old copies; delete some", path.display()))?;
        fs::copy(path, &kept).and_then(|_| File::open(&kept)?.sync_all()).map_err(|error| cannot_write(&kept, &error))?;
        eprintln!("the previous {} is kept as {}", path.display(), kept.display());
    }
    write_secret(path, text)
}

/// `None` if the file does not exist.
pub fn read(path: &Path) -> Result<Option<String>, String> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}: {error}; run as root", path.display())),
    }
}

pub fn remove(path: &Path) -> Result<(), String> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(cannot_write(path, &error)),
        _ => Ok(()),
    }
}

/// New directories get mode 0755 whatever the umask, because every user reads the authorities in them.
pub fn create_directory(path: &Path) -> Result<(), String> {
    let missing: Vec<_> = path.ancestors().take_while(|directory| !directory.exists()).collect();
    fs::create_dir_all(path).map_err(|error| cannot_write(path, &error))?;
    for directory in missing {
        fs::set_permissions(directory, Permissions::from_mode(0o755)).map_err(|error| cannot_write(directory, &error))?;
    }
    Ok(())
}

fn write(path: &Path, text: &str, access: FileAccess) -> Result<(), String> {
    let path = std::path::absolute(path).map_err(|error| cannot_write(path, &error))?;
    let directory = path.parent().unwrap_or(Path::new("/"));
    create_directory(directory)?;
    // The temporary file's name starts with a dot, so the configuration loader skips it.
    libprocess::os::replace_file(&path, text.as_bytes(), access, Durability::Synced)
        .map_err(|error| cannot_write(&path, &error))
}

fn cannot_write(path: &Path, error: &io::Error) -> String {
    let fix = if error.kind() == io::ErrorKind::PermissionDenied { "; run as root" } else { "" };
    format!("cannot write {}: {error}{fix}", path.display())
}
