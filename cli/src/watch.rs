//! `--watch`: repeats a command that lists something.

use std::time::Duration;

use clap::{Arg, ArgAction, ArgMatches, Command};

use crate::{failure::Failure, output, table};

const FLAG: &str = "watch";
const INTERVAL: Duration = Duration::from_secs(2);
const CLEAR_SCREEN: &str = "\u{1b}[H\u{1b}[J";

/// The subcommands that take the flag, at any depth.
const LISTS: [&str; 9] = ["list", "ps", "history", "status", "tasks", "agents", "frameworks", "roles", "partitions"];

pub(crate) fn add_flag(command: Command) -> Command {
    if !LISTS.contains(&command.get_name()) {
        return command.mut_subcommands(add_flag);
    }
    let help = "Refresh every 2 s until Ctrl-C. Without a terminal, print the list again when it changes";
    command.arg(Arg::new(FLAG).long(FLAG).short('w').action(ArgAction::SetTrue).help(help))
}

pub(crate) fn is_requested(matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some((name, below)) if LISTS.contains(&name) => matches!(below.try_get_one(FLAG), Ok(Some(true))),
        Some((_, below)) => is_requested(below),
        None => false,
    }
}

/// Fails only if the first run does, so that a failover can be watched.
#[allow(clippy::disallowed_methods, reason = "no node runs between the runs")]
pub(crate) fn repeat(as_json: bool, run: impl Fn() -> Result<(), Failure>) -> Result<(), Failure> {
    output::watch_reader(|| std::process::exit(output::READER_GONE.into()))?;
    let mut previous = None;
    loop {
        let current = (output::capture(&run), table::terminal_size());
        let ((text, outcome), size) = &current;
        if previous.is_none() && text.is_empty() {
            outcome.clone()?;
        }
        if previous.as_ref() != Some(&current) {
            match size {
                Some((_, rows)) if !as_json => output::line(screen(text, *rows))?,
                _ => output::line(text)?,
            }
            if let Err(failure) = outcome {
                crate::commands::complain(&failure.why, as_json);
            }
        }
        previous = Some(current);
        std::thread::sleep(INTERVAL);
    }
}

fn screen(text: &str, rows: usize) -> String {
    let mut lines = text.lines();
    let shown = Vec::from_iter(lines.by_ref().take(rows.saturating_sub(2))).join("\n");
    match lines.count() {
        0 => format!("{CLEAR_SCREEN}{shown}"),
        hidden => format!("{CLEAR_SCREEN}{shown}\n… and {hidden} more"),
    }
}
