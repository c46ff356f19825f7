//! Messages that arrive once, in order, whatever is lost between: numbered by the sender, sent again until confirmed, and
//! let through once by the receiver.
//!
//! ```text
//!   sender                                  receiver
//!   Outgoing: put, due ── Numbered{n, m} ──▶ Incoming: take ─▶ New: handle it
//!             confirmed ◀── Confirmed{n} ───          └──────▶ else: confirm what is known
//! ```
//!
//! Both halves are plain data that an actor keeps in its state. In memory they cover what the network loses; kept by durable
//! actors on both sides they cover restarts of either: `put` and `confirmed` are events of the sender, and the receiver
//! persists what a message did *together with* [`Incoming::took`], so that it is done once.
//!
//! A receiver that was started anew without what it knew takes nothing more of a stream that was under way: its sender learns it
//! ([`Outgoing::is_forgotten`]) and may begin another one with the same messages ([`Outgoing::begin_anew`]).
//!
//! A receiver never forgets a stream by itself: it could not tell an old message of it from a new one. It has room for a
//! number of streams, and takes no further one until a sender that is done says so, in a message of the actors' own; see
//! [`Incoming::forget`].
//!
//! Two actors that use it, on a network that loses a third of all messages:
//!
//! ```
//! use libprocess::{prelude::*, reliable::{Confirmed, Incoming, Numbered, Outgoing, Taken}, testing::{seeds, simulate}};
//!
//! /// What the writer tells the reader, and what comes back.
//! #[derive(Debug, Serialize, Deserialize)]
//! struct Page(Numbered<u32>);
//! #[derive(Debug, Serialize, Deserialize)]
//! struct Read(Confirmed);
//! # impl Wire for Page { const NAME: &'static str = "example.page"; const VERSION: u16 = 1; }
//! # impl Wire for Read { const NAME: &'static str = "example.read"; const VERSION: u16 = 1; }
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
//!             ctx.after(next.saturating_sub(now), Key("again"), ToWriter::Again);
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
//!                 if self.incoming.look(&page) == Taken::New {
//!                     self.incoming.took(page.stream, page.number);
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

/// First time after which a message that was not confirmed is sent again; doubled each time.
const RESEND_FIRST: Duration = Duration::from_secs(1);

/// Longest time between two sendings.
const RESEND_MAX: Duration = Duration::from_secs(60);

/// So many messages are on their way at once; the others wait until these are confirmed.
const WINDOW: usize = 64;

/// A message with its number in the stream of its sender.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Numbered<M> {
    /// The sender's stream: a number drawn once, from [`Context::random`](crate::Context::random).
    pub stream: u64,
    /// From 1 on, without gaps.
    pub number: u64,
    /// What is said.
    pub message: M,
}

/// Everything up to this number has arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Confirmed {
    /// Whose messages.
    pub stream: u64,
    /// The last one that was taken.
    pub number: u64,
}

/// What a sender keeps: messages until they are confirmed, at most `bound` of them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outgoing<M> {
    stream: u64,
    /// Number of the first that waits.
    first: u64,
    waiting: VecDeque<M>,
    bound: usize,
    /// When the first of the window is to be sent again, how often that was done, and how many of the window were sent. Not
    /// kept: a new life of the sender sends all again.
    #[serde(skip)]
    again: Option<Duration>,
    #[serde(skip)]
    times: u32,
    #[serde(skip)]
    sent: usize,
}

/// There are as many unconfirmed messages as the bound allows: the message comes back.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("as many messages as are kept wait for their confirmation; send when some have been confirmed")]
pub struct Full<M>(pub M);

impl<M: Clone> Outgoing<M> {
    /// Nothing yet. `stream` must be drawn anew for each pair of sender and receiver.
    pub fn new(stream: u64, bound: usize) -> Self {
        Outgoing { stream, first: 1, waiting: VecDeque::new(), bound, again: None, times: 0, sent: 0 }
    }

    /// The stream that its messages belong to.
    pub fn stream(&self) -> u64 {
        self.stream
    }

    /// Takes in a message; it is on its way with the next [`Outgoing::due`]. Gives its number.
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

    /// Messages that are not confirmed.
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The receiver has everything up to that number. False if that was known, or is of another stream.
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

