//! Sends calls to the owners of their keys, and repeats those that provably were not delivered.
//!
//! A key's calls stay in order: none goes to a new owner while one is open at the old, and none passes a one-way message that
//! a full mailbox may still turn away.

mod routes;

use std::{
    collections::BTreeMap,
    fmt,
    net::SocketAddr,
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::{FutureExt, future::BoxFuture};
use hashlink::LinkedHashSet;
use libprocess::{
    Phase, Spawning, WireType,
    hosted::{self, ParentSpan},
    prelude::*,
    time::hours,
    wire::EncodedReply,
};
use serde_bytes::ByteBuf;

use self::routes::{Destination, Routes};
use crate::{
    formats::Encoded,
    keys::{CallError, MAX_CALLS, Permit},
    protocol::{Deliver, DeliverExtended, Envelope, Location, POLL_INTERVAL, Purpose, Verdict},
};

/// Permits limit the calls and the reads of streams, and each has at most one message in the mailbox.
pub(crate) const CAPACITY: usize = 3 * MAX_CALLS;

const RETRY_INTERVAL: Duration = millis(25);
/// Trying thousands of keys at once would delay the polls until their routes have expired.
const MAX_RETRIES_AT_ONCE: usize = 1024;
/// How long a call without a deadline waits for an owner.
const DELIVERY_TIMEOUT: Duration = mins(1);
/// How long a node's shutdown waits for open calls.
const DRAIN_TIMEOUT: Duration = secs(3);

#[derive(Clone)]
pub(crate) struct Args {
    pub(crate) name: Arc<str>,
    pub(crate) wire: &'static WireType,
    pub(crate) look_up: Arc<dyn Fn() -> BoxFuture<'static, Vec<SocketAddr>> + Send + Sync>,
}

pub(crate) struct Call {
    envelope: Envelope,
    reply: Option<EncodedReply>,
    deadline: Option<Duration>,
    extension: Option<Arc<Extension>>,
    /// An earlier owner has had this call, which is safe to repeat, and may have handled it.
    is_repeat: bool,
    span: Option<ParentSpan>,
    _permit: Permit,
}

/// Makes a call one that is safe to repeat.
pub(crate) struct Extension {
    pub(crate) purpose: Purpose,
    pub(crate) on_behalf_of: String,
    /// An error that the call's reply cannot carry.
    pub(crate) error: OnceLock<CallError>,
}

impl Extension {
    fn open(&self, verdict: Verdict) -> Result<ByteBuf, AskError> {
        let error = match verdict {
            Verdict::Reply(bytes) => return Ok(bytes),
            Verdict::ReplyLost => CallError::ReplyLost,
            Verdict::KeyReused => CallError::KeyReused,
        };
        let _ = self.error.set(error);
        Err(AskError::Refused)
    }
}

/// Sends a request, unless the connection has no capacity for it now.
fn ask_now<M: 'static, T: Send + 'static>(
    to: &Pid<M>,
    request: impl FnOnce(Reply<T>) -> M,
    timeout: Duration,
) -> Option<libprocess::wire::Ask<M, T>> {
    let mut is_sent = false;
    let answer = to.ask_by(request, timeout, |message, term| {
        to.route().ask(None, message, term)?;
        is_sent = true;
        Ok(to.route().clone())
    });
    is_sent.then_some(answer)
}

impl fmt::Debug for Call {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.envelope.fmt(f)
    }
}

pub(crate) fn refuse(reply: Option<EncodedReply>, cause: AskError) -> AskError {
    if let Some(reply) = reply {
        reply.refuse(cause);
    }
    cause
}

impl Call {
    pub(crate) fn new(
        envelope: Envelope,
        reply: Option<EncodedReply>,
        deadline: Option<Duration>,
        extension: Option<Arc<Extension>>,
        permit: Permit,
    ) -> Call {
        Call { envelope, reply, deadline, extension, is_repeat: false, span: hosted::current_span(), _permit: permit }
    }

