//! Gives containers their root file systems, and removes them.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use libprocess::os::blocking;
use mesos_download::{Fetcher, Progress, SingleFlight, integrity::Verifier};
use mesos_os::{context, paths, subprocess};
use mesos_protocol::{
    container::{Image, ImageSource, Secret},
    images::{ImageDigest, Resolution},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::{
    DockerConfig, ImageConfig, ImageFlags,
    backend::{self, Backend},
    config::Settings,
    flags::Origin,
    name::Name,
    pull::Request,
    store::{Store, list, private_dir},
};

/// The file in a sandbox that shows the progress of a pull. It does not exist if the image was cached.
pub const PULL_LOG: &str = "image-pull.log";

/// The directory in which overlayfs is tried. No container id starts with a dot.
const PROBE: &str = ".probe";

const PULLS_MAX: usize = 16;

/// Concurrent resolutions of tags. They do not wait for pulls, which can take minutes.
const RESOLUTIONS_MAX: usize = 8;

/// Concurrent calls on the blocking pool, which the agent's journal needs too.
const BLOCKING_MAX: usize = 4;

/// A mounted image.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rootfs {
    /// A writable mount with `nosuid` and `nodev`, which only root can reach.
    pub path: PathBuf,
    /// Empty with `--docker_ignore_runtime`.
    pub config: ImageConfig,
    pub(crate) digest: Option<ImageDigest>,
}

impl Rootfs {
    /// `None` for a cached image that release 0.6.0 has pulled.
    pub fn digest(&self) -> Option<ImageDigest> {
        self.digest.clone()
    }
}

/// Whether a container was destroyed. The lock keeps a blocking call that outlives its future from racing with `destroy`.
type Destroyed = Arc<Mutex<bool>>;

/// Provisions images for the containers of one agent.
pub struct Provisioner {
    flags: ImageFlags,
    program: PathBuf,
    stall_timeout: Option<Duration>,
    directory: PathBuf,
    /// `None` if images are disabled.
    store: Option<(Store, Backend)>,
    containers: Mutex<BTreeMap<String, Destroyed>>,
    pulls: SingleFlight<(crate::digest::Digest, bool), Result<(), String>>,
    pullers: Semaphore,
    resolvers: Semaphore,
    blocking_calls: Semaphore,
    verifier: Arc<Verifier>,
}

impl Provisioner {
    /// Opens the store. The fetcher's program must call [`main`](crate::main) if its first argument is `puller`. Blocks.
    ///
    /// # Errors
    /// Images are enabled without root, or the store or the chosen backend is unusable.
    pub fn open(flags: &ImageFlags, fetcher: &Fetcher, work_dir: &Path) -> io::Result<Provisioner> {
        let mut provisioner = Provisioner {
            flags: flags.clone(),
            program: fetcher.program().to_owned(),
            stall_timeout: fetcher.stall_timeout(),
            directory: work_dir.join("provisioner"),
            store: None,
            containers: Mutex::default(),
            pulls: SingleFlight::default(),
            pullers: Semaphore::new(PULLS_MAX),
            resolvers: Semaphore::new(RESOLUTIONS_MAX),
            blocking_calls: Semaphore::new(BLOCKING_MAX),
            verifier: Arc::default(),
        };
        if flags.is_enabled() {
            if !nix::unistd::geteuid().is_root() {
                return Err(io::Error::other("mounting images needs root; run as root, or remove --image_providers"));
            }
            let directory = private_dir(&provisioner.directory)?;
            let store = Store::open(flags.docker_store_dir.as_ref().unwrap_or(&work_dir.join("store")), &directory)?;
            let (layer, container) = (store.stage(PROBE)?, new_holder(&directory.join(PROBE))?);
            let backend = Backend::choose(flags.image_provisioner_backend, &layer.path, &container);
            provisioner.destroy(PROBE)?;
            provisioner.store = Some((store, backend?));
        }
        Ok(provisioner)
    }

    /// Pulls an image if needed, and mounts it. A container can have several. Dropping the future cancels the pull. Call
    /// [`destroy`](Self::destroy) afterwards in every case.
    ///
    /// # Errors
    /// Names the image and the cause.
    pub async fn provision(&self, container: &str, image: &Image, sandbox: &Path) -> io::Result<Rootfs> {
        self.provision_reporting(container, image, sandbox, &Progress::default()).await
    }

