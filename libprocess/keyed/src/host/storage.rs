//! The space of this node's replicas: what they use, how far each partition may grow, and what to warn of.

use std::time::Duration;

use libprocess::{
    conditions::{Condition, Kind},
    prelude::*,
};

use super::{Host, peers::instance_of, replicas::Partition};
use crate::{
    budget::{Limit, LimitCause, REPLICA_DISK_BYTES, Stored},
    errors::explain_receipts,
    needs::Needs,
    protocol::RewriteStage,
};

/// All types report the volume under one source, and the memory under another.
const VOLUME_SOURCE: &str = "keyed volume";
const MEMORY_SOURCE: &str = "keyed memory";

/// The capacity allows a table's file nine bytes for every four of its rows.
const FILE_BYTES_PER_FOUR: u64 = 9;
/// What a file may take beyond that: redb's own pages, and those of its last transactions.
const FILE_BASE_BYTES: u64 = 2 << 20;
const REWRITE_INTERVAL: Duration = mins(1);

/// Four fifths, as for the volumes of other services.
pub(super) fn is_near(used: u64, limit: u64) -> bool {
    used > limit / 5 * 4
}

pub(super) fn share_of_file(file_bytes: u64) -> u64 {
    file_bytes.saturating_sub(FILE_BASE_BYTES) / FILE_BYTES_PER_FOUR * 4
}

impl Partition {
    pub(super) fn is_on_disk(&self) -> bool {
        self.replica.read(|state| state.table.is_on_disk())
    }

    fn has_refused_writes(&self) -> bool {
        self.tenure().is_some_and(|tenure| tenure.has_refused_writes())
    }

    fn bytes(&self) -> u64 {
        self.replica.read(|state| state.summary.totals.bytes())
    }

    /// The part of the capacity that its file takes. It exceeds [`Partition::bytes`] after many rows were deleted.
    fn file_share(&self) -> u64 {
        share_of_file(self.space.file_bytes())
    }
}

impl Host {
    /// A replica that is still copying counts with the size that it will have.
    pub(super) fn count_stored(&self) {
        let mut stored = Stored::default();
        for (number, partition) in &self.partitions {
            let bytes = partition.bytes().max(self.peers.leader_of(*number).map_or(0, |(_, led)| led.bytes));
            stored.total += REPLICA_DISK_BYTES + bytes.max(partition.file_share());
            stored.receipts += partition.replica.read(|state| state.summary.totals.mail.receipts.bytes);
            stored.largest = stored.largest.max(bytes);
        }
        self.keyed.budget.set_stored(&self.keyed.name, stored);
    }

    /// Other partitions cannot use the free pages of a file, so one that is larger than its rows allow is rewritten.
    pub(super) fn shrink_files(&mut self, now: Duration) {
        let is_volume_low = self.is_volume_low();
        for partition in self.partitions.values_mut() {
            let bytes = partition.bytes();
            partition.peak_bytes = partition.peak_bytes.max(bytes);
            // Scattered writes leave free pages too, and would fill a new file with them again.
            let has_shrunk = bytes < partition.peak_bytes / 4 * 3;
            if partition.file_share() > bytes && (has_shrunk || is_volume_low) && now >= partition.next_rewrite {
                partition.peak_bytes = bytes;
                partition.next_rewrite = now + REWRITE_INTERVAL;
                partition.space.request_rewrite();
            }
        }
    }

    /// See [`Rewrite`](crate::protocol::Rewrite).
    pub(super) fn rewrite(&self, number: u32, index: u64, may_start: bool) -> RewriteStage {
        if self.damage(number).is_some() {
            return RewriteStage::Behind;
        }
        let Some(Partition { replica, space, .. }) = self.partitions.get(&number) else { return RewriteStage::Done };
        let erasure = space.erasure();
        if erasure.done >= index {
            RewriteStage::Done
        } else if erasure.running.is_some() {
            RewriteStage::Running
        } else if replica.status().applied < index {
            RewriteStage::Behind
        } else if may_start {
            space.request_erasure(index);
            RewriteStage::Running
        } else {
            RewriteStage::Pending
        }
    }

    /// Compares the memory and the volume with this instance's share of the replicas, which new types and scaling change.
    pub(super) fn check_needs(&mut self, node: &Node) {
        let Some(needs) = self.keyed.needs() else { return };
        self.small_volume = if self.keyed.budget.has_space_for_replicas(needs.replicas) { None } else { Some(needs) };

        let memory_bytes = self.keyed.site.lock().memory_bytes;
        let condition = match memory_bytes {
            Some(bytes) if bytes < needs.memory_bytes => Some(Condition::new(Kind::MemoryLow, needs.explain_memory(bytes))),
            _ => self.keyed.budget.explain_shortage(node.clock().now()).map(|text| Condition::new(Kind::MemoryLow, text)),
        };
        node.conditions().set(MEMORY_SOURCE, condition);
    }

