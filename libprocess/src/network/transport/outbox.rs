//! Outgoing state for one peer: two lanes and their channels.
//!
//! ```text
//!   tell ──encode──▶ filling ──swapped whole──▶ kept ──▶ link        per lane; kept until the peer acknowledges
//! ```
//!
//! Senders append under a short lock and wake the writer only if it is idle. Frames are kept until acknowledged and resent
//! after a reconnect. All state belongs to one association; see [`super::peer`].

mod enqueue;
mod layouts;
mod unconfirmed;
mod writing;

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use libprocess_wire::{Address, AskError, Name, NodeIncarnation, Protocol};
use parking_lot::Mutex;

use self::{
    enqueue::{CHANNELS_FULL, Out},
    unconfirmed::Unconfirmed,
    writing::Writing,
};
pub(crate) use self::{layouts::MessageType, unconfirmed::describe_unsent};
use super::{
    credit::{Credit, Known, cost},
    frame::{self, Control, GIVES_UP, RETURNS},
    large::PASSED_MAX,
};
use crate::runtime::actor::message_context::MessageContext;
use crate::runtime::advice::Tool;

/// High-water mark of the bulk lane's send buffer.
pub(crate) const FILLING_MAX: usize = 128 << 10;

/// With this many bytes queued on the control lane, replies become errors, since the peer is not reading them.
const ANSWERS_MAX: usize = 8 << 20;

/// With this many bytes of large payloads queued, large replies become errors.
const LARGE_MAX: usize = 128 << 20;

/// With this many bytes queued on the control lane, frames are dropped, which ends the association.
const CONTROL_MAX: usize = 64 << 20;

/// Maximum number of cancellations queued before the first link.
const GIVEN_UP_MAX: usize = 4096;

/// The capacity that the send buffer shrinks to once everything is acknowledged.
const FILLING_KEPT: usize = 128 << 10;

/// The result of queueing a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Put {
    /// The writer will send it.
    Done,
    /// There is no link, and the caller must request one.
    LinkWanted,
}

#[derive(Default)]
pub(crate) struct Outbox {
    out: Mutex<Out>,
    /// Bytes in the bulk lane's send buffer, readable without the lock.
    level: AtomicUsize,
    /// The channel limit is reached. Also readable without the lock.
    crowded: AtomicBool,
    /// Bytes in the control lane's retransmit buffer.
    control_kept: AtomicUsize,
    writing: Mutex<Writing>,
}

impl Outbox {
    /// Whether the buffer has capacity. One message may exceed it, so that an encoded message is never refused.
    pub(crate) fn has_capacity(&self) -> bool {
        self.level.load(Ordering::Relaxed) < FILLING_MAX
    }

    /// True if some pair of actors may have to wait until channels can be closed.
    #[inline]
    pub(crate) fn is_crowded(&self) -> bool {
        self.crowded.load(Ordering::Relaxed)
    }

    /// Whether the sender must wait before it can open a channel to that receiver.
    pub(crate) fn shuts_out(&self, from: u64, to: &Address, protocol: Protocol) -> bool {
        self.out.lock().shuts_out(from, to, protocol)
    }

    /// Registers a task to be woken when there is capacity for such messages to that receiver.
    pub(crate) fn poll_room(&self, from: u64, to: &Address, protocol: Protocol, cx: &mut Context<'_>) -> Poll<()> {
        let mut out = self.out.lock();
        if out.closed {
            return Poll::Ready(());
        }
        if out.bulk.len() < FILLING_MAX && !out.shuts_out(from, to, protocol) {
            let to = &to.name;
            let credit = out.credits.get(to).map(|known| &known.credit);
            let blocked = || credit.is_some_and(|credit| credit.blocks_some()) && out.streams.is_blocked(from, to);
            if credit.is_none_or(|credit| credit.has_capacity_for(from)) && !blocked() {
                return Poll::Ready(());
            }
            out.starved.enter(to, cx.waker());
            return Poll::Pending;
        }
        if !out.waiting.last().is_some_and(|last| last.will_wake(cx.waker())) {
            out.waiting.push(cx.waker().clone());
        }
        Poll::Pending
    }

