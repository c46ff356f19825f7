//! Ordered, exactly-once delivery, using sequence numbers, retransmission and deduplication.
//!
//! ```text
//!   sender                                  receiver
//!   Outgoing: put, due ── Numbered{n, m} ──▶ Incoming: take ─▶ New: handle it
//!             confirmed ◀── Confirmed{n} ───          └──────▶ else: confirm what is known
//! ```
//!
//! [`Outgoing`] and [`Incoming`] are plain data for an actor's state. In memory they cover network loss. In durable actors
//! they also cover restarts: the sender persists `put` and `confirmed`, and the receiver persists a message's effect in the
//! same event as [`Incoming::mark_handled`].
//!
//! A receiver that has lost its state rejects the rest of a stream. The sender detects this with [`Outgoing::is_forgotten`]
//! and can resend with [`Outgoing::reset_stream`].
//!
//! A receiver tracks a bounded number of streams. It never evicts one, because it could then not recognise duplicates. Call
//! [`Incoming::forget`] when a sender reports that it is done.
//!
//! This example runs on a network that loses a third of all messages:
//!
//! ```
//! use libprocess::{prelude::*, reliable::{Confirmed, Incoming, Numbered, Outgoing, Taken}, testing::{seeds, simulate}};
//!
//! /// What the writer tells the reader, and what comes back.
//! #[derive(Debug, Serialize, Deserialize, Wire)]
//! #[wire(name = "example.page", version = 1)]
//! struct Page(Numbered<u32>);
//! #[derive(Debug, Serialize, Deserialize, Wire)]
//! #[wire(name = "example.read", version = 1)]
//! struct Read(Confirmed);
//!
//! struct Writer { out: Outgoing<u32>, reader: Pid<Page> }
//!
//! #[derive(Debug)]
//! enum ToWriter { Write(u32), Read(Confirmed), Again }
//!
//! impl Actor for Writer {
//!     type Args = Address;
//!     type Message = ToWriter;
//!
//!     async fn start(reader: Address, ctx: &mut Context<Self>) -> Result<Self, Exit> {
//!         ctx.port(|_, Read(confirmed): Read| ToWriter::Read(confirmed));
//!         Ok(Writer { out: Outgoing::new(ctx.random().bits(), 1000), reader: ctx.node().pid(&reader) })
//!     }
//!
//!     async fn handle(&mut self, message: ToWriter, ctx: &mut Context<Self>) -> Result<(), Exit> {
//!         match message {
//!             ToWriter::Write(page) => { self.out.put(page)?; }
//!             ToWriter::Read(confirmed) => { self.out.confirmed(confirmed); }
//!             ToWriter::Again => {}
//!         }
//!         let now = ctx.clock().now();
//!         for page in self.out.due(now) {
//!             let _comes_again = self.reader.tell(Page(page));     // until it is confirmed
//!         }
//!         if let Some(next) = self.out.next_due() {
//!             ctx.after(next.saturating_sub(now), "again", ToWriter::Again);
//!         }
//!         Ok(())
//!     }
//! }
//!
//! struct Reader { incoming: Incoming, pages: Vec<u32> }
//!
//! #[derive(Debug)]
//! enum ToReader { Page(Sender, Numbered<u32>), Pages(Reply<Vec<u32>>) }
//!
//! impl Actor for Reader {
//!     type Args = ();
//!     type Message = ToReader;
//!
//!     async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
//!         ctx.port(|writer, Page(page): Page| ToReader::Page(writer, page));
//!         Ok(Reader { incoming: Incoming::new(16), pages: Vec::new() })
//!     }
//!
//!     async fn handle(&mut self, message: ToReader, _ctx: &mut Context<Self>) -> Result<(), Exit> {
//!         match message {
//!             ToReader::Page(writer, page) => {
//!                 if self.incoming.classify(&page) == Taken::New {
//!                     self.incoming.mark_handled(page.stream, page.number);
//!                     self.pages.push(page.message);
//!                 }
//!                 if let Some(writer) = writer.as_pid::<Read>() {
//!                     let _comes_again = writer.tell(Read(self.incoming.confirm(page.stream)));
//!                 }
//!             }
//!             ToReader::Pages(reply) => reply.send(self.pages.clone()),
//!         }
//!         Ok(())
//!     }
//! }
//!
//! simulate(seeds(10), async |sim| {
//!     let (here, there) = (sim.node("10.0.0.1:5050").start().await, sim.node("10.0.0.2:5050").start().await);
//!     let reader = there.spawn::<Reader>("reader", ()).await.unwrap();
//!     let writer = here.spawn::<Writer>("writer", reader.address()).await.unwrap();
//!     sim.network().lose(0.33);
//!     for page in 1..=20 {
//!         writer.tell(ToWriter::Write(page)).unwrap();
//!     }
//!     sim.clock().advance(mins(10)).await;
//!     let pages = reader.ask(ToReader::Pages, secs(1)).await.unwrap();
//!     assert_eq!(pages, Vec::from_iter(1..=20));               // each once, and in order
//! });
//! ```

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use serde::{Deserialize, Serialize};

