//! [`ProcessLauncher`]: containers as processes of this machine.
//!
//! One reactor thread watches all supervisors. Everything that blocks runs on the blocking pool.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use libprocess::os::{
    blocking, names,
    process::{Account, become_subreaper},
};
use mesos_protocol::{ids::ContainerId, status::TaskStatus};
use nix::unistd::{Uid, User};
use parking_lot::Mutex;
use tokio::{
    io::AsyncWriteExt,
    net::UnixStream,
    runtime::Handle,
    sync::{Semaphore, oneshot},
};

use crate::{
    files::{Chunk, Entry, FileError},
    handover::{self, Handover, Report},
    launcher::{
        Boxed, Collected, ContainerConfig, Ended, LaunchError, Launcher, Machine, Recovered, Run, Sandbox, SandboxPath,
    },
    machine,
    monitor::{Monitor, read_report},
    record::{self, Exited, Line, Processes},
    sandbox,
    starter::Starter,
    work_dir::{WorkDir, destroy_all},
};

/// The environment variable that holds the container id. The agent recognises orphans by it.
pub const CONTAINER_ID: &str = "MESOS_CONTAINER_ID";

/// Concurrent launches. More would fill the blocking pool, which the journal needs too.
const LAUNCHES_MAX: usize = 8;

/// Timeout for destroying the remaining containers when the launcher ends.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts containers as processes of this machine.
pub struct ProcessLauncher {
    shared: Arc<Shared>,
    /// Dropping this stops the reactor thread.
    _stop: oneshot::Sender<()>,
}

struct Shared {
    starter: Starter,
    reactor: Handle,
    launches: Semaphore,
    keeps_containers: AtomicBool,
    runtime_dir: Option<PathBuf>,
    work_dirs: Mutex<BTreeMap<PathBuf, Arc<WorkDir>>>,
    user: OnceLock<String>,
}

impl ProcessLauncher {
    /// Starts `program` with the argument `starter`, for which it must call [`start_containers`](crate::start_containers),
    /// and makes this process a subreaper. All containers end with this process.
    ///
    /// # Errors
    /// The program or a thread cannot be started.
    pub fn new(program: impl Into<PathBuf>) -> io::Result<ProcessLauncher> {
        ProcessLauncher::start(program.into(), false, None)
    }

    /// Like [`new`](Self::new), but checkpointed containers outlive this process, and the next agent recovers them. Their
    /// records are kept in `runtime_dir`, or else in the work directory.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn recoverable(program: impl Into<PathBuf>, runtime_dir: Option<&Path>) -> io::Result<ProcessLauncher> {
        ProcessLauncher::start(program.into(), true, runtime_dir.map(Path::to_owned))
    }

    fn start(program: PathBuf, keeps_containers: bool, runtime_dir: Option<PathBuf>) -> io::Result<ProcessLauncher> {
        become_subreaper()?;
        let starter = Starter::new(program, vec!["starter".into()])?;
        let (reactor, stop) = start_reactor()?;
        let shared = Shared {
            starter,
            reactor,
            launches: Semaphore::new(LAUNCHES_MAX),
            keeps_containers: keeps_containers.into(),
            runtime_dir,
            work_dirs: Mutex::default(),
            user: OnceLock::new(),
        };
        Ok(ProcessLauncher { shared: Arc::new(shared), _stop: stop })
    }

    /// Destroys the containers that it does not keep, and stops the starter process. A later launch starts another one.
    /// Dropping the launcher does the same. Blocks.
    pub fn end(&self) {
        let work_dirs: Vec<_> = self.shared.work_dirs.lock().values().cloned().collect();
        let all = work_dirs.iter().flat_map(|work_dir| work_dir.containers.lock().clone().into_values());
        let (kept, others): (Vec<_>, Vec<_>) = all.partition(|monitor| self.shared.keeps(monitor));
        destroy_all(&others, END_TIMEOUT, &self.shared.reactor);
        if kept.is_empty() { self.shared.starter.end() } else { self.shared.starter.detach() }
    }

    fn find(&self, sandbox: &Sandbox) -> Option<(Arc<WorkDir>, Arc<Monitor>)> {
        let work_dir = self.shared.work_dirs.lock().get(&sandbox.work_dir)?.clone();
        let monitor = work_dir.containers.lock().get(&sandbox.container_id)?.clone();
        Some((work_dir, monitor))
    }

    fn blocking<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Shared) -> io::Result<T> + Send + 'static,
    ) -> Boxed<Result<T, LaunchError>> {
        let shared = self.shared.clone();
        Box::pin(async move { blocking::run(move || call(&shared)).await.map_err(launch_error) })
    }
}

