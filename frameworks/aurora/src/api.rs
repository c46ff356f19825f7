//! `POST /api`: decodes a Thrift call, runs it, and encodes the reply.

mod admin;
pub(crate) mod change;
mod jobs;
pub(crate) mod queries;
pub(crate) mod updates;

use std::collections::BTreeSet;

use mesos_driver::access::{Caller, Denied};
use mesos_framework::prelude::*;
use thrift::protocol::{TMessageIdentifier, TMessageType};

use crate::{
    Aurora,
    job::update::Command,
    model::*,
    wire::{
        self, Input,
        message::{MAX_REQUEST_BYTES, Protocol},
    },
};

/// Thrift's kinds of exceptions.
const UNKNOWN_METHOD: i32 = 1;

const NO_BACKUPS: &str = "the masters store the scheduler's state; back up and restore the masters";

/// Why a call has no result.
pub(crate) enum Refusal {
    Failure(ResponseCode, String),
    UnknownMethod,
}

impl From<String> for Refusal {
    fn from(why: String) -> Refusal {
        Refusal::Failure(ResponseCode::InvalidRequest, why)
    }
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        error.to_string().into()
    }
}

impl From<thrift::Error> for Refusal {
    fn from(error: thrift::Error) -> Refusal {
        wire::describe(error).into()
    }
}

impl From<Denied> for Refusal {
    fn from(denied: Denied) -> Refusal {
        Refusal::Failure(ResponseCode::AuthFailed, denied.to_string())
    }
}

type Answer = Result<Reply, Refusal>;

/// One call in progress.
struct Api<'a> {
    aurora: &'a mut Aurora,
    call: &'a Call<'a>,
    step: &'a mut Step,
    /// The caller's name, for events.
    user: String,
}

pub(crate) fn respond(aurora: &mut Aurora, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
    let header = |name: &str| call.request.headers.get(name).map(String::as_str);
    let protocol = Protocol::of(header("content-type").unwrap_or("application/x-thrift")).ok_or_else(|| {
        ApiError::new(415, "set Content-Type to application/vnd.apache.thrift.binary or application/vnd.apache.thrift.json")
    })?;
    let reply_protocol = header("accept").and_then(Protocol::of).unwrap_or(protocol);
    if call.request.body.len() > MAX_REQUEST_BYTES {
        return Err(ApiError::new(413, "the request is larger than 1 MiB; move the task's data into a file to fetch"));
    }
    let malformed = |error| ApiError::bad_request(format!("the body is not a Thrift call: {}", wire::describe(error)));
    let mut input = protocol.reader(&call.request.body).map_err(malformed)?;
    let TMessageIdentifier { name, message_type, sequence_number } = input.read_message_begin().map_err(malformed)?;
    if message_type != TMessageType::Call {
        return Err(ApiError::bad_request(format!("expected a Thrift call, found a message of the kind {message_type}")));
    }

    let server_info = ServerInfo { cluster_name: aurora.config.cluster_name.clone(), stats_url_prefix: String::new() };
    let user = Caller::of(call.request).name().unwrap_or("anonymous").to_owned();
    let header = |kind| TMessageIdentifier::new(format!("{name:.100}"), kind, sequence_number);
    let encode = |reply: Reply| {
        let success = Reply { server_info: server_info.clone(), ..reply };
        reply_protocol.encode(&header(TMessageType::Reply), &Returned { success })
    };
    let body = match (Api { aurora, call, step, user }).dispatch(&name, &mut *input) {
        Err(Refusal::Failure(code, why)) => encode(Reply::saying(code, why)),
        Ok(reply) => {
            encode(reply).or_else(|error| encode(Reply::saying(ResponseCode::InvalidRequest, wire::describe(error))))
        }
        Err(Refusal::UnknownMethod) => {
            let exception = Exception { message: format!("there is no call {name:.100}"), kind: UNKNOWN_METHOD };
            reply_protocol.encode(&header(TMessageType::Exception), &exception)
        }
    };
    Ok(Response::bytes(reply_protocol.media_type(), body.map_err(|error| ApiError::new(500, wire::describe(error)))?))
}

