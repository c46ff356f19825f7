//! `POST /framework/routes`: what load balancers do not serve of the workloads. The leading scheduler keeps it in memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
    time::Duration,
};

use libprocess::{
    http::{Request, Response},
    time::secs,
};
use mesos_driver::access::{Action, Approver, Grant};
use serde::Deserialize;
use serde_json::json;

use super::{Problem, WorkloadView};
use crate::http::ApiError;

/// Starts each reason that comes from a load balancer.
pub const ROUTE_REASON: &str = "load balancer";
/// A load balancer repeats its report for as long as it has problems.
const LIFETIME: Duration = secs(30);
const MAX_BALANCERS: usize = 64;
const MAX_REPORT_BYTES: usize = 1 << 20;

#[derive(Deserialize)]
struct Report {
    balancer: SocketAddr,
    /// By the id of a workload.
    problems: BTreeMap<String, Vec<String>>,
}

struct Received {
    at: Duration,
    problems: BTreeMap<String, Vec<String>>,
}

/// The latest report of each load balancer.
#[derive(Default)]
pub struct RouteReports(BTreeMap<SocketAddr, Received>);

impl RouteReports {
    /// Replaces the previous report of the caller.
    pub fn record(&mut self, request: &Request, approver: &Approver, now: Duration) -> Result<Response, ApiError> {
        let is_balancer = approver.user().is_some_and(|user| user.is_balancer());
        if !is_balancer && approver.check_grants(Action::Administer, "").is_err() {
            return Err(approver.missing_grant("reporting routes", &Grant::Balancer).into());
        }
        approver.check_all(Action::ViewTasks)?;
        if request.body.len() > MAX_REPORT_BYTES {
            return Err(ApiError::new(413, "a report of routes can have at most 1 MiB"));
        }
        let Report { balancer, problems } =
            serde_json::from_slice(&request.body).map_err(|error| ApiError::bad_request(error.to_string()))?;
        self.0.retain(|other, received| *other != balancer && now < received.at + LIFETIME);
        if self.0.len() >= MAX_BALANCERS {
            return Err(ApiError::new(409, format!("{MAX_BALANCERS} other load balancers already report problems")));
        }
        if !problems.is_empty() {
            self.0.insert(balancer, Received { at: now, problems });
        }
        Ok(Response::json(&json!({})))
    }

    /// Marks the workloads that have a problem. One that several load balancers share is given once.
    pub fn add_to(&self, workloads: &mut [WorkloadView], now: Duration) {
        let current = Vec::from_iter(self.0.iter().filter(|(_, received)| now < received.at + LIFETIME));
        for workload in workloads {
            let mut seen = BTreeSet::new();
            for (balancer, received) in &current {
                for problem in received.problems.get(&workload.id).into_iter().flatten() {
                    if seen.insert(problem) {
                        workload.report(Problem::Failing, format!("{ROUTE_REASON} {}: {problem}", balancer.ip()));
                    }
                }
            }
        }
    }
}
