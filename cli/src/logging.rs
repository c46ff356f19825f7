//! Chooses the default log level of a command, and the name of its log files.

use mesos_daemon::{INFO_FILTER, LogFlags};

use crate::{
    args::{Cli, Command},
    frameworks::{LegacyCommand, StartCommand},
};

/// A node that shuts down breaks connections, which is logged but means nothing to the user of a command.
const COMMAND_FILTER: &str = concat!("error,actix_server=off,", module_path!(), "=warn");

/// Starts logging, and logs the warnings of the configuration loader.
pub(crate) fn start(cli: &Cli) -> Result<(), String> {
    let (flags, program, filter) = match &cli.command {
        Command::Start(StartCommand::BuiltIn(args)) | Command::Legacy(LegacyCommand(args)) => {
            (&args.daemon.log, args.framework.name, INFO_FILTER)
        }
        Command::Framework(command) => match command.0.daemon_log() {
            Some((flags, program)) => (flags, program, INFO_FILTER),
            None => (&LogFlags::default(), "mesos", COMMAND_FILTER),
        },
        Command::Lb(args) => (&args.log, "lb", INFO_FILTER),
        Command::Dns(args) => (&args.log, "dns", INFO_FILTER),
        Command::Master(args) => (&args.bind.log, "mesos-master", INFO_FILTER),
        Command::Agent(args) if crate::program_name() == "mesos-slave" => (&args.bind.log, "mesos-slave", INFO_FILTER),
        Command::Agent(args) => (&args.bind.log, "mesos-agent", INFO_FILTER),
        Command::Local(args) => (&args.log, "mesos-local", COMMAND_FILTER),
        Command::Config(_) => (&LogFlags::default(), "mesos", "warn"),
        _ => (&LogFlags::default(), "mesos", COMMAND_FILTER),
    };
    flags.start(&cli.common, program, filter)?;
    let is_daemon = program != "mesos";
    if cfg!(unoptimised) && is_daemon {
        tracing::warn!("this build is not optimised; for real workloads, use `cargo build --release` or a package");
    }
    for warning in &cli.config.warnings {
        tracing::warn!("{warning}");
    }
    Ok(())
}
