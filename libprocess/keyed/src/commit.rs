//! Stores events, messages to other keys, reminders, items and a reply in one write.

mod refusal;

use std::{
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::future::BoxFuture;
use libprocess::{Durable, WireType, codec, hosted, journal::JournalError, prelude::*};

pub use self::refusal::{CommitError, CommitErrorKind};
use crate::{
    KeyedName, Position, StreamPage,
    config::{MAX_KEY_BYTES, MAX_STORED_REPLY_BYTES},
    context::{Storage, convert, encode_stored, reminder_name, sealed::Sealed},
    errors::StoreError,
    formats::{Encoded, Format},
    state::{
        Change,
        batch::{Effects, Send as StoredSend, StreamEdit},
        mail::{Outgoing, Stamp},
    },
    stream::{MAX_APPENDS, ReadRequest},
};

pub(crate) const MAX_SENDS: usize = 1024;

/// What a keyed actor stores with [`CommitContext::commit`]: all of it, or nothing.
///
/// ```
/// # use libprocess::{Durable, prelude::*};
/// # use libprocess_keyed::{Commit, CommitContext, KeyedName};
/// # #[derive(Debug, Serialize, Deserialize, Wire)] #[wire(name = "message", version = 1)] enum Message { Credit(u64) }
/// # #[derive(Serialize, Deserialize, Wire)] #[wire(name = "event", version = 1)] struct Debited(u64);
/// # const ACCOUNTS: KeyedName<Message> = KeyedName::new("account");
/// # async fn example<A>(account: &mut A, ctx: &mut Context<A>, reply: Reply<bool>) -> Result<(), Exit>
/// # where A: Durable<Event = Debited, Message = Message> {
/// let transfer = Commit::new().event(Debited(30)).send_to(ACCOUNTS, "bob", Message::Credit(30)).reply(reply, true);
/// ctx.commit(account, transfer).await?;
/// # Ok(()) }
/// ```
#[must_use = "nothing is stored until it is passed to `ctx.commit`"]
pub struct Commit<A: Durable> {
    events: Vec<A::Event>,
    forgets: bool,
    mode: Mode,
    parts: Parts,
}

/// Whether a commit's actor waits until it is durable, or its output does.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Mode {
    Awaited,
    Queued,
}

/// The rest of a commit, which does not depend on the actor's type.
#[derive(Default)]
struct Parts {
    messages: Vec<StoredMessage>,
    reminders: Vec<ReminderPart>,
    items: Vec<(&'static WireType, Vec<u8>)>,
    trim_before: u64,
    keep_last: Option<u64>,
    reply: Option<PendingReply>,
    /// The first mistake, which fails the commit.
    error: Option<StoreError>,
}

struct StoredMessage {
    type_name: Arc<str>,
    key: Arc<str>,
    wire: &'static WireType,
    bytes: Vec<u8>,
}

enum ReminderPart {
    Set { name: Arc<str>, delay: Duration, bytes: Vec<u8> },
    Cancel { name: Arc<str> },
}

struct PendingReply {
    /// `None` if it is too large to store.
    bytes: Option<Vec<u8>>,
    /// `None` if the commit's caller sends it.
    send: Option<Box<dyn FnOnce() + Send>>,
}

impl<A: Durable<Message: Wire>> Default for Commit<A> {
    fn default() -> Self {
        Commit { events: Vec::new(), forgets: false, mode: Mode::Awaited, parts: Parts::default() }
    }
}

impl<A: Durable<Message: Wire>> Commit<A> {
    /// An empty commit.
    pub fn new() -> Self {
        Self::default()
    }

    /// An empty commit that its actor does not wait for, so that many commits of a busy key share one write to the replicas.
    ///
    /// [`CommitContext::commit`] checks the limits, applies the events and returns. Until the commit is durable, the actor's replies
    /// and its messages to other keys are held. If the leader is lost first, the actor is killed, and they never leave. Nothing else
    /// is held, so call [`CommitContext::await_commits`] before the actor shows its state to an outside service, or to an actor that
    /// is not keyed.
    ///
    /// Near a limit, and with [`Commit::forget`], the actor waits as for [`Commit::new`]. So the errors are the same.
    pub fn queued() -> Self {
        Commit { mode: Mode::Queued, ..Self::default() }
    }

