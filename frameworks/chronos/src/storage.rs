//! Chronos' keys in the state store, and batches of writes to them.
//!
//! | Key | JSON value |
//! |---|---|
//! | `format` | 1 |
//! | `job/<name>` | The definition |
//! | `state/<name>` | Schedule position, counters and active runs |
//! | `history/<sequence>/<name>` | One finished attempt or skipped run |

use std::collections::BTreeMap;

use mesos_driver::state::{Entry, Write};
use mesos_protocol::messages::state::{MAX_BATCH_BYTES, MAX_BATCH_WRITES};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    definition::Definition,
    history::History,
    job::{Job, State},
    schedule::Schedule,
};

const FORMAT: u32 = 1;

#[derive(Debug, thiserror::Error)]
#[error("cannot load Chronos' stored key {key}: {why}; run the version that wrote it, or set another --zk_path")]
pub(crate) struct LoadError {
    key: String,
    why: String,
}

pub(crate) fn format() -> Write {
    put("format".into(), &FORMAT)
}

pub(crate) fn job_key(name: &str) -> String {
    format!("job/{name}")
}

pub(crate) fn state_key(name: &str) -> String {
    format!("state/{name}")
}

pub(crate) fn history_key(sequence: u64, name: &str) -> String {
    format!("history/{sequence:020}/{name}")
}

pub(crate) fn put(key: String, value: &impl Serialize) -> Write {
    Write::put(key, serde_json::to_vec(value).expect("stored maps have string keys"))
}

pub(crate) fn size(write: &Write) -> usize {
    write.key.len() + write.value.as_ref().map_or(0, |value| value.len())
}

pub(crate) fn load(entries: &[Entry]) -> Result<(Vec<Job>, History), LoadError> {
    let values: BTreeMap<&str, &[u8]> = entries.iter().map(|entry| (entry.key.as_str(), &*entry.value)).collect();
    let (mut jobs, mut history) = (Vec::new(), History::default());
    for (&key, value) in &values {
        let failed = |why: String| LoadError { key: key.to_owned(), why };
        match key.split('/').collect::<Vec<_>>()[..] {
            ["format"] if read::<u32>(&values, key)? != FORMAT => return Err(failed("unknown format version".into())),
            ["history", sequence, name] => {
                let sequence = sequence.parse().map_err(|_| failed("invalid sequence number".into()))?;
                history.restore(sequence, name, read(&values, key)?, key.len() + value.len());
            }
            ["job", name] => {
                let (definition, state): (Definition, State) = (read(&values, key)?, read(&values, &state_key(name))?);
                let parse = || Schedule::parse(&definition.schedule, &definition.schedule_time_zone, state.cursor.since);
                let schedule =
                    definition.parents.is_empty().then(parse).transpose().map_err(|error| failed(error.to_string()))?;
                jobs.push(Job { definition, schedule, state, waiting_for: None });
            }
            _ => {}
        }
    }
    Ok((jobs, history))
}

fn read<T: DeserializeOwned>(values: &BTreeMap<&str, &[u8]>, key: &str) -> Result<T, LoadError> {
    let value = values.get(key).copied().unwrap_or_default();
    serde_json::from_slice(value).map_err(|error| LoadError { key: key.to_owned(), why: error.to_string() })
}

/// Uncommitted writes, packed into as few batches as the store's limits allow.
#[derive(Default)]
pub(crate) struct Batches {
    full: Vec<Vec<Write>>,
    open: BTreeMap<String, Write>,
    open_bytes: usize,
}

impl Batches {
    /// Adds writes that must be committed together.
    pub(crate) fn push(&mut self, writes: Vec<Write>) {
        let bytes: usize = writes.iter().map(size).sum();
        if self.open.len() + writes.len() > MAX_BATCH_WRITES || self.open_bytes + bytes > MAX_BATCH_BYTES {
            self.seal();
        }
        self.open_bytes += bytes;
        self.open.extend(writes.into_iter().map(|write| (write.key.clone(), write)));
    }

    /// Starts a new batch.
    pub(crate) fn seal(&mut self) {
        if !self.open.is_empty() {
            self.full.push(std::mem::take(&mut self.open).into_values().collect());
            self.open_bytes = 0;
        }
    }

    pub(crate) fn take(&mut self) -> Vec<Vec<Write>> {
        self.seal();
        std::mem::take(&mut self.full)
    }
}
