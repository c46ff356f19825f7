//! Aurora's health check: its probes, and its rules for counting them.

use std::{io, sync::Arc, time::Duration};

use libprocess::{Node, time::millis};

use super::{
    Host, Method,
    description::{HealthConfig, HttpChecker},
};
use crate::{
    command::checks::Outcome,
    runner::{Boxed, TaskCommand},
};

const MIN_INTERVAL: Duration = millis(10);

#[derive(Clone)]
pub(super) enum Probe {
    Shell(TaskCommand),
    Http(u16),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Undecided,
    Healthy,
    Failed(String),
}

pub(super) struct Health {
    config: HealthConfig,
    probe: Probe,
    attempts: u64,
    successes: u32,
    failures: u32,
    has_passed: bool,
    last_failure: Option<String>,
}

impl Health {
    pub(super) fn new(mut config: HealthConfig, probe: Probe) -> Health {
        config.interval_secs = config.interval_secs.max(MIN_INTERVAL);
        Health { config, probe, attempts: 0, successes: 0, failures: 0, has_passed: false, last_failure: None }
    }

    /// Runs the next probe when it is due, and returns why it failed.
    pub(super) fn probe(&self, node: Node, host: Arc<dyn Host>) -> Boxed<Option<String>> {
        let delay = if self.attempts == 0 { Duration::ZERO } else { self.config.interval_secs };
        let (probe, http, timeout) = (self.probe.clone(), self.config.health_checker.http.clone(), self.config.timeout_secs);
        Box::pin(async move {
            node.sleep(delay).await;
            if host.is_snoozed() {
                return None;
            }
            let run = async {
                match probe {
                    Probe::Shell(command) => host.check_command(command).await.map(Outcome::Exited),
                    Probe::Http(port) => {
                        let (status, body) = host.request(Method::GET, port, &http.endpoint, timeout).await?;
                        check_response(&http, status, &body).map(|()| Outcome::Connected).map_err(io::Error::other)
                    }
                }
            };
            Outcome::within(&node, timeout, run).await.failure()
        })
    }

    /// Counts a probe. Like Aurora, this measures the initial interval in attempts, so that slow probes lose none.
    pub(super) fn record(&mut self, failure: Option<String>) -> Verdict {
        let config = &self.config;
        let forgiven = config.initial_interval_secs.as_nanos().div_ceil(config.interval_secs.as_nanos()) as u64;
        self.attempts += 1;
        match failure {
            None => {
                self.failures = 0;
                self.successes = self.successes.saturating_add(1);
                self.has_passed |= self.successes >= config.min_consecutive_successes;
            }
            Some(cause) => {
                self.successes = 0;
                self.failures = self.failures.saturating_add(u32::from(self.attempts > forgiven));
                self.last_failure = Some(cause);
            }
        }
        let cause = self.last_failure.as_deref().unwrap_or_default();
        let allowed = forgiven + u64::from(config.max_consecutive_failures) + u64::from(config.min_consecutive_successes);
        if self.failures > config.max_consecutive_failures {
            Verdict::Failed(format!("Health check failed ({} in a row): {cause}", self.failures))
        } else if self.has_passed {
            Verdict::Healthy
        } else if self.attempts > allowed {
            let needed = config.min_consecutive_successes;
            Verdict::Failed(format!(
                "Health check did not pass {needed} times in a row in {} attempts: {cause}",
                self.attempts
            ))
        } else {
            Verdict::Undecided
        }
    }

    pub(super) fn inspect(&self) -> serde_json::Value {
        serde_json::json!({
            "attempts": self.attempts,
            "consecutive_successes": self.successes,
            "consecutive_failures": self.failures,
            "last_failure": self.last_failure,
        })
    }
}

fn check_response(http: &HttpChecker, status: u16, body: &str) -> Result<(), String> {
    let HttpChecker { endpoint, expected_response: expected, expected_response_code: code } = http;
    let body = body.trim();
    if *code != 0 && status != *code {
        return Err(format!("GET {endpoint} returned the status {status} instead of {code}"));
    }
    if !expected.is_empty() && status >= 400 {
        return Err(format!("GET {endpoint} returned the status {status}"));
    }
    if !expected.is_empty() && body.to_lowercase() != expected.to_lowercase() {
        return Err(format!("GET {endpoint} returned \"{body:.80}\" instead of \"{expected:.80}\""));
    }
    Ok(())
}
