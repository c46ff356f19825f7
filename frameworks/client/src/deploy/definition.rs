//! Reads the definition of an app or job, and reports its unknown members.

use std::path::{Path, PathBuf};

use clap::Args;
use mesos_driver::{internal::Unknown, json};
use serde_json::Value;

use super::{kind::Kind, near_misses, yaml};
use crate::{failure::Failure, output, rest::read_text, table::printable};

#[derive(Args, Debug)]
pub struct DefinitionArgs {
    /// The definition, in JSON or YAML; - reads stdin.
    file: PathBuf,
    /// Only show the differences, the instances that would restart, and whether the new ones fit.
    #[arg(long)]
    pub dry_run: bool,
    /// Refuse a definition that has unknown members.
    #[arg(long)]
    strict: bool,
    /// Continue even if a member looks misspelled or mistaken.
    #[arg(long, short)]
    yes: bool,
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
        let unknown = unknown_members(&definition);
        let mut mistakes = near_misses::find(kind, &definition, "");
        let misspelled = unknown.iter().filter(|member| near_misses::is_misspelling(member, &definition));
        mistakes.extend(misspelled.map(|member| printable(&member.to_string())));
        if !mistakes.is_empty() && !self.yes {
            let heading = refusal("nothing was changed; correct these members".into()).why;
            return Err(Failure::new(format!("{heading}\n  {}", mistakes.join("\n  "))));
        }
        for member in &unknown {
            eprintln!("warning: {}", printable(&member.to_string()));
        }
        if self.strict && !unknown.is_empty() {
            return Err(refusal("--strict refuses unknown members; correct or remove them".into()));
        }
        let looks_misspelled = unknown.iter().any(|member| member.nearest.is_some());
        let confirm = || output::confirm("Unknown members have no effect. Continue anyway?", self.file.as_os_str() == "-");
        if looks_misspelled && !self.yes && !self.dry_run && !confirm() {
            return Err(refusal("nothing was changed; correct the members, or add --yes".into()));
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
    if is_json { json::parse(text.as_bytes()).map_err(|error| error.to_string()) } else { yaml::parse(text) }
}
