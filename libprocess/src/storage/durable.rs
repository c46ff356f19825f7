//! Event-sourced actors, which persist events before applying them and replay them at start.
//!
//! ```
//! use libprocess::{Durable, prelude::*};
//!
//! /// Counts, across restarts of its node.
//! #[derive(Default)]
//! struct Counter { total: u64 }
//!
//! #[derive(Debug, Serialize, Deserialize, Wire)]
//! #[wire(name = "example.change", version = 1)]
//! enum Change { Added(u64) }
//!
//! #[derive(Debug)]
//! enum Message { Add(u64, Reply<u64>) }
//!
//! impl Durable for Counter {
//!     type Event = Change;
//!     fn apply(&mut self, Change::Added(n): &Change) { self.total += n }
//!     fn compact(&self) -> Option<Vec<Change>> { Some(vec![Change::Added(self.total)]) }
//! }
//!
//! impl Actor for Counter {
//!     type Args = ();
//!     type Message = Message;
//!
//!     async fn start(_: (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
//!         ctx.recover(Counter::default()).await
//!     }
//!
//!     async fn handle(&mut self, Message::Add(n, reply): Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
//!         ctx.persist(self, Change::Added(n)).await?;      // on the disk, and applied, when this returns
//!         reply.send(self.total);
//!         Ok(())
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let folder = tempfile::tempdir()?;
//! for expected in [5, 10] {
//!     let node = Node::builder().start().await?;
//!     node.open_journal(folder.path()).await?;
//!     let counter = node.spawn::<Counter>("counter", ()).await?;
//!     assert_eq!(counter.ask(|reply| Message::Add(5, reply), secs(5)).await?, expected);
//!     node.shut_down(secs(1)).await;
//! }
//! # Ok(()) }
//! ```

mod reader;
pub(crate) mod round_trip;

use libprocess_wire::{Reply, Wire, WireType, codec::CodecError};

use self::reader::Reader;
use crate::{
    Actor, Context, Exit,
    runtime::actor::{
        awaited::{self, Kind},
        history::{History, Write, Written},
    },
    storage::{
        hosted,
        journal::{Append, JournalError, Message, Opened, Stored},
    },
};

/// An event-sourced actor. Its node needs a journal: see [`Node::open_journal`](crate::Node::open_journal).
pub trait Durable: Actor {
    /// The stored event type. Add variants only at the end, and do not change fields. For other changes, raise
    /// [`Wire::VERSION`] and implement [`Wire::conversions`], or recovery fails. See [`upgrades`](crate::upgrades).
    type Event: Wire;

    /// Applies an event to the state. It also runs during recovery, so it must be deterministic and have no side effects.
    fn apply(&mut self, event: &Self::Event);

    /// Returns a short event sequence that rebuilds the current state, to replace a long history. `None` keeps the history.
    fn compact(&self) -> Option<Vec<Self::Event>> {
        None
    }

    /// Decodes an event of an older version that [`Wire::conversions`] does not list. Prefer that method, because the
    /// stored layout cannot be checked against what an implementation of this one decodes.
    ///
    /// # Errors
    /// By default, if the stored layout or the bytes do not match the current type. The actor then fails to start.
    fn older(version: u16, bytes: &[u8]) -> Result<Self::Event, CodecError> {
        let _ = version;
        reader::decode_unchanged(bytes)
    }
}

/// # Durable state
/// ```
/// # use libprocess::prelude::*;
/// # #[derive(Debug, Clone, Serialize, Deserialize, Wire)] #[wire(name = "order", version = 1)] struct Order;
/// # async fn example<Shop: libprocess::Durable<Event = Order>>(ctx: &mut Context<Shop>, empty: Shop) -> Result<(), Exit> {
/// let mut shop = ctx.recover(empty).await?;
/// ctx.persist(&mut shop, Order).await?;
/// # Ok(()) }
/// ```
impl<A: Durable> Context<A> {
    /// Replays this actor's events onto an initial state. Call it first in `start`.
    ///
    /// # Errors
    /// The node has no readable journal, or the stored events have another type or layout.
    pub async fn recover(&mut self, mut state: A) -> Result<A, Exit> {
        let _wait = awaited::record(Kind::Journal);
        let wire = WireType::of::<A::Event>();
        let Opened { stream, history, layouts } = match hosted::history(self) {
            Some(history) => open_hosted(&*history).await?,
            None => self.open_stream(wire).await?,
        };
        let mut reader = Reader::new(wire, &layouts);
        // Checked even without a history, because this actor could not write beside the events of the others.
        reader.check(wire.version()).map_err(|why| JournalError::Event(self.name().clone(), why.to_string()))?;
        for stored in &history {
            let event = reader.read::<A>(stored);
            let event =
                event.map_err(|why| JournalError::Event(self.name().clone(), format!("number {}: {why}", stored.seq)))?;
            state.apply(&event);
        }
        self.set_history(Some(stream));
        Ok(state)
    }

    /// Writes an event, waits for the sync, and applies it to `actor`. Concurrent writers on a node share one sync.
    ///
    /// Dropping the future does not cancel a submitted write. The actor then fails after the current message, and its next
    /// incarnation recovers the event.
    ///
    /// # Errors
    /// The event cannot be encoded and decoded again, or the disk fails, which stops the node. Nothing is applied.
    pub async fn persist(&mut self, actor: &mut A, event: A::Event) -> Result<(), JournalError> {
        self.persist_all(actor, vec![event]).await
    }

