//! `mesos batch`, `mesos sbatch`, `mesos slurm` and `mesos mpi`.

mod batch;
mod mpi;

use mesos_client::{
    commands::{Commands, Subcommands},
    subcommands,
};

pub const COMMANDS: Commands = Commands {
    main: Some(Subcommands::of::<Main>()),
    logs: Some(batch::print_logs),
    list_for: |path, argument| matches!((path, argument), (["batch", _], "job")).then_some("batch list"),
    ..Commands::NONE
};

subcommands!(Main {
    /// Submit and manage batch jobs: arrays, files of lines, and gangs.
    #[command(subcommand)]
    Batch(batch::BatchCommand) => batch::run,
    /// Submit a Slurm script as a batch job, with the options and the behaviour of sbatch.
    Sbatch(batch::sbatch::SbatchArgs) => batch::sbatch::run,
    /// Run squeue, sacct and other commands of Slurm on batch jobs, or install links with their names.
    Slurm(batch::slurm_commands::SlurmArgs) => batch::slurm_commands::run,
    /// Run an MPI program across agents, and show its output until it ends (mpiexec-mesos).
    #[command(after_help = mpi::flags::EXAMPLES)]
    Mpi(mpi::flags::MpiArgs) => mpi::run,
});

/// Reads a command line with the loader and the spellings of `mesos`.
#[cfg(test)]
fn read(line: Vec<std::ffi::OsString>) -> Result<Main, clap::Error> {
    use clap::{Args, Subcommand};
    use mesos_daemon::{
        CommonFlags,
        config::{Rules, load},
    };

    let root = CommonFlags::augment_args(clap::Command::new("mesos"));
    let command = mesos_driver::same_dashes(Main::augment_subcommands(root));
    let (matches, _) = load(command, Rules { daemon_at: |_| None, unsupported: |_| Vec::new() }, line)?;
    clap::FromArgMatches::from_arg_matches(&matches)
}
