//! Calls with an idempotency key. The handler's first write stores a receipt, from which each repeat is answered.
//!
//! One attempt of a call runs at a time, and the others wait. If two did run, the second one's write would be refused.

use std::{
    collections::{BTreeMap, VecDeque},
    io,
    sync::Arc,
};

use futures_util::{
    FutureExt,
    future::{AbortHandle, abortable},
};
use libprocess::{WireType, prelude::*};
use serde_bytes::ByteBuf;

use super::{Activation, Message, Owner, Request, Tenure};
use crate::{
    config::MAX_STORED_REPLY_BYTES,
    errors::ReadError,
    formats::Encoded,
    protocol::Verdict,
    state::{
        batch::Operation,
        mail::{self, Fingerprint, Receipt},
    },
    tags::{self, Cause, Delivery, Tag},
};

const MAX_CALLS: usize = 16_384;
/// The repeats of one call that wait for an earlier attempt.
const MAX_WAITING: usize = 16;
/// The receipts in one read. Each may hold a reply of 64 KiB.
const MAX_READ: usize = 64;

/// The key of a receipt's row.
pub(super) type CallId = Vec<u8>;

#[derive(Default)]
pub(super) struct Receipts {
    calls: BTreeMap<CallId, Call>,
    /// The calls whose receipts the next read gets. One read runs at a time, since each costs a change of threads.
    unread: Vec<CallId>,
    is_reading: bool,
    /// The number of the last write that has outlasted its attempt, or began after it. A repeat may have missed its receipt.
    last_late_write: u64,
}

impl Receipts {
    pub(super) fn is_idle(&self) -> bool {
        self.calls.is_empty()
    }

    /// Call it for each write with which a message takes effect.
    pub(super) fn on_write(&mut self, delivery: &Arc<Delivery>, number: u64) {
        let Cause::Call { row, .. } = &delivery.cause else { return };
        match self.calls.get_mut(row).and_then(|call| call.running.as_mut()) {
            Some(running) if Arc::ptr_eq(&running.tag.delivery, delivery) => running.last_write = number,
            _ => self.last_late_write = number,
        }
    }

    /// Whether another attempt of this call may store its receipt first. Call it after [`Receipts::on_write`].
    pub(super) fn may_have_other_receipt(&self, delivery: &Delivery) -> bool {
        let Cause::Call { row, .. } = &delivery.cause else { return false };
        self.calls.get(row).is_none_or(|call| call.last_write_read < self.last_late_write)
    }
}

#[derive(Default)]
struct Call {
    /// The receipt is being read for the first, unless one is running.
    waiting: VecDeque<Attempt>,
    running: Option<Running>,
    /// The last read of its receipt has seen the writes up to this number.
    last_write_read: u64,
}

/// The reply to a router, which repeats the call if this is dropped.
pub(super) struct Repeatable(pub(super) Option<Reply<Verdict>>);

impl Repeatable {
    pub(super) fn finish(mut self, result: Result<Verdict, AskError>) {
        match (self.0.take(), result) {
            (Some(reply), Ok(verdict)) => reply.send(verdict),
            (Some(reply), Err(cause)) => reply.refuse(cause),
            (None, _) => {}
        }
    }

    /// Cancels `work` once the router has stopped waiting.
    pub(super) fn while_wanted<T, F>(&self, work: F) -> impl Future<Output = Result<T, AskError>> + use<T, F>
    where
        F: Future<Output = Result<T, AskError>>,
    {
        let reply = self.0.as_ref().expect("only `finish` takes the reply");
        reply.while_wanted(work).map(|result| result.unwrap_or(Err(AskError::TimedOut)))
    }

    fn is_wanted(&self) -> bool {
        self.0.as_ref().is_some_and(Reply::is_wanted)
    }
}

impl Drop for Repeatable {
    fn drop(&mut self) {
        if let Some(reply) = self.0.take() {
            reply.refuse(AskError::NoSuchActor);
        }
    }
}

pub(super) struct Attempt {
    pub(super) request: Request,
    /// What the request's caller gets.
    pub(super) answer: libprocess::wire::Answer<ByteBuf>,
    pub(super) reply: Repeatable,
    pub(super) fingerprint: Fingerprint,
}

/// It lasts until the actor has answered, even if the caller has gone, because the handler may still write.
struct Running {
    key: Arc<str>,
    version: u16,
    tag: Tag,
    reply: Repeatable,
    abort: AbortHandle,
    /// The number of its last write, or 0.
    last_write: u64,
    /// At the last tick. An answer may have been on its way then.
    was_abandoned: bool,
}

