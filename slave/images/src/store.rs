//! The image store. Everything here blocks.
//!
//! ```text
//!   v1/images/KEY             an image's name, layers, settings and digest, in JSON
//!   v1/layers/DIGEST.overlay  an unpacked layer; DIGEST.tar for the copy backend
//!   v1/checksums/LAYER        those of the files in the layer of that name
//!   v1/staging/NAME/          work in progress, locked by its process
//!   v1/agents/HASH            a link to an agent's provisioner directory, which holds CONTAINER/N/lease
//! ```
//!
//! A layer is named by the digest of its uncompressed content. An unpacked layer that depends on the layers below it is named
//! by a digest of its own and all of theirs.
//!
//! A lease lists layers. It is written before the layers are looked for, under a lock that excludes pruning.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{DirBuilderExt, MetadataExt, symlink},
    },
    path::{Path, PathBuf},
};

use libprocess::os::{Durability, FileAccess, checked_json};
use mesos_download::integrity::Verifier;
use mesos_os::{context, paths};
use mesos_protocol::images::ImageDigest;
use serde::{Deserialize, Serialize};

use crate::{backend::Backend, config::Settings, digest::Digest, name::Name};

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Store(PathBuf);

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredImage {
    pub(crate) name: String,
    /// The names of the stored layers, lowest first.
    pub(crate) layers: Vec<Digest>,
    pub(crate) settings: Settings,
    /// Release 0.6.0 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) digest: Option<ImageDigest>,
}

/// An empty directory that is locked, and removed when this is dropped.
pub(crate) struct Staging {
    pub(crate) path: PathBuf,
    pub(crate) lock: File,
}

impl Drop for Staging {
    fn drop(&mut self) {
        // The next sweep tries again.
        let _ = paths::remove(&self.path);
    }
}

impl Store {
    /// Creates the store if needed, and registers an agent's provisioner directory.
    pub(crate) fn open(directory: &Path, containers: &Path) -> io::Result<Store> {
        let store = Store(private_dir(&directory.join("v1"))?);
        for name in ["images", "layers", "checksums", "staging", "agents"] {
            private_dir(&store.0.join(name))?;
        }
        let _lock = store.lock(File::lock)?;
        for link in list(&store.0.join("agents"))?.iter().filter(|link| matches!(link.try_exists(), Ok(false))) {
            paths::remove(link)?;
        }
        let link = store.0.join("agents").join(Digest::of(containers.as_os_str().as_bytes()).hex());
        if !link.is_symlink() {
            symlink(containers, link)?;
        }
        Ok(store)
    }

    pub(crate) fn layer(&self, digest: &Digest, backend: Backend) -> PathBuf {
        self.0.join("layers").join(digest.hex()).with_extension(backend.extension())
    }

    pub(crate) fn checksums(&self, layer: &Path) -> PathBuf {
        self.0.join("checksums").join(layer.file_name().unwrap_or_default())
    }

    /// Renames a damaged layer, so that it is pulled again. Containers may have it mounted, so it stays until it is pruned.
    pub(crate) fn discard_if_damaged(&self, layer: &Path, verifier: &Verifier) -> io::Result<()> {
        let inode = || layer.symlink_metadata().ok().map(|metadata| metadata.ino());
        let Some(checked) = inode() else { return Ok(()) };
        let Some(file) = verifier.find_damage(layer, &self.checksums(layer))? else { return Ok(()) };
        let _lock = self.lock(File::lock)?;
        // Another launch may have replaced it meanwhile.
        if inode() == Some(checked) {
            tracing::warn!("{} is damaged, so its layer is pulled again", file.display());
            fs::rename(layer, layer.with_extension(format!("damaged-{checked}")))?;
        }
        Ok(())
    }

    /// A damaged record counts as missing, so the image is pulled again.
    pub(crate) fn image(&self, key: &Digest) -> Option<StoredImage> {
        read_image(&self.0.join("images").join(key.hex()))
    }

    pub(crate) fn put_image(&self, key: &Digest, image: &StoredImage) -> io::Result<()> {
        let _lock = self.lock(File::lock_shared)?;
        let path = self.0.join("images").join(key.hex());
        libprocess::os::replace_file(&path, &checked_json::encode(image)?, FileAccess::Private, Durability::Unsynced)
    }

    /// Protects `layers` from pruning while the directory `holder` exists.
    pub(crate) fn lease(&self, holder: &Path, layers: &[Digest]) -> io::Result<()> {
        let _lock = self.lock(File::lock_shared)?;
        fs::write(holder.join("lease"), layers.iter().map(Digest::hex).collect::<Vec<_>>().join("\n"))
    }

    /// Waits until no other process stages `name`.
    pub(crate) fn stage(&self, name: &str) -> io::Result<Staging> {
        let path = self.0.join("staging").join(name);
        loop {
            let lock = match fs::create_dir_all(&path).and_then(|()| File::open(&path)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened?,
            };
            lock.lock()?;
            if is_at(&lock, &path) {
                list(&path)?.iter().try_for_each(|leftover| paths::remove(leftover))?;
                return Ok(Staging { path, lock });
            }
        }
    }

