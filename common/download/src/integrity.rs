//! Finds damage in an image layer or an installed program, from a list of its files' checksums. Everything here blocks.
//!
//! Reading a whole tree is too slow for every launch, so each is checked at its first use after the agent's start.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use libprocess::os::{Durability, FileAccess, checked_json};
use nix::fcntl::OFlag;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

const VERSION: u32 = 1;
/// Beyond this many, all trees are checked again.
const MAX_REMEMBERED: usize = 10_000;

#[derive(Serialize, Deserialize)]
struct List {
    version: u32,
    /// Each with its path below the root, which is empty if the root is a file.
    files: Vec<(String, u32)>,
}

pub(crate) fn crc32(file: &File) -> io::Result<u32> {
    let mut hasher = crc32fast::Hasher::new();
    let mut buffer = vec![0; 64 << 10];
    let mut offset = 0;
    while let length @ 1.. = file.read_at(&mut buffer, offset)? {
        hasher.update(&buffer[..length]);
        offset += length as u64;
    }
    Ok(hasher.finalize())
}

fn crc32_at(path: &Path) -> io::Result<u32> {
    crc32(&File::options().read(true).custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits()).open(path)?)
}

/// Writes the checksums of the regular files in `root` to the file `list`.
pub fn record(root: &Path, list: &Path, includes: fn(&Path) -> bool) -> io::Result<()> {
    let mut files = Vec::new();
    let mut pending = vec![(root.to_owned(), root.symlink_metadata()?.file_type())];
    while let Some((path, kind)) = pending.pop() {
        if kind.is_dir() {
            for entry in fs::read_dir(&path)? {
                let entry = entry?;
                pending.push((entry.path(), entry.file_type()?));
            }
        } else if kind.is_file()
            && includes(&path)
            && let Some(name) = path.strip_prefix(root).ok().and_then(Path::to_str)
        {
            files.push((name.to_owned(), crc32_at(&path)?));
        }
    }
    libprocess::os::replace_file(
        list,
        &checked_json::encode(&List { version: VERSION, files })?,
        FileAccess::Private,
        Durability::Synced,
    )
}

/// Remembers the trees that were intact.
#[derive(Default)]
pub struct Verifier(Mutex<BTreeSet<PathBuf>>);

impl Verifier {
    /// Returns a file that is damaged or missing. A tree without a list passes, because earlier releases wrote none.
    pub fn find_damage(&self, root: &Path, list: &Path) -> io::Result<Option<PathBuf>> {
        if self.0.lock().contains(root) {
            return Ok(None);
        }
        let damaged = find_damage(root, list)?;
        if damaged.is_none() {
            let mut intact = self.0.lock();
            if intact.len() >= MAX_REMEMBERED {
                intact.clear();
            }
            intact.insert(root.to_owned());
        }
        Ok(damaged)
    }
}

fn find_damage(root: &Path, list: &Path) -> io::Result<Option<PathBuf>> {
    let bytes = match fs::read(list) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        bytes => bytes?,
    };
    let Ok(List { files, .. }) = checked_json::decode(&bytes) else {
        return Ok(Some(list.to_owned()));
    };
    for (name, expected) in files {
        let path = if name.is_empty() { root.to_owned() } else { root.join(name) };
        match crc32_at(&path) {
            Ok(found) if found == expected => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound && error.raw_os_error() != Some(nix::libc::EIO) => {
                return Err(mesos_os::context(format!("cannot read {}", path.display()))(error));
            }
            _ => return Ok(Some(path)),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn reads_version_1() {
        let directory = tempfile::tempdir().unwrap();
        let [file, list] = ["file", "list"].map(|name| directory.path().join(name));
        fs::write(&list, r#"{"crc32":"7055897e","version":1,"files":[["file",891568578]]}"#).unwrap();
        assert_eq!(find_damage(directory.path(), &list).unwrap(), Some(file.clone()));
        fs::write(&file, "abc").unwrap();
        assert_eq!(find_damage(directory.path(), &list).unwrap(), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn names_the_damaged_file(in_list: bool, kind in 0..3, at in 10_usize..50, bit in 0_u8..8) {
            let directory = tempfile::tempdir().unwrap();
            let [root, file, list] = ["tree", "tree/bin/db", "list"].map(|name| directory.path().join(name));
            fs::create_dir_all(root.join("bin")).unwrap();
            fs::write(&file, [7; 100]).unwrap();
            std::os::unix::fs::symlink("..", root.join("loop")).unwrap();
            record(&root, &list, |_| true).unwrap();
            fs::write(root.join("added"), "").unwrap();
            prop_assert_eq!(find_damage(&root, &list).unwrap(), None);

            let victim = if in_list { list.clone() } else { file };
            let mut bytes = fs::read(&victim).unwrap();
            match kind {
                0 => bytes[at] ^= 1_u8 << bit,
                1 => bytes[at..].fill(0),
                _ => bytes.truncate(at),
            }
            fs::write(&victim, bytes).unwrap();
            prop_assert_eq!(find_damage(&root, &list).unwrap(), Some(victim));
        }
    }
}
