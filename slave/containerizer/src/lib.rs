//! Containers: launching, watching and ending the processes of an executor.
//!
//! ```text
//!   agent, HTTP API ──▶ containerizer ──▶ container(ID) ──▶ fetcher, provisioner            actors.rs
//!                                             │ Instance                                    runtime.rs
//!                      ┌──────────────────────┴──────────────────┐
//!                   Monitor                              a SimulatedMachine                 simulated.rs
//!   agent process ═ socket ═ supervise ── executor ── tasks
//!         └── starter ── forks ──┘
//! ```
//!
//! A real container is a process tree below a [supervisor](mod@supervise), which is a subreaper. The supervisor copies the
//! container's output to the sandbox, kills the tree when the executor exits, and appends the exit status to the container's
//! record. A detached container outlives the agent, and the next agent finds it by that record. Any other container is
//! destroyed when its socket to the agent closes.
//!
//! The agent plans a container (`prepare.rs`, `isolator.rs`), and its first process applies the plan (`init.rs`). The
//! supervisor stays outside the container's cgroups and namespaces. Nested containers have supervisors of their own.
//!
//! If the supervisor dies, the executor kills the tree. If both die, the starter does. If all three die, the agent finds the
//! orphans. A container's exit is reported only after its last process is gone.

mod acl;
pub mod actors;
mod attach;
mod cgroup;
mod control;
mod dir;
mod docker;
mod files;
mod final_usage;
mod flags;
mod forward;
mod gc;
mod gpu;
mod group_service;
mod handover;
pub mod host;
mod init;
mod isolator;
mod item_cgroups;
pub mod launcher;
mod lifecycle;
mod log_limits;
pub mod log_spool;
mod machine;
mod monitor;
mod mounts;
#[cfg(test)]
#[path = "../../../libprocess/wire/src/mutations.rs"]
#[allow(dead_code, reason = "the packages that share it use a part each")]
mod mutations;
mod network;
mod oom;
mod order;
mod orphans;
mod output;
mod plan;
mod pod;
mod prepare;
pub mod process;
mod programs;
mod record;
mod recovery;
mod rotated;
mod runtime;
mod sandbox;
mod secret_variables;
pub mod simulated;
mod sockets;
mod spec;
pub mod starter;
mod subjects;
pub mod supervise;
mod sys;
mod volumes;
mod work_dir;

#[cfg(test)]
use libprocess::codec; // where `mutations` looks for it

pub use control::{
    ContainerError, ContainerIo, ContainerLaunch, ContainerOutput, ContainerSummary, Limitation, Privileges, Termination,
    Usage,
};
pub use files::{Chunk, Entry, FileError, READ_MAX};
pub use final_usage::FinalUsage;
pub use flags::ContainerFlags;
pub use launcher::{
    Boxed, Collected, ContainerConfig, Credential, Ended, LaunchError, Launched, Launcher, Machine, Recovered, Sandbox,
    SandboxPath,
};
pub use order::{Order, Restrictions};
pub use process::ProcessLauncher;
pub use runtime::Outcome;
pub use spec::{ContainerSpec, ExecutorProgram};
pub use starter::start_containers;
pub use supervise::ExecutorMain;
