//! `mesos service` and `mesos package`.

mod package;
mod service;

use clap::Subcommand;
use mesos_client::{
    commands::{Commands, Run, Subcommands},
    failure::Failure,
};

pub use self::service::client::{Client, SchedulerFlags};

pub const COMMANDS: Commands =
    Commands { main: Some(Subcommands::of::<Main>()), why: Some(Subcommands::of::<Why>()), ..Commands::NONE };

#[derive(Subcommand, Debug)]
enum Main {
    /// Run stacks of stateless and stateful services.
    #[command(subcommand, visible_alias = "stack")]
    Service(service::ServiceCommand),
    /// Install Kafka, Redis and other packages.
    #[command(subcommand)]
    Package(package::PackageCommand),
}

impl Run for Main {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Main::Service(command) => service::run(command, as_json),
            Main::Package(command) => package::run(command, as_json),
        }
    }
}

#[derive(Subcommand, Debug)]
enum Why {
    /// Explain why a stack or one of its services is not ready.
    #[command(visible_alias = "stack")]
    Service(service::why::WhyArgs),
}

impl Run for Why {
    fn run(self: Box<Self>, as_json: bool) -> Result<(), Failure> {
        match *self {
            Why::Service(args) => service::why::explain(&args, as_json),
        }
    }
}
