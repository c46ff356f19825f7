//! Prints what a command has changed in a workload.

use std::fmt::Display;

use crate::{failure::Failure, output, plan::Plan, table::printable};

/// Where the changes are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    Stdout,
    /// For a command whose standard output is read by programs: JSON, or an id.
    Stderr,
}

impl Report {
    pub fn new(as_json: bool) -> Report {
        if as_json { Report::Stderr } else { Report::Stdout }
    }

    pub fn line(self, text: impl Display) -> Result<(), Failure> {
        let text = printable(&text.to_string());
        match self {
            Report::Stdout => return output::line(text),
            Report::Stderr => eprintln!("{text}"),
        }
        Ok(())
    }

    /// Prints the steps of a plan that has been applied.
    pub fn steps(self, name: &str, steps: &[String]) -> Result<(), Failure> {
        if steps.is_empty() {
            return self.line(nothing(format_args!("{name} has this definition already")));
        }
        self.line(format_args!("deploying {name}:"))?;
        for step in steps {
            self.line(format_args!("  {step}"))?;
        }
        Ok(())
    }

    /// Prints the effects of an applied plan that the command has not named.
    pub fn side_effects(self, plan: &Plan) -> Result<(), Failure> {
        for effect in plan.effects().iter().filter(|effect| !effect.is_named) {
            self.line(format_args!("  {}", effect.description))?;
        }
        Ok(())
    }
}

/// The line for a command without an effect.
pub fn nothing(why: impl Display) -> String {
    format!("nothing changed: {why}")
}

/// A number with its noun, as in `1 instance` and `2 instances`.
pub fn counted(count: impl Into<u64>, noun: &str) -> String {
    match count.into() {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

/// The line for a new number of instances.
pub fn scaling(name: &str, from: impl Into<u64>, to: u32) -> String {
    let from = from.into();
    let instances = counted(to, "instance");
    if from == u64::from(to) {
        nothing(format_args!("{name} is set to {instances} already"))
    } else {
        format!("scaling {name} from {from} to {instances}")
    }
}

/// The line for a restart of all instances.
pub fn restarting(name: &str, instances: impl Into<u64>) -> String {
    match instances.into() {
        0 => nothing(format_args!("{name} has no instance to restart")),
        count => format!("restarting {} of {name}", counted(count, "instance")),
    }
}
