//! The master's full configuration: [`Flags`] and the settings of its group.

mod backups;
mod policy;
mod uploads;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use libprocess::Role;
use libprocess::time::{millis, mins, secs};
use mesos_detector::zookeeper::Url;
use mesos_protocol::messages::MASTER_PORT;
use mesos_protocol::units::parse_duration;

use crate::{Flags, zookeeper};
use backups::BackupFlags;
pub(crate) use policy::{AllowedRoles, PolicyFlags};

const MISSING_STATE: &str = "this master has no state, and no master that answers has any; start a master that has its work \
    directory, or stop this one and run `mesos registry restore FILE`, or `mesos cluster init --new-cluster` to give the state up";

/// Configuration of a master. Its address and keys belong to its node.
#[derive(clap::Args, Clone, Debug)]
#[command(rename_all = "snake_case")]
pub struct Config {
    /// The settings that do not concern the group.
    #[command(flatten)]
    pub flags: Flags,

    #[command(flatten)]
    pub(crate) policy: PolicyFlags,

    #[command(flatten)]
    backups: BackupFlags,

    #[command(flatten)]
    pub(crate) uploads: uploads::UploadFlags,

    #[command(flatten)]
    pub(crate) gateway: crate::gateway::GatewayFlags,

    #[command(flatten)]
    pub(crate) modules: mesos_module::ModuleFlags,

    /// All masters of the group, including this one, separated by commas. The list forms the group; afterwards, change it
    /// with `mesos masters add` and `mesos masters remove`.
    #[arg(long, env = "MESOS_MASTERS", value_name = "HOST:PORT,...")]
    masters: Option<String>,

    /// ZooKeeper URL, `zk://[USER:PASSWORD@]HOST:PORT,.../PATH`, where masters find each other and publish their leader.
    /// A list of masters in its place acts as --masters.
    #[arg(long, env = "MESOS_ZK", value_name = "URL")]
    zk: Option<String>,

    /// How long ZooKeeper keeps the entries of a silent master [default: 10secs].
    #[arg(long, env = "MESOS_ZK_SESSION_TIMEOUT", value_name = "DURATION", value_parser = parse_duration)]
    zk_session_timeout: Option<Duration>,

    /// Number of masters that make a majority. With --zk, so many form the group, and it grows to 2 × quorum − 1. With
    /// --masters it is optional, and only checked against the list. A master from `mesos cluster init` or `join` ignores it.
    #[arg(long, env = "MESOS_QUORUM", value_name = "NUMBER")]
    quorum: Option<usize>,

    /// How long a leader may be silent before the other masters replace it. A leader whose process exits is replaced at once.
    #[arg(long, env = "MESOS_ELECTION_TIMEOUT", value_name = "DURATION", value_parser = parse_duration)]
    election_timeout: Option<Duration>,

    /// Maximum number of operator event streams. One more closes the oldest [default: 1000].
    #[arg(long, env = "MESOS_MAX_OPERATOR_EVENT_STREAM_SUBSCRIBERS", value_name = "NUMBER")]
    max_operator_event_stream_subscribers: Option<usize>,
}

impl From<Flags> for Config {
    fn from(flags: Flags) -> Config {
        Config {
            flags,
            policy: PolicyFlags::default(),
            backups: BackupFlags::default(),
            uploads: uploads::UploadFlags::default(),
            gateway: Default::default(),
            modules: Default::default(),
            masters: None,
            zk: None,
            zk_session_timeout: None,
            quorum: None,
            election_timeout: None,
            max_operator_event_stream_subscribers: None,
        }
    }
}

impl Config {
    /// Sets `--masters`: `host:port` of every master, separated by commas.
    #[must_use]
    pub fn masters(self, list: impl Into<String>) -> Config {
        Config { masters: Some(list.into()), ..self }
    }

    /// Declares that `mesos cluster init` has created the cluster. The master then never starts an empty one, and
    /// enforces the access policy even if it finds no users.
    #[must_use]
    pub fn initialised(mut self, is_initialised: bool) -> Config {
        self.policy.is_initialised = is_initialised;
        self
    }

