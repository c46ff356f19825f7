//! Turns a local path into the bytes to upload.

use std::{
    fs::{self, File},
    io::{self, BufWriter, Read, Seek},
    os::unix::fs::{FileExt, MetadataExt, PermissionsExt},
    path::Path,
};

use mesos_download::upload_mode;
use mesos_framework::upload::content_of;
use mesos_os::context;
use mesos_protocol::uploads::{Kind, MAX_FILE_BYTES, Upload};

/// A file, or a packed directory, with its checksum.
#[derive(Debug)]
pub struct LocalFile {
    pub upload: Upload,
    /// Stays open, so that a build may replace the file during the upload.
    pub(super) bytes: File,
    /// For the user, if the sandbox will lack something.
    pub warning: Option<String>,
    /// The mode of a file that only its owner may use.
    private_mode: Option<u32>,
}

/// What becomes of the modification times of a directory's files.
#[derive(Clone, Copy, PartialEq)]
pub enum Times {
    /// Equal directories then have equal checksums.
    Dropped,
    /// `make` and the like need them.
    Kept,
}

impl LocalFile {
    /// Blocks.
    pub fn open(path: &Path) -> io::Result<LocalFile> {
        LocalFile::open_with(path, Times::Dropped)
    }

    /// Blocks.
    pub fn open_with(path: &Path, times: Times) -> io::Result<LocalFile> {
        let metadata = fs::metadata(path).map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => io::Error::other("it does not exist; build it first, or correct the path"),
            _ => error,
        })?;
        let name = base_name(path)?;
        if metadata.is_dir() {
            return pack(path, name, times);
        }
        if !metadata.is_file() {
            return Err(io::Error::other("it is neither a regular file nor a directory; save its data in a file"));
        }
        let mode = metadata.permissions().mode();
        let kind = if mode & 0o111 != 0 { Kind::Executable } else { Kind::File };
        let private_mode = (mode & 0o077 == 0).then_some(upload_mode(mode));
        Ok(LocalFile { private_mode, ..LocalFile::new(name, kind, File::open(path)?)? })
    }

    fn new(name: String, kind: Kind, mut bytes: File) -> io::Result<LocalFile> {
        bytes.rewind()?;
        check_size(bytes.metadata()?.len())?;
        let upload = Upload { name, kind, content: content_of(&bytes)? };
        Ok(LocalFile { upload, bytes, warning: None, private_mode: None })
    }

    /// What to send, so that the sandbox gets it as `kind`. A private file goes into an archive, which can keep its mode.
    pub fn for_sending(&self, kind: Kind) -> io::Result<LocalFile> {
        let upload = Upload { kind, ..self.upload.clone() };
        let mut bytes = self.bytes.try_clone()?;
        let Some(mode) = self.private_mode else {
            return Ok(LocalFile { upload, bytes, warning: self.warning.clone(), private_mode: None });
        };
        let mut header = tar::Header::new_gnu();
        header.set_metadata_in_mode(&bytes.metadata()?, tar::HeaderMode::Deterministic);
        header.set_mode(if kind == Kind::Executable { mode | 0o100 } else { mode });
        bytes.rewind()?;
        let mut archive = new_archive()?;
        archive.append_data(&mut header, &upload.name, bytes)?;
        LocalFile::new(upload.name, Kind::Directory, archive.into_inner()?.into_inner()?)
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

fn new_archive() -> io::Result<tar::Builder<BufWriter<File>>> {
    let temporary = tempfile::tempfile().map_err(context("cannot create its archive in TMPDIR"))?;
    let mut archive = tar::Builder::new(BufWriter::new(temporary));
    archive.mode(tar::HeaderMode::Deterministic);
    archive.follow_symlinks(false);
    Ok(archive)
}

/// Writes a temporary tar archive without owners.
fn pack(directory: &Path, name: String, times: Times) -> io::Result<LocalFile> {
    let mut archive = new_archive()?;
    let mut size = 0;
    let mut leaving_links = Vec::new();
    let root = directory.canonicalize()?;
    let mut pending = vec![(root.clone(), Path::new(&name).to_owned())];
    while let Some((path, in_archive)) = pending.pop() {
        let failed = || context::<io::Error>(format!("cannot pack {}", path.display()));
        let metadata = fs::symlink_metadata(&path).map_err(failed())?;
        let mode = metadata.permissions().mode();
        let mut header = tar::Header::new_gnu();
        header.set_metadata_in_mode(&metadata, tar::HeaderMode::Deterministic);
        if metadata.is_dir() {
            let entries = fs::read_dir(&path).map_err(failed())?;
            let mut names = entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
            names.sort();
            pending.extend(names.iter().rev().map(|name| (path.join(name), in_archive.join(name))));
            header.set_mode(upload_mode(mode | 0o700));
            archive.append_data(&mut header, in_archive, io::empty()).map_err(failed())?;
        } else if metadata.is_file() {
            size += metadata.len();
            check_size(size)?;
            header.set_mode(upload_mode(mode));
            if times == Times::Kept {
                header.set_mtime(metadata.mtime().max(0) as u64);
            }
            // A file may grow meanwhile.
            let contents = File::open(&path).map_err(failed())?.take(metadata.len());
            archive.append_data(&mut header, in_archive, contents).map_err(failed())?;
        } else if metadata.is_symlink() {
            archive.append_path_with_name(&path, &in_archive).map_err(failed())?;
            if path.read_link()?.is_absolute() || !path.canonicalize().is_ok_and(|target| target.starts_with(&root)) {
                leaving_links.push(in_archive);
            }
        } else {
            return Err(io::Error::other(format!("{} is a socket, pipe or device; move it away", path.display())));
        }
    }
    let warning = leaving_links.first().map(|first| {
        let others = if leaving_links.len() > 1 { format!(", as do {} more", leaving_links.len() - 1) } else { String::new() };
        format!("the link {first:?} leads out of the upload{others}; unless the agents have the target, upload a copy from `cp -rL`")
    });
    Ok(LocalFile { warning, ..LocalFile::new(name, Kind::Directory, archive.into_inner()?.into_inner()?)? })
}
