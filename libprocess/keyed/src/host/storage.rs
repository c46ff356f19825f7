//! The space of this node's replicas: what they use, how far each partition may grow, and what to warn of.

use libprocess::{
    internal::{
        NodeInternal,
        conditions::{Condition, Kind},
    },
    prelude::*,
};

use super::{Host, peers::instance_of, replicas::Partition};
use crate::budget::{Limit, LimitCause, REPLICA_DISK_BYTES, Stored};

/// All types report the volume under one source.
const VOLUME_SOURCE: &str = "keyed volume";

/// Four fifths, as for the volumes of other services.
pub(super) fn is_near(used: u64, limit: u64) -> bool {
    used > limit / 5 * 4
}

impl Partition {
    pub(super) fn is_on_disk(&self) -> bool {
        self.replica.read(|state| state.table.is_on_disk())
    }

    fn bytes(&self) -> u64 {
        self.replica.read(|state| state.summary.totals.bytes())
    }
}

impl Host {
    /// A replica that is still copying counts with the size that it will have.
    pub(super) fn count_stored(&self) {
        let mut stored = Stored::default();
        for (number, partition) in &self.partitions {
            let bytes = partition.bytes().max(self.peers.leader_of(*number).map_or(0, |(_, led)| led.bytes));
            stored.total += REPLICA_DISK_BYTES + bytes;
            stored.largest = stored.largest.max(bytes);
        }
        self.keyed.budget.set_stored(&self.keyed.name, stored);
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
        is_near.then(|| limit.explain())
    }

    fn is_volume_low(&self) -> bool {
        let usage = self.keyed.budget.usage();
        is_near(usage.used, usage.capacity)
    }

    pub(super) fn update_conditions(&self, node: &Node) {
        let name = &self.keyed.name;
        let volume = self.is_volume_low().then(|| {
            let usage = self.keyed.budget.usage();
            let advice = Limit { bytes: usage.capacity, cause: LimitCause::Volume(self.instance) }.explain();
            let message = format!("keyed actors use {} of their {} MiB: {advice}", usage.used >> 20, usage.capacity >> 20);
            Condition::new(Kind::StorageLow, message)
        });
        node.conditions().set(VOLUME_SOURCE, volume);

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
                if partition.is_on_disk() && matches!(partition.limit.lock().cause, LimitCause::Volume(_)) {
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