    /// Adds an event, which is applied to the actor once it is stored or queued.
    pub fn event(mut self, event: A::Event) -> Self {
        self.events.push(event);
        self
    }

    /// Adds a message to `key` of the keyed type `name`, which this program must start. It cannot hold a [`Reply`].
    ///
    /// The receiver gets it after this key's earlier messages, and gets it again if its handler fails or its host is lost. The
    /// handler's first write deletes the message in the same step, so the message takes effect once.
    pub fn send_to<M: Wire>(self, name: KeyedName<M>, key: impl AsRef<str>, message: M) -> Self {
        self.send(name.as_str(), key, message)
    }

    /// Like [`Commit::send_to`], for a type whose name is a string. A wrong name or message then fails the commit.
    pub fn send<M: Wire>(mut self, type_name: &str, key: impl AsRef<str>, message: M) -> Self {
        match encode_stored(&message) {
            Ok(bytes) => self.parts.messages.push(StoredMessage {
                type_name: type_name.into(),
                key: key.as_ref().into(),
                wire: WireType::of::<M>(),
                bytes,
            }),
            Err(cause) => self.parts.fail(cause),
        }
        self
    }

    /// Sets a reminder, as [`KeyedContext::remind`](crate::KeyedContext::remind) does. Like a message of [`Commit::send_to`], it
    /// takes effect once.
    pub fn remind(mut self, name: &str, delay: Duration, message: A::Message) -> Self {
        match (reminder_name(name), encode_stored(&message)) {
            (Ok(name), Ok(bytes)) => self.parts.reminders.push(ReminderPart::Set { name, delay, bytes }),
            (Err(cause), _) | (_, Err(cause)) => self.parts.fail(cause),
        }
        self
    }

    /// Deletes a reminder, if it exists.
    pub fn cancel_reminder(mut self, name: &str) -> Self {
        match reminder_name(name) {
            Ok(name) => self.parts.reminders.push(ReminderPart::Cancel { name }),
            Err(cause) => self.parts.fail(cause),
        }
        self
    }

    /// Adds an item of up to 64 KiB to the key's stream. `I` must be the type in [`Config::stream`](crate::Config::stream).
    ///
    /// Unlike an event, an item is never replayed, so only the volume limits the length of a stream.
    pub fn append<I: Wire>(mut self, item: I) -> Self {
        match encode_stored(&item) {
            Ok(bytes) => self.parts.items.push((WireType::of::<I>(), bytes)),
            Err(cause) => self.parts.fail(cause),
        }
        self
    }

    /// Trims the items with lower numbers from the key's stream. Projections still get them.
    pub fn trim_before(mut self, number: u64) -> Self {
        self.parts.trim_before = self.parts.trim_before.max(number);
        self
    }

    /// Trims all but the newest `count` items, among which are those of this commit.
    pub fn keep_last(mut self, count: u64) -> Self {
        self.parts.keep_last = Some(self.parts.keep_last.unwrap_or(u64::MAX).min(count));
        self
    }

    /// Deletes all events and reminders of the key, and its stream, so that it takes no space. The commit may have messages and
    /// a reply, but it fails if it adds events, reminders or items.
    ///
    /// The actor keeps its old state until the handler returns, and then exits. The key's next message starts a new actor,
    /// which recovers no events.
    pub fn forget(mut self) -> Self {
        self.forgets = true;
        self
    }

    /// Sends `value` once the commit is stored. `reply` must be that of the message which is being handled.
    ///
    /// If the call has an idempotency key, a value of up to 64 KiB is stored too, and each repeat of the call gets it.
    pub fn reply<T: Serialize + Send + 'static>(mut self, reply: Reply<T>, value: T) -> Self {
        let bytes = storable(&value);
        self.parts.set_reply(PendingReply { bytes, send: Some(Box::new(move || reply.send(value))) });
        self
    }
}

fn storable(reply: &impl Serialize) -> Option<Vec<u8>> {
    codec::encode(reply).ok().filter(|bytes| bytes.len() <= MAX_STORED_REPLY_BYTES)
}

impl Parts {
    fn fail(&mut self, cause: StoreError) {
        self.error.get_or_insert(cause);
    }

    fn sets_reminder(&self) -> bool {
        self.reminders.iter().any(|part| matches!(part, ReminderPart::Set { .. }))
    }

