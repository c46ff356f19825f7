//! The headline figures, with sizes that fit into ten minutes.

use super::peer::{Peer, PeerRound};
use crate::suites::{erlang, ha};

/// One number that a round prints.
pub(super) struct Metric {
    pub(super) name: &'static str,
    /// The label in the plot.
    pub(super) title: &'static str,
    pub(super) unit: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    /// The runtime that is linked into `mesos-bench`. All other subjects are parts of `mesos`.
    Runtime,
    Daemons,
    Containers,
    Batch,
}

pub(super) struct Measurement {
    /// In the order in which a round prints them.
    pub(super) metrics: &'static [Metric],
    pub(super) subject: Subject,
    pub(super) round: &'static str,
    /// The argument of each round: a count, or seconds for `raft_writes`.
    pub(super) size: u64,
    pub(super) rounds: usize,
    pub(super) peers: &'static [(Peer, PeerRound)],
}

impl Measurement {
    pub(super) fn name(&self) -> String {
        Vec::from_iter(self.metrics.iter().map(|metric| metric.name)).join(" and ")
    }
}

pub(super) const MEASUREMENTS: &[Measurement] = &[
    Measurement {
        metrics: &[Metric { name: "tell_1to1", title: "Messages between threads", unit: "/s" }],
        subject: Subject::Runtime,
        round: "tell_1to1",
        size: 5_000_000,
        rounds: 11,
        peers: &[],
    },
    Measurement {
        metrics: &[Metric { name: "idle_actor", title: "Memory of an idle actor", unit: "B" }],
        subject: Subject::Runtime,
        round: "million",
        size: 1_000_000,
        rounds: 1,
        peers: &[],
    },
    Measurement {
        metrics: &[Metric { name: "remote_100B", title: "Messages between nodes", unit: "/s" }],
        subject: Subject::Runtime,
        round: "remote_100B",
        size: 1_000_000,
        rounds: 5,
        peers: &[(Peer::Erlang, PeerRound::Isolated(erlang::TELL))],
    },
    Measurement {
        metrics: &[Metric { name: "remote_ask_p50", title: "Round trip between nodes", unit: "ns" }],
        subject: Subject::Runtime,
        round: "remote_ask_p50",
        size: 10_000,
        rounds: 5,
        peers: &[(Peer::Erlang, PeerRound::Isolated(erlang::ASK))],
    },
    Measurement {
        metrics: &[Metric { name: "spawn_each", title: "Supervised starts", unit: "/s" }],
        subject: Subject::Runtime,
        round: "spawn_each",
        size: 200_000,
        rounds: 5,
        peers: &[(Peer::Erlang, PeerRound::Isolated(erlang::SPAWN))],
    },
    Measurement {
        metrics: &[
            Metric { name: "raft_writes", title: "Replicated writes of 64 clients", unit: "/s" },
            Metric { name: "raft_latency", title: "Latency of a replicated write", unit: "ms" },
        ],
        subject: Subject::Daemons,
        round: "raft_writes",
        size: 2,
        rounds: 3,
        peers: &[(Peer::Etcd, PeerRound::Isolated(ha::etcd::ROUND))],
    },
    Measurement {
        metrics: &[Metric { name: "failover", title: "Failover from a killed leader", unit: "s" }],
        subject: Subject::Daemons,
        round: "failover",
        size: 3,
        rounds: 3,
        peers: &[(Peer::Nomad, PeerRound::Plain("failover_nomad"))],
    },
    Measurement {
        metrics: &[Metric { name: "failover_silent", title: "Failover from a frozen leader", unit: "s" }],
        subject: Subject::Daemons,
        round: "failover_silent",
        size: 1,
        rounds: 3,
        peers: &[(Peer::Nomad, PeerRound::Isolated(ha::nomad::FROZEN))],
    },
    Measurement {
        metrics: &[Metric { name: "deploy_200", title: "Starting 200 instances", unit: "s" }],
        subject: Subject::Daemons,
        round: "deploy",
        size: 200,
        rounds: 3,
        peers: &[(Peer::Nomad, PeerRound::Isolated("nomad_deploy_200"))],
    },
    Measurement {
        metrics: &[Metric { name: "image_start", title: "A task in a cached image", unit: "s" }],
        subject: Subject::Containers,
        round: "image_start",
        size: 7,
        rounds: 3,
        peers: &[(Peer::Docker, PeerRound::Plain("image_start_docker"))],
    },
    Measurement {
        metrics: &[Metric { name: "batch_rate", title: "Batch tasks", unit: "/s" }],
        subject: Subject::Batch,
        round: "batch_rate",
        size: 5_000,
        rounds: 3,
        peers: &[
            (Peer::HyperQueue, PeerRound::Plain("batch_rate_hyperqueue")),
            (Peer::Xargs, PeerRound::Plain("batch_rate_xargs")),
        ],
    },
    Measurement {
        metrics: &[Metric { name: "tasks_per_s_default", title: "Tasks on one agent", unit: "/s" }],
        subject: Subject::Daemons,
        round: "task_rate",
        size: 600,
        rounds: 3,
        peers: &[(Peer::Nomad, PeerRound::Plain("task_rate_nomad")), (Peer::ForkLoop, PeerRound::Plain("fork"))],
    },
];
