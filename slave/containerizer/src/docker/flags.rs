//! The agent's flags for the Docker containerizer.

use std::{path::PathBuf, time::Duration};

use clap::ArgAction;
use mesos_protocol::units::parse_duration;

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct DockerFlags {
    /// Containerizers, separated by commas: mesos, docker.
    #[arg(long = "containerizers", env = "MESOS_CONTAINERIZERS", value_name = "LIST", default_value = "mesos",
          value_parser = parse_containerizers)]
    pub(crate) containerizers: Containerizers,

    /// The Docker client, version 20.10 or later.
    #[arg(long = "docker", env = "MESOS_DOCKER", value_name = "PATH", default_value = "docker")]
    pub(super) docker: String,

    /// The socket of the Docker engine.
    #[arg(long = "docker_socket", env = "MESOS_DOCKER_SOCKET", value_name = "PATH", default_value = "/var/run/docker.sock")]
    pub(super) docker_socket: PathBuf,

    /// Minimum time between the stop signal and SIGKILL for Docker containers without a kill policy.
    #[arg(long = "docker_stop_timeout", env = "MESOS_DOCKER_STOP_TIMEOUT", value_name = "DURATION", default_value = "0secs",
          value_parser = parse_duration)]
    pub(super) docker_stop_timeout: Duration,

    /// Remove the Docker containers that have this agent's label, but of which it has no record.
    #[arg(long = "docker_kill_orphans", env = "MESOS_DOCKER_KILL_ORPHANS", value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(super) docker_kill_orphans: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Containerizers {
    pub(crate) mesos: bool,
    pub(crate) docker: bool,
}

fn parse_containerizers(text: &str) -> Result<Containerizers, String> {
    let names: Vec<_> = text.split([',', '\n']).map(str::trim).filter(|name| !name.is_empty()).collect();
    match names.iter().find(|name| !["mesos", "docker"].contains(name)) {
        Some(name) => Err(format!("the containerizer {name:?} is not implemented; use mesos, docker or both")),
        None => {
            Ok(Containerizers { mesos: names.is_empty() || names.contains(&"mesos"), docker: names.contains(&"docker") })
        }
    }
}