    /// True if the receiver knows nothing of this stream, of which it has confirmed messages: it has lost what it knew, and takes
    /// no further one. A confirmation that was overtaken by a later one says the same only if the way between the two changes
    /// the order of messages, which that between pids does not.
    pub fn is_forgotten(&self, confirmed: Confirmed) -> bool {
        confirmed.stream == self.stream && confirmed.number == 0 && self.first > 1
    }

    /// Sends all that is not confirmed under the number of a new stream, drawn as in [`Outgoing::new`]. What the receiver had
    /// taken without being able to say so is taken twice.
    pub fn begin_anew(&mut self, stream: u64) {
        (self.stream, self.first) = (stream, 1);
        self.restart();
    }

    /// What is to be sent now: what was never sent, and if nothing was confirmed for too long, everything on its way again.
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
            let wait = RESEND_FIRST.saturating_mul(1 << self.times.min(6)).min(RESEND_MAX);
            self.again = Some(now + wait);
        }
        let number = |at: usize| self.first + at as u64;
        new.map(|at| Numbered { stream: self.stream, number: number(at), message: self.waiting[at].clone() }).collect()
    }

    /// When [`Outgoing::due`] has to be asked again if nothing is confirmed; none if nothing waits.
    pub fn next_due(&self) -> Option<Duration> {
        self.again.filter(|_| !self.waiting.is_empty())
    }

    /// Everything is to be sent again with the next [`Outgoing::due`]: the receiver has a new life, or the way to it.
    pub fn restart(&mut self) {
        (self.sent, self.again, self.times) = (0, None, 0);
    }
}

/// What a receiver knows of a message that came.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Taken {
    /// It is the next one: handle it, note it with [`Incoming::took`], confirm.
    New,
    /// It was handled before: confirm.
    Again,
    /// One before it is missing: confirm what is known; the sender sends both again.
    Early,
    /// It is of a new stream, and there is room for no further one: confirm what is known, which is nothing; the sender sends
    /// it again until some stream was forgotten.
    Refused,
}

/// What a receiver keeps: the last number it took of each stream, of at most so many streams.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Incoming {
    /// Last number by stream.
    taken: BTreeMap<u64, u64>,
    bound: usize,
}

impl Incoming {
    /// Knows nothing, and has room for `bound` streams: as many as there may be senders that are not done.
    pub fn new(bound: usize) -> Self {
        Incoming { taken: BTreeMap::new(), bound }
    }

    fn last(&self, stream: u64) -> u64 {
        self.taken.get(&stream).copied().unwrap_or(0)
    }

    /// Is this message new? Changes nothing.
    pub fn look<M>(&self, message: &Numbered<M>) -> Taken {
        let Numbered { stream, number, .. } = *message;
        if self.taken.len() >= self.bound && !self.taken.contains_key(&stream) {
            // Once for each time that its sender tries, however much it sends.
            if number == 1 {
                tracing::warn!(
                    stream,
                    known = self.bound,
                    "no room for another stream of reliable messages: it has to wait"
                );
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

    /// The message with that number was handled. A durable receiver does this where it applies the event of the handling.
    pub fn took(&mut self, stream: u64, number: u64) {
        let last = self.taken.entry(stream).or_default();
        *last = number.max(*last);
    }

    /// The sender of a stream says that it is done, and its place is free for another one. To be said when everything is
    /// confirmed and nothing more will be sent under this number, and again until it is answered: to forget twice does no
    /// harm. A durable receiver does this, too, where it applies an event.
    pub fn forget(&mut self, stream: u64) {
        self.taken.remove(&stream);
    }

    /// What to tell the sender of a stream.
    pub fn confirm(&self, stream: u64) -> Confirmed {
        Confirmed { stream, number: self.last(stream) }
    }
}

/// Bugs that tests plant, to show that they would be found.
#[cfg(test)]
mod planted {
    use std::cell::Cell;

    thread_local! {
        /// What was not confirmed is not sent again.
        pub(crate) static SENDS_ONCE: Cell<bool> = const { Cell::new(false) };
        /// What was handled before is taken for new.
        pub(crate) static TAKES_TWICE: Cell<bool> = const { Cell::new(false) };
    }
}

#[cfg(test)]
mod tests;
