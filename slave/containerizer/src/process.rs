//! [`ProcessLauncher`]: containers as processes of this machine.
//!
//! One reactor thread watches all supervisors. Everything that blocks runs on the blocking pool.

use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use libprocess::os::{blocking, process::become_subreaper};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{Semaphore, oneshot},
};

use crate::{
    flags::ContainerFlags,
    gpu::Gpus,
    host::Host,
    isolator::Isolation,
    launcher::{Boxed, LaunchError, Launcher},
    machine,
    starter::Starter,
    work_dir::WorkDir,
};

/// The environment variable that holds the container id. The agent recognises orphans by it.
pub const CONTAINER_ID: &str = "MESOS_CONTAINER_ID";

/// Concurrent blocking calls for containers. More would fill the blocking pool, which the journal needs too.
const BLOCKING_CALLS_MAX: usize = 8;

/// Timeout for destroying the remaining containers when the launcher ends.
const END_TIMEOUT: Duration = Duration::from_secs(5);

/// Starts containers as processes of this machine.
pub struct ProcessLauncher {
    shared: Arc<Shared>,
    /// Dropping this stops the reactor thread.
    _stop: oneshot::Sender<()>,
    /// The open work directories.
    opened: Mutex<BTreeMap<PathBuf, Arc<WorkDir>>>,
}

/// What the work directories of one launcher have in common.
pub(crate) struct Shared {
    pub(crate) flags: ContainerFlags,
    pub(crate) isolation: Isolation,
    /// `None` without the isolator `gpu/nvidia`.
    pub(crate) gpus: Option<Gpus>,
    pub(crate) starter: Starter,
    pub(crate) reactor: Handle,
    pub(crate) blocking_calls: Semaphore,
    /// Disk usage is measured for one container at a time.
    pub(crate) watching: Semaphore,
    pub(crate) program: PathBuf,
    pub(crate) keeps_containers: AtomicBool,
    pub(crate) runtime_dir: Option<PathBuf>,
    /// The name of the agent's user.
    pub(crate) user: OnceLock<String>,
}

impl Shared {
    /// Also returns the handle that stops the reactor when it is dropped.
    pub(crate) fn new(
        program: PathBuf,
        runtime_dir: Option<PathBuf>,
        flags: ContainerFlags,
    ) -> io::Result<(Arc<Shared>, oneshot::Sender<()>)> {
        let isolation = Isolation::new(&flags)?;
        let gpus = isolation.has("gpu/nvidia").then(|| Gpus::discover(&flags.gpus)).transpose()?;
        flags.networks.check()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (reactor, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
        std::thread::Builder::new().name("containers".into()).spawn(move || drop(runtime.block_on(stopped)))?;
        let shared = Shared {
            starter: Starter::new(program.clone(), vec!["starter".into()]),
            reactor,
            program,
            flags,
            isolation,
            gpus,
            blocking_calls: Semaphore::new(BLOCKING_CALLS_MAX),
            watching: Semaphore::new(1),
            keeps_containers: false.into(),
            runtime_dir,
            user: OnceLock::new(),
        };
        Ok((Arc::new(shared), stop))
    }
}

impl ProcessLauncher {
    /// Starts `program` with the argument `starter`, for which it must call [`start_containers`](crate::start_containers),
    /// and makes this process a subreaper. All containers end with this process.
    ///
    /// # Errors
    /// The program or a thread cannot be started. The flags conflict, or need root or a kernel feature that is missing.
    pub fn new(program: impl Into<PathBuf>, flags: ContainerFlags) -> io::Result<ProcessLauncher> {
        ProcessLauncher::start(program.into(), false, None, flags)
    }

    /// Like [`new`](Self::new), but checkpointed containers outlive this process, and the next agent recovers them. Their
    /// records are kept in `runtime_dir`, or else in the work directory.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn recoverable(
        program: impl Into<PathBuf>,
        runtime_dir: Option<&Path>,
        flags: ContainerFlags,
    ) -> io::Result<ProcessLauncher> {
        ProcessLauncher::start(program.into(), true, runtime_dir.map(Path::to_owned), flags)
    }

    fn start(
        program: PathBuf,
        keeps_containers: bool,
        runtime_dir: Option<PathBuf>,
        flags: ContainerFlags,
    ) -> io::Result<ProcessLauncher> {
        let (shared, stop) = Shared::new(program, runtime_dir, flags)?;
        shared.keeps_containers.store(keeps_containers, Ordering::Relaxed);
        become_subreaper()?;
        shared.starter.warm_up()?;
        Ok(ProcessLauncher { shared, _stop: stop, opened: Mutex::default() })
    }

    /// Opens a work directory unless that is done. Blocks.
    fn work_dir(&self, path: &Path) -> io::Result<Arc<WorkDir>> {
        machine::look(path)?;
        let mut opened = self.opened.lock();
        if !opened.contains_key(path) {
            opened.insert(path.to_owned(), Arc::new(WorkDir::open(self.shared.clone(), path)?));
        }
        Ok(opened[path].clone())
    }

    /// Destroys the containers that it does not keep, and stops the starter process. A later launch starts another one.
    /// Dropping the launcher does the same. Blocks.
    pub fn end(&self) {
        let work_dirs: Vec<_> = self.opened.lock().values().cloned().collect();
        let (done, finished) = std::sync::mpsc::sync_channel(1);
        self.shared.reactor.spawn(async move {
            let kept = join_all(work_dirs.into_iter().map(WorkDir::shut_down)).await;
            done.send(kept.contains(&true))
        });
        let keeps_any = finished.recv_timeout(END_TIMEOUT).unwrap_or(self.shared.keeps_containers.load(Ordering::Relaxed));
        if keeps_any {
            self.shared.starter.detach();
        } else {
            self.shared.starter.end();
        }
        self.shared.isolation.remove_cgroups_root();
    }
}

impl Launcher for ProcessLauncher {
    fn open(self: Arc<Self>, path: PathBuf) -> Boxed<Result<Host, LaunchError>> {
        Box::pin(async move {
            let launcher = self.clone();
            let work_dir = blocking::run(move || launcher.work_dir(&path)).await.map_err(launch_error)?;
            Ok(work_dir.host(self))
        })
    }
}

impl Drop for ProcessLauncher {
    fn drop(&mut self) {
        self.end();
        let opened = std::mem::take(&mut *self.opened.lock());
        for work_dir in opened.into_values() {
            work_dir.table.clear();
        }
    }
}

pub(crate) fn launch_error(error: io::Error) -> LaunchError {
    LaunchError(error.to_string())
}
