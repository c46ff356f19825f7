//! Each submitter's past use, which decays with a half-life.
//!
//! An account is stored whenever its slots change. Its value at any later time follows from those slots, so a new leader
//! loses nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    f64::consts::LN_2,
    time::Duration,
};

use mesos_framework::prelude::*;
use serde::{Deserialize, Serialize};

use crate::{
    job::Job,
    storage::{self, SHARE_PREFIX},
};

/// In the order of the queue, a slot counts like this much past use, or like one half-life if that is shorter.
const HORIZON: Duration = mins(60);
const REFRESH_INTERVAL: Duration = secs(5);
/// An account without slots is deleted below this value.
const MIN_CPU_SECONDS: f64 = 0.01;
/// Beyond this number, the smallest accounts without slots are deleted.
const MAX_IDLE_ACCOUNTS: usize = 4096;

#[derive(Default, Serialize, Deserialize)]
struct Account {
    cpu_seconds: f64,
    /// The time of that value.
    at: Duration,
    /// Of the submitter's slots, in thousandths of a CPU.
    #[serde(skip)]
    weight: u64,
}

impl Account {
    fn advance(&mut self, now: Duration, half_life: Duration) {
        let mean_life = half_life.as_secs_f64() / LN_2;
        let decayed_part = -(-now.saturating_sub(self.at).as_secs_f64() / mean_life).exp_m1();
        // With constant slots, the value approaches this one.
        let limit = self.weight as f64 / 1000.0 * mean_life;
        self.cpu_seconds += (limit - self.cpu_seconds) * decayed_part;
        self.at = now;
    }

    fn past_weight(&self, half_life: Duration) -> u64 {
        (self.cpu_seconds * 1000.0 / HORIZON.min(half_life).as_secs_f64()).round() as u64
    }
}

pub(crate) struct FairShare {
    /// Zero turns the accounts off.
    half_life: Duration,
    accounts: BTreeMap<String, Account>,
    /// The accounts to store with the next commit.
    changed: BTreeSet<String>,
    refreshed_at: Duration,
}

impl FairShare {
    pub(crate) fn load<'a>(
        half_life: Duration,
        stored: &Snapshot,
        jobs: impl Iterator<Item = &'a Job>,
        step: &mut Step,
    ) -> Result<FairShare, LoadError> {
        let mut shares =
            FairShare { half_life, accounts: BTreeMap::new(), changed: BTreeSet::new(), refreshed_at: Duration::ZERO };
        if half_life.is_zero() {
            // Otherwise a later leader with a half-life would charge its slots for all the time in between.
            for (submitter, _) in stored.bytes(SHARE_PREFIX) {
                step.delete(format!("{SHARE_PREFIX}{submitter}"));
            }
            return Ok(shares);
        }
        shares.accounts = stored.models(SHARE_PREFIX)?;
        for job in jobs.filter(|job| job.executors.slots() > 0) {
            shares.account_to_change(job, step).weight += slot_weight(job) * u64::from(job.executors.slots());
        }
        shares.refresh(step);
        Ok(shares)
    }

    pub(crate) fn cpu_seconds(&self, submitter: &str) -> f64 {
        self.accounts.get(submitter).map_or(0.0, |account| account.cpu_seconds)
    }

    fn account_to_change(&mut self, job: &Job, step: &Step) -> &mut Account {
        let submitter = &job.definition.submitter;
        self.changed.insert(submitter.clone());
        self.accounts.entry(submitter.clone()).or_insert(Account { at: step.now(), ..Account::default() })
    }

    pub(crate) fn on_change(&mut self, job: &Job, slots_before: u32, step: &mut Step) {
        let half_life = self.half_life;
        if half_life.is_zero() || job.executors.slots() == slots_before {
            return;
        }
        let weight = slot_weight(job);
        let account = self.account_to_change(job, step);
        account.advance(step.now(), half_life);
        account.weight += weight * u64::from(job.executors.slots());
        account.weight -= weight * u64::from(slots_before);
        step.set_past_use(&job.definition.submitter, Some(account.past_weight(half_life)));
    }

    pub(crate) fn before_commit(&mut self, step: &mut Step) {
        for submitter in std::mem::take(&mut self.changed) {
            storage::put(step, format!("{SHARE_PREFIX}{submitter}"), &self.accounts[&submitter]);
        }
        if step.now().abs_diff(self.refreshed_at) >= REFRESH_INTERVAL {
            self.refresh(step);
        }
    }

    fn refresh(&mut self, step: &mut Step) {
        self.refreshed_at = step.now();
        let mut idle = Vec::new();
        for (submitter, account) in &mut self.accounts {
            account.advance(step.now(), self.half_life);
            step.set_past_use(submitter, Some(account.past_weight(self.half_life)));
            if account.weight == 0 {
                idle.push((account.cpu_seconds, submitter.clone()));
            }
        }
        idle.sort_by(|one, other| other.0.total_cmp(&one.0));
        let kept = idle.partition_point(|(cpu_seconds, _)| *cpu_seconds >= MIN_CPU_SECONDS).min(MAX_IDLE_ACCOUNTS);
        for (_, submitter) in &idle[kept..] {
            self.accounts.remove(submitter);
            step.set_past_use(submitter, None);
            step.delete(format!("{SHARE_PREFIX}{submitter}"));
        }
    }
}

fn slot_weight(job: &Job) -> u64 {
    job.definition.demand(1).unit_weight()
}
