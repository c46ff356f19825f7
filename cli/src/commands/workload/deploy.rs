//! `mesos deploy FILE`, which stands for `mesos app deploy`, `mesos job deploy` or `mesos stack deploy`.

use std::{env, path::Path};

use clap::{Arg, Command};

use crate::{
    args::{self, Cli},
    commands::deploy::kind::Kind,
    failure::Failure,
    rest::peek_text,
    table::printable,
};

const NAME: &str = "deploy";

pub(crate) const HELP: &str = "\
It runs `mesos app deploy`, `mesos job deploy` or `mesos stack deploy`, whose --help describes the flags for that kind.

Examples:
  mesos deploy web.yaml
  mesos deploy shop.yaml --dry-run";

/// Gives `mesos deploy` the flags of all three commands. The one that runs refuses those of the others.
pub(crate) fn add_flags(root: Command) -> Command {
    let mut flags: Vec<(Arg, Vec<String>)> = Vec::new();
    for kind in Kind::ALL {
        let command = root.find_subcommand(kind.command()).and_then(|group| group.find_subcommand(NAME));
        for flag in command.into_iter().flat_map(Command::get_arguments).filter(|flag| !flag.is_positional()) {
            let noun = format!("{}s", kind.command());
            match flags.iter_mut().find(|(known, _)| known.get_id() == flag.get_id()) {
                Some((_, nouns)) => nouns.push(noun),
                None => flags.push((flag.clone(), vec![noun])),
            }
        }
    }
    let flags = flags.into_iter().map(|(flag, nouns)| {
        if nouns.len() == Kind::ALL.len() { flag } else { flag.help_heading(format!("For {}", nouns.join(" and "))) }
    });
    root.mut_subcommand(NAME, |command| command.args(flags))
}

/// Reads this program's command line again, as the command for the file's kind.
pub(crate) fn command_for(file: &Path) -> Result<Cli, Failure> {
    let kind = Kind::of(file, &peek_text(file)?).map_err(|why| printable(&format!("{}: {why}", file.display())))?;
    let mut words = Vec::from_iter(env::args_os().skip(1));
    // The outcome for a job is that it is stored, which leaves nothing to wait for.
    if kind == Kind::Job {
        words.retain(|word| word != "--wait" && word != "--detach");
    }
    let position = words.iter().position(|word| word == NAME).unwrap_or(0);
    words.insert(position, kind.command().into());
    words.insert(0, "mesos".into());
    args::read(words).map_err(|error| {
        let _ = mesos_daemon::print_usage(&error);
        Failure::silent(2)
    })
}
