//! The last successful run of the tasks that a user has retried, whose results a failing retry must not cost.

use std::collections::{BTreeMap, BTreeSet};

use libprocess::collections::Collect;
use mesos_protocol::values::Blob;

use crate::progress::{Cell, Progress};

pub(crate) struct PreviousRuns {
    /// The other tasks count as waiting.
    pub(crate) progress: Progress,
    executors: BTreeSet<u32>,
}

impl PreviousRuns {
    pub(super) fn new(total: u32) -> PreviousRuns {
        PreviousRuns { progress: Progress::new(total), executors: BTreeSet::new() }
    }

    pub(crate) fn load(total: u32, pages: BTreeMap<u32, Blob>) -> Result<PreviousRuns, String> {
        if pages.is_empty() {
            return Ok(PreviousRuns::new(total));
        }
        let (progress, _) = Progress::load(total, pages)?;
        let executors = progress.cells(0).map(|(_, cell)| cell.executor).collect_set();
        Ok(PreviousRuns { progress, executors })
    }

    pub(super) fn keep(&mut self, position: u32, cell: Cell) {
        self.progress.set(position, cell);
        self.executors.insert(cell.executor);
    }

    /// Whether this executor has such results. It would overwrite them if it ran the retry.
    pub(super) fn are_on(&self, executor: u32) -> bool {
        self.executors.contains(&executor)
    }
}
