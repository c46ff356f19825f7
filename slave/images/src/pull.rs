//! The process that pulls one image into the store, or only prints its digest.

use std::{
    fs::{self, File},
    io::{self, Read, Seek, SeekFrom, Take, Write},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{
        OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use mesos_download::{compression::decompress, integrity};
use mesos_os::context;
use mesos_protocol::images::ImageDigest;
use nix::sys::resource::{Resource, setrlimit};
use serde::{Deserialize, Serialize};

use crate::{
    archive::Archive,
    backend::{self, Backend},
    config::Settings,
    digest::{Digest, Hashing},
    flags::Origin,
    manifest::Descriptor,
    name::Name,
    registry::Registry,
    store::{Staging, Store, StoredImage},
};

const LAYERS_MAX: usize = 128;
const CONCURRENT_LAYERS: usize = 3;

/// Size limit of an image's manifests and configuration.
pub(crate) const JSON_MAX: u64 = 4 << 20;

/// The tar library reads headers of any size into memory.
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
    /// Prints the image's digest as JSON, and pulls nothing.
    #[serde(default)]
    pub(crate) only_resolves: bool,
}

/// What an image's name means at the moment.
pub(crate) struct Contents {
    /// The digest of its manifest or index, if it is from a registry.
    pub(crate) manifest: Option<Digest>,
    /// Verified.
    pub(crate) configuration: Vec<u8>,
    /// From the lowest.
    pub(crate) layers: Vec<Descriptor>,
}

impl Contents {
    fn digest(&self) -> ImageDigest {
        match &self.manifest {
            Some(manifest) => ImageDigest::of_manifest(manifest),
            None => ImageDigest::of_archive(&Digest::of(&self.configuration)),
        }
    }
}

/// A registry or an archive.
pub(crate) trait Source: Sync {
    fn image(&self) -> io::Result<Contents>;

    /// Opens a layer. A download goes to the directory `scratch`, and reports its bytes so far.
    fn layer(&self, blob: &Descriptor, scratch: &Path, progress: &mut dyn FnMut(u64)) -> io::Result<Blob>;
}

/// A part of a file.
pub(crate) struct Blob {
    pub(crate) file: File,
    pub(crate) offset: u64,
    pub(crate) size: u64,
}

impl Blob {
    /// Reads from the start. Readers share their position, so use one at a time.
    pub(crate) fn open(&self) -> io::Result<Take<File>> {
        let mut file = self.file.try_clone()?;
        file.seek(SeekFrom::Start(self.offset))?;
        Ok(file.take(self.size))
    }
}

/// A layer after its download.
enum Pulled {
    /// In the store, under this name.
    Stored(Digest),
    /// It can be unpacked only on top of the layers below.
    NeedsLower(Blob),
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
    mesos_download::serve(|request: Request| {
        // Another pull may have finished since the agent looked.
        if request.use_cache && request.lease_stored()?.is_some() {
            return Ok(());
        }
        let source: &dyn Source = match &request.origin {
            Origin::Directory(directory) => &Archive::open(directory, &request.name)?,
            Origin::Registry { host, tls } => &Registry::connect(host, *tls, &request)?,
        };
        if request.only_resolves {
            mesos_download::progress::report(&serde_json::to_string(&source.image()?.digest())?);
            return Ok(());
        }
        request.pull(source)
    })
}

impl Request {
    /// Includes the login, so a task cannot get a private image from the cache by its name alone.
    pub(crate) fn key(&self) -> io::Result<Digest> {
        self.key_of(&self.name)
    }

    fn key_of(&self, name: &Name) -> io::Result<Digest> {
        Ok(Digest::of(serde_json::to_vec(&(name.to_string(), &self.origin, &self.login))?))
    }

    /// Leases the image and returns its layers and its record, if the store has all of them.
    pub(crate) fn lease_stored(&self) -> io::Result<Option<(Vec<PathBuf>, StoredImage)>> {
        let Some(image) = self.store.image(&self.key()?) else { return Ok(None) };
        self.store.lease(&self.holder, &image.layers)?;
        let layers: Vec<_> = image.layers.iter().map(|layer| self.store.layer(layer, self.backend)).collect();
        Ok(layers.iter().all(|layer| layer.exists()).then_some((layers, image)))
    }

    fn pull(&self, source: &dyn Source) -> io::Result<()> {
        let contents = source.image()?;
        let digest = contents.digest();
        let Contents { manifest, configuration, layers: blobs } = contents;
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
        let chains: Vec<_> = (1..=count).map(|end| chain(&layers[..end])).collect();
        self.store.lease(&self.holder, &[&layers[..], &chains].concat())?;
        let label = |index: usize| format!("layer {}/{count}", index + 1);
        let pulled = concurrently(count, |index| {
            let label = label(index);
            self.pull_layer(source, &blobs[index], &layers[index], &chains[index], &label).map_err(context(&label))
        })?;
        let mut stored = Vec::new();
        for (index, layer) in pulled.into_iter().enumerate() {
            match layer {
                Pulled::Stored(name) => stored.push(name),
                Pulled::NeedsLower(blob) => {
                    self.stack_layer(&blob, &layers[index], &chains[index], &stored).map_err(context(label(index)))?;
                    stored.push(chains[index].clone());
                }
            }
        }
        let settings = config.unwrap_or_default();
        let image = StoredImage { name: self.name.to_string(), layers: stored, settings, digest: Some(digest) };
        self.store.put_image(&self.key()?, &image)?;
        match manifest.filter(|_| self.name.digest.is_none()) {
            Some(manifest) => {
                // The tasks that follow name the digest, and then need no registry.
                let name = self.name.with_digest(manifest.clone());
                self.store.put_image(&self.key_of(&name)?, &StoredImage { name: name.to_string(), ..image })?;
                self.report(format!("pulled {}@{manifest}", self.name));
            }
            None => self.report(format!("pulled {}", self.name)),
        }
        Ok(())
    }

    fn pull_layer(
        &self,
        source: &dyn Source,
        blob: &Descriptor,
        digest: &Digest,
        chain: &Digest,
        label: &str,
    ) -> io::Result<Pulled> {
        let staging = self.store.stage(digest.hex())?;
        if let Some(name) = [chain, digest].into_iter().find(|name| self.store.layer(name, self.backend).exists()) {
            self.report(format!("{label}: cached"));
            return Ok(Pulled::Stored(name.clone()));
        }
        let (size, mut reported) = (blob.size, 0);
        let megabytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let compressed = source.layer(blob, &staging.path, &mut |received| {
            // A retry starts again from zero.
            if received.abs_diff(reported) >= PROGRESS_STEP.max(size / 10) {
                self.report(format!("{label}: {:.1} of {:.1} MB", megabytes(received), megabytes(size)));
                reported = received;
            }
        })?;
        self.report(format!("{label}: unpacking {:.1} MB", megabytes(size)));
        let (mut tar, staged) = (Hashing::new(decompress(compressed.open()?)?), staging.path.join("layer"));
        if !self.backend.store(&mut tar, &staged)? {
            return Ok(Pulled::NeedsLower(compressed));
        }
        digest.verify(&tar.finish()?)?;
        self.commit(&staging, &staged, digest)?;
        Ok(Pulled::Stored(digest.clone()))
    }

    fn stack_layer(&self, blob: &Blob, digest: &Digest, chain: &Digest, lower: &[Digest]) -> io::Result<()> {
        let staging = self.store.stage(chain.hex())?;
        if self.store.layer(chain, self.backend).exists() {
            return Ok(());
        }
        let lower: Vec<_> = lower.iter().map(|name| self.store.layer(name, self.backend)).collect();
        let mut tar = Hashing::new(decompress(blob.open()?)?);
        let staged = backend::stack(&mut tar, &lower, &staging.path)?;
        digest.verify(&tar.finish()?)?;
        self.commit(&staging, &staged, chain)
    }

    fn commit(&self, staging: &Staging, staged: &Path, name: &Digest) -> io::Result<()> {
        let layer = self.store.layer(name, self.backend);
        integrity::record(staged, &self.store.checksums(&layer), |_| true)?;
        // After a power cut, a layer must be whole or absent.
        nix::unistd::syncfs(&staging.lock)?;
        fs::rename(staged, layer)
    }

    fn report(&self, line: String) {
        mesos_download::progress::report(&line);
        if let Some(Ok(mut log)) = self.log.as_ref().map(|path| File::options().append(true).open(path)) {
            let _ = log.write_all((line + "\n").as_bytes());
        }
    }
}

/// The name of the last layer as it is unpacked on top of the others.
fn chain(layers: &[Digest]) -> Digest {
    Digest::of(layers.iter().map(Digest::hex).collect::<Vec<_>>().join(" "))
}

/// Calls `work` for each index below `count`, a few at a time. Starts no more after a failure.
fn concurrently<T: Send + Sync>(count: usize, work: impl Fn(usize) -> io::Result<T> + Sync) -> io::Result<Vec<T>> {
    let next = AtomicUsize::new(0);
    let failure = OnceLock::new();
    let results: Vec<_> = (0..count).map(|_| OnceLock::new()).collect();
    let worker = || {
        let indexes = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        for index in indexes.take_while(|index| *index < count && failure.get().is_none()) {
            match work(index) {
                Ok(value) => _ = results[index].set(value),
                Err(error) => _ = failure.set(error),
            }
        }
    };
    std::thread::scope(|scope| (0..CONCURRENT_LAYERS.min(count)).for_each(|_| drop(scope.spawn(worker))));
    match failure.into_inner() {
        Some(error) => Err(error),
        None => Ok(results.into_iter().filter_map(OnceLock::into_inner).collect()),
    }
}
