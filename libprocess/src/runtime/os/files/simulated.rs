//! An in-memory disk whose synced data survives crashes.
//!
//! A crash keeps a random part of the unsynced bytes, and may undo a rename whose directory was not synced. Operations take
//! random virtual time, and each step is a crash point; `write_atomic` has four.
//!
//! Except for `write_atomic`, a started operation continues after its future is dropped or its node stops.

mod random_access;

use std::{
    collections::BTreeMap,
    future::{Future, poll_fn},
    io,
    ops::Range,
    path::{Path, PathBuf},
    pin::pin,
    sync::{Arc, Weak},
    task::Poll,
    time::Duration,
};

use libprocess_wire::Reply;
use parking_lot::Mutex;

use super::{Appender, Disk, Entry, Io, RandomAccess, temporary, told};
use crate::runtime::{
    collections::LookupMap,
    engine::{Rng, faults::Faults, notify::Notify, sim::World},
};

#[derive(Clone, Default)]
struct Stored {
    bytes: Vec<u8>,
    /// Length of the durable prefix.
    synced: usize,
    /// Number of preallocated zeros after the content.
    space: usize,
    /// The length at the last sync, including preallocation. A crash never makes the file shorter.
    length: usize,
    /// Ranges that a sync failed to write. They count as clean: reads still return them, no later sync writes them, and a
    /// crash loses them.
    gone: Vec<Range<usize>>,
    /// Random-access writes that are not durable yet.
    overwrites: random_access::Overwrites,
}

impl Stored {
    /// The bytes that a read returns, including preallocated zeros.
    fn content(&self) -> Vec<u8> {
        let mut content = self.bytes.clone();
        content.resize(self.len(), 0);
        content
    }

    fn len(&self) -> usize {
        self.bytes.len() + self.space
    }

    fn append(&mut self, bytes: &[u8]) -> u64 {
        self.space = self.space.saturating_sub(bytes.len());
        self.bytes.extend_from_slice(bytes);
        self.bytes.len() as u64
    }

    /// Preallocates space for a large file that has none left, as the real disk does after a sync. Limited by the length
    /// `room_to` and the free space.
    fn preallocate(&mut self, preallocate_to: u64, free: u64) {
        if self.space == 0 && self.bytes.len() >= SPACE {
            let most = preallocate_to.saturating_sub(self.bytes.len() as u64).min(free);
            self.space = SPACE.min(usize::try_from(most).unwrap_or(SPACE));
        }
    }

    /// Truncates the file to `bytes`, a prefix of its content. Their durability is unchanged until the next sync.
    fn cut(&mut self, bytes: Vec<u8>) {
        let end = bytes.len();
        (self.bytes, self.space) = (bytes, 0);
        (self.synced, self.length) = (self.synced.min(end), self.length.min(end));
        self.gone.iter_mut().for_each(|gone| *gone = gone.start.min(end)..gone.end.min(end));
    }

    /// Loses part of the unsynced data, by truncating the file or zeroing sectors. Within synced preallocation, it only
    /// zeroes sectors.
    fn tear(&mut self, rng: &mut Rng, faults: &Faults) {
        self.overwrites.tear(&mut self.bytes, rng, faults);
        let at_risk = self.bytes.len() - self.synced;
        if at_risk > 0 {
            let ends_earlier = self.length < self.bytes.len() && rng.below(2) == 0;
            let kept = rng.below(at_risk as u64 + 1) as usize;
            let lost: Vec<bool> = (0..at_risk.div_ceil(SECTOR)).map(|_| rng.below(2) == 0).collect();
            let torn = if ends_earlier { kept < at_risk } else { lost.contains(&true) };
            if torn && faults.draws("writes torn by a crash") {
                match ends_earlier {
                    true => self.bytes.truncate(self.synced + kept),
                    false => {
                        let sectors = self.bytes[self.synced..].chunks_mut(SECTOR).zip(lost);
                        sectors.filter(|(_, lost)| *lost).for_each(|(sector, _)| sector.fill(0));
                    }
                }
            }
        }
        for gone in std::mem::take(&mut self.gone) {
            if !gone.is_empty() && faults.draws("writes lost after a failed sync") {
                self.bytes[gone].fill(0);
            }
        }
        // Whatever survived the crash is durable.
        self.bytes.resize(self.bytes.len().max(self.length), 0);
        (self.space, self.synced, self.length) = (0, self.bytes.len(), self.bytes.len());
    }
}

/// The unit of torn writes, in bytes.
const SECTOR: usize = 32;

/// The preallocation step, and the file size at which preallocation starts.
const SPACE: usize = 512;