impl Drop for ProcessLauncher {
    fn drop(&mut self) {
        self.end();
        self.shared.work_dirs.lock().clear();
    }
}

pub(crate) fn start_reactor() -> io::Result<(Handle, oneshot::Sender<()>)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
    std::thread::Builder::new().name("containers".into()).spawn(move || drop(runtime.block_on(stopped)))?;
    Ok((handle, stop))
}

fn launch_error(error: io::Error) -> LaunchError {
    LaunchError(error.to_string())
}

impl Launcher for ProcessLauncher {
    fn machine(&self, work_dir: PathBuf) -> Boxed<Result<Machine, LaunchError>> {
        self.blocking(move |shared| {
            let machine = machine::look(&work_dir)?;
            shared.user.get_or_init(|| {
                let uid = Uid::effective();
                User::from_uid(uid).ok().flatten().map_or_else(|| uid.to_string(), |user| user.name)
            });
            let is_new = !shared.work_dirs.lock().contains_key(&work_dir);
            let work_dir = shared.work_dir(&work_dir)?;
            if is_new && !shared.keeps_containers.load(Ordering::Relaxed) {
                work_dir.recover(&BTreeSet::new(), false, &shared.reactor)?;
            }
            Ok(machine)
        })
    }

    fn name_of(&self, address: IpAddr) -> Boxed<Option<String>> {
        Box::pin(async move {
            let found = blocking::run(move || names::name_of(address)).await;
            found.unwrap_or_else(|error| {
                tracing::warn!(%address, %error, "cannot look up the host name");
                None
            })
        })
    }

    fn launch(&self, config: ContainerConfig) -> Boxed<Result<Box<dyn Run>, LaunchError>> {
        let shared = self.shared.clone();
        let run = shared.work_dir(&config.sandbox.work_dir).map(|work_dir| {
            let mut containers = work_dir.containers.lock();
            let monitor = containers.entry(config.container_id.clone()).or_insert_with_key(|id| {
                let detached = config.is_checkpointed() && self.keeps_containers();
                let monitor = Arc::new(Monitor::new(id.clone(), config.sandbox.path(), detached));
                shared.reactor.spawn(shared.clone().run(work_dir.clone(), config, monitor.clone()));
                monitor
            });
            ProcessRun { monitor: monitor.clone(), shared, pid: None }
        });
        Box::pin(async move {
            let mut run = run.map_err(launch_error)?;
            run.pid = run.monitor.launched().await?.map(|executor| executor.pid);
            Ok(Box::new(run) as Box<dyn Run>)
        })
    }

    fn read(&self, file: SandboxPath, offset: Option<u64>, length: usize) -> Boxed<Result<Chunk, FileError>> {
        Box::pin(async move {
            let read = blocking::run(move || Ok(sandbox::read(&file, offset, length))).await;
            read.unwrap_or_else(|error| Err(FileError::Failed(error.to_string())))
        })
    }

    fn browse(&self, folder: SandboxPath) -> Boxed<Result<Vec<Entry>, FileError>> {
        Box::pin(async move {
            let listed = blocking::run(move || Ok(sandbox::browse(&folder))).await;
            listed.unwrap_or_else(|error| Err(FileError::Failed(error.to_string())))
        })
    }

    fn user(&self) -> Option<String> {
        self.shared.user.get().cloned()
    }

    fn can_switch_user(&self) -> bool {
        Uid::effective().is_root()
    }

    fn boot_id(&self) -> Option<String> {
        record::boot_id().ok()
    }

    fn keeps_containers(&self) -> bool {
        self.shared.keeps_containers.load(Ordering::Relaxed)
    }

    fn stop_keeping_containers(&self) {
        self.shared.keeps_containers.store(false, Ordering::Relaxed);
    }

    fn recover(
        &self,
        work_dir: PathBuf,
        wanted: BTreeSet<ContainerId>,
        strict: bool,
    ) -> Boxed<Result<Recovered, LaunchError>> {
        self.blocking(move |shared| shared.work_dir(&work_dir)?.recover(&wanted, strict, &shared.reactor))
    }

    fn saved_status(&self, sandbox: &Sandbox) -> Option<TaskStatus> {
        Some(*self.find(sandbox)?.1.exited()?.task?)
    }

    fn release(&self, sandbox: &Sandbox) {
        let Some((work_dir, monitor)) = self.find(sandbox).filter(|(_, monitor)| monitor.detached) else { return };
        monitor.destroy();
        self.shared.reactor.spawn(async move {
            monitor.ended().await;
            release(work_dir, monitor).await;
        });
    }

