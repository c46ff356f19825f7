//! Chooses the ended jobs to remove.
//!
//! Jobs whose collected files nobody has fetched count apart from the others, so that no number of other jobs displaces
//! them. Within each of the two classes, the submitter with the most jobs loses its oldest.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{job::Job, model::JobId};

/// When a job ended, and its number.
type End = (Duration, JobId);

#[derive(Default)]
struct Class {
    by_submitter: BTreeMap<String, BTreeSet<End>>,
    len: usize,
}

impl Class {
    fn excess(&self, limit: usize) -> Vec<JobId> {
        let count = self.len.saturating_sub(limit);
        if count == 0 {
            return Vec::new();
        }
        // A job's rank is the number of jobs that its submitter has from this one on.
        let mut ranked = Vec::new();
        for jobs in self.by_submitter.values() {
            ranked.extend(jobs.iter().take(count).enumerate().map(|(older, end)| (Reverse(jobs.len() - older), *end)));
        }
        ranked.sort_unstable();
        ranked.into_iter().take(count).map(|(_, (_, id))| id).collect()
    }
}

/// The jobs that have ended.
#[derive(Default)]
pub(super) struct Ended {
    unfetched: Class,
    others: Class,
}

impl Ended {
    pub(super) fn len(&self) -> usize {
        self.unfetched.len + self.others.len
    }

    fn class_of(&mut self, job: &Job) -> &mut Class {
        if job.has_unfetched_files() { &mut self.unfetched } else { &mut self.others }
    }

    /// Ignores a job that has not ended.
    pub(super) fn insert(&mut self, job: &Job) {
        let Some(time) = job.state.ended else { return };
        let class = self.class_of(job);
        if class.by_submitter.entry(job.definition.submitter.clone()).or_default().insert((time, job.id)) {
            class.len += 1;
        }
    }

    /// The job must be as it was inserted.
    pub(super) fn remove(&mut self, job: &Job) {
        let Some(time) = job.state.ended else { return };
        let class = self.class_of(job);
        let Some(jobs) = class.by_submitter.get_mut(&job.definition.submitter) else { return };
        if jobs.remove(&(time, job.id)) {
            class.len -= 1;
        }
        if jobs.is_empty() {
            class.by_submitter.remove(&job.definition.submitter);
        }
    }

    /// The jobs to remove, so that each class has at most `limit`.
    pub(super) fn excess(&self, limit: usize) -> Vec<JobId> {
        [self.unfetched.excess(limit), self.others.excess(limit)].concat()
    }
}
