//! Tells a write which message its handler has. The owner tags the messages that must take effect only once.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use libprocess::{
    collections::LookupMap,
    hosted::{self, Detour, Progress},
};
use parking_lot::Mutex;

use crate::{formats::Encoded, state::mail::Fingerprint};

/// What the handler's first write removes or records.
pub(crate) enum Cause {
    /// A row of the inbox.
    Stored { row: Vec<u8> },
    /// One that was set in a commit.
    Reminder { name: Arc<str>, serial: u64 },
    /// A call with an idempotency key, and the row of its receipt.
    Call {
        row: Vec<u8>,
        fingerprint: Fingerprint,
        /// During an update, the message in the version in which its reply is stored.
        older: Option<Encoded>,
    },
}

/// One attempt to handle a message.
pub(crate) struct Delivery {
    pub(crate) cause: Cause,
    /// The same in all attempts.
    pub(crate) id: u128,
    /// Set once a write with the cause is admitted, or part of a round. If that round fails, the owner exits.
    is_recorded: AtomicBool,
    /// What that write has put into the receipt. Before that write, the reply that the caller has got, if any.
    pub(crate) stored_reply: Mutex<Option<Encoded>>,
    work: Mutex<Work>,
}

/// What the actor still has to do for a message, beyond its first handler.
#[derive(Clone, Copy, Default)]
pub(crate) struct Work {
    pub(crate) piped: u32,
    stashed: u32,
    /// A handler has taken a part of it, and has not succeeded yet.
    pub(crate) is_running: bool,
    has_stream: bool,
}

impl Work {
    fn count(&mut self, detour: Detour) -> &mut u32 {
        match detour {
            Detour::Pipe => &mut self.piped,
            Detour::Stash => &mut self.stashed,
        }
    }
}

impl Delivery {
    pub(crate) fn record(&self) {
        self.is_recorded.store(true, Relaxed);
    }

    pub(crate) fn is_recorded(&self) -> bool {
        self.is_recorded.load(Relaxed)
    }

    pub(crate) fn work(&self) -> Work {
        *self.work.lock()
    }

    pub(crate) fn on_progress(&self, progress: Progress) {
        let mut work = self.work.lock();
        match progress {
            Progress::Left(detour) => *work.count(detour) += 1,
            Progress::Cancelled => work.piped -= 1,
            Progress::Streaming => work.has_stream = true,
            Progress::Item => work.is_running = true,
            Progress::ItemHandled => work.is_running = false,
            Progress::Resumed => work.is_running = true,
            Progress::Returned(detour) => {
                *work.count(detour) -= 1;
                work.is_running = false;
            }
        }
    }

    /// Whether the message is stashed or has piped work, and nothing has been written for it.
    pub(crate) fn is_unfinished(&self) -> bool {
        let work = self.work();
        work.piped + work.stashed > 0 && !self.is_recorded()
    }

    /// Whether the message has piped work that sleep would cancel, so that it would start again and might never finish. A stream
    /// may be endless, so it must not keep other keys from waking.
    pub(crate) fn keeps_awake(&self, is_crowded: bool) -> bool {
        let work = self.work();
        let gives_way = is_crowded && work.has_stream;
        work.piped > 0 && !self.is_recorded() && !gives_way
    }
}

#[derive(Default)]
pub(crate) struct Tags(Mutex<Table>);

#[derive(Default)]
struct Table {
    last: u64,
    deliveries: LookupMap<u32, Arc<Delivery>>,
}

impl Tags {
    pub(crate) fn add(self: &Arc<Self>, cause: Cause, id: u128) -> Tag {
        let delivery = Arc::new(Delivery {
            cause,
            id,
            is_recorded: false.into(),
            stored_reply: Mutex::default(),
            work: Mutex::default(),
        });
        let mut table = self.0.lock();
        table.last += 1;
        // A message has the lower bits, and 0 means that it has no tag.
        while table.last as u32 == 0 || table.deliveries.contains_key(&(table.last as u32)) {
            table.last += 1;
        }
        let serial = table.last;
        table.deliveries.insert(serial as u32, delivery.clone());
        Tag { tags: self.clone(), serial, delivery }
    }

    /// That of the message which the calling actor is handling.
    pub(crate) fn current(&self) -> Option<Arc<Delivery>> {
        match hosted::current_tag() {
            0 => None,
            number => self.get(number),
        }
    }

    pub(crate) fn get(&self, number: u32) -> Option<Arc<Delivery>> {
        self.0.lock().deliveries.get(&number).cloned()
    }
}

/// Keep it until the handler and its work have ended, or its message is dropped.
pub(crate) struct Tag {
    tags: Arc<Tags>,
    /// Later tags have higher ones.
    pub(crate) serial: u64,
    pub(crate) delivery: Arc<Delivery>,
}

impl Tag {
    pub(crate) fn number(&self) -> u32 {
        self.serial as u32
    }
}

impl Drop for Tag {
    fn drop(&mut self) {
        self.tags.0.lock().deliveries.remove(&self.number());
    }
}

/// The first half of the SHA-256.
pub(crate) fn digest(parts: &[&[u8]]) -> u128 {
    let mut context = ring::digest::Context::new(&ring::digest::SHA256);
    for part in parts {
        context.update(part);
    }
    u128::from_be_bytes(*context.finish().as_ref().first_chunk().expect("the digest has 32 bytes"))
}
