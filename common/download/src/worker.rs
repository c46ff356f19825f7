//! The process that fetches one URI.

use std::{
    fs::{File, Permissions},
    io::{self, Seek},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::ExitCode,
};

use libprocess::os::process::{Account, Signal, die_with_parent};
use mesos_protocol::{task::Uri, uploads::URI_PREFIX};
use nix::unistd::{Gid, Uid, getppid, setgid, setgroups, setuid};
use serde::{Deserialize, Serialize};

use crate::{
    checksum,
    extract::{self, Format},
    source::{Source, Sources},
    stall, uploads,
};
use mesos_os::context;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Request {
    pub(crate) uri: Uri,
    pub(crate) sandbox: PathBuf,
    pub(crate) user: Option<Account>,
    pub(crate) sources: Sources,
    pub(crate) cache: Option<CacheFile>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct CacheFile {
    pub(crate) path: PathBuf,
    /// Otherwise the worker downloads into it.
    pub(crate) is_filled: bool,
}

/// The main function of `mesos fetcher`.
pub fn main() -> ExitCode {
    crate::serve(fetch)
}

fn fetch(Request { uri, sandbox, user, sources, cache }: Request) -> io::Result<()> {
    let is_filled = cache.as_ref().is_some_and(|cache| cache.is_filled);
    let cache = cache.map(|cache| File::options().read(true).write(!is_filled).open(cache.path)).transpose()?;
    if let Some(user) = user.filter(|_| Uid::effective().is_root()) {
        switch_user(&user).map_err(context(format!("cannot switch to the user {}", user.name)))?;
    }
    let sandbox = sandbox.canonicalize().map_err(context("the task's user cannot enter the sandbox"))?;
    let (address, checksum) = checksum::split(uri.value.trim_start())?;
    let source = sources.parse(address)?;
    let name = output_name(&uri, &source)?;
    let format = Format::of(name).filter(|_| uri.extract && !uri.executable);
    let create = || {
        let file = extract::create(&sandbox, Path::new(name))?;
        let mode = match &source {
            _ if uri.executable => 0o755,
            Source::Local(path) => stall::watch(sources.stall_timeout, || 0, || path.metadata())
                .map_or(0o644, |found| found.permissions().mode() & 0o755),
            _ => 0o644,
        };
        file.set_permissions(Permissions::from_mode(mode)).map(|()| file)
    };
    let is_in_sandbox = cache.is_none();
    let mut file = match cache {
        Some(file) => file,
        // As in Mesos, a cached archive does not appear in the sandbox.
        None if format.is_some() && uri.cache => tempfile::tempfile_in(&sandbox)?,
        None => create()?,
    };
    if !is_filled {
        sources.download(&source, &sandbox, &mut file)?;
        file.rewind()?;
        if let Some(expected) = checksum {
            checksum::verify(&mut file, expected)?;
        }
    }
    crate::progress::report(if format.is_some() { "unpacking" } else { "copying" });
    let format = match format {
        Some(Format::Tar) if address.starts_with(URI_PREFIX) && uploads::is_packed_by_mesos(&file) => Some(Format::Upload),
        other => other,
    };
    match format {
        Some(format) => format.extract(file, name, &sandbox).map_err(context("cannot unpack the archive")),
        None if is_in_sandbox => Ok(()),
        None => io::copy(&mut file, &mut create()?).map(drop),
    }
}

fn switch_user(user: &Account) -> io::Result<()> {
    let parent = getppid().as_raw();
    setgroups(&user.groups.iter().copied().map(Gid::from_raw).collect::<Vec<_>>())?;
    setgid(Gid::from_raw(user.gid))?;
    setuid(Uid::from_raw(user.uid))?;
    // Changing the user cleared this setting.
    die_with_parent(parent, Signal::SIGKILL)
}

fn output_name<'a>(uri: &'a Uri, source: &'a Source<'_>) -> io::Result<&'a str> {
    match uri.output_file.as_deref() {
        Some(name) if name.is_empty() || name.starts_with('/') => {
            Err(io::Error::other(format!("output_file {name:?} must be a path relative to the sandbox")))
        }
        Some(name) => Ok(name),
        None => {
            source.file_name().ok_or_else(|| io::Error::other("the URI does not end in a usable file name; set output_file"))
        }
    }
}
