//! What a keyed actor sees of its partition: its history, its key and its reminders.

use std::{
    any::Any,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use libprocess::{
    WireType, codec,
    hosted::{self, Event, History, Progress, Write, Written},
    journal::JournalError,
    prelude::*,
};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;

use crate::{
    awake::Awake,
    budget::SMALL_BYTES,
    commit::Mode,
    config::{MAX_KEY_BYTES, MAX_VALUE_BYTES},
    errors::StoreError,
    formats::Encoded,
    keyed::KeyedType,
    owner::{Message, PendingWrite, Tenure},
    protocol::actor_name,
    state::{
        Change, Extent, MAX_HISTORY_BYTES, Outcome,
        batch::{Effects, NewItem, Operation, StreamEdit},
        events_of, rows,
    },
    stream::MAX_ITEM_BYTES,
    tags::Delivery,
};

/// How long a key that wakes waits for others to go to sleep.
const MEMORY_TIMEOUT: Duration = secs(10);
/// It doubles up to the maximum.
const MEMORY_CHECK_INTERVAL: Duration = millis(5);
const MAX_MEMORY_CHECK_INTERVAL: Duration = millis(100);
/// After this wait, the node reports a lack of memory.
const WARN_AFTER: Duration = secs(2);
/// A key above this size does not compact early while awake actors use all their memory.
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
            storage.commit(change, Some(wire), None).await?;
            Ok(())
        })
    }

    fn cancel_reminder(&mut self, name: &str) -> BoxFuture<'_, Result<(), JournalError>> {
        let name = reminder_name(name);
        Box::pin(async move {
            Storage::of(self)?.commit(Change::Cancel { name: name? }, None, None).await?;
            Ok(())
        })
    }
}

/// Encodes a reminder or a stored message.
pub(crate) fn encode_stored<M: Wire>(message: &M) -> Result<Vec<u8>, StoreError> {
    let bytes = match libprocess::wire::relay(None, || codec::encode(message)) {
        (encoded, None) => encoded.map_err(StoreError::Unencodable)?,
        (_, Some(_)) => return Err(StoreError::HoldsReply),
    };
    libprocess::check_round_trip::<M>(&bytes).map_err(StoreError::Undecodable)?;
    Ok(bytes)
}

pub(crate) fn reminder_name(name: &str) -> Result<Arc<str>, StoreError> {
    if name.len() > MAX_KEY_BYTES {
        return Err(StoreError::LongReminderName(name.len()));
    }
    Ok(name.into())
}

/// Converts values to the version that all instances read, and returns the type that they then have.
pub(crate) fn convert(
    wire: &'static WireType,
    version: u16,
    values: &mut [Vec<u8>],
) -> Result<&'static WireType, StoreError> {
    let Some(down) = wire.down_to(version) else { return Ok(wire) };
    for value in values {
        *value = (down.transcode)(value).map_err(|cause| StoreError::Unconverted(wire, cause.to_string()))?;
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
    /// Whether that commit is queued.
    pub(crate) is_queueing: AtomicBool,
}

/// Detaches a commit when it has ended, or is cancelled.
pub(crate) struct Attached<'a>(&'a Storage);

impl Drop for Attached<'_> {
    fn drop(&mut self) {
        *self.0.attached.lock() = None;
        self.0.is_queueing.store(false, Relaxed);
    }
}

impl Storage {
    pub(crate) fn of<A: Actor>(ctx: &Context<A>) -> Result<Arc<Storage>, StoreError> {
        hosted::history(ctx).and_then(Storage::downcast).ok_or(StoreError::NotKeyed)
    }

    /// That of the keyed actor whose handler or piped future is running.
    pub(crate) fn current() -> Option<Arc<Storage>> {
        hosted::current_history().and_then(Storage::downcast)
    }

    fn downcast(history: Arc<dyn History>) -> Option<Arc<Storage>> {
        (history as Arc<dyn Any + Send + Sync>).downcast().ok()
    }

