//! Random-access files on the simulated disk.
//!
//! Blocking work is one step of the simulation. Its last sync takes effect in a second step, so a crash can tear the writes
//! that this sync covers.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use super::{Faults, Io, RandomAccess, Rng, SECTOR, SimDisk, State, Stored, missing};

#[derive(Clone, Default)]
pub(super) struct Overwrites {
    /// The offset and previous content of each write, oldest first.
    undo: Vec<(usize, Vec<u8>)>,
    syncing: bool,
}

impl Overwrites {
    fn finish_sync(&mut self) {
        if std::mem::take(&mut self.syncing) {
            self.undo.clear();
        }
    }

    /// Undoes the sectors that `is_lost` picks, by the number of their write and their number in it.
    fn lose(&mut self, bytes: &mut [u8], is_lost: impl Fn(usize, usize) -> bool) {
        for (write, (offset, before)) in std::mem::take(self).undo.into_iter().enumerate().rev() {
            let Some(range) = bytes.get_mut(offset..offset + before.len()) else { continue };
            for (sector, (new, old)) in range.chunks_mut(SECTOR).zip(before.chunks(SECTOR)).enumerate() {
                if is_lost(write, sector) {
                    new.copy_from_slice(old);
                }
            }
        }
    }

    /// Loses some writes, either whole or in part.
    pub(super) fn tear(&mut self, bytes: &mut [u8], rng: &mut Rng, faults: &Faults) {
        if self.undo.is_empty() {
            return;
        }
        let writes = rng.below(u64::MAX);
        let sectors = if rng.below(2) == 0 { u64::MAX } else { rng.below(u64::MAX) };
        let is_torn = rng.below(4) > 0 && faults.draws("writes torn by a crash");
        let has_bit = |mask: u64, number: usize| mask >> (number % 64) & 1 == 1;
        self.lose(bytes, |write, sector| is_torn && has_bit(writes, write) && has_bit(sectors, sector));
    }
}

#[derive(Clone)]
struct SimFile {
    disk: SimDisk,
    path: PathBuf,
    incarnation: u64,
}

pub(super) fn open(disk: &SimDisk, state: &mut State, path: &Path) -> io::Result<Arc<dyn RandomAccess>> {
    disk.admit(state, path, 0)?;
    state.files.entry(path.to_owned()).or_default().overwrites = Overwrites::default();
    Ok(Arc::new(SimFile { disk: disk.clone(), path: path.to_owned(), incarnation: state.incarnation }))
}

impl SimFile {
    /// Accesses the file, provided that `space` bytes are free.
    fn with<T>(&self, space: usize, access: impl FnOnce(&mut Stored) -> T) -> io::Result<T> {
        let mut state = self.disk.state.lock();
        if state.incarnation != self.incarnation {
            return Err(io::Error::other("the file was opened before a crash"));
        }
        if space > 0 && state.space.is_some() {
            self.disk.admit(&state, &self.path, space)?;
        }
        state.files.get_mut(&self.path).map(access).ok_or_else(missing)
    }
}

impl RandomAccess for SimFile {
    fn run(&self, work: Box<dyn FnOnce() + Send>) -> Io<()> {
        let file = self.clone();
        self.disk.begin(async move {
            file.disk.take_time().await;
            work();
            file.disk.take_time().await;
            file.with(0, |stored| stored.overwrites.finish_sync())
        })
    }

    fn size(&self) -> io::Result<u64> {
        self.with(0, |stored| stored.bytes.len() as u64)
    }

    /// Zeros at the end count as a hole.
    fn allocated(&self) -> io::Result<u64> {
        const ZEROS: [u8; 4096] = [0; 4096];
        self.with(0, |stored| {
            let last = stored.bytes.chunks(ZEROS.len()).rposition(|block| *block != ZEROS[..block.len()]);
            last.map_or(0, |last| ((last + 1) * ZEROS.len()) as u64)
        })
    }

    fn resize(&self, size: u64) -> io::Result<()> {
        let (growth, size) = (size.saturating_sub(self.size()?) as usize, size as usize);
        self.with(growth, |stored| {
            stored.overwrites.finish_sync();
            stored.bytes.truncate(size);
            stored.bytes.extend_from_slice(&vec![0; growth]);
            (stored.synced, stored.length) = (size, size);
        })
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        let read = self.with(0, |stored| {
            out.copy_from_slice(stored.bytes.get(offset as usize..)?.get(..out.len())?);
            Some(())
        });
        read?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn write(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        // Overwriting needs free space, as in a sparse file or on a copy-on-write file system.
        let written = self.with(bytes.len(), |stored| {
            let range = stored.bytes.get_mut(offset as usize..)?.get_mut(..bytes.len())?;
            stored.overwrites.finish_sync();
            // A file that is never synced would otherwise collect one entry for each write.
            let undo = &mut stored.overwrites.undo;
            if undo.last().is_none_or(|(at, before)| (*at, before.len()) != (offset as usize, bytes.len())) {
                undo.push((offset as usize, range.to_vec()));
            }
            range.copy_from_slice(bytes);
            Some(())
        });
        written?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }

    fn sync(&self) -> io::Result<()> {
        self.with(0, |stored| stored.overwrites.finish_sync())?;
        let synced = self.disk.sync_file(&self.path);
        self.with(0, |stored| match synced {
            Ok(()) => stored.overwrites.syncing = true,
            Err(_) => stored.overwrites.lose(&mut stored.bytes, |_, _| true),
        })?;
        synced
    }
}
