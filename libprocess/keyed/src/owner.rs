//! The owner of a partition runs and supervises its actors for one epoch. It exits when it cannot be sure that it leads.

mod activations;
mod admission;
mod commit;
mod congestion;
mod control;
mod deferred;
mod description;
mod erasure;
mod expiry;
mod exports;
mod failures;
mod handover;
mod import;
mod inbox;
mod listing;
mod mail;
mod outbox;
mod queue;
mod receipts;
mod reminders;
mod renewals;
mod replies;
mod rounds;
mod streams;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use hashlink::LinkedHashMap;
use libprocess::{
    Sender,
    hosted::{self, ParentSpan},
    os::files::Io,
    prelude::*,
};
use libprocess_raft::Replica;
use libprocess_raft::table::{Charge, Pool, Rows, ScanLimit};
use parking_lot::Mutex;
use serde_bytes::ByteBuf;

use self::{
    activations::Activation,
    commit::Committed,
    congestion::Congestion,
    deferred::Deferred,
    expiry::{Expired, Expiry},
    exports::Exports,
    failures::Failures,
    handover::Handover,
    inbox::Inbox,
    outbox::{Addressed, LaneId, Outbox, ShipError},
    receipts::{CallId, Receipts},
    reminders::Reminders,
    renewals::Renewals,
    replies::{Answer, Caller, Unsent},
    rounds::Rounds,
};
pub(crate) use self::{
    handover::Urgency,
    mail::Backlog,
    rounds::PendingWrite,
    streams::{Signals, check_items},
};
use crate::{
    budget::{Limit, SMALL_BYTES},
    errors::ReadError,
    keyed::KeyedType,
    protocol::{Congested, Deliver, DeliverExtended, Envelope, Failure, Scan, Ship, ToExporter, partition_of},
    state::{
        State,
        mail::Incoming,
        rows::{IndexEntry, Reminder},
    },
    tags::Tags,
};

pub(crate) const CAPACITY: usize = 16_384;
const TICK_INTERVAL: Duration = millis(100);

/// One epoch of a partition.
pub(crate) struct Tenure {
    pub(crate) keyed: Arc<KeyedType>,
    pub(crate) node: Node,
    pub(crate) replica: Replica<State>,
    pub(crate) partition: u32,
    pub(crate) term: u64,
    pub(crate) epoch: u64,
    pub(crate) began: Duration,
    /// The newest version of events when it began. A partition never returns to an older one.
    pub(crate) stored_version: u16,
    /// The number of running actors.
    pub(crate) active: AtomicU64,
    /// What they count against the node's memory.
    pub(crate) awake: Arc<Pool>,
    /// For a partition on disk. The host keeps it current.
    pub(crate) disk_limit: Arc<Mutex<Limit>>,
    pub(crate) tags: Arc<Tags>,
    pub(crate) backlog: Mutex<Backlog>,
    pub(crate) streams: Signals,
    /// When a write was last refused for lack of space, and how many bytes were free.
    pub(crate) last_refusal: Mutex<Option<(Duration, u64)>>,
    /// The keys' last failures: those of the previous owner until this one starts, and its own once it has stopped.
    pub(crate) failures: Mutex<Vec<(Arc<str>, Failure)>>,
}

impl Tenure {
    pub(crate) fn limit(&self) -> Limit {
        if self.is_on_disk() { *self.disk_limit.lock() } else { self.keyed.memory_limit() }
    }

    /// The values that these rows have now.
    pub(crate) fn read(&self, rows: Vec<Vec<u8>>) -> Io<Vec<Option<Vec<u8>>>> {
        self.while_leading(self.replica.read(|state| state.table.get(rows)))
    }

    /// The first rows that the range has now.
    fn scan(&self, range: Range<Vec<u8>>, limit: ScanLimit) -> Io<BTreeMap<Vec<u8>, Vec<u8>>> {
        self.while_leading(self.replica.read(|state| state.table.scan(range, limit)))
    }