/// The initial retransmission timeout. It doubles with each attempt.
const RESEND_FIRST: Duration = Duration::from_secs(1);

/// The maximum retransmission timeout.
const RESEND_MAX: Duration = Duration::from_secs(60);

/// Maximum number of messages in flight. Later ones wait for acknowledgements.
const WINDOW: usize = 64;

/// A message with a stream id and a sequence number.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Numbered<M> {
    /// The stream id, chosen once with [`Context::random`](crate::Context::random).
    pub stream: u64,
    /// The sequence number, consecutive from 1.
    pub number: u64,
    /// The payload.
    pub message: M,
}

/// A cumulative acknowledgement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Confirmed {
    /// The stream id.
    pub stream: u64,
    /// The last sequence number handled.
    pub number: u64,
}

/// The sender's state: a bounded buffer of unacknowledged messages.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outgoing<M> {
    stream: u64,
    /// Sequence number of the first unacknowledged message.
    first: u64,
    waiting: VecDeque<M>,
    bound: usize,
    /// The next retransmission time, the retry count, and the number of messages in flight. Not persisted: a restarted
    /// sender resends everything.
    #[serde(skip)]
    again: Option<Duration>,
    #[serde(skip)]
    times: u32,
    #[serde(skip)]
    sent: usize,
}

/// The buffer of unacknowledged messages is full. Contains the rejected message.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("too many unacknowledged messages; retry after an acknowledgement")]
pub struct Full<M>(pub M);

impl<M: Clone> Outgoing<M> {
    /// Creates an empty buffer. Use a new random `stream` for each pair of sender and receiver.
    pub fn new(stream: u64, bound: usize) -> Self {
        Outgoing { stream, first: 1, waiting: VecDeque::new(), bound, again: None, times: 0, sent: 0 }
    }

    /// The stream id.
    pub fn stream(&self) -> u64 {
        self.stream
    }

    /// Queues a message for the next [`Outgoing::due`], and returns its sequence number.
    ///
    /// # Errors
    /// [`Full`], with the message.
    pub fn put(&mut self, message: M) -> Result<u64, Full<M>> {
        if self.waiting.len() >= self.bound {
            return Err(Full(message));
        }
        self.waiting.push_back(message);
        Ok(self.first + self.waiting.len() as u64 - 1)
    }

    /// Number of unacknowledged messages.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Applies an acknowledgement. Returns false if it is stale or belongs to another stream.
    pub fn confirmed(&mut self, confirmed: Confirmed) -> bool {
        let last = self.first + self.waiting.len() as u64;
        if confirmed.stream != self.stream || confirmed.number < self.first || confirmed.number >= last {
            return false;
        }
        let done = (confirmed.number + 1 - self.first) as usize;
        self.waiting.drain(..done);
        self.first += done as u64;
        self.sent = self.sent.saturating_sub(done);
        (self.again, self.times) = (None, 0);
        true
    }

    /// Whether the receiver has lost its state for a stream that it had acknowledged. This assumes that acknowledgements
    /// arrive in order, as they do between PIDs.
    pub fn is_forgotten(&self, confirmed: Confirmed) -> bool {
        confirmed.stream == self.stream && confirmed.number == 0 && self.first > 1
    }

    /// Moves the unacknowledged messages to a new stream id. Any that were handled but not acknowledged will be handled
    /// twice.
    pub fn reset_stream(&mut self, stream: u64) {
        (self.stream, self.first) = (stream, 1);
        self.restart();
    }