    fn finish(mut self, result: Result<ByteBuf, AskError>) {
        match (self.reply.take(), result) {
            (Some(reply), Ok(bytes)) => reply.send(bytes.into_vec()),
            (Some(reply), Err(cause)) => reply.refuse(cause),
            (None, Ok(_)) => {}
            (None, Err(cause)) => tracing::warn!(key = ?self.envelope.key, "a one-way message may be lost: {cause}"),
        }
    }

    fn is_stream_read(&self) -> bool {
        self.extension.as_ref().is_some_and(|extension| matches!(extension.purpose, Purpose::Read(_)))
    }

    fn convert(&mut self, wire: &WireType, version: u16) -> Result<(), AskError> {
        let message = &mut self.envelope.message;
        let has_message = self.extension.as_ref().is_none_or(|extension| matches!(extension.purpose, Purpose::Once { .. }));
        if message.version == version || !has_message {
            return Ok(());
        }
        // A failed conversion drops the reply, so try it first with one that nobody awaits.
        let (trial, _) = message.transcode(wire, version, self.envelope.has_reply.then(|| Reply::pair().0));
        trial.ok_or(AskError::NotUnderstood)?;
        let (converted, reply) = message.transcode(wire, version, self.reply.take());
        self.reply = reply;
        *message = Encoded::new(version, converted.ok_or(AskError::NotUnderstood)?);
        Ok(())
    }

    /// Sends the call, unless the connection has no capacity for it now.
    fn send(&self, to: &Destination, now: Duration) -> Option<BoxFuture<'static, Result<ByteBuf, AskError>>> {
        let timeout = self.deadline.map_or(hours(24), |deadline| deadline.saturating_sub(now));
        let envelope = self.envelope.clone();
        let Some(extension) = self.extension.clone() else {
            let answer = ask_now(&to.owner, |reply| Deliver { epoch: to.epoch, envelope, reply }, timeout)?;
            return Some(self.while_wanted(answer));
        };
        let (purpose, on_behalf_of) = (extension.purpose.clone(), extension.on_behalf_of.clone());
        let request = |reply| DeliverExtended { epoch: to.epoch, envelope, purpose, on_behalf_of, reply };
        let answer = ask_now(&to.extended, request, timeout)?;
        Some(self.while_wanted(answer.map(move |verdict| extension.open(verdict?))))
    }

    fn while_wanted(
        &self,
        answer: impl Future<Output = Result<ByteBuf, AskError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<ByteBuf, AskError>> {
        match &self.reply {
            Some(reply) => reply.while_wanted(answer).map(|result| result.unwrap_or(Err(AskError::TimedOut))).boxed(),
            None => answer.boxed(),
        }
    }
}

/// The default error of a dropped reply would claim that the call was not delivered.
impl Drop for Call {
    fn drop(&mut self) {
        refuse(self.reply.take(), AskError::ConnectionLost);
    }
}

#[derive(Debug)]
pub(crate) enum Message {
    Call(Call),
    Answered { key: Arc<str>, number: u64, sent_at: Duration, result: Result<ByteBuf, AskError> },
    Located { node: SocketAddr, asked_at: Duration, result: Result<Location, AskError> },
    Seeds(Vec<SocketAddr>),
    StoredName(SocketAddr, Result<Arc<str>, AskError>),
    Poll,
    Retry,
    Drain(Reply<()>),
}

/// The open calls of one key, by their numbers.
#[derive(Default)]
struct Lane {
    queued: BTreeMap<u64, Box<Call>>,
    sent: BTreeMap<u64, Box<Call>>,
    /// The node and epoch that have the sent calls.
    sent_to: Option<(SocketAddr, u64)>,
    /// Since when the key has had no route.
    unrouted_since: Option<Duration>,
}

pub(crate) struct Router {
    wire: &'static WireType,
    routes: Routes,
    lanes: BTreeMap<Arc<str>, Lane>,
    /// The lanes to try again, in that order.
    stalled: LinkedHashSet<Arc<str>>,
    calls: u64,
    has_poll_timer: bool,
    is_stopping: bool,
    /// The node's shutdown, and when it stops waiting.
    draining: Option<(Reply<()>, Duration)>,
}

impl Actor for Router {
    type Args = Args;
    type Message = Message;