    /// Removes what killed pulls left behind.
    pub(crate) fn sweep(&self) -> io::Result<()> {
        for path in list(&self.0.join("staging"))? {
            if let Ok(lock) = File::open(&path)
                && lock.try_lock().is_ok()
                && is_at(&lock, &path)
            {
                paths::remove(&path)?;
            }
        }
        Ok(())
    }

    /// The fraction of the store's file system that is free.
    pub(crate) fn free_fraction(&self) -> io::Result<f64> {
        Ok(1.0 - paths::disk_usage(&self.0)?)
    }

    /// Removes the images and layers that are neither leased nor excluded.
    pub(crate) fn prune(&self, excluded: &[Name]) -> io::Result<()> {
        let lock = self.lock(File::lock)?;
        let mut kept = self.leased()?;
        let records = list(&self.0.join("images"))?;
        // These come first, so that an excluded image also keeps the record under its digest.
        for image in records.iter().filter_map(|path| read_image(path)) {
            if excluded.iter().any(|name| name.to_string() == image.name) {
                kept.extend(image.layers.iter().map(|layer| layer.hex().to_owned()));
            }
        }
        for path in &records {
            let is_needed = |image: StoredImage| image.layers.iter().all(|layer| kept.contains(layer.hex()));
            if !read_image(path).is_some_and(is_needed) {
                paths::remove(path)?;
            }
        }
        for layer in list(&self.0.join("layers"))? {
            if !layer.file_stem().and_then(|stem| stem.to_str()).is_some_and(|stem| kept.contains(stem)) {
                let trash = format!("staging/pruned-{}", layer.symlink_metadata()?.ino());
                fs::rename(&layer, self.0.join(trash))?;
                paths::remove(&self.checksums(&layer))?;
            }
        }
        drop(lock);
        self.sweep()
    }

    fn leased(&self) -> io::Result<BTreeSet<String>> {
        let mut leased = BTreeSet::new();
        for agent in list(&self.0.join("agents"))? {
            for container in list(&agent)? {
                for holder in list(&container)? {
                    match fs::read_to_string(holder.join("lease")) {
                        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                        lease => leased.extend(lease?.lines().map(String::from)),
                    }
                }
            }
        }
        Ok(leased)
    }

    fn lock(&self, how: fn(&File) -> io::Result<()>) -> io::Result<File> {
        let locked = File::open(&self.0).and_then(|directory| how(&directory).map(|()| directory));
        locked.map_err(context(format!("cannot lock {}", self.0.display())))
    }
}

/// False if the previous holder of the lock has removed the directory.
fn is_at(file: &File, path: &Path) -> bool {
    matches!((file.metadata(), path.metadata()), (Ok(open), Ok(named)) if open.ino() == named.ino())
}

fn read_image(path: &Path) -> Option<StoredImage> {
    checked_json::decode(&fs::read(path).ok()?).ok()
}

/// The entries of a directory, or none if it does not exist.
pub(crate) fn list(directory: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.map_err(context(format!("cannot read {}", directory.display()))),
    }
}

/// Creates a directory that other users cannot enter, because layers hold setuid programs. Returns its canonical path.
pub(crate) fn private_dir(path: &Path) -> io::Result<PathBuf> {
    let parents = path.parent().map_or(Ok(()), fs::create_dir_all);
    let created = parents.and_then(|()| fs::DirBuilder::new().recursive(true).mode(0o700).create(path));
    let found = created.and_then(|()| path.metadata()).map_err(context(format!("cannot create {}", path.display())))?;
    if found.uid() != nix::unistd::geteuid().as_raw() || found.mode() & 0o077 != 0 {
        return Err(io::Error::other(format!("{} must belong to the agent's user and have mode 700", path.display())));
    }
    path.canonicalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_version_1() {
        for text in [include_str!("../fixtures/image-v1.json"), include_str!("../fixtures/image-v1-digest.json")] {
            let image: StoredImage = serde_json::from_str(text).unwrap();
            assert_eq!(serde_json::to_string(&image).unwrap(), text.trim());
        }
    }

    #[test]
    fn prune_keeps_leased_and_excluded_images() {
        let directory = tempfile::tempdir().unwrap();
        let holder = private_dir(&directory.path().join("other-agent/container/0")).unwrap();
        let [_, store] =
            ["other-agent", "agent"].map(|agent| Store::open(directory.path(), &directory.path().join(agent)).unwrap());
        let layer = |name| store.layer(&Digest::of(name), Backend::Copy);
        let names = ["leased:1", "excluded:latest", "unused:1"];
        for name in names {
            let image = StoredImage {
                name: name.into(),
                layers: vec![Digest::of(name)],
                settings: Settings::default(),
                digest: None,
            };
            store.put_image(&Digest::of(name), &image).unwrap();
            fs::write(layer(name), "").unwrap();
        }
        fs::write(holder.join("lease"), include_str!("../fixtures/lease-v1")).unwrap();
        let busy = store.stage("busy").unwrap();
        store.prune(&[Name::parse("excluded").unwrap()]).unwrap();
        assert_eq!(names.map(|name| layer(name).exists()), [true, true, false]);
        assert_eq!(names.map(|name| store.image(&Digest::of(name)).is_some()), [true, true, false]);
        assert_eq!(list(&store.0.join("staging")).unwrap(), [busy.path.as_path()]);
    }
}
