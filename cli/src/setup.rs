//! `mesos cluster init` and `mesos cluster join`, and what the daemons do for a host that they have configured.
//!
//! ```text
//!   init ──prints──▶ host token ──▶ join ──QUIC──▶ issuer, on a master: the cluster key, or an HTTPS certificate
//!     └─────────────────────────────┴──▶ configuration files ──▶ daemon ──▶ upkeep: the list of masters, the certificate
//! ```

mod authority;
mod balancer;
mod commands;
mod frameworks;
mod host;
pub(crate) mod init;
pub(crate) mod issuer;
pub(crate) mod join;
mod scope;
mod start;
mod token;

use std::{collections::BTreeMap, fmt, path::Path};

use libprocess::Role;

pub(crate) use commands::{JoinCommandsArgs, print_join_commands};

use crate::frameworks::{BUILT_IN, BuiltIn};

/// The flags that this host's master would start with, without the defaults.
pub(crate) fn master_settings(config_root: &Path) -> Result<BTreeMap<String, String>, String> {
    host::configured(config_root, Daemon::Master)
}

/// Checks that the daemon of a systemd unit accepts its settings. Returns false if the unit runs another program.
pub(crate) fn check_unit(config_root: &Path, unit: &str) -> Result<bool, String> {
    let unit = unit.strip_suffix(".service").unwrap_or(unit);
    match Daemon::all().find(|daemon| daemon.service() == unit) {
        Some(daemon) => host::configured(config_root, daemon).map(|_| true),
        None if unit.starts_with("mesos-framework@") => Ok(false),
        None => {
            let units = Vec::from_iter(Daemon::all().map(Daemon::service));
            Err(format!("there is no unit {unit:?}; name one of {}", units.join(", ")))
        }
    }
}

/// What a host can be set up for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Daemon {
    Master,
    Agent,
    Framework(&'static BuiltIn),
    Balancer,
}

impl Daemon {
    fn all() -> impl Iterator<Item = Daemon> {
        [Daemon::Master, Daemon::Agent].into_iter().chain(BUILT_IN.iter().map(Daemon::Framework)).chain([Daemon::Balancer])
    }

    /// Its name in tokens and files. For a framework or load balancer, this is also its user's name.
    fn name(self) -> &'static str {
        match self {
            Daemon::Master => "master",
            Daemon::Agent => "agent",
            Daemon::Balancer => "lb",
            Daemon::Framework(framework) => framework.name,
        }
    }

    /// The words after `mesos` that run it.
    fn subcommand(self) -> Vec<&'static str> {
        match self {
            Daemon::Master | Daemon::Agent | Daemon::Balancer => vec![self.name()],
            Daemon::Framework(framework) => framework.subcommand(),
        }
    }

    /// Its systemd unit.
    fn service(self) -> String {
        match self {
            Daemon::Master => "mesos-master".to_owned(),
            Daemon::Agent => "mesos-slave".to_owned(),
            Daemon::Balancer => "mesos-lb".to_owned(),
            Daemon::Framework(framework) if framework.is_legacy => framework.name.to_owned(),
            Daemon::Framework(framework) => format!("mesos-framework@{}", framework.name),
        }
    }

    /// The directory of its settings, relative to `/etc`.
    fn settings_directory(self) -> String {
        match self {
            Daemon::Master | Daemon::Agent => self.service(),
            Daemon::Balancer => mesos_daemon::spelling::BALANCER_DIRECTORY.to_owned(),
            Daemon::Framework(framework) => mesos_daemon::spelling::framework_directory(framework.name),
        }
    }

    /// The role in its join token. No token can have the role of a master.
    fn token_role(self) -> Role {
        match self {
            Daemon::Master | Daemon::Balancer => Role::Operator,
            Daemon::Agent => Role::Agent,
            Daemon::Framework(_) => Role::Framework,
        }
    }

    fn default_port(self) -> u16 {
        match self {
            Daemon::Master => mesos_driver::MASTER_PORT,
            Daemon::Agent => crate::daemons::AGENT_PORT,
            Daemon::Balancer => balancer::NODE_PORT,
            Daemon::Framework(framework) => framework.port,
        }
    }
}

impl fmt::Display for Daemon {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The time since the Unix epoch.
#[allow(clippy::disallowed_methods, reason = "the commands run without a node")]
fn now() -> std::time::Duration {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default()
}