/// What the folder held before a rename or creation that is not durable yet.
struct Undo {
    path: PathBuf,
    before: Option<Stored>,
}

struct State {
    files: BTreeMap<PathBuf, Stored>,
    folders: Vec<PathBuf>,
    undo: Vec<Undo>,
    rng: Rng,
    /// Probability that a sync fails.
    sync_failures: f64,
    fail_next_sync: bool,
    /// The next operation to fail: its verb and the fault's name.
    fail_next: Option<(&'static str, &'static str)>,
    /// The disk's capacity in bytes.
    space: Option<u64>,
    /// Numbers of whole-file reads and of syncs.
    reads: u64,
    syncs: u64,
    /// Total I/O steps so far, and the step before which the disk stalls while the `Notify` is alive.
    steps: u64,
    halt: Option<(u64, Weak<Notify>)>,
    is_stalled: bool,
    /// Incremented by each crash, which invalidates earlier handles.
    incarnation: u64,
    /// Held lock files, with the incarnation that locked each.
    kept: LookupMap<PathBuf, u64>,
}

/// The simulated disk of one address. Clones are the same disk.
#[derive(Clone)]
pub(crate) struct SimDisk {
    state: Arc<Mutex<State>>,
    world: Arc<World>,
    faults: Faults,
    /// The directory lock, if this handle holds one.
    #[expect(dead_code, reason = "it is held, not read")]
    lock: Option<Arc<Lock>>,
}

/// Longest time a call takes.
const SLOWEST: Duration = Duration::from_millis(2);

impl State {
    /// Free space in bytes.
    fn free(&self) -> u64 {
        let used: u64 = self.files.values().map(|stored| stored.len() as u64).sum();
        self.space.map_or(u64::MAX, |space| space.saturating_sub(used))
    }
}

impl SimDisk {
    pub(crate) fn new(world: &Arc<World>, name: &str, faults: &Faults) -> SimDisk {
        let state = State {
            files: BTreeMap::new(),
            folders: vec![PathBuf::from("/"), PathBuf::new()],
            undo: Vec::new(),
            rng: world.rng(&format!("disk of {name}")),
            sync_failures: 0.0,
            fail_next_sync: false,
            fail_next: None,
            space: None,
            reads: 0,
            syncs: 0,
            steps: 0,
            halt: None,
            is_stalled: false,
            incarnation: 0,
            kept: LookupMap::new(),
        };
        SimDisk { state: Arc::new(Mutex::new(state)), world: world.clone(), faults: faults.clone(), lock: None }
    }

    /// Simulates a power failure, which loses some or all unsynced data.
    pub(crate) fn crash(&self) {
        let mut state = self.state.lock();
        let State { files, undo, rng, incarnation, .. } = &mut *state;
        *incarnation += 1;
        // The newest first, so that a file renamed over twice comes back as it was.
        for Undo { path, before } in undo.drain(..).rev() {
            if rng.below(2) == 0 && self.faults.draws("renames undone by a crash") {
                match before {
                    Some(before) => files.insert(path, before),
                    None => files.remove(&path),
                };
            }
        }
        for stored in files.values_mut() {
            stored.tear(rng, &self.faults);
        }
    }

    pub(crate) fn fail_syncs(&self, share: f64) {
        self.state.lock().sync_failures = share;
    }

    pub(crate) fn fail_next_sync(&self) {
        self.state.lock().fail_next_sync = true;
    }

    pub(crate) fn fail_next(&self, verb: &'static str, kind: &'static str) {
        self.state.lock().fail_next = Some((verb, kind));
    }

    pub(crate) fn reads(&self) -> u64 {
        self.state.lock().reads
    }

    pub(crate) fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    pub(crate) fn limit(&self, bytes: Option<u64>) {
        self.state.lock().space = bytes;
    }

    pub(crate) fn damage(&self, path: &Path) -> String {
        let State { files, rng, .. } = &mut *self.state.lock();
        let stored = files.get_mut(path).expect("the file exists");
        let mut bytes = stored.content();
        let used = Vec::from_iter(bytes.chunks(SECTOR).enumerate().filter(|(_, sector)| **sector != [0; SECTOR]));
        // Headers are small, and matter most.
        let candidates = if rng.below(3) == 0 { used.len().min(10) } else { used.len() };
        let Some(&(number, sector)) = used.get(rng.below(candidates.max(1) as u64) as usize) else {
            return format!("found no data in {}", path.display());
        };
        let at = number * SECTOR + rng.below(sector.len() as u64) as usize;
        let kind = rng.below(4) as usize;
        match kind {
            0 => bytes[at] ^= 1 << rng.below(8),
            1 => bytes.iter_mut().skip(at / 512 * 512).take(512).for_each(|byte| *byte = 0),
            2 => bytes[at..].fill(0),
            _ => bytes.truncate(at),
        }
        *stored = Stored { synced: bytes.len(), length: bytes.len(), bytes, ..Stored::default() };
        let what = ["flipped a bit", "zeroed the block", "zeroed the rest", "truncated"][kind];
        format!("{what} at offset {at} of {}", path.display())
    }

