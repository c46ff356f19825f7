//! A node's journal: an append-only log shared by its durable actors and written by one actor.
//!
//! ```text
//!   durable actors ── Append ──▶ queue ── one batch at a time: write, sync ──▶ journal-….log
//!                  ◀─ reply ────────────── when the batch is on the disk ────┘
//! ```
//!
//! Writes that arrive during a sync form the next batch (group commit). Old segments are deleted once their events have
//! been compacted ([`Durable::compact`](crate::Durable::compact)) or moved to the newest segment.
//!
//! Invariants: acknowledged events are on disk, batches are atomic, and a stream's events are numbered consecutively. A
//! failed write or sync stops the node, because the state of the disk is then unknown.

use std::{
    any::TypeId,
    collections::{BTreeMap, VecDeque},
    fmt, io,
    path::PathBuf,
    sync::Arc,
};

use futures_util::future::BoxFuture;
use libprocess_wire::{Name, Pid, Reply, WireType, layout::Layouts};

#[doc(hidden)]
pub mod batches;
pub mod contents;
mod folder;
mod format;
#[doc(hidden)]
pub mod layouts;
mod recall;
mod retry;
#[allow(missing_docs, reason = "only this workspace uses it")]
#[doc(hidden)]
pub mod watermark;

pub use folder::JournalError;
pub(crate) use folder::Stored;
use folder::{Found, Stream};
use format::{Kind, Record};
use layouts::{EventLayouts, NewLayouts};
use recall::Recall;
use watermark::Watermark;

use crate::{
    Actor, Context, Exit, Inspection, Node,
    runtime::{
        collections::Collect,
        mailbox::AnySlot,
        os::files::{Appender, Disk},
    },
};

/// The actor's name.
const NAME: &str = "journal";

/// The directory's lock file.
const LOCK: &str = "lock";

/// The size at which the journal moves on to a new segment.
const SEGMENT_MAX: u64 = 8 << 20;

/// Compaction is requested only after a history has grown by the segment size divided by this. See [`Stream::is_long`].
const GROWN_PART: u64 = 128;

pub(crate) enum Message {
    /// Gives an actor its history.
    Open { name: Name, events: &'static WireType, reply: Reply<Result<Opened, JournalError>> },
    /// Adds events to a stream, or replaces its history by them.
    Append(Append),
    /// The result of writing the current batch.
    Written(Result<Arc<dyn Appender>, JournalError>),
    /// An old segment was read, so that its live events can be moved.
    Old(u64, Result<Vec<u8>, JournalError>),
    /// A segment was deleted.
    Deleted(u64, Result<(), JournalError>),
    /// Uncached histories were reread.
    Recalled,
}

impl fmt::Debug for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Message::Open { name, .. } => write!(f, "Open({name})"),
            Message::Append(append) => write!(f, "Append({}, {} events)", append.stream, append.events.len()),
            Message::Written(result) => write!(f, "Written({})", result.is_ok()),
            Message::Old(segment, _) => write!(f, "Old({segment})"),
            Message::Deleted(segment, _) => write!(f, "Deleted({segment})"),
            Message::Recalled => f.write_str("Recalled"),
        }
    }
}

/// An actor's history and stream id.
pub(crate) struct Opened {
    pub(crate) stream: u32,
    pub(crate) history: Vec<Stored>,
    pub(crate) layouts: Arc<Layouts>,
}

/// One actor's events, to be written atomically.
pub(crate) struct Append {
    pub(crate) stream: u32,
    pub(crate) version: u16,
    pub(crate) events: Vec<Vec<u8>>,
    /// The events replace the earlier history.
    pub(crate) base: bool,
    /// The actor's history is being deleted.
    pub(crate) forget: bool,
    /// Receives true if the actor should compact its history.
    pub(crate) reply: Reply<Result<bool, JournalError>>,
}

impl Append {
    fn size(&self) -> usize {
        self.events.iter().map(|event| event.len() + 64).sum()
    }
}

enum Work {
    Append(Append),
    /// An old segment whose live events must be moved.
    Move(u64, Vec<u8>),
}

