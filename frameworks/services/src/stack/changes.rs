//! The changes of an option that a stack with data allows.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::OptionSpec;

/// When an option may change, once the stack has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Change {
    /// Only while the stack is down, because instances with different values cannot work together.
    WhileDown,
    /// Never.
    Never,
}

impl OptionSpec {
    /// The longest key of `upgrades` that a version starts with.
    pub(crate) fn series_of(&self, version: &str) -> Option<&String> {
        let contains = |series: &&String| format!("{version}.").starts_with(&format!("{series}."));
        self.upgrades.keys().rfind(contains)
    }

    pub(crate) fn check_series(&self, version: &str) -> Result<(), String> {
        if self.upgrades.is_empty() || self.series_of(version).is_some() {
            return Ok(());
        }
        let known = Vec::from_iter(self.upgrades.keys().cloned()).join(", ");
        Err(format!("{version:.40} is not supported; choose a version of one of the series {known:.200}"))
    }

    /// Whether a backup from the version `from` may be restored into the version `to`.
    pub(crate) fn can_restore(&self, from: &str, to: &str) -> bool {
        let (series, next) = (self.series_of(from), self.series_of(to));
        let allowed = series.and_then(|series| self.restores.get(series));
        series == next || allowed.zip(next).is_some_and(|(allowed, next)| allowed.contains(next))
    }

    /// Checks that data of the version `from` may be given to the version `to`.
    pub(crate) fn check_upgrade(&self, from: &str, to: &str) -> Result<(), String> {
        let Some(next) = self.series_of(to) else { return Ok(()) };
        let Some(series) = self.series_of(from) else {
            return Err(format!("this stack file has no upgrade from {from:.40}; use an earlier version of it first"));
        };
        let allowed = &self.upgrades[series];
        if series == next || allowed.contains(next) {
            return Ok(());
        }
        if self.can_restore(from, to) {
            return Err(format!(
                "the data of {from:.40} cannot go to {to:.40} in place; run `mesos service backup`, install another stack \
                 with that version, and run `mesos service restore` on it"
            ));
        }
        let reachable = Vec::from_iter([series].into_iter().chain(allowed).cloned()).join(" or ");
        Err(format!("the data of {from:.40} cannot go to {to:.40} directly; choose a version of {reachable:.200}"))
    }
}
