//! `mesos batch` and `mesos mpi`.

mod batch;
mod mpi;

use clap::Subcommand;
use mesos_client::{
    commands::{Commands, Run, Subcommands},
    failure::Failure,
};

pub const COMMANDS: Commands =
    Commands { main: Some(Subcommands::of::<Main>()), logs: Some(batch::print_logs), ..Commands::NONE };

#[derive(Subcommand, Debug)]
enum Main {
    /// Submit and manage batch jobs: arrays, files of lines, and gangs.
    #[command(subcommand)]
    Batch(batch::BatchCommand),
    /// Run an MPI program across agents, and show its output until it ends (mpiexec-mesos).
    #[command(after_help = mpi::flags::EXAMPLES)]
    Mpi(mpi::flags::MpiArgs),
}

impl Run for Main {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Main::Batch(command) => batch::run(command, as_json),
            Main::Mpi(command) => mpi::run(command, as_json),
        }
    }
}

/// Reads a command line with the loader and the spellings of `mesos`.
#[cfg(test)]
fn read(line: Vec<std::ffi::OsString>) -> Result<Main, clap::Error> {
    use clap::Args;
    use mesos_daemon::{
        CommonFlags,
        config::{Rules, load},
    };

    let root = CommonFlags::augment_args(clap::Command::new("mesos"));
    let command = mesos_driver::same_dashes(Main::augment_subcommands(root));
    let (matches, _) = load(command, Rules { daemon_at: |_| None, unsupported: |_| Vec::new() }, line)?;
    clap::FromArgMatches::from_arg_matches(&matches)
}
