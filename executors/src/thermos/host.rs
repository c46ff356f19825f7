//! [`Host`]: what the executor needs from its machine, and [`Processes`], which provides it on an agent.

use std::{
    fs::{self, File},
    io::{self, PipeReader, Read, Write},
    os::fd::AsFd,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::{Arc, OnceLock, mpsc},
    thread,
    time::Duration,
};

use libprocess::{
    os::{
        blocking,
        process::{Launch, Output},
    },
    time::secs,
};
use parking_lot::Mutex;
pub use reqwest::Method;

use super::{description::Rotation, log_file::LogFile};
use crate::runner::{Boxed, ProcessRunner, Runner, Started, TaskCommand, probes, spawn};

/// The longest wait for copied output. A process in the background can keep a pipe open.
const DRAIN_TIMEOUT: Duration = secs(1);

/// Where the output of a run goes.
#[derive(Clone, Debug)]
pub struct Logs {
    /// The directory for its files `stdout` and `stderr`, relative to the sandbox.
    pub directory: Option<String>,
    /// Whether it goes to the executor's `stdout` and `stderr`.
    pub console: bool,
    /// Without it, the files grow without limit.
    pub(super) rotation: Option<Rotation>,
    /// The directory of an earlier run, which is removed when this run starts.
    pub(super) expired_directory: Option<String>,
}

/// Runs the processes of one task. Signals go to all of them, including what they have left in the background.
pub trait Host: Send + Sync + 'static {
    /// Starts a run of a process.
    fn start(&self, command: TaskCommand, logs: Logs) -> Boxed<Result<Started, String>>;

    /// Sends SIGTERM.
    fn terminate(&self) -> Boxed<()>;

    /// Sends SIGKILL, and waits until the processes are gone and their output is stored.
    fn kill(&self) -> Boxed<()>;

    /// Reaps exited processes, and returns whether any are left.
    fn has_processes(&self) -> Boxed<bool>;

    /// Runs the command of a health check. Dropping the future kills it.
    fn check_command(&self, command: TaskCommand) -> Boxed<io::Result<ExitStatus>>;

    /// Sends an HTTP request to a loopback port. Returns the status and the start of the body.
    fn request(&self, method: Method, port: u16, path: &str, timeout: Duration) -> Boxed<io::Result<(u16, String)>>;

    /// Adds a line to the executor's `stderr`.
    fn log(&self, line: &str);

    /// Whether the user has suspended the health check.
    fn is_snoozed(&self) -> bool {
        false
    }

    /// Why some output is missing from the sandbox.
    fn output_error(&self) -> Option<String> {
        None
    }
}

/// For a process that is a subreaper and runs nothing else.
pub(crate) struct Processes {
    sandbox: PathBuf,
    copiers: Mutex<Copiers>,
    /// The first error of any copier.
    output_error: Arc<OnceLock<String>>,
}

impl Processes {
    pub(crate) fn new(sandbox: PathBuf) -> Processes {
        Processes { sandbox, copiers: Mutex::new(Copiers::new()), output_error: Arc::default() }
    }

    /// Opens one stream of a run. A thread that copies it joins the group `run`.
    fn output(&self, logs: &Logs, name: &str, console: impl AsFd, run: &Copiers) -> io::Result<Output> {
        let Some(directory) = &logs.directory else { return Ok(if logs.console { Output::Inherit } else { Output::Null }) };
        let path = format!("{directory}/{name}");
        let file = LogFile::create(self.sandbox.join(&path), logs.rotation);
        let file = file.map_err(|error| io::Error::other(format!("cannot create {path}: {error}")))?;
        let console = if logs.console { Some(File::from(console.as_fd().try_clone_to_owned()?)) } else { None };
        // With the file as its descriptor, `echo >/dev/stderr` would truncate it.
        let (reader, writer) = io::pipe()?;
        let first_error = self.output_error.clone();
        let groups = [run.0.clone(), self.copiers.lock().0.clone()];
        thread::Builder::new().name("output".into()).spawn(move || {
            let _groups = groups;
            copy(reader, file, console, |error| drop(first_error.set(format!("cannot write {path}: {error}"))));
        })?;
        Ok(Output::Descriptor(writer.into()))
    }
}

