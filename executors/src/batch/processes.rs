//! [`Processes`]: items as child processes.
//!
//! Each runner is a thread that starts one item after another, copies its output, and waits for its process group.

mod cgroup;
mod collector;
mod copies;
mod directories;
mod disk;
mod log;
mod patterns;
mod pipes;
mod program;
mod runner;
mod sys;
#[cfg(test)]
mod tests;
mod usage;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::{self, File},
    io,
    os::fd::{AsRawFd, OwnedFd},
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use libprocess::os::{
    limits::raise_open_files,
    process::{Signal, allow_huge_pages},
};
use mesos_protocol::{resources::Name, task::TaskInfo, values::Scalar};
use nix::{
    errno::Errno,
    sys::{
        resource::{Resource, getrlimit},
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
};
use rustix::fs::{Mode, OFlags};

use self::{collector::Collector, directories::Directories, disk::Quota, program::Program, runner::Runner};
use super::{
    Commands, Outcome,
    output::{DIRECTORY, INDEX},
    protocol::{Cause, Directory, Item, Options, Upload},
};
use crate::{
    main_thread,
    runner::{Boxed, container_rlimits, disk_watch_interval, stop_signal},
};

/// What the runners share.
struct Job {
    sandbox: PathBuf,
    program: Program,
    index: File,
    /// The working directory, unless each item has its own.
    shared_directory: PathBuf,
    own_directories: Option<Directories>,
    collector: Option<Collector>,
    request: Request,
    disk_quota: Option<Quota>,
}

/// The resources of each item. Sizes are in bytes.
#[derive(Clone, Copy, Default)]
struct Request {
    cpus: Option<Scalar>,
    /// `None` if the item may use free memory.
    memory: Option<u64>,
    disk: Option<u64>,
}

/// Why an item fails, whatever its command's exit status.
struct Failure {
    cause: Option<Cause>,
    message: String,
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        Failure { cause: Some(Cause::Executor), message: error.to_string() }
    }
}

/// For a process that is a subreaper.
pub(crate) struct Processes {
    sandbox: PathBuf,
    rlimits: Vec<sys::Rlimit>,
    options: Options,
    request: Request,
    /// Set if the agent enforces disk limits.
    disk_watch_interval: Option<Duration>,
    /// For the [`Program`].
    inherited: Option<OwnedFd>,
    job: Option<Arc<Job>>,
    runners: BTreeMap<u16, Runner>,
}

impl Processes {
    /// Also changes the settings of this process that the items need, or that many runners need.
    pub(crate) fn for_executor(sandbox: PathBuf) -> io::Result<Processes> {
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        let mut rlimits = vec![(Resource::RLIMIT_NOFILE as u32, soft, hard)];
        rlimits.extend(container_rlimits());
        raise_open_files()?;
        // A child shares this setting until it has executed its program, so it cannot change it for itself.
        allow_huge_pages(true);
        Ok(Processes::new(sandbox, rlimits))
    }

    fn new(sandbox: PathBuf, rlimits: Vec<sys::Rlimit>) -> Processes {
        Processes {
            sandbox,
            rlimits,
            options: Options::default(),
            request: Request::default(),
            disk_watch_interval: disk_watch_interval(),
            inherited: None,
            job: None,
            runners: BTreeMap::new(),
        }
    }

    fn runner(&mut self, number: u16) -> io::Result<&Runner> {
        let job = self.job.as_ref().ok_or_else(|| io::Error::other("the job is unknown"))?;
        Ok(match self.runners.entry(number) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(Runner::new(number, job.clone())?),
        })
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // What cannot be removed now goes with the sandbox.
        let _ = mesos_os::paths::remove(&self.sandbox.join(copies::DIRECTORY));
    }
}

