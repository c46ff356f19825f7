//! Fragments large messages and replies, and interleaves them with small ones.
//!
//! ```text
//!   message over 32 KiB ──▶ stream of its channel ──whole, or over 128 KiB a part of 64 KiB at each turn──▶ bulk lane
//!                           later messages of that channel wait behind it
//!   reply over 32 KiB ────▶ stream of its own ──a part of 64 KiB at each turn──▶ bulk lane
//! ```
//!
//! A fragment is sent when no small messages are waiting and [`super::in_flight`] allows it. On a slow link, that also makes
//! the fragments smaller.
//!
//! A message over 1 MiB starts only when the receiving node admits it. One that exceeds its receiver's credit, because
//! senders raced for it, waits for more credit.

use std::collections::{BTreeMap, VecDeque};

use libprocess_wire::{Name, NodeIncarnation};

use super::frame::{self, Control, OVERSIZED, WHOLE_MAX};

/// Builds an exit or shutdown frame from the next message's sequence number.
pub(crate) type After = Box<dyn FnOnce(u64) -> Control + Send>;

/// Messages and replies above this size can be overtaken by other senders' small ones.
pub(crate) const PASSED_MAX: usize = 32 << 10;

/// No further fragmented payload starts while this many bytes are in progress. The peer allows twice as much.
const BEGUN_MAX: usize = 128 << 20;

/// What a stream carries.
#[derive(Clone, Copy)]
enum What {
    Message { channel: u32 },
    Answer { question: u64, incarnation: NodeIncarnation },
}

impl What {
    fn channel(self) -> Option<u32> {
        if let What::Message { channel } = self { Some(channel) } else { None }
    }
}

struct Entry {
    /// Order among all entries of the peer.
    serial: u64,
    number: u64,
    ask: u64,
    msg_context: Vec<u8>,
    body: Vec<u8>,
    /// The message is waiting for credit.
    unpaid: bool,
    /// The bytes already fragmented, and the fragments' id.
    at: usize,
    part: Option<u32>,
}

struct Stream {
    /// Counter of the sending actor.
    from: u64,
    to: Name,
    what: What,
    queue: VecDeque<Entry>,
}

impl Stream {
    fn is_begun(&self) -> bool {
        self.queue.front().is_some_and(|entry| entry.part.is_some())
    }

    fn oversized(&self) -> usize {
        self.queue.iter().filter(|entry| entry.body.len() > OVERSIZED).count()
    }

    /// Whether the first entry needs admission.
    fn must_announce(&self) -> bool {
        matches!(self.what, What::Message { .. }) && self.queue.front().is_some_and(|entry| entry.body.len() > OVERSIZED)
    }
}

/// A message of one channel.
pub(crate) struct Message {
    pub(crate) from: u64,
    pub(crate) to: Name,
    pub(crate) channel: u32,
    pub(crate) number: u64,
    pub(crate) ask: u64,
    /// The encoded message context, or empty.
    pub(crate) msg_context: Vec<u8>,
    pub(crate) body: Vec<u8>,
    /// The message is waiting for credit.
    pub(crate) unpaid: bool,
}

/// The effects of one step on the peer and on waiting senders.
#[derive(Default)]
pub(crate) struct Step {
    /// Counted frames that were written.
    pub(crate) frames: u64,
    /// Asks to begin an oversized message.
    pub(crate) announcement: Option<Control>,
    /// A receiver whose senders are no longer blocked by two pending oversized messages.
    pub(crate) unblocked: Option<Name>,
    /// It was a small message behind a large one, which the peer does not acknowledge at once.
    pub(crate) is_small: bool,
    /// A message was finished.
    pub(crate) finished: bool,
    /// The finished message's channel and size, if it was fragmented.
    pub(crate) cut_up: Option<(u32, usize)>,
}

/// The streams to one peer.
#[derive(Default)]
pub(crate) struct Streams {
    streams: BTreeMap<u64, Stream>,
    /// The ready streams, in round-robin order.
    order: VecDeque<u64>,
    by_channel: BTreeMap<u32, u64>,
    /// Numbers of the next stream, entry and part.
    next: u64,
    serial: u64,
    part: u32,
    bytes: usize,
    /// Total size of the payloads that the peer is reassembling.
    begun: usize,
    /// How many messages wait for their receiver's credit.
    unpaid: usize,
    /// Exit frames that wait for an actor's entries up to a serial number. `None` stands for all actors.
    after: Vec<(Option<u64>, u64, After)>,
}

impl Streams {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// True if later messages of this channel wait behind a large one.
    #[inline]
    pub(crate) fn holds(&self, channel: u32) -> bool {
        !self.streams.is_empty() && self.by_channel.contains_key(&channel)
    }

