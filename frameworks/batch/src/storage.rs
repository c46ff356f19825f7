//! The batch framework's keys in the state store. Values are JSON unless stated otherwise.
//!
//! | Key | Value |
//! |---|---|
//! | `format` | 3. Formats 1 and 2 have fewer members, statuses and keys, and are read as they are. |
//! | `last_job` | The number of the last job that was submitted |
//! | `job/<id>` | The [`Definition`]. It is deleted first, and keys of a job without it are removed at the next load. |
//! | `state/<id>` | The [`State`] |
//! | `input/<id>/<part>` | Bytes of the upload, until the job has succeeded |
//! | `tasks/<id>/<page>` | A binary [page](crate::progress) of task states |
//! | `previous/<id>/<page>` | The same for the last success of tasks that were retried afterwards |
//! | `sandbox/<id>/<number>` | Where an executor runs or ran |
//! | `timing/<id>/<number>` | When a live executor's tasks started, if they have a time limit |
//! | `tail/<id>/<position>` | The end of a failed task's output |
//! | `usage/<id>/<page>` | A binary [page](crate::usage) of what tasks have used |
//! | `max_usage/<id>` | The largest of those figures |
//! | `share/<submitter>` | The submitter's [past use](crate::fair_share) |
//! | `upload-references/v1/<id>` | The files that the masters keep for the job |

use std::collections::BTreeMap;

use mesos_driver::access::Capacity;
pub(crate) use mesos_framework::table::put_or_step_down as put;
use mesos_framework::{prelude::*, table::Budget};
use mesos_protocol::values::Blob;
use serde::de::DeserializeOwned;

use crate::{
    job::{Definition, Job, State, previous::PreviousRuns},
    model::JobId,
    progress::Progress,
    usage::Usages,
};

pub(crate) const LAST_JOB: &str = "last_job";
pub(crate) const DEFINITION: &str = "job";
pub(crate) const STATE: &str = "state";
pub(crate) const INPUT: &str = "input";
pub(crate) const TASKS: &str = "tasks";
pub(crate) const PREVIOUS: &str = "previous";
pub(crate) const SANDBOX: &str = "sandbox";
pub(crate) const TIMING: &str = "timing";
pub(crate) const TAIL: &str = "tail";
pub(crate) const USAGE: &str = "usage";
pub(crate) const MAX_USAGE: &str = "max_usage";
pub(crate) const SHARE_PREFIX: &str = "share/";

pub(crate) fn references_key(job: JobId) -> String {
    format!("{}{job}", mesos_protocol::uploads::REFERENCES_PREFIX)
}

pub(crate) fn key(kind: &str, job: JobId) -> String {
    format!("{kind}/{job}")
}

pub(crate) fn item_key(kind: &str, job: JobId, number: u32) -> String {
    format!("{kind}/{job}/{number}")
}

/// The bytes that are stored for a job.
pub(crate) fn size(job: JobId, step: &Step) -> usize {
    [DEFINITION, STATE, INPUT, TASKS, PREVIOUS, SANDBOX, TIMING, TAIL]
        .iter()
        .map(|kind| step.stored_size(&key(kind, job)))
        .sum()
}

/// A request for `bytes` more of the stored state.
pub(crate) fn capacity(bytes: usize, step: &Step) -> Capacity {
    Capacity { unit: "bytes of state", limit: step.max_stored_bytes(), used: step.stored_bytes(), requested: bytes }
}

pub(crate) fn load(stored: &Snapshot, step: &mut Step) -> Result<BTreeMap<JobId, Job>, LoadError> {
    let mut jobs = BTreeMap::new();
    for (id, definition) in stored.models::<Definition>(&format!("{DEFINITION}/"))? {
        let id = id.parse().map_err(|error| LoadError::new(format!("{DEFINITION}/{id}"), error))?;
        jobs.insert(id, load_job(id, definition, stored, step)?);
    }
    for kind in [STATE, INPUT, TASKS, PREVIOUS, SANDBOX, TIMING, TAIL, USAGE, MAX_USAGE] {
        for (rest, _) in stored.bytes(&format!("{kind}/")) {
            let id = rest.split('/').next().and_then(|id| id.parse().ok());
            let has_owner = id.and_then(|id| jobs.get(&id)).is_some_and(|job| kind != INPUT || !job.has_succeeded());
            if !has_owner {
                step.delete(format!("{kind}/{rest}"));
            }
        }
    }
    Ok(jobs)
}

fn load_job(id: JobId, definition: Definition, stored: &Snapshot, step: &mut Step) -> Result<Job, LoadError> {
    let state: State = stored.model(&key(STATE, id))?.ok_or_else(|| LoadError::new(key(STATE, id), "it is missing"))?;
    let mut job = Job::new(id, definition, state);
    let pages = Progress::load(job.spec().total(), items(stored, TASKS, id)?);
    let (progress, assigned) = pages.map_err(|why| LoadError::new(key(TASKS, id), why))?;
    job.progress = progress;
    let previous = PreviousRuns::load(job.spec().total(), items(stored, PREVIOUS, id)?);
    job.previous = previous.map_err(|why| LoadError::new(key(PREVIOUS, id), why))?;
    job.sandboxes = json_items(stored, SANDBOX, id)?;
    job.tails = json_items(stored, TAIL, id)?;
    job.usages = Usages::load(items(stored, USAGE, id)?, stored.model(&key(MAX_USAGE, id))?);
    if !job.has_succeeded() {
        job.input.parts = items(stored, INPUT, id)?.into_values().collect();
        if job.input.missing(&job.definition.spec.input) == 0 {
            job.accept_input(step);
        }
    }
    job.restore_executors(assigned, json_items(stored, TIMING, id)?, step);
    Ok(job)
}

fn items(stored: &Snapshot, kind: &str, job: JobId) -> Result<BTreeMap<u32, Blob>, LoadError> {
    let prefix = format!("{kind}/{job}/");
    let mut items = BTreeMap::new();
    for (number, value) in stored.bytes(&prefix) {
        items.insert(number.parse().map_err(|error| LoadError::new(format!("{prefix}{number}"), error))?, value.clone());
    }
    Ok(items)
}

fn json_items<T: DeserializeOwned>(stored: &Snapshot, kind: &str, job: JobId) -> Result<BTreeMap<u32, T>, LoadError> {
    let read = |(number, value): (u32, Blob)| match mesos_driver::json::exact_from_slice(&value) {
        Ok(value) => Ok((number, value)),
        Err(error) => Err(LoadError::new(item_key(kind, job, number), error)),
    };
    items(stored, kind, job)?.into_iter().map(read).collect()
}

/// Like [`put`], for bytes.
pub(crate) fn put_bytes(step: &mut Step, key: String, value: &[u8]) {
    step.put_bytes(key, value, Budget::AcceptedWork).expect("accepted work can be stored");
}
