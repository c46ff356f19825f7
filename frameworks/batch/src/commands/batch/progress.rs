//! The progress of a job that a command waits for, with an estimate of its end.

use std::time::Duration;

use mesos_client::{
    rest::Wait,
    status_line,
    table::{printable, since},
};

use super::views::shown_state;
use crate::model::{Counts, JobState, JobView};

fn done(counts: Counts) -> u32 {
    counts.succeeded + counts.failed + counts.cancelled
}

/// Measures how fast a job's tasks end.
pub(super) struct Pace {
    now: Duration,
    counts: Counts,
    /// When the job was first seen running, and how many tasks had ended then.
    baseline: Option<(Duration, u32)>,
    /// When the number of ended tasks last changed.
    changed: Duration,
}

impl Pace {
    pub(super) fn new(now: Duration) -> Pace {
        Pace { now, counts: Counts::default(), baseline: None, changed: now }
    }

    pub(super) fn observe(&mut self, now: Duration, state: JobState, counts: Counts) {
        if done(counts) != done(self.counts) {
            self.changed = now;
        }
        // Time without resources says nothing about the tasks, and a retry lowers the count.
        if state != JobState::Running || done(counts) < done(self.counts) {
            self.baseline = None;
        }
        if state == JobState::Running {
            self.baseline.get_or_insert((now, done(counts)));
        }
        self.now = now;
        self.counts = counts;
    }

    /// The time until the last task ends, at the average rate so far.
    pub(super) fn remaining(&self) -> Option<Duration> {
        self.remaining_at(self.now)
    }

    /// Unlike [`remaining`](Self::remaining), it does not recede while the job stalls.
    pub(super) fn expected_end(&self) -> Option<Duration> {
        Some(self.changed + self.remaining_at(self.changed)?)
    }

    fn remaining_at(&self, time: Duration) -> Option<Duration> {
        let (start, done_before) = self.baseline?;
        let left = self.counts.total.saturating_sub(done(self.counts));
        time.saturating_sub(start).saturating_mul(left).checked_div(done(self.counts) - done_before)
    }
}

pub(super) fn show(wait: &mut Wait<'_>, job: &JobView, remaining: Option<Duration>) {
    let status = status(job, remaining);
    wait.show(match job.state {
        _ if !wait.redraws() => format!("job {}: {status}", job.id),
        JobState::Running => format!("{} {status}", bar(job.counts)),
        _ => status,
    });
}

fn bar(counts: Counts) -> String {
    status_line::bar(done(counts).into(), counts.total.into())
}

fn status(job: &JobView, remaining: Option<Duration>) -> String {
    let counts = job.counts;
    let mut text = format!("{}/{} done", done(counts), counts.total);
    if counts.failed > 0 {
        text += &format!(", {} failed", counts.failed);
    }
    match job.state {
        JobState::Running => text += &format!(", {} running", counts.running),
        state => text += &format!(", {}", shown_state(state)),
    }
    if let Some(remaining) = remaining {
        text += &format!(", about {} left", since(remaining.as_secs_f64().ceil()));
    }
    if let Some(reason) = &job.message {
        text += &format!(": {}", printable(reason));
    }
    text
}

#[cfg(test)]
mod tests {
    use libprocess::time::secs;

    use super::*;
    use crate::commands::batch::views::tests::job;

    fn counts(succeeded: u32) -> Counts {
        Counts { total: 100, succeeded, ..Counts::default() }
    }

    #[test]
    fn estimate_ignores_queueing_and_earlier_results() {
        let mut pace = Pace::new(secs(0));
        pace.observe(secs(1), JobState::Queued, counts(40));
        pace.observe(secs(500), JobState::Running, counts(40));
        assert_eq!(pace.remaining(), None);
        pace.observe(secs(510), JobState::Running, counts(60));
        assert_eq!(pace.remaining(), Some(secs(20)));
        pace.observe(secs(515), JobState::Running, counts(60));
        assert_eq!(pace.expected_end(), Some(secs(530)));
        pace.observe(secs(520), JobState::Running, counts(10));
        assert_eq!(pace.remaining(), None);
    }

    #[test]
    fn status_has_the_estimate_or_the_reason() {
        let running = job(JobState::Running, Counts { running: 4, failed: 2, ..counts(48) });
        assert_eq!(bar(running.counts), "[##########----------]");
        assert_eq!(status(&running, Some(secs(75))), "50/100 done, 2 failed, 4 running, about 75 s left");
        let queued = JobView { message: Some("no agent has\n8 cpus".to_owned()), ..job(JobState::Queued, counts(0)) };
        assert_eq!(status(&queued, None), "0/100 done, waiting: no agent has 8 cpus");
    }
}
