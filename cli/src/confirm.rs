//! Questions that the user answers with yes or no.

use std::io::{self, IsTerminal};

use crate::{failure::Failure, table::printable};

/// Anything but `y` or `yes` means no.
pub(crate) fn ask(question: &str) -> Result<bool, Failure> {
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(|error| Failure::new(format!("cannot read the answer: {error}")))?;
    Ok(matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes"))
}

/// Prints the warnings. If there are any, it asks on a terminal whether to go on, unless `is_confirmed`. A script goes on.
pub(crate) fn despite(warnings: &[String], is_confirmed: bool) -> Result<(), Failure> {
    for warning in warnings {
        eprintln!("warning: {}", printable(warning));
    }
    let is_interactive = io::stdin().is_terminal() && io::stderr().is_terminal();
    if warnings.is_empty() || is_confirmed || !is_interactive || ask("Continue?")? {
        return Ok(());
    }
    Err(Failure::new("cancelled; nothing has changed"))
}