    fn set_reply(&mut self, reply: PendingReply) {
        if self.reply.replace(reply).is_some() {
            self.fail(StoreError::SecondReply);
        }
    }

    async fn take_stream_edit(&mut self, storage: &Storage) -> Result<Option<StreamEdit>, StoreError> {
        if self.items.is_empty() && self.trim_before == 0 && self.keep_last.is_none() {
            return Ok(None);
        }
        if self.items.len() > MAX_APPENDS {
            return Err(StoreError::TooManyItems(self.items.len()));
        }
        let mut values = Vec::with_capacity(self.items.len());
        for (wire, bytes) in std::mem::take(&mut self.items) {
            storage.tenure.keyed.check_item_type(wire)?;
            values.push(bytes);
        }
        let edit = storage.tenure.stream_edit(values).await?;
        Ok(Some(StreamEdit { trim_before: self.trim_before, keep_last: self.keep_last, ..edit }))
    }

    async fn take_effects(&mut self, storage: &Storage) -> Result<Effects, StoreError> {
        if let Some(cause) = self.error.take() {
            return Err(cause);
        }
        if self.messages.len() > MAX_SENDS {
            return Err(StoreError::TooManyMessages(self.messages.len()));
        }
        let tenure = &storage.tenure;
        let span = hosted::current_span();
        let new_stamp = || Stamp { id: u128::from_be_bytes(tenure.node.random().bytes()), span };
        let mut effects = Effects { stream: self.take_stream_edit(storage).await?, ..Effects::default() };
        for StoredMessage { type_name, key, wire, mut bytes } in std::mem::take(&mut self.messages) {
            if key.len() > MAX_KEY_BYTES {
                return Err(StoreError::LongKey { type_name, bytes: key.len() });
            }
            let target = storage.await_type(&type_name).await?;
            if !std::ptr::eq(target.types.message, wire) {
                return Err(StoreError::WrongType { type_name, expected: target.types.message, given: wire });
            }
            let common = target.overview.lock().common.message;
            let wire = convert(wire, common, std::slice::from_mut(&mut bytes))?;
            let message = Encoded::new(wire.version(), bytes);
            let outgoing = Outgoing { from: storage.key.clone(), stamp: new_stamp(), format: Format::id_of(wire), message };
            effects.sends.push(StoredSend { type_name: target.name.clone(), key, wire, outgoing });
        }
        for part in std::mem::take(&mut self.reminders) {
            effects.reminders.push(match part {
                ReminderPart::Set { name, delay, bytes } => {
                    let (change, wire) = storage.reminder(name, delay, bytes)?;
                    effects.reminder_wire = Some(wire);
                    (change, Some(new_stamp()))
                }
                ReminderPart::Cancel { name } => (Change::Cancel { name }, None),
            });
        }
        let reply = self.reply.as_mut().and_then(|reply| reply.bytes.take());
        effects.reply = reply.zip(tenure.tags.current()).map(|(bytes, delivery)| {
            tenure.storable_reply(&delivery.cause, Encoded::new(tenure.keyed.types.message.version(), bytes))
        });
        Ok(effects)
    }
}

/// The methods with which a keyed actor makes a message take effect exactly once.
pub trait CommitContext<A: Durable>: Sealed {
    /// Stores `commit`, applies its events to `actor`, and sends its reply. If that fails, nothing is stored. It returns once the
    /// commit is durable, unless that is [queued](Commit::queued).
    ///
    /// # Errors
    /// As for [`Context::persist`]. The kind of the error is `QuotaExceeded` if the commit has messages, and earlier ones
    /// pile up. The handler of a stored message never gets that.
    fn commit(&mut self, actor: &mut A, commit: Commit<A>) -> impl Future<Output = Result<(), JournalError>>;

