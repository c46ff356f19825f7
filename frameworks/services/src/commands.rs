//! `mesos service` and `mesos package`.

mod package;
mod service;

use mesos_client::{
    commands::{Commands, Subcommands},
    subcommands,
};

pub use self::service::client::{Client, SchedulerFlags};

pub const COMMANDS: Commands = Commands {
    main: Some(Subcommands::of::<Main>()),
    why: Some(Subcommands::of::<Why>()),
    has_stacks: true,
    change: Some(service::verbs::apply),
    run_like: Some(service::like::run),
    list_for: |path, argument| match (path, argument) {
        (["service", _], "instance") => Some("service ps"),
        (_, "stack") | (["service", _], "name" | "service" | "pattern") => Some("service list"),
        _ => None,
    },
    lost_volumes: Some("/v1/volumes/lost"),
    ..Commands::NONE
};

subcommands!(Main {
    /// Run stacks of stateless and stateful services.
    #[command(subcommand, visible_alias = "stack")]
    Service(service::ServiceCommand) => service::run,
    /// Install Kafka, Redis and other packages.
    #[command(subcommand)]
    Package(package::PackageCommand) => package::run,
});

subcommands!(Why {
    /// Explain why a stack or one of its services is not ready.
    #[command(visible_alias = "stack")]
    Service(service::why::WhyArgs) => |args, as_json| service::why::explain(&args, as_json),
});