    pub(crate) fn stall(&self, is_stalled: bool) {
        self.state.lock().is_stalled = is_stalled;
    }

    async fn wait_out_stall(&self) {
        while self.state.lock().is_stalled {
            self.faults.note("calls to a stalled disk");
            self.world.sleep(Duration::from_millis(100)).await;
        }
    }

    /// Stalls the disk before its `n`-th step from now. The result is signalled at that point, and dropping it resumes the
    /// disk.
    pub(crate) fn halt_before(&self, n: u64) -> Arc<Notify> {
        let bell = Arc::new(Notify::default());
        let mut state = self.state.lock();
        let step = state.steps + n;
        state.halt = Some((step, Arc::downgrade(&bell)));
        bell
    }

    /// Waits a random time before an operation's next step, and for as long as the disk is stalled.
    async fn take_time(&self) {
        let time = self.state.lock().rng.time(&(Duration::ZERO..=SLOWEST));
        self.world.sleep(time).await;
        self.wait_out_stall().await;
        while !self.goes_on() {
            self.world.sleep(SLOWEST).await;
        }
    }

    /// Counts the next step. Returns false instead if the disk is stalled before it.
    fn goes_on(&self) -> bool {
        let mut state = self.state.lock();
        let next = state.steps + 1;
        let halt = state.halt.as_ref().filter(|(step, _)| *step <= next);
        let Some(bell) = halt.and_then(|(_, bell)| bell.upgrade()) else {
            state.steps = next;
            return true;
        };
        drop(state);
        bell.ring();
        false
    }

    /// Checks that the file's directory exists and that `more` bytes fit on the disk.
    fn admit(&self, state: &State, path: &Path, more: usize) -> io::Result<()> {
        if path.parent().is_some_and(|folder| !state.folders.iter().any(|known| known == folder)) {
            return Err(io::Error::new(io::ErrorKind::NotFound, "its folder does not exist"));
        }
        if more as u64 > state.free() {
            self.faults.note("writes to a full disk");
            return Err(io::Error::new(io::ErrorKind::StorageFull, "no space left on the disk"));
        }
        Ok(())
    }

    /// Makes a file's bytes durable, unless a failure is injected.
    fn sync_file(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state.lock();
        state.syncs += 1;
        let share = state.sync_failures;
        let wanted = std::mem::take(&mut state.fail_next_sync);
        let fails = (wanted || state.rng.happens(share)) && self.faults.draws("failed syncs");
        let stored = state.files.get_mut(path).ok_or_else(|| io::Error::from(io::ErrorKind::NotFound))?;
        let unsynced = stored.synced..stored.bytes.len();
        (stored.synced, stored.length) = (unsynced.end, stored.len());
        if fails {
            stored.gone.push(unsynced);
            return Err(io::Error::other("the disk failed to sync (injected)"));
        }
        Ok(())
    }

    fn sync_folder(&self, folder: Option<&Path>) {
        self.state.lock().undo.retain(|undo| undo.path.parent() != folder);
    }

    async fn replace(&self, path: &Path, bytes: Vec<u8>) -> io::Result<()> {
        let new = temporary(path);
        self.take_time().await;
        {
            let mut state = self.state.lock();
            self.admit(&state, path, bytes.len())?;
            state.files.insert(new.clone(), Stored { bytes, ..Stored::default() });
        }
        self.take_time().await;
        if let Err(error) = self.sync_file(&new) {
            self.state.lock().files.remove(&new);
            return Err(error);
        }
        self.take_time().await;
        {
            let mut state = self.state.lock();
            let Some(stored) = state.files.remove(&new) else { return Err(io::ErrorKind::NotFound.into()) };
            let before = state.files.insert(path.to_owned(), stored);
            state.undo.push(Undo { path: path.to_owned(), before });
        }
        self.take_time().await;
        self.sync_folder(path.parent());
        Ok(())
    }

