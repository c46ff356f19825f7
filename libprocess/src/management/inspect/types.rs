//! Statistics by actor type, for `/inspect/types` and `/metrics`. Their size does not depend on the number of actors.

use std::{collections::BTreeMap, fmt::Write, sync::atomic::Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::{node::NodeCore, runtime::mailbox::Head};

/// The actors of one type. `/inspect/types` responds with `{"types": {TYPE: TypeStats}}`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "only this workspace uses it")]
pub struct TypeStats {
    pub count: u64,
    pub mailbox_length: u64,
    pub oldest_message_age_seconds: f64,
    pub longest_handler_seconds: f64,
    /// The totals include actors that have exited.
    pub messages_total: u64,
    pub handler_seconds_total: f64,
    pub restarts_total: u64,
}

impl TypeStats {
    /// Adds other actors. Of the two ages, the larger counts.
    pub fn add(&mut self, other: &TypeStats) {
        self.count = self.count.saturating_add(other.count);
        self.mailbox_length = self.mailbox_length.saturating_add(other.mailbox_length);
        self.oldest_message_age_seconds = self.oldest_message_age_seconds.max(other.oldest_message_age_seconds);
        self.longest_handler_seconds = self.longest_handler_seconds.max(other.longest_handler_seconds);
        self.messages_total = self.messages_total.saturating_add(other.messages_total);
        self.handler_seconds_total += other.handler_seconds_total;
        self.restarts_total = self.restarts_total.saturating_add(other.restarts_total);
    }
}

#[derive(Default)]
struct Totals {
    /// The counters of mailboxes that no incarnation uses.
    messages: u64,
    busy_nanos: u64,
    restarts: u64,
    reported: TypeStats,
}

/// What a scan of the running actors cannot find.
#[derive(Default)]
pub(crate) struct TypeTotals(Mutex<BTreeMap<&'static str, Totals>>);

impl TypeTotals {
    fn update(&self, head: &Head, change: impl FnOnce(&mut Totals)) {
        change(self.0.lock().entry((head.kind)()).or_default());
    }

    pub(crate) fn on_exit(&self, head: &Head) {
        self.update(head, |totals| {
            totals.messages += head.handled.load(Ordering::Relaxed);
            totals.busy_nanos += head.busy_nanos.load(Ordering::Relaxed);
        });
    }

    /// A mailbox that is used again still has its counters, so scans count them from now on.
    pub(crate) fn on_start(&self, head: &Head) {
        let messages = head.handled.load(Ordering::Relaxed);
        let busy_nanos = head.busy_nanos.load(Ordering::Relaxed);
        if messages > 0 || busy_nanos > 0 {
            self.update(head, |totals| {
                totals.messages = totals.messages.saturating_sub(messages);
                totals.busy_nanos = totals.busy_nanos.saturating_sub(busy_nanos);
            });
        }
    }

    pub(crate) fn on_restart(&self, head: &Head) {
        self.update(head, |totals| totals.restarts += 1);
    }
}

pub(crate) type ByType = BTreeMap<&'static str, TypeStats>;

pub(super) fn by_type(core: &NodeCore) -> ByType {
    let mut types = ByType::new();
    for slot in core.registry.matching(|_| true).into_iter().chain(core.restarts.slots()) {
        let head = slot.head();
        let (queue, _, oldest) = slot.depth();
        let mut stats = TypeStats {
            mailbox_length: queue as u64,
            oldest_message_age_seconds: oldest.unwrap_or_default().as_secs_f64(),
            ..TypeStats::default()
        };
        if slot.counter() != 0 {
            let busy_nanos = head.busy_nanos.load(Ordering::Acquire);
            let turn = head.worker.turn_of(slot.counter());
            stats.count = 1;
            stats.longest_handler_seconds = head.in_work(turn).1.unwrap_or_default().as_secs_f64();
            stats.messages_total = head.handled.load(Ordering::Relaxed);
            stats.handler_seconds_total = busy_nanos as f64 / 1e9 + turn.unwrap_or_default().as_secs_f64();
        }
        types.entry((head.kind)()).or_default().add(&stats);
    }
    let mut all_totals = core.type_totals.0.lock();
    for kind in all_totals.keys() {
        types.entry(kind).or_default();
    }
    for (kind, stats) in &mut types {
        let totals = all_totals.entry(kind).or_default();
        // A scan can miss an actor that restarts meanwhile. Prometheus would take the lower value for a counter reset.
        stats.messages_total = totals.reported.messages_total.max(stats.messages_total + totals.messages);
        let seconds = stats.handler_seconds_total + totals.busy_nanos as f64 / 1e9;
        stats.handler_seconds_total = totals.reported.handler_seconds_total.max(seconds);
        stats.restarts_total = totals.restarts;
        totals.reported = *stats;
    }
    types
}

/// The end of a metric's name, its help text and its value.
type Series = (&'static str, &'static str, fn(&TypeStats) -> f64);

const SERIES: [Series; 7] = [
    ("count", "Running actors.", |stats| stats.count as f64),
    ("mailbox_length", "Queued messages.", |stats| stats.mailbox_length as f64),
    ("oldest_message_age_seconds", "Age of the oldest queued message.", |stats| stats.oldest_message_age_seconds),
    ("longest_handler_seconds", "Age of the oldest unfinished handler.", |stats| stats.longest_handler_seconds),
    ("messages_total", "Handled messages.", |stats| stats.messages_total as f64),
    ("handler_seconds_total", "Time in handlers, without their awaits.", |stats| stats.handler_seconds_total),
    ("restarts_total", "Restarts by supervisors, including failed ones.", |stats| stats.restarts_total as f64),
];

pub(super) fn prometheus(types: &ByType) -> String {
    let mut text = String::new();
    for (name, help, value) in SERIES {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        let _ = writeln!(text, "# HELP libprocess_actor_{name} {help}\n# TYPE libprocess_actor_{name} {kind}");
        for (actor_type, stats) in types {
            let label = actor_type.replace('\\', r"\\").replace('"', "\\\"");
            let _ = writeln!(text, "libprocess_actor_{name}{{type=\"{label}\"}} {}", value(stats));
        }
    }
    text
}
