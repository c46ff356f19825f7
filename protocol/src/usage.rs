//! What agents report to the master about the resources that their containers hold and use.

use libprocess_wire::{Reply, Wire};
use serde::{Deserialize, Serialize};

use crate::{ids::AgentId, labels::TaskLabel, roles::Role, values::Labels};

/// The actor's name, on agents and on the leading master.
pub const ACTOR: &str = "usage";

/// The master's endpoint.
pub const ROUTE: &str = "/master/usage";

/// Replaces names for which there is no capacity.
pub const OTHER: &str = "(other)";

/// The most rows in one report.
pub const MAX_ROWS: usize = 256;

/// The names of users, frameworks and workloads are cut to this length.
pub const MAX_NAME_BYTES: usize = 128;

/// An hour in seconds.
pub const HOUR: u64 = 3600;

/// Adds the labels that name a task's workload and author, unless it has them already.
pub fn charged_to(mut labels: Labels, workload: &str, author: Option<&str>) -> Labels {
    for (label, value) in [(TaskLabel::Workload, Some(workload)), (TaskLabel::Author, author)] {
        if let (None, Some(value)) = (labels.get(label.key()), value) {
            labels = labels.with(label.key(), value);
        }
    }
    labels
}

/// Whom a container's resources are charged to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Account {
    /// The role that they are allocated to.
    pub role: Role,
    /// The framework's principal. It decides whether the master accepts `user`.
    pub principal: Option<String>,
    /// The author of the workload, according to its framework.
    pub user: String,
    /// The framework's name.
    pub framework: String,
    /// The workload's name.
    pub workload: String,
}

/// Resources multiplied by seconds, and two peaks. Memory is in MiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Amounts {
    /// The run time of all instances. An instance is a task or a pod.
    pub instance_seconds: f64,
    /// Allocated CPU seconds.
    pub cpus_allocated: f64,
    /// Used CPU seconds.
    pub cpus_used: f64,
    /// Allocated MiB seconds.
    pub mem_allocated: f64,
    /// Used MiB seconds.
    pub mem_used: f64,
    /// Allocated GPU seconds.
    pub gpus_allocated: f64,
    /// The most CPUs that one instance used between two samples.
    pub cpus_peak: f64,
    /// The most memory that one instance used.
    pub mem_peak: f64,
}

impl Amounts {
    /// Adds the sums, and keeps the higher peaks.
    pub fn add(&mut self, other: &Amounts) {
        self.instance_seconds += other.instance_seconds;
        self.cpus_allocated += other.cpus_allocated;
        self.cpus_used += other.cpus_used;
        self.mem_allocated += other.mem_allocated;
        self.mem_used += other.mem_used;
        self.gpus_allocated += other.gpus_allocated;
        self.cpus_peak = self.cpus_peak.max(other.cpus_peak);
        self.mem_peak = self.mem_peak.max(other.mem_peak);
    }
}

/// What an account has added in one hour.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    /// The start of the hour, in seconds since the Unix epoch.
    pub hour: u64,
    /// Who is charged.
    pub account: Account,
    /// The increase since the agent's previous report.
    pub amounts: Amounts,
}

/// An agent repeats a report unchanged until the master confirms it, and only then sends the next.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// The id that the agent had when it first sent the report.
    pub agent_id: AgentId,
    /// A random number, by which the master recognises a repetition.
    pub id: u64,
    /// At most [`MAX_ROWS`].
    pub rows: Vec<Row>,
}

/// From an agent to the leading master.
#[derive(Debug, Serialize, Deserialize)]
pub struct Submit {
    /// The agent's oldest unconfirmed report.
    pub report: Report,
    /// Sent once the report is in the masters' log. An agent that is stopping asks for no reply.
    pub reply: Option<Reply<()>>,
}

impl Wire for Submit {
    const NAME: &'static str = "mesos.usage";
    const VERSION: u16 = 1;
}