impl Commands for Processes {
    fn configure(&mut self, options: &Options, slot: &TaskInfo) {
        self.options = options.clone();
        let bytes =
            |name: &Name| slot.resources.scalar(name).map(|megabytes| (megabytes.as_f64() * f64::from(1 << 20)) as u64);
        let memory = if slot.limits.get(&Name::MEM) == Some(Scalar::MAX) { None } else { bytes(&Name::MEM) };
        self.request = Request { cpus: slot.resources.scalar(&Name::CPUS), memory, disk: bytes(&Name::DISK) };
    }

    fn share_program(&mut self) -> io::Result<Option<i32>> {
        // Scripts use the numbers below 10.
        const MIN_DESCRIPTOR: i32 = 20;
        let opened = rustix::fs::open("/proc/self/exe", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        Ok(Some(self.inherited.insert(rustix::io::fcntl_dupfd_cloexec(opened, MIN_DESCRIPTOR)?).as_raw_fd()))
    }

    fn prepare(&mut self, command: &str, environment: Vec<(String, String)>) -> io::Result<()> {
        let program = Program::new(command, environment, self.rlimits.clone(), self.inherited.take())?;
        fs::create_dir_all(self.sandbox.join(DIRECTORY)).map_err(cannot("create", DIRECTORY))?;
        let index = File::create(self.sandbox.join(INDEX)).map_err(cannot("create", INDEX))?;
        let sandbox = self.sandbox.clone();
        let (shared_directory, own_directories) = match &self.options.directory {
            Directory::Sandbox => (sandbox.clone(), None),
            Directory::Own => (sandbox.clone(), Some(Directories::new(&sandbox, &self.options)?)),
            Directory::Path(path) => (path.into(), None),
        };
        let collector = if self.options.collect.is_empty() { None } else { Some(Collector::new(&sandbox)?) };
        let request = self.request;
        let enforced_disk = request.disk.zip(self.disk_watch_interval);
        let disk_quota = enforced_disk.map(|(limit, interval)| Quota::new(sandbox.clone(), limit, interval));
        self.job = Some(Arc::new(Job {
            sandbox,
            program,
            index,
            shared_directory,
            own_directories,
            collector,
            request,
            disk_quota,
        }));
        Ok(())
    }

    fn write_file(&mut self, file: &Upload, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if Path::new(&file.name).file_name() != Some(file.name.as_ref()) {
            return Err(io::Error::other("its name must not contain a directory"));
        }
        let path = self.sandbox.join(&file.name);
        // It replaces a fetched file, whose permissions may differ.
        if offset == 0 && path.symlink_metadata().is_ok() {
            fs::remove_file(&path)?;
        }
        let mode = if file.executable { 0o755 } else { 0o644 };
        File::options().write(true).create_new(offset == 0).mode(mode).open(path)?.write_all_at(bytes, offset)
    }

    fn start(&mut self, runner: u16, item: Item) -> Boxed<Outcome> {
        match self.runner(runner) {
            Ok(runner) => runner.start(item),
            Err(error) => Box::pin(async move { Outcome::not_started(error) }),
        }
    }

    fn warn(&mut self, runner: u16, signal: i32) {
        if let Some(runner) = self.runners.get(&runner) {
            runner.warn(signal);
        }
    }

    fn terminate(&mut self, runner: u16) {
        if let Some(runner) = self.runners.get(&runner) {
            runner.signal(stop_signal());
        }
    }

    fn kill(&mut self, runner: u16) {
        if let Some(runner) = self.runners.get(&runner) {
            runner.signal(Signal::SIGKILL);
        }
    }

    fn reap_orphans(&mut self) {
        // The kernel gives orphans to the main thread, and `__WNOTHREAD` leaves the runners' children alone.
        drop(main_thread::run(|| {
            loop {
                match waitpid(None, Some(WaitPidFlag::WNOHANG | WaitPidFlag::__WNOTHREAD)) {
                    Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => return Ok(()),
                    // nix reports EINVAL after it has reaped a process that a real-time signal killed.
                    Ok(_) | Err(Errno::EINVAL) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }));
    }
}

fn cannot(action: &str, path: &str) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("cannot {action} {path} in the sandbox: {error}"))
}
