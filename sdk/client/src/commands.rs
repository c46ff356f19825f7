//! How a framework adds its commands to `mesos`.

use std::{collections::BTreeMap, fmt, net::SocketAddr};

use clap::{ArgMatches, Command, Subcommand};
use futures_util::future::LocalBoxFuture;
use mesos_daemon::LogFlags;

use crate::{
    failure::Failure,
    logs::OutputFlags,
    remote::{Remote, RemoteFlags},
    workloads::ChangeRequest,
};

/// A parsed command.
pub trait Run: fmt::Debug + 'static {
    /// `shown` has the flags for a daemon's `/flags`.
    fn run(self: Box<Self>, shown: BTreeMap<String, String>, as_json: bool) -> Result<(), Failure>;

    /// If it runs a daemon: the flags for its log, and the name of its log files.
    fn daemon_log(&self) -> Option<(&LogFlags, &'static str)> {
        None
    }
}

/// Defines an enum of subcommands. Each names the function that takes its arguments, and whether JSON is wanted.
#[macro_export]
macro_rules! subcommands {
    ($name:ident { $($(#[$attribute:meta])* $variant:ident($arguments:ty) => $run:expr,)+ }) => {
        #[derive(clap::Subcommand, Debug)]
        enum $name {
            $($(#[$attribute])* $variant($arguments),)+
        }

        impl $crate::commands::Run for $name {
            fn run(
                self: Box<Self>,
                _shown: std::collections::BTreeMap<String, String>,
                as_json: bool,
            ) -> Result<(), $crate::failure::Failure> {
                match *self {
                    $($name::$variant(arguments) => {
                        let run: fn($arguments, bool) -> _ = $run;
                        run(arguments, as_json)
                    })+
                }
            }
        }
    };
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

/// Applies a change, prints its progress, and returns how to undo it.
pub type ApplyChange = fn(&ChangeRequest<'_>) -> Result<String, Failure>;

/// What `mesos run --like` asks for.
pub struct LikeRequest<'a> {
    pub service: &'a str,
    pub remote: RemoteFlags,
    /// These three replace the service's. Memory and disk are in MiB.
    pub cpus: Option<f64>,
    pub mem: Option<f64>,
    pub disk: Option<f64>,
    /// Otherwise a lack of resources is an error.
    pub waits: bool,
}

/// The command of `mesos run --like`. Both methods return its exit status.
pub trait LikeCommand {
    /// Runs it in a task. Its script must start with `prologue`.
    fn run<'a>(&'a self, cluster: &'a Remote, task: &'a str, prologue: &'a str) -> LocalBoxFuture<'a, Result<u8, Failure>>;

    /// Resolves when the user has interrupted it.
    fn interrupted(&self) -> LocalBoxFuture<'_, u8>;
}

/// Starts a task with the setting of a service, runs the command in it, and ends the task.
pub type RunLike = fn(&LikeRequest<'_>, &dyn LikeCommand) -> Result<u8, Failure>;

/// All that a framework adds.
#[derive(Clone, Copy)]
pub struct Commands {
    /// Below `mesos`.
    pub main: Option<Subcommands>,
    /// Below `mesos why`.
    pub why: Option<Subcommands>,
    /// For `mesos logs`, if the output is not in the sandboxes of the master's tasks.
    pub logs: Option<PrintLogs>,
    /// For `mesos stop` and the like, if the framework's own commands follow a rollout.
    pub change: Option<ApplyChange>,
    /// For `mesos run --like`.
    pub run_like: Option<RunLike>,
    /// For completion: given the words of a subcommand and the id of an argument, the command that lists its values.
    pub list_for: fn(&[&str], &str) -> Option<&'static str>,
    /// For `mesos status`: the route that lists the volumes which the framework does not know.
    pub lost_volumes: Option<&'static str>,
    /// Its workloads are stacks, which may hold another framework's schedulers or a keyed service.
    pub has_stacks: bool,
    /// The words after `mesos` that run it, if `mesos start` does not.
    pub start: Option<&'static str>,
}

impl Commands {
    pub const NONE: Commands = Commands {
        main: None,
        why: None,
        logs: None,
        change: None,
        run_like: None,
        list_for: |_, _| None,
        lost_volumes: None,
        has_stacks: false,
        start: None,
    };
}
