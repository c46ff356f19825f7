//! What only a whole cluster shows: one promise per file, all nodes in one process, virtual time.

mod agent_recovery;
mod batch;
mod chronos;
mod containers;
mod contract;
mod crashes;
mod domains;
mod election;
mod elsewhere;
mod executors;
mod failover;
mod foreign;
mod framework_actors;
mod handover;
mod kubernetes;
mod large_cluster;
mod marathon;
mod myriad;
mod operator;
mod path;
mod policy;
mod services;
mod shared_cluster;
mod silence;
mod typed_tasks;
mod usage;

/// The guarantees must also hold with a mailbox capacity of one.
const CAPACITIES: [usize; 2] = [1, 1024];