impl Api<'_> {
    fn dispatch(&mut self, name: &str, input: &mut dyn Input) -> Answer {
        /// Reads the arguments, and evaluates an expression with them.
        macro_rules! with {
            ($($id:literal: $name:ident: $type:ty),* => $answer:expr) => {{
                wire::structs! { Arguments { $($id: $name: $type),* } }
                let Arguments { $($name),* } = wire::Wire::read(input)?;
                $answer
            }};
        }
        let unsupported = |why: &str| Err(Refusal::from(format!("{name} is not supported: {why}")));
        match name {
            "getRoleSummary" => with!(=> self.role_summary()),
            "getJobSummary" => with!(1: role: String => self.job_summary(&role)),
            "getJobs" => with!(1: role: String => self.jobs(&role)),
            "getTasksStatus" => with!(1: query: TaskQuery => self.tasks(&query, true)),
            "getTasksWithoutConfigs" => with!(1: query: TaskQuery => self.tasks(&query, false)),
            "getPendingReason" => with!(1: query: TaskQuery => self.pending_reasons(query)),
            "getConfigSummary" => with!(1: job: JobKey => self.config_summary(job)),
            "getTierConfigs" => with!(=> self.tiers()),
            "populateJobConfig" => with!(1: job: JobConfiguration => self.populate_job(job)),

            "createJob" => with!(1: job: JobConfiguration => self.create_job(job)),
            "addInstances" => with!(3: key: InstanceKey, 4: count: u32 => self.add_instances(&key, count)),
            "restartShards" => with!(5: job: JobKey, 3: instances: BTreeSet<u32> => self.restart(&job, &instances)),
            "killTasks" => {
                with!(4: job: JobKey, 5: instances: BTreeSet<u32>, 6: note: String => self.kill(&job, &instances, &note))
            }
            "scheduleCronJob" => with!(1: job: JobConfiguration => self.schedule_cron_job(job, false)),
            "replaceCronTemplate" => with!(1: job: JobConfiguration => self.schedule_cron_job(job, true)),
            "descheduleCronJob" => with!(4: job: JobKey => self.deschedule_cron_job(&job)),
            "startCronJob" => with!(4: job: JobKey => self.start_cron_job(&job)),

            "getJobUpdateSummaries" => with!(1: query: JobUpdateQuery => self.update_summaries(&query)),
            "getJobUpdateDetails" => {
                with!(1: key: Option<JobUpdateKey>, 2: query: Option<JobUpdateQuery> => self.update_details(key, query))
            }
            "getJobUpdateDiff" => with!(1: request: JobUpdateRequest => self.update_diff(request)),
            "startJobUpdate" => with!(1: request: JobUpdateRequest, 3: note: String => self.start_update(request, &note)),
            "pauseJobUpdate" => with!(1: key: JobUpdateKey, 3: note: String => self.control(&key, Command::Pause, &note)),
            "resumeJobUpdate" => with!(1: key: JobUpdateKey, 3: note: String => self.control(&key, Command::Resume, &note)),
            "abortJobUpdate" => with!(1: key: JobUpdateKey, 3: note: String => self.control(&key, Command::Abort, &note)),
            "rollbackJobUpdate" => {
                with!(1: key: JobUpdateKey, 2: note: String => self.control(&key, Command::RollBack, &note))
            }
            "pulseJobUpdate" => with!(1: key: JobUpdateKey => self.pulse(&key)),

            "getQuota" => with!(1: role: String => self.quota(&role)),
            "setQuota" => with!(1: role: String, 2: quota: ResourceAggregate => self.set_quota(&role, &quota)),
            "pruneTasks" => with!(1: query: TaskQuery => self.prune_tasks(query)),
            "maintenanceStatus" => with!(1: hosts: Hosts => self.maintenance_status(&hosts)),
            "startMaintenance" => with!(1: hosts: Hosts => self.start_maintenance(&hosts, None)),
            "drainHosts" => {
                with!(1: hosts: Hosts => self.sla_drain(&hosts, None, 0))
            }
            "slaDrainHosts" => {
                with!(1: hosts: Hosts, 2: policy: Option<SlaPolicy>, 3: secs: u64 => self.sla_drain(&hosts, policy, secs))
            }
            "endMaintenance" => with!(1: hosts: Hosts => self.end_maintenance(&hosts)),

            "snapshot"
            | "performBackup"
            | "listBackups"
            | "stageRecovery"
            | "queryRecovery"
            | "deleteRecoveryTasks"
            | "commitRecovery"
            | "unloadRecovery" => unsupported(NO_BACKUPS),
            "triggerExplicitTaskReconciliation" | "triggerImplicitTaskReconciliation" => {
                unsupported("the scheduler reconciles its tasks whenever it subscribes")
            }
            "forceTaskState" => unsupported("use killTasks or restartShards"),
            _ => Err(Refusal::UnknownMethod),
        }
    }
}
