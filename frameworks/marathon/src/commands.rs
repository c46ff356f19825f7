//! `mesos app`.

mod app;

use clap::Subcommand;
use mesos_client::{
    commands::{Commands, Run, Subcommands},
    failure::Failure,
};

pub const COMMANDS: Commands =
    Commands { main: Some(Subcommands::of::<Main>()), why: Some(Subcommands::of::<Why>()), ..Commands::NONE };

#[derive(Subcommand, Debug)]
enum Main {
    /// Deploy and manage Marathon's apps.
    #[command(subcommand)]
    App(app::AppCommand),
}

impl Run for Main {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Main::App(command) => app::run(command, as_json),
        }
    }
}

#[derive(Subcommand, Debug)]
enum Why {
    /// Explain why a Marathon app lacks instances: what is missing, and which agent is nearest.
    #[command(after_help = "Example:\n  mesos why app /prod/web")]
    App(app::AppArgs),
}

impl Run for Why {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Why::App(args) => app::why(&args, as_json),
        }
    }
}
