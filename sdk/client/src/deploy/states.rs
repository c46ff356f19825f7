//! The names of states that all frameworks share: how they are printed, and `--state`.

use std::io::{IsTerminal, stdout};

use clap::{
    Args,
    builder::{PossibleValue, PossibleValuesParser},
};

const SHARED: [&str; 9] =
    ["waiting", "deploying", "running", "degraded", "idle", "stopping", "stopped", "succeeded", "failed"];

/// The states in a framework's API that are not shared names. Each maps to a shared name, with any detail that the name lacks.
pub struct States(&'static [(&'static str, &'static str)]);

pub const BATCH: States = States(&[
    ("uploading", "waiting (upload)"),
    ("blocked", "waiting (blocked)"),
    ("queued", "waiting"),
    ("cancelled", "stopped (cancelled)"),
]);

pub const MYRIAD: States =
    States(&[("pending", "waiting"), ("staging", "deploying"), ("active", "running"), ("decommissioning", "stopping")]);

pub const SERVICES: States = States(&[
    ("starting", "deploying"),
    ("updating", "deploying (update)"),
    ("rolling_back", "deploying (rollback)"),
    ("paused", "failed (update paused)"),
    ("ready", "running"),
    ("down", "stopped"),
]);

/// The instances of a stack's services.
pub const INSTANCES: States = States(&[
    ("starting", "deploying"),
    ("joining", "deploying (join)"),
    ("running", "running (not ready)"),
    ("ready", "running"),
    ("leaving", "stopping (leave)"),
]);

/// `mesos app` and `mesos job` print these for scripts.
const RELEASED: States = States(&[
    ("stable", "running"),
    ("suspended", "stopped"),
    ("disabled", "stopped"),
    ("success", "succeeded"),
    ("failure", "failed"),
]);

impl States {
    /// The text to print for a state of the API.
    pub fn name<'a>(&self, state: &'a str) -> &'a str {
        self.0.iter().find(|(own, _)| *own == state).map_or(state, |(_, name)| name)
    }
}

/// Each state of a list that takes `--state`, with its shared name.
fn aliases() -> impl Iterator<Item = (&'static str, &'static str)> {
    let all = [BATCH, SERVICES, RELEASED].into_iter().flat_map(|states| states.0);
    all.map(|&(own, name)| (own, name.split_once(' ').map_or(name, |(shared, _)| shared)))
}

#[derive(Args, Debug)]
pub struct StateFilter {
    /// List only those in this state. Each framework's own name for it works too.
    #[arg(long, value_parser = names(&[]))]
    state: Option<String>,
}

/// The values of `--state`, with further ones that only some lists know.
pub fn names(further: &[&'static str]) -> PossibleValuesParser {
    let aliases_of = |name| aliases().filter(move |(_, shared)| *shared == name).map(|(own, _)| own);
    PossibleValuesParser::new(SHARED.iter().chain(further).map(|&name| PossibleValue::new(name).aliases(aliases_of(name))))
}

fn shared_name(state: &str) -> &str {
    aliases().find(|(own, _)| *own == state).map_or(state, |(_, shared)| shared)
}

/// A state of `mesos app list` or `mesos job list`: the shared name on a terminal, and the framework's own for scripts.
pub fn for_reader(state: &str) -> String {
    if stdout().is_terminal() { shared_name(state).to_owned() } else { state.to_owned() }
}

impl StateFilter {
    pub fn matches(&self, state: &str) -> bool {
        self.state.as_deref().is_none_or(|wanted| shared_name(wanted) == shared_name(state))
    }

    pub fn shared_name(&self) -> Option<&str> {
        self.state.as_deref().map(shared_name)
    }

    /// The text for an empty list.
    pub fn if_empty(&self, unfiltered: &'static str) -> &'static str {
        if self.state.is_some() { "none is in this state" } else { unfiltered }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_alias_has_a_shared_name() {
        for (own, shared) in aliases() {
            assert!(SHARED.contains(&shared) && !SHARED.contains(&own), "{own}: {shared}");
        }
    }

    #[test]
    fn web_ui_shows_the_same_names() {
        let (_, module) = mesos_protocol::ui::NAVIGATION;
        for (kind, states) in [("batch", BATCH), ("instances", INSTANCES), ("myriad", MYRIAD), ("services", SERVICES)] {
            let members: String = states.0.iter().flat_map(|(own, name)| ["    ", own, ": \"", name, "\",\n"]).collect();
            let table = format!("  {kind}: {{\n{members}  }},");
            assert!(module.contains(&table), "navigation.js lacks\n{table}");
        }
    }
}
