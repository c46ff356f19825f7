//! `mesos job`.

mod job;

use mesos_client::{
    commands::{Commands, Subcommands},
    subcommands,
};

pub const COMMANDS: Commands = Commands {
    main: Some(Subcommands::of::<Main>()),
    why: Some(Subcommands::of::<Why>()),
    list_for: |path, argument| matches!((path, argument), (["job", _] | ["why", "job"], "name")).then_some("job list"),
    ..Commands::NONE
};

subcommands!(Main {
    /// Manage the scheduled jobs of Chronos.
    #[command(subcommand)]
    Job(job::JobCommand) => job::run,
});

subcommands!(Why {
    /// Explain why a Chronos job waits or has failed, and when it runs next.
    Job(job::JobArgs) => |args, as_json| job::details::why(&args, as_json),
});
