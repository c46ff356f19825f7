//! What a keyed actor sees of its partition: its history, its key and its reminders.

use std::{
    any::Any,
    io,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::BoxFuture;
use libprocess::wire::internal::WireTypeInternal;
use libprocess::{
    WireType, codec,
    internal::hosted::{self, Event, History, Write, Written},
    journal::JournalError,
    prelude::*,
};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;

use crate::{
    awake::Awake,
    budget::SMALL_BYTES,
    config::{MAX_KEY_BYTES, MAX_VALUE_BYTES},
    formats::Encoded,
    keyed::KeyedType,
    owner::{Message, PendingWrite, Tenure},
    state::{
        Change, Extent, MAX_HISTORY_BYTES, MAX_REMINDERS, Outcome,
        batch::{Effects, OUTBOX_LIMIT, Operation},
        events_of, rows,
    },
    tags::Delivery,
};

/// How long a key that wakes waits for others to go to sleep.
const MEMORY_TIMEOUT: Duration = secs(10);
const MEMORY_CHECK_INTERVAL: Duration = millis(5);
/// A key above this size neither wakes nor compacts early while awake actors use all their memory.
const LARGE_KEY_BYTES: usize = 128 << 10;
/// How long a commit waits for what a node's start brings: the other types, and a new partition's move to disk.
const START_TIMEOUT: Duration = secs(10);
const START_CHECK_INTERVAL: Duration = millis(20);

pub(crate) mod sealed {
    pub trait Sealed {}
    impl<A: libprocess::Actor> Sealed for libprocess::Context<A> {}
}

/// The methods that a keyed actor's [`Context`] gains.
pub trait KeyedContext<M>: sealed::Sealed {
    /// The actor's key.
    fn key(&self) -> &str;

    /// Stores a timer that sends `message` to this key after `delay`, and starts the actor if it is asleep. It replaces the
    /// key's reminder of the same name.
    ///
    /// The message is sent again until the actor has handled it without failing, so it may arrive more than once.
    fn remind(&mut self, name: &str, delay: Duration, message: M) -> BoxFuture<'_, Result<(), JournalError>>;

    /// Deletes a reminder, if it exists. One that has been due for 5 s may still arrive.
    fn cancel_reminder(&mut self, name: &str) -> BoxFuture<'_, Result<(), JournalError>>;
}

impl<A: Actor<Message: Wire>> KeyedContext<A::Message> for Context<A> {
    fn key(&self) -> &str {
        self.name().split_once('/').map_or(self.name(), |(_, key)| key)
    }

    fn remind(&mut self, name: &str, delay: Duration, message: A::Message) -> BoxFuture<'_, Result<(), JournalError>> {
        let name = reminder_name(name);
        Box::pin(async move {
            let bytes = encode_stored(&message)?;
            let storage = Storage::of(self)?;
            let (change, wire) = storage.reminder(name?, delay, bytes)?;
            storage.commit(change, Some(wire), None).await.map(drop)
        })
    }

    fn cancel_reminder(&mut self, name: &str) -> BoxFuture<'_, Result<(), JournalError>> {
        let name = reminder_name(name);
        Box::pin(async move { Storage::of(self)?.commit(Change::Cancel { name: name? }, None, None).await.map(drop) })
    }
}

/// Encodes a reminder or a stored message.
pub(crate) fn encode_stored<M: Wire>(message: &M) -> Result<Vec<u8>, JournalError> {
    let bytes = match libprocess::wire::internal::relay(None, || codec::encode(message)) {
        (encoded, None) => encoded.map_err(|cause| error(format!("cannot encode the message: {cause}")))?,
        (_, Some(_)) => return Err(error("a reminder or a stored message cannot hold a Reply; use a message without one")),
    };
    libprocess::internal::check_round_trip::<M>(&bytes).map_err(error)?;
    Ok(bytes)
}

pub(crate) fn reminder_name(name: &str) -> Result<Arc<str>, JournalError> {
    if name.len() > MAX_KEY_BYTES {
        return Err(error(format!("a reminder's name has {} bytes; shorten it to {MAX_KEY_BYTES}", name.len())));
    }
    Ok(name.into())
}

pub(crate) fn error(text: impl Into<String>) -> JournalError {
    io::Error::other(text.into()).into()
}

fn history_full() -> JournalError {
    let text = format!(
        "the key's events would exceed {MAX_HISTORY_BYTES} bytes; implement Durable::compact, or split the data over keys"
    );
    io::Error::new(hosted::HISTORY_FULL, text).into()
}

fn damaged() -> JournalError {
    error("the key's stored data is damaged; restore a backup")
}

fn deposed() -> JournalError {
    error("this node no longer owns the key; a write may still take effect")
}

