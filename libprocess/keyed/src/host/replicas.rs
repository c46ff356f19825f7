//! Forms partitions, and starts and deletes this node's replicas as their leaders ask.

use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::{AbortHandle, abortable, join_all};
use libprocess::prelude::*;
use libprocess_raft::Replica;
use libprocess_raft::table::{Space, TableConfig};
use parking_lot::Mutex;

use super::{
    Host, Message,
    leadership::{Inheritance, Ownership},
    peers::{instance_of, member_name},
    placement, storage,
};
use crate::{
    budget::Limit,
    config::REPLICAS,
    keyed::KeyedType,
    protocol::Member,
    removed,
    state::{Command, State},
};

/// Each entry is a batch of writes. The budget makes large ones count for more. Tests write few.
const SNAPSHOT_EVERY: u64 = if cfg!(test) { 16 } else { 2048 };
/// A replica is deleted once its healthy partition has done without it for this long.
const DELETE_AFTER: Duration = secs(3);
/// After a crash, opening a replica mostly waits for the disk.
const MAX_OPENING: u32 = 4;

/// A partition that has a replica on this node.
pub(super) struct Partition {
    pub(super) replica: Replica<State>,
    pub(super) ownership: Ownership,
    pub(super) is_changing_members: bool,
    pub(super) next_balancing: Duration,
    pub(super) inheritance: Option<Inheritance>,
    pub(super) limit: Arc<Mutex<Limit>>,
    /// The path of its table's file, if that has failed a check.
    pub(super) damage: Arc<OnceLock<String>>,
    pub(super) space: Arc<Space>,
    /// The largest size of its rows since its file was rewritten, as far as this process can tell.
    pub(super) peak_bytes: u64,
    /// The earliest time at which to ask for a smaller file again.
    pub(super) next_rewrite: Duration,
    unwanted_since: Option<Duration>,
    watcher: Option<AbortHandle>,
}

/// A replica that cannot start, because one of its files is damaged. It may have lost its vote or acknowledged entries, so its
/// whole directory is deleted, and it returns as an empty replica does: under a new id, which votes only after it has caught up.
pub(super) struct Damaged {
    path: String,
    unwanted_since: Option<Duration>,
}

pub(super) async fn start_supervisors(keyed: &KeyedType, ctx: &mut Context<Host>) -> Result<Vec<Supervisor>, Exit> {
    let mut supervisors = Vec::new();
    for number in 0..keyed.config.partitions.min(MAX_OPENING) {
        supervisors.push(ctx.supervisor(format!("{}.replicas-{number}", keyed.name)).start().await?);
    }
    Ok(supervisors)
}

impl Host {
    fn supervisor(&self, partition: u32) -> &Supervisor {
        &self.supervisors[partition as usize % self.supervisors.len()]
    }

    /// The damaged file of the replica here.
    pub(super) fn damage(&self, number: u32) -> Option<&String> {
        match self.partitions.get(&number) {
            Some(partition) => partition.damage.get(),
            None => self.damaged.get(&number).map(|damaged| &damaged.path),
        }
    }

    /// Exists while a replica's directory is being deleted, which is not atomic.
    fn tombstone(&self, partition: u32) -> PathBuf {
        removed::tombstone(&self.keyed.replica_directory(partition))
    }

    pub(super) async fn open_stored_replicas(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut stored = Vec::new();
        for partition in 0..self.keyed.config.partitions {
            if ctx.disk().exists(&self.tombstone(partition)).await? {
                self.delete_replica(partition, ctx).await?;
            } else if ctx.disk().exists(&self.keyed.replica_directory(partition)).await? {
                stored.push(partition);
            }
        }
        self.start_replicas(&stored, ctx).await
    }

    async fn start_replicas(&mut self, numbers: &[u32], ctx: &mut Context<Self>) -> Result<(), Exit> {
        let mut starts = Vec::new();
        for number in numbers.iter().copied() {
            let (node, supervisor) = (ctx.node(), self.supervisor(number).clone());
            let name = format!("{}.raft-{number}", self.keyed.name);
            let table = TableConfig::new(Command::VERSION, self.keyed.budget.tables.clone());
            let config = self.replica_config(number, table.clone());
            starts.push(async move { (number, Replica::start(&node, &supervisor, &name, config).await, table) });
        }
        for (number, result, table) in join_all(starts).await {
            match (result, table.damage.get()) {
                (Ok(replica), _) => self.add_partition(number, replica, table, ctx),
                (Err(_), Some(path)) if self.keyed.site.lock().instances >= REPLICAS => {
                    tracing::error!("the replica of partition {number} does not start, because {path} is damaged");
                    self.damaged.insert(number, Damaged { path: path.clone(), unwanted_since: None });
                }
                (Err(error), _) => return Err(error),
            }
        }
        Ok(())
    }

