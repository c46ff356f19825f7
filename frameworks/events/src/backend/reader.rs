//! A session that reads: it keeps the records that its client is working on, and fetches the next ones meanwhile.

use std::{
    collections::VecDeque,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use libprocess::prelude::*;
use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;

use super::{Progress, Shared, watcher::ToWatcher};
use crate::{
    Error,
    log::{FETCH_BYTES, Fetched},
    membership,
    messages::{Outcome, REPLY_TIME, Record, Session, ToReader},
};

/// The chunk that the client reads, and one ahead.
const MAX_CHUNKS: usize = 2;
/// A session without a call for this long gives its buffer's memory back.
const RELEASE_AFTER: Duration = secs(5);

const DEADLINE: &str = "deadline";

pub(super) struct Reader {
    shared: Arc<Shared>,
    session: Session,
    watcher: Pid<ToWatcher>,
    /// The client has handled the records before this offset.
    position: Progress,
    chunks: VecDeque<Chunk>,
    /// The memory for the fetch in progress.
    fetching: Option<OwnedSemaphorePermit>,
    call: Option<Call>,
}

/// The result of one fetch: all records in `from..until`.
struct Chunk {
    from: u64,
    until: u64,
    records: Vec<Record>,
    _memory: OwnedSemaphorePermit,
}

/// A read that has no reply yet.
struct Call {
    max: usize,
    reply: Outcome<Vec<Record>>,
    /// Its wait is over, and only the fetch in progress holds it up.
    is_due: bool,
}

#[derive(Debug)]
pub(super) enum Message {
    Api(Sender, ToReader),
    Fetched(u64, Result<Fetched, Error>),
    /// The partition has new records.
    Grown,
    Deadline,
    Release,
    Expire,
}

impl Actor for Reader {
    type Args = (Arc<Shared>, Session, Progress, Pid<ToWatcher>);
    type Message = Message;

    async fn start((shared, session, position, watcher): Self::Args, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.port(Message::Api);
        ctx.after(shared.session_timeout(), "expire", Message::Expire);
        position.store(session.first, Relaxed);
        Ok(Reader { shared, session, watcher, position, chunks: VecDeque::new(), fetching: None, call: None })
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Api(sender, request) if membership::is_trusted(&ctx.node(), &sender) => self.serve(request, ctx),
            Message::Api(..) => {}
            Message::Fetched(from, result) => self.on_fetched(from, result, ctx),
            Message::Grown => self.advance(ctx),
            Message::Deadline => self.on_deadline(ctx),
            Message::Release => self.chunks = VecDeque::new(),
            Message::Expire => ctx.exit(Exit::Normal),
        }
        Ok(())
    }

    async fn stop(&mut self, _why: &Exit, _ctx: &mut Context<Self>) {
        self.reply(Err(Error::stopping()));
        let _ = self.watcher.tell(ToWatcher::Forget { session: self.session.id });
    }

    fn inspect(&self) -> Inspection {
        let buffered: usize = self.chunks.iter().map(|chunk| chunk.records.len()).sum();
        let position = self.position.load(Relaxed);
        Inspection(json!({ "partition": self.session.partition.to_string(), "position": position, "buffered": buffered }))
    }
}

impl Reader {
    fn serve(&mut self, request: ToReader, ctx: &mut Context<Self>) {
        ctx.after(self.shared.session_timeout(), "expire", Message::Expire);
        // An earlier read has been given up.
        self.reply(Ok(Vec::new()));
        match request {
            ToReader::Read { reply, .. } if self.shared.is_stopping.load(Relaxed) => reply.send(Err(Error::stopping())),
            ToReader::Read { offset, max, wait, reply } => {
                self.move_to(offset);
                self.call = Some(Call { max, reply, is_due: false });
                ctx.after(wait, DEADLINE, Message::Deadline);
                ctx.after(wait + RELEASE_AFTER, "release", Message::Release);
                self.advance(ctx);
            }
            ToReader::Acknowledge { offset, reply } => {
                self.move_to(offset);
                reply.send(Ok(()));
            }
            ToReader::Dispose => ctx.exit(Exit::Normal),
        }
    }

    fn move_to(&mut self, offset: u64) {
        self.position.store(offset, Relaxed);
        self.chunks.retain(|chunk| chunk.until > offset);
        if self.chunks.front().is_some_and(|chunk| chunk.from > offset) {
            self.chunks.clear();
        }
    }

    /// The offset after the buffered records.
    fn next_offset(&self) -> u64 {
        self.chunks.back().map_or(self.position.load(Relaxed), |chunk| chunk.until)
    }

    /// Replies from the buffer, and refills it.
    fn advance(&mut self, ctx: &mut Context<Self>) {
        if let (Some(chunk), Some(call)) = (self.chunks.front(), &self.call) {
            let position = self.position.load(Relaxed);
            let unread = chunk.records.iter().skip_while(|record| record.offset < position);
            self.reply(Ok(unread.take(call.max).cloned().collect()));
        }
        let is_in_use = self.call.is_some() || !self.chunks.is_empty();
        if !is_in_use || self.fetching.is_some() || self.chunks.len() == MAX_CHUNKS {
            return;
        }
        self.fetching = self.shared.read_memory.clone().try_acquire_many_owned(FETCH_BYTES as u32).ok();
        if self.fetching.is_none() {
            return self.reply(Err(Error::busy("the back end's read buffers are full")));
        }
        let (log, partition, from) = (self.shared.log.clone(), self.session.partition.clone(), self.next_offset());
        ctx.pipe(async move { log.fetch(&partition, from).await }, move |result| Message::Fetched(from, result));
    }

    fn on_fetched(&mut self, from: u64, result: Result<Fetched, Error>, ctx: &mut Context<Self>) {
        let Some(mut memory) = self.fetching.take() else { return };
        // The client has moved elsewhere meanwhile.
        if from != self.next_offset() {
            drop(memory);
            return self.advance(ctx);
        }
        let Fetched { records, end } = match result {
            Ok(fetched) => fetched,
            Err(error) => return self.reply(Err(error)),
        };
        let Some(last) = records.last() else { return self.wait(from.max(end), ctx) };
        let bytes: usize = records.iter().map(|record| record.value.len() + size_of::<Record>()).sum();
        drop(memory.split(FETCH_BYTES.saturating_sub(bytes)));
        self.chunks.push_back(Chunk { from, until: last.offset + 1, records, _memory: memory });
        // Kafka may have been slow, and the timer of the call may have fired already.
        ctx.after(RELEASE_AFTER, "release", Message::Release);
        self.advance(ctx);
    }

    /// The session has reached the partition's end.
    fn wait(&mut self, end: u64, ctx: &mut Context<Self>) {
        match &self.call {
            Some(Call { is_due: true, .. }) => self.reply(Ok(Vec::new())),
            Some(_) => drop(self.watcher.tell(ToWatcher::Wait { session: self.session.id, end, reader: ctx.me() })),
            None => {}
        }
    }

    fn on_deadline(&mut self, ctx: &mut Context<Self>) {
        match &mut self.call {
            Some(Call { is_due: true, .. }) => self.reply(Err(Error::unavailable("Kafka has not responded yet"))),
            Some(call) if self.fetching.is_some() => {
                call.is_due = true;
                ctx.after(REPLY_TIME, DEADLINE, Message::Deadline);
            }
            _ => self.reply(Ok(Vec::new())),
        }
    }

    fn reply(&mut self, result: Result<Vec<Record>, Error>) {
        if let Some(call) = self.call.take() {
            call.reply.send(result);
        }
    }
}
