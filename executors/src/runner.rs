//! [`Runner`]: how a task's command is run. Real ones are processes, simulated ones follow a script.

mod process;
mod scripted;

use std::{future::Future, path::PathBuf, pin::Pin, process::ExitStatus};

use mesos_protocol::{status::TaskStatus, task::CommandInfo};

pub use process::ProcessRunner;
pub use scripted::{ScriptedRunner, Write};

/// A future that may go on beside actors.
pub type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Runs the command of one task.
pub trait Runner: Send + Sync + 'static {
    /// Starts it.
    ///
    /// # Errors
    /// A sentence that says why it does not run; nothing of it is left.
    fn start(&self, command: TaskCommand) -> Boxed<Result<Started, String>>;

    /// Asks everything that belongs to it to end: SIGTERM to the whole tree.
    fn terminate(&self) -> Boxed<()>;

    /// Ends everything that belongs to it, and waits until nothing is left.
    fn kill(&self) -> Boxed<()>;

    /// Frees what ended children of ended parents still hold.
    fn tidy(&self) -> Boxed<()>;

    /// Whether other processes of the task still run, after its first process has exited.
    fn has_processes(&self) -> Boxed<bool> {
        Box::pin(async { false })
    }

    /// Why some of the finished task's output is missing from its sandbox.
    fn output_error(&self) -> Option<String> {
        None
    }

    /// Saves the terminal status update for an agent that returns after the executor has exited.
    fn save_status(&self, _status: &TaskStatus) {}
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
    /// Number of its first process, where there is one.
    pub pid: Option<i32>,
    /// How its first process ended, or why that is not known.
    pub ended: Boxed<Result<ExitStatus, String>>,
}

impl std::fmt::Debug for Started {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Started(pid {:?})", self.pid)
    }
}