    /// Like [`Context::persist`], but writes several events atomically.
    ///
    /// # Errors
    /// See [`Context::persist`].
    pub async fn persist_all(&mut self, actor: &mut A, mut events: Vec<A::Event>) -> Result<(), JournalError> {
        let mut written = self.write(&events, Write::Append).await;
        // A full history accepts no event that would lead to its compaction.
        if is_history_full(&written)
            && hosted::history(self).is_some()
            && let Some(history) = actor.compact()
        {
            written = self.write(&history, Write::Replace).await;
            if written.is_ok() {
                written = self.write(&events, Write::Append).await;
            }
            if is_history_full(&written) {
                return self.persist_result(actor, events).await;
            }
        }
        let Written { should_compact, converted } = written?;
        // Apply what a recovery would, since a conversion may drop a field.
        if let Some(converted) = converted {
            let decoded = converted.iter().map(|(version, bytes)| libprocess_wire::WireType::decode(*version, bytes));
            let decoded: Result<_, _> = decoded.collect();
            events = decoded.map_err(|why| JournalError::Event(self.name().clone(), why.to_string()))?;
        }
        events.iter().for_each(|event| actor.apply(event));
        // The events are already durable, so a failed compaction does not fail the write.
        if should_compact
            && let Some(history) = actor.compact()
            && let Err(error) = self.write(&history, Write::Replace).await
        {
            tracing::warn!(actor = %self.name(), %error, "cannot compact the actor's history");
        }
        Ok(())
    }

    /// Stores the state after `events`, for a history that has no capacity for the events themselves. They may shrink the state,
    /// and only applying them shows that.
    async fn persist_result(&mut self, actor: &mut A, events: Vec<A::Event>) -> Result<(), JournalError> {
        for event in events {
            actor.apply(&event);
        }
        let result = match actor.compact() {
            Some(history) => self.write(&history, Write::Overwrite).await.map(drop),
            None => Err(JournalError::Event(self.name().clone(), "the history is full, and compact returned None".into())),
        };
        if let Err(error) = &result {
            if let Some(history) = hosted::history(self) {
                history.discard_replies();
            }
            self.set_history(None);
            self.exit(Exit::failed(error));
        }
        result
    }

    /// Deletes this actor's history. Call it before the actor exits for good.
    ///
    /// # Errors
    /// The disk fails, which stops the node.
    pub async fn forget(&mut self) -> Result<(), JournalError> {
        self.write(&[], Write::Forget).await?;
        self.set_history(None);
        Ok(())
    }

    async fn open_stream(&mut self, events: &'static WireType) -> Result<Opened, JournalError> {
        let journal = self.node().journal().ok_or(JournalError::None)?;
        let (reply, answer) = Reply::pair();
        let open = Message::Open { name: self.name().clone(), events, reply };
        journal.send(open).await.map_err(|_| JournalError::Ended)?;
        answer.await.map_err(|_| JournalError::Ended)?
    }

    async fn write(&mut self, events: &[A::Event], kind: Write) -> Result<Written, JournalError> {
        let name = self.name().clone();
        let stream = self.history().ok_or_else(|| JournalError::NotRecovered(name.clone()))?;
        let encoded = events.iter().map(round_trip::encode).collect::<Result<Vec<_>, _>>();
        let events = encoded.map_err(|why| JournalError::Event(name, why.to_string()))?;
        if let Some(history) = hosted::history(self) {
            return Ok(self.await_write(history.write(events, kind), kind).await?);
        }
        let journal = self.node().journal().ok_or(JournalError::None)?;
        let (reply, answer) = Reply::pair();
        let base = kind != Write::Append;
        let append = Append { stream, version: A::Event::VERSION, events, base, forget: kind == Write::Forget, reply };
        journal.send(Message::Append(append)).await.map_err(|_| JournalError::Ended)?;
        let should_compact = self.await_write(answer, kind).await.map_err(|_| JournalError::Ended)??;
        Ok(Written { should_compact, converted: None })
    }

    async fn await_write<T>(&mut self, write: impl Future<Output = T>, kind: Write) -> T {
        // Compaction does not change the recovered state, so cancelling it is harmless.
        let mut writing = Writing { ctx: self, is_over: kind == Write::Replace };
        let _wait = awaited::record(Kind::Journal);
        let written = write.await;
        writing.is_over = true;
        written
    }
}

fn is_history_full(written: &Result<Written, JournalError>) -> bool {
    matches!(written, Err(JournalError::Disk(error)) if error.kind() == hosted::HISTORY_FULL)
}

async fn open_hosted(history: &dyn History) -> Result<Opened, JournalError> {
    let events = (1..).zip(history.read().await?).map(|(seq, (version, bytes))| Stored { seq, version, bytes });
    Ok(Opened { stream: 0, history: events.collect(), layouts: Default::default() })
}

/// Guards a pending journal write. If dropped early, it fails the actor, whose state may no longer match its history.
struct Writing<'a, A: Actor> {
    ctx: &'a mut Context<A>,
    is_over: bool,
}

impl<A: Actor> Drop for Writing<'_, A> {
    fn drop(&mut self) {
        if !self.is_over {
            // Prevent further writes on top of events that this incarnation has not applied.
            self.ctx.set_history(None);
            self.ctx.exit(Exit::failed("a journal write was cancelled, so the actor must recover"));
        }
    }
}