    /// Stores uploads below this directory if the master has no work directory.
    #[must_use]
    pub fn temporary_uploads(mut self, directory: std::path::PathBuf) -> Config {
        self.uploads.fallback_directory = Some(directory);
        self
    }

    /// Runs this simulated program in place of the files in `--modules`.
    pub fn simulate_modules(&mut self, program: Option<mesos_module::testing::Program>) {
        self.modules.simulated = program;
    }

    /// Checks that the settings agree with each other.
    ///
    /// # Errors
    /// A message that names the flag to change.
    pub fn check(&self) -> Result<(), String> {
        self.flags.check()?;
        self.backups()?;
        self.modules.hooks()?;
        self.policy.check()?;
        let peers = self.peers()?;
        let mut seen = BTreeSet::new();
        if let Some(repeated) = peers.iter().find(|peer| !seen.insert(*peer)) {
            return Err(format!("--masters lists {repeated} twice; list each master once"));
        }
        let discovers = self.zookeeper()?.and_then(|settings| settings.quorum);
        if (peers.len() > 1 || discovers > Some(1)) && self.flags.work_dir.is_none() {
            return Err("a group of masters stores its votes on disk; set --work_dir".to_owned());
        }
        let (size, majority) = (peers.len().max(1), peers.len() / 2 + 1);
        // In a cluster from `mesos cluster init`, the master rewrites its list whenever the group changes. No fixed quorum
        // could match that, least of all the one that a package installs.
        let has_fixed_list = discovers.is_none() && !self.policy.is_initialised;
        if let Some(quorum) = self.quorum.filter(|quorum| *quorum != majority && has_fixed_list) {
            return Err(format!(
                "--quorum={quorum} does not match a group of {size}, whose majority is {majority}; list every master in \
                 --masters, or set --quorum={majority}"
            ));
        }
        if self.election_timeout.is_some_and(|timeout| !(millis(100)..=mins(5)).contains(&timeout)) {
            return Err("--election_timeout must be between 100ms and 5mins".to_owned());
        }
        Ok(())
    }

    /// `None` if this master writes no periodic backups.
    pub(crate) fn backups(&self) -> Result<Option<crate::backups::Settings>, String> {
        self.backups.settings(self.flags.work_dir.as_deref())
    }

    /// `None` unless `--zk` is a ZooKeeper URL.
    pub(crate) fn zookeeper(&self) -> Result<Option<zookeeper::Settings>, String> {
        let Some(url) = self.zk.as_deref().filter(|text| text.contains("://")) else { return Ok(None) };
        let url: Url = url.parse().map_err(|error| format!("--zk: {error}"))?;
        let quorum = match (&self.masters, self.quorum) {
            (Some(_), _) => None,
            (None, Some(quorum @ 1..=8)) => Some(quorum),
            (None, _) => {
                return Err("--zk needs a --quorum from 1 to 8: 1 for one master, 2 for three, 3 for five".to_owned());
            }
        };
        let session_timeout = self.zk_session_timeout.unwrap_or(secs(10));
        if !(secs(1)..=mins(60)).contains(&session_timeout) {
            return Err("--zk_session_timeout must be between 1secs and 1hrs".to_owned());
        }
        let (hostname, domain) = (self.flags.hostname.clone(), self.policy.domain.clone());
        Ok(Some(zookeeper::Settings { url, session_timeout, quorum, hostname, domain }))
    }

    pub(crate) fn peers(&self) -> Result<Vec<String>, String> {
        match (&self.masters, &self.zk) {
            (Some(list), _) => Config::parse_list("--masters", list),
            // `/etc/mesos/zk` also tells the agents where the masters are. One entry names this master, under any address.
            (None, Some(list)) if !list.contains("://") => {
                Config::parse_list("--zk", list).map(|peers| if peers.len() > 1 { peers } else { Vec::new() })
            }
            _ => Ok(Vec::new()),
        }
    }

    fn parse_list(flag: &str, list: &str) -> Result<Vec<String>, String> {
        let entries = list.split(|c: char| c == ',' || c.is_whitespace()).filter(|entry| !entry.is_empty());
        let peers: Vec<String> = entries.map(host_port).collect::<Result<_, _>>().map_err(|why| format!("{flag}: {why}"))?;
        // An unset shell variable must not turn the members of a group into separate clusters.
        match peers.is_empty() {
            true => Err(format!("{flag} is empty; list every master, or omit the flag for a single master")),
            false => Ok(peers),
        }
    }

