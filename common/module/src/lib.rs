//! Extends masters and agents with your own program. The guide is `docs/modules.md`.
//!
//! A module is an actor that serves [`hook::Request`] or [`isolator::Request`]. The daemon starts the program once for each
//! module, and restarts it when it exits.
//!
//! ```no_run
//! use libprocess::prelude::*;
//! use mesos_module::hook::{Changes, Request};
//!
//! struct RequireTeam;
//!
//! impl Actor for RequireTeam {
//!     type Args = ();
//!     type Message = Request;
//!
//!     async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
//!         ctx.accept_remote();
//!         Ok(RequireTeam)
//!     }
//!
//!     async fn handle(&mut self, Request { task, reply, .. }: Request, _: &mut Context<Self>) -> Result<(), Exit> {
//!         match task.info.labels.get("team") {
//!             Some(_) => reply.send(Ok(Changes::new())),
//!             None => reply.send(Err("add the label team".to_owned())),
//!         }
//!         Ok(())
//!     }
//! }
//!
//! fn main() -> std::process::ExitCode {
//!     mesos_module::main(async |module| {
//!         module.actor::<RequireTeam>(()).start().await?;
//!         Ok(())
//!     })
//! }
//! ```

#[allow(missing_docs, reason = "only this workspace uses it")]
mod daemon;
pub mod hook;
pub mod isolator;
mod program;
pub mod testing;

pub use mesos_protocol as protocol;

pub use self::program::{Module, main};
#[doc(hidden)]
pub use daemon::{
    flags::{ModuleFlags, ModuleSpec},
    handle::Handle,
    hooks::{Hooks, Refusal, Verdict},
    host::{FindLeader, Modules},
    launch::{Launch, is_same_executor},
    problems::{Problem, Problems},
    queue::{Queue, Waiting},
};

#[cfg(test)]
mod tests;
