//! Enqueues frames, opens channels and tracks blocked senders.
//!
//! Invariant: on each link, a channel is declared before its first message and stays known until all its messages have
//! arrived.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    task::Waker,
    time::Duration,
};

use libprocess_wire::{Address, Incarnation, Name, Protocol, WireType};

use super::super::{
    credit::{Credit, Known, Waiting, cost},
    frame::{self, CARRIES, Control, GIVES_UP, PART_MAX},
    in_flight::InFlight,
    large::{Message, Streams},
};
use super::layouts::{MessageType, SentLayouts};
use crate::runtime::actor::message_context::MessageContext;

/// With this many channels, all are closed and reopened on demand, once enough traffic has amortised that. Each new
/// incarnation opens a channel, and unused ones are not reported.
const CHANNELS_MANY: usize = 256;

/// Messages per channel that amortise reopening all channels with initial windows.
const USED: u64 = 4096;

/// See [`Out::many_wait`].
const MANY_WAITERS: usize = 64;

/// With this many channels, they are closed regardless of traffic.
const CHANNELS_MAX: usize = 16 << 10;

/// With this many channels that cannot be closed, no more are opened. The peer's limit is more than twice as high.
pub(super) const CHANNELS_FULL: usize = 3 * CHANNELS_MAX;

/// One sending actor, one receiver, one protocol.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    pub(super) from: u64,
    pub(super) to: Name,
    pub(super) incarnation: Option<Incarnation>,
    pub(super) protocol: &'static str,
    pub(super) version: u16,
}

pub(super) struct Channel {
    pub(super) key: Key,
    wire: Option<&'static WireType>,
    pub(super) from_name: Option<Name>,
    /// The next message's sequence number.
    pub(super) next: u64,
    pub(super) credit: Arc<Credit>,
    /// The credit assumed when the receiver's first channel was opened.
    pub(super) granted: i64,
}

/// Closed channels that may still have unacknowledged messages.
pub(super) struct Retired {
    pub(super) from: u32,
    pub(super) channels: Vec<Channel>,
    /// Number of the first message after them.
    pub(super) until: u64,
}

#[derive(Default)]
pub(super) struct Out {
    pub(super) control: Vec<u8>,
    pub(super) bulk: Vec<u8>,
    /// Numbers of the next frames.
    pub(super) control_number: u64,
    pub(super) number: u64,
    /// Total number of messages.
    pub(super) messages: u64,
    /// The value of `messages` when the channels were last closed.
    pub(super) closed_at: u64,
    /// Large messages and replies, and what waits behind them.
    pub(super) streams: Streams,
    /// The data from `streams` that is in flight.
    pub(super) ahead: InFlight,
    /// Unacknowledged fragmented messages: the number of the frame after each, its channel and its size.
    pub(super) cut_up: VecDeque<(u64, (u32, usize))>,
    pub(super) channels: Vec<Channel>,
    /// Boxed, because most peers have few channels and a B-tree node has space for eleven.
    pub(super) index: BTreeMap<Box<Key>, usize>,
    pub(super) channels_from: u32,
    pub(super) retired: Vec<Retired>,
    pub(super) layouts: SentLayouts,
    pub(super) credits: BTreeMap<Name, Known>,
    /// Credits by credit channel, which may be closed by now.
    pub(super) named: BTreeMap<u32, Arc<Credit>>,
    /// Tasks that wait for credit, and tasks that wait for buffer capacity.
    pub(super) starved: Waiting,
    pub(super) waiting: Vec<Waker>,
    /// Tasks unblocked by a finished large message, to be woken outside the lock.
    pub(super) unblocked: Vec<Waker>,
    /// The channel used last: senders mostly come in bursts.
    pub(super) last: usize,
    /// The waker of the current link's idle writer.
    pub(super) parked: Option<Waker>,
    /// The association's negotiated version; 0 until its first link.
    pub(super) version: u16,
    /// Requests cancelled before the version was negotiated.
    pub(super) given_up: Vec<u64>,
    /// There is a link.
    pub(super) linked: bool,
    /// A link has been requested.
    pub(super) wanted: bool,
    /// A control frame was lost.
    pub(super) overrun: bool,
    pub(super) closed: bool,
}

impl Channel {
    pub(super) fn open(&self, channel: u32, out: &mut Vec<u8>) {
        let open = Control::Open {
            channel,
            from: self.from_name.as_deref().unwrap_or_default().to_owned(),
            from_counter: self.key.from,
            to: self.key.to.as_ref().to_owned(),
            life: self.key.incarnation,
            protocol: self.key.protocol.to_owned(),
            version: self.key.version,
            credit: self.granted,
        };
        // Cannot fail: names were checked against a limit far below the frame size.
        let _ = frame::put_control(out, &open);
    }
}

