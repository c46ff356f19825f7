//! Sandboxes on the machine's disk: made with the right mode and owner, read without leaving them.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::{
        fd::AsRawFd,
        unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown, symlink},
    },
    path::{Path, PathBuf},
};

use libprocess::os::process::Account;
use mesos_protocol::{
    ids::{AgentId, ContainerId},
    roles::Role,
};
use nix::{
    errno::Errno,
    fcntl::{OFlag, OpenHow, ResolveFlag, openat2},
};

use crate::{
    files::{Chunk, Entry, FileError, READ_MAX},
    isolator::volume_persistent,
    launcher::{Sandbox, SandboxPath},
    log_spool::STREAMS,
    record::cannot,
    rotated,
    work_dir::WorkDir,
};

/// Full access for the owner, read access for the group. The folder belongs to the task's user.
pub(crate) const MODE: u32 = 0o750;

/// Link to the newest run of an executor, and to the newest agent of a work folder.
pub(crate) const LATEST: &str = "latest";

// The kinds of links that record a sandbox's owner.
const ROLE: &str = "role";
const PRINCIPAL: &str = "principal";
const BATCH_USER: &str = "batch-user";

/// Creates the missing directories of a path with mode 0755, whatever the umask: tasks of other users must traverse them.
pub(crate) fn create_dirs(path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), create_dirs)?;
    match DirBuilder::new().mode(0o755).create(path) {
        Err(_) if path.is_dir() => Ok(()),
        created => created.and_then(|()| fs::set_permissions(path, Permissions::from_mode(0o755))),
    }
}

/// Makes the folder of a new container, owned by `owner`, and points `latest` at it, and at its agent.
pub(crate) fn make(sandbox: &Sandbox, owner: Option<&Account>) -> io::Result<()> {
    let (runs, path) = (sandbox.runs(), sandbox.path());
    let told = |path: &Path, error: io::Error| {
        io::Error::new(error.kind(), format!("cannot create the sandbox directory {}: {error}", path.display()))
    };
    create_dirs(&runs).map_err(|error| told(&runs, error))?;
    DirBuilder::new().mode(MODE).create(&path).map_err(|error| told(&path, error))?;
    // Whatever the agent's umask is.
    fs::set_permissions(&path, Permissions::from_mode(MODE)).map_err(|error| told(&path, error))?;
    if let Some(owner) = owner {
        chown(&path, Some(owner.uid), Some(owner.gid)).map_err(|error| told(&path, error))?;
    }
    // Renamed into place, so that there is a link at every moment.
    let point = |folder: &Path, name: &str| {
        let new = folder.join(format!(".{LATEST}.{}", sandbox.container_id));
        symlink(name, &new).and_then(|()| fs::rename(&new, folder.join(LATEST))).map_err(|error| told(&new, error))
    };
    point(&sandbox.agents(), sandbox.agent_id.as_str())?;
    point(&runs, sandbox.container_id.as_str())
}

/// The link whose target names a sandbox's owner. It is beside the sandbox, where a task cannot change it.
fn owner_link(sandbox: &Path, kind: &str) -> PathBuf {
    sandbox.with_file_name(format!(".{kind}.{}", sandbox.file_name().unwrap_or_default().display()))
}

pub(crate) fn record_role(sandbox: &Path, role: &Role) -> io::Result<()> {
    let link = owner_link(sandbox, ROLE);
    symlink(role.as_str(), &link).map_err(cannot("create", &link))
}

pub(crate) fn record_batch_user(sandbox: &Path, user: &str) -> io::Result<()> {
    let link = owner_link(sandbox, BATCH_USER);
    symlink(user, &link).map_err(cannot("create", &link))
}

/// A failure does not fail the launch, because not every principal is a valid target of a link.
pub(crate) fn record_principal(sandbox: &Path, principal: &str) {
    let link = owner_link(sandbox, PRINCIPAL);
    if let Err(error) = symlink(principal, &link) {
        tracing::warn!(%error, "cannot create {}", link.display());
    }
}

pub(crate) fn forget_owner(sandbox: &Path) {
    for kind in [ROLE, PRINCIPAL, BATCH_USER] {
        // Not every sandbox has these links.
        let _ = fs::remove_file(owner_link(sandbox, kind));
    }
}

/// See [`crate::host::Sandboxes::principal`].
pub(crate) fn principal(path: &SandboxPath) -> Option<String> {
    let sandbox = path.runs().join(run_of(path).ok()?.as_str());
    let target = fs::read_link(owner_link(&sandbox, PRINCIPAL)).ok()?;
    target.into_os_string().into_string().ok()
}