    /// Like [`CommitContext::commit`] with [`Commit::reply`], but an error returns `reply`. So the actor can go on, and tell its
    /// caller that nothing was stored.
    ///
    /// ```
    /// # use libprocess::{Durable, prelude::*};
    /// # use libprocess_keyed::{Commit, CommitContext, CommitErrorKind};
    /// # async fn example<A>(document: &mut A, ctx: &mut Context<A>, edit: A::Event, reply: Reply<bool>) -> Result<(), Exit>
    /// # where A: Durable<Message: Wire> {
    /// match ctx.commit_and_reply(document, Commit::new().event(edit), reply, true).await {
    ///     Ok(()) => {}
    ///     Err(error) if error.kind() == CommitErrorKind::TooLarge => error.into_reply().send(false),
    ///     Err(error) => error.push_back()?,
    /// }
    /// # Ok(()) }
    /// ```
    fn commit_and_reply<T: Serialize + Send + 'static>(
        &mut self,
        actor: &mut A,
        commit: Commit<A>,
        reply: Reply<T>,
        value: T,
    ) -> impl Future<Output = Result<(), CommitError<T>>>;

    /// Waits until the actor's [queued](Commit::queued) commits are durable.
    ///
    /// The future does not borrow the context, so piped work can start with it.
    ///
    /// # Errors
    /// This node no longer leads the key, so the commits may be lost. Or the actor is not keyed.
    fn await_commits(&self) -> BoxFuture<'static, Result<(), JournalError>>;

    /// Up to `limit` items of the key's own stream, which is at least 1 and at most 1,000. It first waits for the actor's queued
    /// commits, so it sees their items. The future does not borrow the context, so it can be piped.
    ///
    /// # Errors
    /// `I` is not the type in [`Config::stream`](crate::Config::stream), or this node no longer leads the key.
    fn read_stream<I: Wire>(&self, from: Position, limit: usize) -> BoxFuture<'static, Result<StreamPage<I>, JournalError>>;

    /// 32 hexadecimal digits that are the same whenever the current message is handled again. Give them to an outside service
    /// as its idempotency key.
    ///
    /// Only a stored message, a reminder of a commit and a call with an idempotency key have them.
    fn message_id(&self) -> Option<String>;
}

impl<A: Durable<Message: Wire>> CommitContext<A> for Context<A> {
    async fn commit(&mut self, actor: &mut A, commit: Commit<A>) -> Result<(), JournalError> {
        let Commit { events, forgets, mode, mut parts } = commit;
        if forgets && (!events.is_empty() || parts.sets_reminder() || !parts.items.is_empty()) {
            return Err(StoreError::ForgetsAndAdds.into());
        }
        let storage = Storage::of(self)?;
        let effects = parts.take_effects(&storage).await?;
        let _attached = storage.attach(effects, mode);
        if forgets {
            self.forget().await?;
            self.exit(Exit::Normal);
        } else {
            self.persist_all(actor, events).await?;
        }
        if let Some(send) = parts.reply.and_then(|reply| reply.send) {
            send();
        }
        Ok(())
    }

    async fn commit_and_reply<T: Serialize + Send + 'static>(
        &mut self,
        actor: &mut A,
        mut commit: Commit<A>,
        reply: Reply<T>,
        value: T,
    ) -> Result<(), CommitError<T>> {
        commit.parts.set_reply(PendingReply { bytes: storable(&value), send: None });
        let Err(cause) = self.commit(actor, commit).await else {
            reply.send(value);
            return Ok(());
        };
        let awake = Storage::of(self).ok().map(|storage| storage.awake.clone());
        if let Some(awake) = &awake {
            // The actor may have applied the events, and then exits after this handler. Its caller must still learn the outcome.
            awake.discards_replies.store(false, Relaxed);
        }
        Err(CommitError { reply, cause, awake })
    }

    fn await_commits(&self) -> BoxFuture<'static, Result<(), JournalError>> {
        let awake = Storage::of(self).map(|storage| storage.awake.clone());
        Box::pin(async move { Ok(awake?.gate.wait().await?) })
    }

    fn read_stream<I: Wire>(&self, from: Position, limit: usize) -> BoxFuture<'static, Result<StreamPage<I>, JournalError>> {
        let storage = Storage::of(self);
        Box::pin(async move {
            let storage = storage?;
            let wire = WireType::of::<I>();
            storage.tenure.keyed.check_item_type(wire)?;
            storage.awake.gate.wait().await?;
            let page = storage.tenure.read_for_actor(&storage.key, &ReadRequest::new(wire, from.0, limit)).await?;
            Ok(page.decode().map_err(StoreError::Undecoded)?)
        })
    }

    fn message_id(&self) -> Option<String> {
        let delivery = Storage::of(self).ok()?.tenure.tags.current()?;
        Some(format!("{:032x}", delivery.id))
    }
}