    /// Whether a fragment can be written now.
    pub(crate) fn is_ready(&self) -> bool {
        !self.order.is_empty()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn messages(&self) -> u64 {
        self.streams.values().map(|stream| stream.queue.len() as u64).sum()
    }

    /// The channel and size of each message that is not fully written.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (u32, usize)> {
        let streams = self.streams.values();
        streams.flat_map(|stream| stream.queue.iter().filter_map(|entry| Some((stream.what.channel()?, entry.body.len()))))
    }

    /// Whether any stream is waiting for credit or admission.
    pub(crate) fn any_waits(&self) -> bool {
        self.order.len() < self.streams.len()
    }

    /// True if a message to that receiver waits for its credit.
    #[inline]
    pub(crate) fn any_unpaid(&self, to: &Name) -> bool {
        let waits = |stream: &Stream| stream.to == *to && stream.queue.iter().any(|entry| entry.unpaid);
        self.unpaid > 0 && self.streams.values().any(waits)
    }

    /// Marks the receiver's oldest unpaid message as paid. Returns its size and any announcement to send.
    pub(crate) fn pay(&mut self, to: &Name) -> Option<(usize, Option<Control>)> {
        if self.unpaid == 0 {
            return None;
        }
        let of_receiver = self.streams.iter().filter(|(_, stream)| stream.to == *to);
        let unpaid = of_receiver.filter_map(|(key, stream)| {
            let at = stream.queue.iter().position(|entry| entry.unpaid)?;
            Some((stream.queue[at].serial, *key, at))
        });
        let (_, key, at) = unpaid.min()?;
        let entry = self.streams.get_mut(&key)?.queue.get_mut(at)?;
        entry.unpaid = false;
        let bytes = entry.body.len();
        self.unpaid -= 1;
        // A later entry proceeds when it reaches the front.
        let announcement = if at == 0 { self.go_on(key) } else { None };
        Some((bytes, announcement))
    }

    /// Rewrites the queued message contexts with `anew`.
    pub(crate) fn carry_anew(&mut self, anew: impl Fn(&[u8]) -> Vec<u8>) {
        let entries = self.streams.values_mut().flat_map(|stream| &mut stream.queue);
        entries.for_each(|entry| entry.msg_context = anew(&entry.msg_context));
    }

    /// Whether `from` has two oversized messages pending to `to`. Two are bounded by memory that the sender holds itself;
    /// allowing more would be unbounded. An encoded message is never refused, because encoding consumes its replies.
    pub(crate) fn is_blocked(&self, from: u64, to: &Name) -> bool {
        self.streams.values().any(|stream| stream.from == from && stream.to == *to && stream.oversized() > 1)
    }

    /// Queues a message on its channel's stream. Returns any announcement to send, and whether the channel has become
    /// blocked.
    pub(crate) fn put(&mut self, message: Message) -> (Option<Control>, bool) {
        let Message { from, to, channel, number, ask, msg_context, body, unpaid } = message;
        let oversized = body.len() > OVERSIZED;
        self.unpaid += usize::from(unpaid);
        let entry = Entry { unpaid, ..self.entry((number, ask), msg_context, body) };
        if let Some(stream) = self.by_channel.get(&channel).and_then(|key| self.streams.get_mut(key)) {
            stream.queue.push_back(entry);
            return (None, oversized && stream.oversized() == 2);
        }
        let key = self.open(from, to, What::Message { channel }, entry);
        self.by_channel.insert(channel, key);
        (self.go_on(key), false)
    }

    /// Puts a large reply into a stream of its own.
    pub(crate) fn answer(&mut self, question: u64, incarnation: NodeIncarnation, body: Vec<u8>) {
        let entry = self.entry((0, 0), Vec::new(), body);
        let key = self.open(0, Name::from(""), What::Answer { question, incarnation }, entry);
        self.order.push_back(key);
    }

    fn entry(&mut self, (number, ask): (u64, u64), msg_context: Vec<u8>, body: Vec<u8>) -> Entry {
        self.serial += 1;
        self.bytes += body.len();
        Entry { serial: self.serial, number, ask, msg_context, body, unpaid: false, at: 0, part: None }
    }

    fn open(&mut self, from: u64, to: Name, what: What, entry: Entry) -> u64 {
        self.next += 1;
        self.streams.insert(self.next, Stream { from, to, what, queue: VecDeque::from([entry]) });
        self.next
    }

    /// Schedules or announces a stream's first entry, once credit covers it.
    fn go_on(&mut self, key: u64) -> Option<Control> {
        let stream = self.streams.get(&key)?;
        let bytes = stream.queue.front().filter(|entry| !entry.unpaid)?.body.len() as u64;
        match stream.what {
            What::Message { channel } if stream.must_announce() => {
                Some(Control::Announce { channel, to: stream.to.as_ref().to_owned(), bytes })
            }
            _ => {
                self.order.push_back(key);
                None
            }
        }
    }

