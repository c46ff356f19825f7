//! Typed tasks: actors of the framework's own program that run on the agents, each with an input and a result.
//!
//! The scheduler asks for one with [`Step::spawn_task`](crate::Step::spawn_task), and gets its result in a callback. The library
//! uploads the running program, starts it as an executor on the agents, and retries what fails. A request is stored until its
//! callback has committed, so that callback takes effect exactly once. The task itself may run more than once.
//!
//! # Example
//! ```
//! use libprocess::prelude::*;
//! use mesos_framework::{prelude::*, testing::Harness};
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize, Wire)]
//! #[wire(name = "squares.number", version = 1)]
//! struct Number(u64);
//!
//! /// Runs on an agent.
//! struct Square;
//!
//! impl TypedTask for Square {
//!     const NAME: &str = "square";
//!     type Input = Number;
//!     type Output = Number;
//!     type Progress = Never;
//! }
//!
//! impl Actor for Square {
//!     type Args = Assignment<Self>;
//!     type Message = Never;
//!
//!     async fn start(task: Assignment<Self>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
//!         let Number(number) = task.input();
//!         task.finish(&Number(number * number), ctx)?;
//!         Ok(Square)
//!     }
//!
//!     async fn handle(&mut self, message: Never, _ctx: &mut Context<Self>) -> Result<(), Exit> {
//!         match message {}
//!     }
//! }
//!
//! /// The scheduler.
//! struct Squares {
//!     results: Table<u64>,
//! }
//!
//! impl Framework for Squares {
//! #     type Config = ();
//! #     const DESCRIPTOR: Descriptor = Descriptor::new("squares", "", 7100);
//! #     fn load(_: &(), stored: &Snapshot, _: &mut Step) -> Result<Self, LoadError> {
//! #         Ok(Squares { results: Table::load(stored, "result/")? })
//! #     }
//!     fn task_types() -> TaskTypes<Self> {
//!         TaskTypes::new().with::<Square>(Squares::on_result)
//!     }
//! }
//!
//! impl Squares {
//!     fn on_result(&mut self, name: &str, result: Result<Number, TaskError>, step: &mut Step) {
//!         if let Ok(Number(square)) = result {
//!             self.results.insert(name, square, step).expect("a number is a small row");
//!         }
//!     }
//! }
//!
//! let mut squares = Harness::<Squares>::new(());
//! squares.apply(|_, step| step.spawn_task::<Square>("seven", &Number(7))).unwrap();
//! let task = squares.offer("host1", "cpus:2;mem:1024").remove(0);
//! assert_eq!(squares.input_of::<Square>(&task), Number(7));
//! squares.finish::<Square>(&task.task_id, &Number(49));
//! assert_eq!(squares.framework().results.get("seven"), Some(&49));
//! ```

mod assignment;
mod callbacks;
mod endings;
pub(crate) mod formats;
pub(crate) mod program;
mod requests;
pub(crate) mod runner;
#[cfg(test)]
mod tests;
mod types;

use std::{fmt::Debug, time::Duration};

use libprocess::prelude::*;
use mesos_driver::placement::Needs;

pub(crate) use self::requests::{Attempt, Requests};
pub use self::{assignment::Assignment, types::TaskTypes};
#[doc(hidden)]
pub use self::{program::simulated_command, runner::run as run_typed_tasks};
use crate::offers::Demand;

/// An actor that runs as a Mesos task. List it in [`Framework::task_types`](crate::Framework::task_types).
///
/// It gets its input in an [`Assignment`], and ends with [`Assignment::finish`]. An error or a panic fails the attempt. It has
/// a thread of its own, so it may compute or block.
pub trait TypedTask: Actor<Args = Assignment<Self>, Message: Wire> {
    /// Identifies the type in stored requests, so keep it when you rename the Rust type.
    const NAME: &'static str;

    /// How often a task runs again after it has failed. A lost agent or another task's crash uses no retry.
    const RETRIES: u32 = 2;

    /// How long a cancelled task may take to stop. If it still blocks its thread then, its executor is replaced.
    const KILL_GRACE: Duration = secs(10);

    /// What the scheduler asks for. Its encoding may have 128 KiB.
    type Input: Wire + Sync;

    /// The result. Its encoding may have 1 MiB.
    type Output: Wire;

    /// What the task [reports](Assignment::report) while it runs, or [`Never`].
    type Progress: Wire + Debug;

    /// The resources, constraints and priority of a task. The default reserves one CPU and 128 MiB, and lets the task use
    /// free memory.
    ///
    /// It must be for one task, and name no role, user or executor.
    fn demand(_input: &Self::Input) -> Demand {
        let mut demand = Demand::new(Needs::new(1.0, 128.0, 0.0));
        demand.has_default_mem = true;
        demand
    }

    /// Whether a task shares its process with no other, for example because it uses a library with global state.
    fn needs_own_process(_input: &Self::Input) -> bool {
        false
    }
}

/// The message type of a task that takes no messages, or the progress of one that reports none.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.never", version = 1)]
pub enum Never {}

/// Why a typed task has ended without a result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TaskError {
    /// The task has used up its [retries](TypedTask::RETRIES). This was its last error.
    #[error("{0}")]
    Failed(String),
    /// The scheduler has [cancelled](crate::Step::cancel) it.
    #[error("it was cancelled")]
    Cancelled,
    /// Someone else has killed it, as with `mesos kill`.
    #[error("it was killed")]
    Killed,
    /// It was lost, or could not start, 20 times without saving a checkpoint. This was the last cause.
    #[error("it was interrupted too often, last because: {0}")]
    Interrupted(String),
}