    /// Starts an operation that continues even if its future is dropped. Only a crash aborts it.
    fn begin<T: Send + 'static>(&self, call: impl Future<Output = io::Result<T>> + Send + 'static) -> Io<T> {
        let (reply, answer) = Reply::pair();
        let state = self.state.clone();
        let incarnation = state.lock().incarnation;
        self.world.spawn_future(async move {
            let mut call = pin!(call);
            let done = poll_fn(|cx| {
                if state.lock().incarnation != incarnation {
                    return Poll::Ready(Err(io::Error::other("the machine lost its power")));
                }
                call.as_mut().poll(cx)
            });
            reply.send(done.await);
        });
        Box::pin(async move { answer.await.unwrap_or_else(|error| Err(io::Error::other(error))) })
    }

    /// Runs a single-step file operation after a random delay.
    fn call<T: Send + 'static>(
        &self,
        path: &Path,
        verb: &'static str,
        step: impl FnOnce(&SimDisk, &mut State, &Path) -> io::Result<T> + Send + 'static,
    ) -> Io<T> {
        let (disk, path) = (self.clone(), path.to_owned());
        self.begin(async move {
            disk.take_time().await;
            let mut state = disk.state.lock();
            if let Some((_, kind)) = state.fail_next.take_if(|(wanted, _)| *wanted == verb)
                && disk.faults.draws(kind)
            {
                return Err(told(&path, verb, io::Error::other("the disk failed (injected)")));
            }
            step(&disk, &mut state, &path).map_err(|error| told(&path, verb, error))
        })
    }
}

fn missing() -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, "it does not exist")
}

impl Disk for SimDisk {
    fn create_dir_all(&self, path: &Path) -> Io<()> {
        self.call(path, "made", |_, state, path| {
            for folder in path.ancestors() {
                if state.files.contains_key(folder) {
                    return Err(io::Error::new(io::ErrorKind::AlreadyExists, "a file has this name"));
                }
                if !state.folders.iter().any(|known| known == folder) {
                    state.folders.push(folder.to_owned());
                }
            }
            Ok(())
        })
    }

    fn write_atomic(&self, path: &Path, bytes: Vec<u8>) -> Io<()> {
        let (disk, path) = (self.clone(), path.to_owned());
        Box::pin(async move { disk.replace(&path, bytes).await.map_err(|error| told(&path, "written", error)) })
    }

    fn write_again(&self, path: &Path, bytes: Vec<u8>) -> Io<()> {
        let (disk, path) = (self.clone(), path.to_owned());
        self.begin(async move {
            disk.take_time().await;
            disk.state.lock().files.entry(path.clone()).and_modify(|stored| stored.cut(bytes));
            disk.take_time().await;
            disk.sync_file(&path).map_err(|error| told(&path, "written again", error))?;
            disk.state.lock().files.entry(path).and_modify(|stored| stored.gone.clear());
            Ok(())
        })
    }

    fn open_append(&self, path: &Path, preallocate_to: u64) -> Io<Arc<dyn Appender>> {
        self.call(path, "opened", move |disk, state, path| {
            disk.admit(state, path, 0)?;
            let stored = state.files.entry(path.to_owned()).or_default();
            // Append at the end of the file, after any preallocated zeros.
            stored.bytes = stored.content();
            stored.space = 0;
            let file =
                SimAppender { disk: disk.clone(), path: path.to_owned(), incarnation: state.incarnation, preallocate_to };
            Ok(Arc::new(file) as Arc<dyn Appender>)
        })
    }

    fn read(&self, path: &Path) -> Io<Vec<u8>> {
        self.call(path, "read", |_, state, path| {
            state.reads += 1;
            state.files.get(path).map(Stored::content).ok_or_else(missing)
        })
    }

    fn read_at(&self, path: &Path, offset: u64, most: usize) -> Io<Vec<u8>> {
        self.call(path, "read", move |_, state, path| {
            let bytes = state.files.get(path).ok_or_else(missing)?.content();
            let from = usize::try_from(offset).unwrap_or(usize::MAX).min(bytes.len());
            Ok(bytes[from..from.saturating_add(most).min(bytes.len())].to_vec())
        })
    }

    fn len(&self, path: &Path) -> Io<Option<u64>> {
        self.call(path, "looked at", |_, state, path| Ok(state.files.get(path).map(|stored| stored.len() as u64)))
    }

    fn list(&self, path: &Path) -> Io<Vec<Entry>> {
        self.call(path, "listed", |_, state, path| {
            if !state.folders.iter().any(|known| known == path) {
                return Err(missing());
            }
            let name = |of: &Path| of.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let files = state.files.iter().filter(|(file, _)| file.parent() == Some(path));
            let files = files.map(|(file, stored)| Entry { name: name(file), is_dir: false, len: stored.len() as u64 });
            let folders = state.folders.iter().filter(|folder| folder.parent() == Some(path));
            let folders = folders.map(|folder| Entry { name: name(folder), is_dir: true, len: 0 });
            let mut entries: Vec<Entry> = files.chain(folders).collect();
            entries.sort();
            Ok(entries)
        })
    }