    /// A replica that has restarted holds an older state until it has replayed its log.
    fn while_leading<T: Send + 'static>(&self, reading: Io<T>) -> Io<T> {
        if self.has_lease() {
            reading
        } else {
            Box::pin(std::future::ready(Err(io::Error::other("the leader has changed"))))
        }
    }

    fn parked_keys(&self) -> BTreeSet<Arc<str>> {
        let is_own = |key: &&Arc<str>| partition_of(key, self.keyed.config.partitions) == self.partition;
        self.keyed.parked.lock().iter().filter(is_own).cloned().collect()
    }

    pub(crate) fn has_lease(&self) -> bool {
        self.replica.leading_term() == Some(self.term) || is_fence_disabled()
    }
}

/// An injected fault, which shows that the tests notice a deposed owner's replies.
#[cfg(test)]
fn is_fence_disabled() -> bool {
    crate::tests::DISABLES_FENCE.get()
}

#[cfg(not(test))]
fn is_fence_disabled() -> bool {
    false
}

/// The message context of a request.
#[derive(Clone, Copy)]
struct Origin {
    deadline: Option<Duration>,
    span: Option<ParentSpan>,
}

struct Request {
    envelope: Envelope,
    origin: Origin,
    caller: Caller,
    /// For a call with an idempotency key.
    tag: Option<u32>,
}

#[derive(Debug)]
pub(crate) enum Message {
    /// With the node of its sender.
    Deliver(Option<SocketAddr>, Deliver),
    DeliverExtended(Sender, DeliverExtended),
    WakeDeferred,
    Answered(Answer),
    SendReplies,
    Write(PendingWrite),
    /// A write for streams that no actor has made.
    Upkeep(PendingWrite),
    StartRound,
    RoundEnded(Result<Committed, libprocess_raft::Error>),
    Reminded {
        key: Arc<str>,
        serial: u64,
        is_handled: bool,
    },
    RemindersRead(Result<Vec<Reminder>, ReadError>),
    /// Those that are to be tried again now.
    FailingRemindersRead(Result<Vec<(Arc<str>, IndexEntry)>, ReadError>),
    MailLoaded(Result<Box<(Inbox, Rows)>, ReadError>),
    OutboxScanned(Range<u64>, Option<Vec<Addressed>>),
    Congested(Congested),
    Ship(Ship),
    Shipped(LaneId, Result<u64, ShipError>),
    Received {
        is_full: bool,
    },
    StoredRead(Vec<(Arc<str>, u64)>, Result<Vec<Incoming>, ReadError>),
    BacklogRead(Arc<str>, Result<Vec<queue::Entry>, ReadError>),
    PageDropped(Arc<str>),
    StoredHandled {
        key: Arc<str>,
        tag: u64,
        is_handled: bool,
    },
    ReceiptsRead(Vec<CallId>, io::Result<Vec<Option<Vec<u8>>>>),
    CallEnded(CallId, Result<ByteBuf, AskError>),
    ReplyStored(CallId),
    ExpiredRead(Result<Expired, ReadError>),
    Expired {
        has_more: bool,
    },
    Export(ToExporter),
    Scan(Scan),
    Inspect(Arc<str>, Reply<Inspection>),
    /// An operator's write, which waits until the key's actor has stopped.
    Overwrite(Arc<str>, PendingWrite),
    /// A [`Control`](crate::protocol::Control) has its reply.
    Controlled,
    /// Another request that was served by a future has its reply.
    Served,
    EndHold,
    /// Finishes the actors' work, and then exits with `Exit::Normal`.
    HandOver(Urgency),
    ContinueHandover,
    Tick,
}

pub(crate) struct Owner {
    tenure: Arc<Tenure>,
    /// Least recently used first.
    actors: LinkedHashMap<Arc<str>, Activation>,
    /// How many of them are stopping, or have exited.
    stopping: usize,
    deferred: Deferred,
    renewals: Renewals,
    /// Requests that the actors have and have not answered.
    unanswered: usize,
    rounds: Rounds,
    unsent: Unsent,
    failures: Failures,
    /// Those of [`KeyedType::parked`] that belong to this partition.
    parked_keys: BTreeSet<Arc<str>>,
    reminders: Reminders,
    outbox: Outbox,
    inbox: Inbox,
    /// The inbox is being read.
    is_loading: bool,
    congestion: Congestion,
    receipts: Receipts,
    expiry: Expiry,
    /// The requests about stored data that are in progress.
    controls: usize,
    exports: Exports,
    handover: Option<Handover>,
    _counted: Charge,
}

