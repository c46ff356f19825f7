//! The Docker containerizer.
//!
//! The agent pulls the image and creates the container. The supervisor's child then runs `docker start --attach`, through the
//! command executor for a task, and the supervisor removes the container at the end. These processes run as the agent's user,
//! so the task's user needs no access to the engine.
//!
//! `WORK_DIR/docker/ID` holds a container's credentials and volumes, and exists for as long as the container may exist.

mod client;
mod container;
mod flags;
mod host_paths;
mod options;
mod user;
mod volumes;

use std::{
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess::os::blocking;
use mesos_download::{SingleFlight, docker::Missing};
use mesos_images::{DockerConfig, PULL_LOG};
use mesos_os::context;
use mesos_protocol::{
    container::{ContainerInfo, ContainerKind, ImageSource},
    ids::ContainerId,
    labels::DockerLabel,
    task::CommandInfo,
};
use nix::unistd::geteuid;
use tokio::sync::{OnceCell, Semaphore};

use crate::{
    actors::{Progress, Subject, Transfers},
    dir::{Dir, fd_path},
    flags::ContainerFlags,
    gpu::Edits,
    isolator::{refuse, reveal},
    log_limits::LogLimits,
    monitor::Monitor,
    order::Order,
    plan::{Kind, Layout},
    spec::ExecutorProgram,
    work_dir::private_dir,
};
pub(crate) use client::api_version;
use client::{Client, EngineSettings};
pub(crate) use container::{DockerContainer, update, usage};
use flags::Containerizers;
pub(crate) use flags::DockerFlags;
use host_paths::HostPaths;
use options::Options;

const PREFIX: &str = "mesos-";

/// Tells the containers of agents that share an engine apart. Its value is the work directory as the engine sees it, since
/// agents in containers may all have the same path.
const LABEL: &str = DockerLabel::WorkDir.key();

/// Concurrent pulls, and concurrent creations.
const CALLS_MAX: usize = 8;

const CREATE_TIMEOUT: Duration = Duration::from_secs(120);
const CONFIG_MAX: u64 = 1 << 20;

/// What is asked of a Docker container.
pub(crate) struct Request<'a> {
    pub(crate) flags: &'a ContainerFlags,
    pub(crate) id: &'a str,
    pub(crate) info: &'a ContainerInfo,
    pub(crate) layout: &'a Layout,
    pub(crate) logs: LogLimits,
    pub(crate) command: &'a CommandInfo,
    /// What its GPUs need.
    pub(crate) devices: &'a Edits,
    pub(crate) transfers: &'a Transfers,
    /// The agent's variables for a custom executor, or `None` for a task.
    pub(crate) executor_environment: Option<&'a [(String, String)]>,
}

/// By image and credentials.
type Pulls = SingleFlight<(String, Option<String>), Result<(), String>>;

/// The Docker containers of one work directory.
pub(crate) struct Docker {
    client: Client,
    flags: DockerFlags,
    work_dir: PathBuf,
    directory: PathBuf,
    pulls: Arc<Pulls>,
    pulling: Arc<Semaphore>,
    creating: Semaphore,
    host_paths: OnceCell<HostPaths>,
}

impl Docker {
    /// Returns `None` unless `--containerizers` has `docker`. The engine may start later.
    pub(crate) fn open(flags: &DockerFlags, work_dir: &Path) -> io::Result<Option<Docker>> {
        if !flags.containerizers.docker {
            return Ok(None);
        }
        Ok(Some(Docker {
            client: Client::new(flags)?,
            flags: flags.clone(),
            work_dir: work_dir.into(),
            directory: private_dir(&work_dir.join("docker"))?,
            pulls: Arc::default(),
            pulling: Arc::new(Semaphore::new(CALLS_MAX)),
            creating: Semaphore::new(CALLS_MAX),
            host_paths: OnceCell::new(),
        }))
    }

    pub(crate) fn container(&self, id: &str) -> DockerContainer {
        DockerContainer {
            client: self.client.clone(),
            name: format!("{PREFIX}{id}"),
            directory: self.directory.join(id),
            stop_timeout: self.flags.docker_stop_timeout,
            is_task: false,
            live_restore: false,
        }
    }