    /// Whether the replicas here would fit on disk. Until they do, they keep the format and the limits of release 0.4.0.
    pub(super) fn is_ready_for_disk(&self, now: Duration) -> bool {
        let usage = self.keyed.budget.usage();
        usage.used <= usage.capacity && self.small_volume.is_none() && now >= self.stays_in_memory_until
    }

    /// Whether this instance can take a replica with so much data.
    pub(super) fn has_space_for(&self, bytes: u64) -> bool {
        // Partitions that do not fit the capacity stay in memory, and must be able to move to a new instance.
        let fits_in_memory =
            !self.partitions.values().any(Partition::is_on_disk) && bytes <= self.keyed.memory_limit().bytes;
        fits_in_memory || self.keyed.budget.has_space_for(bytes)
    }

    /// A partition may grow by what is free on the fullest of its instances. Others grow at the same time, so a volume can
    /// exceed its capacity by the writes of about half a second.
    pub(super) fn update_limit(&self, partition: &Partition) {
        let mut limit = self.keyed.type_limit();
        let bytes = partition.bytes();
        for instance in partition.replica.status().members.iter().filter_map(|member| instance_of(&member.address)) {
            let usage = if instance == self.instance { Some(self.keyed.budget.usage()) } else { self.peers.usage(instance) };
            if let Some(free) = usage.and_then(|usage| usage.free())
                && bytes + free < limit.bytes
            {
                limit = Limit { bytes: bytes + free, cause: LimitCause::Volume(instance) };
            }
        }
        *partition.limit.lock() = limit;
    }

    /// Why the partition is about to refuse writes.
    pub(super) fn explain_nearly_full(&self, partition: &Partition) -> Option<String> {
        let limit = if partition.is_on_disk() { *partition.limit.lock() } else { self.keyed.memory_limit() };
        let is_near = match limit.cause {
            LimitCause::Volume(instance) if instance == self.instance => self.is_volume_low(),
            LimitCause::Volume(instance) => {
                self.peers.usage(instance).is_some_and(|usage| is_near(usage.used, usage.capacity))
            }
            LimitCause::InMemory | LimitCause::MaxStateBytes => is_near(partition.bytes(), limit.bytes),
        };
        (is_near || partition.has_refused_writes()).then(|| {
            limit.explain() + &explain_receipts(partition.replica.read(|state| state.summary.totals.large_receipts()))
        })
    }

    fn is_volume_low(&self) -> bool {
        let usage = self.keyed.budget.usage();
        is_near(usage.used, usage.capacity)
    }

    fn explain_low_volume(&self) -> Option<String> {
        if !self.is_volume_low() {
            return None;
        }
        let usage = self.keyed.budget.usage();
        let advice = Limit { bytes: usage.capacity, cause: LimitCause::Volume(self.instance) }.explain();
        let receipts = explain_receipts(self.keyed.budget.large_receipts());
        Some(format!("keyed actors use {} of their {} MiB: {advice}{receipts}", usage.used >> 20, usage.capacity >> 20))
    }

    pub(super) fn update_conditions(&self, node: &Node) {
        let name = &self.keyed.name;
        let volume = self.small_volume.map(Needs::explain_volume).or_else(|| self.explain_low_volume());
        node.conditions().set(VOLUME_SOURCE, volume.map(|message| Condition::new(Kind::StorageLow, message)));

        let damaged = (0..self.keyed.config.partitions).find_map(|number| {
            let message = format!(
                "{} is damaged; it is copied again once two other replicas of partition {number} are healthy; if there are \
                 none, restore a backup",
                self.damage(number)?
            );
            Some(Condition::new(Kind::ReplicaDamaged, message))
        });
        let nearly_full = || {
            let mut led = self.partitions.iter().filter(|(_, partition)| partition.is_owned());
            led.find_map(|(number, partition)| {
                // Each instance warns of its own volume.
                let is_volume = partition.is_on_disk() && matches!(partition.limit.lock().cause, LimitCause::Volume(_));
                if is_volume && (self.is_volume_low() || !partition.has_refused_writes()) {
                    return None;
                }
                let message = format!("partition {number} of {name}: {}", self.explain_nearly_full(partition)?);
                Some(Condition::new(Kind::StorageLow, message))
            })
        };
        node.conditions().set(&format!("{name} storage"), damaged.or_else(nearly_full));

        let mut tenures = self.partitions.values().filter_map(Partition::tenure);
        let stuck = tenures.find_map(|tenure| tenure.backlog.lock().problem.clone());
        node.conditions()
            .set(&format!("{name} messages"), stuck.map(|problem| Condition::new(Kind::MessagesStuck, problem)));
    }
}
