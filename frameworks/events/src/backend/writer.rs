//! A session that writes: it buffers records, and appends them in order, one request at a time.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use libprocess::{Phase, prelude::*};
use mesos_protocol::values::Blob;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use super::{Progress, Shared};
use crate::{
    Error, membership,
    messages::{Outcome, REPLY_TIME, Session, ToWriter},
};

const MAX_BUFFER_BYTES: usize = 2 << 20;
/// Kafka refuses a batch of more than 1 MB by default. The largest write fits.
const MAX_APPEND_BYTES: usize = 768 << 10;
/// What a record costs beside its value, here and in Kafka's batch.
const RECORD_OVERHEAD: usize = 32;
const RETRY_DELAY: Duration = millis(250);

pub(super) struct Writer {
    shared: Arc<Shared>,
    session: Session,
    /// The records with lower numbers are in Kafka.
    stored: u64,
    /// The number of records in `buffer`, which follow those.
    buffered: Progress,
    buffer: VecDeque<Batch>,
    /// How many batches the append in progress has.
    appending: Option<usize>,
    /// Whether an append may have several batches. It ends when Kafka finds one too large.
    merges: bool,
    /// Why the last append failed.
    failure: Option<Error>,
    /// The acknowledgement that waits until `stored` has this value.
    call: Option<(u64, Outcome<()>)>,
    is_disposed: bool,
    /// The node's shutdown waits until this is dropped.
    shutdown: Option<Reply<()>>,
}

struct Batch {
    records: Vec<Blob>,
    memory: OwnedSemaphorePermit,
}

#[derive(Debug)]
pub(super) enum Message {
    Api(Sender, ToWriter),
    Appended(Result<(), Error>),
    Retry,
    Deadline,
    Drain(Reply<()>),
    Expire,
}

impl Actor for Writer {
    type Args = (Arc<Shared>, Session, Progress);
    type Message = Message;

    async fn start((shared, session, buffered): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(Message::Api);
        ctx.join_shutdown(Phase::Drain, Message::Drain);
        ctx.after(shared.session_timeout(), "expire", Message::Expire);
        Ok(Writer {
            shared,
            stored: session.first,
            session,
            buffered,
            buffer: VecDeque::new(),
            appending: None,
            merges: true,
            failure: None,
            call: None,
            is_disposed: false,
            shutdown: None,
        })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Api(sender, request) if membership::is_trusted(&ctx.node(), &sender) => self.serve(request, ctx),
            Message::Api(..) => {}
            Message::Appended(Ok(())) => self.on_stored(),
            Message::Appended(Err(Error { status: 413, .. })) if self.appending > Some(1) => {
                self.merges = false;
                self.appending = None;
            }
            Message::Appended(Err(error)) if error.retry_after_ms.is_none() => self.on_refused(error),
            Message::Appended(Err(error)) => {
                // `appending` stays set, so nothing is sent before the delay is over.
                self.failure = Some(error);
                ctx.after(RETRY_DELAY, "retry", Message::Retry);
            }
            Message::Retry => self.appending = None,
            Message::Deadline => {
                let error = self.failure.clone().unwrap_or_else(|| Error::unavailable("Kafka has not responded yet"));
                self.reply(Err(error));
            }
            Message::Drain(reply) => self.shutdown = Some(reply),
            Message::Expire => ctx.exit(Exit::Normal),
        }
        self.advance(ctx);
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        self.reply(Err(Error::stopping()));
        if !self.buffer.is_empty() {
            let (partition, events) = (&self.session.partition, self.buffered.load(Relaxed));
            let cause = self.failure.as_ref().map(ToString::to_string);
            tracing::warn!(%partition, events, cause, "dropping events that were not acknowledged");
        }
    }

    fn inspect(&self) -> Inspection {
        let (partition, buffered) = (self.session.partition.to_string(), self.buffered.load(Relaxed));
        Inspection(json!({ "partition": partition, "stored": self.stored, "buffered": buffered, "failure": self.failure }))
    }
}