/// See [`crate::host::Sandboxes::batch_user`].
pub(crate) fn batch_user(path: &SandboxPath) -> Result<Option<String>, FileError> {
    let sandbox = path.runs().join(run_of(path)?.as_str());
    match fs::read_link(owner_link(&sandbox, BATCH_USER)) {
        Ok(user) => Ok(Some(user.to_string_lossy().into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(FileError::of(path, &error)),
    }
}

/// Of several earlier ids, the one with the newest run counts.
pub(crate) fn under_any_agent_id(path: SandboxPath) -> SandboxPath {
    let changed = |path: &SandboxPath| {
        let run = path.container_id.as_ref().map_or(LATEST, ContainerId::as_str);
        fs::symlink_metadata(path.runs().join(run)).and_then(|found| found.modified()).ok()
    };
    if changed(&path).is_some() {
        return path;
    }
    let entries = fs::read_dir(path.work_dir.join("slaves")).into_iter().flatten().flatten();
    let ids = entries.filter_map(|entry| AgentId::new(entry.file_name().to_str()?).ok());
    let candidates = ids.map(|agent_id| SandboxPath { agent_id, ..path.clone() });
    candidates.filter(|other| changed(other).is_some()).max_by_key(changed).unwrap_or(path)
}

/// See [`crate::host::Sandboxes::role`].
pub(crate) fn role(path: &SandboxPath) -> Result<(ContainerId, Option<Role>), FileError> {
    let run = run_of(path)?;
    let sandbox = path.runs().join(run.as_str());
    fs::symlink_metadata(&sandbox).map_err(|error| FileError::of(path, &error))?;
    let target = fs::read_link(owner_link(&sandbox, ROLE)).unwrap_or_default();
    Ok((run, target.to_str().and_then(|name| Role::new(name).ok())))
}

/// Resolves `latest`.
fn run_of(path: &SandboxPath) -> Result<ContainerId, FileError> {
    if let Some(container_id) = &path.container_id {
        return Ok(container_id.clone());
    }
    let latest = fs::read_link(path.runs().join(LATEST)).map_err(|error| FileError::of(path, &error))?;
    let name = latest.to_str().and_then(|name| ContainerId::new(name).ok());
    name.ok_or_else(|| FileError::Missing(path.to_string()))
}

/// Opens a path without following links out of the sandbox. Tasks can create such links, and the agent has wider read access
/// than they do.
fn open(work_dir: Option<&WorkDir>, path: &SandboxPath, flags: OFlag) -> Result<File, FileError> {
    let (runs, run) = (path.runs(), run_of(path)?);
    let flags_of_run = OFlag::O_NOFOLLOW | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let mut how = fs::OpenOptions::new();
    let root = how.read(true).custom_flags(flags_of_run.bits()).open(runs.join(run.as_str()));
    let root = root.map_err(|error| FileError::of(path, &error))?;
    // Not blocking: a task may have made a named pipe there.
    let flags = flags | OFlag::O_RDONLY | OFlag::O_NONBLOCK | OFlag::O_NOCTTY | OFlag::O_CLOEXEC;
    let resolve = ResolveFlag::RESOLVE_BENEATH | ResolveFlag::RESOLVE_NO_MAGICLINKS;
    let rest = Path::new(&path.rest);
    let (root, rest) = work_dir.and_then(|work_dir| in_volume(work_dir, &run, &root, rest)).unwrap_or((root, rest));
    let rest = if rest.as_os_str().is_empty() { Path::new(".") } else { rest };
    let opened = openat2(&root, rest, OpenHow::new().flags(flags).resolve(resolve));
    match opened {
        Ok(file) => Ok(File::from(file)),
        Err(Errno::EXDEV) => Err(FileError::Outside(path.to_string())),
        Err(error) => Err(FileError::of(path, &error.into())),
    }
}

/// The persistent volume of a running container that holds `path`, and the path within it. A shared volume of another user
/// does not count, because the sandbox's owner could then read more than the task can.
fn in_volume<'a>(work_dir: &WorkDir, id: &ContainerId, sandbox: &File, path: &'a Path) -> Option<(File, &'a Path)> {
    let entry = work_dir.table.get(id).ok().filter(|entry| entry.state.outcome.is_none())?;
    let volumes = volume_persistent::volumes(&work_dir.path, &entry.state.allocation.resources);
    let (volume, rest) = volumes.iter().find_map(|volume| Some((volume, path.strip_prefix(&volume.target).ok()?)))?;
    let (volume, owner) = (File::open(&volume.source).ok()?, sandbox.metadata().ok()?.uid());
    (owner == 0 || owner == volume.metadata().ok()?.uid()).then_some((volume, rest))
}

/// See [`crate::host::Sandboxes::read`].
pub(crate) fn read(
    work_dir: Option<&WorkDir>,
    path: &SandboxPath,
    offset: Option<u64>,
    length: usize,
) -> Result<Chunk, FileError> {
    let length = length.min(READ_MAX);
    let is_stream = STREAMS.contains(&path.rest.rsplit('/').next().unwrap_or_default());
    let open_by_age = |age| {
        let path = SandboxPath { rest: rotated::name(&path.rest, age), ..path.clone() };
        open(work_dir, &path, OFlag::empty()).ok()
    };
    let find = |offset| if is_stream { rotated::find(open_by_age, offset) } else { None };
    let (file, start) = match find(offset) {
        Some(found) => found,
        None => (open(work_dir, path, OFlag::empty())?, 0),
    };
    let mut chunk = read_file(path, &file, offset.map(|offset| offset.saturating_sub(start)), length)?;
    chunk.offset = chunk.offset.saturating_add(start);
    // The chunk continues in the newer files.
    while offset.is_some() && chunk.data.len() < length {
        let end = chunk.offset.saturating_add(chunk.data.len() as u64);
        let Some((newer, _)) = find(Some(end)).filter(|(_, start)| *start == end) else { break };
        let more = read_file(path, &newer, Some(0), length - chunk.data.len())?.data;
        if more.is_empty() {
            break;
        }
        chunk.data.extend(more);
    }
    Ok(chunk)
}

fn read_file(path: &SandboxPath, file: &File, offset: Option<u64>, length: usize) -> Result<Chunk, FileError> {
    let metadata = file.metadata().map_err(|error| FileError::of(path, &error))?;
    if !metadata.is_file() {
        return Err(FileError::NotAFile(path.to_string()));
    }
    let Some(offset) = offset.filter(|offset| *offset < metadata.len()) else {
        return Ok(Chunk { data: Vec::new(), offset: metadata.len() });
    };
    let mut data = vec![0; length];
    let mut filled = 0;
    while filled < data.len() {
        match file.read_at(&mut data[filled..], offset.saturating_add(filled as u64)) {
            Ok(0) => break,
            Ok(more) => filled += more,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(FileError::of(path, &error)),
        }
    }
    data.truncate(filled);
    Ok(Chunk { data, offset })
}

/// See [`crate::host::Sandboxes::browse`].
pub(crate) fn browse(work_dir: Option<&WorkDir>, path: &SandboxPath) -> Result<Vec<Entry>, FileError> {
    let folder = open(work_dir, path, OFlag::O_DIRECTORY)?;
    let listed = fs::read_dir(format!("/proc/self/fd/{}", folder.as_raw_fd()));
    let mut entries = Vec::new();
    for entry in listed.map_err(|error| FileError::of(path, &error))? {
        let entry = entry.map_err(|error| FileError::of(path, &error))?;
        // An entry that vanishes meanwhile is left out.
        let Ok(metadata) = entry.metadata() else { continue };
        let name = entry.file_name().to_string_lossy().into_owned();
        entries.push(Entry {
            path: if path.rest.is_empty() { name } else { format!("{}/{name}", path.rest.trim_end_matches('/')) },
            size: metadata.len(),
            nlink: metadata.nlink(),
            mtime: metadata.mtime(),
            mode: metadata.mode(),
            uid: metadata.uid(),
            gid: metadata.gid(),
        });
    }
    entries.sort_by(|one, two| one.path.cmp(&two.path));
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use mesos_protocol::ids::{AgentId, ExecutorId, FrameworkId};

    use super::*;

    fn sandbox(work_dir: &Path, run: &str) -> Sandbox {
        Sandbox {
            work_dir: work_dir.to_owned(),
            agent_id: AgentId::new("c-S1").unwrap(),
            framework_id: FrameworkId::new("c-0001").unwrap(),
            executor_id: ExecutorId::new("web.1").unwrap(),
            container_id: ContainerId::new(run).unwrap(),
        }
    }

    fn path(sandbox: &Sandbox, run: Option<&str>, rest: &str) -> SandboxPath {
        SandboxPath {
            work_dir: sandbox.work_dir.clone(),
            agent_id: sandbox.agent_id.clone(),
            framework_id: sandbox.framework_id.clone(),
            executor_id: sandbox.executor_id.clone(),
            container_id: run.map(|run| ContainerId::new(run).unwrap()),
            rest: rest.into(),
        }
    }

    #[test]
    fn a_sandbox_is_closed_to_others_and_the_newest_is_called_latest() {
        let dir = tempfile::tempdir().unwrap();
        for run in ["run-1", "run-2"] {
            make(&sandbox(dir.path(), run), None).unwrap();
        }
        let newest = sandbox(dir.path(), "run-2");
        assert_eq!(fs::metadata(newest.path()).unwrap().mode() & 0o7777, 0o750);
        assert_eq!(fs::read_link(newest.runs().join("latest")).unwrap(), PathBuf::from("run-2"));
        assert_eq!(fs::read_link(dir.path().join("slaves/latest")).unwrap(), PathBuf::from("c-S1"));
        let again = make(&newest, None).unwrap_err();
        assert_eq!(again.kind(), io::ErrorKind::AlreadyExists);
    }

    #[test]
    fn principal_is_recorded_for_each_run() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = ["run-1", "run-2"].map(|run| sandbox(dir.path(), run));
        for (sandbox, name) in [(&first, "eng/ci/"), (&second, "no\0link")] {
            make(sandbox, None).unwrap();
            record_principal(&sandbox.path(), name);
        }
        let stdout = path(&first, Some("run-1"), "stdout");
        assert_eq!(principal(&stdout).as_deref(), Some("eng/ci/"));
        assert_eq!(principal(&path(&first, None, "stdout")), None);
        forget_owner(&first.path());
        assert_eq!(principal(&stdout), None);
    }

    #[test]
    fn batch_user_is_recorded_until_the_sandbox_goes() {
        let dir = tempfile::tempdir().unwrap();
        let sandbox = sandbox(dir.path(), "run-1");
        make(&sandbox, None).unwrap();
        let stdout = path(&sandbox, None, "stdout");
        record_batch_user(&sandbox.path(), "ann").unwrap();
        assert_eq!(batch_user(&stdout).unwrap().as_deref(), Some("ann"));
        forget_owner(&sandbox.path());
        assert_eq!(batch_user(&stdout).unwrap(), None);
    }

    #[test]
    fn files_are_read_by_offset_in_bounded_pieces() {
        let dir = tempfile::tempdir().unwrap();
        let sandbox = sandbox(dir.path(), "run-1");
        make(&sandbox, None).unwrap();
        fs::write(sandbox.path().join("stdout"), vec![b'x'; 2 * READ_MAX]).unwrap();
        let stdout = path(&sandbox, None, "stdout");
        assert_eq!(read(None, &stdout, None, 10).unwrap(), Chunk { data: vec![], offset: 2 * READ_MAX as u64 });
        assert_eq!(read(None, &stdout, Some(3), 4).unwrap(), Chunk { data: b"xxxx".to_vec(), offset: 3 });
        assert_eq!(read(None, &stdout, Some(0), usize::MAX).unwrap().data.len(), READ_MAX);
        assert_eq!(read(None, &stdout, Some(u64::MAX - 1), 4).unwrap_or_else(|_| Chunk::default()).data, b"");
        assert!(matches!(read(None, &path(&sandbox, Some("run-9"), "stdout"), Some(0), 1), Err(FileError::Missing(_))));
        assert!(matches!(read(None, &path(&sandbox, None, ""), Some(0), 1), Err(FileError::NotAFile(_))));
        let names: Vec<_> = browse(None, &path(&sandbox, None, "")).unwrap().into_iter().map(|entry| entry.path).collect();
        assert_eq!(names, ["stdout"]);
    }

    #[test]
    fn links_that_a_task_planted_do_not_lead_out_of_its_sandbox() {
        let dir = tempfile::tempdir().unwrap();
        let sandbox = sandbox(dir.path(), "run-1");
        make(&sandbox, None).unwrap();
        fs::write(dir.path().join("secret"), "s").unwrap();
        fs::write(sandbox.path().join("mine"), "m").unwrap();
        symlink("/etc/passwd", sandbox.path().join("absolute")).unwrap();
        symlink("../../../../../../../../../secret", sandbox.path().join("relative")).unwrap();
        symlink("mine", sandbox.path().join("inside")).unwrap();
        nix::unistd::mkfifo(&sandbox.path().join("pipe"), nix::sys::stat::Mode::S_IRUSR).unwrap();
        for outside in ["absolute", "relative", "../run-1/mine", "/etc/passwd"] {
            let error = read(None, &path(&sandbox, None, outside), Some(0), 1).unwrap_err();
            assert!(matches!(error, FileError::Outside(_)), "{outside}: {error}");
        }
        assert_eq!(read(None, &path(&sandbox, None, "inside"), Some(0), 1).unwrap().data, b"m");
        assert!(matches!(read(None, &path(&sandbox, None, "pipe"), Some(0), 1), Err(FileError::NotAFile(_))));
    }
}
