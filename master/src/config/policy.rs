//! Flags for allocation and for the removal of agents.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::ArgAction;
use mesos_allocator::{Minimum, Options};
use mesos_protocol::agent::Domain;
use mesos_protocol::roles::Role;
use mesos_protocol::units::parse_duration;

#[derive(clap::Args, Clone, Debug, Default)]
#[command(rename_all = "snake_case")]
pub(crate) struct PolicyFlags {
    /// See [`Config::initialised`](super::Config::initialised).
    #[arg(skip)]
    pub(crate) is_initialised: bool,

    /// Initial role weights, such as prod=3,dev=1. Ignored once the registry has weights; see `mesos weights`.
    #[arg(long, env = "MESOS_WEIGHTS", value_name = "ROLE=WEIGHT", value_delimiter = ',', value_parser = weight)]
    pub(crate) weights: Vec<(Role, f64)>,

    /// The only roles, besides `*`, that frameworks, weights and quota may have, separated by commas [default: any role].
    #[arg(long, env = "MESOS_ROLES", value_name = "ROLES", value_delimiter = ',', value_parser = role)]
    roles: Vec<Role>,

    /// File with the host names of the agents to offer, one per line. It is reread every 5 seconds [default: all agents].
    #[arg(long, env = "MESOS_WHITELIST", value_name = "FILE")]
    whitelist: Option<String>,

    /// Conditions in spite of which agents are offered: disk_full, disk_failing, disk_stalled, clock_wrong or actor_stuck.
    #[arg(long, env = "MESOS_IGNORED_AGENT_CONDITIONS", value_name = "CONDITIONS", value_delimiter = ',')]
    pub(crate) ignored_agent_conditions: Vec<libprocess::conditions::Kind>,

    /// Kill tasks of roles above their quota guarantee when a role below its guarantee wants offers.
    #[arg(long, env = "MESOS_REVOCATION", value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) revocation: bool,

    /// The masters' region and zone: REGION/ZONE, or the JSON of a DomainInfo. Agents of other regions are offered only to
    /// frameworks with the capability REGION_AWARE.
    #[arg(long, env = "MESOS_DOMAIN", value_name = "DOMAIN", value_parser = mesos_v1::convert::parse_domain)]
    pub(crate) domain: Option<Domain>,

    /// Refuse agents without --domain.
    #[arg(long, env = "MESOS_REQUIRE_AGENT_DOMAIN", value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) require_agent_domain: bool,

    /// Lifetime of the certificates of tasks' actor nodes, which renew them after a third of it [default: 1days].
    #[arg(long, env = "MESOS_TASK_CERTIFICATE_LIFETIME", value_name = "DURATION", value_parser = lifetime)]
    pub(crate) task_certificate_lifetime: Option<Duration>,

    /// Smallest offer: alternatives separated by `|`, each a list separated by `;` [default: cpus:0.01|mem:32].
    #[arg(long, env = "MESOS_MIN_ALLOCATABLE_RESOURCES", value_name = "RESOURCES", value_parser = Minimum::parse)]
    min_allocatable_resources: Option<Minimum>,

    /// Offer agents with GPUs only to frameworks with the capability GPU_RESOURCES [default: true].
    #[arg(long, env = "MESOS_FILTER_GPU_RESOURCES", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    filter_gpu_resources: Option<bool>,

    /// With quota, the fraction of agents that must reregister after a failover before offers resume [default: 0.8].
    #[arg(long, env = "MESOS_ALLOCATOR_AGENT_RECOVERY_FACTOR", value_name = "FRACTION", value_parser = fraction)]
    allocator_agent_recovery_factor: Option<f64>,

    /// Maximum time for which offers wait for those agents [default: 10mins].
    #[arg(long, env = "MESOS_ALLOCATOR_RECOVERY_TIMEOUT", value_name = "DURATION", value_parser = parse_duration)]
    allocator_recovery_timeout: Option<Duration>,

