//! `mesos myriad`.

mod myriad;

use clap::Subcommand;
use mesos_client::{
    commands::{Commands, Run, Subcommands},
    failure::Failure,
};

pub const COMMANDS: Commands = Commands { main: Some(Subcommands::of::<Main>()), ..Commands::NONE };

#[derive(Subcommand, Debug)]
enum Main {
    /// Manage the NodeManagers of a Hadoop YARN cluster.
    #[command(subcommand)]
    Myriad(myriad::MyriadCommand),
}

impl Run for Main {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Main::Myriad(command) => myriad::run(command, as_json),
        }
    }
}