impl Work {
    fn size(&self) -> usize {
        match self {
            Work::Append(append) => append.size(),
            Work::Move(_, bytes) => bytes.len(),
        }
    }

    fn is_of(&self, id: u32) -> bool {
        matches!(self, Work::Append(append) if append.stream == id)
    }
}

/// Where the next batch goes.
struct Head {
    segment: u64,
    offset: u64,
    /// `None` until the segment is created.
    file: Option<Arc<dyn Appender>>,
}

/// The journal's directory, and its segment and batch sizes.
#[derive(Clone)]
pub(crate) struct Place {
    pub(crate) folder: PathBuf,
    pub(crate) segment_max: u64,
    pub(crate) batch_max: usize,
    /// If set, writes wait for exhausted resources instead of failing.
    on_stall: Option<retry::OnStall>,
}

/// A pending open: the actor's name, its event type and the reply.
type Opening = (Name, &'static WireType, Reply<Result<Opened, JournalError>>);

/// An append that waits for its batch: the stream id, whether the history is being deleted, and the reply.
type Waiting = (u32, bool, Reply<Result<bool, JournalError>>);

/// The journal actor.
pub(crate) struct Journal {
    place: Place,
    /// Holds the directory lock until the last disk call has returned.
    disk: Arc<dyn Disk>,
    head: Head,
    watermark: Arc<Watermark>,
    streams: BTreeMap<u32, Stream>,
    by_name: BTreeMap<Name, u32>,
    next_stream: u32,
    layouts: EventLayouts,
    /// Length of each segment.
    segments: BTreeMap<u64, u64>,
    /// Live bytes by segment.
    live: BTreeMap<u64, u64>,
    queue: VecDeque<Work>,
    opening: Vec<Opening>,
    /// Replies that wait for a history to be reread, by stream id. A name has one holder, so a replaced waiter has already
    /// exited.
    cold: BTreeMap<u32, Reply<Result<Opened, JournalError>>>,
    /// The appends in the batch being written, if any.
    writing: Option<Vec<Waiting>>,
    /// Histories are being reread, so no segment may be deleted.
    recalling: bool,
    /// An old segment is being read, moved or deleted.
    cleaning: bool,
    /// The head segment at the last cleaning failure. Cleaning is retried with the next segment: not sooner, since the disk
    /// may keep failing, and not later, since the directory would grow.
    failed_at: Option<u64>,
    /// Bytes of new data to write before another segment is moved.
    owed: u64,
    batches: u64,
    events: u64,
}

impl Journal {
    fn new(place: Place, disk: Arc<dyn Disk>, mut found: Found, layouts: Layouts, watermark: Arc<Watermark>) -> Journal {
        let segment = found.segments.keys().next_back().copied().unwrap_or(1);
        let offset = found.segments.get(&segment).copied().unwrap_or(0);
        let next_stream = found.streams.keys().next_back().map_or(1, |last| last + 1);
        found.streams.retain(|_, stream| !stream.live.is_empty());
        let mut live = BTreeMap::new();
        for (segment, bytes) in found.streams.values().flat_map(|stream| &stream.live) {
            *live.entry(*segment).or_default() += bytes;
        }
        Journal {
            place,
            disk,
            head: Head { segment, offset, file: None },
            watermark,
            by_name: found.streams.iter().map(|(id, stream)| (stream.name.clone(), *id)).collect_map(),
            streams: found.streams,
            next_stream,
            layouts: EventLayouts::new(layouts),
            segments: found.segments,
            live,
            queue: VecDeque::new(),
            opening: Vec::new(),
            cold: BTreeMap::new(),
            writing: None,
            recalling: false,
            cleaning: false,
            failed_at: None,
            owed: 0,
            batches: 0,
            events: 0,
        }
    }

    /// Starts pending work, unless a batch is being written.
    fn go_on(&mut self, ctx: &mut Context<Self>) {
        if self.writing.is_some() {
            return;
        }
        self.open_waiting();
        self.clean(ctx);
        self.recall(ctx);
        if !self.queue.is_empty() {
            self.write(ctx);
        }
    }

    // --- writing ----------------------------------------------------------------------------------------------------

    fn accept(&mut self, append: Append) {
        let most = if append.base { format::BASE_MAX } else { self.place.batch_max };
        if append.size() <= most {
            return self.queue.push_back(Work::Append(append));
        }
        let name = self.streams.get(&append.stream).map_or_else(|| "stream".into(), |stream| stream.name.clone());
        let why = format!("it exceeds the batch limit of {most} bytes");
        append.reply.send(Err(JournalError::Event(name, why)));
    }

    fn write(&mut self, ctx: &mut Context<Self>) {
        if self.head.offset >= self.place.segment_max {
            self.head = Head { segment: self.head.segment + 1, offset: 0, file: None };
        }
        let mut bytes = Vec::new();
        if self.head.offset == 0 {
            bytes.extend_from_slice(&format::segment_header(self.head.segment));
        }
        let offset = self.head.offset + bytes.len() as u64;
        let mut records = Vec::new();
        let mut waiting = Vec::new();
        while let Some(work) = self.queue.pop_front() {
            if !records.is_empty() && records.len() + work.size() > self.place.batch_max {
                self.queue.push_front(work);
                break;
            }
            match work {
                Work::Append(append) => self.encode(append, &mut records, &mut waiting),
                Work::Move(segment, bytes) => self.encode_moved(segment, &bytes, &mut records),
            }
        }
        // All earlier data is synced, because only one batch is written at a time.
        format::batch(self.head.segment, offset, offset, &records, &mut bytes);
        self.head.offset += bytes.len() as u64;
        self.segments.insert(self.head.segment, self.head.offset);
        self.writing = Some(waiting);
        self.batches += 1;
        let (disk, file, end) = (self.disk.clone(), self.head.file.clone(), self.head.offset);
        let (path, preallocate_to) = (folder::path(&self.place.folder, self.head.segment), self.place.segment_max);
        let layouts = self.layouts.take_unsaved(&self.place.folder);
        if let Some(on_stall) = self.place.on_stall.clone() {
            let write = retry::Write { disk, path, preallocate: preallocate_to, bytes, end, layouts };
            return ctx.pipe(write.run(file, ctx.node(), on_stall), Message::Written);
        }
        let written = async move {
            if let Some(layouts) = layouts {
                layouts.save(&*disk).await?;
            }
            let file = match file {
                Some(file) => file,
                None => disk.open_append(&path, preallocate_to).await?,
            };
            #[cfg(test)]
            if planted::CONFIRMS_UNSYNCED.get() {
                file.append(bytes).await?;
                // The sync runs, but is not awaited.
                drop(file.sync());
                return Ok(file);
            }
            check_end(&path, file.commit(bytes).await?, end)?;
            Ok(file)
        };
        ctx.pipe(written, Message::Written);
    }

    fn encode(&mut self, append: Append, out: &mut Vec<u8>, waiting: &mut Vec<Waiting>) {
        let Append { stream: id, version, events, base, forget, reply } = append;
        let Some(stream) = self.streams.get_mut(&id) else {
            return reply.send(Err(JournalError::NotRecovered(format!("stream {id}").into())));
        };
        if !events.is_empty()
            && let Some(wire) = stream.unrecorded
        {
            if let Err(why) = self.layouts.record(wire) {
                return reply.send(Err(JournalError::Event(stream.name.clone(), why.to_string())));
            }
            stream.unrecorded = None;
        }
        let begun = out.len();
        name(id, stream, self.head.segment, out);
        let (live, segment, first) = (&mut self.live, self.head.segment, stream.next);
        let mut put = |kind, seq, bytes: &[u8]| {
            let record = Record { kind, stream: id, seq, version, bytes };
            record.write(out);
            note(live, stream, kind, seq, record.size(), segment);
        };
        if base {
            put(Kind::Base, first, &[]);
        }
        for (seq, event) in (first..).zip(&events) {
            put(Kind::Event, seq, event);
        }
        if base {
            stream.base_size = std::mem::take(&mut stream.grown);
        }
        self.owed = self.owed.saturating_sub((out.len() - begun) as u64);
        self.events += events.len() as u64;
        waiting.push((id, forget, reply));
    }

    /// Moves an old segment's live events to the newest segment.
    fn encode_moved(&mut self, old: u64, bytes: &[u8], out: &mut Vec<u8>) {
        let (path, written) = (folder::path(&self.place.folder, old), self.segments.get(&old).copied().unwrap_or(0));
        let needed = folder::events(old, bytes, written, &path, |event| {
            self.streams.get(&event.stream).is_some_and(|stream| event.seq >= stream.base)
        });
        let needed = match needed {
            Ok(needed) => needed,
            // Move nothing from an unreadable segment, or each retry would duplicate the readable part.
            Err(error) => return self.on_stays(&error),
        };
        let (head, begun) = (self.head.segment, out.len());
        for event in needed {
            let Some(stream) = self.streams.get_mut(&event.stream) else { continue };
            name(event.stream, stream, head, out);
            let record = Record { kind: Kind::Moved, ..event };
            record.write(out);
            note(&mut self.live, stream, Kind::Moved, record.seq, record.size(), head);
        }
        for stream in self.streams.values_mut() {
            stream.live.remove(&old);
        }
        self.live.remove(&old);
        self.cleaning = false;
        // Throttle moves that save little space. Name records count too, so many tiny histories could otherwise be moved
        // forever.
        let moved = (out.len() - begun) as u64;
        self.owed = if 2 * moved > written { moved } else { 0 };
    }

    fn on_written(&mut self, result: Result<Arc<dyn Appender>, JournalError>) -> Result<(), Exit> {
        let waiting = self.writing.take().unwrap_or_default();
        match result {
            Ok(file) => {
                self.head.file = Some(file);
                self.watermark.advance((self.head.segment, self.head.offset));
                let least = self.place.segment_max / GROWN_PART;
                for (id, forget, reply) in waiting {
                    let wanted = self.streams.get_mut(&id).is_some_and(|stream| stream.is_long(least));
                    if forget && let Some(stream) = self.streams.remove(&id) {
                        self.by_name.remove(&stream.name);
                    }
                    reply.send(Ok(wanted));
                }
                Ok(())
            }
            Err(error) => {
                for (.., reply) in waiting {
                    reply.send(Err(error.clone()));
                }
                Err(Exit::failed(error))
            }
        }
    }

    // --- opening ----------------------------------------------------------------------------------------------------

    fn open_waiting(&mut self) {
        for (name, events, reply) in std::mem::take(&mut self.opening) {
            let known = self.by_name.get(&name);
            if known.is_some_and(|id| self.queue.iter().any(|work| work.is_of(*id))) {
                // The previous incarnation's writes are not on disk yet.
                self.opening.push((name, events, reply));
                continue;
            }
            let id = *self.by_name.entry(name.clone()).or_insert_with(|| {
                let id = self.next_stream;
                self.next_stream += 1;
                self.streams.insert(id, Stream::new(name.clone(), events.name().to_owned()));
                id
            });
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            if stream.events != events.name() {
                reply.send(Err(JournalError::OtherEvents(name, stream.events.clone(), events.name())));
                continue;
            }
            stream.unrecorded = Some(events);
            match stream.warm.take() {
                Some(history) => reply.send(Ok(Opened { stream: id, history, layouts: self.layouts.all.clone() })),
                None => drop(self.cold.insert(id, reply)),
            }
        }
    }

    /// Starts rereading the awaited histories, up to the memory limit.
    fn recall(&mut self, ctx: &mut Context<Self>) {
        if self.recalling || self.cold.is_empty() {
            return;
        }
        let mut recall = Recall::default();
        while let Some((id, reply)) = self.cold.pop_first() {
            let Some(stream) = self.streams.get(&id) else { continue };
            if !recall.has_capacity(stream) {
                self.cold.insert(id, reply);
                break;
            }
            recall.add(id, stream, &self.segments, reply);
        }
        self.recalling = true;
        ctx.pipe(recall.read(ctx.node(), self.place.folder.clone(), self.layouts.all.clone()), |()| Message::Recalled);
    }

    // --- cleaning ---------------------------------------------------------------------------------------------------

    /// Deletes the oldest segment if it has no live events, or starts moving them.
    fn clean(&mut self, ctx: &mut Context<Self>) {
        let Some((&oldest, _)) = self.segments.first_key_value() else { return };
        let head = self.head.segment;
        if self.cleaning || self.recalling || oldest == head || self.failed_at == Some(head) {
            return;
        }
        let (disk, path) = (self.disk.clone(), folder::path(&self.place.folder, oldest));
        if self.live.get(&oldest).is_none_or(|bytes| *bytes == 0) {
            self.cleaning = true;
            let removed = async move { disk.remove(&path).await.map_err(JournalError::from) };
            ctx.pipe(removed, move |result| Message::Deleted(oldest, result));
            return;
        }
        let (all, needed) = (self.segments.values().sum::<u64>(), self.live.values().sum::<u64>());
        if self.owed == 0 && all > 4 * self.place.segment_max && all > 3 * needed {
            self.cleaning = true;
            let read = async move { disk.read(&path).await.map_err(JournalError::from) };
            ctx.pipe(read, move |result| Message::Old(oldest, result));
        }
    }

    /// Handles a failure to read, move or delete an old segment, which only costs disk space.
    fn on_stays(&mut self, error: &JournalError) {
        tracing::error!(%error, "cannot remove an old journal segment; will retry with the next segment");
        self.cleaning = false;
        self.failed_at = Some(self.head.segment);
    }
}

/// A batch's checksum covers its offset. At another offset, recovery would discard it and all later batches as torn.
fn check_end(path: &std::path::Path, actual: u64, expected: u64) -> io::Result<()> {
    if actual == expected {
        return Ok(());
    }
    Err(io::Error::other(format!("{} was written by somebody else too: give each node its own folder", path.display())))
}

/// Writes a stream's name record, unless this segment already has it.
fn name(id: u32, stream: &mut Stream, segment: u64, out: &mut Vec<u8>) {
    if stream.named_in != segment {
        stream.named_in = segment;
        let text = format!("{}\0{}", stream.name, stream.events);
        Record { kind: Kind::Named, stream: id, seq: 0, version: 0, bytes: text.as_bytes() }.write(out);
    }
}

/// Updates the live byte counts for a new record and the records that it supersedes.
fn note(live: &mut BTreeMap<u64, u64>, stream: &mut Stream, kind: Kind, seq: u64, size: u64, segment: u64) {
    // Any record but a move invalidates the history cached at startup.
    if kind != Kind::Moved {
        stream.warm = None;
    }
    if kind == Kind::Base {
        for (segment, bytes) in &stream.live {
            if let Some(all) = live.get_mut(segment) {
                *all = all.saturating_sub(*bytes);
            }
        }
    }
    if stream.note(kind, seq, size, segment) {
        *live.entry(segment).or_default() += size;
    }
}

impl Actor for Journal {
    type Args = Place;
    type Message = Message;

    async fn start(place: Place, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        let disk = folder::keep_alone(&ctx.node(), &place.folder).await?;
        let watermark = Arc::new(Watermark::open(disk.clone(), &place.folder).await?);
        let found = folder::recover(&*disk, &place, watermark.position()).await?;
        let layouts = layouts::load(&*disk, &place.folder).await?;
        let journal = Journal::new(place, disk, found, layouts, watermark.clone());
        let node = ctx.node();
        ctx.without_deadline(|ctx| ctx.pipe(async move { watermark.run(&node).await }, |never| match never {}));
        Ok(journal)
    }

    async fn stop(&mut self, _: &Exit, _: &mut Context<Self>) {
        self.watermark.save().await;
    }

    async fn handle(&mut self, message: Message, ctx: &mut Context<Self>) -> Result<(), Exit> {
        match message {
            Message::Open { name, events, reply } => self.opening.push((name, events, reply)),
            Message::Append(append) => self.accept(append),
            Message::Written(result) => self.on_written(result)?,
            Message::Old(segment, Ok(bytes)) => self.queue.push_back(Work::Move(segment, bytes)),
            Message::Old(_, Err(error)) | Message::Deleted(_, Err(error)) => self.on_stays(&error),
            Message::Deleted(segment, Ok(())) => {
                self.cleaning = false;
                self.segments.remove(&segment);
                self.live.remove(&segment);
            }
            Message::Recalled => self.recalling = false,
        }
        self.go_on(ctx);
        Ok(())
    }

    fn inspect(&self) -> Inspection {
        Inspection::of(&serde_json::json!({
            "folder": self.place.folder,
            "streams": self.streams.len(),
            "segments": self.segments.len(),
            "bytes": self.segments.values().sum::<u64>(),
            "bytes_needed": self.live.values().sum::<u64>(),
            "batches": self.batches,
            "events": self.events,
            "waiting": self.queue.len(),
        }))
    }
}

/// Whether this is the node's journal actor.
pub(crate) fn is_journal(slot: &dyn AnySlot) -> bool {
    slot.own_route(TypeId::of::<Message>()).is_some()
}

/// # The journal of durable actors
/// ```
/// # use libprocess::prelude::*;
/// # async fn example(node: Node) -> Result<(), Exit> {
/// node.open_journal("/var/lib/shop").await?;
/// # Ok(()) }
/// ```
impl Node {
    /// Opens the journal for this node's [`Durable`](crate::Durable) actors. If the journal fails later, the node shuts
    /// down and [`Node::wait_for_shutdown`] returns the reason.
    ///
    /// # Errors
    /// The directory is inaccessible, or the journal is corrupt or already open.
    pub async fn open_journal(&self, folder: impl Into<PathBuf>) -> Result<(), crate::SpawnError> {
        let place = Place { folder: folder.into(), segment_max: SEGMENT_MAX, batch_max: format::BATCH_MAX, on_stall: None };
        self.open_journal_at(place).await
    }

    /// Like [`Node::open_journal`], but a write that fails on a full or read-only disk, or for lack of descriptors or threads,
    /// is retried until it succeeds. `persist` waits meanwhile, and `on_stall` is called after each failed attempt. Any other
    /// failed write or sync still ends the node.
    ///
    /// # Errors
    /// As for [`Node::open_journal`].
    pub async fn open_journal_retrying(
        &self,
        folder: impl Into<PathBuf>,
        on_stall: impl Fn(&Node, &io::Error) + Send + Sync + 'static,
    ) -> Result<(), crate::SpawnError> {
        let on_stall: Option<retry::OnStall> = Some(Arc::new(on_stall));
        let place = Place { folder: folder.into(), segment_max: SEGMENT_MAX, batch_max: format::BATCH_MAX, on_stall };
        self.open_journal_at(place).await
    }

    /// Whether the node's journal is open and has not failed.
    pub fn has_journal(&self) -> bool {
        self.journal().is_some()
    }

    // Boxed, so that it is compiled once. An `async fn` is compiled in every crate that awaits it.
    fn open_journal_at(&self, place: Place) -> BoxFuture<'_, Result<(), crate::SpawnError>> {
        Box::pin(async move {
            let journal = self.spawn::<Journal>(NAME, place).spread().await?;
            let node = self.clone();
            self.spawn_future(async move {
                let why = node.wait_for_exit(&journal).await;
                if node.core.is_down() {
                    return;
                }
                // A hurried shutdown kills the journal too, which is not a failure.
                if !node.is_ending() || why != Exit::Killed {
                    tracing::error!(%why, "the journal has stopped; shutting down the node");
                    node.core.ending.because(&why);
                }
                node.shut_down(std::time::Duration::ZERO).await;
            });
            Ok(())
        })
    }

    pub(crate) fn journal(&self) -> Option<Pid<Message>> {
        self.find(NAME)
    }
}

/// Injected faults, which verify that the tests detect such bugs.
#[cfg(test)]
mod planted {
    use std::cell::Cell;

    thread_local! {
        /// Acknowledge writes before they are synced.
        pub(crate) static CONFIRMS_UNSYNCED: Cell<bool> = const { Cell::new(false) };
    }
}

#[cfg(test)]
mod tests;
