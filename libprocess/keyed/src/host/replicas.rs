//! Forms partitions, and starts and deletes this node's replicas as their leaders ask.

use std::{path::PathBuf, time::Duration};

use futures_util::future::{AbortHandle, abortable};
use libprocess::prelude::*;
use libprocess_raft::Replica;
use libprocess_raft::internal::ConfigInternal;

use super::{
    Host, Message,
    leadership::Ownership,
    peers::{instance_of, member_name},
};
use crate::{config::REPLICAS, protocol::Member, state::State};

/// Each entry is a batch of writes, and this many stay in memory after a snapshot.
const SNAPSHOT_EVERY: u64 = 2048;
/// A replica is deleted once its healthy partition has done without it for this long.
const DELETE_AFTER: Duration = secs(3);

/// A partition that has a replica on this node.
pub(super) struct Partition {
    pub(super) replica: Replica<State>,
    pub(super) ownership: Ownership,
    pub(super) is_changing_members: bool,
    pub(super) next_balancing: Duration,
    unwanted_since: Option<Duration>,
    watcher: Option<AbortHandle>,
}

impl Host {
    fn replica_directory(&self, partition: u32) -> PathBuf {
        self.keyed.directory().join(partition.to_string())
    }

    /// Exists while a replica's directory is being deleted, which is not atomic.
    fn tombstone(&self, partition: u32) -> PathBuf {
        self.keyed.directory().join(format!("{partition}.deleted"))
    }

    pub(super) async fn open_stored_replicas(&mut self, ctx: &mut Context<Self>) -> Result<(), Exit> {
        for partition in 0..self.keyed.config.partitions {
            if ctx.disk().exists(&self.tombstone(partition)).await? {
                self.delete_replica(partition, ctx).await?;
            } else if ctx.disk().exists(&self.replica_directory(partition)).await? {
                self.start_replica(partition, ctx).await?;
            }
        }
        Ok(())
    }

    async fn start_replica(&mut self, number: u32, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let addresses = self.peers.addresses.clone();
        let mut config = libprocess_raft::Config::new()
            .directory(self.replica_directory(number))
            .discover_peers()
            .share_thread()
            .trust_commands()
            .compare_states()
            .named(member_name(self.instance), move |member| addresses.lock().get(&instance_of(member)?).copied())
            .election_timeout(self.keyed.config.election_timeout)
            .snapshot_every(SNAPSHOT_EVERY);
        if let Some(seed) = self.seeds.get(number as usize) {
            config = config.seed(seed.clone());
        }
        let name = format!("{}.raft-{number}", self.keyed.name);
        let partition = Partition {
            replica: Replica::start(&ctx.node(), &self.supervisor, &name, config).await?,
            ownership: Ownership::None,
            is_changing_members: false,
            next_balancing: Duration::ZERO,
            unwanted_since: None,
            watcher: None,
        };
        self.partitions.insert(number, partition);
        self.watch_leadership(number, ctx);
        Ok(())
    }

    async fn delete_replica(&mut self, number: u32, ctx: &mut Context<Self>) -> Result<(), Exit> {
        if let Some(partition) = self.partitions.remove(&number) {
            if let Some(watcher) = partition.watcher {
                watcher.abort();
            }
            self.supervisor.stop_child(partition.replica.pid().address().name).await?;
        }
        let disk = ctx.disk();
        disk.write_atomic(&self.tombstone(number), Vec::new()).await?;
        disk.remove(&self.replica_directory(number)).await?;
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

    /// The first instances form a partition, but only while all instances say that it has never existed.
    fn founders(&self, partition: u32) -> Vec<String> {
        let instances = self.peers.own().instances;
        let agrees = |instance| self.peers.get(instance).is_some_and(|peer| peer.report.instances == instances);
        let exists = self.peers.live().any(|peer| peer.report.formed.contains(&partition));
        let founders = 0..instances.min(REPLICAS);
        if exists || !founders.contains(&self.instance) || !(0..instances).all(agrees) {
            return Vec::new();
        }
        founders.map(member_name).collect()
    }

    pub(super) async fn maintain_replica(&mut self, number: u32, ctx: &mut Context<Self>) -> Result<(), Exit> {
        let founders = self.founders(number);
        let led = self.peers.leader_of(number).map(|(_, led)| led);
        let is_wanted = !founders.is_empty() || led.is_some_and(|led| led.involves(self.instance));
        let Some(partition) = self.partitions.get_mut(&number) else {
            if is_wanted && !self.is_stopping {
                self.start_replica(number, ctx).await?;
            }
            return Ok(());
        };
        partition.replica.discovered(founders);
        let is_healthy = led.is_some_and(|led| led.replicas.iter().all(Member::is_healthy));
        if is_wanted || !is_healthy || partition.is_owned() {
            partition.unwanted_since = None;
            return Ok(());
        }
        let now = ctx.clock().now();
        if now >= *partition.unwanted_since.get_or_insert(now) + DELETE_AFTER {
            tracing::info!("deleting the replica of partition {number}, which has moved to other instances");
            self.delete_replica(number, ctx).await?;
        }
        Ok(())
    }
}