    /// Maximum rate at which agents are marked unreachable, such as 1/10mins [default: unlimited].
    #[arg(long, alias = "slave_removal_rate_limit", env = "MESOS_AGENT_REMOVAL_RATE_LIMIT",
          value_name = "NUMBER/DURATION", value_parser = interval)]
    pub(crate) agent_removal_rate_limit: Option<Duration>,

    /// If a larger share of the agents fails to reregister after a failover, exit instead of removing them [default: 100%].
    #[arg(long, alias = "recovery_slave_removal_limit", env = "MESOS_RECOVERY_AGENT_REMOVAL_LIMIT",
          value_name = "PERCENT", value_parser = percentage)]
    pub(crate) recovery_agent_removal_limit: Option<f64>,
}

/// `--roles`. Without any, all roles are allowed.
#[derive(Clone, Debug, Default)]
pub(crate) struct AllowedRoles(Arc<BTreeSet<Role>>);

impl AllowedRoles {
    pub(crate) fn check<'a>(&self, roles: impl IntoIterator<Item = &'a Role>) -> Result<(), String> {
        if self.0.is_empty() {
            return Ok(());
        }
        match roles.into_iter().find(|role| role.as_str() != "*" && !self.0.contains(*role)) {
            Some(role) => Err(format!("the role {role} is not in the masters' --roles; add it there, or use another role")),
            None => Ok(()),
        }
    }

    pub(crate) fn listed(&self) -> impl Iterator<Item = &Role> {
        self.0.iter()
    }
}

impl PolicyFlags {
    pub(crate) fn allowed_roles(&self) -> AllowedRoles {
        AllowedRoles(Arc::new(self.roles.iter().cloned().collect()))
    }

    pub(super) fn check(&self) -> Result<(), String> {
        self.allowed_roles().check(self.weights.iter().map(|(role, _)| role)).map_err(|why| format!("--weights: {why}"))
    }

    pub(crate) fn whitelist(&self) -> Option<PathBuf> {
        let path = self.whitelist.as_deref().filter(|path| !matches!(*path, "" | "*"))?;
        Some(path.strip_prefix("file://").unwrap_or(path).into())
    }

    pub(crate) fn options(&self) -> Options {
        let defaults = Options::default();
        Options {
            minimum: self.min_allocatable_resources.clone().unwrap_or_default(),
            filter_gpu_resources: self.filter_gpu_resources.unwrap_or(defaults.filter_gpu_resources),
            recovery_factor: self.allocator_agent_recovery_factor.unwrap_or(defaults.recovery_factor),
            recovery_timeout: self.allocator_recovery_timeout.unwrap_or(defaults.recovery_timeout),
            // Nothing is offered until the file has been read.
            whitelist: self.whitelist().map(|_| Default::default()),
            region: self.domain.as_ref().map(|domain| domain.region.clone()),
            ..defaults
        }
    }
}

fn role(text: &str) -> Result<Role, String> {
    Role::new(text.trim()).map_err(|error| error.to_string())
}

fn weight(text: &str) -> Result<(Role, f64), String> {
    let expected = "expected a role and a positive number, such as prod=2.5";
    let (role, weight) = text.trim().rsplit_once('=').ok_or(expected)?;
    let weight = weight.parse().ok().filter(|weight: &f64| weight.is_normal() && *weight > 0.0).ok_or(expected)?;
    Ok((Role::new(role).map_err(|error| error.to_string())?, weight))
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let lifetime = parse_duration(text)?;
    match (5..=365 * 24 * 3600).contains(&lifetime.as_secs()) {
        true => Ok(lifetime),
        false => Err("expected a duration from 5secs to 365days".to_owned()),
    }
}

fn fraction(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|value| (0.0..=1.0).contains(value)).ok_or("expected a number from 0 to 1, such as 0.8")
}

fn percentage(text: &str) -> Result<f64, &'static str> {
    let value = text.strip_suffix('%').and_then(|number| number.parse().ok());
    value.filter(|value| (0.0..=100.0).contains(value)).ok_or("expected a percentage from 0% to 100%")
}

/// Converts a rate to the time between two events.
fn interval(text: &str) -> Result<Duration, String> {
    let expected = "expected a positive number and a duration, such as 1/10mins";
    let (count, period) = text.split_once('/').ok_or(expected)?;
    Ok(parse_duration(period)?.checked_div(count.parse().map_err(|_| expected)?).ok_or(expected)?)
}
