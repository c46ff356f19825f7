//! Job updates.

use std::{collections::BTreeSet, sync::Arc};

use super::{JobKey, Metadata, Range, TaskConfig};
use crate::wire::{enums, structs, unions};

structs! {
    JobUpdateKey { 1: job: JobKey, 2: id: String }
    JobUpdateRequest {
        1: task_config: Arc<TaskConfig>,
        2: instance_count: u32,
        3: settings: JobUpdateSettings,
        4: metadata: BTreeSet<Metadata>,
    }
    JobUpdateSettings {
        1: update_group_size: u32,
        2: max_per_instance_failures: u32,
        3: max_failed_instances: u32,
        5: min_wait_in_instance_running_ms: u32,
        6: rollback_on_failure: bool,
        7: update_only_these_instances: BTreeSet<Range>,
        8: wait_for_batch_completion: bool,
        9: block_if_no_pulses_after_ms: Option<u32>,
        10: sla_aware: bool,
        11: update_strategy: Option<JobUpdateStrategy>,
    }
    QueueStrategy { 1: group_size: u32 }
    BatchStrategy { 1: group_size: u32, 2: autopause_after_batch: bool }
    VariableBatchStrategy { 1: group_sizes: Vec<u32>, 2: autopause_after_batch: bool }

    JobUpdateDetails {
        1: update: JobUpdate,
        2: update_events: Vec<JobUpdateEvent>,
        3: instance_events: Vec<JobInstanceUpdateEvent>,
    }
    JobUpdate { 1: summary: JobUpdateSummary, 2: instructions: JobUpdateInstructions }
    JobUpdateSummary { 3: user: String, 4: state: JobUpdateState, 5: key: JobUpdateKey, 6: metadata: BTreeSet<Metadata> }
    JobUpdateState { 1: status: JobUpdateStatus, 2: created_timestamp_ms: u64, 3: last_modified_timestamp_ms: u64 }
    JobUpdateInstructions {
        1: initial_state: BTreeSet<InstanceTaskConfig>,
        2: desired_state: Option<InstanceTaskConfig>,
        3: settings: JobUpdateSettings,
    }
    InstanceTaskConfig { 1: task: Arc<TaskConfig>, 2: instances: BTreeSet<Range> }
    JobUpdateEvent { 1: status: JobUpdateStatus, 2: timestamp_ms: u64, 3: user: Option<String>, 4: message: Option<String> }
    JobInstanceUpdateEvent { 1: instance_id: u32, 2: timestamp_ms: u64, 3: action: JobUpdateAction }

    /// An empty member matches every update.
    JobUpdateQuery {
        2: role: String,
        3: job_key: Option<JobKey>,
        4: user: String,
        5: update_statuses: BTreeSet<JobUpdateStatus>,
        6: offset: u32,
        7: limit: u32,
        8: key: Option<JobUpdateKey>,
    }
}

unions! {
    JobUpdateStrategy { 1: Queue(QueueStrategy), 2: Batch(BatchStrategy), 3: VariableBatch(VariableBatchStrategy) }
}

enums! {
    JobUpdateStatus {
        RollingForward = 0,
        RollingBack = 1,
        RollForwardPaused = 2,
        RollBackPaused = 3,
        RolledForward = 4,
        RolledBack = 5,
        Aborted = 6,
        Error = 7,
        Failed = 8,
        RollForwardAwaitingPulse = 9,
        RollBackAwaitingPulse = 10,
    }
    #[allow(clippy::enum_variant_names, reason = "the API names them")]
    JobUpdateAction {
        InstanceUpdated = 1,
        InstanceRolledBack = 2,
        InstanceUpdating = 3,
        InstanceRollingBack = 4,
        InstanceUpdateFailed = 5,
        InstanceRollbackFailed = 6,
    }
    JobUpdatePulseStatus { Ok = 1, Finished = 2 }
}

impl JobUpdateStatus {
    pub(crate) fn is_rolling(self) -> bool {
        matches!(self, Self::RollingForward | Self::RollingBack)
    }

    pub(crate) fn is_paused(self) -> bool {
        matches!(self, Self::RollForwardPaused | Self::RollBackPaused)
    }

    pub(crate) fn awaits_pulse(self) -> bool {
        matches!(self, Self::RollForwardAwaitingPulse | Self::RollBackAwaitingPulse)
    }

    pub(crate) fn is_active(self) -> bool {
        self.is_rolling() || self.is_paused() || self.awaits_pulse()
    }

    pub(crate) fn is_backwards(self) -> bool {
        matches!(self, Self::RollingBack | Self::RollBackPaused | Self::RollBackAwaitingPulse)
    }
}
