//! [`ProcessLauncher`]: containers as processes of this machine.
//!
//! One reactor thread watches all supervisors. Everything that blocks runs on the blocking pool.

mod adapter;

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
use libprocess::{
    Node,
    os::{blocking, process::become_subreaper},
};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{Semaphore, oneshot},
};

use crate::{
    flags::ContainerFlags, gpu::Gpus, isolator::Isolation, launcher::LaunchError, starter::Starter, work_dir::WorkDir,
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
    opened: Arc<Opened>,
}

/// The open work directories, each with the node that runs its actors if no agent does.
type Opened = Mutex<BTreeMap<PathBuf, (Arc<WorkDir>, Option<Node>)>>;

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

    /// Opens a work directory unless that is done. Blocks on the first call for a path.
    fn open(self: &Arc<Self>, opened: &Opened, path: &Path) -> io::Result<Arc<WorkDir>> {
        let mut opened = opened.lock();
        if !opened.contains_key(path) {
            opened.insert(path.to_owned(), (Arc::new(WorkDir::open(self.clone(), path)?), None));
        }
        Ok(opened[path].0.clone())
    }
}

impl ProcessLauncher {
    /// Starts `program` with the argument `starter`, for which it must call [`start_containers`](crate::start_containers),
    /// and makes this process a subreaper. All containers end with this process.
    ///
    /// # Errors
    /// The program or a thread cannot be started.
    pub fn new(program: impl Into<PathBuf>) -> io::Result<ProcessLauncher> {
        ProcessLauncher::new_with(program, ContainerFlags::default())
    }

    /// Like [`new`](Self::new), with isolation, fetcher and image settings.
    ///
    /// # Errors
    /// Also flags that conflict, or that need root or a kernel feature that is missing.
    pub fn new_with(program: impl Into<PathBuf>, flags: ContainerFlags) -> io::Result<ProcessLauncher> {
        ProcessLauncher::start(program.into(), false, None, flags)
    }

    /// Like [`new`](Self::new), but checkpointed containers outlive this process, and the next agent recovers them. Their
    /// records are kept in `runtime_dir`, or else in the work directory.
    ///
    /// # Errors
    /// As for [`new`](Self::new).
    pub fn recoverable(program: impl Into<PathBuf>, runtime_dir: Option<&Path>) -> io::Result<ProcessLauncher> {
        ProcessLauncher::recoverable_with(program, runtime_dir, ContainerFlags::default())
    }

    /// Like [`recoverable`](Self::recoverable), with isolation, fetcher and image settings.
    ///
    /// # Errors
    /// As for [`new_with`](Self::new_with).
    pub fn recoverable_with(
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
        Ok(ProcessLauncher { shared, _stop: stop, opened: Arc::default() })
    }

    /// Destroys the containers that it does not keep, and stops the starter process. A later launch starts another one.
    /// Dropping the launcher does the same. Blocks.
    pub fn end(&self) {
        let work_dirs: Vec<_> = self.opened.lock().values().map(|(work_dir, _)| work_dir.clone()).collect();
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

impl Drop for ProcessLauncher {
    fn drop(&mut self) {
        self.end();
        let opened = std::mem::take(&mut *self.opened.lock());
        for (work_dir, node) in opened.into_values() {
            work_dir.table.clear();
            node.iter().for_each(|node| blocking::wait(node.shut_down(END_TIMEOUT)));
        }
    }
}

pub(crate) fn launch_error(error: io::Error) -> LaunchError {
    LaunchError(error.to_string())
}