    /// Pulls the image if needed, and creates the container. Must run on the reactor.
    pub(crate) async fn create(&self, request: Request<'_>) -> io::Result<DockerContainer> {
        let Some(info) = request.info.docker.as_deref() else {
            return refuse("a container of type DOCKER needs `docker.image`");
        };
        let engine = {
            let _permit = self.creating.acquire().await;
            // If the engine is down, `docker create` reports that.
            self.client.engine_settings().await.unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the Docker engine's log driver and live restore setting");
                EngineSettings::default()
            })
        };
        let is_task = request.executor_environment.is_none();
        let container = DockerContainer { is_task, live_restore: engine.live_restore, ..self.container(request.id) };
        let Options { arguments, env_file } = Options::new(&request, info, &container.name, &engine.log_driver)?;
        let client = self.client.clone();
        let host_paths = self.host_paths.get_or_try_init(|| blocking::run(move || HostPaths::detect(&client))).await?;
        let mut volumes = volumes::Volumes {
            host_paths: host_paths.clone(),
            info: request.info.clone(),
            layout: request.layout.clone(),
            image_user: None,
            inner_sandbox: request.flags.sandbox_directory.clone(),
            work_dir: self.work_dir.clone(),
            directory: container.directory.clone(),
        };
        let sources = volumes.clone();
        let mut mounts = blocking::run(move || private_dir(&sources.directory).and_then(|_| sources.prepare())).await?;
        mounts.extend(volumes.for_devices(request.devices)?);
        let label = format!("--label={LABEL}={}", host_paths.translate(&self.work_dir)?.display());
        let create = || async {
            let _permit = self.creating.acquire().await;
            let create = self.client.command(["create", "--pull=never", "--env-file=/dev/stdin", label.as_str()]);
            let create = create.args(&mounts).args(&arguments).dir(&request.layout.sandbox);
            self.client.run(create, env_file.clone().into(), CREATE_TIMEOUT).await
        };
        let is_missing = |error: &io::Error| Missing::of(error) == Some(Missing::Image);
        let first = if info.force_pull_image { None } else { Some(create().await) };
        let created = match first.filter(|first| !first.as_ref().is_err_and(is_missing)) {
            Some(created) => created,
            None => {
                let pulled = self.pull(&info.image, &request, &container.directory).await;
                pulled.map_err(context(format!("cannot pull the image {}", info.image)))?;
                create().await
            }
        };
        created.map_err(context("cannot create the Docker container"))?;
        // Any other task runs as its own user, and only root can give files away.
        if !request.layout.is_unprivileged() && geteuid().is_root() {
            let _permit = self.creating.acquire().await;
            volumes.image_user = container.unprivileged_user().await?;
        }
        blocking::run(move || volumes.assign()).await?;
        Ok(container)
    }

    async fn pull(&self, image: &str, request: &Request<'_>, directory: &Path) -> io::Result<()> {
        let (sandbox, path) = (request.layout.sandbox.clone(), directory.join("config.json"));
        let default = request.flags.images.docker_config().cloned();
        let own = match request.info.image.as_ref().map(|image| &image.source) {
            Some(ImageSource::Docker { config: Some(secret), .. }) => {
                Some(DockerConfig::parse(reveal(secret)?)?.logins_only())
            }
            _ => None,
        };
        let prepare = move || {
            let sandbox = Dir::open(&sandbox)?;
            let config = own.or(fetched_config(&sandbox)?).or(default).map(|config| config.to_json());
            config.iter().try_for_each(|config| fs::write(&path, config))?;
            let log =
                File::create_new(sandbox.entry(PULL_LOG)).or_else(|_| File::options().write(true).open("/dev/null"))?;
            Ok((config, Arc::new(log)))
        };
        let (config, log) = blocking::run(prepare).await?;
        let pull = |progress: Progress| {
            let mut command = self.client.command(["pull", "--", image]);
            if config.is_some() {
                command = command.env("DOCKER_CONFIG", directory);
            }
            let (pulls, pulling, log) = (self.pulls.clone(), self.pulling.clone(), log.clone());
            let key = (image.to_owned(), config.clone());
            let pull = async move {
                let _permit = pulling.acquire().await;
                mesos_download::run_reporting(command, Vec::new(), log.try_clone()?, &progress).await
            };
            async move { pulls.run(key, async { pull.await.map_err(|error| error.to_string()) }).await.map_err(io::Error::other) }
        };
        request.transfers.run(Subject::Image, image, pull).await
    }

    /// The value of this agent's [`LABEL`]. Blocks.
    fn own_label(&self) -> io::Result<PathBuf> {
        if let Some(host_paths) = self.host_paths.get() {
            return host_paths.translate(&self.work_dir);
        }
        let host_paths = HostPaths::detect(&self.client)?;
        // This fails only if a launch detects the same at this time.
        let _ = self.host_paths.set(host_paths.clone());
        host_paths.translate(&self.work_dir)
    }

    /// Removes this agent's containers that `is_known` rejects. Blocks.
    pub(crate) fn remove_orphans(&self, is_known: impl Fn(&str) -> bool) -> io::Result<()> {
        let mut ids = std::collections::BTreeSet::new();
        for entry in fs::read_dir(&self.directory)? {
            ids.insert(entry?.file_name().to_string_lossy().into_owned());
        }
        if self.flags.docker_kill_orphans {
            let format = format!(r#"--format={{{{.Names}}}} {{{{.Label "{LABEL}"}}}}"#);
            let listing = self.client.call_blocking(&["ps", "--all", &format], Duration::ZERO)?;
            let own_label = self.own_label()?;
            for line in listing.lines() {
                let Some((id, owner)) = line.strip_prefix(PREFIX).and_then(|rest| rest.split_once(' ')) else { continue };
                if ContainerId::new(id).is_ok() && Path::new(owner) == own_label {
                    ids.insert(id.to_owned());
                }
            }
        }
        let mut outcome = Ok(());
        for id in ids.iter().filter(|id| !is_known(id)) {
            tracing::info!(container = %id, "removing an orphaned Docker container");
            outcome = outcome.and(self.container(id).remove());
        }
        outcome
    }
}