/// The stored reply as the caller of `message` decodes it. An update may have changed the message's version in between.
fn replay(wire: &WireType, message: &Encoded, stored: Encoded) -> Option<ByteBuf> {
    if stored.version == message.version {
        return Some(Arc::unwrap_or_clone(stored.bytes));
    }
    let (reply, answer) = Reply::pair();
    let (converted, reply) = message.transcode(wire, stored.version, Some(reply));
    converted?;
    reply?.send(stored.bytes.to_vec());
    Some(answer.now_or_never()?.ok()?.into())
}

impl Tenure {
    /// The reply to a call in the version that all instances read, since any of them may get the call's repeat.
    pub(crate) fn storable_reply(&self, cause: &Cause, reply: Encoded) -> Encoded {
        let Cause::Call { older: Some(older), .. } = cause else { return reply };
        let converted = replay(self.keyed.types.message, older, reply.clone());
        converted.map_or(reply, |bytes| Encoded::new(older.version, bytes.into_vec()))
    }

    /// The message in the version that all instances read, if that is older than this program's.
    fn older_message(&self, message: &Encoded) -> Option<Encoded> {
        let (wire, common) = (self.keyed.types.message, self.keyed.overview.lock().common.message);
        wire.down_to(common)?;
        Some(Encoded::new(common, message.transcode(wire, common, Some(Reply::pair().0)).0?))
    }
}

impl Activation {
    /// Keeps the tag of a call that has ended, for as long as the actor may still write for it. A handler may write after its
    /// reply, and has ended once the reply to a later message has come.
    fn keep_tag(&mut self, tag: Tag) {
        let is_newest = self.last_call.as_ref().is_none_or(|last| last.serial < tag.serial);
        let earlier = if is_newest { self.last_call.replace(tag) } else { Some(tag) };
        self.unfinished_calls.extend(earlier);
        self.unfinished_calls.retain(|tag| tag.delivery.is_unfinished());
    }
}

impl Owner {
    pub(super) fn accept_call(&mut self, id: CallId, attempt: Attempt, ctx: &mut Context<Self>) {
        let calls = &mut self.receipts.calls;
        let is_full = calls.len() >= MAX_CALLS;
        match calls.get_mut(&id) {
            Some(call) => {
                // The first may be the one whose receipt is being read.
                let mut is_first = true;
                call.waiting.retain(|attempt| std::mem::take(&mut is_first) || attempt.reply.is_wanted());
                if call.waiting.len() >= MAX_WAITING {
                    return attempt.reply.finish(Err(AskError::Full));
                }
                call.waiting.push_back(attempt);
            }
            None if is_full => attempt.reply.finish(Err(AskError::Full)),
            None => {
                calls.entry(id.clone()).or_default().waiting.push_back(attempt);
                self.next_attempt(id, ctx);
            }
        }
    }

    pub(super) fn next_attempt(&mut self, id: CallId, ctx: &mut Context<Self>) {
        if let Some(call) = self.receipts.calls.get_mut(&id).filter(|call| !call.waiting.is_empty()) {
            call.last_write_read = self.rounds.last_ended;
            self.receipts.unread.push(id);
            self.read_receipts(ctx);
        } else {
            self.receipts.calls.remove(&id);
        }
    }

    fn read_receipts(&mut self, ctx: &mut Context<Self>) {
        let Receipts { unread, is_reading, .. } = &mut self.receipts;
        if !*is_reading && !unread.is_empty() {
            *is_reading = true;
            let ids = Vec::from_iter(unread.drain(..unread.len().min(MAX_READ)));
            ctx.pipe(self.tenure.read(ids.clone()), move |result| Message::ReceiptsRead(ids, result));
        }
    }

    pub(super) fn on_receipts_read(
        &mut self,
        ids: Vec<CallId>,
        result: io::Result<Vec<Option<Vec<u8>>>>,
        ctx: &mut Context<Self>,
    ) {
        let mut values = result.map(Vec::into_iter);
        for id in ids {
            let value = match &mut values {
                Ok(values) => Ok(values.next().flatten()),
                Err(error) => Err(io::Error::new(error.kind(), error.to_string()).into()),
            };
            self.on_receipt_read(id, value, ctx);
        }
        self.receipts.is_reading = false;
        self.read_receipts(ctx);
    }