    fn collect_garbage(&self, work_dir: PathBuf, max_age: Box<dyn FnOnce(f64) -> Duration + Send>) -> Boxed<Collected> {
        let collected = self.blocking(move |shared| shared.work_dir(&work_dir)?.collect_garbage(max_age));
        Box::pin(async move {
            collected
                .await
                .inspect_err(|error| tracing::warn!(%error, "sandbox garbage collection failed"))
                .unwrap_or_default()
        })
    }
}

async fn release(work_dir: Arc<WorkDir>, monitor: Arc<Monitor>) {
    let released = blocking::run(move || {
        work_dir.release(&monitor.id, &monitor.sandbox);
        Ok(())
    });
    if let Err(error) = released.await {
        tracing::warn!(%error, "cannot release a container; its sandbox stays until the agent restarts");
    }
}

impl Shared {
    fn keeps(&self, monitor: &Monitor) -> bool {
        monitor.detached && self.keeps_containers.load(Ordering::Relaxed)
    }

    /// Blocks on the first call for a path, which `Launcher::machine` makes.
    fn work_dir(&self, path: &Path) -> io::Result<Arc<WorkDir>> {
        let mut work_dirs = self.work_dirs.lock();
        if !work_dirs.contains_key(path) {
            work_dirs.insert(path.to_owned(), Arc::new(WorkDir::open(path, self.runtime_dir.as_deref())?));
        }
        Ok(work_dirs[path].clone())
    }

    /// Launches a container and follows it until it exits.
    async fn run(self: Arc<Self>, work_dir: Arc<WorkDir>, config: ContainerConfig, monitor: Arc<Monitor>) {
        let launched = self.launch(work_dir.clone(), config, monitor.detached).await.map_err(launch_error);
        monitor.set_launched(launched.as_ref().map(|(_, processes)| Some(processes.executor)).map_err(Clone::clone));
        let exited = match launched {
            Ok((socket, processes)) => monitor.follow_socket(socket, processes).await,
            Err(_) => Exited::default(),
        };
        // A detached container's record stays until the agent has delivered the task's terminal update.
        if !monitor.detached {
            release(work_dir, monitor.clone()).await;
        }
        monitor.set_exited(exited);
    }

    /// An error closes the socket before the supervisor is detached, which destroys the container.
    async fn launch(
        self: Arc<Self>,
        work_dir: Arc<WorkDir>,
        config: ContainerConfig,
        detach: bool,
    ) -> io::Result<(UnixStream, Processes)> {
        let _permit = self.launches.acquire().await;
        let (shared, record) = (self.clone(), work_dir.record(&config.container_id));
        let mut socket = UnixStream::from_std(blocking::run(move || shared.hand_over(&work_dir, config)).await?)?;
        let processes = match read_report(&mut socket).await {
            Ok(Report::Started(processes)) => processes,
            Ok(Report::Failed(cause)) => return Err(io::Error::other(cause)),
            Ok(Report::Exited(_)) | Err(_) => {
                return Err(io::Error::other("the container's supervisor exited unexpectedly"));
            }
        };
        blocking::run(move || record::append(&record, &Line::Running(processes))).await?;
        if detach {
            // If the container has exited already, its report is waiting.
            let _ = socket.write_u8(handover::DETACH).await;
        }
        Ok((socket, processes))
    }

    fn hand_over(&self, work_dir: &WorkDir, config: ContainerConfig) -> io::Result<std::os::unix::net::UnixStream> {
        let user = config.user.as_deref().filter(|_| Uid::effective().is_root()).map(Account::named).transpose()?;
        let path = config.sandbox.path();
        let sandbox = path.to_str().ok_or_else(|| io::Error::other(format!("the path {} is not UTF-8", path.display())))?;
        work_dir.create(&config.sandbox, user.as_ref())?;
        let handover = Handover {
            version: handover::VERSION,
            record: work_dir.record(&config.container_id),
            environment: config.environment,
            sandbox: sandbox.to_owned(),
            user,
            credential: config.credential,
        };
        let frame = handover::frame(&handover)?;
        let mut socket = self.starter.start()?;
        // If the supervisor could not start, the starter's report has the cause.
        let _ = io::Write::write_all(&mut socket, &frame);
        socket.set_nonblocking(true)?;
        Ok(socket)
    }
}

struct ProcessRun {
    shared: Arc<Shared>,
    monitor: Arc<Monitor>,
    pid: Option<i32>,
}

impl Run for ProcessRun {
    fn pid(&self) -> Option<i32> {
        self.pid
    }

    fn ended(&mut self) -> Boxed<Ended> {
        let monitor = self.monitor.clone();
        Box::pin(async move { monitor.ended().await })
    }

    fn destroy(&self) {
        self.monitor.destroy();
    }
}

impl Drop for ProcessRun {
    fn drop(&mut self) {
        if !self.shared.keeps(&self.monitor) {
            self.destroy();
        }
    }
}
