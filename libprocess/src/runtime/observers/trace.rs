//! Live traces of handled messages, with sender, time and outcome.
//!
//! A trace is a filter and a ring buffer. If the reader falls behind, the oldest records are dropped and counted.

use std::{
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use libprocess_wire::Name;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

use crate::{
    node::{Node, NodeCore},
    runtime::sync::ring_buffer::RingBuffer,
};

/// Traces that may be open on a node at once.
const OPEN_MAX: usize = 64;

/// Size limit for a record's message text, in bytes.
const TEXT_MAX: usize = 256;

/// Which messages a trace shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceFilter {
    /// Matches the receiver's name. `None` matches all actors.
    pub actor: Option<String>,
    /// Matches a variant name, including a nested one: `Register` matches `Agent { from, message: Register { .. } }`.
    /// Nested variants are searched for in the record's text.
    pub message: Option<String>,
    /// Matches the name of a local or remote sender.
    pub from: Option<String>,
    /// Records one in this many matches. 0 and 1 record all.
    pub sample: u64,
}

/// One message that was handled.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TraceRecord {
    /// When its handler began: time since the Unix epoch, in seconds.
    pub at: f64,
    /// Name of the actor.
    pub actor: String,
    /// Variant of the message.
    pub message: String,
    /// The sender, or `(outside of actors)`.
    pub from: String,
    /// Milliseconds that it waited in the mailbox, where sampled.
    pub waited_ms: Option<u64>,
    /// Handler duration in microseconds.
    pub took_us: u64,
    /// `handled`, or the failure.
    pub outcome: String,
    /// The truncated `Debug` text of the message.
    pub text: String,
}

/// An open trace, as the actors see it.
pub(crate) struct Tracing {
    filter: TraceFilter,
    matched: AtomicU64,
    ring: RingBuffer<TraceRecord>,
}

impl Tracing {
    /// Whether to record the message. Counts matches for sampling.
    fn wants(&self, to: &str, is_of_type: &dyn Fn(&str) -> bool, from: &dyn Fn() -> String) -> bool {
        let filter = &self.filter;
        if filter.actor.as_deref().is_some_and(|actor| actor != to) || !filter.message.as_deref().is_none_or(is_of_type) {
            return false;
        }
        if let Some(wanted) = &filter.from {
            let from = from();
            // `name` means any actor of that name, `name@ip:port` the one of that node.
            let name = from.split_once('@').map_or(from.as_str(), |(name, _)| name);
            if *wanted != from && *wanted != name {
                return false;
            }
        }
        self.matched.fetch_add(1, Ordering::Relaxed).is_multiple_of(filter.sample.max(1))
    }
}

/// Whether `word` occurs as a whole word in a `Debug` text, outside string literals.
fn names(text: &str, word: &str) -> bool {
    let unescaped = text.replace(r"\\", "").replace(r#"\""#, "");
    let mut outside = unescaped.split('"').step_by(2);
    outside.any(|part| part.split(|c: char| !c.is_alphanumeric() && c != '_').any(|found| found == word))
}

/// The open traces of a node.
#[derive(Default)]
pub(crate) struct Traces(RwLock<Vec<Arc<Tracing>>>);

/// A traced message whose handler is running.
pub(crate) struct Traced {
    by: Vec<Arc<Tracing>>,
    record: TraceRecord,
}

impl Traced {
    /// Completes the record when the handler ends, and adds it to the traces.
    pub(crate) fn end(self, took: Duration, outcome: String) {
        let Traced { by, mut record } = self;
        record.took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        record.outcome = outcome;
        by.iter().for_each(|tracing| tracing.ring.push(record.clone()));
    }
}

/// A message whose handler is about to run.
pub(crate) struct Begun<'a> {
    pub(crate) core: &'a NodeCore,
    pub(crate) to: &'a Name,
    pub(crate) variant: u32,
    /// Number of the sender, see [`crate::node::remote_senders`].
    pub(crate) from: u64,
    pub(crate) waited_ms: Option<u64>,
    pub(crate) message: &'a dyn fmt::Debug,
}

impl Traces {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.read().is_empty()
    }

    /// Starts a record if any open trace matches the message.
    pub(crate) fn begin(&self, begun: &Begun<'_>) -> Option<Traced> {
        let Begun { core, to, variant, from, waited_ms, message } = *begun;
        let variant = core.variants.name(variant).unwrap_or_default();
        let sender = || core.sender_name(from);
        let text = std::cell::LazyCell::new(|| crate::runtime::observers::preview::text_of(message, TEXT_MAX));
        let is_of_type = |wanted: &str| wanted == variant || names(&text, wanted);
        let open = self.0.read();
        let by: Vec<_> = open.iter().filter(|tracing| tracing.wants(to, &is_of_type, &sender)).cloned().collect();
        drop(open);
        if by.is_empty() {
            return None;
        }
        let record = TraceRecord {
            at: core.clock.since_epoch().as_secs_f64(),
            actor: to.to_string(),
            message: variant,
            from: sender(),
            waited_ms,
            took_us: 0,
            outcome: String::new(),
            text: text.clone(),
        };
        Some(Traced { by, record })
    }

    /// Closes all traces after the node is gone.
    pub(crate) fn close(&self) {
        let open = std::mem::take(&mut *self.0.write());
        open.iter().for_each(|tracing| tracing.ring.end());
    }
}

/// The reader of a live trace. Dropping it closes the trace.
pub struct Trace {
    core: Weak<NodeCore>,
    tracing: Arc<Tracing>,
}

impl Node {
    /// Opens a trace of the messages that match; `None` if 64 are open already.
    pub fn trace(&self, filter: TraceFilter) -> Option<Trace> {
        let tracing = Arc::new(Tracing { filter, matched: AtomicU64::new(0), ring: RingBuffer::default() });
        let mut open = self.core.observers.traces.0.write();
        if open.len() >= OPEN_MAX {
            return None;
        }
        open.push(tracing.clone());
        drop(open);
        self.core.observers.look_again();
        Some(Trace { core: Arc::downgrade(&self.core), tracing })
    }
}

impl Trace {
    /// The next record; `None` once the node is gone.
    pub async fn next(&mut self) -> Option<TraceRecord> {
        self.tracing.ring.next().await
    }

    /// Takes all buffered records.
    pub fn take(&mut self) -> Vec<TraceRecord> {
        self.tracing.ring.take()
    }

    /// Number of records dropped because the reader fell behind.
    pub fn lost(&self) -> u64 {
        self.tracing.ring.lost()
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        if let Some(core) = self.core.upgrade() {
            core.observers.traces.0.write().retain(|open| !Arc::ptr_eq(open, &self.tracing));
            core.observers.look_again();
        }
    }
}

#[cfg(test)]
mod tests;
