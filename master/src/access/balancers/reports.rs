//! The leader's view of the certificates that load balancers serve, as a condition and as metrics. It is kept in memory.

use std::collections::BTreeMap;
use std::time::Duration;

use libprocess::Node;
use libprocess::conditions::{Condition, Kind};
use mesos_access::balancers::{CertificateStatus, MAX_ITEMS, REPORT_LIFETIME, Report};

const MAX_BALANCERS: usize = 256;
const MAX_NAME_CHARS: usize = 255;
const MAX_PROBLEM_CHARS: usize = 600;
/// The condition names this many certificates after the first.
const MAX_NAMED: usize = 5;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReportError {
    #[error("a load balancer can report at most {MAX_ITEMS} certificates")]
    TooManyCertificates,
    #[error("at most {MAX_BALANCERS} load balancers can report their certificates")]
    TooManyBalancers,
}

struct Received {
    at: Duration,
    certificates: Vec<CertificateStatus>,
}

/// By balancer.
#[derive(Default)]
pub(crate) struct Reports(BTreeMap<String, Received>);

fn cut(text: &str, chars: usize) -> String {
    text.chars().take(chars).collect()
}

impl Reports {
    pub(crate) fn record(&mut self, report: Report, now: Duration) -> Result<(), ReportError> {
        let balancer = cut(&report.balancer, MAX_NAME_CHARS);
        if report.certificates.len() > MAX_ITEMS {
            return Err(ReportError::TooManyCertificates);
        }
        if self.0.len() >= MAX_BALANCERS && !self.0.contains_key(&balancer) {
            return Err(ReportError::TooManyBalancers);
        }
        let certificates = report.certificates.into_iter().map(|status| CertificateStatus {
            name: cut(&status.name, MAX_NAME_CHARS),
            expires: status.expires,
            problem: status.problem.map(|problem| cut(&problem, MAX_PROBLEM_CHARS)),
        });
        self.0.insert(balancer, Received { at: now, certificates: certificates.collect() });
        Ok(())
    }

    /// Forgets old reports, and sets the node's condition and metrics from the others.
    pub(crate) fn publish(&mut self, node: &Node) {
        let now = node.clock().now();
        self.0.retain(|_, received| now < received.at + REPORT_LIFETIME);

        // By certificate, the first balancer that has a problem with it.
        let mut problems = BTreeMap::new();
        let mut first_expiry = None;
        for (balancer, received) in &self.0 {
            for status in &received.certificates {
                first_expiry = first_expiry.into_iter().chain(status.expires).min();
                if let Some(problem) = &status.problem {
                    problems.entry(status.name.as_str()).or_insert((balancer.as_str(), problem.as_str()));
                }
            }
        }
        node.conditions().set("balancers", condition(&problems));

        let metrics = node.metrics();
        if self.0.is_empty() {
            return metrics.remove("balancers/");
        }
        metrics.gauge("balancers/reporting").set(self.0.len() as f64);
        metrics.gauge("balancers/certificate_problems").set(problems.len() as f64);
        // A value that is not finite is left out.
        let seconds_left =
            first_expiry.map_or(f64::NAN, |expiry| expiry as f64 - node.clock().since_epoch().as_secs() as f64);
        metrics.gauge("balancers/certificate_seconds_left").set(seconds_left);
    }
}

fn condition(problems: &BTreeMap<&str, (&str, &str)>) -> Option<Condition> {
    let (name, (balancer, problem)) = problems.first_key_value()?;
    let mut message = format!("{name} on the load balancer {balancer}: {problem}");
    if problems.len() > 1 {
        let others = Vec::from_iter(problems.keys().skip(1).take(MAX_NAMED).copied()).join(", ");
        message += &format!(" ({} more certificates have a problem, such as {others})", problems.len() - 1);
    }
    Some(Condition::new(Kind::CertificateExpiring, message))
}