    fn on_receipt_read(&mut self, id: CallId, receipt: Result<Option<Vec<u8>>, ReadError>, ctx: &mut Context<Self>) {
        let Some(attempt) = self.receipts.calls.get_mut(&id).and_then(|call| call.waiting.pop_front()) else { return };
        let has_random_order = || self.tenure.keyed.factory.has_random_order(&attempt.request.envelope.message);
        match receipt.and_then(|value| Ok(value.as_deref().map(mail::decode::<Receipt>).transpose()?)) {
            // An actor here may be waiting for a nested call. The others go to the next owner.
            Ok(None) if self.handover.is_some() && !attempt.request.envelope.is_nested => drop(attempt),
            Ok(None) => return self.run_call(id, attempt, ctx),
            Ok(Some(receipt)) if receipt.fingerprint.contradicts(attempt.fingerprint, has_random_order) => {
                attempt.reply.finish(Ok(Verdict::KeyReused));
            }
            Ok(Some(receipt)) => {
                let message = &attempt.request.envelope.message;
                let reply = receipt.reply.and_then(|stored| replay(self.tenure.keyed.types.message, message, stored));
                attempt.reply.finish(Ok(reply.map_or(Verdict::ReplyLost, Verdict::Reply)));
            }
            Err(cause) => {
                tracing::warn!(key = ?attempt.request.envelope.key, "cannot read the receipt of a call: {cause}");
                attempt.reply.finish(Err(AskError::HandlerFailed));
            }
        }
        self.next_attempt(id, ctx);
    }

    fn run_call(
        &mut self,
        id: CallId,
        Attempt { mut request, answer, reply, fingerprint }: Attempt,
        ctx: &mut Context<Self>,
    ) {
        let message_id = tags::digest(&[self.tenure.keyed.name.as_bytes(), b"/", &id]);
        let cause =
            Cause::Call { row: id.clone(), fingerprint, older: self.tenure.older_message(&request.envelope.message) };
        let tag = self.tenure.tags.add(cause, message_id);
        request.tag = Some(tag.number());
        let (answer, abort) = abortable(answer);
        let running = Running {
            key: request.envelope.key.clone(),
            version: request.envelope.message.version,
            tag,
            reply,
            abort,
            last_write: 0,
            was_abandoned: false,
        };
        self.receipts.calls.entry(id.clone()).or_default().running = Some(running);
        ctx.pipe(answer, move |result| Message::CallEnded(id, result.unwrap_or(Err(AskError::TimedOut))));
        self.deliver(request, ctx);
    }

    pub(super) fn on_call_ended(&mut self, id: CallId, result: Result<ByteBuf, AskError>, ctx: &mut Context<Self>) {
        let Some(running) = self.receipts.calls.get_mut(&id).and_then(|call| call.running.take()) else { return };
        let Running { key, version, tag, reply, last_write, .. } = running;
        if last_write > self.rounds.last_ended {
            self.receipts.last_late_write = self.receipts.last_late_write.max(last_write);
        }
        let delivery = tag.delivery.clone();
        if let Some(activation) = self.actors.get_mut(&key)
            && !matches!(result, Err(AskError::Full | AskError::NotUnderstood))
        {
            activation.keep_tag(tag);
        }
        let is_stored = |bytes: &ByteBuf| {
            let stored = delivery.stored_reply.lock();
            stored.as_ref().is_some_and(|stored| stored.version != version || *stored.bytes == *bytes)
        };
        let mut missing = match &result {
            Ok(bytes) if bytes.len() <= MAX_STORED_REPLY_BYTES && !is_stored(bytes) => {
                Some(self.tenure.storable_reply(&delivery.cause, Encoded::new(version, bytes.to_vec())))
            }
            _ => None,
        };
        if !delivery.is_recorded() {
            // The handler or its piped work may still write, and that write then stores this reply.
            *delivery.stored_reply.lock() = missing.take();
        }
        reply.finish(result.map(Verdict::Reply));
        match missing {
            // A repeat waits for this write, or it would be told that the reply is lost.
            Some(reply) => {
                let outcome = self.write_own(Operation::SetReply { receipt: id.clone(), reply }, ctx);
                ctx.pipe(outcome, move |_| Message::ReplyStored(id));
            }
            None => self.next_attempt(id, ctx),
        }
    }

    /// Ends the calls whose callers have gone, if their actors only hold their replies.
    pub(super) fn abandon_calls(&mut self) {
        for Call { running, waiting, .. } in self.receipts.calls.values_mut() {
            let Some(running) = running else { continue };
            // A stashed message may still write, and a repeat then gets its result.
            let is_awaited = running.reply.is_wanted()
                || (running.tag.delivery.is_unfinished() && waiting.iter().any(|repeat| repeat.reply.is_wanted()));
            let is_abandoned = !is_awaited && self.actors.get(&running.key).is_none_or(Activation::is_idle);
            if is_abandoned && running.was_abandoned {
                running.abort.abort();
            }
            running.was_abandoned = is_abandoned;
        }
    }
}
