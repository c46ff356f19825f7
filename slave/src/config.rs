//! The agent's full configuration: [`Flags`], recovery and garbage collection.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::{ArgAction, ValueEnum};
use mesos_containerizer::ContainerFlags;
use mesos_module::{ModuleFlags, ModuleSpec};
use mesos_protocol::{container::ContainerInfo, units::parse_duration};

use crate::{Flags, archive::ArchiveFlags};

/// Configuration of an agent. Parse it with clap, or convert it from [`Flags`].
#[derive(clap::Args, Clone, Debug)]
pub struct Config {
    /// The agent's master, directory and resources.
    #[command(flatten)]
    pub flags: Flags,
    #[command(flatten)]
    containers: ContainerFlags,
    #[command(flatten)]
    pub(crate) recovery: RecoveryFlags,
    #[command(flatten)]
    pub(crate) gc: GcFlags,
    #[command(flatten)]
    pub(crate) archive: ArchiveFlags,
    /// Extra resources to offer as revocable, such as cpus:4. Only frameworks with REVOCABLE_RESOURCES get them.
    #[arg(long = "oversubscribed_resources", env = "MESOS_OVERSUBSCRIBED_RESOURCES", value_name = "RESOURCES",
          value_parser = crate::resources::oversubscribed)]
    pub(crate) oversubscribed_resources: Option<mesos_protocol::resources::Resources>,
    #[command(flatten)]
    pub(crate) lending: crate::lending::LendingFlags,
    /// The agent's region and zone: REGION/ZONE, or the JSON of a DomainInfo.
    #[arg(long, env = "MESOS_DOMAIN", value_name = "DOMAIN", value_parser = mesos_v1::convert::parse_domain)]
    pub(crate) domain: Option<mesos_protocol::agent::Domain>,
    #[command(flatten)]
    pub(crate) api: ApiFlags,
    #[command(flatten)]
    pub(crate) usage: UsageFlags,
    #[command(flatten)]
    pub(crate) modules: ModuleFlags,
    /// The ContainerInfo of executors and command tasks that have none, inline or in a file. Its type must be MESOS.
    #[arg(long = "default_container_info", env = "MESOS_DEFAULT_CONTAINER_INFO", value_name = "JSON",
          value_parser = crate::default_container::parse)]
    pub(crate) default_container_info: Option<ContainerInfo>,
}

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct RecoveryFlags {
    /// What to do with the tasks of the previous agent in the work directory.
    #[arg(long, env = "MESOS_RECOVER", value_name = "MODE", default_value = "reconnect")]
    pub(crate) recover: Recover,

    /// Refuse to start if the stored state is damaged. Otherwise the affected tasks are killed and reported lost.
    #[arg(long, env = "MESOS_STRICT", value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) strict: bool,

    /// How long tasks of checkpointing frameworks keep running without an agent. With 0secs, no task is checkpointed.
    #[arg(long = "recovery_timeout", env = "MESOS_RECOVERY_TIMEOUT", value_name = "DURATION",
          default_value = "15mins", value_parser = parse_duration)]
    pub(crate) recovery_timeout: Duration,

    /// How long a restarted agent waits for an executor to reconnect before it destroys the container.
    #[arg(long = "executor_reregistration_timeout", env = "MESOS_EXECUTOR_REREGISTRATION_TIMEOUT", value_name = "DURATION",
          default_value = "1mins", value_parser = parse_duration)]
    pub(crate) executor_reregistration_timeout: Duration,

    /// Which changes of resources and attributes an agent may restart with and keep its id and tasks.
    #[arg(
        long = "reconfiguration_policy",
        env = "MESOS_RECONFIGURATION_POLICY",
        value_name = "POLICY",
        default_value = "equal"
    )]
    pub(crate) reconfiguration_policy: Policy,

    /// Directory for the pids and exit statuses of containers. It must survive agent restarts [default: WORK_DIR/meta].
    #[arg(long = "runtime_dir", env = "MESOS_RUNTIME_DIR", value_name = "DIR")]
    runtime_dir: Option<PathBuf>,

    /// Leave tasks of checkpointing frameworks running on SIGTERM, SIGINT and SIGHUP. SIGUSR1 always ends them.
    #[arg(long = "keep_tasks", env = "MESOS_KEEP_TASKS", value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) keep_tasks: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Recover {
    /// Take them over.
    Reconnect,
    /// Kill them, forget the agent id, and exit.
    Cleanup,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Policy {
    /// No changes.
    Equal,
    /// Resources and attributes may be added.
    Additive,
}

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct GcFlags {
    /// Maximum time to keep the sandbox of a finished task. It shrinks as the disk fills; see --gc_disk_headroom.
    #[arg(long = "gc_delay", env = "MESOS_GC_DELAY", value_name = "DURATION", default_value = "1weeks", value_parser = parse_duration)]
    pub(crate) gc_delay: Duration,

    /// Fraction of the disk to keep free. Sandboxes are kept for gc_delay * (1 - gc_disk_headroom - disk usage).
    #[arg(long = "gc_disk_headroom", env = "MESOS_GC_DISK_HEADROOM", value_name = "FRACTION", default_value = "0.1",
          value_parser = parse_fraction)]
    pub(crate) gc_disk_headroom: f64,

    /// Interval between checks of disk usage and sandbox ages.
    #[arg(long = "disk_watch_interval", env = "MESOS_DISK_WATCH_INTERVAL", value_name = "DURATION", default_value = "1mins",
          value_parser = parse_interval)]
    pub(crate) disk_watch_interval: Duration,
}

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct ApiFlags {
    /// Interval between heartbeats on an idle stream of container output.
    #[arg(long = "http_heartbeat_interval", env = "MESOS_HTTP_HEARTBEAT_INTERVAL", value_name = "DURATION",
          default_value = "30secs", value_parser = parse_interval)]
    pub(crate) http_heartbeat_interval: Duration,

    /// Number of completed executors that the endpoints show for each framework.
    #[arg(
        long = "max_completed_executors_per_framework",
        env = "MESOS_MAX_COMPLETED_EXECUTORS_PER_FRAMEWORK",
        value_name = "NUMBER",
        default_value_t = 150
    )]
    pub(crate) max_completed_executors_per_framework: usize,
}

