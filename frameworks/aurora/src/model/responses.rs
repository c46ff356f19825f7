//! The response that every call returns.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    HostStatus, JobConfiguration, JobKey, JobUpdateDetails, JobUpdateKey, JobUpdatePulseStatus, JobUpdateSummary, Range,
    ResourceAggregate, ScheduledTask, TaskConfig,
};
use crate::wire::{enums, structs, unions};

structs! {
    /// The body of a reply message.
    Returned { 0: success: Reply }
    /// The body of an exception message.
    Exception { 1: message: String, 2: kind: i32 }

    /// The API's `Response`.
    Reply {
        1: response_code: ResponseCode,
        3: result: Option<Payload>,
        5: server_info: ServerInfo,
        6: details: Vec<ResponseDetail>,
    }
    ServerInfo { 1: cluster_name: String, 3: stats_url_prefix: String }
    ResponseDetail { 1: message: String }

    PopulatedJob { 2: task_config: Arc<TaskConfig> }
    TaskList { 1: tasks: Vec<ScheduledTask> }
    JobList { 1: configs: BTreeSet<JobConfiguration> }
    QuotaUse {
        1: quota: ResourceAggregate,
        2: prod_shared_consumption: ResourceAggregate,
        3: non_prod_shared_consumption: ResourceAggregate,
        4: prod_dedicated_consumption: ResourceAggregate,
        5: non_prod_dedicated_consumption: ResourceAggregate,
    }
    HostStatuses { 1: statuses: BTreeSet<HostStatus> }
    RoleSummaries { 1: summaries: BTreeSet<RoleSummary> }
    RoleSummary { 1: role: String, 2: job_count: u32, 3: cron_job_count: u32 }
    JobSummaries { 1: summaries: BTreeSet<JobSummary> }
    JobSummary { 1: job: JobConfiguration, 2: stats: JobStats, 3: next_cron_run_ms: Option<u64> }
    JobStats {
        1: active_task_count: u32,
        2: finished_task_count: u32,
        3: failed_task_count: u32,
        4: pending_task_count: u32,
    }
    ConfigSummaryResult { 1: summary: ConfigSummary }
    ConfigSummary { 1: key: JobKey, 2: groups: BTreeSet<ConfigGroup> }
    ConfigGroup { 1: config: Arc<TaskConfig>, 3: instances: BTreeSet<Range> }
    PendingReasons { 1: reasons: BTreeSet<PendingReason> }
    PendingReason { 1: task_id: String, 2: reason: String }
    StartedUpdate { 1: key: JobUpdateKey, 2: update_summary: JobUpdateSummary }
    UpdateSummaries { 1: update_summaries: Vec<JobUpdateSummary> }
    UpdateDetails { 1: details: Option<JobUpdateDetails>, 2: details_list: Vec<JobUpdateDetails> }
    Pulse { 1: status: JobUpdatePulseStatus }
    UpdateDiff {
        1: add: BTreeSet<ConfigGroup>,
        2: remove: BTreeSet<ConfigGroup>,
        3: update: BTreeSet<ConfigGroup>,
        4: unchanged: BTreeSet<ConfigGroup>,
    }
    Tiers { 1: default_tier_name: String, 2: tiers: BTreeSet<TierConfig> }
    TierConfig { 1: name: String, 2: settings: BTreeMap<String, String> }
}

unions! {
    /// The API's `Result`.
    Payload {
        1: PopulateJob(PopulatedJob),
        3: ScheduleStatus(TaskList),
        4: GetJobs(JobList),
        5: GetQuota(QuotaUse),
        7: StartMaintenance(HostStatuses),
        8: DrainHosts(HostStatuses),
        10: MaintenanceStatus(HostStatuses),
        11: EndMaintenance(HostStatuses),
        17: RoleSummary(RoleSummaries),
        18: JobSummary(JobSummaries),
        20: ConfigSummary(ConfigSummaryResult),
        21: GetPendingReason(PendingReasons),
        22: StartJobUpdate(StartedUpdate),
        23: GetJobUpdateSummaries(UpdateSummaries),
        24: GetJobUpdateDetails(UpdateDetails),
        25: PulseJobUpdate(Pulse),
        26: GetJobUpdateDiff(UpdateDiff),
        27: GetTierConfig(Tiers),
    }
}

enums! {
    ResponseCode {
        Ok = 1,
        InvalidRequest = 0,
        Error = 2,
        Warning = 3,
        AuthFailed = 4,
        JobUpdatingError = 5,
        ErrorTransient = 6,
    }
}

impl Reply {
    /// Success without a result.
    pub(crate) fn ok() -> Reply {
        Reply::default()
    }

    pub(crate) fn saying(response_code: ResponseCode, message: impl Into<String>) -> Reply {
        Reply { response_code, details: vec![ResponseDetail { message: message.into() }], ..Reply::default() }
    }
}

impl From<Payload> for Reply {
    fn from(result: Payload) -> Reply {
        Reply { result: Some(result), ..Reply::default() }
    }
}
