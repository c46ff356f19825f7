//! The JSON that Aurora's clients send in `executorConfig.data`, with the defaults of Aurora's configuration schema.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::time::secs;
use serde::{
    Deserialize, Deserializer,
    de::{Error, IgnoredAny},
};

use super::{
    Assignment,
    announce::{Aliases, Announce},
    plan::Plan,
    stopping::REQUEST_TIMEOUT,
    template::{Reference, expand},
};

const MAX_BYTES: usize = 256 << 10;
const MAX_PROCESSES: usize = 256;
const MAX_PORTS: usize = 64;
const MAX_NAME_BYTES: usize = 128;
const MAX_LOG_BACKUPS: u32 = 1000;
const MAX_SECONDS: f64 = 7.0 * 24.0 * 3600.0;

/// The client serializes the whole job. The scheduler gets these members through its API, and applies them from there.
const SCHEDULER_MEMBERS: &str = "cluster constraints contact container cron_collision_policy cron_schedule enable_hooks \
    environment executor_config instance instances max_task_failures metadata name partition_policy priority production role \
    service sla_policy task_links tier update_config";

/// A valid Thermos task, with its health check and shutdown protocol.
#[derive(Clone, Debug)]
pub struct Description {
    pub(super) job: Job,
    ports: BTreeSet<String>,
    aliases: Aliases,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Job {
    pub(super) task: Task,
    #[serde(default)]
    pub(super) health_check_config: HealthConfig,
    #[serde(default = "default_lifecycle")]
    pub(super) lifecycle: Lifecycle,
    announce: Option<Announce>,
    #[serde(flatten)]
    others: BTreeMap<String, Option<IgnoredAny>>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Task {
    pub(super) processes: Vec<Process>,
    pub(super) constraints: Option<Vec<Constraint>>,
    /// The number of failed processes at which the task fails. 0 means no limit, as in the next member.
    #[serde(default = "one")]
    pub(super) max_failures: u32,
    #[serde(default)]
    pub(super) max_concurrency: u32,
    #[serde(default = "default_seconds::<30>", deserialize_with = "seconds")]
    pub(super) finalization_wait: Duration,
    user: Option<String>,
    #[serde(rename = "name")]
    _name: Option<IgnoredAny>,
    #[serde(rename = "resources")]
    _resources: Option<IgnoredAny>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Constraint {
    #[serde(default)]
    pub(super) order: Vec<String>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Process {
    pub(super) name: String,
    pub(super) cmdline: String,
    /// The number of failed runs at which the process fails. 0 means no limit.
    #[serde(default = "one")]
    pub(super) max_failures: u32,
    /// The pause between two runs.
    #[serde(default = "default_seconds::<5>", deserialize_with = "seconds")]
    pub(super) min_duration: Duration,
    #[serde(default)]
    pub(super) daemon: bool,
    #[serde(default)]
    pub(super) ephemeral: bool,
    #[serde(default, rename = "final")]
    pub(super) is_final: bool,
    pub(super) logger: Option<Logger>,
    /// Thermos reserves it, and gives it no meaning.
    #[serde(rename = "resources")]
    _resources: Option<IgnoredAny>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Logger {
    pub(super) destination: Destination,
    mode: Option<String>,
    /// Has an effect only in the mode `rotate`.
    rotate: Option<Rotation>,
}

impl Logger {
    /// The policy of the mode `rotate`, or `None` in another mode.
    pub(super) fn rotation(&self) -> Option<Rotation> {
        if self.mode.as_deref() == Some("rotate") { Some(self.rotate.unwrap_or_default()) } else { None }
    }
}

/// The `RotatePolicy` of Thermos.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Rotation {
    /// In bytes.
    pub(super) log_size: u64,
    /// The number of older files to keep.
    pub(super) backups: u32,
}

impl Default for Rotation {
    fn default() -> Self {
        Rotation { log_size: 100 << 20, backups: 5 }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Destination {
    #[default]
    File,
    Console,
    Both,
    None,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct HealthConfig {
    pub(super) health_checker: HealthChecker,
    #[serde(deserialize_with = "seconds")]
    pub(super) initial_interval_secs: Duration,
    #[serde(deserialize_with = "seconds")]
    pub(super) interval_secs: Duration,
    #[serde(deserialize_with = "seconds")]
    pub(super) timeout_secs: Duration,
    pub(super) max_consecutive_failures: u32,
    pub(super) min_consecutive_successes: u32,
}

impl Default for HealthConfig {
    fn default() -> Self {
        HealthConfig {
            health_checker: HealthChecker::default(),
            initial_interval_secs: secs(15),
            interval_secs: secs(10),
            timeout_secs: secs(1),
            max_consecutive_failures: 0,
            min_consecutive_successes: 1,
        }
    }
}

/// `shell` takes precedence.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct HealthChecker {
    pub(super) http: HttpChecker,
    pub(super) shell: Option<ShellChecker>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct HttpChecker {
    pub(super) endpoint: String,
    /// Empty for any body.
    pub(super) expected_response: String,
    /// 0 for any status.
    pub(super) expected_response_code: u16,
}

impl Default for HttpChecker {
    fn default() -> Self {
        HttpChecker { endpoint: "/health".into(), expected_response: "ok".into(), expected_response_code: 0 }
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ShellChecker {
    pub(super) shell_command: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Lifecycle {
    pub(super) http: Option<HttpLifecycle>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct HttpLifecycle {
    pub(super) port: String,
    pub(super) graceful_shutdown_endpoint: String,
    pub(super) shutdown_endpoint: String,
    #[serde(deserialize_with = "seconds")]
    pub(super) graceful_shutdown_wait_secs: Duration,
    #[serde(deserialize_with = "seconds")]
    pub(super) shutdown_wait_secs: Duration,
}

impl Default for HttpLifecycle {
    fn default() -> Self {
        HttpLifecycle {
            port: "health".into(),
            graceful_shutdown_endpoint: "/quitquitquit".into(),
            shutdown_endpoint: "/abortabortabort".into(),
            graceful_shutdown_wait_secs: secs(5),
            shutdown_wait_secs: secs(5),
        }
    }
}

fn default_lifecycle() -> Lifecycle {
    Lifecycle { http: Some(HttpLifecycle::default()) }
}

fn one() -> u32 {
    1
}

fn default_seconds<const SECONDS: u64>() -> Duration {
    secs(SECONDS)
}

fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Duration, D::Error> {
    let seconds = f64::deserialize(deserializer)?;
    if !(0.0..=MAX_SECONDS).contains(&seconds) {
        return Err(D::Error::custom(format!("the time {seconds} is not between 0 and {MAX_SECONDS} seconds")));
    }
    Ok(Duration::from_secs_f64(seconds))
}

impl Description {
    /// Reads and validates `executorConfig.data`.
    pub fn parse(data: &str) -> Result<Description, String> {
        Description::read(data).map_err(|cause| format!("invalid Thermos task: {cause}"))
    }

    /// The names in its `{{thermos.ports[NAME]}}` references. An alias counts as the port that it stands for.
    pub fn port_names(&self) -> BTreeSet<String> {
        self.aliases.needed_for(self.ports.clone())
    }

    /// Adds the names of `announce.portmap` to the assigned ports.
    pub fn add_port_aliases(&self, ports: &mut BTreeMap<String, u16>) {
        self.aliases.add_to(ports);
    }

    /// The name in `announce.primary_port`.
    pub fn primary_port(&self) -> Option<&str> {
        self.job.announce.as_ref().map(Announce::primary_port)
    }

    fn read(data: &str) -> Result<Description, String> {
        if data.len() > MAX_BYTES {
            return Err(format!("it has {} bytes, and the limit is {MAX_BYTES}; fetch long scripts as files", data.len()));
        }
        let mut job: Job = serde_json::from_str(data).map_err(|error| error.to_string())?;
        job.validate()?;
        let mut ports = BTreeSet::new();
        for text in job.templates() {
            expand(text, |reference| {
                if let Reference::Port(name) = reference {
                    ports.insert(name.to_owned());
                }
                Ok(String::new())
            })?;
        }
        if ports.len() > MAX_PORTS {
            return Err(format!("it names {} ports, and the limit is {MAX_PORTS}", ports.len()));
        }
        let aliases = job.announce.as_ref().map(Announce::aliases).transpose()?.unwrap_or_default();
        Ok(Description { job, ports, aliases })
    }

    /// The assignment's description, with values in place of its references.
    pub(super) fn bind(assignment: &Assignment, user: &str) -> Result<Description, String> {
        let mut description = Description::parse(&assignment.data)?;
        for text in description.job.templates() {
            *text = expand(text, |reference| reference.value(assignment, user))?;
        }
        Ok(description)
    }

    /// The longest time that a kill takes.
    pub(super) fn shutdown_time(&self) -> Duration {
        let requests =
            |http: &HttpLifecycle| 2 * REQUEST_TIMEOUT + http.graceful_shutdown_wait_secs + http.shutdown_wait_secs;
        self.job.lifecycle.http.as_ref().map(requests).unwrap_or_default() + self.job.task.finalization_wait
    }
}

impl Job {
    /// The members that may have references.
    fn templates(&mut self) -> impl Iterator<Item = &mut String> {
        let HealthChecker { http, shell } = &mut self.health_check_config.health_checker;
        let commands = self.task.processes.iter_mut().map(|process| &mut process.cmdline);
        let lifecycle = self.lifecycle.http.iter_mut();
        commands
            .chain(shell.as_mut().map(|shell| &mut shell.shell_command))
            .chain([&mut http.endpoint, &mut http.expected_response])
            .chain(lifecycle.flat_map(|http| [&mut http.graceful_shutdown_endpoint, &mut http.shutdown_endpoint]))
    }

    fn validate(&self) -> Result<(), String> {
        for (name, _) in self.others.iter().filter(|(_, value)| value.is_some()) {
            if !SCHEDULER_MEMBERS.split_whitespace().any(|known| known == name) {
                return Err(format!("unknown field `{name:.80}`"));
            }
        }
        if self.task.user.is_some() {
            return Err("task.user is not supported; remove it, and the processes run as the job's user".into());
        }
        if !(1..=MAX_PROCESSES).contains(&self.task.processes.len()) {
            return Err(format!("it has {} processes, but must have 1 to {MAX_PROCESSES}", self.task.processes.len()));
        }
        self.task.processes.iter().try_for_each(Process::validate)?;
        Plan::new(&self.task)?;

        let health = &self.health_check_config;
        if health.interval_secs.is_zero() || health.timeout_secs.is_zero() {
            return Err("interval_secs and timeout_secs of health_check_config must be greater than 0".into());
        }
        let lifecycle =
            self.lifecycle.http.iter().flat_map(|http| [&http.graceful_shutdown_endpoint, &http.shutdown_endpoint]);
        match lifecycle.chain([&health.health_checker.http.endpoint]).find(|path| !path.starts_with('/')) {
            Some(path) => Err(format!("the endpoint \"{path:.80}\" must start with /")),
            None => Ok(()),
        }
    }
}

impl Process {
    fn validate(&self) -> Result<(), String> {
        let name = &self.name;
        // It becomes the name of a directory.
        let is_forbidden = |character: char| character.is_control() || "/{}".contains(character);
        if !(1..=MAX_NAME_BYTES).contains(&name.len()) || name.starts_with('.') || name.contains(is_forbidden) {
            return Err(format!(
                "the process name \"{name:.80}\" must have 1 to {MAX_NAME_BYTES} bytes, no leading dot, and no slashes, braces \
                 or control characters"
            ));
        }
        if self.cmdline.contains('\0') {
            return Err(format!("the cmdline of process {name} contains a NUL byte"));
        }
        if let Some(rotation) = self.logger.as_ref().and_then(Logger::rotation)
            && (rotation.log_size == 0 || rotation.backups > MAX_LOG_BACKUPS)
        {
            return Err(format!(
                "logger.rotate of process {name} must have a log_size above 0, and at most {MAX_LOG_BACKUPS} backups"
            ));
        }
        match self.logger.as_ref().and_then(|logger| logger.mode.as_deref()) {
            None | Some("standard" | "rotate") => Ok(()),
            Some(mode) => Err(format!("logger.mode {mode:.80} of process {name} is unknown; use standard or rotate")),
        }
    }
}