/// Converts values to the version that all instances read, and returns the type that they then have.
pub(crate) fn convert(
    wire: &'static WireType,
    version: u16,
    values: &mut [Vec<u8>],
) -> Result<&'static WireType, JournalError> {
    let Some(down) = wire.down_to(version) else { return Ok(wire) };
    for value in values {
        *value = (down.transcode)(value)
            .map_err(|cause| error(format!("cannot store {wire:?} yet: {cause}; upgrade all instances first")))?;
    }
    Ok(down.older)
}

pub(crate) struct Storage {
    pub(crate) key: Arc<str>,
    pub(crate) tenure: Arc<Tenure>,
    pub(crate) awake: Arc<Awake>,
    /// Pinned, so that a later owner gets nothing from this one's actors.
    pub(crate) owner: Pid<Message>,
    /// The rest of the commit whose events are being written. A full history takes several writes for that.
    pub(crate) attached: Mutex<Option<Arc<Effects>>>,
}

/// Detaches a commit when it has ended, or is cancelled.
pub(crate) struct Attached<'a>(&'a Storage);

impl Drop for Attached<'_> {
    fn drop(&mut self) {
        *self.0.attached.lock() = None;
    }
}

impl Storage {
    pub(crate) fn of<A: Actor>(ctx: &Context<A>) -> Result<Arc<Storage>, JournalError> {
        let storage = hosted::history(ctx).and_then(|history| (history as Arc<dyn Any + Send + Sync>).downcast().ok());
        storage.ok_or_else(|| error("only a keyed actor has reminders and commits; start this one with Keyed::start"))
    }

    /// The change that sets a reminder, and the type that its message is stored in.
    pub(crate) fn reminder(
        &self,
        name: Arc<str>,
        delay: Duration,
        mut bytes: Vec<u8>,
    ) -> Result<(Change, &'static WireType), JournalError> {
        let keyed = &self.tenure.keyed;
        let common = keyed.overview.lock().common.message;
        let wire = convert(keyed.types.message, common, std::slice::from_mut(&mut bytes))?;
        let due = self.tenure.node.clock().since_epoch().saturating_add(delay);
        let due_ms = due.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX);
        Ok((Change::Remind { name, due_ms, message: Encoded::new(wire.version(), bytes) }, wire))
    }

    /// False if the condition does not hold in time, counted from `since`.
    async fn await_start(&self, since: Duration, condition: impl Fn() -> bool) -> bool {
        let node = &self.tenure.node;
        let deadline = since + START_TIMEOUT;
        while !condition() {
            if node.clock().now() >= deadline {
                return false;
            }
            node.sleep(START_CHECK_INTERVAL).await;
        }
        true
    }

    pub(crate) async fn await_type(&self, name: &str) -> Result<Arc<KeyedType>, JournalError> {
        let keyed = &self.tenure.keyed;
        self.await_start(self.tenure.began, || keyed.sibling_called(name).is_some()).await;
        keyed.sibling_called(name).ok_or_else(|| {
            let cause = format!("this node has no keyed type {name:?}; call Keyed::start for it");
            // After a wait, the caller has probably timed out, and will not see the error.
            tracing::warn!("cannot send a stored message: {cause}");
            error(cause)
        })
    }

    /// The delivery of the current message, if no write has recorded it yet.
    fn unrecorded(&self) -> Option<Arc<Delivery>> {
        self.tenure.tags.current().filter(|delivery| !delivery.is_recorded.load(Relaxed))
    }

    /// Makes `effects` part of the next write of events.
    pub(crate) fn attach(&self, effects: Effects) -> Attached<'_> {
        let effects = Effects { delivery: self.unrecorded(), ..effects };
        if effects.delivery.is_some() || !effects.sends.is_empty() || !effects.reminders.is_empty() {
            *self.attached.lock() = Some(Arc::new(effects));
        }
        Attached(self)
    }

    fn effects_of(&self, kind: Write, is_empty: bool) -> Option<Arc<Effects>> {
        match (kind, self.attached.lock().clone()) {
            // A compaction is no effect of the message.
            (Write::Replace, _) => None,
            (_, Some(attached)) => Some(attached),
            (Write::Append, None) if is_empty => None,
            (_, None) => Some(Arc::new(Effects { delivery: Some(self.unrecorded()?), ..Effects::default() })),
        }
    }

    async fn commit(
        &self,
        change: Change,
        wire: Option<&'static WireType>,
        effects: Option<Arc<Effects>>,
    ) -> Result<Outcome, JournalError> {
        let is_state = matches!(change, Change::Replace { .. });
        let state_size = if is_state { change.size() } else { 0 };
        let size = change.size() + effects.as_ref().map_or(0, |effects| effects.size());
        if state_size > MAX_HISTORY_BYTES {
            return Err(history_full());
        }
        if size - state_size > MAX_VALUE_BYTES {
            return Err(error(format!(
                "a write has {size} bytes, and the limit is {MAX_VALUE_BYTES}; split the data over keys"
            )));
        }
        if effects.is_some() && !self.await_start(self.tenure.node.clock().now(), || self.tenure.is_on_disk()).await {
            return Err(error(
                "stored messages need the partition on disk; start all instances, with release 0.5.0 or later, and with volumes \
                 that have the capacity for it",
            ));
        }
        let budget = &self.tenure.keyed.budget;
        // The actor holds the values and their encoding while it waits.
        let _charge = (size > SMALL_BYTES).then(|| budget.awake.charge(2 * size as u64));
        let _permit = budget.admit_write(size).await;
        let (reply, outcome) = Reply::pair();
        let operation = Operation::Change { key: self.key.clone(), change, effects };
        let write = PendingWrite { operation, wire, awake: Some(self.awake.clone()), reply: Some(reply) };
        self.owner.send(Message::Write(write)).await.map_err(|_| deposed())?;
        match outcome.await.map_err(|_| deposed())? {
            Outcome::PartitionFull => {
                budget.refused_writes.increment();
                Err(io::Error::new(io::ErrorKind::StorageFull, self.tenure.limit().explain()).into())
            }
            Outcome::HistoryFull => Err(history_full()),
            Outcome::TooManyReminders => Err(error(format!("a key may have {MAX_REMINDERS} reminders; cancel one first"))),
            Outcome::Damaged => Err(damaged()),
            Outcome::OutboxFull => {
                let text = format!(
                    "the partition's outbox has reached its limit of {} messages or {} MiB; see why they wait with \
                     `mesos partitions`, and try again later",
                    OUTBOX_LIMIT.rows,
                    OUTBOX_LIMIT.bytes >> 20
                );
                Err(io::Error::new(io::ErrorKind::QuotaExceeded, text).into())
            }
            Outcome::Repeated => Err(error("an earlier attempt of this call has taken effect")),
            outcome @ (Outcome::Done | Outcome::ShouldCompact | Outcome::Received(_)) => Ok(outcome),
        }
    }

    async fn read_events(&self) -> Result<Vec<Event>, JournalError> {
        let Tenure { keyed, node, .. } = &*self.tenure;
        let deadline = node.clock().now() + MEMORY_TIMEOUT;
        let _waking = keyed.budget.waking.charge(1);
        let _permit = keyed.budget.reads.acquire().await;
        let row = loop {
            if !keyed.budget.awake.is_exceeded() {
                let row = self.tenure.read(vec![rows::history(&self.key)]).await?.pop().flatten();
                // Keys that were read at the same time may have taken the memory.
                if row.as_ref().is_none_or(|row| row.len() <= LARGE_KEY_BYTES) || !keyed.budget.awake.is_exceeded() {
                    break row;
                }
            }
            if node.clock().now() >= deadline {
                return Err(error(
                    "busy keys use all the memory for awake keys; raise the service's mem (without Mesos, memory_bytes)",
                ));
            }
            node.sleep(MEMORY_CHECK_INTERVAL).await;
        };
        // After the first read, the owner keeps the extent current.
        if self.awake.extent().is_none() {
            self.awake.set_extent(Extent::of(row.as_deref()));
        }
        events_of(&row.unwrap_or_default()).ok_or_else(damaged)
    }
}

