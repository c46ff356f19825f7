//! Undeliverable messages: exact counts, recent samples and live feeds.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt::Debug,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use libprocess_wire::Name;
use parking_lot::{Mutex, RwLock};
use serde::Serialize;

use crate::{
    node::NodeCore,
    runtime::{actor::Exit, engine::ClockSource, observers::preview, sync::ring_buffer::RingBuffer},
};

/// Maximum number of retained samples.
const SAMPLES_MAX: usize = 100;

/// Maximum number of receivers counted separately. The rest share the entry `(others)`.
const RECEIVERS_MAX: usize = 1000;

/// In a burst, one in this many messages is formatted, unless a feed is open.
const SAMPLE_EVERY: u64 = 64;

/// Maximum number of open feeds.
const FOLLOWERS_MAX: usize = 64;

/// One message that could not be delivered.
#[derive(Clone, Debug, Serialize)]
pub struct DeadLetter {
    /// Time since the Unix epoch, in seconds.
    pub at: f64,
    /// The receiver: `name` if local, `name@ip:port` if remote.
    pub to: String,
    /// The sender, in the same form, or `(outside of actors)`.
    pub from: String,
    /// Why it was not delivered.
    pub why: String,
    /// The truncated `Debug` text of the message.
    pub message: String,
}

/// A stored dead letter. The sender id is resolved to a name only when it is read.
#[derive(Clone)]
struct Sample {
    from: u64,
    letter: DeadLetter,
}

impl Sample {
    fn shown(self, core: Option<&NodeCore>) -> DeadLetter {
        let from = core.map_or_else(|| "(gone)".to_owned(), |core| core.sender_name(self.from));
        DeadLetter { from, ..self.letter }
    }
}

/// A node's dead letter counts and samples.
pub struct DeadLetters {
    node: Weak<NodeCore>,
    total: AtomicU64,
    clock: Arc<ClockSource>,
    kept: Mutex<Recent>,
    followers: RwLock<Vec<Arc<RingBuffer<Sample>>>>,
}

#[derive(Default)]
struct Recent {
    by_receiver: BTreeMap<String, u64>,
    samples: VecDeque<Sample>,
    last_sample: Duration,
}

impl DeadLetters {
    pub(crate) fn new(node: Weak<NodeCore>, clock: Arc<ClockSource>) -> Self {
        DeadLetters { node, total: AtomicU64::new(0), clock, kept: Mutex::default(), followers: RwLock::default() }
    }

    /// Counts a dead letter. Formats it only if it is the first for its receiver or after a pause, is sampled, or a feed is
    /// open.
    pub(crate) fn note(&self, to: &Name, from: u64, why: Exit, message: &dyn Debug) {
        let total = self.total.fetch_add(1, Ordering::Relaxed);
        let now = self.clock.now();
        let mut kept = self.kept.lock();
        let known = kept.by_receiver.contains_key(&**to) || kept.by_receiver.len() < RECEIVERS_MAX;
        let receiver = if known { &**to } else { "(others)" };
        let is_first = kept.by_receiver.get_mut(receiver).map(|count| *count += 1).is_none();
        if is_first {
            kept.by_receiver.insert(receiver.to_owned(), 1);
        }
        let is_news = is_first || now.saturating_sub(kept.last_sample) >= Duration::from_millis(10);
        let is_sample = is_news || total.is_multiple_of(SAMPLE_EVERY);
        if is_sample {
            kept.last_sample = now;
        }
        drop(kept);
        let followers = self.followers.read().clone();
        if !is_sample && followers.is_empty() {
            return;
        }
        let at = self.clock.since_epoch().as_secs_f64();
        let (to, why, message) = (to.to_string(), why.to_string(), preview::text(message));
        let noted = Sample { from, letter: DeadLetter { at, to, from: String::new(), why, message } };
        followers.iter().for_each(|ring| ring.push(noted.clone()));
        if is_sample {
            let letter = &noted.letter;
            tracing::debug!(to = %letter.to, why = %letter.why, message = %letter.message, "dead letter");
            let mut kept = self.kept.lock();
            if kept.samples.len() == SAMPLES_MAX {
                kept.samples.pop_front();
            }
            kept.samples.push_back(noted);
        }
    }

    /// Total since the node started.
    pub fn total(&self) -> u64 {
        self.total.load(Ordering::Relaxed)
    }

    /// Counts by receiver name.
    pub fn by_receiver(&self) -> Vec<(String, u64)> {
        self.kept.lock().by_receiver.iter().map(|(name, count)| (name.clone(), *count)).collect()
    }

    /// Recent dead letters, oldest first. Bursts are sampled.
    pub fn samples(&self) -> Vec<DeadLetter> {
        let (samples, core) = (self.kept.lock().samples.clone(), self.node.upgrade());
        samples.into_iter().map(|noted| noted.shown(core.as_deref())).collect()
    }

    /// Opens a live feed. Returns `None` if 64 are already open.
    pub fn follow(&self) -> Option<DeadLetterFeed> {
        let mut followers = self.followers.write();
        if followers.len() >= FOLLOWERS_MAX {
            return None;
        }
        let ring = Arc::new(RingBuffer::default());
        followers.push(ring.clone());
        Some(DeadLetterFeed { node: self.node.clone(), ring })
    }

    /// Closes all feeds after the node is gone.
    pub(crate) fn close(&self) {
        let followers = std::mem::take(&mut *self.followers.write());
        followers.iter().for_each(|ring| ring.end());
    }
}

/// A live feed from [`DeadLetters::follow`] that buffers up to 1,024 dead letters. Dropping it closes it.
pub struct DeadLetterFeed {
    node: Weak<NodeCore>,
    ring: Arc<RingBuffer<Sample>>,
}

impl DeadLetterFeed {
    /// The next dead letter, or `None` once the node is gone.
    pub async fn next(&mut self) -> Option<DeadLetter> {
        let noted = self.ring.next().await?;
        Some(noted.shown(self.node.upgrade().as_deref()))
    }

    /// Number of records dropped because the reader fell behind.
    pub fn lost(&self) -> u64 {
        self.ring.lost()
    }
}

impl Drop for DeadLetterFeed {
    fn drop(&mut self) {
        if let Some(core) = self.node.upgrade() {
            core.dead_letters.followers.write().retain(|ring| !Arc::ptr_eq(ring, &self.ring));
        }
    }
}

#[cfg(test)]
mod tests;
