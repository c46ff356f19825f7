//! Incoming state for one peer: channels, backlogs for full mailboxes, and exit notices that must wait for earlier
//! messages.
//!
//! ```text
//!   bulk lane ──▶ Data ──┬── capacity: into the mailbox, straight from the bytes of the lane
//!                        └── no capacity: a copy waits in the receiver's backlog, and a job delivers it later
//! ```
//!
//! Reading never blocks, because [`super::credit`] bounds what the peer sends. Messages to one receiver stay in order.

mod announcements;
mod channel;
mod credit_return;
mod deduplication;
mod delivery;
mod large;
mod layouts;
mod reading;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
};

use libprocess_wire::{Name, NodeIncarnation};
use parking_lot::{Mutex, MutexGuard};

use self::{
    announcements::Announcements,
    channel::{Channel, Receiver},
    credit_return::{give_credit, look_after_closed},
    deduplication::Deduplicator,
    delivery::{Item, enqueue},
    reading::{Decoding, Reading},
};
pub(crate) use self::{channel::find_port, deduplication::ACKNOWLEDGED_EVERY};
use super::{
    carrier::PeerIdentity,
    credit::Budget,
    frame::{Control, REASON_MAX},
    peer::Peer,
};
use crate::node::NodeCore;

/// Maximum number of exit notices held for earlier messages. Equal to the limit on watched actors.
const ENDS_MAX: usize = super::relations::WATCHED_MAX;

/// The number of held notices from which reasons are truncated, and the truncated length in bytes.
const REASONS: (usize, usize) = (4096, 64);

/// The reading side of the control lane.
#[derive(Default)]
struct Controls {
    link: u64,
    counting: Deduplicator,
}

/// A protocol violation by the peer.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Unexpected(pub(crate) &'static str);

pub(crate) struct Inbox {
    reading: Mutex<Reading>,
    controls: Mutex<Controls>,
    /// Announced oversized messages.
    announcements: Mutex<Announcements>,
    budget: Arc<Budget>,
    /// Number of receivers with a backlog.
    lines: AtomicUsize,
    /// Channels to slow receivers whose progress a job tracks, and their number.
    watching: Mutex<BTreeMap<Name, Arc<Channel>>>,
    watches: AtomicUsize,
    pub(crate) received: AtomicU64,
    pub(crate) doubled: AtomicU64,
    pub(crate) lost: AtomicU64,
}

impl Inbox {
    pub(crate) fn new(budget: Arc<Budget>) -> Inbox {
        Inbox {
            reading: Mutex::default(),
            controls: Mutex::default(),
            announcements: Mutex::default(),
            budget,
            lines: AtomicUsize::new(0),
            watching: Mutex::default(),
            watches: AtomicUsize::new(0),
            received: AtomicU64::new(0),
            doubled: AtomicU64::new(0),
            lost: AtomicU64::new(0),
        }
    }

    /// Switches to a new link, with the peer's authenticated identity and incarnation.
    pub(crate) fn link_up(&self, link: u64, proof: &PeerIdentity, incarnation: NodeIncarnation) {
        let mut reading = self.reading.lock();
        reading.link = link;
        reading.counting.begun = false;
        reading.role = Some(proof.role);
        reading.executor = proof.executor.clone();
        reading.certificate = proof.certificate.clone();
        reading.incarnation = incarnation;
        drop(reading);
        let mut controls = self.controls.lock();
        controls.link = link;
        controls.counting.begun = false;
    }

