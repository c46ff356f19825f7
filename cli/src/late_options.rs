//! `mesos run` and `mesos batch submit` take their options after the program too, where they may be meant for that program.

use std::ffi::{OsStr, OsString};

use clap::ArgMatches;

/// Names the options that follow the program and do not reach it.
pub(crate) fn warning(matches: &ArgMatches, line: &[OsString]) -> Option<String> {
    let selected = match matches.subcommand()? {
        ("run", run) => run,
        (_, below) => below.subcommand().filter(|(name, _)| *name == "submit")?.1,
    };
    let command: Vec<&OsStr> = selected.try_get_raw("command").ok()??.collect();
    let program = command.first()?.to_string_lossy();
    // A quoted shell command has its arguments already.
    if program.contains(char::is_whitespace) {
        return None;
    }
    // It reads backwards, because an earlier word may be the same, as in `--upload job.sh job.sh`.
    let mut words = line.iter().rev();
    let mut taken = Vec::new();
    for argument in command.iter().rev() {
        let skipped = words.by_ref().take_while(|word| word != argument);
        // Values are left out, because they may be secret.
        let names = skipped.filter_map(|word| word.to_str()?.split('=').next());
        taken.extend(names.filter(|name| name.starts_with('-') && !["-", "--"].contains(name)));
    }
    if taken.is_empty() {
        return None;
    }
    taken.reverse();
    let taken = taken.join(", ");
    Some(format!(
        "warning: mesos took {taken} for itself, and not for {program:?}; put the options of mesos first, \
         and then `--` and the command"
    ))
}
