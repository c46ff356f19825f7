//! `mesos run` and `mesos batch submit` take their options after the program too, where they may be meant for that program.

use std::ffi::{OsStr, OsString};

use clap::{ArgMatches, Command};

/// With `--like` before the program, all later words are the program's. Takes and returns the definition of `mesos run`.
pub(crate) fn for_run(root: Command, line: &[OsString]) -> Command {
    if !line.iter().any(|word| word.as_encoded_bytes().starts_with(b"--like")) {
        return root;
    }
    let strict = root.clone().mut_subcommand("run", |run| run.mut_arg("command", |command| command.trailing_var_arg(true)));
    let matches = strict.clone().try_get_matches_from(line);
    let has_flag = matches.is_ok_and(|matches| matches.subcommand().is_some_and(|(_, run)| run.contains_id("like")));
    if has_flag { strict } else { root }
}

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