    async fn start(args: Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        hosted::hide_spans(ctx);
        ctx.join_shutdown(Phase::Drain, Message::Drain);
        Ok(Router {
            wire: args.wire,
            routes: Routes::new(args),
            lanes: BTreeMap::new(),
            stalled: LinkedHashSet::new(),
            calls: 0,
            has_poll_timer: false,
            is_stopping: false,
            draining: None,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        // Each call has its own span, and the polls belong to none.
        hosted::with_span(None, || self.dispatch(message, ctx));
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection(
            serde_json::json!({ "calls": self.calls, "open_keys": self.lanes.len(), "stalled_keys": self.stalled.len() }),
        )
    }
}

impl Router {
    /// Starts the router of a client.
    pub(crate) fn spawn(node: &Node, args: Args) -> Spawning<Message> {
        let name = format!("{}.router-{:016x}", args.name, node.random().bits());
        node.spawn::<Router>(name, args).capacity(CAPACITY).into_future()
    }

    fn dispatch(&mut self, message: Message, ctx: &mut Context<Self>) {
        let now = ctx.clock().now();
        match message {
            Message::Call(call) if self.is_stopping && call.is_stream_read() => call.finish(Err(AskError::NoSuchActor)),
            Message::Call(call) => self.accept(call, now, ctx),
            Message::Answered { key, number, sent_at, result } => self.on_answer(key, number, sent_at, result, ctx),
            Message::Located { node, asked_at, result } => {
                self.routes.on_location(node, asked_at, result, ctx);
                self.retry(now, ctx);
            }
            Message::Seeds(seeds) => self.routes.on_seeds(seeds, ctx),
            Message::StoredName(node, name) => self.routes.on_stored_name(node, name, ctx),
            Message::Poll => self.poll(now, ctx),
            Message::Retry => {
                self.retry(now, ctx);
                if !self.stalled.is_empty() {
                    ctx.after(RETRY_INTERVAL, "retry", Message::Retry);
                }
            }
            Message::Drain(reply) => {
                self.is_stopping = true;
                self.draining = Some((reply, now + DRAIN_TIMEOUT));
                self.end_stream_reads(now, ctx);
            }
        }
        if let Some((reply, _)) = self.draining.take_if(|(_, until)| self.lanes.is_empty() || now >= *until) {
            reply.send(());
        }
    }

    /// A follower's read may wait for a minute. Its client goes on at another instance.
    fn end_stream_reads(&mut self, now: Duration, ctx: &mut Context<Self>) {
        for key in Vec::from_iter(self.lanes.keys().cloned()) {
            let calls = self.lanes.get_mut(&key).into_iter().flat_map(|lane| [&mut lane.queued, &mut lane.sent]);
            for (_, read) in calls.flat_map(|calls| calls.extract_if(.., |_, call| call.is_stream_read())) {
                read.finish(Err(AskError::NoSuchActor));
            }
            self.advance(key, now, ctx);
        }
    }

    fn accept(&mut self, call: Call, now: Duration, ctx: &mut Context<Self>) {
        if !self.has_poll_timer {
            self.has_poll_timer = true;
            ctx.every(POLL_INTERVAL, "poll", || Message::Poll);
        }
        self.calls += 1;
        let key = call.envelope.key.clone();
        self.lanes.entry(key.clone()).or_default().queued.insert(self.calls, Box::new(call));
        self.advance(key, now, ctx);
    }

    /// Sends the queued calls of a key, as far as their order allows.
    fn advance(&mut self, key: Arc<str>, now: Duration, ctx: &mut Context<Self>) {
        let Some(lane) = self.lanes.get_mut(&key) else { return };
        while let Some(mut first) = lane.queued.first_entry() {
            if first.get().reply.as_ref().is_some_and(|reply| !reply.is_wanted()) {
                first.remove();
                continue;
            }
            let Some(to) = self.routes.find(&key, now) else {
                let since = *lane.unrouted_since.get_or_insert(now);
                if now >= first.get().deadline.unwrap_or(since + DELIVERY_TIMEOUT) {
                    first.remove().finish(Err(AskError::TimedOut));
                    continue;
                }
                if self.routes.is_unknown_type(now - since) {
                    first.remove().finish(Err(AskError::NoSuchActor));
                    continue;
                }
                self.routes.search(now - since, ctx);
                return self.stall(key, ctx);
            };
            lane.unrouted_since = None;
            if let Some((_, last)) = lane.sent.last_key_value()
                && (lane.sent_to != Some((to.node, to.epoch)) || !last.envelope.has_reply)
            {
                return;
            }
            if let Err(cause) = to.version.and_then(|version| first.get_mut().convert(self.wire, version)) {
                first.remove().finish(Err(cause));
                continue;
            }
            let call = first.get();
            let Some(answer) = hosted::with_span(call.span, || call.send(to, now)) else { return self.stall(key, ctx) };
            let (number, call) = first.remove_entry();
            lane.sent.insert(number, call);
            lane.sent_to = Some((to.node, to.epoch));
            let key = key.clone();
            ctx.pipe(answer, move |result| Message::Answered { key, number, sent_at: now, result });
        }
        if lane.sent.is_empty() {
            self.lanes.remove(&key);
        }
    }

    fn stall(&mut self, key: Arc<str>, ctx: &mut Context<Self>) {
        if self.stalled.is_empty() {
            ctx.after(RETRY_INTERVAL, "retry", Message::Retry);
        }
        self.stalled.replace(key);
    }

    fn retry(&mut self, now: Duration, ctx: &mut Context<Self>) {
        for _ in 0..self.stalled.len().min(MAX_RETRIES_AT_ONCE) {
            if let Some(key) = self.stalled.pop_front() {
                self.advance(key, now, ctx);
            }
        }
    }

    fn on_answer(
        &mut self,
        key: Arc<str>,
        number: u64,
        sent_at: Duration,
        result: Result<ByteBuf, AskError>,
        ctx: &mut Context<Self>,
    ) {
        let Some(lane) = self.lanes.get_mut(&key) else { return };
        let Some(mut call) = lane.sent.remove(&number) else { return };
        if let (Ok(_), Some((node, _))) = (&result, lane.sent_to) {
            self.routes.confirm(node, sent_at);
        }
        if matches!(result, Err(AskError::NoSuchActor | AskError::ConnectionLost)) {
            call.is_repeat = call.extension.is_some();
            self.routes.invalidate(&key, lane.sent_to);
        }
        match result {
            Err(AskError::NoSuchActor) => drop(lane.queued.insert(number, call)),
            Err(AskError::ConnectionLost) if call.extension.is_some() => drop(lane.queued.insert(number, call)),
            // For a repeat, `Full` would claim that the call was never handled.
            Err(AskError::Full) if !call.envelope.has_reply || call.is_repeat => {
                lane.queued.insert(number, call);
                return self.stall(key, ctx);
            }
            result => call.finish(result),
        }
        self.advance(key, ctx.clock().now(), ctx);
    }

    fn poll(&mut self, now: Duration, ctx: &mut Context<Self>) {
        if self.lanes.is_empty() {
            self.has_poll_timer = false;
            return ctx.cancel("poll");
        }
        let mut awaited = self.lanes.values().filter(|lane| !lane.sent.is_empty()).filter_map(|lane| lane.sent_to);
        if !awaited.any(|(node, _)| self.routes.is_quiet(node, now)) {
            return;
        }
        self.routes.poll(ctx);
        // The transport takes much longer to give up on a silent node than its partitions take to elect another leader.
        let mut abandoned = Vec::new();
        for (key, lane) in &mut self.lanes {
            if lane.sent_to.is_some_and(|(node, _)| self.routes.is_superseded(key, node, now)) {
                for mut call in std::mem::take(&mut lane.sent).into_values() {
                    if call.extension.is_some() {
                        call.is_repeat = true;
                        // Under a new number, so that the old owner's answer cannot pass for that of the next.
                        self.calls += 1;
                        lane.queued.insert(self.calls, call);
                    } else {
                        call.finish(Err(AskError::ConnectionLost));
                    }
                }
                abandoned.push(key.clone());
            }
        }
        for key in abandoned {
            self.advance(key, now, ctx);
        }
    }
}