/// Refuses a container that no enabled containerizer can run.
pub(crate) fn admit(flags: &DockerFlags, info: &ContainerInfo, order: &Order, parent: Option<&Monitor>) -> io::Result<()> {
    let Containerizers { mesos, docker } = flags.containerizers;
    // A session in a Docker container has its client on the host, and a child of it would run there.
    let is_below_docker = parent.is_some_and(|parent| parent.layout.get().is_some_and(|layout| layout.is_docker_client));
    match (info.kind == ContainerKind::Docker, parent) {
        (false, Some(parent)) if order.kind == Kind::Session && parent.docker().is_some() => Ok(()),
        (false, Some(_)) if !is_below_docker => Ok(()),
        (_, Some(_)) => refuse("Docker containers cannot be nested, or have nested containers"),
        // The executor of a Docker container runs on the host as the agent's user, and so would the items.
        (true, None) if order.spec.executor == ExecutorProgram::Batch => {
            refuse("the batch executor cannot use the container type DOCKER; use MESOS with a Docker image")
        }
        (true, None) if order.spec.executor == ExecutorProgram::Thermos => {
            refuse("the Thermos executor cannot use the container type DOCKER; use MESOS with a Docker image")
        }
        (true, None) if !docker => {
            refuse("this agent runs no Docker containers; start it with --containerizers=docker,mesos")
        }
        (false, None) if !mesos => {
            refuse("this agent runs only Docker containers; start it with --containerizers=docker,mesos")
        }
        _ => Ok(()),
    }
}

/// The registry logins that a task has fetched into its sandbox.
fn fetched_config(sandbox: &Dir) -> io::Result<Option<DockerConfig>> {
    let mut found = [".docker/config.json", ".dockercfg"].into_iter().filter_map(|path| sandbox.find(Path::new(path)).ok());
    let Some(file) = found.find(|file| file.metadata().is_ok_and(|file| file.is_file())) else { return Ok(None) };
    let text = io::read_to_string(File::open(fd_path(&file))?.take(CONFIG_MAX))?;
    Ok(Some(DockerConfig::parse(text.as_bytes())?.logins_only()))
}