    fn put(&self, write: impl FnOnce(&mut Out)) -> Result<Put, AskError> {
        let mut out = self.out.lock();
        if out.closed {
            return Err(AskError::ConnectionLost);
        }
        write(&mut out);
        let parked = out.parked.take();
        let wanted = !out.linked && !std::mem::replace(&mut out.wanted, true);
        drop(out);
        if let Some(writer) = parked {
            writer.wake();
        }
        Ok(if wanted { Put::LinkWanted } else { Put::Done })
    }

    /// Whether the sender has reached its limit of pending oversized messages to that receiver.
    pub(crate) fn is_blocked(&self, from: u64, to: &Name) -> bool {
        self.out.lock().streams.is_blocked(from, to)
    }

    /// Appends one message. The sender's name is fetched only for a new channel, and the time only for a message context. A
    /// large message is moved out of `body`.
    pub(crate) fn message(
        &self,
        from: (u64, impl FnOnce() -> Option<Name>),
        to: &Address,
        message_type: MessageType,
        ask: u64,
        (msg_context, now): (Option<MessageContext>, impl FnOnce() -> Duration),
        body: &mut Vec<u8>,
    ) -> Result<Put, AskError> {
        self.put(|out| {
            let at = out.channel(from, to, message_type);
            let crowded = out.channels.len() >= CHANNELS_FULL;
            if crowded != self.crowded.load(Ordering::Relaxed) {
                self.crowded.store(crowded, Ordering::Relaxed);
                if crowded {
                    tracing::warn!(
                        node = %to.node,
                        "new channels are blocked behind an unhandled large message; find the stuck receiver with {}",
                        Tool::Top
                    );
                }
            }
            let channel = &mut out.channels[at];
            let number = channel.next;
            channel.next += 1;
            let unpaid = !channel.credit.charge(channel.key.from, cost(body.len()), || out.streams.any_unpaid(&to.name));
            out.messages += 1;
            let name = out.channels_from + at as u32;
            let msg_context = msg_context.map_or_else(Vec::new, |msg_context| out.msg_context(&msg_context, now));
            if unpaid || body.len() > PASSED_MAX || out.streams.holds(name) {
                return out.stream(at, (number, ask), msg_context, std::mem::take(body), unpaid);
            }
            frame::put_message(&mut out.bulk, name, number, ask, &msg_context, body);
            out.number += 1;
            self.level.store(out.bulk.len(), Ordering::Relaxed);
        })
    }

    /// Appends a control frame. A frame with overlong names is dropped and logged.
    pub(crate) fn control(&self, control: &Control) -> Result<Put, AskError> {
        let mut bytes = Vec::new();
        if !frame::put_control(&mut bytes, control) {
            tracing::warn!("control frame too long to send; an actor name is probably too long");
            return Err(AskError::TooLarge);
        }
        self.put(|out| {
            if out.control.len() + self.control_kept.load(Ordering::Relaxed) > CONTROL_MAX {
                out.overrun = true;
                return;
            }
            out.control.extend_from_slice(&bytes);
            out.control_number += u64::from(control.is_counted());
        })
    }

    /// Cancels a request. Before the first link this is deferred, because the peer's version is unknown.
    pub(crate) fn give_up(&self, question: u64) -> Result<Put, AskError> {
        let mut out = self.out.lock();
        if out.version == 0 && out.given_up.len() < GIVEN_UP_MAX {
            out.given_up.push(question);
        }
        let speaks = out.version >= GIVES_UP;
        drop(out);
        if speaks { self.control(&Control::GivenUp { question }) } else { Ok(Put::Done) }
    }

    /// Appends a control frame built from the next message's number, once all earlier messages of the actor `from` (of all
    /// actors for `None`) are written.
    pub(crate) fn control_after(
        &self,
        from: Option<u64>,
        make: impl FnOnce(u64) -> Control + Send + 'static,
    ) -> Result<Put, AskError> {
        let mut out = self.out.lock();
        let after = out.number;
        if !out.streams.is_empty() {
            let Some(make) = out.streams.hold(from, Box::new(make)) else { return Ok(Put::Done) };
            drop(out);
            return self.control(&make(after));
        }
        drop(out);
        self.control(&make(after))
    }

