//! Finds actors that await each other in a simulated run.

use std::time::Duration;

use crate::{
    Node,
    management::inspect::waits::{Cause, DEADLOCK_MS, Graph, report},
};

/// The least virtual time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct Deadlocks {
    pub(super) are_expected: bool,
    /// The last cycle that did not end the run. If the test fails, it is the likely cause.
    pub(super) last_seen: Option<String>,
    next_check: Duration,
}

impl Deadlocks {
    /// Called when nothing will run from `now` until `next`. Returns the report of a deadlock that fails the run.
    pub(super) fn check(&mut self, nodes: impl FnOnce() -> Vec<Node>, now: Duration, next: Duration) -> Option<String> {
        if self.are_expected || next < self.next_check {
            return None;
        }
        self.next_check = next.saturating_add(CHECK_INTERVAL);
        let mut graph = Graph::default();
        for node in nodes() {
            if node.core.engine.main_worker().waits.pending().iter().any(|wait| wait.target.is_some()) {
                graph.reports.insert(node.address(), Ok(report(&node.core)));
            }
        }
        let min_age = Duration::from_millis(DEADLOCK_MS).saturating_sub(next - now);
        let lasting = graph.cycles(min_age.as_millis() as u64);
        if let Some(deadlock) = lasting.iter().find(|cycle| cycle.cause == Cause::Deadlock) {
            self.last_seen = None;
            return Some(deadlock.lines().join("\n"));
        }
        if let Some(cycle) = graph.cycles(0).first() {
            self.last_seen = Some(format!("at {now:?}, there was a {}", cycle.lines().join("\n")));
        }
        None
    }
}
