//! Starts a daemon: its flags, configuration files, log, identity, HTTPS and signals.
//!
//! The `mesos` program uses this crate for all its daemons, and `mesos-framework` for a framework that is a program of its own.
//! Nothing here is a stable interface.

#![doc(hidden)]
#![warn(clippy::needless_for_each)]

pub mod config;
pub mod files;
mod flags;
pub mod issuer;
mod keys;
mod local_users;
mod logging;
pub mod secrets;
pub mod spelling;
mod tls;
mod upkeep;

use std::{
    io::{self, Write},
    process::ExitCode,
    time::Duration,
};

use clap::{Args, Command};
use libprocess::{Exit, Node, Pid, os::blocking, time::secs};
use serde_json::json;

pub use self::{
    flags::DaemonFlags,
    keys::{KeyFlags, set_idle_hook},
    local_users::LoopbackFlags,
    logging::{CommonFlags, INFO_FILTER, LogFlags},
    tls::TlsFlags,
    upkeep::UpkeepFlags,
};

/// The path at which every framework lists its launch queue and tasks.
pub const STATUS_ROUTE: &str = "/framework";

const SHUTDOWN_TIMEOUT: Duration = secs(5);

/// The command of a framework's daemon: the [`DaemonFlags`] and what `add_flags` adds, with the framework's variables.
pub fn command(name: &'static str, about: &'static str, port: u16, add_flags: impl FnOnce(Command) -> Command) -> Command {
    let command =
        DaemonFlags::augment_args(Command::new(name)).mut_arg("http_port", |flag| flag.default_value(port.to_string()));
    // Each group of flags sets its own description, so this one comes last.
    let command = add_flags(command).about(about).long_about(None);
    spelling::with_variables(command, &spelling::framework_prefix(name))
}

/// Prints an error in the flags, or the help, and returns the exit status for it.
pub fn print_usage(error: &clap::Error) -> ExitCode {
    let _ = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(2))
}

/// Prints why a program failed.
pub fn print_error(program: &str, why: &str, as_json: bool) {
    match as_json {
        true => eprintln!("{}", json!({ "message": why })),
        false => eprintln!("{program}: {why}"),
    }
}

/// Marks a daemon that has started as ready, and prints its address.
pub fn announce(as_json: bool, what: &str, node: &Node) -> io::Result<()> {
    node.set_ready();
    let line = match as_json {
        true => json!({ "role": what, "address": node.address().to_string() }).to_string(),
        false => format!("{what} at {}", node.address()),
    };
    writeln!(io::stdout(), "{line}")
}

/// Waits for a signal, or for `top` to exit, and shuts the node down. The signals must be held back already.
pub fn run_until_stopped(name: &str, node: &Node, top: &Pid) -> Result<(), String> {
    match blocking::wait(node.run_until_signal(SHUTDOWN_TIMEOUT, async { Err(node.exit_reason(top).await) })) {
        Ok(()) | Err(Exit::Normal | Exit::Shutdown) => Ok(()),
        Err(why) => Err(format!("{name} gave up: {}", describe(why))),
    }
}

/// The cause of an exit, for an error message.
pub fn describe(exit: Exit) -> String {
    match exit {
        Exit::Failed(why) => why.to_string(),
        other => other.to_string(),
    }
}
