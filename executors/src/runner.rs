//! [`Runner`]: how a task's command is run. Real ones are processes, simulated ones follow a script.

mod docker;
mod nested;
pub(crate) mod probes;
mod process;
mod scripted;
mod top_down;

use std::{
    future::Future,
    io,
    net::{SocketAddr, TcpStream},
    path::PathBuf,
    pin::Pin,
    process::ExitStatus,
    sync::Arc,
    time::Duration,
};

use libprocess::{Node, os::blocking};
use mesos_protocol::{
    ids::ContainerId,
    status::TaskStatus,
    task::{CommandInfo, KillPolicy, TaskInfo},
};

pub(crate) use docker::DockerRunner;
pub(crate) use nested::NestedContainers;
pub use process::ProcessRunner;
pub(crate) use process::{container_rlimits, disk_watch_interval, spawn, stop_signal, take_container_settings};
pub use scripted::{ScriptedRunner, Write};

use crate::{
    backups::Transfer,
    lifecycle::{File, Headers, Volumes},
    moves::VolumeCopy,
};

/// A boxed future that can run outside an actor.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Runs the command of one task.
pub trait Runner: Send + Sync + 'static {
    /// Starts the command.
    ///
    /// # Errors
    /// The reason why the command did not start. No process is left behind.
    fn start(&self, command: TaskCommand) -> Boxed<Result<Started, String>>;

    /// Sends SIGTERM to the whole process tree.
    fn terminate(&self) -> Boxed<()>;

    /// Whether [`terminate_main`](Runner::terminate_main) spares the main process's descendants.
    #[doc(hidden)]
    fn can_terminate_main(&self) -> bool {
        false
    }

    /// Sends SIGTERM to the main process, whose id is from [`Started`]. The future may last until the task has ended.
    #[doc(hidden)]
    fn terminate_main(&self, _pid: Option<i32>, _node: Node) -> Boxed<()> {
        self.terminate()
    }

    /// Kills the whole process tree and waits until it has exited.
    fn kill(&self) -> Boxed<()>;

    /// Reaps orphaned zombie processes.
    fn tidy(&self) -> Boxed<()>;

    /// Whether other processes of the task still run, after its first process has exited.
    fn has_processes(&self) -> Boxed<bool> {
        Box::pin(async { false })
    }

    /// Why some of the finished task's output is missing from its sandbox.
    fn output_error(&self) -> Option<String> {
        None
    }

    /// A problem that the running task has survived. The command executor asks periodically, and reports it as the message
    /// of a `TASK_RUNNING`.
    fn take_warning(&self) -> Option<String> {
        None
    }

    /// Saves the terminal status update for an agent that returns after the executor has exited.
    fn save_status(&self, _status: &TaskStatus) {}

    /// Receives the whole task, just before [`start`](Runner::start).
    fn prepare(&self, _task: &TaskInfo) {}

    /// Makes the task a container of a pod, before [`start`](Runner::start).
    #[doc(hidden)]
    fn prepare_pod(&self, _options: &serde_json::Value, _files: &Volumes<File>) {}

    /// Replaces files of a pod's container.
    #[doc(hidden)]
    fn update_files(&self, _files: Volumes<File>) -> Boxed<Result<(), String>> {
        Box::pin(async { Err("this runner has no volumes".into()) })
    }

    /// Whether a pod's container has not started for lack of its image.
    #[doc(hidden)]
    fn has_pull_failed(&self) -> bool {
        false
    }

    /// The kill policy for a task that has none.
    fn kill_policy(&self) -> Option<KillPolicy> {
        None
    }

    /// The subject of the terminal status message, as in "Command exited with status 0".
    #[doc(hidden)]
    fn exit_subject(&self) -> &'static str {
        "Command"
    }

    /// Completes each status update of the task, for example with its container's addresses or the limit that it exceeded.
    fn annotate(&self, _status: &mut TaskStatus) {}

    /// Whether the task's first process may have exited, although [`Started::ended`] is not ready yet.
    #[doc(hidden)]
    fn may_have_exited(&self) -> Boxed<bool> {
        Box::pin(async { false })
    }

    /// Runs a check's command where the task runs. The future is dropped on a timeout, which must kill the command.
    ///
    /// # Errors
    /// The command could not be run. The check fails, unless the error has the kind [`io::ErrorKind::Interrupted`].
    fn check_command(&self, command: TaskCommand) -> Boxed<io::Result<ExitStatus>> {
        Box::pin(async move {
            let launch = process::launch(&command.command, &[]).map_err(io::Error::other)?;
            probes::command(launch.envs(command.environment).dir(command.sandbox)).await
        })
    }

    /// Like [`check_command`](Runner::check_command), with the end of the standard output if this runner can capture it.
    #[doc(hidden)]
    fn capture_command(&self, command: TaskCommand) -> Boxed<io::Result<(ExitStatus, String)>> {
        let ended = self.check_command(command);
        Box::pin(async move { Ok((ended.await?, String::new())) })
    }

    /// Runs a step of a backup or restore, with the task's environment and sandbox.
    #[doc(hidden)]
    fn transfer(&self, _transfer: Transfer, _node: Node, _task: TaskCommand) -> Boxed<io::Result<String>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    /// Runs a step of the move of a volume.
    #[doc(hidden)]
    fn copy_volume(&self, _copy: VolumeCopy, _node: Node, _sandbox: PathBuf) -> Boxed<io::Result<String>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    /// The CPU time of the task's processes, including their children that have exited.
    #[doc(hidden)]
    fn cpu_time(&self) -> Boxed<io::Result<Duration>> {
        Box::pin(async { Err(io::ErrorKind::Unsupported.into()) })
    }

    /// Returns the status of a GET request. `address` is a loopback address in the task's network namespace.
    fn check_http(&self, scheme: &str, address: SocketAddr, path: &str, timeout: Duration) -> Boxed<io::Result<u16>> {
        let url = format!("{scheme}://{address}{path}");
        Box::pin(blocking::run(move || probes::http(&url, timeout)))
    }

    /// Like [`check_http`](Runner::check_http), with headers.
    #[doc(hidden)]
    fn check_url(&self, url: String, headers: Headers, timeout: Duration) -> Boxed<io::Result<u16>> {
        Box::pin(blocking::run(move || {
            Ok(probes::request_with(reqwest::Method::GET, &url, &headers, timeout)?.status().as_u16())
        }))
    }

    /// Connects to a loopback address in the task's network namespace.
    fn check_tcp(&self, address: SocketAddr, timeout: Duration) -> Boxed<io::Result<()>> {
        Box::pin(blocking::run(move || TcpStream::connect_timeout(&address, timeout).map(drop)))
    }
}

