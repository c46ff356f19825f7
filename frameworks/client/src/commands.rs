//! How a framework adds its commands to `mesos`.

use std::{fmt, net::SocketAddr};

use clap::{ArgMatches, Command, Subcommand};

use crate::{failure::Failure, logs::OutputFlags, remote::RemoteFlags};

/// A parsed command.
pub trait Run: fmt::Debug + 'static {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure>;
}

/// The subcommands of one enum.
#[derive(Clone, Copy)]
pub struct Subcommands {
    pub add: fn(Command) -> Command,
    pub has: fn(&str) -> bool,
    pub read: fn(&ArgMatches) -> Result<Box<dyn Run>, clap::Error>,
}

impl Subcommands {
    pub const fn of<T: Subcommand + Run>() -> Subcommands {
        Subcommands {
            add: T::augment_subcommands,
            has: T::has_subcommand,
            read: |matches| Ok(Box::new(T::from_arg_matches(matches)?)),
        }
    }
}

/// Prints a workload's output, given its id, its scheduler, the flags, and whether JSON is wanted.
pub type PrintLogs = fn(&str, SocketAddr, &RemoteFlags, OutputFlags, bool) -> Result<(), Failure>;

/// All that a framework adds.
#[derive(Clone, Copy)]
pub struct Commands {
    /// Below `mesos`.
    pub main: Option<Subcommands>,
    /// Below `mesos why`.
    pub why: Option<Subcommands>,
    /// For `mesos logs`, if the output is not in the sandboxes of the master's tasks.
    pub logs: Option<PrintLogs>,
}

impl Commands {
    pub const NONE: Commands = Commands { main: None, why: None, logs: None };
}
