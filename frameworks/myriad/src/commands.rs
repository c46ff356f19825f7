//! `mesos myriad`.

mod flex;
mod myriad;
mod replies;

use mesos_client::{
    commands::{Commands, Subcommands},
    subcommands,
};

pub const COMMANDS: Commands = Commands { main: Some(Subcommands::of::<Main>()), ..Commands::NONE };

subcommands!(Main {
    /// Manage the NodeManagers of a Hadoop YARN cluster.
    #[command(subcommand)]
    Myriad(myriad::MyriadCommand) => myriad::run,
});
