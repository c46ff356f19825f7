//! The operations that the master tracks on one agent.

use std::time::Duration;

use indexmap::IndexMap;
use mesos_protocol::ids::{AgentId, UpdateUuid};
use mesos_protocol::messages::operations::{Position, Record};
use mesos_protocol::operation::{OperationState, OperationStatus};
use mesos_protocol::resources::Resources;

#[derive(Clone, Debug, Default)]
pub(crate) struct Operations {
    /// Oldest first.
    pub(crate) tracked: IndexMap<UpdateUuid, TrackedOperation>,
    /// Reports from before this position are stale.
    pub(crate) reported: Position,
    /// The agent has not reported since it registered.
    pub(crate) recovering: bool,
    /// Number of the allocator fact that last changed the agent's resources.
    pub(crate) changed_at: u64,
    /// An operation was undone, so tasks may hold resources that the agent does not have.
    pub(crate) corrected: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct TrackedOperation {
    pub(crate) record: Record,
    pub(crate) stage: Stage,
    /// The operator request that waits for the result.
    pub(crate) ticket: Option<u64>,
    /// When this master learned of it, on the node's clock.
    pub(crate) since: Duration,
    /// The encoded size of the record.
    pub(crate) bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Sent to the agent at this position.
    Pending(Position),
    /// Finished or failed.
    Reported,
    /// The agent has yet to forget it.
    Acknowledged,
}

impl TrackedOperation {
    /// The latest status, which needs no acknowledgement.
    pub(crate) fn status(&self, agent: &AgentId) -> OperationStatus {
        let mut converted = Resources::none();
        let state = match (self.stage, &self.record.error) {
            (Stage::Pending(_), _) => OperationState::Pending,
            (_, Some(_)) => OperationState::Failed,
            (_, None) => {
                self.record.operation.conversions().iter().flatten().for_each(|step| converted.add(&step.converted));
                OperationState::Finished
            }
        };
        OperationStatus {
            operation_id: self.record.id.clone(),
            state,
            message: self.record.error.clone(),
            converted,
            uuid: None,
            agent_id: Some(agent.clone()),
            provider_id: None,
        }
    }
}
