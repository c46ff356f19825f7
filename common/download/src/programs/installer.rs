//! The process that installs one program. It keeps the agent's user, and runs the package managers without root.

use std::{
    fs::{self, File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{MetadataExt, PermissionsExt, lchown},
    },
    path::{Path, PathBuf},
    process::ExitCode,
};

use libprocess::{
    os::process::{Account, become_subreaper, kill_descendants, me},
    time::secs,
};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
    unistd::{Gid, Uid},
};
use serde::{Deserialize, Serialize};

use super::{
    Request,
    clients::Clients,
    search,
    store::{CHECKSUMS, INSTALLED},
};
use crate::{integrity, progress};
use mesos_os::{context, paths};

/// The conda prefix in an installation's directory.
pub(super) const PREFIX: &str = "env";

#[derive(Serialize, Deserialize)]
pub(super) struct Job {
    pub(super) request: Request,
    pub(super) directory: PathBuf,
    /// What the package managers run as, if the agent is root.
    pub(super) uid: u32,
}

/// The main function of `mesos installer`.
pub fn main() -> ExitCode {
    crate::serve(|job: Job| install(&job))
}

fn install(Job { request, directory, uid }: &Job) -> io::Result<()> {
    progress::report(&format!("installing {}", request.summary()));
    let client = search::find_client().ok_or_else(|| io::Error::other(search::NO_CLIENT))?;
    let marker = directory.with_extension(INSTALLED);
    paths::remove(&marker)?;
    paths::remove(directory)?;
    let home = directory.join("home");
    fs::create_dir_all(&home)?;
    fs::set_permissions(directory, Permissions::from_mode(0o700))?;

    let user = unprivileged_user(*uid, &home)?;
    let clients = Clients::prepare(request, client, directory.join(PREFIX), home.clone(), user.clone())?;
    if user.is_some() {
        walk(directory, &|path, _| lchown(path, Some(*uid), Some(*uid)))?;
        expose(directory)?;
    }
    become_subreaper()?;
    let outcome = clients.install();
    // Nothing that a package's script has started may outlive the installation.
    kill_descendants(me()?, secs(10))?;
    paths::remove(&home)?;
    outcome?;

    progress::report(&format!("installing {}: writing it to disk", request.summary()));
    seal(directory, user.map_or(Uid::effective().as_raw(), |user| user.uid))?;
    // Python rewrites its compiled files when it runs as their owner.
    integrity::record(directory, &directory.with_extension(CHECKSUMS), |file| file.extension() != Some("pyc".as_ref()))?;
    nix::unistd::syncfs(File::open(directory)?)?;
    fs::write(&marker, serde_json::to_vec(request)?)?;
    File::open(marker)?.sync_all()
}

/// `None` if the agent has no other user to switch to.
fn unprivileged_user(uid: u32, home: &Path) -> io::Result<Option<Account>> {
    if !Uid::effective().is_root() {
        return Ok(None);
    }
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    // A user namespace with a single user.
    if matches!(Vec::from_iter(map.split_whitespace())[..], [_, _, "1"]) {
        return Ok(None);
    }
    lchown(home, Some(uid), Some(uid)).map_err(context(format!("cannot use the agent's --program_installer_uid {uid}")))?;
    Ok(Some(Account { name: uid.to_string(), uid, gid: uid, groups: vec![uid], home: home.to_owned() }))
}

/// Lets other users reach the store if it is below a directory such as `/root`, in this process's own mount namespace.
fn expose(directory: &Path) -> io::Result<()> {
    let Some((closed, store)) = search::closed_ancestor(directory).zip(directory.parent()) else { return Ok(()) };
    let cover = || -> io::Result<()> {
        const NONE: Option<&str> = None;
        unshare(CloneFlags::CLONE_NEWNS)?;
        mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_SLAVE, NONE)?;
        let opened = File::open(store)?;
        mount(Some("tmpfs"), closed, Some("tmpfs"), MsFlags::empty(), Some("mode=755"))?;
        fs::create_dir_all(store)?;
        let source = format!("/proc/self/fd/{}", opened.as_raw_fd());
        Ok(mount(Some(source.as_str()), store, NONE, MsFlags::MS_BIND, NONE)?)
    };
    let closed = closed.display();
    cover()
        .map_err(context(format!("only root can enter {closed}; run `chmod o+x {closed}`, or move the agent's --work_dir")))
}

/// Gives the installer's files to the agent's user, and makes them read-only.
fn seal(directory: &Path, installer: u32) -> io::Result<()> {
    walk(directory, &|path, found| {
        if found.uid() != installer {
            return Ok(());
        }
        lchown(path, Some(Uid::effective().as_raw()), Some(Gid::effective().as_raw()))?;
        let mode = match found.file_type() {
            kind if kind.is_symlink() => return Ok(()),
            // Its owner must be able to remove the work directory.
            kind if kind.is_dir() => 0o755,
            _ if found.mode() & 0o100 != 0 => 0o555,
            _ => 0o444,
        };
        fs::set_permissions(path, Permissions::from_mode(mode))
    })
}

/// Visits a directory after its entries, and follows no link.
fn walk(path: &Path, visit: &dyn Fn(&Path, &fs::Metadata) -> io::Result<()>) -> io::Result<()> {
    let found = path.symlink_metadata()?;
    if found.is_dir() {
        for entry in fs::read_dir(path)? {
            walk(&entry?.path(), visit)?;
        }
    }
    visit(path, &found)
}
