//! The metrics `keyed/…`. Each is the sum or the maximum over the node's types.

use std::sync::Arc;

use libprocess::prelude::*;

use crate::{Site, host::Overview, protocol::Led};

type Figure = fn(&Overview) -> u64;

fn sum_of_led(overview: &Overview, figure: fn(&Led) -> u64) -> u64 {
    overview.led().map(figure).sum()
}

fn max_lag(overview: &Overview) -> u64 {
    overview.led().flat_map(|led| &led.replicas).filter_map(|member| member.lag).max().unwrap_or(0)
}

pub(crate) fn register(node: &Node, site: &Site) {
    let metrics = node.metrics();
    // The node owns its metrics, so they must not keep the site alive.
    let over_types = |name: &str, figure: Figure, combine: fn(u64, u64) -> u64| {
        let started = Arc::downgrade(&site.started);
        metrics.pull(name, move || {
            let Some(started) = started.upgrade() else { return f64::NAN };
            let figures = started.lock().values().map(|started| figure(&started.keyed.overview.lock())).fold(0, combine);
            figures as f64
        });
    };
    let sums: [(&str, Figure); 12] = [
        ("keyed/replicas", |overview| overview.replicas as u64),
        ("keyed/leaders", |overview| overview.led().count() as u64),
        ("keyed/partitions_without_leader", |overview| overview.without_leader() as u64),
        ("keyed/keys", |overview| sum_of_led(overview, |led| led.keys)),
        ("keyed/bytes", |overview| sum_of_led(overview, |led| led.bytes)),
        ("keyed/active", |overview| sum_of_led(overview, |led| led.active)),
        ("keyed/reminders", |overview| sum_of_led(overview, |led| led.reminders)),
        ("keyed/outbox_messages", |overview| overview.messages.outbox),
        ("keyed/inbox_messages", |overview| overview.messages.inbox),
        ("keyed/parked_messages", |overview| overview.messages.parked),
        ("keyed/idempotency_keys", |overview| overview.messages.receipts.rows),
        ("keyed/idempotency_key_bytes", |overview| overview.messages.receipts.bytes),
    ];
    for (name, figure) in sums {
        over_types(name, figure, u64::saturating_add);
    }
    over_types("keyed/max_lag", max_lag, u64::max);
    over_types("keyed/projection_lag_seconds", |overview| overview.projection_lag.as_secs(), u64::max);

    let budget = site.budget.clone();
    metrics.pull("keyed/followers", move || budget.followers.used() as f64);
    let budget = site.budget.clone();
    metrics.pull("keyed/memory_bytes", move || budget.memory_used() as f64);
    let budget = site.budget.clone();
    metrics.pull("keyed/volume_used_bytes", move || budget.usage().used as f64);
    if let Some(capacity) = site.budget.usage().limit() {
        metrics.pull("keyed/volume_capacity_bytes", move || capacity as f64);
    }
}
