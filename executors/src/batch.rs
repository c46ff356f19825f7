//! The batch executor: runs many short commands of one job, without a container for each.
//!
//! The actor in `executor.rs` takes items from its scheduler as [`protocol`] describes, and runs at most one in each slot.
//! [`Commands`] starts them: as processes on an agent, and as scripts in the simulator.

pub mod calls;
pub mod collected;
mod executor;
pub mod inputs;
pub mod output;
mod pace;
mod processes;
pub mod protocol;
mod reports;
mod uploads;

use std::{io, sync::Arc};

use libprocess::{Exit, Node};
use mesos_protocol::task::TaskInfo;
use parking_lot::Mutex;

pub(crate) use self::processes::Processes;
use self::protocol::{Cause, Item, Options, Upload, Usage};
use crate::{driver, runner::Boxed};

/// Runs the batch executor on a node that reaches the agent, with the `environment` that the agent has set.
pub async fn run(node: &Node, environment: Vec<(String, String)>, commands: Box<dyn Commands>) -> Exit {
    let commands = Arc::new(Mutex::new(Some(commands)));
    driver::run::<executor::BatchExecutor>(node, environment.clone(), |driver| (driver, environment, commands)).await
}

/// Runs the items of one job. A *runner* is a small number that identifies an item while it runs, and is reused afterwards.
pub trait Commands: Send + Sync + 'static {
    /// Called once, before `prepare`. `slot` is the first slot, whose resources are those of each item.
    fn configure(&mut self, _options: &Options, _slot: &TaskInfo) {}

    /// Lets the items inherit a descriptor of this program, and returns its number. `None` if they are no processes.
    fn share_program(&mut self) -> io::Result<Option<i32>> {
        Ok(None)
    }

    /// Called once, before the methods below. `environment` is what all items share.
    fn prepare(&mut self, command: &str, environment: Vec<(String, String)>) -> io::Result<()>;

    /// Writes a part of an uploaded file into the sandbox. The parts come in order.
    fn write_file(&mut self, file: &Upload, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Starts an item. The future completes when the item's processes are gone and its output is stored.
    fn start(&mut self, runner: u16, item: Item) -> Boxed<Outcome>;

    /// Sends a signal to an item's first process, and lets the item go on.
    fn warn(&mut self, _runner: u16, _signal: i32) {}

    /// Asks an item's processes to exit.
    fn terminate(&mut self, runner: u16);

    /// Kills an item's processes.
    fn kill(&mut self, runner: u16);

    /// Reaps exited processes that had left their item's process group.
    fn reap_orphans(&mut self) {}
}

/// How an item's command ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// See [`protocol::ItemResult::exit_code`].
    pub exit_code: u8,
    /// The end of stderr, or of stdout if stderr is empty.
    pub tail: Vec<u8>,
    /// If it is set, `exit_code` is not 0, and `tail` ends with an explanation.
    pub cause: Option<Cause>,
    /// What the item has used.
    pub usage: Usage,
}

impl Outcome {
    /// For a process that has exited with `status`.
    pub fn of(status: std::process::ExitStatus, tail: Vec<u8>) -> Outcome {
        let signal = std::os::unix::process::ExitStatusExt::signal(&status);
        let code = status.code().unwrap_or(128 + signal.unwrap_or(0));
        Outcome { exit_code: code as u8, tail, ..Outcome::default() }
    }

    /// For a command that could not start.
    pub fn not_started(cause: impl std::fmt::Display) -> Outcome {
        let tail = format!("cannot start the command: {cause}\n").into_bytes();
        Outcome { exit_code: 127, tail, cause: Some(Cause::Executor), usage: Usage::default() }
    }
}