    /// Locks the read state for `link`. Returns `None` if that link was replaced.
    pub(crate) fn read(&self, link: u64) -> Option<MutexGuard<'_, Reading>> {
        Some(self.reading.lock()).filter(|reading| reading.link == link)
    }

    /// Number of receivers with a backlog.
    pub(crate) fn lines(&self) -> usize {
        self.lines.load(Ordering::Relaxed)
    }

    /// Resets channels and sequence numbers after an association ends. Queued messages still count against credit.
    pub(crate) fn forget(&self, peer: &Arc<Peer>, core: &Arc<NodeCore>) {
        let mut before = self.reset_stream();
        // Ignore protocol errors, since the link is closing anyway.
        let _ = before.settle(peer, core);
        look_after_closed(peer, core, before.channels.iter().map(|open| &open.channel));
    }

    fn reset_stream(&self) -> Reading {
        let mut reading = self.reading.lock();
        // Each failed attempt to connect gets here, and must not copy the names of an earlier connection again.
        reading.receivers.retain(|_, receiver| receiver.strong_count() > 0);
        let before = std::mem::take(&mut *reading);
        for Decoding { channel, behind } in &before.decoding {
            channel.receiver.behind.fetch_sub(behind.len(), Ordering::Release);
        }
        reading.receivers.clone_from(&before.receivers);
        let receivers = reading.receivers.values().filter_map(Weak::upgrade);
        receivers.for_each(|receiver| receiver.account.lock().disown());
        *self.controls.lock() = Controls::default();
        *self.announcements.lock() = Announcements::default();
        before
    }

    /// Adds new messages to the statistics. Returns true if an acknowledgement is due.
    pub(crate) fn count(&self, reading: &mut Reading) -> bool {
        self.received.fetch_add(std::mem::take(&mut reading.fresh), Ordering::Relaxed);
        reading.counting.is_due()
    }

    /// Sets the first sequence number of the link's control lane.
    pub(crate) fn control_begins(&self, link: u64, number: u64) -> Result<(), Unexpected> {
        let mut controls = self.controls.lock();
        if controls.link == link { controls.counting.begin(number) } else { Ok(()) }
    }

    /// Counts a sequenced control frame. Returns false for a duplicate or a replaced link.
    pub(crate) fn control_is_new(&self, link: u64, bytes: usize) -> Result<bool, Unexpected> {
        let mut controls = self.controls.lock();
        if controls.link == link { controls.counting.is_new(bytes) } else { Ok(false) }
    }

    /// True if it is time to acknowledge control frames.
    pub(crate) fn controls_are_due(&self) -> bool {
        self.controls.lock().counting.is_due()
    }

    /// The next expected sequence numbers on the bulk and control lanes.
    pub(crate) fn positions(&self) -> (u64, u64) {
        let bulk = self.reading.lock().counting.position;
        (bulk, self.controls.lock().counting.position)
    }

    /// The actor running on this thread, if it is a slow receiver of this peer's messages.
    pub(crate) fn slow_one_here(&self) -> Option<Name> {
        if self.watches.load(Ordering::Relaxed) == 0 {
            return None;
        }
        crate::runtime::current::current_name().filter(|name| self.watching.lock().contains_key(name))
    }

    /// Grants the peer credit for the messages that a slow receiver has handled.
    pub(crate) fn give_for(&self, name: &Name, peer: &Arc<Peer>, core: &NodeCore) {
        let channel = self.watching.lock().get(name).cloned();
        if let Some(channel) = channel {
            give_credit(peer, core, &channel);
        }
    }

    fn watches(&self, channel: &Arc<Channel>, begins: bool) {
        let name = &channel.receiver.name;
        let mut watching = self.watching.lock();
        if begins {
            watching.insert(name.clone(), channel.clone());
        } else if watching.get(name).is_some_and(|held| Arc::ptr_eq(held, channel)) {
            watching.remove(name);
        }
        self.watches.store(watching.len(), Ordering::Relaxed);
    }

    /// Each receiver's name, unhandled bytes and window size.
    pub(crate) fn windows(&self) -> Vec<(Name, usize, usize)> {
        let reading = self.reading.lock();
        let receivers = reading.receivers.values().filter_map(Weak::upgrade);
        let level = |receiver: Arc<Receiver>| {
            let (held, window) = receiver.account.lock().level();
            (receiver.name.clone(), held, window)
        };
        receivers.map(level).collect()
    }

    /// Drops all backlogs after the node is gone.
    pub(crate) fn vanish(&self) {
        let before = self.reset_stream();
        for receiver in before.receivers.values().filter_map(Weak::upgrade) {
            let left = std::mem::take(&mut *receiver.queue.lock());
            drop(left);
        }
    }

    /// Delivers an exit or shutdown frame once all messages below `after` have arrived and been decoded.
    ///
    /// # Errors
    /// More notices are held than a well-behaved peer can cause.
    pub(crate) fn end_after(&self, peer: &Arc<Peer>, after: u64, end: Control) -> Result<(), Unexpected> {
        let mut reading = self.reading.lock();
        let end = end.with_reason(if reading.held_count < REASONS.0 { REASON_MAX } else { REASONS.1 });
        if reading.counting.position >= after && reading.decoding.is_empty() {
            drop(reading);
            peer.ended(end);
        } else if reading.held_count < ENDS_MAX {
            reading.held_count += 1;
            reading.held.entry(after).or_default().push(end);
        } else {
            return Err(Unexpected("too many pending exit notices"));
        }
        Ok(())
    }

    /// Handles the announcement of an oversized message.
    pub(crate) fn announcement(
        &self,
        peer: &Arc<Peer>,
        core: &Arc<NodeCore>,
        channel: u32,
        bytes: u64,
    ) -> Result<(), Unexpected> {
        self.reading.lock().on_announcement(peer, core, channel, bytes)
    }

    /// Handles returned credit. A closed channel is ignored, because the peer restates its credit when it opens another.
    pub(crate) fn returned(&self, peer: &Arc<Peer>, core: &NodeCore, channel: u32, bytes: u64) {
        let reading = self.reading.lock();
        let open = channel.checked_sub(reading.channels_from).and_then(|at| reading.channels.get(at as usize));
        if let Some(open) = open {
            open.channel.receiver.account.lock().returned(channel, bytes);
            // The smaller window lowers the threshold for a grant.
            give_credit(peer, core, &open.channel);
        }
    }

    /// Records the admission of the channel's oversized message.
    pub(crate) fn admit(&self, channel: u32, id: u64) {
        self.announcements.lock().admit(channel, id);
    }

    /// Runs `notice` after the actor's backlog has been delivered.
    pub(crate) fn behind(&self, peer: &Arc<Peer>, name: &Name, notice: Box<dyn FnOnce() + Send>) {
        let receiver = self.reading.lock().receivers.get(name).and_then(Weak::upgrade);
        match receiver.filter(|receiver| receiver.backlog.load(Ordering::Acquire) > 0) {
            Some(receiver) => enqueue(peer, &receiver, Item::Notice(notice)),
            None => notice(),
        }
    }
}