impl Writer {
    fn serve(&mut self, request: ToWriter, ctx: &mut Context<Self>) {
        ctx.after(self.shared.session_timeout(), "expire", Message::Expire);
        let ToWriter::Write { first, records, acknowledge, reply } = request else {
            self.is_disposed = true;
            return;
        };
        let until = first + records.len() as u64;
        match self.accept(first, records) {
            Ok(()) if acknowledge => {
                self.reply(Err(Error::busy("a later call has replaced this one")));
                self.call = Some((until, reply));
                ctx.after(REPLY_TIME, "deadline", Message::Deadline);
            }
            result => reply.send(result),
        }
    }

    /// Buffers the records that it does not have yet.
    fn accept(&mut self, first: u64, mut records: Vec<Blob>) -> Result<(), Error> {
        if let Some(refusal) = self.failure.as_ref().filter(|failure| failure.retry_after_ms.is_none()) {
            return Err(refusal.clone());
        }
        let next = self.stored + self.buffered.load(Relaxed);
        let repeated = next.checked_sub(first).ok_or_else(Error::lost)?;
        records.drain(..records.len().min(repeated as usize));
        if records.is_empty() {
            return Ok(());
        }
        if self.shared.is_stopping.load(Relaxed) {
            return Err(Error::stopping());
        }
        let bytes: usize = records.iter().map(|record| record.len() + RECORD_OVERHEAD).sum();
        if bytes + self.buffer.iter().map(|batch| batch.memory.num_permits()).sum::<usize>() > MAX_BUFFER_BYTES {
            return Err(self.failure.clone().unwrap_or_else(|| Error::busy("the session's write buffer is full")));
        }
        let memory = self.shared.write_memory.clone().try_acquire_many_owned(bytes as u32);
        let memory = memory.map_err(|_| Error::busy("the back end's write buffers are full"))?;
        self.buffered.fetch_add(records.len() as u64, Relaxed);
        self.buffer.push_back(Batch { records, memory });
        Ok(())
    }

    fn on_stored(&mut self) {
        let batches = self.buffer.drain(..self.appending.take().unwrap_or(0));
        let count: u64 = batches.map(|batch| batch.records.len() as u64).sum();
        self.stored += count;
        self.buffered.fetch_sub(count, Relaxed);
        self.failure = None;
    }

    /// Later events must not overtake the refused ones, so the session accepts no more.
    fn on_refused(&mut self, error: Error) {
        self.buffer.clear();
        self.buffered.store(0, Relaxed);
        self.appending = None;
        self.reply(Err(error.clone()));
        self.failure = Some(error);
    }

    /// Does what the last message has made possible.
    fn advance(&mut self, ctx: &mut Context<Self>) {
        if self.call.as_ref().is_some_and(|(until, _)| *until <= self.stored) {
            self.reply(Ok(()));
        }
        if self.buffer.is_empty() {
            self.shutdown = None;
            if self.is_disposed {
                ctx.exit(Exit::Normal);
            }
        } else if self.appending.is_none() {
            self.append(ctx);
        }
    }

    /// Sends the oldest batches as one.
    fn append(&mut self, ctx: &mut Context<Self>) {
        let (mut records, mut bytes, mut batches) = (Vec::new(), 0, 0);
        for batch in &self.buffer {
            bytes += batch.memory.num_permits();
            if (bytes > MAX_APPEND_BYTES || !self.merges) && batches > 0 {
                break;
            }
            records.extend(batch.records.iter().cloned());
            batches += 1;
        }
        self.appending = Some(batches);
        let (log, partition) = (self.shared.log.clone(), self.session.partition.clone());
        ctx.pipe(async move { log.append(&partition, records).await }, Message::Appended);
    }

    fn reply(&mut self, result: Result<(), Error>) {
        if let Some((_, reply)) = self.call.take() {
            reply.send(result);
        }
    }
}
