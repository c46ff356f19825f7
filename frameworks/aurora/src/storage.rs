//! The stored keys, in format 1. Every value is JSON, and `GROUP` is `ROLE:ENVIRONMENT:NAME`.
//!
//! | Key | Value |
//! |---|---|
//! | `job/GROUP` | A job's instances and cron schedule |
//! | `config/GROUP/VERSION` | A task configuration that the job uses |
//! | `task/GROUP/INSTANCE` | An instance's active task |
//! | `update/GROUP` | The job's active update |
//! | `quota/ROLE` | A role's quota |
//! | `host/NAME` | A host under maintenance |
//! | `history/task/N`, `history/update/N` | What has ended, without the executor's data |

use std::{collections::BTreeMap, str::FromStr};

pub(crate) use mesos_framework::table::put_or_step_down as put;
use mesos_framework::{
    history::{History, Retention},
    prelude::*,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::model::{JobUpdateDetails, ScheduledTask};

pub(crate) const JOBS: &str = "job/";
pub(crate) const CONFIGS: &str = "config/";
pub(crate) const TASKS: &str = "task/";
pub(crate) const UPDATES: &str = "update/";
pub(crate) const QUOTAS: &str = "quota/";
pub(crate) const HOSTS: &str = "host/";

const DAY: u64 = 24 * 60 * 60;
const TASK_RETENTION: Retention = Retention::new(100, 8 << 20, secs(2 * DAY));
const UPDATE_RETENTION: Retention = Retention::new(10, 8 << 20, secs(30 * DAY));

/// A record of the history. The Mesos role decides who may see it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Ended<T> {
    pub(crate) role: Role,
    pub(crate) record: T,
}

/// The owner of a record is its job's group.
pub(crate) struct Archive {
    pub(crate) tasks: History<Ended<ScheduledTask>>,
    pub(crate) updates: History<Ended<JobUpdateDetails>>,
}

impl Archive {
    pub(crate) fn load(stored: &Snapshot) -> Result<Archive, LoadError> {
        Ok(Archive {
            tasks: History::load(stored, "history/task/", TASK_RETENTION)?,
            updates: History::load(stored, "history/update/", UPDATE_RETENTION)?,
        })
    }
}

/// Reads a job's keys that end in a number.
pub(crate) fn numbered<N: FromStr + Ord, T: DeserializeOwned>(
    stored: &Snapshot,
    prefix: &str,
    group: &str,
) -> Result<BTreeMap<N, T>, LoadError> {
    let prefix = format!("{prefix}{group}/");
    let parse = |(name, value): (String, T)| match name.parse() {
        Ok(number) => Ok((number, value)),
        Err(_) => Err(LoadError::new(format!("{prefix}{name}"), "expected a number")),
    };
    stored.list(&prefix)?.into_iter().map(parse).collect()
}

/// The time in the API's unit.
pub(crate) fn now_millis(step: &Step) -> u64 {
    step.now().as_millis() as u64
}
