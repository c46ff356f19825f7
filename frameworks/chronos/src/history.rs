//! Finished and skipped runs, limited per job and in total.

use std::collections::{BTreeMap, VecDeque};

use libprocess::collections::LookupMap;
use mesos_framework::{Step, table};
use serde::{Deserialize, Serialize};

use crate::{job::Task, storage, time::Millis};

const MAX_PER_JOB: usize = 100;
const MAX_BYTES: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    Success,
    Failure,
    Lost,
    Killed,
    Skipped,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) due: Millis,
    /// The last due time, if the entry stands for a range of missed runs.
    pub(crate) until: Option<Millis>,
    pub(crate) attempt: u32,
    pub(crate) task: Option<Task>,
    pub(crate) ended: Millis,
    pub(crate) outcome: Outcome,
    pub(crate) message: String,
}

impl Entry {
    pub(crate) fn skipped(due: Millis, ended: Millis, message: String) -> Entry {
        Entry { due, until: None, attempt: 0, task: None, ended, outcome: Outcome::Skipped, message }
    }
}

#[derive(Default)]
pub(crate) struct History {
    /// Each job's entries with their sequence numbers, oldest first.
    entries: LookupMap<String, VecDeque<(u64, Entry)>>,
    /// The job and stored size of each sequence number.
    order: BTreeMap<u64, (String, usize)>,
    bytes: usize,
}

impl History {
    /// Newest first.
    pub(crate) fn of<'a>(&'a self, job: &str) -> impl Iterator<Item = &'a Entry> + use<'a> {
        self.entries.get(job).into_iter().flat_map(|entries| entries.iter().rev()).map(|(_, entry)| entry)
    }

    /// Adds a stored entry. Sequence numbers must ascend.
    pub(crate) fn restore(&mut self, sequence: u64, job: &str, entry: Entry, bytes: usize) {
        self.entries.entry(job.to_owned()).or_default().push_back((sequence, entry));
        self.order.insert(sequence, (job.to_owned(), bytes));
        self.bytes += bytes;
    }

    pub(crate) fn push(&mut self, job: &str, entry: Entry, step: &mut Step) {
        let sequence = self.order.last_key_value().map_or(0, |(last, _)| last + 1);
        let key = storage::history_key(sequence, job);
        let bytes = key.len() + table::size(&entry);
        storage::put(step, key, &entry);
        self.restore(sequence, job, entry, bytes);
        if self.entries[job].len() > MAX_PER_JOB {
            self.pop(job, step);
        }
        while self.bytes > MAX_BYTES
            && let Some((oldest, _)) = self.order.values().next().cloned()
        {
            self.pop(&oldest, step);
        }
    }

    pub(crate) fn remove(&mut self, job: &str, step: &mut Step) {
        for (sequence, _) in self.entries.remove(job).unwrap_or_default() {
            self.delete(sequence, step);
        }
    }

    fn pop(&mut self, job: &str, step: &mut Step) {
        if let Some((sequence, _)) = self.entries.get_mut(job).and_then(VecDeque::pop_front) {
            self.delete(sequence, step);
        }
    }

    fn delete(&mut self, sequence: u64, step: &mut Step) {
        if let Some((job, bytes)) = self.order.remove(&sequence) {
            self.bytes -= bytes;
            step.delete(storage::history_key(sequence, &job));
        }
    }
}
