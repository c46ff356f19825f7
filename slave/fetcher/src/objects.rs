//! Objects by key, in a directory or a bucket. The log archive and the backups of services use them.

mod s3;

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use libprocess::os::{blocking, files::Disk};

pub use self::s3::{Keys, S3, SettingNames, parse_location};

/// The size of the largest object. One is held in memory whole.
pub const OBJECT_MAX: u64 = 4 << 20;

#[derive(Clone)]
pub enum Target {
    Directory(PathBuf),
    S3(Arc<S3>),
}

pub struct Store {
    target: Target,
    disk: Arc<dyn Disk>,
}

impl Store {
    pub fn new(target: Target, disk: Arc<dyn Disk>) -> Store {
        Store { target, disk }
    }

    /// Fails without the root, which must be neither recreated nor taken for an empty archive.
    async fn below(&self, root: &Path, directory: &str) -> io::Result<PathBuf> {
        match self.disk.exists(root).await? {
            true => Ok(root.join(directory)),
            false => Err(io::Error::other(format!("{} is gone; create or mount it", root.display()))),
        }
    }

    /// Creates or replaces an object, atomically and durably.
    pub async fn put(&self, directory: &str, name: &str, data: Vec<u8>) -> io::Result<()> {
        match self.target.clone() {
            Target::Directory(root) => {
                let directory = self.below(&root, directory).await?;
                self.disk.create_dir_all(&directory).await?;
                self.disk.write_atomic(&directory.join(name), data).await
            }
            Target::S3(s3) => {
                let key = format!("{directory}/{name}");
                blocking::run(move || s3.put(&key, data)).await
            }
        }
    }

    pub async fn get(&self, directory: &str, name: &str) -> io::Result<Vec<u8>> {
        let key = format!("{directory}/{name}");
        match self.target.clone() {
            Target::Directory(root) => self.disk.read_at(&root.join(key), 0, OBJECT_MAX as usize).await,
            Target::S3(s3) => blocking::run(move || s3.get(&key)).await,
        }
    }

    /// Removes an object.
    pub async fn remove(&self, directory: &str, name: &str) -> io::Result<()> {
        let key = format!("{directory}/{name}");
        match self.target.clone() {
            Target::Directory(root) => self.disk.remove(&root.join(key)).await,
            Target::S3(s3) => blocking::run(move || s3.remove(&key)).await,
        }
    }

    /// Removes a directory with its objects, if it exists.
    pub async fn remove_all(&self, directory: &str) -> io::Result<()> {
        if let Target::Directory(root) = &self.target {
            return self.disk.remove(&root.join(directory)).await;
        }
        for (name, _) in self.list(directory, usize::MAX).await? {
            self.remove(directory, &name).await?;
        }
        Ok(())
    }

    /// The names and sizes of the first `limit` objects in a directory, sorted by name.
    pub async fn list(&self, directory: &str, limit: usize) -> io::Result<Vec<(String, u64)>> {
        let mut objects = match self.target.clone() {
            Target::Directory(root) => {
                let directory = self.below(&root, directory).await?;
                blocking::run(move || list_files(&directory)).await?
            }
            Target::S3(s3) => {
                let directory = directory.to_owned();
                blocking::run(move || s3.list(&directory, limit)).await?
            }
        };
        objects.sort();
        objects.truncate(limit);
        Ok(objects)
    }
}

/// Names and sizes. Unlike [`Disk::list`], it allows files to be renamed or removed meanwhile. Blocks.
pub fn list_files(directory: &Path) -> io::Result<Vec<(String, u64)>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(io::Error::other(format!("cannot list {}: {error}", directory.display()))),
        Ok(entries) => entries,
    };
    let mut files = Vec::new();
    for entry in entries {
        let entry = entry?;
        match entry.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            metadata => files.push((entry.file_name().to_string_lossy().into_owned(), metadata?.len())),
        }
    }
    Ok(files)
}
