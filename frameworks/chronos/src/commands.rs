//! `mesos job`.

mod job;

use clap::Subcommand;
use mesos_client::{
    commands::{Commands, Run, Subcommands},
    failure::Failure,
};

pub const COMMANDS: Commands =
    Commands { main: Some(Subcommands::of::<Main>()), why: Some(Subcommands::of::<Why>()), ..Commands::NONE };

#[derive(Subcommand, Debug)]
enum Main {
    /// Manage the scheduled jobs of Chronos.
    #[command(subcommand)]
    Job(job::JobCommand),
}

impl Run for Main {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Main::Job(command) => job::run(command, as_json),
        }
    }
}

#[derive(Subcommand, Debug)]
enum Why {
    /// Explain why a Chronos job waits or has failed, and when it runs next.
    Job(job::JobArgs),
}

impl Run for Why {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Why::Job(args) => job::details::why(&args, as_json),
        }
    }
}
