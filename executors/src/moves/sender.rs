//! Walks the sender's volume, and sends what differs.

use std::{
    collections::BTreeMap,
    fs::{self, File, Metadata},
    io, mem,
    os::unix::{
        ffi::OsStrExt,
        fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

use nix::{
    fcntl::OFlag,
    unistd::{getegid, geteuid},
};

use super::{
    connection::Connection,
    protocol::{
        Attributes, BLOCK_BYTES, Block, Change, Request, Response, XATTR_PREFIX, at, bytes_of, digest, path_of, read_block,
    },
};

/// So many blocks and attributes share one round trip.
const BATCH: usize = 256;

struct Pass<'a> {
    volume: &'a Path,
    connection: Connection,
    is_final: bool,
    /// Those that have yet to be compared.
    blocks: Vec<Block>,
    /// They are set after those blocks are written, which would change the times and may need another mode.
    attributes: Vec<(PathBuf, Attributes)>,
    /// The first path of each file with several links, by its inode.
    originals: BTreeMap<u64, PathBuf>,
}

/// Returns when the copy is durable.
pub(super) fn send(volume: &Path, connection: Connection, is_final: bool) -> io::Result<()> {
    let mut pass =
        Pass { volume, connection, is_final, blocks: Vec::new(), attributes: Vec::new(), originals: BTreeMap::new() };
    pass.send_entry(Path::new(""))?;
    pass.flush()?;
    pass.ask(&Request::Sync).map(drop)
}

impl Pass<'_> {
    /// Reads from the volume. While the program runs, anything may vanish or change its kind, so only the final pass fails.
    fn read<T>(&self, path: &Path, read: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<Option<T>> {
        match read(&self.volume.join(path)) {
            Ok(value) => Ok(Some(value)),
            // This one would fail the final pass too, after the program has stopped.
            Err(error) if self.is_final || error.kind() == io::ErrorKind::PermissionDenied => Err(at(path)(error)),
            Err(_) => Ok(None),
        }
    }

    fn change(&mut self, path: &Path, change: Change) -> io::Result<()> {
        self.connection.send(&Request::Change(bytes_of(path), change))
    }

    fn ask(&mut self, request: &Request) -> io::Result<Vec<usize>> {
        self.connection.send(request)?;
        self.connection.receive::<Response>()?.map_err(|why| io::Error::other(format!("the new host has failed: {why}")))
    }

    fn send_entry(&mut self, path: &Path) -> io::Result<()> {
        let Some(metadata) = self.read(path, |full| fs::symlink_metadata(full))? else { return Ok(()) };
        let kind = metadata.file_type();
        if kind.is_dir() {
            let Some(names) = self.read(path, list)? else { return Ok(()) };
            self.change(path, Change::Directory { names: names.iter().map(bytes_of).collect() })?;
            for name in names {
                self.send_entry(&path.join(name))?;
            }
        } else if kind.is_file() {
            if let Some(original) = self.originals.get(&metadata.ino()) {
                return self.change(path, Change::HardLink { original: bytes_of(original) });
            }
            if metadata.nlink() > 1 {
                self.originals.insert(metadata.ino(), path.to_owned());
            }
            self.send_file(path, metadata.len())?;
        } else if kind.is_symlink() {
            let Some(target) = self.read(path, |full| fs::read_link(full))? else { return Ok(()) };
            self.change(path, Change::Symlink { target: bytes_of(target) })?;
        } else if kind.is_fifo() {
            self.change(path, Change::Fifo)?;
        } else if kind.is_socket() {
            return Ok(());
        } else {
            return Err(at(path)(io::Error::other("a device cannot be copied; remove it")));
        }
        if self.is_final {
            let attributes = attributes_of(&self.volume.join(path), &metadata).map_err(at(path))?;
            self.attributes.push((path.to_owned(), attributes));
        }
        self.flush_if_full()
    }

    fn send_file(&mut self, path: &Path, size: u64) -> io::Result<()> {
        self.change(path, Change::File { size })?;
        let Some(file) = self.read(path, open)? else { return Ok(()) };
        for offset in (0..size).step_by(BLOCK_BYTES as usize) {
            let Some(data) = self.read(path, |_| read_block(&file, offset))? else { break };
            self.blocks.push(Block { path: bytes_of(path), offset, digest: digest(&data) });
            self.flush_if_full()?;
        }
        Ok(())
    }

    fn flush_if_full(&mut self) -> io::Result<()> {
        if self.blocks.len() + self.attributes.len() >= BATCH { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        let blocks = mem::take(&mut self.blocks);
        let differing = self.find_differing(blocks)?;
        for Block { path, offset, .. } in &differing {
            let path = path_of(path);
            if let Some(data) = self.read(path, |full| read_block(&open(full)?, *offset))? {
                self.change(path, Change::Write { offset: *offset, data: data.into() })?;
            }
        }
        if self.is_final
            && let Some(block) = self.find_differing(differing)?.first()
        {
            return Err(at(path_of(&block.path))(io::Error::other("its copy differs; check the disks of both hosts")));
        }
        for (path, attributes) in mem::take(&mut self.attributes) {
            self.change(&path, Change::Attributes(attributes))?;
        }
        Ok(())
    }

    fn find_differing(&mut self, blocks: Vec<Block>) -> io::Result<Vec<Block>> {
        let positions = self.ask(&Request::Compare(blocks.clone()))?;
        Ok(positions.into_iter().filter_map(|position| blocks.get(position).cloned()).collect())
    }
}

/// The sorted names, without those of sockets. A socket is useless without the process that has bound it.
fn list(directory: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_type().is_ok_and(|kind| kind.is_socket()) {
            names.push(entry.file_name());
        }
    }
    names.sort();
    Ok(names)
}

/// It may have become a link or a pipe.
fn open(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags((OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK).bits()).open(path)
}

fn attributes_of(path: &Path, metadata: &Metadata) -> io::Result<Attributes> {
    let mut xattrs = Vec::new();
    // Listing fails on a file system that has none.
    for name in xattr::list(path).into_iter().flatten().filter(|name| name.as_bytes().starts_with(XATTR_PREFIX)) {
        xattrs.push((bytes_of(&name), xattr::get(path, &name)?.unwrap_or_default().into()));
    }
    Ok(Attributes {
        mode: metadata.mode(),
        uid: Some(metadata.uid()).filter(|uid| *uid != geteuid().as_raw()),
        gid: Some(metadata.gid()).filter(|gid| *gid != getegid().as_raw()),
        modified: (metadata.mtime(), metadata.mtime_nsec()),
        xattrs,
    })
}
