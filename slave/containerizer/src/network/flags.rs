//! The agent's flags for container networks.

use std::{io, path::PathBuf, time::Duration};

use super::dns::DefaultDns;
use crate::flags::{parse_interval, parse_size};

#[derive(clap::Args, Clone, Debug)]
pub(crate) struct NetworkFlags {
    /// Directory of CNI network configurations and configuration lists. It is read at each launch.
    #[arg(long = "network_cni_config_dir", env = "MESOS_NETWORK_CNI_CONFIG_DIR", value_name = "DIR")]
    pub(super) network_cni_config_dir: Option<PathBuf>,

    /// Directories of CNI plug-ins, separated by colons.
    #[arg(
        long = "network_cni_plugins_dir",
        env = "MESOS_NETWORK_CNI_PLUGINS_DIR",
        value_name = "DIRS",
        default_value = "/opt/cni/bin:/usr/lib/cni:/usr/libexec/cni"
    )]
    pub(super) network_cni_plugins_dir: String,

    /// How long a CNI plug-in may run before it is killed.
    #[arg(long = "network_cni_timeout", env = "MESOS_NETWORK_CNI_TIMEOUT",
          value_name = "DURATION", default_value = "30secs", value_parser = parse_interval)]
    pub(super) network_cni_timeout: Duration,

    /// Resolvers of containers in a network: {"mesos":[{"network_mode":"CNI","dns":{"nameservers":["10.0.0.2"]}}]}.
    #[arg(long = "default_container_dns", env = "MESOS_DEFAULT_CONTAINER_DNS",
          value_name = "JSON", value_parser = DefaultDns::parse)]
    default_container_dns: Option<DefaultDns>,

    /// Bytes per second that a container may send into each of its networks, such as 12500KB. The host's network has
    /// no limit.
    #[arg(long = "egress_rate_limit_per_container", env = "MESOS_EGRESS_RATE_LIMIT_PER_CONTAINER",
          value_name = "SIZE", value_parser = parse_size)]
    pub(crate) egress_rate_limit_per_container: Option<u64>,
}

impl NetworkFlags {
    pub(crate) fn dns(&self) -> &DefaultDns {
        static NONE: DefaultDns = DefaultDns::NONE;
        self.default_container_dns.as_ref().unwrap_or(&NONE)
    }

    /// Checks the configuration directory, and warns of its unusable files. Blocks.
    pub(crate) fn check(&self) -> io::Result<()> {
        for problem in super::config::read_all(self)?.problems {
            tracing::warn!("skipping a network configuration: {problem}");
        }
        Ok(())
    }
}
