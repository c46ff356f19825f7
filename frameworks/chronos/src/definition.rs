//! A job's definition, as clients send it and as it is stored.

mod access;
mod container;
mod secrets;
mod task;

use std::collections::BTreeSet;

use jiff::{SpanRelativeTo, fmt::temporal::SpanParser};
use mesos_driver::{
    json::{self, Error},
    placement::Constraint,
    prelude::Role,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{Config, time::Millis};

const MAX_BYTES: usize = 64 << 10;
const MAX_NAME_BYTES: usize = 128;
const MAX_OWNERS: usize = 32;
const MAX_AMOUNT: f64 = 1e12;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) command: String,
    #[serde(default = "yes")]
    shell: bool,
    arguments: Vec<String>,
    pub(crate) schedule: String,
    pub(crate) schedule_time_zone: String,
    pub(crate) parents: BTreeSet<String>,
    #[serde(skip_serializing_if = "String::is_empty")]
    epsilon: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) catch_up: Option<CatchUp>,
    #[serde(rename = "async")]
    pub(crate) is_async: bool,
    cpus: f64,
    mem: f64,
    /// A user has written the `mem` that `--mesos_task_mem` gives too. It is stored, but is no part of Chronos' API.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    has_own_mem: bool,
    disk: f64,
    #[serde(default = "default_retries")]
    pub(crate) retries: u32,
    owner: String,
    owner_name: String,
    description: String,
    pub(crate) disabled: bool,
    pub(crate) concurrent: bool,
    pub(crate) high_priority: bool,
    pub(crate) soft_error: bool,
    #[serde(alias = "dataJob")]
    pub(crate) data_processing_job_type: bool,
    run_as_user: String,
    /// `None` stands for `--mesos_role`.
    #[serde(skip_serializing_if = "Option::is_none", deserialize_with = "access::optional_role")]
    role: Option<Role>,
    uris: Vec<String>,
    fetch: Vec<Fetch>,
    environment_variables: Vec<Variable>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    secrets: Vec<secrets::SecretUse>,
    pub(crate) constraints: Vec<Constraint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    container: Option<container::Container>,
    executor: String,
    executor_flags: String,
    task_info_data: String,
    max_completion_time: u32,
}

/// Which missed runs to make up for. The default is `Once`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum CatchUp {
    None,
    Once,
    All,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Fetch {
    uri: String,
    executable: bool,
    cache: bool,
    #[serde(default = "yes")]
    extract: bool,
    #[serde(alias = "destPath", alias = "outputFile")]
    output_file: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Variable {
    name: String,
    value: String,
}

/// Results that Chronos keeps for a job. Clients send them back to preserve them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Counters {
    pub(crate) success_count: u64,
    pub(crate) error_count: u64,
    pub(crate) errors_since_last_success: u64,
    pub(crate) last_success: String,
    pub(crate) last_error: String,
}

fn yes() -> bool {
    true
}

fn default_retries() -> u32 {
    2
}

fn require(holds: bool, path: impl Into<String>, message: &str) -> Result<(), Error> {
    if holds { Ok(()) } else { Err(Error::at(path, message)) }
}

impl Counters {
    pub(crate) fn read(document: &Value) -> Result<Counters, Error> {
        let counters: Counters = json::from_value(document)?;
        for (path, date) in [("/lastSuccess", &counters.last_success), ("/lastError", &counters.last_error)] {
            let is_date = date.len() <= 64 && date.parse::<jiff::Timestamp>().is_ok();
            require(is_date || date.is_empty(), path, "expected an ISO 8601 date and time, or an empty string")?;
        }
        Ok(counters)
    }

    pub(crate) fn status(&self) -> &'static str {
        match (self.errors_since_last_success, self.success_count) {
            (0, 0) => "fresh",
            (0, _) => "success",
            _ => "failure",
        }
    }
}

impl Definition {
    /// Validates a client's document and fills in defaults. The schedule and the parents are checked when it is added.
    pub(crate) fn read(document: &Value, previous: Option<&Definition>, config: &Config) -> Result<Definition, Error> {
        require(document.to_string().len() <= MAX_BYTES, "/", "the definition is larger than 64 KiB")?;
        let mut job: Definition = json::from_value(document)?;
        check_spelling(document)?;
        require(document["container"]["docker"].is_null(), "/container/docker", "set the image in /container/image")?;
        job.container.take_if(|container| container.is_empty());
        for text in [&mut job.schedule, &mut job.schedule_time_zone, &mut job.epsilon] {
            *text = text.trim().to_owned();
        }
        if !job.parents.is_empty() {
            job.schedule.clear();
        } else if job.schedule.is_empty() {
            job.schedule = "R1//PT24H".into();
        }
        let names_mem = job.mem != 0.0;
        let amounts = [
            ("/cpus", &mut job.cpus, config.task_cpus),
            ("/mem", &mut job.mem, config.task_mem),
            ("/disk", &mut job.disk, config.task_disk),
        ];
        for (path, amount, default) in amounts {
            *amount = if *amount == 0.0 { default } else { *amount };
            require((0.0..=MAX_AMOUNT).contains(amount), path, "expected a number from 0 to 1e12")?;
        }
        // Clients send back what they have read, which includes the default.
        job.has_own_mem = match previous {
            Some(previous) if previous.mem == job.mem => previous.has_own_mem,
            _ => names_mem && job.mem == config.task_mem,
        };
        job.merge_uris(previous)?;
        job.validate()?;
        Ok(job)
    }

    /// Whether no user has chosen its `mem`.
    pub(crate) fn has_default_mem(&self, config: &Config) -> bool {
        self.mem == config.task_mem && !self.has_own_mem
    }

    /// The members that clients see.
    pub(crate) fn members(&self) -> Value {
        json!(Definition { has_own_mem: false, ..self.clone() })
    }

