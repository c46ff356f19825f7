//! Myriad's flags.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use clap::{Args, value_parser};
use libprocess::collections::Collect;
use mesos_framework::{
    fetch::{Service, check_url},
    prelude::*,
};
use mesos_protocol::units::parse_duration;

use crate::{
    model::{MAX_CONSTRAINTS, MAX_NODES, Rule},
    size::Size,
};

const BUILT_IN_PROFILES: [(&str, Size); 4] =
    [("zero", Size::ZERO), ("small", Size::new(2, 2048)), ("medium", Size::new(4, 4096)), ("large", Size::new(10, 12288))];
const LARGEST_PROFILE: Size = Size::new(10_000, 100_000_000);

/// Myriad's flags.
#[derive(Args, Clone, Debug)]
#[group(id = "myriad")]
pub struct Config {
    /// Web address of the ResourceManager. Without it, NodeManagers have fixed sizes, and stop without decommissioning.
    #[arg(long = "resource_manager", value_name = "URL", value_parser = check_url)]
    pub(crate) resource_manager: Option<String>,
    /// Interval between polls of the ResourceManager, from 100ms to 1mins.
    #[arg(long = "poll_interval", value_name = "DURATION", default_value = "1secs", value_parser = parse_duration)]
    pub(crate) poll_interval: Duration,
    /// Adds or replaces a profile. Repeatable. Built in: zero=0:0, small=2:2048, medium=4:4096 and large=10:12288.
    #[arg(long = "profile", value_name = "NAME=VCORES:MIB", value_parser = parse_profile)]
    profiles: Vec<(String, Size)>,
    /// Least number of automatic NodeManagers.
    #[arg(long = "min_nodes", value_name = "N", default_value_t = 0)]
    pub(crate) min_nodes: u32,
    /// Greatest number of automatic NodeManagers. 0 turns automatic scaling off.
    #[arg(long = "max_nodes", value_name = "N", default_value_t = 0, value_parser = value_parser!(u32).range(..=i64::from(MAX_NODES)))]
    pub(crate) max_nodes: u32,
    /// Profile of automatic NodeManagers.
    #[arg(long = "scaling_profile", value_name = "NAME", default_value = "zero")]
    pub(crate) scaling_profile: String,
    /// Constraint of automatic NodeManagers, as 'FIELD LIKE REGEX' or 'FIELD UNLIKE REGEX'. Repeatable.
    #[arg(long = "scaling_constraint", value_name = "CONSTRAINT")]
    pub(crate) scaling_constraints: Vec<Rule>,
    /// How long an automatic NodeManager stays without being needed.
    #[arg(long = "idle_timeout", value_name = "DURATION", default_value = "1mins", value_parser = parse_duration)]
    pub(crate) idle_timeout: Duration,
    /// How long a NodeManager of size zero keeps capacity that no container needs.
    #[arg(long = "release_delay", value_name = "DURATION", default_value = "3secs", value_parser = parse_duration)]
    pub(crate) release_delay: Duration,
    /// How long a decommissioning NodeManager waits for the applications that use it.
    #[arg(long = "decommission_timeout", value_name = "DURATION", default_value = "1hrs", value_parser = parse_duration)]
    pub(crate) decommission_timeout: Duration,
    /// CPUs that one of YARN's virtual cores takes in Mesos.
    #[arg(long = "vcore_cpus", value_name = "CPUS", default_value_t = 1.0, value_parser = parse_cpus)]
    pub(crate) vcore_cpus: f64,
    /// CPUs of a NodeManager itself, besides its profile.
    #[arg(long = "node_cpus", value_name = "CPUS", default_value_t = 0.2, value_parser = parse_cpus)]
    pub(crate) node_cpus: f64,
    /// Memory of a NodeManager itself, besides its profile. Half of it is the Java heap.
    #[arg(long = "node_mem", value_name = "MIB", default_value_t = 1024, value_parser = value_parser!(u32).range(64..))]
    pub(crate) node_mem: u32,
    /// Disk space of a NodeManager's sandbox, which holds the containers' files and logs.
    #[arg(long = "node_disk", value_name = "MIB", default_value_t = 0)]
    pub(crate) node_disk: u32,
    /// Shell command that starts a NodeManager. It must pass on $NODE_MANAGER_OPTIONS.
    #[arg(long = "node_command", value_name = "SCRIPT", default_value = "exec yarn nodemanager $NODE_MANAGER_OPTIONS")]
    pub(crate) node_command: String,
    /// Variable for that command. Without a value, it has the scheduler's. Repeatable.
    #[arg(long = "node_env", value_name = "NAME[=VALUE]", value_parser = parse_variable)]
    pub(crate) node_env: Vec<(String, String)>,
    /// File or archive to fetch, through the agent's cache, into a NodeManager's sandbox. Repeatable.
    #[arg(long = "node_uri", value_name = "URI")]
    pub(crate) node_uris: Vec<String>,
    /// Image of the NodeManagers, for the Mesos containerizer.
    #[arg(long = "node_image", value_name = "NAME")]
    pub(crate) node_image: Option<String>,
    /// Takes the requests to YARN in simulated tests.
    #[doc(hidden)]
    #[arg(skip)]
    pub service: Option<Arc<dyn Service>>,
}