    /// Like [`provision`](Self::provision), with the progress of the pull.
    pub async fn provision_reporting(
        &self,
        container: &str,
        image: &Image,
        sandbox: &Path,
        progress: &Progress,
    ) -> io::Result<Rootfs> {
        let ImageSource::Docker { name, config } = &image.source else {
            return Err(io::Error::other("Appc images are not supported; use a Docker or OCI image"));
        };
        let provisioned = async {
            let destroyed = self.containers.lock().entry(container.into()).or_default().clone();
            let mut request = self.request(name, config.as_ref())?;
            let directory = self.directory.join(container);
            request.holder = self.blocking(&destroyed, move || new_holder(&directory)).await?;
            request.use_cache = image.cached;
            if image.cached
                && let Some(rootfs) = self.mount(&destroyed, &request).await?
            {
                return Ok(rootfs);
            }
            // The first pull may reuse a stored layer that then proves to be damaged.
            for _ in 0..2 {
                self.pull(&request, sandbox, progress).await?;
                progress.set("mounting");
                if let Some(rootfs) = self.mount(&destroyed, &request).await? {
                    return Ok(rootfs);
                }
            }
            Err(io::Error::other("it was pruned or damaged right after the pull; check the agent's disk"))
        };
        provisioned.await.map_err(context::<io::Error>(format!("cannot provision the image {name:.200}")))
    }

    /// Finds out what a name means now, with the agent's login. Pulls nothing. Dropping the future cancels it.
    pub async fn resolve(&self, name: &str) -> Resolution {
        if self.store.is_none() {
            return Resolution::Disabled;
        }
        let resolved = async {
            let request = Request { use_cache: false, only_resolves: true, ..self.request(name, None)? };
            let _permit = self.resolvers.acquire().await;
            let output =
                subprocess::run(mesos_download::worker(&self.program, "puller"), serde_json::to_vec(&request)?).await?;
            Ok::<_, io::Error>(serde_json::from_slice(&output)?)
        };
        match resolved.await {
            Ok(digest) => Resolution::Found(digest),
            Err(error) => Resolution::Failed(error.to_string()),
        }
    }

    /// Unmounts and removes the root file systems of a container, if it has any. Blocks.
    ///
    /// # Errors
    /// Names the path that remains.
    pub fn destroy(&self, container: &str) -> io::Result<()> {
        let destroyed = self.containers.lock().remove(container).unwrap_or_default();
        *destroyed.lock() = true;
        let directory = self.directory.join(container);
        list(&directory)?.iter().try_for_each(|holder| backend::unmount(holder))?;
        paths::remove(&directory)
    }

    /// Destroys the root file systems of all containers that `keep` rejects. Blocks.
    ///
    /// # Errors
    /// As for [`destroy`](Self::destroy).
    pub fn recover(&self, keep: impl Fn(&str) -> bool) -> io::Result<()> {
        let directories = list(&self.directory)?;
        let containers = directories.iter().filter_map(|path| path.file_name()?.to_str());
        containers.filter(|container| !keep(container)).try_for_each(|container| self.destroy(container))
    }

    /// Removes the images that no container uses, except `excluded` and those in `--image_gc_config`. Blocks.
    ///
    /// # Errors
    /// An invalid image name, or a file that cannot be removed.
    pub fn prune(&self, excluded: &[Image]) -> io::Result<()> {
        let mut names = self.flags.image_gc_config.excluded.clone();
        for image in excluded {
            if let ImageSource::Docker { name, .. } = &image.source {
                names.push(Name::parse(name)?);
            }
        }
        self.store.as_ref().map_or(Ok(()), |(store, _)| store.prune(&names))
    }

