//! Measures the library's reconciliation of all tasks after a subscription, for `/state/task-reconciliation`.

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_framework::prelude::*;
use serde_json::{Value, json};

use crate::model::{Millis, now};

const PERCENTILES: [(&str, f64); 6] = [("50", 0.5), ("75", 0.75), ("95", 0.95), ("98", 0.98), ("99", 0.99), ("999", 0.999)];

pub(crate) struct Reconciliation {
    started_at: Millis,
    unanswered: BTreeSet<TaskId>,
    /// From the start until each task's first status update, in ascending order.
    delays: Vec<Millis>,
}

impl Reconciliation {
    pub(crate) fn begin(tasks: impl Iterator<Item = TaskId>, step: &Step) -> Reconciliation {
        Reconciliation { started_at: now(step), unanswered: tasks.collect_set(), delays: Vec::new() }
    }

    pub(crate) fn on_update(&mut self, task: &TaskId, step: &Step) {
        if self.unanswered.remove(task) {
            self.delays.push(now(step).saturating_sub(self.started_at));
        }
    }

    /// `None` until every task has had an update.
    pub(crate) fn statistics(&self) -> Option<Value> {
        if !self.unanswered.is_empty() {
            return None;
        }
        let count = self.delays.len().max(1) as f64;
        let mean = self.delays.iter().sum::<Millis>() as f64 / count;
        let variance = self.delays.iter().map(|delay| (*delay as f64 - mean).powi(2)).sum::<f64>() / count;
        let percentile = |share: f64| self.delays.get(((count - 1.0) * share).ceil() as usize).copied().unwrap_or(0);
        let mut statistics = json!({
            "taskReconciliationStartedAt": self.started_at,
            "taskReconciliationDurationMillis": percentile(1.0),
            "taskReconciliationIterations": 1,
            "taskReconciliationResponseCount": self.delays.len(),
            "taskReconciliationResponseMin": percentile(0.0),
            "taskReconciliationResponseMax": percentile(1.0),
            "taskReconciliationResponseMean": mean,
            "taskReconciliationResponseStddev": variance.sqrt(),
        });
        for (name, share) in PERCENTILES {
            statistics[format!("taskReconciliationResponseP{name}")] = percentile(share).into();
        }
        Some(statistics)
    }
}
