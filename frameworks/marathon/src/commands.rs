//! `mesos app`.

mod app;

use mesos_client::{
    commands::{Commands, Subcommands},
    subcommands,
};

pub const COMMANDS: Commands = Commands {
    main: Some(Subcommands::of::<Main>()),
    why: Some(Subcommands::of::<Why>()),
    list_for: |path, argument| matches!((path, argument), (["app", _] | ["why", "app"], "id")).then_some("app list"),
    change: Some(app::verbs::apply),
    lost_volumes: Some("/v2/volumes/lost"),
    ..Commands::NONE
};

subcommands!(Main {
    /// Deploy and manage Marathon's apps.
    #[command(subcommand)]
    App(app::AppCommand) => app::run,
});

subcommands!(Why {
    /// Explain why a Marathon app lacks instances: what is missing, and which agent is nearest.
    #[command(after_help = "Example:\n  mesos why app /prod/web")]
    App(app::AppArgs) => |args, as_json| app::why(&args, as_json),
});