impl Config {
    pub(crate) fn profiles(&self) -> BTreeMap<&str, Size> {
        let added = self.profiles.iter().map(|(name, size)| (name.as_str(), *size));
        BUILT_IN_PROFILES.into_iter().chain(added).collect_map()
    }

    pub(crate) fn profile(&self, name: &str) -> Result<Size, String> {
        let profiles = self.profiles();
        match profiles.get(name) {
            Some(size) => Ok(*size),
            None => {
                let names = Vec::from_iter(profiles.into_keys()).join(", ");
                Err(format!("there is no profile '{name:.60}'; use one of {names}"))
            }
        }
    }

    pub(crate) fn check(&self) -> Result<(), String> {
        self.profile(&self.scaling_profile).map_err(|why| format!("--scaling_profile: {why}"))?;
        if self.min_nodes > self.max_nodes {
            return Err(format!("--min_nodes is above --max_nodes; raise that to at least {}", self.min_nodes));
        }
        if self.max_nodes > 0 && self.resource_manager.is_none() {
            return Err("--max_nodes needs --resource_manager, because scaling follows its demand".to_owned());
        }
        if self.resource_manager.as_ref().is_some_and(|url| url.contains(['@', '?', '#'])) {
            return Err("--resource_manager: credentials and queries are not supported; write http://HOST:PORT".to_owned());
        }
        if self.scaling_constraints.len() > MAX_CONSTRAINTS {
            return Err(format!("--scaling_constraint: give at most {MAX_CONSTRAINTS}"));
        }
        if !(millis(100)..=mins(1)).contains(&self.poll_interval) {
            return Err("--poll_interval: expected a duration from 100ms to 1mins".to_owned());
        }
        Ok(())
    }
}

fn is_word(text: &str, punctuation: &str) -> bool {
    (1..=60).contains(&text.len()) && text.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

pub(crate) fn parse_profile(text: &str) -> Result<(String, Size), String> {
    let Some((name, size)) = text.split_once('=').filter(|(name, _)| is_word(name, "-_")) else {
        return Err("expected NAME=VCORES:MIB, with a name of up to 60 letters, digits, - and _".to_owned());
    };
    let size: Size = size.parse()?;
    if (size.vcores == 0) != (size.memory == 0) || !size.fits_in(LARGEST_PROFILE) {
        return Err(format!("expected 0:0, or a size from 1:1 to {LARGEST_PROFILE}"));
    }
    Ok((name.to_owned(), size))
}

fn parse_cpus(text: &str) -> Result<f64, &'static str> {
    text.parse().ok().filter(|cpus| (0.01..=1000.0).contains(cpus)).ok_or("expected a number from 0.01 to 1000")
}

fn parse_variable(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if is_word(name, "_") => Ok((name.to_owned(), value.to_owned())),
        None if is_word(text, "_") => {
            let value = std::env::var(text).map_err(|_| "the scheduler has no such variable; write NAME=VALUE")?;
            Ok((text.to_owned(), value))
        }
        _ => Err("expected a name of up to 60 letters, digits and _"),
    }
}
