//! A second process that cleans up if `mesos mpi` is killed, or exits while the scheduler is away.
//!
//! The guard is this program with the same command line, in a session of its own. It reads the job's ID from a pipe. When the
//! pipe closes, it removes the temporary directory and cancels the job.

use std::{
    env, fs,
    io::{self, PipeWriter, Write},
    path::{self, Path, PathBuf},
};

use libprocess::os::process::{Child, Launch, Signal};
use mesos_client::failure::Failure;
use tempfile::TempDir;

use crate::{
    commands::batch::{client::Client, flags::SchedulerFlags},
    model::JobId,
};

/// Marks the guard, and names the temporary directory.
const VARIABLE: &str = "MESOS_MPI_GUARD";
const PREFIX: &str = "mesos-mpi-";
/// Attempts to reach the scheduler, a second apart.
const ATTEMPTS: u32 = 300;

pub(super) struct Guard {
    process: Child,
    pipe: PipeWriter,
    directory: TempDir,
    has_job: bool,
}

impl Guard {
    pub(super) fn start() -> Result<Guard, Failure> {
        let parent = env::temp_dir();
        let directory =
            path::absolute(&parent).and_then(|parent| tempfile::Builder::new().prefix(PREFIX).tempdir_in(parent));
        let directory = directory.map_err(|error| {
            Failure::new(format!("cannot create a directory in {}: {error}; set TMPDIR", parent.display()))
        })?;
        let spawn = || {
            fs::set_permissions(&directory, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
            let (reader, pipe) = io::pipe()?;
            let mut words = env::args_os();
            let launch = Launch::new(env::current_exe()?).argv0(words.next().unwrap_or_default()).args(words);
            let launch = launch.envs(env::vars_os()).env(VARIABLE, directory.path()).stdin(reader.into());
            io::Result::Ok((launch.spawn()?, pipe))
        };
        let (process, pipe) =
            spawn().map_err(|error| Failure::new(format!("cannot start the clean-up process: {error}")))?;
        Ok(Guard { process, pipe, directory, has_job: false })
    }

    /// A private directory that is removed in any case.
    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The job is cancelled when this process ends, unless it is released first.
    pub(super) fn watch(&mut self, job: JobId) {
        self.has_job = self.pipe.write_all(job.to_string().as_bytes()).is_ok();
    }

    pub(super) fn release(&mut self) {
        self.has_job = false;
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        if !self.has_job {
            let _ = self.process.signal(Signal::SIGKILL);
        }
    }
}

/// The temporary directory, if this process is a guard.
pub(super) fn guarded_directory() -> Option<PathBuf> {
    let directory = PathBuf::from(env::var_os(VARIABLE)?);
    directory.file_name()?.to_str()?.starts_with(PREFIX).then_some(directory)
}

/// The guard's main function.
#[allow(clippy::disallowed_methods, reason = "the guard has no node between its attempts")]
pub(super) fn run(directory: &Path, scheduler: &SchedulerFlags) -> Result<(), Failure> {
    let input = io::read_to_string(io::stdin()).unwrap_or_default();
    let _ = fs::remove_dir_all(directory);
    let Ok(job) = input.parse() else { return Ok(()) };
    for _ in 0..ATTEMPTS {
        // Once it is connected, the client repeats the request by itself.
        if let Ok(cancelled) = Client::with(scheduler, async |client| {
            client.extend_timeout();
            Ok(client.cancel(job).await)
        }) {
            return cancelled.map(drop);
        }
        std::thread::sleep(std::time::Duration::from_secs(1));
    }
    Err(Failure::silent(1))
}
