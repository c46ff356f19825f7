//! When a queued job is expected to start, and why it is behind another.

use std::time::Duration;

use mesos_driver::access::Approver;
use mesos_framework::{
    offers::{Forecast, Precedence, Prospect},
    prelude::*,
};

use crate::{Batch, api, job::Job};

/// A forecast is reused for this long for each unit of its cost, so that requests cannot keep the scheduler busy.
const REUSE_PER_COST: Duration = Duration::from_micros(200);

#[derive(Default)]
pub(crate) struct CachedForecast {
    forecast: Forecast,
    made_at: Duration,
}

impl Batch {
    pub(crate) fn prospect(&self, job: &Job, step: &Step) -> Prospect {
        let mut cached = self.forecast.borrow_mut();
        if step.now().abs_diff(cached.made_at) > REUSE_PER_COST * cached.forecast.cost as u32 {
            let end_of = |slot: &Task| self.job_of(&slot.owner)?.expected_end(slot, step.now());
            let forecast = step.forecast(end_of, |owner| self.job_of(owner)?.expected_slot_time());
            *cached = CachedForecast { forecast, made_at: step.now() };
        }
        cached.forecast.prospects.get(&job.owner).cloned().unwrap_or_default()
    }

    pub(crate) fn why_behind(&self, job: &Job, prospect: &Prospect, approver: &Approver) -> Option<String> {
        if prospect.exceeds_cluster {
            return Some("it is too large even for the idle cluster".to_owned());
        }
        let (owner, precedence) = prospect.behind.as_ref()?;
        let ahead = self.job_of(owner)?;
        if !approver.sees_workload(&api::workload(ahead)) {
            return Some("behind another job".to_owned());
        }
        let own = &job.definition.submitter;
        let other = &ahead.definition.submitter;
        let reason = match precedence {
            // The figures include the use in other roles.
            Precedence::PastUse if approver.serves_all_roles() => {
                let [more, less] = [own, other].map(|submitter| cpu_time(self.fair_share.cpu_seconds(submitter)));
                format!("fair share: {own} has used {more}, {other} {less}")
            }
            Precedence::PastUse => format!("fair share: {own} has used more than {other}"),
            Precedence::CurrentUse => format!("fair share: {own} is using more than {other}"),
            Precedence::Preemption => "running jobs are giving up slots for it".to_owned(),
            Precedence::Priority => "higher priority".to_owned(),
            Precedence::Age => "submitted earlier".to_owned(),
            _ => return Some(format!("behind job {owner}")),
        };
        Some(format!("behind job {owner} ({reason})"))
    }
}

fn cpu_time(seconds: f64) -> String {
    match seconds {
        0.0 => "nothing".to_owned(),
        ..3600.0 => format!("{:.1} CPU minutes", seconds / 60.0),
        _ => format!("{:.1} CPU hours", seconds / 3600.0),
    }
}