    /// Appends a reply. A large one uses the bulk lane, so that it does not delay small replies and notices.
    pub(crate) fn answer(
        &self,
        question: u64,
        incarnation: NodeIncarnation,
        result: Result<&[u8], AskError>,
    ) -> Result<Put, AskError> {
        self.put(|out| {
            let waiting = out.control.len() + self.control_kept.load(Ordering::Relaxed);
            let result = match result {
                Ok(body) if body.len() > PASSED_MAX && out.streams.bytes() <= LARGE_MAX => {
                    return out.streams.answer(question, incarnation, body.to_vec());
                }
                // `Full` would claim that the request was not handled.
                Ok(body) if body.len() > PASSED_MAX || waiting > ANSWERS_MAX => Err(AskError::TooLarge),
                result => result,
            };
            frame::put_answer(&mut out.control, question, incarnation, result);
            out.control_number += 1;
        })
    }

    /// The bytes of replies, and of large messages, that the peer has yet to get.
    pub(crate) fn unsent_bytes(&self) -> usize {
        let out = self.out.lock();
        out.control.len() + self.control_kept.load(Ordering::Relaxed) + out.streams.bytes()
    }

    /// Whether the negotiated frame version is at least `version`.
    pub(crate) fn speaks(&self, version: u16) -> bool {
        self.out.lock().version >= version
    }

    /// Whether a control frame was dropped because the peer is not reading, which invalidates the association.
    pub(crate) fn is_overrun(&self) -> bool {
        self.out.lock().overrun
    }

    /// Whether pending frames need a link. If not, the next sender requests one.
    pub(crate) fn wants_link(&self) -> bool {
        let writing = self.writing.lock();
        let mut out = self.out.lock();
        out.wanted = !writing.has_all(&out);
        out.wanted
    }

    /// Starts a new link: declares the channels in use, then resends the unacknowledged frames.
    pub(crate) fn link_up(&self, link: u64, version: u16, now: Duration) {
        #[cfg(test)]
        if super::planted::SENDS_ONCE.get() {
            self.lose();
        }
        let mut writing = self.writing.lock();
        let mut out = self.out.lock();
        let is_first = std::mem::replace(&mut out.version, version) == 0;
        if is_first {
            out.agreed(now);
        }
        writing.link = link;
        let (control, bulk) = (out.control_prelude(writing.control.first()), out.bulk_prelude(writing.bulk.first()));
        writing.control.begin(control);
        writing.bulk.begin(bulk);
        out.linked = true;
        let parked = out.parked.take();
        drop(out);
        drop(writing);
        drop(parked);
    }

    /// Records a broken link. Senders continue until the buffer is full.
    pub(crate) fn link_down(&self) {
        let mut out = self.out.lock();
        out.linked = false;
        out.wanted = false;
        let parked = out.parked.take();
        drop(out);
        drop(parked);
    }

    /// Drops all unacknowledged frames and all channels after an association ends.
    pub(crate) fn reset(&self) -> Unconfirmed {
        let mut writing = self.writing.lock();
        let mut out = self.out.lock();
        let unconfirmed = Unconfirmed::find(&writing.bulk, &out);
        *writing = Writing::default();
        let parked = out.parked.take();
        let waiting = out.all_waiting();
        let (messages, channels_from) = (out.messages, out.next_channel());
        out.disown_credits();
        let credits = std::mem::take(&mut out.credits);
        *out = Out { messages, closed_at: messages, channels_from, credits, closed: out.closed, ..Out::default() };
        self.level.store(0, Ordering::Relaxed);
        self.crowded.store(false, Ordering::Relaxed);
        self.control_kept.store(0, Ordering::Relaxed);
        drop(out);
        drop(writing);
        drop(parked);
        waiting.into_iter().for_each(Waker::wake);
        unconfirmed
    }

    /// Rejects further frames, and wakes blocked senders.
    pub(crate) fn close(&self) {
        let mut out = self.out.lock();
        out.closed = true;
        let waiting = out.all_waiting();
        drop(out);
        waiting.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.out.lock().closed
    }

    /// Whether all frames were written to the link.
    pub(crate) fn is_written(&self) -> bool {
        let writing = self.writing.lock();
        let out = self.out.lock();
        let written = writing.control.is_written() && writing.bulk.is_written();
        written && out.control.is_empty() && out.bulk.is_empty() && out.streams.is_empty()
    }

    /// Whether all frames were acknowledged.
    pub(crate) fn is_empty(&self) -> bool {
        let writing = self.writing.lock();
        let out = self.out.lock();
        writing.has_all(&out)
    }