impl Actor for Owner {
    type Args = Arc<Tenure>;
    type Message = Message;

    async fn start(tenure: Arc<Tenure>, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(|sender, deliver| Message::Deliver(sender.address, deliver));
        ctx.port(|_, request| Message::Export(request));
        ctx.port(Message::DeliverExtended);
        ctx.port(|_, ship| Message::Ship(ship));
        ctx.port(|_, notice| Message::Congested(notice));
        ctx.port(|_, scan| Message::Scan(scan));
        hosted::hide_spans(ctx);
        ctx.every(TICK_INTERVAL, "tick", || Message::Tick);
        let failures = Failures::inherit(std::mem::take(&mut tenure.failures.lock()));
        let mut owner = Owner {
            _counted: tenure.keyed.budget.owners.charge(1),
            outbox: Outbox::new(&tenure),
            parked_keys: tenure.parked_keys(),
            tenure,
            actors: LinkedHashMap::new(),
            stopping: 0,
            deferred: Deferred::new(),
            renewals: Renewals::default(),
            unanswered: 0,
            rounds: Rounds::default(),
            unsent: Unsent::new(),
            failures,
            reminders: Reminders::default(),
            inbox: Inbox::default(),
            is_loading: false,
            congestion: Congestion::default(),
            receipts: Receipts::default(),
            expiry: Expiry::default(),
            controls: 0,
            exports: Exports::default(),
            handover: None,
        };
        if owner.tenure.has_stored_messages() {
            owner.load_mail(Duration::ZERO, ctx);
        }
        owner.start_stream_work(ctx);
        Ok(owner)
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        // A round or a shipment serves many callers, so only a request itself keeps their deadline and trace.
        let origin = Origin { deadline: ctx.deadline(), span: hosted::current_span() };
        ctx.without_deadline(|ctx| hosted::with_span(None, || self.dispatch(message, origin, ctx)))
    }

    async fn exited(&mut self, notice: ExitNotice, ctx: &mut Context<Self>) -> Result<(), Exit> {
        self.check_lease()?;
        if let Some((_, key)) = notice.pid.address().name.split_once('/') {
            self.on_exit(key.into(), notice.reason, ctx);
        }
        Ok(())
    }

    async fn stop(&mut self, _: &Exit, ctx: &mut Context<Self>) {
        let interrupted = self.actors.values().filter(|activation| activation.awake.has_jobs()).count();
        if interrupted > 0 {
            tracing::warn!("the partition has moved, which cancels the piped futures of {interrupted} actors");
        }
        for activation in self.actors.values() {
            activation.abort(ctx);
        }
        self.rounds.abandon();
        *self.tenure.failures.lock() = self.failures.take_all();
        for answer in self.unsent.drain(..) {
            answer.send();
        }
    }

    fn inspect(&self) -> Inspection {
        Inspection(serde_json::json!({
            "term": self.tenure.term,
            "epoch": self.tenure.epoch,
            "actors": self.actors.len(),
            "awake_bytes": self.tenure.awake.used(),
            "deferred_keys": self.deferred.len(),
            "unanswered": self.unanswered,
            "rounds": self.rounds.started,
            "is_handing_over": self.handover.is_some(),
        }))
    }
}