    pub(crate) fn max_subscribers(&self) -> usize {
        self.max_operator_event_stream_subscribers.unwrap_or(1000)
    }

    pub(crate) fn has_peers(&self) -> bool {
        self.discovers_peers() || self.peers().is_ok_and(|peers| !peers.is_empty())
    }

    fn discovers_peers(&self) -> bool {
        matches!(self.zookeeper(), Ok(Some(zookeeper::Settings { quorum: Some(_), .. })))
    }

    pub(crate) fn raft(&self) -> libprocess_raft::Config {
        let raft = libprocess_raft::Config::new().roles(&[Role::Master]).peers(self.peers().unwrap_or_default());
        let raft = if self.discovers_peers() { raft.discover_peers() } else { raft };
        let raft = if self.policy.is_initialised { raft.require_state(MISSING_STATE) } else { raft };
        match self.election_timeout {
            Some(timeout) => raft.election_timeout(timeout),
            None => raft,
        }
    }
}

/// Normalises a master's address to `host:port`.
pub(crate) fn host_port(text: &str) -> Result<String, String> {
    let address = text.strip_prefix("master@").unwrap_or(text);
    let ip = address.trim_matches(['[', ']']).parse::<IpAddr>().map(|ip| SocketAddr::new(ip, MASTER_PORT));
    let invalid = || format!("{text:?} is not the address of a master; write host:port, such as 10.0.0.1:5050");
    if let Ok(socket) = ip.or_else(|_| address.parse::<SocketAddr>()) {
        return (socket.port() != 0 && !socket.ip().is_unspecified()).then(|| socket.to_string()).ok_or_else(invalid);
    }
    let (host, port) = address.split_once(':').map_or((address, Ok(MASTER_PORT)), |(host, port)| (host, port.parse()));
    let is_name = (1..=253).contains(&host.len()) && host.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    match port {
        Ok(port @ 1..) if is_name => Ok(format!("{}:{port}", host.to_ascii_lowercase())),
        _ => Err(invalid()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalises_addresses() {
        let config = Config::from(Flags::default()).masters("A, b:7\r\nmaster@10.0.0.1:5051,::1,");
        assert_eq!(config.peers().unwrap(), ["a:5050", "b:7", "10.0.0.1:5051", "[::1]:5050"]);
    }

    #[test]
    fn initialised_master_ignores_the_packaged_quorum() {
        let config = mesos_protocol::flags::read::<Config>("--work_dir=/m --masters=a,b,c --quorum=1").unwrap();
        assert_eq!(config.initialised(true).check(), Ok(()));
    }

    #[test]
    fn rejects_inconsistent_groups() {
        let check = |line: &str| mesos_protocol::flags::read::<Config>(line).unwrap().check();
        assert_eq!(check("--work_dir=/m --masters=a,b,c --quorum=2"), Ok(()));
        assert_eq!(check("--work_dir=/m --quorum=1"), Ok(()));
        for (line, expected) in [
            ("--work_dir=/m --masters=a,b,c --quorum=1", "--quorum=2"),
            ("--work_dir=/m --quorum=2", "--masters"),
            ("--work_dir=/m --masters=a,a:5050", "twice"),
            ("--work_dir=/m --masters=", "empty"),
            ("--work_dir=/m --masters=http://a", "host:port"),
            ("--work_dir=/m --masters=0.0.0.0:5050", "host:port"),
            ("--work_dir=/m --election_timeout=1ms", "100ms"),
            ("--registry=in_memory --masters=a,b,c", "--work_dir"),
            ("--registry=in_memory --registry_backup_count=3", "--registry_backup_dir"),
            ("--work_dir=/m --registry_backup_interval=10ms", "at least 1secs"),
            ("--work_dir=/m --registry_backup_interval=0secs --registry_backup_dir=/b", "no effect"),
            ("--work_dir=/m --registry_backup_count=0", "at least 1"),
        ] {
            assert!(check(line).unwrap_err().contains(expected), "{line}");
        }
    }
}