    /// The credit for a receiver.
    pub(crate) fn credit_of(&self, to: &Name) -> Arc<Credit> {
        self.out.lock().credit(to).credit.clone()
    }

    /// Handles the admission of the channel's next oversized message.
    pub(crate) fn admitted(&self, channel: u32) {
        let mut out = self.out.lock();
        out.streams.admit(channel);
        let writer = out.parked.take();
        drop(out);
        if let Some(writer) = writer {
            writer.wake();
        }
    }

    /// Handles a grant for the receiver whose credit channel is `channel`.
    pub(crate) fn credit(&self, channel: u32, bytes: u64) {
        let mut out = self.out.lock();
        // A grant for a former credit channel is repeated on the new one.
        let Some(credit) = out.named.get(&channel).cloned() else { return };
        let has_more = credit.give(bytes);
        let writer = if has_more && out.pay(&credit) { out.parked.take() } else { None };
        credit.settle();
        let woken = if has_more && credit.has_capacity() { out.starved.take(&credit.to) } else { Vec::new() };
        if !woken.is_empty() {
            credit.refill_request_reserve();
        }
        drop(out);
        writer.into_iter().chain(woken).for_each(Waker::wake);
    }

    /// Called on each heartbeat. Waiters never deregister, so a long list is woken, and tasks that still wait register
    /// again.
    pub(crate) fn ask_waiting(&self) {
        let mut out = self.out.lock();
        let waiting = if out.many_wait() { out.all_waiting() } else { Vec::new() };
        drop(out);
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Called on each heartbeat. Returns idle credit to the peer.
    pub(crate) fn return_credit(&self) {
        let mut out = self.out.lock();
        if out.version < RETURNS {
            return;
        }
        let unused: Vec<(u32, u64)> = out.credits.values_mut().filter_map(Known::unused).collect();
        unused.into_iter().for_each(|(channel, bytes)| out.say(Some(Control::Returned { channel, bytes })));
        let writer = out.parked.take();
        drop(out);
        if let Some(writer) = writer {
            writer.wake();
        }
    }

    /// The numbers of unacknowledged frames and bytes.
    pub(crate) fn queued(&self) -> (u64, usize) {
        let writing = self.writing.lock();
        let out = self.out.lock();
        let control = out.control_number - writing.control.acknowledged_to().min(out.control_number);
        let bulk = out.number - writing.bulk.acknowledged_to().min(out.number);
        let bytes = writing.control.bytes() + writing.bulk.bytes() + out.control.len() + out.bulk.len();
        (control + bulk + out.streams.messages(), bytes + out.streams.bytes())
    }

    /// Each receiver's remaining credit.
    pub(crate) fn credits(&self) -> Vec<(Name, i64)> {
        let known = |known: &Known| (known.credit.to.clone(), known.credit.left());
        self.out.lock().credits.values().map(known).collect()
    }

    /// Injects a bug: drops the retransmit buffers.
    #[cfg(test)]
    pub(crate) fn lose(&self) {
        let mut writing = self.writing.lock();
        writing.control.lose();
        writing.bulk.lose();
    }

    /// Shrinks large buffers if everything is acknowledged.
    pub(crate) fn rest_a_while(&self) {
        let mut writing = self.writing.lock();
        writing.bulk.rest_a_while();
        writing.control.rest_a_while();
        let mut out = self.out.lock();
        if writing.has_all(&out) {
            out.bulk.shrink_to(FILLING_KEPT);
        }
    }

    /// Frees the buffers that hold nothing. For a peer that is one of thousands, and idle most of the time.
    pub(crate) fn release(&self) {
        let mut writing = self.writing.lock();
        writing.bulk.release();
        writing.control.release();
        let out = &mut *self.out.lock();
        for filling in [&mut out.bulk, &mut out.control] {
            if filling.is_empty() {
                *filling = Vec::new();
            }
        }
    }

    /// Closes the outbox, and drops the wakers of tasks that will not run again.
    pub(crate) fn vanish(&self) {
        let mut out = self.out.lock();
        out.closed = true;
        let waiting = (out.all_waiting(), out.parked.take());
        drop(out);
        drop(waiting);
    }

    /// How many messages were sent in all.
    pub(crate) fn messages(&self) -> u64 {
        self.out.lock().messages
    }
}
