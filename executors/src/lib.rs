//! Executors: what runs the tasks of a framework on an agent.
//!
//! ```text
//!   agent ◀── Register, Update ── Executor (command.rs) ── Runner ──▶ ProcessRunner: sh -c …, a tree of processes
//!         ── Launch, Kill ──▶                                         ScriptedRunner: what a script says, in the simulator
//! ```
//!
//! The command executor is a process and a node of its own ([`main()`]). It runs one task: TASK_STARTING, TASK_RUNNING, and
//! one state that is final, each kept and sent again until the agent has it.
//!
//! The default executor ([`group`]) runs task groups, the batch executor the items of a batch job, and the Thermos executor
//! the processes of an Aurora task. Custom executors are actors on a [`driver`].
//!
//! Invariants: after the final state nothing of the task is left; the credential that authenticates the executor to its
//! agent appears in no environment, file or descriptor of a child; an executor whose agent is gone ends its task, at once
//! or, with `MESOS_CHECKPOINT=1`, after `MESOS_RECOVERY_TIMEOUT`.

#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod backups;
#[doc(hidden)]
pub mod batch;
pub mod command;
pub mod driver;
mod entry;
mod exit;
pub mod group;
#[doc(hidden)]
pub mod kill_mode;
pub mod kill_policy;
#[doc(hidden)]
pub mod lifecycle;
mod main_thread;
#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod moves;
pub mod runner;
mod session;
mod supervisor;
#[doc(hidden)]
pub mod thermos;

pub use entry::main;
#[doc(hidden)]
pub use entry::preload;

/// The names that an executor written as an actor needs.
pub mod prelude {
    pub use libprocess::{
        Actor, Context, Exit, Pid,
        time::{millis, mins, secs},
    };
    pub use mesos_protocol::prelude::{Source, TaskId, TaskInfo, TaskState, TaskStatus};

    pub use crate::driver::{Driver, Event};
}
