//! The process that pulls one image into the store.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use mesos_fetcher::{context, subprocess};
use nix::sys::resource::{Resource, setrlimit};
use oci_client::{
    config::Architecture,
    manifest::{ImageIndexEntry, OciDescriptor},
};
use serde::{Deserialize, Serialize};

use crate::{
    archive::Archive,
    backend::Backend,
    config::Settings,
    digest::{Digest, Hashing},
    flags::Origin,
    layer,
    name::Name,
    registry::Registry,
    store::{Store, StoredImage},
};

const LAYERS_MAX: usize = 128;
const CONCURRENT_LAYERS: usize = 3;

/// Size limit of an image's configuration.
pub(crate) const JSON_MAX: u64 = 4 << 20;

/// The libraries read manifests and tar headers of any size into memory.
const MEMORY_MAX: u64 = 2 << 30;

/// Progress is reported in steps of a tenth of a layer, but no smaller than this.
const PROGRESS_STEP: u64 = 1 << 20;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) name: Name,
    pub(crate) origin: Origin,
    pub(crate) login: Option<(String, String)>,
    pub(crate) store: Store,
    pub(crate) backend: Backend,
    pub(crate) stall_timeout: Option<Duration>,
    /// The directory for the lease and the root file system.
    pub(crate) holder: PathBuf,
    pub(crate) use_cache: bool,
    pub(crate) log: Option<PathBuf>,
}

/// A registry or an archive.
pub(crate) trait Source: Sync {
    /// The image's verified configuration, and its layers from the lowest.
    fn image(&self) -> io::Result<(Vec<u8>, Vec<OciDescriptor>)>;

    /// Opens a layer. A download goes to the directory `scratch`, and reports its bytes so far.
    fn layer(&self, blob: &OciDescriptor, scratch: &Path, progress: &mut dyn FnMut(u64)) -> io::Result<Box<dyn Read>>;
}

#[derive(Deserialize)]
struct Configuration {
    config: Option<Settings>,
    rootfs: Layers,
}

#[derive(Deserialize)]
struct Layers {
    diff_ids: Vec<Digest>,
}

/// The main function of `mesos puller`.
pub fn main() -> ExitCode {
    // Fails only if the limit is lower already.
    let _ = setrlimit(Resource::RLIMIT_DATA, MEMORY_MAX, MEMORY_MAX);
    subprocess::serve(|request: Request| {
        // Another pull may have finished since the agent looked.
        if request.use_cache && request.lease_stored()?.is_some() {
            return Ok(());
        }
        match &request.origin {
            Origin::Directory(directory) => request.pull(&Archive::open(directory, &request.name)?),
            Origin::Registry { host, tls } => request.pull(&Registry::connect(host, *tls, &request)?),
        }
    })
}

/// The digest of the manifest for this machine in a multi-platform index.
pub(crate) fn for_this_platform(index: &[ImageIndexEntry]) -> io::Result<Digest> {
    let unspecific = || index.iter().find(|entry| entry.platform.is_none()).map(|entry| entry.digest.clone());
    let digest = oci_client::client::current_platform_resolver(index).or_else(unspecific);
    digest.ok_or_else(|| io::Error::other(format!("it has no variant for linux/{}", Architecture::default())))?.try_into()
}

impl Request {
    /// Includes the login, so a task cannot get a private image from the cache by its name alone.
    pub(crate) fn key(&self) -> io::Result<Digest> {
        Ok(Digest::of(serde_json::to_vec(&(self.name.to_string(), &self.origin, &self.login))?))
    }

    /// Leases the image and returns its layers, if the store has all of them.
    pub(crate) fn lease_stored(&self) -> io::Result<Option<(Vec<PathBuf>, Settings)>> {
        let Some(image) = self.store.image(&self.key()?) else { return Ok(None) };
        self.store.lease(&self.holder, &image.layers)?;
        let layers: Vec<_> = image.layers.iter().map(|layer| self.store.layer(layer, self.backend)).collect();
        Ok(layers.iter().all(|layer| layer.exists()).then_some((layers, image.settings)))
    }

    fn pull(&self, source: &dyn Source) -> io::Result<()> {
        let (configuration, blobs) = source.image()?;
        let Configuration { config, rootfs: Layers { diff_ids: layers } } =
            serde_json::from_slice(&configuration).map_err(context("invalid image configuration"))?;
        let count = blobs.len();
        if count != layers.len() {
            return Err(io::Error::other(format!(
                "its manifest has {count} layers, but its configuration {}",
                layers.len()
            )));
        }
        if !(1..=LAYERS_MAX).contains(&count) {
            return Err(io::Error::other(format!("it has {count} layers; 1 to {LAYERS_MAX} are supported")));
        }
        self.store.lease(&self.holder, &layers)?;
        let (next, failure) = (AtomicUsize::new(0), OnceLock::new());
        let work = || {
            let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            for index in indexes.take_while(|index| *index < count && failure.get().is_none()) {
                let label = format!("layer {}/{count}", index + 1);
                if let Err(error) = self.pull_layer(source, &blobs[index], &layers[index], &label) {
                    let _ = failure.set(context(label)(error));
                }
            }
        };
        std::thread::scope(|scope| (0..CONCURRENT_LAYERS.min(count)).for_each(|_| drop(scope.spawn(work))));
        failure.into_inner().map_or(Ok(()), Err)?;
        let image = StoredImage { name: self.name.to_string(), layers, settings: config.unwrap_or_default() };
        self.store.put_image(&self.key()?, &image)?;
        self.report(format!("pulled {}", self.name));
        Ok(())
    }

    fn pull_layer(&self, source: &dyn Source, blob: &OciDescriptor, digest: &Digest, label: &str) -> io::Result<()> {
        let (staging, target) = (self.store.stage(digest.hex())?, self.store.layer(digest, self.backend));
        if target.exists() {
            self.report(format!("{label}: cached"));
            return Ok(());
        }
        let (size, mut reported) = (blob.size.unsigned_abs(), 0);
        let megabytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let compressed = source.layer(blob, &staging.path, &mut |received| {
            if received - reported >= PROGRESS_STEP.max(size / 10) {
                self.report(format!("{label}: {:.1} of {:.1} MB", megabytes(received), megabytes(size)));
                reported = received;
            }
        })?;
        self.report(format!("{label}: unpacking {:.1} MB", megabytes(size)));
        let (mut tar, staged) = (Hashing::new(layer::decompress(compressed)?), staging.path.join("layer"));
        self.backend.store(&mut tar, &staged)?;
        digest.verify(&tar.finish()?)?;
        // After a power cut, a layer must be whole or absent.
        nix::unistd::syncfs(&staging.lock)?;
        fs::rename(staged, target)
    }

    fn report(&self, line: String) {
        if let Some(Ok(mut log)) = self.log.as_ref().map(|path| File::options().append(true).open(path)) {
            let _ = log.write_all((line + "\n").as_bytes());
        }
    }
}
