//! Chronos' keys in the state store. The runs name their tasks, so the library stores no task records.
//!
//! | Key | JSON value |
//! |---|---|
//! | `format` | 1 |
//! | `job/<name>` | The definition |
//! | `state/<name>` | Schedule position, counters and active runs |
//! | `history/<sequence>/<name>` | One finished attempt or skipped run |

pub(crate) use mesos_framework::table::put_or_step_down as put;
use mesos_framework::table::{LoadError, Snapshot};

use crate::{
    definition::Definition,
    history::History,
    job::{Job, State},
    schedule::Schedule,
};

const JOB_PREFIX: &str = "job/";
const HISTORY_PREFIX: &str = "history/";

pub(crate) fn job_key(name: &str) -> String {
    format!("{JOB_PREFIX}{name}")
}

pub(crate) fn state_key(name: &str) -> String {
    format!("state/{name}")
}

pub(crate) fn history_key(sequence: u64, name: &str) -> String {
    format!("{HISTORY_PREFIX}{sequence:020}/{name}")
}

pub(crate) fn load_jobs(stored: &Snapshot) -> Result<Vec<Job>, LoadError> {
    let mut jobs = Vec::new();
    for (name, definition) in stored.models::<Definition>(JOB_PREFIX)? {
        let state: State =
            stored.model(&state_key(&name))?.ok_or_else(|| LoadError::new(state_key(&name), "it is missing"))?;
        let parse = || Schedule::parse(&definition.schedule, &definition.schedule_time_zone, state.cursor.since);
        let schedule = definition.parents.is_empty().then(parse).transpose();
        let schedule = schedule.map_err(|error| LoadError::new(job_key(&name), error))?;
        jobs.push(Job { definition, schedule, state });
    }
    Ok(jobs)
}

pub(crate) fn load_history(stored: &Snapshot) -> Result<History, LoadError> {
    let mut history = History::default();
    for (rest, value) in stored.bytes(HISTORY_PREFIX) {
        let key = format!("{HISTORY_PREFIX}{rest}");
        let Some((Ok(sequence), name)) = rest.split_once('/').map(|(sequence, name)| (sequence.parse(), name)) else {
            return Err(LoadError::new(key, "invalid sequence number"));
        };
        let entry = mesos_driver::json::exact_from_slice(value).map_err(|error| LoadError::new(&key, error))?;
        history.restore(sequence, name, entry, key.len() + value.len());
    }
    Ok(history)
}
