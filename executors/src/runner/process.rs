//! [`ProcessRunner`]: a command as processes below this one.

use std::{
    io::{self, IsTerminal},
    os::fd::AsFd,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::OnceLock,
    time::Duration,
};

use libprocess::{
    Node,
    os::process::{
        Launch, Output, ProcessId, Signal, descendants, has_children, kill_descendants, me, reap_orphans, signal,
    },
};
use mesos_os::subprocess::find_program;
use mesos_protocol::{status::TaskStatus, task::CommandInfo};

use super::{Boxed, Runner, Started, TaskCommand, probes, top_down};
use crate::{backups::Transfer, main_thread, moves::VolumeCopy, supervisor};

/// Timeout for killing the remaining processes. After it, the parent process takes over.
pub(super) const KILL_MAX: Duration = Duration::from_secs(5);

/// What the container adds to the task: the command as its image completes it, the working directory, and rlimits.
type Settings = (Option<CommandInfo>, PathBuf, Vec<(u32, u64, u64)>);

static SETTINGS: OnceLock<Settings> = OnceLock::new();

/// The image's replacement for SIGTERM.
static STOP_SIGNAL: OnceLock<Signal> = OnceLock::new();

static DISK_WATCH_INTERVAL: OnceLock<Duration> = OnceLock::new();

/// Moves the container's settings out of the executor's environment, so that the task does not inherit them.
pub(crate) fn take_container_settings(environment: &mut Vec<(String, String)>) -> Result<(), String> {
    for (name, json) in environment.extract_if(.., |(name, _)| name == "MESOS_TASK_LAUNCH") {
        let settings = serde_json::from_str(&json).map_err(|error| format!("the variable {name} is invalid: {error}"))?;
        SETTINGS.get_or_init(|| settings);
    }
    for (name, number) in environment.extract_if(.., |(name, _)| name == "MESOS_TASK_STOP_SIGNAL") {
        let signal = number.parse().ok().and_then(|number: i32| Signal::try_from(number).ok());
        let signal = signal.ok_or_else(|| format!("the variable {name} is not the number of a signal"))?;
        STOP_SIGNAL.get_or_init(|| signal);
    }
    for (name, millis) in environment.extract_if(.., |(name, _)| name == "MESOS_TASK_DISK_WATCH") {
        let millis = millis.parse().map_err(|error| format!("the variable {name} is invalid: {error}"))?;
        DISK_WATCH_INTERVAL.get_or_init(|| Duration::from_millis(millis));
    }
    Ok(())
}

/// The rlimits that the container sets for its commands.
pub(crate) fn container_rlimits() -> Vec<(u32, u64, u64)> {
    SETTINGS.get().map(|(_, _, rlimits)| rlimits.clone()).unwrap_or_default()
}

/// Set if the agent leaves it to this executor to enforce the disk limits of its commands.
pub(crate) fn disk_watch_interval() -> Option<Duration> {
    DISK_WATCH_INTERVAL.get().copied()
}

/// The signal that asks the container's commands to exit.
pub(crate) fn stop_signal() -> Signal {
    STOP_SIGNAL.get().copied().unwrap_or(Signal::SIGTERM)
}

/// A process that we may not signal is killed later by our parent, which has the permission.
pub(super) fn send_stop_signal(process: ProcessId) {
    let stop_signal = stop_signal();
    if let Err(error) = signal(process, stop_signal) {
        tracing::warn!(%error, "cannot send {stop_signal} to a process of the task");
    }
}

/// Runs a command in a session of its own; everything below this process counts as the task.
///
/// To be used in a process that runs nothing else and that inherits its orphans.
#[derive(Clone, Copy, Debug, Default)]
pub struct ProcessRunner;

impl Runner for ProcessRunner {
    fn start(&self, task: TaskCommand) -> Boxed<Result<Started, String>> {
        Box::pin(async move {
            let (command, directory, _) = SETTINGS.get().cloned().unwrap_or((None, task.sandbox.clone(), Vec::new()));
            let command = command.unwrap_or(task.command);
            let mut launch = launch(&command, &[&directory, &task.sandbox])?.envs(task.environment).dir(directory);
            if supervisor::is_connected() && io::stdout().is_terminal() {
                launch = launch.stdin(io::stdout().as_fd().try_clone_to_owned().map_err(|error| error.to_string())?);
            }
            spawn(launch.stdout(Output::Inherit).stderr(Output::Inherit)).await
        })
    }

