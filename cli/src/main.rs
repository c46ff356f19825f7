//! The command line, and all daemons, as one program: `mesos`.
//!
//! ```text
//!   mesos run ─────── Run, a framework (run/) ──┬─ a cluster of its own (embedded.rs)
//!                                               └─ --master: a cluster elsewhere
//!   mesos master, agent, local ─ daemons.rs, local.rs: nodes until a signal comes
//!   mesos start ───── frameworks.rs: the table of built-in frameworks
//!   mesos tasks, tree, logs, … ─ commands/: ask endpoints over QUIC as operator, through mesos-client
//!   mesos app, job, batch, … ─ the module `commands` of each framework's crate
//!   mesos top ─────── top/: the same on a full screen, as an actor
//! ```
//!
//! Started as `mesos-master`, `mesos-slave` or `mesos-agent` it is that daemon. Errors are one sentence
//! on stderr; exit status 1, or 125 from `mesos run`, or 2 for flags that cannot be read.

#![warn(clippy::needless_for_each)]

mod actor_names;
mod args;
mod command_words;
mod commands;
mod config;
mod daemons;
mod embedded;
mod empty_names;
mod frameworks;
mod help;
mod http_flags;
mod keyed;
mod logging;
mod node_flags;
mod password;
#[cfg(test)]
mod released;
mod run;
mod security_flags;
mod setup;
mod spelling;
mod stacks;
mod top;
mod variables;
mod watch;

use std::{ffi::OsString, process::ExitCode};

use mesos_client::{failure, identity, output, remote, rest, signals, table, tail, upload, workloads};
// It has no code, but selects the features of libraries.
use mesos_workspace_hack as _;

fn main() -> ExitCode {
    mesos_memory::settle();
    mesos_node::advice::install();
    let mut words = std::env::args_os().skip(1);
    let first = words.next();
    // The starter forks, so it must run before any descriptor is opened or thread started.
    if first.as_ref().is_some_and(|word| word == "starter") {
        mesos_memory::use_system_allocator();
        mesos_executors::preload();
        return mesos_containerizer::start_containers(mesos_executors::main);
    }
    mesos_daemon::set_idle_hook(mesos_memory::give_back);
    if let Err(error) = libprocess::os::limits::raise_open_files() {
        eprintln!("warning: cannot raise the open files limit: {error}");
    }
    match first.as_ref().and_then(|word| word.to_str()) {
        Some("fetcher") => return mesos_download::main(),
        Some("installer") => return mesos_download::programs::main(),
        Some("puller") => return mesos_images::main(),
        _ => {}
    }
    let mut line: Vec<OsString> = vec!["mesos".into()];
    match program_name().as_str() {
        name @ ("sacct" | "scancel" | "scontrol" | "sinfo" | "squeue" | "srun") => {
            line.extend(["slurm", "--", name].map(OsString::from))
        }
        name => line.extend(daemon(name).map(OsString::from)),
    }
    line.extend(first);
    line.extend(words);
    frameworks::ADVICE.install();
    match args::read(line) {
        Ok(cli) => commands::run(cli),
        Err(error) => mesos_daemon::print_usage(&error),
    }
}

/// The file name under which this program was started.
fn program_name() -> String {
    let path = std::env::args_os().next().unwrap_or_default();
    path.to_string_lossy().rsplit('/').next().unwrap_or_default().to_owned()
}

/// The subcommand that a link's name stands for.
fn daemon(name: &str) -> Option<&'static str> {
    match name {
        "mesos-master" => Some("master"),
        "mesos-agent" | "mesos-slave" => Some("agent"),
        "mesos-local" => Some("local"),
        "mesos-execute" => Some("execute"),
        "mesos-resolve" => Some("resolve"),
        "mesos-ps" => Some("ps"),
        "mesos-cat" => Some("cat"),
        "mesos-tail" => Some("tail"),
        "sbatch" => Some("sbatch"),
        "mpiexec-mesos" => Some("mpi"),
        _ => frameworks::legacy_named(name).map(|framework| framework.name),
    }
}
