//! Turns a local path into the bytes to upload.

use std::{
    fs::{self, File},
    io::{self, BufReader, BufWriter, Read, Seek},
    os::unix::fs::{FileExt, PermissionsExt},
    path::Path,
};

use mesos_fetcher::context;
use mesos_protocol::uploads::{CHUNK_BYTES, Content, Kind, MAX_FILE_BYTES, Upload};
use sha2::{Digest, Sha256};

/// A file, or a packed directory, with its checksum.
#[derive(Debug)]
pub struct LocalFile {
    pub upload: Upload,
    /// Stays open, so that a build may replace the file during the upload.
    pub(super) bytes: File,
}

impl LocalFile {
    /// Blocks.
    pub fn open(path: &Path) -> io::Result<LocalFile> {
        let metadata = fs::metadata(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::other("it does not exist; build it first, or correct the path"),
            _ => error,
        })?;
        let name = base_name(path)?;
        let (kind, bytes) = if metadata.is_dir() {
            (Kind::Directory, pack(path, &name)?)
        } else if !metadata.is_file() {
            return Err(io::Error::other("it is neither a regular file nor a directory; save its data in a file"));
        } else if metadata.permissions().mode() & 0o111 != 0 {
            (Kind::Executable, File::open(path)?)
        } else {
            (Kind::File, File::open(path)?)
        };
        check_size(bytes.metadata()?.len())?;
        let mut hasher = Sha256::new();
        let size = io::copy(&mut BufReader::with_capacity(CHUNK_BYTES, (&bytes).take(MAX_FILE_BYTES)), &mut hasher)?;
        Ok(LocalFile { upload: Upload { name, kind, content: Content::new(hasher.finalize().into(), size) }, bytes })
    }

    /// Reads all of it into memory.
    pub fn contents(&self) -> io::Result<Vec<u8>> {
        let mut contents = vec![0; self.upload.content.size() as usize];
        self.bytes.read_exact_at(&mut contents, 0)?;
        Ok(contents)
    }
}

fn check_size(size: u64) -> io::Result<()> {
    if size > MAX_FILE_BYTES {
        return Err(io::Error::other("it is larger than 2 GiB; split it, or let the task fetch it from a server"));
    }
    Ok(())
}

fn base_name(path: &Path) -> io::Result<String> {
    // `.` and `..` have the name of the directory that they stand for. A link keeps its own name.
    let named = if path.file_name().is_some() { path.to_owned() } else { path.canonicalize()? };
    match named.file_name().and_then(|name| name.to_str()) {
        Some(name) => Ok(name.to_owned()),
        None => Err(io::Error::other("it has no name in UTF-8; rename it")),
    }
}

/// Writes a temporary tar archive without times and owners, so that equal directories have equal checksums.
fn pack(directory: &Path, name: &str) -> io::Result<File> {
    let temporary = tempfile::tempfile().map_err(context("cannot create its archive in TMPDIR"))?;
    let mut archive = tar::Builder::new(BufWriter::new(temporary));
    archive.mode(tar::HeaderMode::Deterministic);
    archive.follow_symlinks(false);
    archive.sparse(false);
    let mut size = 0;
    let mut pending = vec![(directory.canonicalize()?, Path::new(name).to_owned())];
    while let Some((path, in_archive)) = pending.pop() {
        let failed = || context::<io::Error>(format!("cannot pack {}", path.display()));
        let metadata = fs::symlink_metadata(&path).map_err(failed())?;
        if metadata.is_dir() {
            let entries = fs::read_dir(&path).map_err(failed())?;
            let mut names = entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
            names.sort();
            pending.extend(names.iter().rev().map(|name| (path.join(name), in_archive.join(name))));
        } else if metadata.is_file() {
            size += metadata.len();
            check_size(size)?;
        } else if !metadata.is_symlink() {
            return Err(io::Error::other(format!("{} is a socket, pipe or device; move it away", path.display())));
        }
        archive.append_path_with_name(&path, &in_archive).map_err(failed())?;
    }
    let mut file = archive.into_inner()?.into_inner()?;
    file.rewind()?;
    Ok(file)
}
