//! The commands that the built-in frameworks add, made from the table.

use clap::{ArgMatches, Command, FromArgMatches, Subcommand, error::ErrorKind};
use mesos_client::commands::{Run, Subcommands};

use super::all_commands;

/// One below `mesos`, such as `mesos app`.
pub(crate) type MainCommand = Added<false>;
/// One below `mesos why`.
pub(crate) type WhyCommand = Added<true>;

#[derive(Debug)]
pub(crate) struct Added<const BELOW_WHY: bool>(pub(crate) Box<dyn Run>);

impl<const BELOW_WHY: bool> Added<BELOW_WHY> {
    fn all() -> impl Iterator<Item = Subcommands> {
        all_commands().filter_map(|(_, commands)| if BELOW_WHY { commands.why } else { commands.main })
    }
}

impl<const BELOW_WHY: bool> FromArgMatches for Added<BELOW_WHY> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let name = matches.subcommand_name().unwrap_or_default();
        match Self::all().find(|subcommands| (subcommands.has)(name)) {
            Some(subcommands) => (subcommands.read)(matches).map(Added),
            None => Err(clap::Error::new(ErrorKind::MissingSubcommand)),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|command| *self = command)
    }
}

impl<const BELOW_WHY: bool> Subcommand for Added<BELOW_WHY> {
    fn augment_subcommands(command: Command) -> Command {
        Self::all().fold(command, |command, subcommands| (subcommands.add)(command))
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        Self::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        Self::all().any(|subcommands| (subcommands.has)(name))
    }
}