    /// The change that sets a reminder, and the type that its message is stored in.
    pub(crate) fn reminder(
        &self,
        name: Arc<str>,
        delay: Duration,
        mut bytes: Vec<u8>,
    ) -> Result<(Change, &'static WireType), StoreError> {
        let keyed = &self.tenure.keyed;
        let common = keyed.overview.lock().common.message;
        let wire = convert(keyed.types.message, common, std::slice::from_mut(&mut bytes))?;
        let due = self.tenure.node.clock().since_epoch().saturating_add(delay);
        let due_ms = due.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX);
        Ok((Change::Remind { name, due_ms, message: Encoded::new(wire.version(), bytes) }, wire))
    }

    pub(crate) async fn await_type(&self, name: &str) -> Result<Arc<KeyedType>, StoreError> {
        let keyed = &self.tenure.keyed;
        self.tenure.await_start(self.tenure.began, || keyed.sibling_called(name).is_some()).await;
        keyed.sibling_called(name).ok_or_else(|| {
            let cause = StoreError::UnknownType(name.into());
            // After a wait, the caller has probably timed out, and will not see the error.
            tracing::warn!("cannot send a stored message: {cause}");
            cause
        })
    }

    /// The delivery of the current message, if no write has recorded it yet.
    fn unrecorded(&self) -> Option<Arc<Delivery>> {
        self.tenure.tags.current().filter(|delivery| !delivery.is_recorded())
    }

    /// Makes `effects` part of the next write of events.
    pub(crate) fn attach(&self, effects: Effects, mode: Mode) -> Attached<'_> {
        self.is_queueing.store(mode == Mode::Queued, Relaxed);
        let effects = Effects { delivery: self.unrecorded(), ..effects };
        if !effects.is_empty() {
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
    ) -> Result<Outcome, StoreError> {
        let is_state = matches!(change, Change::Replace { .. });
        let state_size = if is_state { change.size() } else { 0 };
        let size = change.size() + effects.as_ref().map_or(0, |effects| effects.size());
        if state_size > MAX_HISTORY_BYTES {
            return Err(StoreError::HistoryFull);
        }
        if size - state_size > MAX_VALUE_BYTES {
            return Err(StoreError::WriteTooLarge(size));
        }
        if effects.is_some() && !self.tenure.await_start(self.tenure.node.clock().now(), || self.tenure.is_on_disk()).await {
            return Err(StoreError::NotOnDisk);
        }
        let budget = &self.tenure.keyed.budget;
        let operation = Operation::Change { key: self.key.clone(), change, effects };
        let weight = operation.weight();
        // The actor holds the values and their encoding while it waits.
        let _charge = (weight > SMALL_BYTES).then(|| budget.awake.charge(2 * weight as u64));
        let _permit = budget.admit_write(weight).await;
        let (reply, outcome) = Reply::pair();
        let is_queued = self.is_queueing.load(Relaxed);
        let write = PendingWrite { operation, wire, awake: Some(self.awake.clone()), reply: Some(reply), is_queued };
        self.owner.send(Message::Write(write)).await.map_err(|_| StoreError::Deposed)?;
        let result = self.tenure.check_outcome(outcome.await.map_err(|_| StoreError::Deposed)?);
        self.awake.is_pushed_back.store(result.as_ref().is_err_and(StoreError::is_temporary), Relaxed);
        result
    }

    /// Waits until the key fits into the memory, which only reading it shows.
    async fn read_events(&self) -> io::Result<Vec<Event>> {
        let Tenure { keyed, node, .. } = &*self.tenure;
        let budget = &keyed.budget;
        let began = node.clock().now();
        let waking = budget.waking.charge(1);
        let mut size = 0;
        let mut interval = MEMORY_CHECK_INTERVAL;
        loop {
            let permit = budget.reads.acquire().await;
            if budget.may_wake(size) {
                let row = self.tenure.read(vec![rows::history(&self.key)]).await?.pop().flatten();
                let extent = Extent::of(row.as_deref());
                size = extent.len;
                if budget.may_wake(size) {
                    // After the first read, the owner keeps the extent current.
                    if self.awake.extent().is_none() {
                        self.awake.set_extent(extent);
                    }
                    return Ok(events_of(&row.unwrap_or_default()).ok_or(StoreError::Damaged)?);
                }
            }
            drop(permit);
            let now = node.clock().now();
            if now >= began + WARN_AFTER {
                budget.note_shortage(actor_name(&keyed.public_name, &self.key), now);
            }
            if now >= began + MEMORY_TIMEOUT {
                self.awake.lacks_memory.store(true, Relaxed);
                return Err(StoreError::NoMemory.into());
            }
            // While small keys fit, those that do not must not keep calls from starting them.
            waking.set(u64::from(!budget.may_wake(0) || interval < MAX_MEMORY_CHECK_INTERVAL));
            node.sleep(interval).await;
            interval = MAX_MEMORY_CHECK_INTERVAL.min(2 * interval);
        }
    }
}