impl History for Storage {
    fn read(&self) -> BoxFuture<'_, Result<Vec<Event>, JournalError>> {
        Box::pin(self.read_events())
    }

    fn discard_replies(&self) {
        self.awake.discards_replies.store(true, Relaxed);
    }

    fn job_token(&self) -> Arc<()> {
        self.awake.jobs.clone()
    }

    fn write(&self, mut events: Vec<Vec<u8>>, kind: Write) -> BoxFuture<'_, Result<Written, JournalError>> {
        Box::pin(async move {
            let keyed = &self.tenure.keyed;
            let common = keyed.overview.lock().common.event;
            let wire = convert(keyed.types.event, common.max(self.tenure.stored_version), &mut events)?;
            let version = wire.version();
            let is_converted = version != keyed.types.event.version();
            let converted = is_converted.then(|| events.iter().map(|event| (version, event.clone())).collect());
            let written_type = (!events.is_empty()).then_some(wire);
            let effects = self.effects_of(kind, events.is_empty());
            let events = events.into_iter().map(ByteBuf::from).collect();
            let change = match kind {
                Write::Append => Change::Append { version, events },
                Write::Replace | Write::Overwrite => Change::Replace { version, events },
                Write::Forget => Change::Forget,
            };
            let outcome = self.commit(change, written_type, effects).await?;
            // A compaction copies the state twice. If it is left out, the next write asks for it again.
            let is_large = self.awake.extent().is_some_and(|extent| extent.len > LARGE_KEY_BYTES);
            let should_compact = outcome == Outcome::ShouldCompact && !(is_large && keyed.budget.awake.is_exceeded());
            Ok(Written { should_compact, converted })
        })
    }
}
