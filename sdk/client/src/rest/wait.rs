//! Paces a command that polls a scheduler until a change is complete, and shows its progress on stderr.

use std::{
    io::{self, Write},
    time::Duration,
};

use libprocess::{
    Node,
    time::{millis, secs},
};
use mesos_protocol::units::display_duration;

use crate::{failure::Failure, status_line::StatusLine};

const MIN_PAUSE: Duration = millis(50);
const MAX_PAUSE: Duration = secs(1);
/// Polling adds at most about one part in this many to the time of a wait.
const PAUSE_DIVISOR: u32 = 20;
/// The time between lines grows with the wait too, since the progress of a large change differs with every poll.
const MIN_REPORT_INTERVAL: Duration = secs(1);
const MAX_REPORT_INTERVAL: Duration = secs(60);
/// A wait with a status line prints nothing into a file if it ends sooner.
const QUIET_PERIOD: Duration = secs(2);

pub struct Wait<'a> {
    node: &'a Node,
    started: Duration,
    timeout: Option<Duration>,
    expected_end: Option<Duration>,
    line: Option<StatusLine>,
    reported: String,
    next_report: Duration,
}

impl<'a> Wait<'a> {
    pub fn new(node: &'a Node, timeout: Option<Duration>) -> Wait<'a> {
        let started = node.clock().now();
        Wait { node, started, timeout, expected_end: None, line: None, reported: String::new(), next_report: started }
    }

    /// For progress of which only the latest matters. A terminal shows it in one line.
    pub fn with_status_line(self) -> Wait<'a> {
        Wait { line: StatusLine::on_terminal(), next_report: self.started + QUIET_PERIOD, ..self }
    }

    /// Whether progress is redrawn in place.
    pub fn redraws(&self) -> bool {
        self.line.is_some()
    }

    pub fn is_over(&self) -> bool {
        self.timeout.is_some_and(|timeout| self.node.clock().now() - self.started >= timeout)
    }

    /// Polls more often around this time of the node's clock.
    pub fn expect_end(&mut self, time: Option<Duration>) {
        self.expected_end = time;
    }

    /// Sleeps until the next poll.
    pub async fn pause(&self) {
        self.node.sleep(pause(self.started, self.node.clock().now(), self.expected_end)).await;
    }

    /// Shows the progress, if it is new.
    pub fn show(&mut self, progress: String) {
        let now = self.node.clock().now();
        if let Some(line) = &mut self.line {
            line.draw(&progress);
        } else if progress != self.reported && now >= self.next_report {
            // The wait goes on without a reader of stderr.
            let _ = writeln!(io::stderr(), "{progress}");
            self.reported = progress;
            self.next_report = now + ((now - self.started) / PAUSE_DIVISOR).clamp(MIN_REPORT_INTERVAL, MAX_REPORT_INTERVAL);
        }
    }

    /// Ends a wait that has succeeded, so that its last line does not tell of an unfinished change.
    pub fn finish(self) {
        if !self.reported.is_empty() {
            let _ = writeln!(io::stderr(), "done");
        }
    }

    /// Shows the progress, and pauses. After the timeout it fails, with `lead_in` before the progress.
    pub async fn report(&mut self, lead_in: &str, progress: String) -> Result<(), Failure> {
        if self.is_over() {
            let timeout = display_duration(self.timeout.unwrap_or_default());
            return Err(Failure::new(format!("stopped waiting after {timeout}, but {lead_in} {progress}")));
        }
        self.show(progress);
        self.pause().await;
        Ok(())
    }
}

fn pause(started: Duration, now: Duration, expected_end: Option<Duration>) -> Duration {
    let usual = (now - started) / PAUSE_DIVISOR;
    let pause = match expected_end {
        Some(end) if now < end => usual.min((end - now) / 2),
        Some(end) => (now - end) / PAUSE_DIVISOR,
        None => usual,
    };
    pause.clamp(MIN_PAUSE, MAX_PAUSE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_are_quick_at_first_and_near_the_end() {
        let pauses = [0, 4000, 25_000, 49_500, 70_000].map(|now| pause(secs(0), millis(now), Some(secs(50))));
        assert_eq!(pauses, [MIN_PAUSE, millis(200), MAX_PAUSE, millis(250), MAX_PAUSE]);
    }
}
