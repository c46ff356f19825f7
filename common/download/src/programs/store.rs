//! The directory `programs` of an agent: what is installed, and what uses it. Everything here blocks.
//!
//! ```text
//! KEY/            one installation
//! KEY.installed   it is complete and on disk
//! KEY.checksums   those of its files
//! KEY.unused      its time is that of the first collection that found no holder
//! holders/HASH    a container or a volume, and its program
//! ```

use std::{
    collections::BTreeSet,
    fs::{self, File, Permissions},
    io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use libprocess::os::{Durability, FileAccess, checked_json};
use mesos_protocol::roles::Role;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::{Consumer, Request, search};
use crate::integrity::Verifier;
use mesos_os::{context, paths};

pub(super) const INSTALLED: &str = "installed";
pub(super) const CHECKSUMS: &str = "checksums";
const UNUSED: &str = "unused";
const HOLDERS: &str = "holders";
const VERSION: u64 = 1;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Holder {
    version: u64,
    /// It holds its program for as long as this exists.
    path: PathBuf,
    /// `None` stands for the host's own program.
    program: Option<String>,
}

impl Holder {
    pub(super) fn read(file: &Path) -> io::Result<Option<Holder>> {
        let text = match fs::read(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            text => text?,
        };
        let file = file.display();
        let holder: Holder = checked_json::decode(&text).map_err(context(format!("remove the damaged file {file}")))?;
        if holder.version > VERSION {
            return Err(io::Error::other(format!("{file} is from a newer release; upgrade the agent")));
        }
        Ok(Some(holder))
    }
}

pub(super) struct Store {
    root: PathBuf,
    /// Keeps a new holder from appearing during a collection.
    lock: Mutex<()>,
    verifier: Verifier,
}

fn digest(text: &str) -> String {
    format!("{:.32}", hex::encode(Sha256::digest(text)))
}

fn has_data(volume: &Path) -> bool {
    fs::read_dir(volume).into_iter().flatten().flatten().any(|entry| entry.file_name() != "lost+found")
}

fn resolved(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Forgets the program of a destroyed volume, whose directory may stay. Blocks.
///
/// # Errors
/// Its record cannot be removed.
pub fn release(work_dir: &Path, volume: &Path) -> io::Result<()> {
    paths::remove(&Store::new(work_dir).holder_file(volume))
}

impl Store {
    pub(super) fn new(work_dir: &Path) -> Store {
        Store { root: resolved(work_dir).join("programs"), lock: Mutex::default(), verifier: Verifier::default() }
    }

    /// It depends on the store's path, because conda writes that into the files.
    pub(super) fn key(&self, role: &Role, request: &Request) -> String {
        digest(&format!("{}\n{role}\n{}\n{}", self.root.display(), request.conda.join(" "), request.maven.join(" ")))
    }

    pub(super) fn directory(&self, key: &str) -> PathBuf {
        self.root.join(key)
    }

    pub(super) fn is_installed(&self, key: &str) -> bool {
        let directory = self.directory(key);
        directory.is_dir() && directory.with_extension(INSTALLED).exists()
    }

    /// It is not installed again unasked, because tasks may be running it.
    pub(super) fn verify(&self, key: &str) -> io::Result<()> {
        let directory = self.directory(key);
        let list = directory.with_extension(CHECKSUMS);
        let Some(file) = self.verifier.find_damage(&directory, &list)? else { return Ok(()) };
        Err(io::Error::other(format!(
            "{} is damaged or was changed; on the agent, remove {} to install the program again, or {} to accept the change",
            file.display(),
            directory.with_extension(INSTALLED).display(),
            list.display()
        )))
    }

    fn holder_file(&self, path: &Path) -> PathBuf {
        self.root.join(HOLDERS).join(digest(&resolved(path).to_string_lossy()))
    }

    /// The key of the program to install, which the container then holds. `None` stands for the host's own program.
    pub(super) fn choose(&self, request: &Request, consumer: &Consumer) -> io::Result<Option<String>> {
        let mut uses_own = search::has_own_program(request, &consumer.search_path);
        for volume in &consumer.volumes {
            if Holder::read(&self.holder_file(volume))?.is_some_and(|holder| holder.program.is_some()) {
                uses_own = false;
            } else if has_data(volume)
                && let Some(missing) = search::first_missing(&request.provides, &consumer.search_path)
            {
                return Err(io::Error::other(format!(
                    "the volume has data from a program that the agent did not install, and {missing} is not on PATH; \
                     put it back, or choose a version that can read the data with `--set version=VERSION`"
                )));
            }
        }
        if uses_own {
            return Ok(None);
        }
        let key = self.key(&consumer.role, request);
        self.hold(&consumer.record, Some(&key))?;
        Ok(Some(key))
    }

    /// Records the program of a container or a volume.
    pub(super) fn hold(&self, path: &Path, key: Option<&str>) -> io::Result<()> {
        let _lock = self.lock.lock();
        let holders = self.root.join(HOLDERS);
        fs::create_dir_all(&holders).map_err(context(format!("cannot create {}", holders.display())))?;
        fs::set_permissions(&self.root, Permissions::from_mode(0o755))?;
        let new = self.root.join("holder.new");
        let holder = Holder { version: VERSION, path: path.to_owned(), program: key.map(str::to_owned) };
        let bytes = checked_json::encode(&holder)?;
        libprocess::os::replace_file_via(&self.holder_file(path), &new, &bytes, FileAccess::Umask, Durability::Synced)?;
        if let Some(key) = key {
            paths::remove(&self.directory(key).with_extension(UNUSED))?;
        }
        Ok(())
    }

    pub(super) fn collect(&self, delay: Duration) -> io::Result<()> {
        let _lock = self.lock.lock();
        if !self.root.exists() {
            return Ok(());
        }
        let held = self.prune_holders()?;
        for entry in fs::read_dir(&self.root)? {
            let entry = entry?;
            let key = entry.file_name().to_string_lossy().into_owned();
            let directory = entry.path();
            if key == HOLDERS || held.contains(&key) || !paths::is_dir(&directory) {
                continue;
            }
            let unused = directory.with_extension(UNUSED);
            let since = File::options().create(true).append(true).open(&unused)?.metadata()?.modified()?;
            if !self.is_installed(&key) || since.elapsed().unwrap_or_default() >= delay {
                // The marker goes first, so that a partly removed program is never used.
                for path in [directory.with_extension(INSTALLED), directory.with_extension(CHECKSUMS), unused, directory] {
                    paths::remove(&path)?;
                }
            }
        }
        Ok(())
    }

    /// Removes the holders that are gone, and returns the programs of the others.
    fn prune_holders(&self) -> io::Result<BTreeSet<String>> {
        let mut held = BTreeSet::new();
        for entry in fs::read_dir(self.root.join(HOLDERS))? {
            let file = entry?.path();
            let Some(holder) = Holder::read(&file)? else { continue };
            if holder.path.try_exists().unwrap_or(true) {
                held.extend(holder.program);
            } else {
                paths::remove(&file)?;
            }
        }
        Ok(held)
    }
}