    /// Schedules the channel's oversized message after its admission.
    pub(crate) fn admit(&mut self, channel: u32) {
        if let Some(key) = self.by_channel.get(&channel).copied()
            && !self.order.contains(&key)
        {
            self.order.push_back(key);
        }
    }

    /// Dequeues the next ready stream.
    fn next(&mut self) -> Option<u64> {
        let is_begun = |key: &u64| self.streams.get(key).is_some_and(Stream::is_begun);
        let at = if self.begun < BEGUN_MAX { 0 } else { self.order.iter().position(is_begun)? };
        self.order.remove(at)
    }

    /// Writes one fragment from the next ready stream.
    pub(crate) fn step(&mut self, out: &mut Vec<u8>, part_size: usize) -> Step {
        let mut step = Step::default();
        let Some(key) = self.next() else { return step };
        let Some(stream) = self.streams.get_mut(&key) else { return step };
        let what = stream.what;
        let Some(entry) = stream.queue.front_mut() else { return step };
        step.is_small = entry.body.len() <= PASSED_MAX && what.channel().is_some();
        let whole = match what {
            What::Message { channel }
                if entry.part.is_none() && entry.body.len() <= (2 * part_size).clamp(PASSED_MAX, WHOLE_MAX) =>
            {
                frame::put_message(out, channel, entry.number, entry.ask, &entry.msg_context, &entry.body);
                step.frames = 1;
                true
            }
            _ => {
                let part = *entry.part.get_or_insert_with(|| {
                    self.part = self.part.wrapping_add(1);
                    let (part, bytes, number, ask) = (self.part, entry.body.len() as u64, entry.number, entry.ask);
                    let msg_context = std::mem::take(&mut entry.msg_context);
                    let begins = match what {
                        What::Message { channel } => Control::Large { part, channel, number, ask, bytes, msg_context },
                        What::Answer { question, incarnation } => {
                            Control::LargeAnswer { part, question, life: incarnation, bytes }
                        }
                    };
                    // Cannot be too long: the frame holds only a few numbers.
                    let _ = frame::put_control(out, &begins);
                    step.frames = 1;
                    self.begun += entry.body.len();
                    part
                });
                let end = entry.body.len().min(entry.at + part_size);
                frame::put_part(out, part, &entry.body[entry.at..end]);
                step.frames += 1;
                entry.at = end;
                end == entry.body.len()
            }
        };
        if !whole {
            self.order.push_back(key);
            return step;
        }
        let before = stream.oversized();
        if let Some(done) = stream.queue.pop_front() {
            self.bytes -= done.body.len();
            self.begun -= done.part.map_or(0, |_| done.body.len());
            step.cut_up = what.channel().zip(done.part.map(|_| done.body.len()));
        }
        step.finished = true;
        step.unblocked = (before == 2 && stream.oversized() == 1).then(|| stream.to.clone());
        if stream.queue.is_empty() {
            self.streams.remove(&key);
            if let What::Message { channel } = what {
                self.by_channel.remove(&channel);
            }
        } else {
            step.announcement = self.go_on(key);
        }
        step
    }

    /// Holds an exit frame until the actor's earlier messages are written. Returns it if there are none.
    pub(crate) fn hold(&mut self, from: Option<u64>, end: After) -> Option<After> {
        if !self.precedes(from, self.serial) {
            return Some(end);
        }
        self.after.push((from, self.serial, end));
        None
    }

    /// Whether the actor has a queued entry up to `serial`.
    fn precedes(&self, from: Option<u64>, serial: u64) -> bool {
        let mut streams = self.streams.values().filter(|stream| from.is_none_or(|from| from == stream.from));
        streams.any(|stream| stream.queue.front().is_some_and(|entry| entry.serial <= serial))
    }

