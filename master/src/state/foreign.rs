//! An agent of another cluster that has asked this leader to take it back.

use libprocess::Address;
use mesos_protocol::ids::ClusterId;

#[derive(Clone, Debug)]
pub(crate) struct ForeignAgent {
    pub(crate) hostname: String,
    pub(crate) address: Address,
    pub(crate) cluster_id: ClusterId,
    /// Includes the tasks whose last update no framework has acknowledged.
    pub(crate) tasks: usize,
    pub(crate) executors: usize,
    /// Whether it has dynamic reservations or persistent volumes.
    pub(crate) has_reservations: bool,
    /// Whether an operator has let it join.
    pub(crate) is_admitted: bool,
}

impl ForeignAgent {
    /// Whether its cluster would lose nothing if it left.
    pub(crate) fn is_idle(&self) -> bool {
        self.tasks == 0 && self.executors == 0 && !self.has_reservations
    }

    pub(crate) fn advice(&self) -> String {
        let kept = if self.tasks + self.executors > 0 { "its tasks run on" } else { "it has reservations or volumes" };
        format!(
            "{kept}; start the masters on their old work directories, or run `mesos registry restore`; to give that cluster up, \
             run `mesos cluster admit`, which kills the agent's tasks and keeps its volumes"
        )
    }
}
