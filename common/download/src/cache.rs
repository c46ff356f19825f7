//! The download cache. It evicts the least recently used file; a reader keeps its open descriptor.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read},
    os::unix::{ffi::OsStrExt, fs::DirBuilderExt},
    path::{Path, PathBuf},
};

use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::integrity::crc32;
use mesos_os::{context, paths};

const ENTRIES_MAX: usize = 4096;

/// The task's uid and the URI. Users may have different rights to the same source.
pub(crate) type Key = (Option<u32>, String);

pub(crate) struct Cache {
    directory: PathBuf,
    pub(crate) capacity: u64,
    index: Mutex<Index>,
}

#[derive(Default)]
struct Index {
    entries: BTreeMap<Key, Entry>,
    /// Includes the files that are being written.
    used: u64,
    clock: u64,
}

struct Entry {
    /// Deletes the file when dropped.
    path: tempfile::TempPath,
    size: u64,
    checksum: u32,
    last_used: u64,
}

impl Index {
    fn tick(&mut self) -> u64 {
        self.clock += 1;
        self.clock
    }

    fn remove(&mut self, key: &Key) -> Option<Entry> {
        self.entries.remove(key).inspect(|entry| self.used -= entry.size)
    }
}

impl Cache {
    pub(crate) fn open(configured: Option<&Path>, work_dir: &Path, capacity: u64) -> io::Result<Cache> {
        let directory = match configured {
            Some(parent) => {
                fs::create_dir_all(parent)
                    .map_err(context(format!("cannot create --fetcher_cache_dir {}", parent.display())))?;
                // The directory may hold other files, or the caches of other agents.
                parent.join(format!("cache-{:.16}", hex::encode(Sha256::digest(work_dir.as_os_str().as_bytes()))))
            }
            None => work_dir.join("fetch/cache"),
        };
        paths::remove(&directory)?;
        Ok(Cache { directory, capacity, index: Mutex::default() })
    }

    pub(crate) fn used(&self) -> u64 {
        self.index.lock().used
    }

    pub(crate) fn contains(&self, key: &Key) -> bool {
        self.index.lock().entries.contains_key(key)
    }

    /// Drops a file that is missing or damaged.
    pub(crate) fn get(&self, key: &Key) -> Option<File> {
        let mut index = self.index.lock();
        let now = index.tick();
        let entry = index.entries.get_mut(key)?;
        entry.last_used = now;
        let (path, expected) = (entry.path.to_path_buf(), entry.checksum);
        drop(index);
        match File::open(&path) {
            Ok(file) if crc32(&file).is_ok_and(|found| found == expected) => return Some(file),
            Ok(_) => tracing::warn!("dropping the damaged file {} from the fetcher's cache", path.display()),
            Err(_) => {}
        }
        // The file is deleted after the lock is released.
        let _removed = self.index.lock().remove(key);
        None
    }

    /// Copies `file` into the cache if it fits.
    pub(crate) fn insert(&self, key: Key, file: &File) -> io::Result<()> {
        let size = file.metadata()?.len();
        if size > self.capacity || !self.reserve(size) {
            return Ok(());
        }
        let copied = self.copy(file.take(size)).and_then(|path| Ok((path, crc32(file)?)));
        let mut index = self.index.lock();
        let (path, checksum) = copied.inspect_err(|_| index.used -= size)?;
        index.remove(&key);
        let last_used = index.tick();
        index.entries.insert(key, Entry { path, size, checksum, last_used });
        Ok(())
    }

    fn reserve(&self, size: u64) -> bool {
        // Declared first, so the files are deleted after the lock is released.
        let mut evicted = Vec::new();
        let mut index = self.index.lock();
        while index.used + size > self.capacity || index.entries.len() >= ENTRIES_MAX {
            let oldest = index.entries.iter().min_by_key(|(_, entry)| entry.last_used).map(|(key, _)| key.clone());
            let Some(oldest) = oldest else { return false };
            evicted.push(index.remove(&oldest));
        }
        index.used += size;
        true
    }

    fn copy(&self, mut content: impl Read) -> io::Result<tempfile::TempPath> {
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let mut copy = tempfile::NamedTempFile::with_prefix_in("file-", &self.directory)?;
        io::copy(&mut content, copy.as_file_mut())?;
        Ok(copy.into_temp_path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evicts_least_recently_used() {
        let directory = tempfile::tempdir().unwrap();
        let source = directory.path().join("source");
        let open = || Cache::open(Some(directory.path()), Path::new("/agent"), 10).unwrap();
        let cache = open();
        let get = |name: &str| cache.get(&(None, name.into())).map(|file| io::read_to_string(file).unwrap());
        let put = |name: &str| {
            fs::write(&source, name).unwrap();
            cache.insert((None, name.into()), &File::open(&source).unwrap()).unwrap();
        };
        put("aaaa");
        put("bbbb");
        assert_eq!(get("aaaa").unwrap(), "aaaa");
        put("ccc");
        put("larger than the cache");
        assert_eq!(["aaaa", "bbbb", "ccc"].map(|name| get(name).is_some()), [true, false, true]);
        assert_eq!((cache.used(), fs::read_dir(&cache.directory).unwrap().count()), (7, 2));

        open();
        assert_eq!((get("aaaa"), cache.used()), (None, 3));
        assert!(source.exists());

        put("dddd");
        fs::write(&cache.index.lock().entries[&(None, "dddd".into())].path, "dded").unwrap();
        assert_eq!((get("dddd"), cache.used()), (None, 3));
    }
}
