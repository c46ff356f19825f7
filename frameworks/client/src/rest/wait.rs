//! Paces a command that polls a scheduler until a change is complete.

use std::time::Duration;

use libprocess::{
    Node,
    time::{millis, secs},
};
use mesos_protocol::units::display_duration;

use crate::failure::Failure;

const POLL_INTERVAL: Duration = millis(200);
/// The progress of a large change differs with every poll.
const REPORT_INTERVAL: Duration = secs(1);

pub struct Wait<'a> {
    node: &'a Node,
    started: Duration,
    timeout: Option<Duration>,
    reported: String,
    next_report: Duration,
}

impl<'a> Wait<'a> {
    pub fn new(node: &'a Node, timeout: Option<Duration>) -> Wait<'a> {
        let started = node.clock().now();
        Wait { node, started, timeout, reported: String::new(), next_report: started }
    }

    pub fn is_over(&self) -> bool {
        self.timeout.is_some_and(|timeout| self.node.clock().now() - self.started >= timeout)
    }

    /// Sleeps until the next poll.
    pub async fn pause(&self) {
        self.node.sleep(POLL_INTERVAL).await;
    }

    /// Prints new progress on stderr, and pauses. After the timeout it fails, with `lead_in` before the progress.
    pub async fn report(&mut self, lead_in: &str, progress: String) -> Result<(), Failure> {
        if self.is_over() {
            let timeout = display_duration(self.timeout.unwrap_or_default());
            return Err(Failure::new(format!("stopped waiting after {timeout}, but {lead_in} {progress}")));
        }
        let now = self.node.clock().now();
        if progress != self.reported && now >= self.next_report {
            eprintln!("{progress}");
            self.reported = progress;
            self.next_report = now + REPORT_INTERVAL;
        }
        self.pause().await;
        Ok(())
    }
}
