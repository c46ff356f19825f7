//! The subcommands that run frameworks, made from the table.

use std::{ffi::OsString, fmt};

use clap::{ArgMatches, Command, FromArgMatches, Subcommand, error::ErrorKind};
use mesos_daemon::DaemonFlags;

use super::{BUILT_IN, BuiltIn, Start, legacy::LegacyFlags, legacy_named, named};

pub(crate) const START_HELP: &str = "\
For any other NAME, it runs the program mesos-NAME, from the directory of this program or from PATH.

Examples:
  mesos start batch --master m1,m2,m3
  systemctl enable --now mesos-framework@batch";

/// A built-in framework with its flags.
pub(crate) struct FrameworkArgs {
    pub(crate) framework: &'static BuiltIn,
    pub(crate) daemon: DaemonFlags,
    pub(crate) legacy: Option<LegacyFlags>,
    pub(crate) start: Start,
}

impl fmt::Debug for FrameworkArgs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.framework.fmt(f)
    }
}

impl BuiltIn {
    fn command(&self) -> Command {
        let add_flags =
            |command: Command| (self.add_flags)(if self.is_legacy { LegacyFlags::add_to(command) } else { command });
        mesos_daemon::command(self.name, self.about, self.port, add_flags)
            .after_help(format!("Example:\n  mesos {} --master m1,m2,m3", self.subcommand().join(" ")))
    }

    fn read(&'static self, matches: &ArgMatches) -> Result<FrameworkArgs, clap::Error> {
        Ok(FrameworkArgs {
            framework: self,
            daemon: DaemonFlags::from_arg_matches(matches)?,
            legacy: self.is_legacy.then(|| LegacyFlags::from_arg_matches(matches)).transpose()?,
            start: (self.with_flags)(matches)?,
        })
    }
}

/// `mesos start NAME`.
#[derive(Debug)]
pub(crate) enum StartCommand {
    BuiltIn(FrameworkArgs),
    /// Another name, and the words after it.
    Separate(Vec<OsString>),
}

impl FromArgMatches for StartCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let (name, matches) = matches.subcommand().ok_or_else(|| clap::Error::new(ErrorKind::MissingSubcommand))?;
        // After `--`, clap takes even the name of a built-in framework for an external subcommand.
        let words = matches.try_get_many::<OsString>("").ok().flatten();
        match (named(name), words) {
            (Some(framework), None) => framework.read(matches).map(StartCommand::BuiltIn),
            (_, words) => {
                Ok(StartCommand::Separate([name.into()].into_iter().chain(words.into_iter().flatten().cloned()).collect()))
            }
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|command| *self = command)
    }
}

impl Subcommand for StartCommand {
    fn augment_subcommands(command: Command) -> Command {
        let command = command.allow_external_subcommands(true).subcommand_value_name("NAME");
        command.subcommand_help_heading("Frameworks").subcommands(BUILT_IN.iter().map(BuiltIn::command))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(_name: &str) -> bool {
        true
    }
}

/// `mesos marathon` and `mesos chronos`.
#[derive(Debug)]
pub(crate) struct LegacyCommand(pub(crate) FrameworkArgs);

impl FromArgMatches for LegacyCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let found = matches.subcommand().and_then(|(name, matches)| Some((legacy_named(name)?, matches)));
        let (framework, matches) = found.ok_or_else(|| clap::Error::new(ErrorKind::MissingSubcommand))?;
        framework.read(matches).map(LegacyCommand)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|command| *self = command)
    }
}

impl Subcommand for LegacyCommand {
    fn augment_subcommands(command: Command) -> Command {
        command.subcommands(BUILT_IN.iter().filter(|framework| framework.is_legacy).map(BuiltIn::command))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        legacy_named(name).is_some()
    }
}
