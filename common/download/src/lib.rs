//! Downloads, caches and extracts the files of a task.
//!
//! The agent's [`Fetcher`] owns the cache. It starts one worker process per URI, which switches to the task's user before it
//! reads the source or writes to the sandbox. The image provisioner shares the public modules and [`SingleFlight`].

mod attributes;
mod cache;
mod checksum;
pub mod compression;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod docker;
mod extract;
mod flags;
pub mod http;
pub mod integrity;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod objects;
#[allow(missing_docs, reason = "only this workspace uses it")]
pub mod pipe;
pub mod programs;
pub mod progress;
mod serving;
mod single_flight;
mod source;
mod stall;
pub mod untar;
mod uploads;
mod worker;

use std::{
    collections::BTreeMap,
    fs::File,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use libprocess::os::{
    blocking,
    process::{Account, Launch},
};
use mesos_os::subprocess;
use mesos_protocol::task::Uri;
use tokio::sync::Semaphore;

use cache::Cache;
pub use flags::FetcherFlags;
pub use progress::Progress;
pub use serving::{run_reporting, serve};
pub use single_flight::SingleFlight;
use source::Sources;
use uploads::Stored;
pub use uploads::{UploadAccess, upload_mode};
pub use worker::main;
use worker::{CacheFile, Request};

/// Concurrent worker processes.
const WORKERS_MAX: usize = 64;

/// Prefixes of the agent's environment variables that workers inherit, besides the proxy settings. Any task can read
/// and use them through `hadoop`, so those of AWS only say where the service is.
const INHERITED: [&str; 11] = [
    "PATH",
    "LANG",
    "TZ",
    "SSL_CERT_",
    "JAVA_HOME",
    "HADOOP_",
    "KRB5",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_ENDPOINT_URL",
    "AWS_CA_BUNDLE",
];

/// Fetches URIs for the containers of one agent.
pub struct Fetcher {
    program: PathBuf,
    sources: Sources,
    cache: Arc<Cache>,
    downloads: SingleFlight<cache::Key, ()>,
    workers: Semaphore,
    succeeded: AtomicU64,
    failed: AtomicU64,
}

impl Fetcher {
    /// Empties the cache. `program` must call [`main`] if its first argument is `fetcher`. Blocks.
    ///
    /// # Errors
    /// The cache directory is unusable.
    pub fn open(program: &Path, flags: &FetcherFlags, work_dir: &Path) -> io::Result<Fetcher> {
        Ok(Fetcher {
            program: program.to_owned(),
            sources: Sources::new(flags)?,
            cache: Arc::new(Cache::open(flags.fetcher_cache_dir.as_deref(), work_dir, flags.fetcher_cache_size)?),
            downloads: SingleFlight::default(),
            workers: Semaphore::new(WORKERS_MAX),
            succeeded: AtomicU64::new(0),
            failed: AtomicU64::new(0),
        })
    }

    /// Fetches `uris` in order into an existing sandbox, as `user`. Dropping the future kills the download.
    ///
    /// # Errors
    /// Names the first URI that failed, without its password or query.
    pub async fn fetch(&self, uris: &[Uri], sandbox: &Path, user: Option<&Account>) -> io::Result<()> {
        for uri in uris {
            self.download(uri, sandbox, user, None, BTreeMap::new(), &Progress::default()).await?;
        }
        self.count_success(uris);
        Ok(())
    }

    /// One step of [`fetch`](Self::fetch). `aws_keys` are variables of the task for `hadoop`.
    pub async fn download(
        &self,
        uri: &Uri,
        sandbox: &Path,
        user: Option<&Account>,
        uploads: Option<&UploadAccess>,
        aws_keys: BTreeMap<String, String>,
        progress: &Progress,
    ) -> io::Result<()> {
        let sandbox = std::path::absolute(sandbox)?;
        let sources = self.sources.with_aws_keys(&uri.value, aws_keys);
        let request = Request { uri: uri.clone(), sandbox, user: user.cloned(), sources, cache: None };
        self.fetch_one(&request, uploads, progress).await.map_err(|error| {
            self.failed.fetch_add(1, Relaxed);
            let message = format!("Failed to fetch all URIs: {}: {error}", uri.value);
            io::Error::other(source::redact(&message, &uri.value))
        })
    }

    /// The last step of [`fetch`](Self::fetch).
    pub fn count_success(&self, uris: &[Uri]) {
        self.succeeded.fetch_add(u64::from(!uris.is_empty()), Relaxed);
    }

    /// The `containerizer/fetcher/*` metrics.
    pub fn metrics(&self) -> [(&'static str, f64); 4] {
        [
            ("containerizer/fetcher/cache_size_total_bytes", self.cache.capacity as f64),
            ("containerizer/fetcher/cache_size_used_bytes", self.cache.used() as f64),
            ("containerizer/fetcher/task_fetches_succeeded", self.succeeded.load(Relaxed) as f64),
            ("containerizer/fetcher/task_fetches_failed", self.failed.load(Relaxed) as f64),
        ]
    }

    /// The program that runs workers.
    pub fn program(&self) -> &Path {
        &self.program
    }

    /// `--fetcher_stall_timeout`, or `None` if it is zero.
    pub fn stall_timeout(&self) -> Option<Duration> {
        self.sources.stall_timeout
    }

    async fn fetch_one(&self, request: &Request, uploads: Option<&UploadAccess>, progress: &Progress) -> io::Result<()> {
        let stored = Stored::of(&request.uri.value, uploads)?;
        let stored = stored.as_ref();
        if !request.uri.cache || self.cache.capacity == 0 {
            return self.fetch_uncached(request, stored, progress).await;
        }
        let key = match stored {
            Some(stored) => stored.cache_key(),
            None => (request.user.as_ref().map(|user| user.uid), request.sources.cache_name(&request.uri.value)),
        };
        let mut own_result = None;
        let fill = async {
            if !self.cache.contains(&key) {
                own_result = Some(self.fetch_and_cache(request, stored, key.clone(), progress).await);
            }
        };
        self.downloads.run(key.clone(), fill).await;
        if let Some(result) = own_result {
            return result;
        }
        match self.cached(&key).await {
            Some(file) => self.run(request, Some((file, true)), progress).await,
            // If the shared download failed or did not fit, each task fetches for itself.
            None => self.fetch_uncached(request, stored, progress).await,
        }
    }

    async fn fetch_uncached(&self, request: &Request, stored: Option<&Stored<'_>>, progress: &Progress) -> io::Result<()> {
        match stored {
            Some(_) => self.fetch_through_file(request, stored, progress).await.map(drop),
            None => self.run(request, None, progress).await,
        }
    }

    /// Fetches by way of a temporary file in the sandbox, and returns that file.
    async fn fetch_through_file(
        &self,
        request: &Request,
        stored: Option<&Stored<'_>>,
        progress: &Progress,
    ) -> io::Result<File> {
        let sandbox = request.sandbox.clone();
        let file = blocking::run(move || tempfile::tempfile_in(sandbox)).await?;
        if let Some(stored) = stored {
            let _permit = self.workers.acquire().await;
            stored.download(file.try_clone()?, progress).await?;
        }
        self.run(request, Some((file.try_clone()?, stored.is_some())), progress).await?;
        Ok(file)
    }

    async fn cached(&self, key: &cache::Key) -> Option<File> {
        let (cache, key) = (self.cache.clone(), key.clone());
        blocking::run(move || Ok(cache.get(&key))).await.ok()?
    }

    /// Downloads into the sandbox first, so the cache stays within its limit even if the server announces no size.
    async fn fetch_and_cache(
        &self,
        request: &Request,
        stored: Option<&Stored<'_>>,
        key: cache::Key,
        progress: &Progress,
    ) -> io::Result<()> {
        let file = self.fetch_through_file(request, stored, progress).await?;
        let cache = self.cache.clone();
        if let Err(error) = blocking::run(move || cache.insert(key, &file)).await {
            tracing::warn!(%error, "cannot cache a download");
        }
        Ok(())
    }

    async fn run(&self, request: &Request, cache: Option<(File, bool)>, progress: &Progress) -> io::Result<()> {
        let _permit = self.workers.acquire().await;
        let mut launch = worker(&self.program, "fetcher");
        let cache = cache.map(|(file, is_filled)| CacheFile { path: subprocess::share(&mut launch, file), is_filled });
        let input = serde_json::to_vec(&Request { cache, ..request.clone() })?;
        run_reporting(launch, input, subprocess::memory_file(&[])?, progress).await
    }
}

/// A URI without its password and query.
pub fn display_uri(uri: &Uri) -> String {
    source::redact(&uri.value, &uri.value)
}

/// Prepares `program command` as a worker that inherits the agent's proxy, TLS and Hadoop settings.
pub fn worker(program: &Path, command: &str) -> Launch {
    let is_inherited =
        |name: &str| name.to_lowercase().ends_with("_proxy") || INHERITED.iter().any(|prefix| name.starts_with(prefix));
    let environment = std::env::vars_os().filter(|(name, _)| name.to_str().is_some_and(is_inherited));
    Launch::new(program).argv0(format!("mesos-{command}")).arg(command).envs(environment)
}