    fn terminate(&self) -> Boxed<()> {
        told("the stop signal was not sent to all processes of the task", || {
            for process in descendants(me()?)? {
                send_stop_signal(process.id);
            }
            Ok(())
        })
    }

    fn can_terminate_main(&self) -> bool {
        true
    }

    fn terminate_main(&self, pid: Option<i32>, node: Node) -> Boxed<()> {
        Box::pin(async move {
            if let Err(error) = top_down::terminate(pid, &node).await {
                tracing::warn!(%error, "the stop signal was not sent to all processes of the task");
            }
        })
    }

    fn kill(&self) -> Boxed<()> {
        told("cannot clean up the task", || {
            let killed = kill_descendants(me()?, KILL_MAX).and_then(|_| reap_orphans(&[]));
            killed.and(supervisor::flush_output())
        })
    }

    fn has_processes(&self) -> Boxed<bool> {
        let found = main_thread::run(|| reap_orphans(&[]).map(|_| has_children()));
        Box::pin(async move { found.await.unwrap_or(true) })
    }

    fn capture_command(&self, task: TaskCommand) -> Boxed<io::Result<(ExitStatus, String)>> {
        Box::pin(async move {
            let output = tempfile::tempfile_in(&task.sandbox)?;
            let launch = launch(&task.command, &[]).map_err(io::Error::other)?;
            probes::capture(launch.envs(task.environment).dir(task.sandbox), output).await
        })
    }

    fn transfer(&self, transfer: Transfer, node: Node, task: TaskCommand) -> Boxed<io::Result<String>> {
        Box::pin(transfer.run(node, task))
    }

    fn copy_volume(&self, copy: VolumeCopy, _node: Node, sandbox: PathBuf) -> Boxed<io::Result<String>> {
        Box::pin(copy.run(sandbox))
    }

    fn cpu_time(&self) -> Boxed<io::Result<Duration>> {
        Box::pin(main_thread::run(|| Ok(descendants(me()?)?.iter().map(|process| cpu_time(process.id.pid)).sum())))
    }

    fn output_error(&self) -> Option<String> {
        supervisor::output_error()
    }

    fn save_status(&self, status: &TaskStatus) {
        supervisor::save_status(status);
    }

    fn tidy(&self) -> Boxed<()> {
        told("cannot reap exited processes", || reap_orphans(&[]).map(drop))
    }
}

/// Starts a process of the task, with the container's rlimits.
pub(crate) async fn spawn(mut launch: Launch) -> Result<Started, String> {
    for (resource, soft, hard) in container_rlimits() {
        launch = launch.rlimit(resource, soft, hard);
    }
    // The kernel ends it with this process, also when nobody is left who could.
    let launch = launch.dies_with_parent(Signal::SIGKILL);
    let child = main_thread::run(move || launch.spawn()).await.map_err(|error| error.to_string())?;
    let pid = Some(child.id().pid);
    let ended = Box::pin(async move { child.wait().await.map_err(|error| error.to_string()) });
    Ok(Started { pid, ended })
}

/// The user and system time of a process and of the children that it has reaped. Zero if it has exited.
fn cpu_time(pid: i32) -> Duration {
    /// Linux reports these times in hundredths of a second on every architecture that Rust supports.
    const TICK_MILLIS: u64 = 10;
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let ticks: u64 = after_name.split_whitespace().skip(11).take(4).filter_map(|field| field.parse::<u64>().ok()).sum();
    Duration::from_millis(ticks * TICK_MILLIS)
}

/// The program and its arguments. A program in one of `directories` takes precedence over `PATH`.
pub(super) fn launch(command: &CommandInfo, directories: &[&Path]) -> Result<Launch, String> {
    let value = command.value.as_deref().ok_or("the task's command has no value; name a program or a command line")?;
    if command.shell {
        return Ok(Launch::new("/bin/sh").argv0("sh").arg("-c").arg(value));
    }
    let launch = Launch::new(find_program(value, directories));
    Ok(match command.arguments.split_first() {
        Some((name, arguments)) => launch.argv0(name).args(arguments),
        None => launch,
    })
}

/// Runs a blocking call and logs its error.
pub(super) fn told(what: &'static str, call: impl FnOnce() -> io::Result<()> + Send + 'static) -> Boxed<()> {
    let done = main_thread::run(call);
    Box::pin(async move {
        if let Err(error) = done.await {
            tracing::warn!(%error, "{what}");
        }
    })
}