fn parse_fraction(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|value| (0.0..=1.0).contains(value)).ok_or("expected a number from 0 to 1, such as 0.1")
}

#[derive(clap::Args, Clone, Copy, Debug)]
pub(crate) struct UsageFlags {
    /// Interval between reports for `mesos usage`. Containers are sampled six times as often. 0secs turns accounting off.
    #[arg(long = "usage_report_interval", env = "MESOS_USAGE_REPORT_INTERVAL", value_name = "DURATION",
          default_value = "1mins", value_parser = parse_report_interval)]
    pub(crate) usage_report_interval: Duration,
}

fn parse_report_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text)?;
    match interval.is_zero() || (1..=3600).contains(&interval.as_secs()) {
        true => Ok(interval),
        false => Err("expected 1secs to 1hrs, or 0secs to turn accounting off".into()),
    }
}

pub(crate) fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text).map_err(|error| error.to_string())?;
    if interval.is_zero() { Err("expected a positive duration, such as 1mins".into()) } else { Ok(interval) }
}

impl Config {
    /// The flags for the agent's [`ProcessLauncher`](mesos_containerizer::ProcessLauncher).
    pub fn containers(&self) -> &ContainerFlags {
        &self.containers
    }

    /// Checks `--log_archive` and its flags, without contacting a server.
    pub fn check_log_archive(&self) -> Result<(), String> {
        self.archive.target().map(drop)
    }

    /// The modules that `--hooks` and `--isolation` select.
    pub(crate) fn hooks_and_isolators(&self) -> Result<(Vec<ModuleSpec>, Vec<ModuleSpec>), String> {
        Ok((self.modules.hooks()?, self.modules.isolators(&self.containers.isolator_modules())?))
    }

    /// Checks `--default_container_info` against the isolators.
    pub fn check_default_container(&self) -> Result<(), String> {
        let Some(info) = &self.default_container_info else { return Ok(()) };
        self.containers.admit(info).map_err(|why| format!("--default_container_info: {why}"))
    }

    /// Checks the flags of the modules.
    pub fn check_modules(&self) -> Result<(), String> {
        self.hooks_and_isolators().map(drop)
    }

    /// Runs this simulated program in place of the files in `--modules`.
    pub fn simulate_modules(&mut self, program: Option<mesos_module::testing::Program>) {
        self.modules.simulated = program;
    }

    /// `--runtime_dir`, for [`ProcessLauncher::recoverable`](mesos_containerizer::ProcessLauncher::recoverable).
    pub fn runtime_dir(&self) -> Option<&Path> {
        self.recovery.runtime_dir.as_deref()
    }
}

/// All other settings have their defaults, whatever the environment says.
impl From<Flags> for Config {
    fn from(flags: Flags) -> Config {
        Config {
            flags,
            containers: defaults(),
            recovery: defaults(),
            gc: defaults(),
            archive: defaults(),
            api: defaults(),
            usage: defaults(),
            oversubscribed_resources: None,
            lending: defaults(),
            domain: None,
            modules: ModuleFlags::default(),
            default_container_info: None,
        }
    }
}

fn defaults<F: clap::Args>() -> F {
    let command = F::augment_args(clap::Command::new("defaults")).mut_args(|arg| arg.env(None));
    F::from_arg_matches(&command.get_matches_from(["defaults"])).expect("every flag has a default")
}
