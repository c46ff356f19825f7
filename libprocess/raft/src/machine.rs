//! The application's state machine, and its adapter for openraft.

use std::{
    any::Any,
    io, mem,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{Stream, TryStreamExt};
use libprocess::{Wire, WireType, codec, time::millis};
use openraft::{
    RaftSnapshotBuilder, Snapshot,
    storage::{EntryResponder, RaftStateMachine},
    type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf},
};
use parking_lot::{Mutex, RwLock};
use tokio::sync::oneshot;

use crate::{
    protocol::Digest,
    storage::{Base, Header, Image, Store, StoredTypes, TableFile},
    table::{Buffer, Table},
    types::{Command, Entry, Output, Payload, Types},
};

/// While it applies a backlog, a replica leaves its thread to heartbeats and sockets at this interval.
const APPLY_SLICE: Duration = millis(20);

/// Behind a long read, a replica alternates between blocking and sleeping for this time.
const READER_WAIT: Duration = millis(10);

/// State that every member builds by applying the same commands in the same order.
pub trait StateMachine: Default + Send + Sync + 'static {
    /// A change to the state. Data of another `NAME` or a newer `VERSION` is refused. So is an older command whose
    /// layout differs, unless [`Wire::conversions`] converts it.
    type Command: Wire;
    /// What the proposer of a command gets back. It is never serialised.
    type Output: Send + 'static;

    /// Applies a committed command. Must be deterministic: no clock, random numbers or I/O.
    fn apply(&mut self, command: Self::Command) -> Self::Output;

    /// Encodes the whole state. Runs off the actor threads; reads continue meanwhile, and commands wait.
    fn snapshot(&self) -> Result<Vec<u8>, String>;

    /// Decodes a snapshot of this or an earlier release.
    fn restore(bytes: &[u8]) -> Result<Self, String>;

    /// If a snapshot is the [`codec`] encoding of a [`Wire`] type `T`, return `Some(WireType::of::<T>())`. An old snapshot
    /// is then converted before [`restore`](Self::restore) gets it, or refused. The type must have the command's `VERSION`.
    fn snapshot_type() -> Option<&'static WireType> {
        None
    }

    /// The rows that may move to disk. From then on, [`snapshot`](Self::snapshot) encodes only the summary.
    #[doc(hidden)]
    fn table(&mut self) -> Option<&mut Table> {
        None
    }

    /// Like [`restore`](Self::restore), for a summary. The caller fills the table.
    #[doc(hidden)]
    fn restore_summary(bytes: &[u8]) -> Result<Self, String> {
        Self::restore(bytes)
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SnapshotError {
    /// The text of a [`StateMachine`].
    #[error("{0}")]
    Application(String),
    #[error(transparent)]
    Conversion(#[from] codec::CodecError),
}

/// Puts a decoded state in place, and returns the old one.
type Swap = Box<dyn FnOnce() -> Box<dyn Send> + Send>;

/// A [`StateMachine`] without its types, so that openraft is compiled only once.
pub(crate) trait Machine: Send + Sync {
    fn types(&self) -> StoredTypes;
    /// Waits briefly for readers to finish. False if one is still reading.
    fn await_readers(&self) -> bool;
    fn apply(&self, command: &Command) -> Result<Box<dyn Any + Send>, codec::CodecError>;
    /// Fails for a proposed command that [`apply`](Self::apply) could not decode, which would stop every replica for good.
    fn check(&self, command: &Command) -> Result<(), libprocess::RoundTripError>;
    fn snapshot(&self) -> Result<Vec<u8>, String>;
    fn decode(self: Arc<Self>, snapshot: &[u8]) -> Result<Swap, SnapshotError>;
    fn decode_summary(self: Arc<Self>, summary: &[u8]) -> Result<Swap, SnapshotError>;
    /// Does nothing if the state has no table.
    fn with_table(&self, access: &mut dyn FnMut(&mut Table));
}

fn swap_in<S: StateMachine>(slot: Arc<RwLock<S>>, state: S) -> Swap {
    Box::new(move || Box::new(mem::replace(&mut *slot.write(), state)))
}

impl<S: StateMachine> Machine for RwLock<S> {
    fn types(&self) -> StoredTypes {
        StoredTypes { command: WireType::of::<S::Command>(), snapshot: S::snapshot_type() }
    }

    fn await_readers(&self) -> bool {
        self.try_write_for(READER_WAIT).is_some()
    }

    fn apply(&self, command: &Command) -> Result<Box<dyn Any + Send>, codec::CodecError> {
        let command = libprocess::wire::WireType::decode(command.version, &command.bytes)?;
        Ok(Box::new(self.write().apply(command)))
    }

    fn check(&self, command: &Command) -> Result<(), libprocess::RoundTripError> {
        libprocess::check_round_trip::<S::Command>(&command.bytes)
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        self.read().snapshot()
    }

    fn decode(self: Arc<Self>, snapshot: &[u8]) -> Result<Swap, SnapshotError> {
        Ok(swap_in(self, S::restore(snapshot).map_err(SnapshotError::Application)?))
    }

    fn decode_summary(self: Arc<Self>, summary: &[u8]) -> Result<Swap, SnapshotError> {
        Ok(swap_in(self, S::restore_summary(summary).map_err(SnapshotError::Application)?))
    }

    fn with_table(&self, access: &mut dyn FnMut(&mut Table)) {
        if let Some(table) = self.write().table() {
            access(table);
        }
    }
}

pub(crate) enum SnapshotData {
    /// The current snapshot of a store. It is not loaded for sending, because followers download it in chunks.
    Stored(Arc<Store>),
    /// With the file of its table, if it has one.
    Downloaded(Image, Option<Arc<TableFile>>),
}

/// How much was applied since the last snapshot.
#[derive(Default)]
pub(crate) struct Growth {
    entries: AtomicU64,
    bytes: AtomicU64,
    /// A command has moved the table to disk, and its file does not exist yet.
    awaits_table: AtomicBool,
}

impl Growth {
    /// A large state waits for a log of a quarter of its size, which bounds write amplification.
    pub(crate) fn needs_snapshot(&self, every: u64, store: &Store) -> bool {
        let (entries, bytes) = (self.entries.load(Relaxed), self.bytes.load(Relaxed));
        if let Some(table) = store.table_on_disk() {
            return entries >= every || bytes >= table.config.budget.flush_bytes();
        }
        let is_long = entries >= every || bytes >= 64 << 20;
        self.awaits_table.load(Relaxed) || (is_long && bytes >= store.snapshot_extent().1.saturating_sub(4 << 20) / 4)
    }

    fn reset(&self) {
        self.awaits_table.store(false, Relaxed);
        self.entries.store(0, Relaxed);
        self.bytes.store(0, Relaxed);
    }
}

/// Gets the digest of the snapshot at the next membership entry, and the rows that the snapshot lacks.
pub(crate) type DigestRequest = Arc<Mutex<Option<oneshot::Sender<(Digest, Table)>>>>;

pub(crate) struct Applier {
    machine: Arc<dyn Machine>,
    store: Arc<Store>,
    /// The header that a snapshot of the current state would have.
    pub(crate) applied: Header,
    pub(crate) growth: Arc<Growth>,
    pub(crate) digest_request: DigestRequest,
}

impl Applier {
    pub(crate) fn new(machine: Arc<dyn Machine>, store: Arc<Store>) -> Self {
        Applier { machine, store, applied: Header::default(), growth: Arc::default(), digest_request: Arc::default() }
    }

    /// Replaces the state with the stored snapshot.
    pub(crate) async fn restore(&mut self, image: Image, base: Option<Base>) -> io::Result<()> {
        let swap = self.decode(image.clone()).await?.map_err(|cause| {
            let path = self.store.snapshot_path();
            io::Error::other(format!(
                "cannot load {}: {cause}; run the release that wrote it, or restore a backup",
                path.display()
            ))
        })?;
        self.replace(image, base, swap);
        Ok(())
    }

    /// Stores a new snapshot and replaces the state with it. One that does not decode is not stored.
    pub(crate) async fn install(&mut self, image: Image, table: Option<Arc<TableFile>>) -> io::Result<()> {
        let swap = self.decode(image.clone()).await?;
        let swap = swap.map_err(|cause| io::Error::other(format!("cannot load the group's snapshot: {cause}")))?;
        let base = match table {
            Some(file) => {
                let pause = self.store.pause_snapshots().await;
                let previous = self.store.current_table();
                let base = self.store.adopt_table(file, &image, &pause).await?;
                if let Some(previous) = previous {
                    self.store.discard_table(previous).await?;
                }
                Some(base)
            }
            None => self.store.save_snapshot(&image).await.map(|()| None)?,
        };
        self.replace(image, base, swap);
        Ok(())
    }

    pub(crate) async fn apply_entry(&mut self, entry: Entry) -> io::Result<Output> {
        self.growth.entries.fetch_add(1, Relaxed);
        self.growth.bytes.fetch_add(entry.size() as u64, Relaxed);
        let mut output = Output::default();
        match entry.payload {
            Payload::Blank => {}
            Payload::Membership(membership) => {
                self.applied.set_membership(entry.id, membership);
                self.send_digest(entry.id.index).await;
            }
            Payload::Command(command) => {
                // Blocking on a long read would stop the heartbeats, and the sockets of this thread.
                while !self.machine.await_readers() {
                    self.store.node.sleep(READER_WAIT).await;
                }
                let result = self.machine.apply(&command).map_err(|error| {
                    let index = entry.id.index;
                    io::Error::other(format!("cannot decode log entry {index}: {error}; run the release that wrote it"))
                })?;
                output.value = Some(Mutex::new(result));
                if self.store.table_on_disk().is_none() {
                    self.growth.awaits_table.store(self.is_on_disk(), Relaxed);
                }
            }
        }
        self.applied.last = Some(entry.id);
        Ok(output)
    }

    fn is_on_disk(&self) -> bool {
        let mut is_on_disk = false;
        if self.store.table.is_some() {
            self.machine.with_table(&mut |table| is_on_disk = table.is_on_disk());
        }
        is_on_disk
    }

    async fn send_digest(&self, index: u64) {
        let Some(reply) = self.digest_request.lock().take() else { return };
        let machine = self.machine.clone();
        let checksum = self.store.node.offload_for_store(move || machine.snapshot().map(|bytes| crc32fast::hash(&bytes)));
        if let Ok(Ok(checksum)) = checksum.await {
            let version = format!("{} {}", env!("CARGO_PKG_VERSION"), self.store.schema.version);
            let mut rows = Table::default();
            if self.is_on_disk() {
                self.machine.with_table(&mut |table| rows = table.view());
            }
            let _ = reply.send((Digest { version, index, checksum }, rows));
        }
    }

    async fn decode(&self, image: Image) -> io::Result<Result<Swap, SnapshotError>> {
        let machine = self.machine.clone();
        let is_table = self.store.is_table(&image.header);
        let decode = move || match machine.types().snapshot {
            _ if is_table => machine.decode_summary(image.state()),
            Some(wire) => {
                let state = wire.transcode(image.header.schema.version, image.state())?;
                machine.decode(&state)
            }
            None => machine.decode(image.state()),
        };
        self.store.node.offload_for_store(decode).await
    }

    fn replace(&mut self, image: Image, base: Option<Base>, swap: Swap) {
        self.applied = image.header.clone();
        self.growth.reset();
        let old = swap();
        if let Some(base) = base {
            self.machine.with_table(&mut |table| table.attach(base.clone(), image.clone()));
        }
        drop(self.store.node.offload_for_store(move || drop((old, image))));
    }
}

impl RaftStateMachine<Types> for Applier {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotWriter;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        self.applied.to_openraft().map(|meta| (meta.last_log_id, meta.last_membership))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let clock = self.store.node.clock();
        let mut pause_at = clock.now() + APPLY_SLICE;
        while let Some((entry, responder)) = entries.try_next().await? {
            if clock.now() >= pause_at {
                self.store.node.sleep(millis(1)).await;
                pause_at = clock.now() + APPLY_SLICE;
            }
            let output = self.apply_entry(Entry::from(entry)).await?;
            if let Some(responder) = responder {
                responder.send(output);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotWriter> {
        let writer = self.get_snapshot_builder().await;
        if !force && let Err(cause) = &writer.image {
            tracing::error!("cannot take a snapshot, so the Raft log keeps growing: {cause}");
            return None;
        }
        Some(writer)
    }

    /// Encodes the state now, while openraft holds back further commands.
    async fn get_snapshot_builder(&mut self) -> SnapshotWriter {
        self.growth.reset();
        self.store.record_snapshot_layout();
        let is_on_disk = self.is_on_disk();
        let schema = if is_on_disk { self.store.schema.clone() } else { self.store.schema_in_memory() };
        let (machine, header) = (self.machine.clone(), Header { schema, ..self.applied.clone() });
        let encode = move || Image::encode(header, &machine.snapshot().map_err(io::Error::other)?);
        let mut changes = None;
        let image = if is_on_disk {
            self.machine.with_table(&mut |table| changes = Some(table.freeze()));
            encode()
        } else {
            self.store.node.offload_for_store(encode).await.flatten()
        };
        let image = image.map_err(|error| error.to_string());
        SnapshotWriter { store: self.store.clone(), machine: self.machine.clone(), image, changes }
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, snapshot: SnapshotData) -> io::Result<()> {
        match snapshot {
            SnapshotData::Downloaded(image, table) => self.install(image, table).await,
            SnapshotData::Stored(store) => {
                self.install(store.load_snapshot().await?.ok_or(io::ErrorKind::NotFound)?, None).await
            }
        }
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, SnapshotData>>> {
        let meta = self.store.contents.lock().snapshot.as_ref().map(Header::to_openraft).transpose()?;
        Ok(meta.map(|meta| Snapshot { meta, snapshot: SnapshotData::Stored(self.store.clone()) }))
    }
}

pub(crate) struct SnapshotWriter {
    store: Arc<Store>,
    machine: Arc<dyn Machine>,
    image: Result<Image, String>,
    /// For a table on disk.
    changes: Option<Arc<Buffer>>,
}

impl SnapshotWriter {
    async fn flush_table(&self, changes: Arc<Buffer>, image: &Image) -> io::Result<()> {
        match self.store.flush_table(changes.clone(), image).await {
            Ok(Some(base)) => self.machine.with_table(&mut |table| table.on_written(&changes, base.clone(), image.clone())),
            Ok(None) => {}
            // The application has learnt of the damage, and replaces the replica. The log keeps the changes until then.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::error!("{error}");
                std::future::pending().await
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl RaftSnapshotBuilder<Types> for SnapshotWriter {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, SnapshotData>> {
        let image = self.image.clone().map_err(io::Error::other)?;
        // Entries can be applied before they are on this node's disk. The snapshot must not overtake them or their vote.
        self.store.flush().await?;
        match self.changes.take() {
            Some(changes) => self.flush_table(changes, &image).await?,
            None => self.store.save_snapshot(&image).await?,
        }
        Ok(Snapshot { meta: image.header.to_openraft()?, snapshot: SnapshotData::Stored(self.store.clone()) })
    }
}
