//! What the manual promises about the end of each typed task.

use std::collections::BTreeMap;

use super::program::{Action, Bulk, Ending, Listing, Outside, Payload, RETRIES, Script};

const MAX_RESULT_BYTES: usize = 1 << 20;
const MAX_ROW_BYTES: usize = 1020 << 10;

struct Job {
    script: Script,
    was_cancelled: bool,
    was_killed: bool,
}

#[derive(Default)]
pub(super) struct Model {
    jobs: Vec<Job>,
    pub(super) bulks: Vec<Bulk>,
    pub(super) has_faults: bool,
    /// How often a process has died. For a task that runs alone, each may use a retry.
    pub(super) aborts: u32,
}

impl Model {
    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    pub(super) fn on_submit(&mut self, script: &Script) -> usize {
        self.jobs.push(Job { script: script.clone(), was_cancelled: false, was_killed: false });
        self.jobs.len() - 1
    }

    pub(super) fn on_cancel(&mut self, job: usize) {
        self.jobs[job].was_cancelled = true;
    }

    pub(super) fn on_kill(&mut self, job: usize) {
        self.jobs[job].was_killed = true;
    }

    pub(super) fn endless_jobs(&self) -> Vec<usize> {
        (0..self.len()).filter(|job| is_endless(&self.jobs[*job].script)).collect()
    }

    pub(super) fn check(&self, listing: &Listing, outside: &Outside) {
        assert_eq!(listing.rows.len(), self.len(), "an accepted job is lost; ");
        let accepted = self.bulks.iter().enumerate().filter(|(_, bulk)| is_accepted(bulk));
        let bulk_bytes = BTreeMap::from_iter(accepted.map(|(number, bulk)| (number, stored_bytes(number, bulk))));
        assert_eq!(listing.bulk_bytes, bulk_bytes, "a transaction is not stored whole or not at all; ");
        for (number, job) in self.jobs.iter().enumerate() {
            let endings = &listing.rows[&number.to_string()].endings;
            let [ending] = &endings[..] else {
                panic!("a result is not committed once; job {number} has {}", endings.len())
            };
            let failures = outside.failures.get(&number).copied().unwrap_or(0);
            let is_too_large = matches!(job.script.payload, Payload::Size(size) if size > MAX_RESULT_BYTES);
            let is_right = match ending {
                Ending::Stored(tally) => {
                    // The encoding tells NaN from other numbers, and 0 from -0.
                    let encode = |payload| libprocess::codec::encode(payload).unwrap();
                    let has_payload = encode(&tally.payload) == encode(&job.script.payload.expanded());
                    (tally.passed, tally.failed) == (number + 1, 0) && has_payload && !is_endless(&job.script)
                }
                Ending::Refused => !has_json_form(&job.script.payload) && !is_too_large,
                Ending::Failed(_) => failures + self.aborts > RETRIES || is_too_large,
                Ending::Cancelled => job.was_cancelled,
                Ending::Killed => job.was_killed,
            };
            assert!(is_right, "a job has the wrong ending; job {number} has {:.300}", format!("{ending:?}"));
            if !self.has_faults {
                check_attempts(number, outside, is_too_large);
            }
        }
    }
}

/// Without faults, a task runs again only after its own failure, and then from its last checkpoint.
fn check_attempts(job: usize, outside: &Outside, always_fails: bool) {
    let attempts = Vec::from_iter(outside.attempts.iter().filter(|attempt| attempt.job == job));
    let failures = if always_fails { RETRIES } else { outside.failures.get(&job).copied().unwrap_or(0) };
    assert!(attempts.len() as u32 <= 1 + failures.min(RETRIES), "a task runs too often; job {job}");
    for pair in attempts.windows(2) {
        assert_eq!(pair[1].resumed_at, pair[0].saved, "a retry lacks the last checkpoint; job {job}");
    }
}

pub(super) fn is_accepted(bulk: &Bulk) -> bool {
    bulk.is_divided || (bulk.keys <= 1024 && bulk.keys * bulk.value_bytes < 1 << 20)
}

/// Each key counts 64 bytes extra.
fn stored_bytes(number: usize, bulk: &Bulk) -> usize {
    (0..bulk.keys).map(|key| format!("bulk/{number}/{key}").len() + bulk.value_bytes + 64).sum()
}

fn is_endless(script: &Script) -> bool {
    script.actions.iter().any(|action| matches!(action, Action::Idle | Action::Hang))
}

fn has_json_form(payload: &Payload) -> bool {
    match payload {
        Payload::Float(number) | Payload::Optional(Some(Some(number))) => number.is_finite(),
        Payload::Optional(Some(None)) => false,
        Payload::Pairs(pairs) => pairs.is_empty(),
        Payload::List(items) => items.iter().all(has_json_form),
        // Each byte takes three digits and a comma.
        Payload::Size(size) => 4 * size < MAX_ROW_BYTES,
        Payload::Unit | Payload::Optional(None) | Payload::Text(_) | Payload::Bytes(_) => true,
    }
}