    fn replica_config(&self, number: u32, table: TableConfig) -> libprocess_raft::Config {
        let addresses = self.peers.addresses.clone();
        let config = libprocess_raft::Config::new()
            .directory(self.keyed.replica_directory(number))
            .table(table)
            .discover_peers()
            .on_network_thread()
            .trust_commands()
            .compare_states()
            .named(member_name(self.instance), move |member| addresses.lock().get(&instance_of(member)?).copied())
            .election_timeout(self.keyed.config.election_timeout)
            .snapshot_every(SNAPSHOT_EVERY);
        match self.seeds.by_partition.get(&number) {
            Some(seed) => config.seed(seed.clone()),
            None if self.seeds.instances.is_some() => config.require_state("waiting for the instance that restores it"),
            None => config,
        }
    }

    fn add_partition(&mut self, number: u32, replica: Replica<State>, table: TableConfig, ctx: &mut Context<Self>) {
        let partition = Partition {
            replica,
            limit: Arc::new(Mutex::new(self.keyed.type_limit())),
            damage: table.damage,
            peak_bytes: storage::share_of_file(table.space.file_bytes()),
            space: table.space,
            next_rewrite: Duration::ZERO,
            ownership: Ownership::None,
            is_changing_members: false,
            next_balancing: Duration::ZERO,
            inheritance: None,
            unwanted_since: None,
            watcher: None,
        };
        self.partitions.insert(number, partition);
        self.count_stored();
        self.watch_leadership(number, ctx);
    }

    async fn delete_replica(&mut self, number: u32, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Some(partition) = self.partitions.remove(&number) {
            if let Some(watcher) = partition.watcher {
                watcher.abort();
            }
            self.supervisor(number).stop_child(partition.replica.pid().address().name).await?;
        }
        self.damaged.remove(&number);
        let disk = ctx.disk();
        disk.write_atomic(&self.tombstone(number), Vec::new()).await?;
        disk.remove(&self.keyed.replica_directory(number)).await?;
        Ok(disk.remove(&self.tombstone(number)).await?)
    }

    pub(super) fn watch_leadership(&mut self, number: u32, ctx: &mut Context<Self>) {
        let Some(partition) = self.partitions.get_mut(&number) else { return };
        let replica = partition.replica.clone();
        let seen = replica.status();
        let (changed, watcher) = abortable(async move { replica.leadership_changed(&seen).await });
        partition.watcher = Some(watcher);
        ctx.pipe(changed, move |_| Message::LeadershipChanged(number));
    }

    /// The first instances form a partition, but only while all instances say that it has never existed. One from a backup in
    /// several parts forms where it will stay, because the first instances have no space for all of them.
    fn founders(&self, partition: u32) -> Vec<String> {
        let instances = self.peers.own().instances;
        let agrees = |instance| self.peers.get(instance).is_some_and(|peer| peer.report.instances == instances);
        let exists = self.peers.live().any(|peer| peer.report.formed.contains(&partition));
        if exists || !(0..instances).all(agrees) || self.keyed.check_is_no_rename().is_err() {
            return Vec::new();
        }
        let founders = match self.seeds.instances {
            Some(restoring) => placement::first_members(partition, restoring, &self.peers),
            None => (0..instances.min(REPLICAS)).collect(),
        };
        if founders.contains(&self.instance) { founders.into_iter().map(member_name).collect() } else { Vec::new() }
    }

    /// Whether a majority of a full set of replicas is healthy and intact without the one here.
    fn has_majority_elsewhere(&self, number: u32) -> bool {
        let Some((_, led)) = self.peers.leader_of(number) else { return false };
        let others = self.peers.live().filter(|peer| peer.report.instance != self.instance);
        let intact = others.filter(|peer| led.is_healthy(peer.report.instance) && peer.report.readable.contains(&number));
        let voters = led.replicas.iter().filter(|member| member.voter).count();
        intact.count() > voters.max(REPLICAS as usize) / 2
    }

    pub(super) async fn maintain_replica(&mut self, number: u32, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let founders = self.founders(number);
        let led = self.peers.leader_of(number).map(|(_, led)| led);
        let is_wanted = !founders.is_empty() || led.is_some_and(|led| led.involves(self.instance));
        let has_moved = !is_wanted && led.is_some_and(|led| led.replicas.iter().all(Member::is_healthy));
        let is_replaceable = self.damage(number).is_some() && self.has_majority_elsewhere(number);
        let (unwanted_since, is_owned) = match (self.partitions.get_mut(&number), self.damaged.get_mut(&number)) {
            (Some(partition), _) => {
                partition.replica.discovered(founders);
                let is_owned = partition.is_owned();
                (&mut partition.unwanted_since, is_owned)
            }
            (None, Some(damaged)) => (&mut damaged.unwanted_since, false),
            (None, None) => {
                if is_wanted && !self.is_stopping && self.has_space_for(led.map_or(0, |led| led.bytes)) {
                    self.start_replicas(&[number], ctx).await?;
                }
                return Ok(());
            }
        };
        if is_owned || !(has_moved || is_replaceable) {
            *unwanted_since = None;
            return Ok(());
        }
        let now = ctx.clock().now();
        if now >= *unwanted_since.get_or_insert(now) + DELETE_AFTER {
            if has_moved {
                tracing::info!("deleting the replica of partition {number}, which has moved to other instances");
            } else {
                tracing::warn!("deleting the damaged replica of partition {number}, to copy it from the other instances");
            }
            self.delete_replica(number, ctx).await?;
        }
        Ok(())
    }
}
