//! The progress of a job that a command waits for: an estimate, the polling interval and the display.

use std::{
    io::{self, Write},
    time::Duration,
};

use libprocess::time::{millis, secs};
use mesos_client::{
    status_line::{self, StatusLine},
    table::{printable, since},
};

use super::views::shown_state;
use crate::model::{Counts, JobState, JobView};

const MIN_PAUSE: Duration = millis(50);
const MAX_PAUSE: Duration = secs(1);
/// Polling adds at most about one part in this many to the time of a wait.
const PAUSE_DIVISOR: u32 = 20;
/// Without a terminal, the time before the first line. It doubles after each line, up to [`MAX_LINE_INTERVAL`].
const MIN_LINE_INTERVAL: Duration = secs(2);
const MAX_LINE_INTERVAL: Duration = secs(60);

fn done(counts: Counts) -> u32 {
    counts.succeeded + counts.failed + counts.cancelled
}

/// Measures how fast a job's tasks end.
pub(super) struct Pace {
    started: Duration,
    now: Duration,
    counts: Counts,
    /// When the job was first seen running, and how many tasks had ended then.
    baseline: Option<(Duration, u32)>,
    /// When the number of ended tasks last changed.
    changed: Duration,
}

impl Pace {
    pub(super) fn new(now: Duration) -> Pace {
        Pace { started: now, now, counts: Counts::default(), baseline: None, changed: now }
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
        let (start, done_before) = self.baseline?;
        let left = self.counts.total.saturating_sub(done(self.counts));
        (self.now - start).saturating_mul(left).checked_div(done(self.counts) - done_before)
    }

    /// The time until the next poll. It grows with the wait, and shrinks when the end is near, unless the job stalls.
    pub(super) fn pause(&self) -> Duration {
        let usual = (self.now - self.started) / PAUSE_DIVISOR;
        let stalled = (self.now - self.changed) / PAUSE_DIVISOR;
        let pause = self.remaining().map_or(usual, |remaining| usual.min(remaining / 2));
        pause.max(stalled).clamp(MIN_PAUSE, MAX_PAUSE)
    }
}

/// Shows progress on stderr: one line that is redrawn on a terminal, and otherwise occasional lines.
pub(super) struct Display {
    line: Option<StatusLine>,
    next_line: Duration,
    interval: Duration,
}

impl Display {
    pub(super) fn new(now: Duration) -> Display {
        Display { line: StatusLine::on_terminal(), next_line: now + MIN_LINE_INTERVAL, interval: MIN_LINE_INTERVAL }
    }

    pub(super) fn update(&mut self, now: Duration, job: &JobView, remaining: Option<Duration>) {
        let status = status(job, remaining);
        if let Some(line) = &mut self.line {
            let text = if job.state == JobState::Running { format!("{} {status}", bar(job.counts)) } else { status };
            line.draw(&text);
        } else if now >= self.next_line {
            self.interval = (self.interval * 2).min(MAX_LINE_INTERVAL);
            self.next_line = now + self.interval;
            // The wait goes on without a reader of stderr.
            let _ = writeln!(io::stderr(), "job {}: {status}", job.id);
        }
    }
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
        pace.observe(secs(520), JobState::Running, counts(10));
        assert_eq!(pace.remaining(), None);
    }

    #[test]
    fn polls_are_quick_at_first_and_near_the_end() {
        let mut pace = Pace::new(secs(0));
        let mut pause = |now, succeeded| {
            pace.observe(now, JobState::Running, counts(succeeded));
            pace.pause()
        };
        assert_eq!(pause(secs(0), 0), MIN_PAUSE);
        assert_eq!(pause(secs(4), 8), millis(200));
        assert_eq!(pause(secs(25), 50), MAX_PAUSE);
        assert_eq!(pause(millis(49_500), 99), millis(250));
        assert_eq!(pause(secs(70), 99), MAX_PAUSE);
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