impl Out {
    /// The channel's index. Opens the channel if it is new.
    #[inline]
    pub(super) fn channel(
        &mut self,
        (from, from_name): (u64, impl FnOnce() -> Option<Name>),
        to: &Address,
        MessageType { protocol: (protocol, version), wire }: MessageType,
    ) -> usize {
        if let Some(channel) = self.channels.get(self.last) {
            let key = &channel.key;
            let same = key.from == from && key.incarnation == to.life && std::ptr::eq(key.protocol, protocol);
            if same && key.version == version && key.to == to.name {
                return self.last;
            }
        }
        let key = Key { from, to: to.name.clone(), incarnation: to.life, protocol, version };
        if let Some(at) = self.index.get(&key) {
            self.last = *at;
            return *at;
        }
        // Queued streams refer to their channels, which prevents closing them. Flush the streams if they never drain.
        while self.channels.len() >= 2 * CHANNELS_MAX && self.streams.is_ready() {
            self.cut_one();
        }
        if self.has_too_many() && self.streams.is_empty() {
            self.close_channels();
        }
        let (credit, granted) = self.grant(&to.name);
        let channel = Channel { key: key.clone(), wire, from_name: from_name(), next: 0, credit, granted };
        let at = self.channels.len();
        self.layouts.declare(wire, self.version, &mut self.bulk);
        channel.open(self.channels_from + at as u32, &mut self.bulk);
        self.channels.push(channel);
        self.index.insert(Box::new(key), at);
        self.last = at;
        at
    }

    fn has_too_many(&self) -> bool {
        let count = self.channels.len();
        let is_cheap = || self.messages - self.closed_at >= USED * count as u64;
        count >= CHANNELS_MAX || count >= CHANNELS_MANY && is_cheap()
    }

    fn close_channels(&mut self) {
        let (from, until, below) = (self.channels_from, self.number, self.next_channel());
        let channels = std::mem::take(&mut self.channels);
        self.retired.push(Retired { from, channels, until });
        self.index = BTreeMap::new();
        self.channels_from = below;
        self.closed_at = self.messages;
        let _ = frame::put_control(&mut self.bulk, &Control::Forget { below });
    }

    /// Whether this sender needs a new channel but cannot open one: the limit is reached, and a message that awaits
    /// admission prevents closing them.
    pub(super) fn shuts_out(&self, from: u64, to: &Address, (protocol, version): Protocol) -> bool {
        let key = || Key { from, to: to.name.clone(), incarnation: to.life, protocol, version };
        self.channels.len() >= CHANNELS_FULL && self.streams.any_waits() && !self.index.contains_key(&key())
    }