/// Gives the default executor a runner for each task of a group.
pub trait Runners: Send + Sync + 'static {
    /// `container_id` is a new child of the executor's container. The runner must create the [`TaskCommand::sandbox`] that it
    /// gets, which is `tasks/<task id>` in the executor's sandbox.
    fn for_task(&self, task: &TaskInfo, container_id: &ContainerId) -> Arc<dyn Runner>;

    /// Deletes the sandbox of an earlier run of a task.
    #[doc(hidden)]
    fn remove(&self, _container_id: ContainerId) -> Boxed<()> {
        Box::pin(async {})
    }
}

/// What is to be run.
#[derive(Clone)]
pub struct TaskCommand {
    /// The command.
    pub command: CommandInfo,
    /// All of its environment.
    pub environment: Vec<(String, String)>,
    /// Its working folder.
    pub sandbox: PathBuf,
}

/// Omits environment values, which can be secrets.
impl std::fmt::Debug for TaskCommand {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let names: Vec<_> = self.environment.iter().map(|(name, _)| name).collect();
        f.debug_struct("TaskCommand")
            .field("command", &self.command)
            .field("sandbox", &self.sandbox)
            .field("environment", &names)
            .finish_non_exhaustive()
    }
}

/// A command that runs.
pub struct Started {
    /// The id of the main process, if any.
    pub pid: Option<i32>,
    /// How its first process ended, or why that is not known.
    pub ended: Boxed<Result<ExitStatus, String>>,
}

impl std::fmt::Debug for Started {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Started(pid {:?})", self.pid)
    }
}