impl Tenure {
    /// False if the condition does not hold in time, counted from `since`.
    async fn await_start(&self, since: Duration, condition: impl Fn() -> bool) -> bool {
        let deadline = since + START_TIMEOUT;
        while !condition() {
            if self.node.clock().now() >= deadline {
                return false;
            }
            self.node.sleep(START_CHECK_INTERVAL).await;
        }
        true
    }

    /// Appends these items, in the version that all instances read.
    pub(crate) async fn stream_edit(&self, mut values: Vec<Vec<u8>>) -> Result<StreamEdit, StoreError> {
        let mut wire = (self.keyed.streams()?.wire)();
        if let Some(large) = values.iter().find(|bytes| bytes.len() > MAX_ITEM_BYTES) {
            return Err(StoreError::ItemTooLarge(large.len()));
        }
        if !wire.downs().is_empty() {
            let common = || self.keyed.overview.lock().common_item;
            // A conversion may drop a field, so it must not happen only because an instance has yet to tell its version.
            self.await_start(self.began, || common().is_some()).await;
            let stored = self.replica.read(|state| state.summary.formats.newest_item());
            wire = convert(wire, common().max(stored).unwrap_or(0), &mut values)?;
        }
        let items = values.into_iter().map(|bytes| NewItem { min_number: 0, value: Encoded::new(wire.version(), bytes) });
        let items = Vec::from_iter(items);
        Ok(StreamEdit { wire: (!items.is_empty()).then_some(wire), items, ..StreamEdit::default() })
    }

    pub(crate) fn check_outcome(&self, outcome: Outcome) -> Result<Outcome, StoreError> {
        Err(match outcome {
            Outcome::Done | Outcome::ShouldCompact | Outcome::Received(_) => return Ok(outcome),
            Outcome::PartitionFull => {
                self.keyed.budget.refused_writes.increment();
                let receipt_bytes = self.replica.read(|state| state.summary.totals.large_receipts());
                StoreError::StorageFull { limit: self.limit(), receipt_bytes }
            }
            Outcome::HistoryFull => StoreError::HistoryFull,
            Outcome::TooManyReminders => StoreError::TooManyReminders,
            Outcome::Damaged => StoreError::Damaged,
            Outcome::OutboxFull => StoreError::OutboxFull(self.keyed.config.limits.outbox),
            Outcome::Congested => StoreError::Congested,
            Outcome::Occupied => StoreError::Occupied,
            Outcome::Repeated => StoreError::Repeated,
        })
    }
}

impl History for Storage {
    fn read(&self) -> BoxFuture<'_, io::Result<Vec<Event>>> {
        Box::pin(self.read_events())
    }

    fn discard_replies(&self) {
        self.awake.discards_replies.store(true, Relaxed);
    }

    fn job_token(&self) -> Arc<()> {
        self.awake.jobs.clone()
    }

    fn on_progress(&self, tag: u32, progress: Progress) {
        if progress == Progress::Item {
            *self.awake.last_item.lock() = self.tenure.node.clock().now();
        }
        if let Some(delivery) = self.tenure.tags.get(tag) {
            delivery.on_progress(progress);
        }
    }

    fn write(&self, mut events: Vec<Vec<u8>>, kind: Write) -> BoxFuture<'_, io::Result<Written>> {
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
