//! Objects by key, in a directory or a bucket. The log archive and the backups of services use them.

mod s3;

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess::{
    Node,
    os::{blocking, files::Disk},
    time::secs,
};

pub use self::s3::{Keys, S3, SettingNames, parse_location};
use crate::http::Failure;

/// The size of the largest object. One is held in memory whole.
pub const OBJECT_MAX: u64 = 4 << 20;

const RETRY_DELAYS: [Duration; 3] = [secs(1), secs(4), secs(15)];

#[derive(Clone)]
pub enum Target {
    Directory(PathBuf),
    S3(Arc<S3>),
}

pub struct Store {
    target: Target,
    disk: Arc<dyn Disk>,
    /// The node that times the retries, if there are any.
    retry_node: Option<Node>,
}

impl Store {
    pub fn new(target: Target, disk: Arc<dyn Disk>) -> Store {
        Store { target, disk, retry_node: None }
    }

    /// A store that repeats a request to S3 after a temporary failure, for a caller that cannot resume its work later.
    pub fn with_retries(target: Target, node: Node) -> Store {
        Store { target, disk: node.disk(), retry_node: Some(node) }
    }

    async fn request<T: Send + 'static>(&self, send: Arc<dyn Fn() -> Result<T, Failure> + Send + Sync>) -> io::Result<T> {
        let mut delays = RETRY_DELAYS.into_iter();
        loop {
            let send = send.clone();
            let failure = match blocking::run(move || Ok(send())).await? {
                Ok(reply) => return Ok(reply),
                Err(failure) => failure,
            };
            match (&self.retry_node, delays.next()) {
                (Some(node), Some(delay)) if failure.is_temporary() => node.sleep(delay).await,
                _ => return Err(failure.into_error()),
            }
        }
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
                self.request(Arc::new(move || s3.put(&key, data.clone()))).await
            }
        }
    }

    pub async fn get(&self, directory: &str, name: &str) -> io::Result<Vec<u8>> {
        let key = format!("{directory}/{name}");
        match self.target.clone() {
            Target::Directory(root) => self.disk.read_at(&root.join(key), 0, OBJECT_MAX as usize).await,
            Target::S3(s3) => self.request(Arc::new(move || s3.get(&key))).await,
        }
    }

    /// Removes an object.
    pub async fn remove(&self, directory: &str, name: &str) -> io::Result<()> {
        let key = format!("{directory}/{name}");
        match self.target.clone() {
            Target::Directory(root) => self.disk.remove(&root.join(key)).await,
            Target::S3(s3) => self.request(Arc::new(move || s3.remove(&key))).await,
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
                self.request(Arc::new(move || s3.list(&directory, limit))).await?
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

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
    };

    use super::*;

    /// A bucket that answers one request with each status.
    fn bucket(statuses: &'static [u16]) -> Target {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for status in statuses {
                let (mut stream, _) = listener.accept().unwrap();
                assert!(BufReader::new(&stream).lines().any(|line| line.unwrap() == "data"));
                write!(stream, "HTTP/1.1 {status} Status\r\nConnection: close\r\n\r\n").unwrap();
            }
        });
        let keys = || Ok(Keys { access_key_id: "a".into(), secret_access_key: "b".into(), session_token: None });
        let names = &SettingNames { endpoint: "S3", keys_and_region: "the keys" };
        Target::S3(Arc::new(S3::new(("backups", String::new()), &endpoint, None, names, keys).unwrap()))
    }

    #[test]
    fn only_temporary_failures_are_retried() {
        blocking::wait(async {
            let node = Node::builder().start().await.unwrap();
            let put = async |store: Store| store.put("index", "name.json", b"data\n".into()).await;
            put(Store::with_retries(bucket(&[503, 200]), node.clone())).await.unwrap();

            let error = put(Store::with_retries(bucket(&[403]), node.clone())).await.unwrap_err();
            assert!(error.to_string().contains("replied 403"), "{error}");

            let error = put(Store::new(bucket(&[503]), node.disk())).await.unwrap_err();
            assert!(error.to_string().contains("replied 503"), "{error}");
            node.shut_down(secs(1)).await;
        });
    }
}
