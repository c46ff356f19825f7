//! What the owner and one incarnation of a key's actor share.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use libprocess::AskError;
use libprocess_raft::table::Charge;
use parking_lot::Mutex;

use crate::{budget::SMALL_KEY_BYTES, gate::Gate, owner::Tenure, state::Extent};

/// What an actor counts beside its events: its mailbox, its future and the owner's entry.
const ACTOR_BYTES: u64 = 1536;

pub(crate) struct Awake {
    /// `None` until the actor has read its events. Only its own writes change them.
    extent: Mutex<Option<Extent>>,
    /// No fewer than the key has. `None` until one of its writes has read them.
    reminders: Mutex<Option<usize>>,
    pub(crate) gate: Gate,
    /// Against the node's budget, and against the partition's part of it.
    charges: [Charge; 2],
    small_key_charge: Charge,
    /// Each of its piped futures holds a clone.
    pub(crate) jobs: Arc<()>,
    /// When one of its streams last had an item.
    pub(crate) last_item: Mutex<Duration>,
    pub(crate) discards_replies: AtomicBool,
    /// Its last write was refused for a reason that passes by itself, or with a larger volume.
    pub(crate) is_pushed_back: AtomicBool,
    /// It could not read its events for lack of memory.
    pub(crate) lacks_memory: AtomicBool,
    /// For that reason, it has exited without handling any message.
    pub(crate) was_crowded_out: AtomicBool,
    /// The calls that it has refused with `Full` after such a write, and whose callers are yet to be told.
    pub(crate) refusals: AtomicU32,
}

/// The incarnation that answers a key's requests now. A request may wait in the mailbox until a later one than it was sent to.
pub(crate) struct Responder(Mutex<Arc<Awake>>);

impl Responder {
    pub(crate) fn new(awake: Arc<Awake>) -> Arc<Responder> {
        Arc::new(Responder(Mutex::new(awake)))
    }

    pub(crate) fn current(&self) -> Arc<Awake> {
        self.0.lock().clone()
    }

    /// Call it after the current one has exited, and before `next` handles a message.
    pub(crate) fn replace(&self, next: Arc<Awake>) {
        let mut current = self.0.lock();
        next.refusals.store(current.refusals.swap(0, Relaxed), Relaxed);
        *current = next;
    }
}

impl Awake {
    pub(crate) fn new(tenure: &Tenure) -> Arc<Awake> {
        Arc::new(Awake {
            extent: Mutex::default(),
            reminders: Mutex::default(),
            gate: Gate::default(),
            charges: [tenure.keyed.budget.awake.charge(0), tenure.awake.charge(0)],
            small_key_charge: tenure.keyed.budget.small_keys.charge(0),
            jobs: Arc::default(),
            last_item: Mutex::default(),
            discards_replies: AtomicBool::new(false),
            is_pushed_back: AtomicBool::new(false),
            lacks_memory: AtomicBool::new(false),
            was_crowded_out: AtomicBool::new(false),
            refusals: AtomicU32::new(0),
        })
    }

    pub(crate) fn extent(&self) -> Option<Extent> {
        *self.extent.lock()
    }

    pub(crate) fn set_extent(&self, extent: Extent) {
        *self.extent.lock() = Some(extent);
        self.charge(ACTOR_BYTES + extent.len as u64);
    }

    pub(crate) fn reminders(&self) -> Option<usize> {
        *self.reminders.lock()
    }

    pub(crate) fn set_reminders(&self, count: Option<usize>) {
        *self.reminders.lock() = count;
    }

    /// Gives up the actor's part of the budget as soon as it is told to stop, so that no others are stopped for the same reason.
    pub(crate) fn release(&self) {
        self.charge(0);
    }

    fn charge(&self, bytes: u64) {
        for charge in &self.charges {
            charge.set(bytes);
        }
        self.small_key_charge.set(if bytes <= ACTOR_BYTES + SMALL_KEY_BYTES as u64 { bytes } else { 0 });
    }

    pub(crate) fn has_jobs(&self) -> bool {
        Arc::strong_count(&self.jobs) > 1
    }

    /// What the caller gets for the actor's reply.
    pub(crate) fn vet<T>(&self, result: Result<T, AskError>) -> Result<T, AskError> {
        match result {
            Err(_) if self.was_crowded_out.load(Relaxed) => Err(AskError::Full),
            Err(AskError::Full) if self.refusals.try_update(Relaxed, Relaxed, |count| count.checked_sub(1)).is_ok() => {
                result
            }
            _ if self.discards_replies.load(Relaxed) => Err(AskError::HandlerFailed),
            // From the actor, these errors do not prove that nothing was stored.
            Err(AskError::Full | AskError::NoSuchActor) => Err(AskError::HandlerFailed),
            result => result,
        }
    }
}