    fn remove(&self, path: &Path) -> Io<()> {
        self.call(path, "removed", |_, state, path| {
            state.files.retain(|file, _| !file.starts_with(path));
            state.undo.retain(|undo| !undo.path.starts_with(path));
            state
                .folders
                .retain(|folder| folder.as_os_str().is_empty() || folder == Path::new("/") || !folder.starts_with(path));
            Ok(())
        })
    }

    fn keep_alone(&self, file: &Path) -> Io<Option<Arc<dyn Disk>>> {
        self.call(file, "taken", |disk, state, file| {
            // Locks do not survive a crash.
            if state.kept.get(file) == Some(&state.incarnation) {
                return Ok(None);
            }
            state.kept.insert(file.to_owned(), state.incarnation);
            let lock = Lock { state: disk.state.clone(), file: file.to_owned(), incarnation: state.incarnation };
            Ok(Some(Arc::new(SimDisk { lock: Some(Arc::new(lock)), ..disk.clone() }) as Arc<dyn Disk>))
        })
    }

    fn open_random_access(&self, path: &Path) -> Io<Arc<dyn RandomAccess>> {
        self.call(path, "opened", random_access::open)
    }

    /// It is not a step, so it neither moves crash points nor uses up injected failures.
    fn probe(&self, directory: &Path) -> Io<()> {
        let (disk, directory) = (self.clone(), directory.to_owned());
        Box::pin(async move {
            disk.wait_out_stall().await;
            disk.admit(&disk.state.lock(), Path::new("/"), 1).map_err(|error| told(&directory, "written", error))
        })
    }

    fn exists(&self, path: &Path) -> Io<bool> {
        self.call(path, "looked at", |_, state, path| {
            Ok(state.files.contains_key(path) || state.folders.iter().any(|known| known == path))
        })
    }
}

/// A directory lock, released on drop.
struct Lock {
    state: Arc<Mutex<State>>,
    file: PathBuf,
    incarnation: u64,
}

impl Drop for Lock {
    fn drop(&mut self) {
        let mut state = self.state.lock();
        if state.kept.get(&self.file) == Some(&self.incarnation) {
            state.kept.remove(&self.file);
        }
    }
}

#[derive(Clone)]
struct SimAppender {
    disk: SimDisk,
    path: PathBuf,
    incarnation: u64,
    preallocate_to: u64,
}

impl SimAppender {
    fn write(&self, bytes: &[u8]) -> io::Result<u64> {
        let mut state = self.disk.state.lock();
        if state.incarnation != self.incarnation {
            return Err(io::Error::other("the file was opened before a crash"));
        }
        let space = state.files.get(&self.path).ok_or_else(missing)?.space;
        let admitted = self.disk.admit(&state, &self.path, bytes.len().saturating_sub(space));
        // A full disk writes the part that fits, and then fails.
        let fits = usize::try_from(state.free()).map_or(bytes.len(), |free| free.saturating_add(space).min(bytes.len()));
        let end = state.files.get_mut(&self.path).ok_or_else(missing)?.append(&bytes[..fits]);
        admitted.map(|()| end)
    }

    /// Appends after a random delay.
    async fn add(&self, bytes: Vec<u8>) -> io::Result<u64> {
        self.disk.take_time().await;
        self.write(&bytes).map_err(|error| told(&self.path, "written", error))
    }

    async fn flush(&self) -> io::Result<()> {
        self.disk.take_time().await;
        self.disk.sync_file(&self.path).map_err(|error| told(&self.path, "synced", error))
    }

    fn preallocate(&self) {
        let mut state = self.disk.state.lock();
        let free = state.free();
        if let Some(stored) = state.files.get_mut(&self.path) {
            stored.preallocate(self.preallocate_to, free);
        }
    }
}

impl Appender for SimAppender {
    fn append(&self, bytes: Vec<u8>) -> Io<u64> {
        let file = self.clone();
        self.disk.begin(async move { file.add(bytes).await })
    }

    fn commit(&self, bytes: Vec<u8>) -> Io<u64> {
        let file = self.clone();
        self.disk.begin(async move {
            let end = file.add(bytes).await?;
            file.flush().await?;
            file.preallocate();
            Ok(end)
        })
    }

    fn sync(&self) -> Io<()> {
        let file = self.clone();
        self.disk.begin(async move { file.flush().await })
    }
}