    /// Returns the messages to send now: new ones, and all in flight if the retransmission timeout has passed.
    pub fn due(&mut self, now: Duration) -> Vec<Numbered<M>> {
        #[cfg(test)]
        if planted::SENDS_ONCE.get() {
            self.again = None;
        }
        if self.again.is_some_and(|again| again <= now) {
            self.sent = 0;
            self.again = None;
            self.times = self.times.saturating_add(1);
        }
        let window = self.waiting.len().min(WINDOW);
        let new = self.sent.min(window)..window;
        self.sent = window;
        if window > 0 && self.again.is_none() {
            let wait = crate::runtime::backoff::doubled_times(RESEND_FIRST, self.times, RESEND_MAX);
            self.again = Some(now + wait);
        }
        let number = |at: usize| self.first + at as u64;
        new.map(|at| Numbered { stream: self.stream, number: number(at), message: self.waiting[at].clone() }).collect()
    }

    /// When to call [`Outgoing::due`] next, or `None` if nothing is outstanding.
    pub fn next_due(&self) -> Option<Duration> {
        self.again.filter(|_| !self.waiting.is_empty())
    }

    /// Makes the next [`Outgoing::due`] resend everything, for example after the receiver restarted.
    pub fn restart(&mut self) {
        (self.sent, self.again, self.times) = (0, None, 0);
    }
}

/// The classification of an incoming message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Taken {
    /// The next in sequence. Handle it, call [`Incoming::mark_handled`], and acknowledge.
    New,
    /// A duplicate. Only acknowledge.
    Again,
    /// An earlier message is missing. Only acknowledge; the sender will resend both.
    Early,
    /// A new stream beyond the limit. Only acknowledge; the sender will retry until a slot is free.
    Refused,
}

/// The receiver's state: the last sequence number of each stream.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Incoming {
    /// Last number by stream.
    taken: BTreeMap<u64, u64>,
    bound: usize,
}

impl Incoming {
    /// Creates a receiver for up to `bound` concurrent streams.
    pub fn new(bound: usize) -> Self {
        Incoming { taken: BTreeMap::new(), bound }
    }

    fn last(&self, stream: u64) -> u64 {
        self.taken.get(&stream).copied().unwrap_or(0)
    }

    /// Classifies a message without changing any state.
    pub fn classify<M>(&self, message: &Numbered<M>) -> Taken {
        let Numbered { stream, number, .. } = *message;
        if self.taken.len() >= self.bound && !self.taken.contains_key(&stream) {
            // Log once per attempt of the sender, not once per message.
            if number == 1 {
                tracing::warn!(stream, known = self.bound, "too many reliable streams; deferring a new one");
            }
            return Taken::Refused;
        }
        #[cfg(test)]
        if planted::TAKES_TWICE.get() && number <= self.last(stream) {
            return Taken::New;
        }
        match number.cmp(&(self.last(stream) + 1)) {
            std::cmp::Ordering::Equal => Taken::New,
            std::cmp::Ordering::Less => Taken::Again,
            std::cmp::Ordering::Greater => Taken::Early,
        }
    }

    /// Records a message as handled. A durable receiver calls this in `apply`.
    pub fn mark_handled(&mut self, stream: u64, number: u64) {
        let last = self.taken.entry(stream).or_default();
        *last = number.max(*last);
    }

    /// Frees a finished stream's slot. The sender should request this once everything is acknowledged, and may retry, since
    /// it is idempotent. A durable receiver calls this in `apply`.
    pub fn forget(&mut self, stream: u64) {
        self.taken.remove(&stream);
    }

    /// Returns the acknowledgement for a stream.
    pub fn confirm(&self, stream: u64) -> Confirmed {
        Confirmed { stream, number: self.last(stream) }
    }
}

/// Injected faults, which verify that the tests detect such bugs.
#[cfg(test)]
mod planted {
    use std::cell::Cell;

    thread_local! {
        /// Unacknowledged messages are never resent.
        pub(crate) static SENDS_ONCE: Cell<bool> = const { Cell::new(false) };
        /// Duplicates are treated as new.
        pub(crate) static TAKES_TWICE: Cell<bool> = const { Cell::new(false) };
    }
}

#[cfg(test)]
mod tests;