    /// Takes the held exit frames whose preceding messages are all written.
    pub(crate) fn due(&mut self) -> Vec<After> {
        let held = std::mem::take(&mut self.after);
        let (later, due): (Vec<_>, Vec<_>) = held.into_iter().partition(|(from, serial, _)| self.precedes(*from, *serial));
        self.after = later;
        due.into_iter().map(|(_, _, end)| end).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::{frame::PART_MAX, *};

    fn message(channel: u32, number: u64, bytes: usize) -> Message {
        Message {
            from: u64::from(channel),
            to: "to".into(),
            channel,
            number,
            ask: 0,
            msg_context: Vec::new(),
            body: vec![channel as u8; bytes],
            unpaid: false,
        }
    }

    #[test]
    fn streams_take_turns_and_a_channel_keeps_its_order() {
        let mut streams = Streams::default();
        assert_eq!(streams.put(message(1, 0, 3 * PART_MAX)), (None, false));
        assert_eq!(streams.put(message(2, 0, 3 * PART_MAX)), (None, false));
        assert_eq!(streams.put(message(1, 1, 10)), (None, false));
        assert!(streams.holds(1) && !streams.holds(3));
        let (mut out, mut frames) = (Vec::new(), 0);
        while streams.is_ready() {
            frames += streams.step(&mut out, PART_MAX).frames;
        }
        let mut decoder = frame::Decoder::default();
        decoder.space().extend_from_slice(&out);
        let mut seen = Vec::new();
        while let Some(read) = decoder.next().unwrap() {
            seen.push(match read {
                frame::Frame::Part { part, .. } => format!("part {part}"),
                frame::Frame::Control(Control::Large { part, channel, .. }) => format!("{part} is {channel}"),
                frame::Frame::Data { channel, number, .. } => format!("whole {channel} {number}"),
                other => panic!("{other:?}"),
            });
        }
        let turns = ["1 is 1", "part 1", "2 is 2", "part 2", "part 1", "part 2", "part 1", "part 2", "whole 1 1"];
        assert_eq!((seen.as_slice(), frames), (turns.map(String::from).as_slice(), 9));
        assert!(streams.is_empty() && streams.bytes() == 0);
    }

    #[test]
    fn an_oversized_message_waits_to_be_admitted_and_a_third_one_blocks_its_sender() {
        let mut streams = Streams::default();
        let (announcement, _) = streams.put(message(1, 0, OVERSIZED + 1));
        assert_eq!(announcement, Some(Control::Announce { channel: 1, to: "to".into(), bytes: OVERSIZED as u64 + 1 }));
        assert!(!streams.is_ready());
        assert_eq!(streams.put(message(1, 1, OVERSIZED + 1)), (None, true));
        assert!(streams.is_blocked(1, &"to".into()) && !streams.is_blocked(2, &"to".into()));
        streams.admit(1);
        let mut out = Vec::new();
        let last = loop {
            let step = streams.step(&mut out, PART_MAX);
            if step.finished {
                break step;
            }
        };
        assert_eq!(last.unblocked.as_deref(), Some("to"));
        assert!(matches!(last.announcement, Some(Control::Announce { channel: 1, .. })) && !streams.is_ready());
    }

    #[test]
    fn what_credit_does_not_cover_waits_for_it_and_so_does_what_follows_on_its_channel() {
        let mut streams = Streams::default();
        let to = Name::from("to");
        for (channel, number) in [(1, 0), (2, 0), (1, 1)] {
            assert_eq!(streams.put(Message { unpaid: true, ..message(channel, number, 10) }), (None, false));
        }
        streams.put(Message { to: "other".into(), ..message(3, 0, 10) });
        assert!(streams.any_unpaid(&to) && !streams.any_unpaid(&"other".into()) && streams.any_waits());
        let mut sent = || {
            let mut out = Vec::new();
            while streams.is_ready() {
                streams.step(&mut out, PART_MAX);
            }
            let paid = streams.pay(&to).is_some();
            let mut decoder = frame::Decoder::default();
            decoder.space().append(&mut out);
            let mut channels = Vec::new();
            while let Some(frame::Frame::Data { channel, .. }) = decoder.next().unwrap() {
                channels.push(channel);
            }
            (channels, paid)
        };
        assert_eq!([sent(), sent(), sent(), sent()], [(vec![3], true), (vec![1], true), (vec![2], true), (vec![1], false)]);
        assert!(streams.is_empty() && streams.unpaid == 0);
    }

    #[test]
    fn no_more_is_begun_at_once_than_the_peer_has_capacity_for() {
        let mut streams = Streams::default();
        let count = 2 * BEGUN_MAX / OVERSIZED;
        // The bodies are zeros, which use no physical memory.
        (0..count).for_each(|n| drop(streams.put(message(256 * n as u32, 0, OVERSIZED))));
        let (mut out, mut most, mut finished) = (Vec::new(), 0, 0);
        while streams.is_ready() {
            finished += usize::from(streams.step(&mut out, PART_MAX).finished);
            most = most.max(streams.begun);
            out.clear();
        }
        assert_eq!((most, finished, streams.begun), (BEGUN_MAX, count, 0));
    }

    #[test]
    fn an_end_waits_for_what_its_actor_sent_before() {
        let mut streams = Streams::default();
        streams.put(message(1, 0, 2 * PART_MAX + WHOLE_MAX));
        let bye = |after| Control::Bye { after };
        assert!(streams.hold(Some(2), Box::new(bye)).is_some(), "of another actor");
        assert!(streams.hold(Some(1), Box::new(bye)).is_none());
        assert!(streams.hold(None, Box::new(bye)).is_none());
        let mut out = Vec::new();
        while streams.is_ready() {
            assert!(streams.due().is_empty());
            streams.step(&mut out, PART_MAX);
        }
        assert_eq!(streams.due().len(), 2);
    }
}
