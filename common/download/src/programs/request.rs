//! What a scheduler asks of an agent. Agents validate it again, because any framework can send it.

use mesos_protocol::roles::Role;
use serde::{Deserialize, Serialize};

const ENTRIES_MAX: usize = 32;
const ENTRY_BYTES_MAX: usize = 200;

/// The program of a task.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Request {
    /// Packages of conda-forge: `NAME[=VERSION[=BUILD]]`.
    pub conda: Vec<String>,
    /// `GROUP:ARTIFACT:VERSION[:TYPE[:CLASSIFIER]]`.
    pub maven: Vec<String>,
    /// Commands or absolute files, with `|` between alternatives. If there are any, a host that has all installs nothing.
    pub provides: Vec<String>,
}

/// Asks an agent whether it could run a program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Query {
    /// The role of the tasks.
    pub role: Role,
    /// The program.
    pub request: Request,
    /// Commands that the host must have, unless the program is installed.
    pub needs: Vec<String>,
}

/// The reply to a [`Query`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Verdict {
    /// Why it could not, with the fix.
    pub obstacle: Option<String>,
}

fn is_word(text: &str, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    !text.is_empty() && !text.starts_with(['-', '.']) && !text.contains("..") && text.chars().all(is_allowed)
}

fn is_conda_package(text: &str) -> bool {
    // The clients take these for the names of files.
    let is_file = [".conda", ".bz2", ".yml", ".yaml", ".txt", ".json", ".lock"].iter().any(|end| text.ends_with(end));
    let parts = Vec::from_iter(text.split('='));
    !is_file && parts.len() <= 3 && is_word(parts[0], "._-") && parts[1..].iter().all(|part| is_word(part, "._*+"))
}

fn is_maven_artifact(text: &str) -> bool {
    (3..=5).contains(&text.split(':').count()) && text.split(':').all(|part| is_word(part, "._-"))
}

fn is_command_or_file(text: &str) -> bool {
    text.split('|').all(|name| is_word(name, if name.starts_with('/') { "._-+/" } else { "._-+" }))
}

fn check_list(member: &str, entries: &[String], is_valid: fn(&str) -> bool, expected: &str) -> Result<(), String> {
    if entries.len() > ENTRIES_MAX {
        return Err(format!("{member}: at most {ENTRIES_MAX} entries are allowed"));
    }
    match entries.iter().find(|entry| entry.len() > ENTRY_BYTES_MAX || !is_valid(entry)) {
        Some(entry) => Err(format!("{member}: expected {expected}, found {entry:.100?}")),
        None => Ok(()),
    }
}

impl Request {
    /// Reads the value of [`REQUEST_VARIABLE`](super::REQUEST_VARIABLE).
    ///
    /// # Errors
    /// It is malformed or invalid.
    pub fn parse(text: &str) -> Result<Request, String> {
        let request: Request = serde_json::from_str(text).map_err(|error| error.to_string())?;
        request.validate()?;
        if request.has_packages() { Ok(request) } else { Err("it names no package".to_owned()) }
    }

    /// Checks that no entry can name a channel, a URL or a flag, or needs quoting in a script or in XML.
    ///
    /// # Errors
    /// Names the member and the entry.
    pub fn validate(&self) -> Result<(), String> {
        check_list("conda", &self.conda, is_conda_package, "NAME[=VERSION[=BUILD]]")?;
        check_list("maven", &self.maven, is_maven_artifact, "GROUP:ARTIFACT:VERSION[:TYPE[:CLASSIFIER]]")?;
        check_list("provides", &self.provides, is_command_or_file, "a command or an absolute path")
    }

    /// Whether there is anything to install.
    pub fn has_packages(&self) -> bool {
        !self.conda.is_empty() || !self.maven.is_empty()
    }

    /// The main package, for messages.
    pub fn summary(&self) -> &str {
        self.maven.first().or(self.conda.first()).map_or("", String::as_str)
    }
}

impl Query {
    /// Reads a query from JSON.
    ///
    /// # Errors
    /// It is malformed or invalid.
    pub fn parse(text: &str) -> Result<Query, String> {
        let query: Query = serde_json::from_str(text).map_err(|error| error.to_string())?;
        query.request.validate()?;
        check_list("needs", &query.needs, is_command_or_file, "a command or an absolute path")?;
        Ok(query)
    }
}
