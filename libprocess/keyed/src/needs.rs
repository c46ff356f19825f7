//! The memory and the volume that an instance should have for its share of the replicas.
//!
//! An instance with less still starts. Release 0.4.0 had no such minimum, and scaling down raises it for a running service.

use std::collections::BTreeMap;

use crate::{budget::REPLICA_DISK_BYTES, config::REPLICAS, site::Started};

/// What any node needs: 36 MiB when it is empty, mostly for tables of openraft's statistics, and the copies of one largest key
/// on its way to the disks. Tests fill much smaller budgets.
const BASE_MEMORY_BYTES: u64 = if cfg!(test) { 0 } else { 88 << 20 };
/// The caches of a replica's two databases and its queues take 1.25 MiB, and may have a quarter of the memory.
const REPLICA_MEMORY_BYTES: u64 = 5 << 20;
/// A volume's capacity is at least a third of its size.
const VOLUME_PER_CAPACITY: u64 = 3;

/// What each instance should have, if the replicas of all types are spread evenly.
#[derive(Clone, Copy, Debug)]
pub struct Needs {
    /// The number of its replicas.
    pub replicas: u64,
    /// For the whole process.
    pub memory_bytes: u64,
    /// For the replicas with the data that they have now.
    pub volume_bytes: u64,
}

impl Needs {
    pub(crate) fn of(types: &BTreeMap<String, Started>, instances: u32) -> Needs {
        let mut partitions = 0;
        let mut data_bytes = 0;
        let mut largest_bytes = 0;
        for Started { keyed, .. } in types.values() {
            partitions += u64::from(keyed.config.partitions);
            for view in &keyed.overview.lock().partitions {
                data_bytes += view.led.bytes;
                largest_bytes = largest_bytes.max(view.led.bytes);
            }
        }
        let share = |total: u64| (total * u64::from(instances.min(REPLICAS))).div_ceil(instances.into());
        let replicas = share(partitions);
        // The largest replica counts twice, to leave space for a copy.
        let counted_bytes = (replicas + 1) * REPLICA_DISK_BYTES + share(data_bytes) + largest_bytes;
        Needs {
            replicas,
            memory_bytes: BASE_MEMORY_BYTES + replicas * REPLICA_MEMORY_BYTES,
            volume_bytes: VOLUME_PER_CAPACITY * counted_bytes,
        }
    }

    pub(crate) fn explain_memory(self, memory_bytes: u64) -> String {
        format!(
            "{} replicas of keyed actors need {} MiB of memory, and this instance has {}, so it may run out under load; raise \
             the service's mem (without Mesos, memory_bytes), or spread them over more than three instances",
            self.replicas,
            self.memory_bytes.div_ceil(1 << 20),
            memory_bytes >> 20
        )
    }

    pub(crate) fn explain_volume(self) -> String {
        format!(
            "{} replicas of keyed actors leave no capacity for data on disk, which stored messages and idempotency keys need; \
             raise the service's volume (without Mesos, disk_bytes) to more than {} MiB",
            self.replicas,
            self.volume_bytes.div_ceil(1 << 20)
        )
    }
}
