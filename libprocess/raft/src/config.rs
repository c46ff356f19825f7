//! The settings of a replica.

use std::{net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use libprocess::{
    Exit, Role,
    membership::Seed,
    time::{hours, millis, secs},
};
use openraft::{SnapshotPolicy, StepDownPolicy};

use crate::{MAX_COMMAND_BYTES, table::TableConfig};

/// Finds the node of a member that is listed by a name of the application's.
pub(crate) type Resolver = Arc<dyn Fn(&str) -> Option<SocketAddr> + Send + Sync>;

/// Where a replica runs.
#[derive(Clone, Copy)]
pub(crate) enum Thread {
    Own,
    Supervisor,
    Network,
}

/// The settings of a [`Replica`](crate::Replica).
#[derive(Clone)]
#[must_use]
pub struct Config {
    pub(crate) directory: Option<PathBuf>,
    pub(crate) peers: Vec<String>,
    pub(crate) discovers: bool,
    pub(crate) seed: Option<Arc<Vec<u8>>>,
    pub(crate) missing_state: Option<&'static str>,
    pub(crate) election_timeout: Duration,
    pub(crate) snapshot_every: u64,
    pub(crate) roles: Option<Vec<Role>>,
    pub(crate) thread: Thread,
    pub(crate) own_name: Option<String>,
    pub(crate) resolver: Option<Resolver>,
    pub(crate) checks_commands: bool,
    pub(crate) compares_states: bool,
    pub(crate) table: Option<TableConfig>,
}

impl Default for Config {
    fn default() -> Self {
        Config::new()
    }
}

impl Config {
    /// A group of one, kept in memory. Its state survives restarts of the actor, but not of the process.
    pub fn new() -> Self {
        Config {
            directory: None,
            peers: Vec::new(),
            discovers: false,
            seed: None,
            missing_state: None,
            election_timeout: secs(3),
            snapshot_every: 10_000,
            roles: None,
            thread: Thread::Own,
            own_name: None,
            resolver: None,
            checks_commands: true,
            compares_states: false,
            table: None,
        }
    }

    /// Keeps the log, vote and snapshot in this directory, which is created if it is missing.
    pub fn directory(mut self, directory: PathBuf) -> Self {
        self.directory = Some(directory);
        self
    }

    /// The first members as `host:port`. A new node that is not in its own list waits for [`add`](crate::Replica::add).
    /// Once a group has had more than one member, its stored membership overrides this list.
    pub fn peers(mut self, peers: Vec<String>) -> Self {
        self.peers = peers;
        self
    }

    /// Takes the first members from [`discovered`](crate::Replica::discovered) instead of a fixed list. A node that already
    /// holds a group, even a group of one, runs it without waiting.
    pub fn discover_peers(mut self) -> Self {
        (self.peers, self.discovers) = (Vec::new(), true);
        self
    }

    /// A [snapshot](crate::StateMachine::snapshot) to start a new group from. Ignored if the directory holds a group.
    pub fn seed(mut self, snapshot: Vec<u8>) -> Self {
        self.seed = Some(Arc::new(snapshot));
        self
    }

    /// Never starts an empty group. While no peer holds a group or a seed, the node waits and reports `advice`.
    #[doc(hidden)]
    pub fn require_state(mut self, advice: &'static str) -> Self {
        self.missing_state = Some(advice);
        self
    }

    /// Lists members by names of the form `host:port`, which `resolver` looks up in place of the name server.
    #[doc(hidden)]
    pub fn named(mut self, own: String, resolver: impl Fn(&str) -> Option<SocketAddr> + Send + Sync + 'static) -> Self {
        self.own_name = Some(own);
        self.resolver = Some(Arc::new(resolver));
        self
    }

    /// Runs on the thread that receives the node's datagrams. Each command must be quick to apply.
    #[doc(hidden)]
    pub fn on_network_thread(mut self) -> Self {
        self.thread = Thread::Network;
        self
    }

    /// Skips the check that each proposed command can be decoded, for a type of which that is known.
    #[doc(hidden)]
    pub fn trust_commands(mut self) -> Self {
        self.checks_commands = false;
        self
    }

    /// Makes the leader compare the members' states now and then. Equal states must have equal snapshots.
    #[doc(hidden)]
    pub fn compare_states(mut self) -> Self {
        self.compares_states = true;
        self
    }

    /// For a state machine that has a table. It needs a directory, and its seed is the summary of a `SeedTable`.
    #[doc(hidden)]
    pub fn table(mut self, config: TableConfig) -> Self {
        self.table = Some(config);
        self
    }

    /// How long a silent leader keeps its lease: 50 ms to 1 h, 3 s by default. A leader whose process has exited is replaced
    /// without this wait. Use the same value on all members.
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        self.election_timeout = timeout;
        self
    }

    /// Log entries between snapshots: 10,000 by default. Large entries shorten the interval, and a large state extends it.
    pub fn snapshot_every(mut self, entries: u64) -> Self {
        self.snapshot_every = entries.max(1);
        self
    }

    /// Accepts Raft messages only from nodes with these roles. Insecure nodes have no roles and accept every peer.
    pub fn roles(mut self, roles: &[Role]) -> Self {
        self.roles = Some(roles.to_vec());
        self
    }

    pub(crate) fn validate(&self) -> Result<(), Exit> {
        let timeout = self.election_timeout;
        if !(millis(50)..=hours(1)).contains(&timeout) {
            return Err(Exit::failed(format!("the election timeout of {timeout:?} is out of range; use 50 ms to 1 h")));
        }
        for (n, peer) in self.peers.iter().enumerate() {
            peer.parse::<Seed>()?;
            if self.peers[..n].contains(peer) {
                return Err(Exit::failed(format!("{peer} is listed twice; list each member once")));
            }
        }
        Ok(())
    }

    /// A table's command may hold a row of the usual limit, and the summary beside it.
    pub(crate) fn max_command_bytes(&self) -> usize {
        if self.table.is_some() { 2 * MAX_COMMAND_BYTES } else { MAX_COMMAND_BYTES }
    }

    pub(crate) fn heartbeat(&self) -> Duration {
        self.election_timeout / 8
    }

    /// openraft's timers are off: `group::driver` triggers heartbeats, elections and snapshots.
    pub(crate) fn for_openraft(&self) -> openraft::Config {
        let lease = self.election_timeout.as_millis() as u64;
        openraft::Config {
            enable_tick: false,
            enable_elect: false,
            // Without timers these are the lease, the timeout of a vote request, and the timeout of a heartbeat.
            election_timeout_max: lease,
            election_timeout_min: lease - 1,
            heartbeat_interval: lease / 2,
            quorum_loss_probe_interval: Some(2 * lease),
            enable_leader_restore: Some(false),
            removed_leader_step_down: StepDownPolicy::After(0),
            // Otherwise a follower that was restored from an old disk image makes the leader panic. `Peer` reports it.
            allow_log_reversion: Some(true),
            snapshot_policy: SnapshotPolicy::Never,
            max_in_snapshot_log_to_keep: u64::MAX,
            max_payload_entries: 4096,
            api_channel_size: Some(1024),
            backoff: Some(format!("2ms 4ms ...{}ms", lease / 8)),
            ..openraft::Config::default()
        }
    }
}