    /// Removes unfinished pulls, and prunes if the disk is nearly full. Blocks.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn collect_garbage(&self) -> io::Result<()> {
        let Some((store, _)) = &self.store else { return Ok(()) };
        store.sweep()?;
        if store.free_fraction()? < self.flags.image_gc_config.headroom { self.prune(&[]) } else { Ok(()) }
    }

    fn request(&self, name: &str, secret: Option<&Secret>) -> io::Result<Request> {
        let disabled = || {
            io::Error::other(
                "images are disabled; start the agent as root with --image_providers=docker. Without root, use no image, \
                 or an app or job with the container type DOCKER and an agent with --containerizers=docker,mesos",
            )
        };
        let (store, backend) = self.store.clone().ok_or_else(disabled)?;
        let name = Name::parse(name)?;
        let own = match secret {
            Some(Secret::Value(config)) => Some(DockerConfig::parse(config)?),
            Some(Secret::Reference { .. }) => {
                return Err(io::Error::other("only the master resolves references to secrets; use a secret of type VALUE"));
            }
            None => None,
        };
        let origin = name.origin(self.flags.docker_registry.as_ref());
        let login = match &origin {
            Origin::Registry { host, .. } => {
                own.iter().chain(self.flags.docker_config()).find_map(|config| config.login(host))
            }
            Origin::Directory(_) => None,
        };
        let (stall_timeout, holder) = (self.stall_timeout, PathBuf::new());
        Ok(Request {
            name,
            origin,
            login,
            store,
            backend,
            stall_timeout,
            holder,
            use_cache: true,
            log: None,
            only_resolves: false,
        })
    }

    /// Returns `None` if the image is not in the store, or was damaged.
    async fn mount(&self, destroyed: &Destroyed, request: &Request) -> io::Result<Option<Rootfs>> {
        let (request, ignore_settings) = (request.clone(), self.flags.docker_ignore_runtime);
        let verifier = self.verifier.clone();
        let mount = move || {
            let Some((layers, image)) = request.lease_stored()? else { return Ok(None) };
            for layer in &layers {
                request.store.discard_if_damaged(layer, &verifier)?;
            }
            if !layers.iter().all(|layer| layer.exists()) {
                return Ok(None);
            }
            let path = request.backend.mount(&layers, &request.holder)?;
            let config = ImageConfig::new(if ignore_settings { Settings::default() } else { image.settings }, &path)?;
            Ok(Some(Rootfs { path, config, digest: image.digest }))
        };
        self.blocking(destroyed, mount).await
    }

    async fn pull(&self, request: &Request, sandbox: &Path, progress: &Progress) -> io::Result<()> {
        let (path, line) = (sandbox.join(PULL_LOG), format!("pulling {}\n", request.name));
        // The sandbox belongs to the task's user, so an existing file is never opened.
        let create = move || File::create_new(path).and_then(|mut log| log.write_all(line.as_bytes()).map(|()| log));
        let log = blocking::run(create).await.ok();
        let is_own = AtomicBool::new(false);
        let pull = || async {
            is_own.store(true, Ordering::Relaxed);
            let _permit = self.pullers.acquire().await;
            let mut launch = mesos_download::worker(&self.program, "puller");
            let log = log.as_ref().and_then(|log| log.try_clone().ok());
            let request = Request { log: log.map(|log| subprocess::share(&mut launch, log)), ..request.clone() };
            let input = serde_json::to_vec(&request).map_err(|error| error.to_string())?;
            let output = mesos_os::subprocess::memory_file(&[]).map_err(|error| error.to_string())?;
            mesos_download::run_reporting(launch, input, output, progress).await.map_err(|error| error.to_string())
        };
        let key = (request.key()?, request.use_cache);
        self.pulls.run(key.clone(), pull()).await.map_err(io::Error::other)?;
        // A pull that was under way may have read the tag before it moved. The next one has begun after this call.
        if !request.use_cache && !is_own.load(Ordering::Relaxed) {
            self.pulls.run(key, pull()).await.map_err(io::Error::other)?;
        }
        Ok(())
    }

    async fn blocking<T: Send + 'static>(
        &self,
        destroyed: &Destroyed,
        call: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let _permit = self.blocking_calls.acquire().await;
        let destroyed = destroyed.clone();
        let guarded = move || {
            let destroyed = destroyed.lock();
            if *destroyed { Err(io::Error::other("the container was destroyed")) } else { call() }
        };
        blocking::run(guarded).await
    }
}

/// Creates the directory for a container's next root file system.
fn new_holder(container: &Path) -> io::Result<PathBuf> {
    private_dir(&container.join(list(container)?.len().to_string()))
}