    /// Makes `uris` and `fetch` agree. A client that edits what it read has changed only one of them.
    fn merge_uris(&mut self, previous: Option<&Definition>) -> Result<(), Error> {
        let fetched: Vec<String> = self.fetch.iter().map(|fetch| fetch.uri.clone()).collect();
        let fetch_wins = self.uris.is_empty() || self.uris == fetched;
        if fetch_wins || (!fetched.is_empty() && previous.is_some_and(|old| old.uris == self.uris)) {
            self.uris = fetched;
            return Ok(());
        }
        let uris_win = fetched.is_empty() || previous.is_some_and(|old| old.fetch == self.fetch);
        require(uris_win, "/uris", "uris and fetch name different files; set only one of them")?;
        self.fetch = self.uris.iter().map(|uri| Fetch { uri: uri.clone(), extract: true, ..Fetch::default() }).collect();
        Ok(())
    }

    fn validate(&self) -> Result<(), Error> {
        let name = &self.name;
        let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || " .#_-".contains(c))
            && name.trim() == name
            && !name.trim_matches('.').is_empty()
            && name.len() <= MAX_NAME_BYTES;
        require(is_name, "/name", "expected 1 to 128 ASCII letters, digits, inner spaces or . # _ -")?;
        let has_work = !self.command.trim().is_empty() || self.has_image();
        require(has_work, "/command", "a job needs a command or a container image")?;
        let lacks_image = self.container.as_ref().is_some_and(container::Container::needs_image) && !self.has_image();
        require(
            !lacks_image,
            "/container/image",
            "name an image, or use the type MESOS with only volumes and named networks",
        )?;
        require(!self.command.contains('\0'), "/command", "it contains a NUL character")?;
        require(!self.arguments.concat().contains('\0'), "/arguments", "it contains a NUL character")?;
        require(self.executor.is_empty(), "/executor", "custom executors are not supported; remove it")?;
        require(self.epsilon.is_empty() || self.epsilon().is_some(), "/epsilon", "expected a duration such as PT60S")?;
        let is_owner = self.owners().count() <= MAX_OWNERS && !self.owner.contains(char::is_control);
        require(is_owner, "/owner", "expected at most 32 addresses on one line, separated by commas or semicolons")?;
        for (index, Variable { name, value }) in self.environment_variables.iter().enumerate() {
            let is_valid = !name.is_empty() && !name.contains(['=', '\0']) && !value.contains('\0');
            require(
                is_valid,
                format!("/environmentVariables({index})"),
                "expected a name without = and a value without NUL",
            )?;
        }
        self.validate_secrets()?;
        for (index, fetch) in self.fetch.iter().enumerate() {
            require(!fetch.uri.trim().is_empty(), format!("/fetch({index})/uri"), "expected a URL or a path")?;
        }
        for (index, constraint) in self.constraints.iter().enumerate() {
            let is_known = ["EQUALS", "LIKE", "UNLIKE"].contains(&constraint.operator());
            require(is_known, format!("/constraints({index})"), "expected the operator EQUALS, LIKE or UNLIKE")?;
        }
        Ok(())
    }

    fn has_image(&self) -> bool {
        self.container.as_ref().is_some_and(|container| !container.image.is_empty())
    }

    /// How late a scheduled run may start.
    pub(crate) fn epsilon(&self) -> Option<Millis> {
        let span =
            Some(&self.epsilon).filter(|text| !text.is_empty()).and_then(|text| SpanParser::new().parse_span(text).ok())?;
        let duration = span.to_duration(SpanRelativeTo::from(jiff::civil::date(1970, 1, 1))).ok()?;
        (!duration.is_negative()).then(|| (duration.as_millis() as Millis).max(1000))
    }

    /// Splits `owner` at commas and semicolons, except those in a quoted name such as `"Doe, Jo"`.
    pub(crate) fn owners(&self) -> impl Iterator<Item = &str> {
        // A stray quote must not swallow the owners after it.
        let has_pairs = self.owner.replace("\\\"", "").matches('"').count().is_multiple_of(2);
        let (mut is_quoted, mut is_escaped) = (false, false);
        let is_separator = move |c: char| {
            is_quoted ^= c == '"' && has_pairs && !is_escaped;
            is_escaped = c == '\\' && !is_escaped;
            matches!(c, ',' | ';') && !is_quoted
        };
        self.owner.split(is_separator).map(str::trim).filter(|owner| !owner.is_empty())
    }
}

/// The members of a job's definition that have no effect.
pub(crate) fn unknown_members(document: &Value) -> Vec<mesos_driver::json::Unknown> {
    let members = mesos_driver::json::Members::of(document);
    members.read::<Definition>(document);
    members.read::<Counters>(document);
    members.unknown()
}

/// Unknown fields are ignored, but ignoring `Schedule` or `schedule_time_zone` would run a job at the wrong time.
fn check_spelling(document: &Value) -> Result<(), Error> {
    let letters = |name: &str| name.replace(|c: char| !c.is_ascii_alphabetic(), "").to_lowercase();
    let defaults = json!(Definition::default());
    let known = defaults.as_object().into_iter().flatten().map(|(name, _)| name.as_str());
    let known: Vec<_> = known.chain(["catchUp", "container", "epsilon", "role"]).collect();
    for (name, _) in document.as_object().into_iter().flatten().filter(|(name, _)| !known.contains(&name.as_str())) {
        if let Some(meant) =
            known.iter().find(|known| known.eq_ignore_ascii_case(&letters(name)) && !name.starts_with(['_', '#', '/']))
        {
            return Err(Error::at(format!("/{name}"), format!("unknown field; did you mean {meant}?")));
        }
    }
    Ok(())
}