impl Owner {
    fn dispatch(&mut self, message: Message, origin: Origin, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Deliver(node, Deliver { epoch, envelope, reply }) => {
                let request = self.admit(envelope, reply, node, origin);
                self.check_lease()?;
                match (request.filter(|_| epoch == self.tenure.epoch), &mut self.handover) {
                    (Some(request), Some(handover)) => handover.hold(request),
                    (Some(request), None) => self.deliver(request, ctx),
                    (None, _) => {}
                }
            }
            Message::DeliverExtended(sender, request) => self.accept_extended(&sender, request, origin, ctx)?,
            Message::WakeDeferred => {
                self.check_lease()?;
                self.wake_deferred(ctx);
            }
            Message::Answered(answer) => {
                self.unanswered -= 1;
                self.check_lease()?;
                self.release(answer, ctx);
                if self.is_over_budget() {
                    self.stop_unused(ctx);
                }
            }
            Message::SendReplies => self.send_replies(ctx),
            Message::Write(write) => self.write(write, ctx),
            Message::Upkeep(write) => self.keep_up(write, ctx),
            Message::StartRound => self.start_round(ctx)?,
            Message::RoundEnded(result) => self.end_round(result, ctx)?,
            Message::Reminded { key, serial, is_handled } => self.on_reminded(&key, serial, is_handled, ctx),
            Message::RemindersRead(result) => self.on_reminders_read(result, ctx)?,
            Message::MailLoaded(result) => self.on_mail_loaded(result, ctx)?,
            Message::FailingRemindersRead(result) => self.on_failing_reminders_read(result, ctx),
            Message::OutboxScanned(serials, page) => self.on_outbox_scanned(serials, page, ctx),
            Message::Congested(notice) => self.congestion.on_notice(notice, ctx.clock().now()),
            Message::Ship(ship) => self.receive(ship, ctx),
            Message::Shipped(lane, result) => self.on_shipped(lane, result, ctx),
            Message::Received { is_full } => self.on_received(is_full),
            Message::StoredRead(keys, result) => {
                self.check_lease()?;
                self.on_stored_read(keys, result, ctx);
            }
            Message::BacklogRead(key, result) => self.on_backlog_read(key, result, ctx),
            Message::PageDropped(key) => self.on_page_dropped(key, ctx),
            Message::StoredHandled { key, tag, is_handled } => self.on_stored_handled(key, tag, is_handled, ctx),
            Message::ReceiptsRead(ids, result) => {
                self.check_lease()?;
                self.on_receipts_read(ids, result, ctx);
            }
            Message::CallEnded(id, result) => self.on_call_ended(id, result, ctx),
            Message::ReplyStored(id) => self.next_attempt(id, ctx),
            Message::ExpiredRead(result) => self.on_expired_read(result, ctx),
            Message::Expired { has_more } => self.on_expired(has_more, ctx),
            Message::Export(request) => self.serve_export(request, ctx)?,
            Message::Scan(scan) => self.serve_scan(scan, ctx),
            Message::Inspect(key, reply) => self.inspect_actor(&key, reply, ctx),
            Message::Overwrite(key, write) => self.overwrite(&key, write, ctx),
            Message::Controlled => self.controls -= 1,
            Message::Served => {}
            Message::EndHold => self.end_hold(ctx)?,
            // A backup would have to copy the partition again.
            Message::HandOver(Urgency::Optional) if !self.exports.is_empty() => {}
            Message::HandOver(urgency) => self.begin_handover(urgency, ctx)?,
            Message::ContinueHandover => self.continue_handover(ctx)?,
            Message::Tick => {
                self.check_lease()?;
                self.watch_renewals(ctx.clock().now());
                self.update_parked_keys(ctx);
                self.stop_unused(ctx);
                self.release_all_reminders(ctx);
                self.read_due_reminders(ctx);
                self.tick_mail(ctx);
                self.exports.expire(ctx.clock().now());
                if self.handover.is_none() && self.tenure.should_move_to_disk() {
                    self.schedule_round(ctx);
                }
                self.tenure.active.store(self.actors.len() as u64, Relaxed);
            }
        }
        Ok(())
    }

    /// Refuses a large request while those use all their memory.
    fn admit(&self, envelope: Envelope, reply: Reply<ByteBuf>, node: Option<SocketAddr>, origin: Origin) -> Option<Request> {
        let requests = &self.tenure.keyed.budget.requests;
        let size = envelope.message.bytes.len();
        if size > SMALL_BYTES && requests.is_exceeded() {
            reply.refuse(AskError::Full);
            return None;
        }
        let charge = (size > SMALL_BYTES).then(|| requests.charge(size as u64));
        let caller = Caller { reply: Some(reply), node, is_delivered: false, charge };
        Some(Request { envelope, origin, caller, tag: None })
    }

    fn check_lease(&self) -> Result<(), Exit> {
        if self.tenure.has_lease() { Ok(()) } else { Err(Exit::Shutdown) }
    }
}