    /// Encodes a message context. Until the peer's version and the send time are known, the deadline is absolute on this
    /// node's clock.
    pub(super) fn msg_context(&self, msg_context: &MessageContext, now: impl FnOnce() -> Duration) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self.version {
            0 => msg_context.encode(Duration::ZERO, &mut bytes),
            CARRIES.. => msg_context.encode(now(), &mut bytes),
            _ => {}
        }
        bytes
    }

    /// Converts the queued frames to the version that the association's first link negotiated.
    pub(super) fn agreed(&mut self, now: Duration) {
        if self.version >= frame::PACES {
            self.ahead.pace();
        }
        let (mut bulk, mut streams) = (std::mem::take(&mut self.bulk), std::mem::take(&mut self.streams));
        let anew = |before: &[u8]| match MessageContext::decode(before, Duration::ZERO) {
            Some((msg_context, taken)) => (self.msg_context(&msg_context, || now), taken),
            None => (Vec::new(), 0),
        };
        frame::carry_anew(&mut bulk, anew);
        streams.carry_anew(|before| anew(before).0);
        (self.bulk, self.streams) = (bulk, streams);
        for question in std::mem::take(&mut self.given_up) {
            if self.version >= GIVES_UP {
                self.say(Some(Control::GivenUp { question }));
            }
        }
    }

    /// Queues a message on the stream of the channel at index `at`.
    pub(super) fn stream(
        &mut self,
        at: usize,
        (number, ask): (u64, u64),
        msg_context: Vec<u8>,
        body: Vec<u8>,
        unpaid: bool,
    ) {
        let channel = &self.channels[at];
        let (from, to) = (channel.key.from, channel.key.to.clone());
        let message = Message { from, to, channel: self.channels_from + at as u32, number, ask, msg_context, body, unpaid };
        let (announcement, blocked) = self.streams.put(message);
        if blocked {
            self.channels[at].credit.block();
        }
        self.say(announcement);
    }

    /// Appends a counted control frame that is known to be short.
    pub(super) fn say(&mut self, control: Option<Control>) {
        if let Some(control) = control
            && frame::put_control(&mut self.control, &control)
        {
            self.control_number += 1;
        }
    }

    /// Writes one quantum of large-message data between small messages.
    pub(super) fn cut(&mut self) {
        let mut written = 0;
        while written < PART_MAX && self.streams.is_ready() && self.ahead.has_capacity() {
            written += self.cut_one();
        }
    }

    /// Writes the next fragment, and returns the number of bytes written.
    fn cut_one(&mut self) -> usize {
        let before = self.bulk.len();
        let step = self.streams.step(&mut self.bulk, self.ahead.part_size());
        let written = self.bulk.len() - before;
        self.number += step.frames;
        if !step.is_small {
            self.ahead.put(self.number, written);
        }
        self.cut_up.extend(step.cut_up.map(|message| (self.number, message)));
        self.say(step.announcement);
        if let Some(to) = step.unblocked {
            if let Some(known) = self.credits.get(&to) {
                known.credit.unblock();
            }
            let mut woken = self.starved.take(&to);
            self.unblocked.append(&mut woken);
        }
        if step.finished {
            for end in self.streams.due() {
                let end = end(self.number);
                self.say(Some(end));
            }
        }
        written
    }

    /// Spends new credit on waiting messages. Returns true if there were any.
    pub(super) fn pay(&mut self, credit: &Credit) -> bool {
        let mut paid = false;
        while credit.has_capacity()
            && let Some((bytes, announcement)) = self.streams.pay(&credit.to)
        {
            credit.spend(cost(bytes));
            self.say(announcement);
            paid = true;
        }
        paid
    }

    pub(super) fn credit(&mut self, to: &Name) -> &mut Known {
        let count = self.credits.len();
        if count >= 64 && count.is_power_of_two() && !self.credits.contains_key(to) {
            self.forget_credits();
        }
        self.credits.entry(to.clone()).or_insert_with(|| Known::new(to.clone()))
    }

    /// Removes unreferenced receivers that have no outstanding messages.
    fn forget_credits(&mut self) {
        let named = &mut self.named;
        self.credits.retain(|_, known| {
            let is_needed = known.is_needed(1 + usize::from(known.named.is_some()));
            if let Some((channel, _)) = known.named.filter(|_| !is_needed) {
                named.remove(&channel);
            }
            is_needed
        });
    }

    /// For a channel about to open: the receiver's credit, and the amount assumed when its credit channel was opened.
    fn grant(&mut self, to: &Name) -> (Arc<Credit>, i64) {
        let (from, next) = (self.channels_from, self.next_channel());
        let known = self.credit(to);
        let credit = known.credit.clone();
        if let Some((_, granted)) = known.named.filter(|(channel, _)| *channel >= from) {
            return (credit, granted);
        }
        let granted = credit.begin();
        let before = known.named.replace((next, granted));
        if let Some((closed, _)) = before {
            self.named.remove(&closed);
        }
        self.named.insert(next, credit.clone());
        (credit, granted)
    }

    /// Resets credits after an association ends. Messages that may be queued at a receiver still count, unlike those never
    /// sent.
    pub(super) fn disown_credits(&mut self) {
        let was_linked = self.version != 0;
        self.named.clear();
        self.channels.clear();
        self.retired.clear();
        for known in self.credits.values_mut() {
            let granted = known.named.take().filter(|_| !was_linked).map(|(_, granted)| granted);
            known.credit.reset_stream(granted.unwrap_or(known.credit.left()));
        }
        self.forget_credits();
    }

    /// Whether the waiter lists are long enough to purge stale entries.
    pub(super) fn many_wait(&self) -> bool {
        self.starved.len() + self.waiting.len() >= MANY_WAITERS
    }

    pub(super) fn all_waiting(&mut self) -> Vec<Waker> {
        let mut waiting = self.starved.take_all();
        waiting.append(&mut self.waiting);
        waiting
    }

    /// Number of the next channel that is opened.
    pub(super) fn next_channel(&self) -> u32 {
        self.channels_from.wrapping_add(self.channels.len() as u32)
    }

    /// The channels that may have unacknowledged messages, in consecutive runs, each with its first channel number.
    fn known_channels(&self) -> impl Iterator<Item = (u32, &Vec<Channel>)> {
        let retired = self.retired.iter().map(|retired| (retired.from, &retired.channels));
        retired.chain([(self.channels_from, &self.channels)])
    }

    /// Finds an open or retired channel by number.
    pub(super) fn numbered(&self, channel: u32) -> Option<&Channel> {
        self.known_channels().find_map(|(from, channels)| channels.get(channel.wrapping_sub(from) as usize))
    }

    /// A new link's control lane prelude. `number` is the first frame's sequence number.
    pub(super) fn control_prelude(&self, number: u64) -> Vec<u8> {
        let mut prelude = Vec::new();
        let _ = frame::put_control(&mut prelude, &Control::Begin { number, channels_from: 0 });
        prelude
    }

    /// A new link's bulk lane prelude. `number` is the first message's sequence number. It declares the channels of all
    /// messages that may be resent, including closed ones.
    pub(super) fn bulk_prelude(&mut self, number: u64) -> Vec<u8> {
        let channels_from = self.retired.first().map_or(self.channels_from, |retired| retired.from);
        let mut prelude = Vec::new();
        let _ = frame::put_control(&mut prelude, &Control::Begin { number, channels_from });
        let mut layouts = SentLayouts::default();
        for (from, channels) in self.known_channels() {
            for (at, channel) in channels.iter().enumerate() {
                layouts.declare(channel.wire, self.version, &mut prelude);
                channel.open(from + at as u32, &mut prelude);
            }
        }
        self.layouts = layouts;
        prelude
    }
}
