//! Reads the definition of an app or job, and refuses its unknown members.

use std::path::{Path, PathBuf};

use clap::Args;
use mesos_driver::json::{self, Unknown};
use serde_json::Value;

use super::{duplicates, kind::Kind, near_misses, yaml};
use crate::{failure::Failure, rest::read_text, table::printable};

#[derive(Args, Debug)]
pub struct DefinitionArgs {
    /// The definition, in JSON or YAML; - reads stdin.
    file: PathBuf,
    /// Only show the differences, the instances that would restart, and whether the new ones fit.
    #[arg(long)]
    pub dry_run: bool,
    /// Refuse a definition that has unknown members. This is the default.
    #[arg(long)]
    strict: bool,
}

impl DefinitionArgs {
    pub fn read(&self, kind: Kind, unknown_members: fn(&Value) -> Vec<Unknown>) -> Result<Value, Failure> {
        let refusal = |why: String| Failure::new(printable(&format!("{}: {why}", self.file.display())));
        let text = read_text(&self.file)?;
        kind.check(&self.file, &text)?;
        let definition = parse(&self.file, &text).map_err(refusal)?;
        if !definition.is_object() && !definition.is_array() {
            return Err(refusal("expected a definition in JSON or YAML, but found no members".into()));
        }
        let mut mistakes = near_misses::find(kind, &definition, "");
        for member in unknown_members(&definition) {
            let has_advice = mistakes.iter().any(|mistake| mistake.starts_with(&format!("{}: ", member.path)));
            if !has_advice {
                mistakes.push(printable(&member.to_string()));
            }
        }
        if !mistakes.is_empty() {
            let heading = refusal("nothing was changed; correct these members".into()).why;
            return Err(Failure::new(format!("{heading}\n  {}", mistakes.join("\n  "))));
        }
        Ok(definition)
    }
}

/// Broken JSON is often valid YAML with another meaning, so one is never tried after the other.
pub(super) fn parse(file: &Path, text: &str) -> Result<Value, String> {
    let is_json = match file.extension().and_then(|extension| extension.to_str()) {
        Some("json") => true,
        Some("yaml" | "yml") => false,
        _ => text.trim_start().starts_with(['{', '[']),
    };
    if !is_json {
        return yaml::parse(text);
    }
    let definition = json::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    duplicates::check(text).map_err(|error| error.to_string())?;
    Ok(definition)
}