/// Goes on after a failed write, so that the process neither blocks nor gets SIGPIPE.
fn copy(mut reader: PipeReader, mut file: LogFile, mut console: Option<File>, on_error: impl Fn(io::Error)) {
    let mut buffer = vec![0; 16 << 10];
    loop {
        match reader.read(&mut buffer) {
            Ok(0) => return,
            Ok(count) => {
                if let Err(error) = file.append(&buffer[..count]) {
                    on_error(error);
                }
                if let Some(console) = &mut console
                    && let Err(error) = console.write_all(&buffer[..count])
                {
                    on_error(error);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return on_error(error),
        }
    }
}

/// A group of threads that copy output. Each holds a clone of the sender, and sends nothing.
struct Copiers(mpsc::Sender<()>, mpsc::Receiver<()>);

impl Copiers {
    fn new() -> Copiers {
        let (sender, receiver) = mpsc::channel();
        Copiers(sender, receiver)
    }

    /// Waits until all have exited, for at most [`DRAIN_TIMEOUT`].
    async fn drain(self) {
        let Copiers(sender, receiver) = self;
        drop(sender);
        // Whatever ends the wait, the threads go on copying.
        let _ = blocking::run(move || Ok(receiver.recv_timeout(DRAIN_TIMEOUT))).await;
    }
}

/// Thermos runs commands with bash, which reads `.thermos_profile` first. Some images have only `sh`.
fn shell(TaskCommand { command, environment, sandbox }: TaskCommand) -> Launch {
    let shell = if Path::new("/bin/bash").exists() { "/bin/bash" } else { "/bin/sh" };
    let launch = Launch::new(shell).arg("-c").arg(command.value.unwrap_or_default());
    launch.env("BASH_ENV", sandbox.join(".thermos_profile")).envs(environment).dir(sandbox)
}

impl Host for Processes {
    fn start(&self, command: TaskCommand, logs: Logs) -> Boxed<Result<Started, String>> {
        if let Some(directory) = &logs.expired_directory
            && let Err(error) = fs::remove_dir_all(self.sandbox.join(directory))
            && error.kind() != io::ErrorKind::NotFound
        {
            self.log(&format!("cannot remove {directory}: {error}"));
        }
        let run = Copiers::new();
        let stdout = self.output(&logs, "stdout", io::stdout(), &run);
        let stderr = self.output(&logs, "stderr", io::stderr(), &run);
        Box::pin(async move {
            let (stdout, stderr) = (stdout.map_err(|error| error.to_string())?, stderr.map_err(|error| error.to_string())?);
            let Started { pid, ended } = spawn(shell(command).stdout(stdout).stderr(stderr)).await?;
            let ended = Box::pin(async move {
                let status = ended.await;
                // The output of the next process must come after this one's.
                run.drain().await;
                status
            });
            Ok(Started { pid, ended })
        })
    }

    fn terminate(&self) -> Boxed<()> {
        ProcessRunner.terminate()
    }

    fn kill(&self) -> Boxed<()> {
        let copiers = std::mem::replace(&mut *self.copiers.lock(), Copiers::new());
        Box::pin(async move {
            ProcessRunner.kill().await;
            copiers.drain().await;
            // The second call flushes what the threads have copied since the first.
            ProcessRunner.kill().await;
        })
    }

    fn has_processes(&self) -> Boxed<bool> {
        ProcessRunner.has_processes()
    }

    fn check_command(&self, command: TaskCommand) -> Boxed<io::Result<ExitStatus>> {
        Box::pin(probes::command(shell(command)))
    }

    fn request(&self, method: Method, port: u16, path: &str, timeout: Duration) -> Boxed<io::Result<(u16, String)>> {
        let url = format!("http://127.0.0.1:{port}{path}");
        Box::pin(blocking::run(move || {
            let response = probes::request(method, &url, timeout)?;
            let status = response.status().as_u16();
            let mut body = Vec::new();
            response.take(64 << 10).read_to_end(&mut body)?;
            Ok((status, String::from_utf8_lossy(&body).into_owned()))
        }))
    }

    fn log(&self, line: &str) {
        // One write keeps the line in one piece. It fails only if the supervisor is gone, which ends this process too.
        let _ = io::stderr().write_all(format!("thermos: {line}\n").as_bytes());
    }

    fn is_snoozed(&self) -> bool {
        self.sandbox.join(".healthchecksnooze").exists()
    }

    fn output_error(&self) -> Option<String> {
        self.output_error.get().cloned().or_else(|| ProcessRunner.output_error())
    }
}
