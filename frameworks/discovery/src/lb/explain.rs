//! Finds the problems of one app's labels, without a running load balancer.

use std::collections::BTreeSet;

use clap::{Args, Command, FromArgMatches};
use serde_json::Value;

use super::{
    Config,
    claims::Claims,
    labels::{groups_of, is_labelled},
    services::select,
};
use crate::items;

/// Lists what a load balancer with default flags ignores or refuses of the app `id`. `snapshot` is Marathon's
/// `/v2/apps?showPolicy=true`.
///
/// A conflict is listed for both apps, because only the load balancer knows which claim came first.
pub fn label_problems(snapshot: &Value, id: &str) -> Vec<String> {
    let apps = items(&snapshot["apps"]);
    let Some(app) = apps.iter().find(|app| app["id"] == id) else { return Vec::new() };
    if !is_labelled(app) {
        return Vec::new();
    }
    let mut groups = groups_of(app);
    let mut problems = BTreeSet::new();
    if groups.is_empty() {
        problems.insert("the app has no HAPROXY_GROUP, so only --group '*' exposes it".to_owned());
        groups.insert("*".to_owned());
    }
    for group in groups {
        let config = with_flags(&[&format!("--group={group}")]).for_snapshots([snapshot]);
        let others = select(apps.iter().filter(|other| other["id"] != id), &config, &Claims::default());
        let warnings = select(apps, &config, &others.claims).warnings;
        problems.extend(warnings.into_iter().filter(|warning| warning.app == id).map(|warning| warning.message));
    }
    Vec::from_iter(problems)
}

/// The flags must be valid, and include `--group`.
pub(super) fn with_flags(flags: &[&str]) -> Config {
    // This process's variables are not those of a load balancer, and may be invalid for one.
    let command = Config::augment_args(Command::new("lb")).mut_args(|flag| flag.env(None));
    let matches = command.try_get_matches_from(["lb"].iter().chain(flags));
    matches.and_then(|matches| Config::from_arg_matches(&matches)).expect("the flags are valid")
}
