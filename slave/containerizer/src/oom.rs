//! Detects that a cgroup has run out of memory. The supervisor does this, so it works while the agent is down.

use std::{
    cell::Cell,
    fs::File,
    io,
    os::{
        fd::{AsFd, AsRawFd},
        unix::fs::FileExt,
    },
    path::Path,
};

use mesos_protocol::{resources::Resources, status::Reason, values::MiB};
use nix::{
    poll::{PollFd, PollFlags},
    sys::eventfd::{EfdFlags, EventFd},
};

use crate::{
    cgroup::{self, Cgroup, Table},
    control::Limitation,
    record::cannot,
};

/// v1 shows the absence of a limit as a number just below 2^63.
const UNLIMITED: u64 = 1 << 62;

pub(crate) struct OomWatch {
    cgroup: Cgroup,
    /// In v2, the event is counted where the limit was hit, which can be the cgroup or its leaf.
    files: Vec<File>,
    /// Only in v1.
    event: Option<OomEvents>,
}

/// In v1, a cgroup is also notified when an ancestor runs out of memory. Its parent is then notified too, and earlier.
struct OomEvents {
    own: EventFd,
    parent: EventFd,
    /// Notifications of the parent that the cgroup has yet to get.
    inherited: Cell<u64>,
}

impl OomEvents {
    fn open(directory: &Path) -> io::Result<OomEvents> {
        let own = subscribe(directory)?;
        let parent = subscribe(&directory.join(".."))?;
        Ok(OomEvents { own, parent, inherited: Cell::new(0) })
    }

    /// Consumes the notifications, and returns whether one was not for an ancestor.
    fn take_own(&self) -> bool {
        let Ok(count) = self.own.read() else { return false };
        let inherited = self.inherited.get() + self.parent.read().unwrap_or(0);
        self.inherited.set(inherited.saturating_sub(count));
        count > inherited
    }
}

fn subscribe(directory: &Path) -> io::Result<EventFd> {
    let path = directory.join("memory.oom_control");
    let control = File::open(&path).map_err(cannot("open", &path))?;
    let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
    cgroup::write(&directory.join("cgroup.event_control"), &format!("{} {}", event.as_raw_fd(), control.as_raw_fd()))?;
    Ok(event)
}

impl OomWatch {
    pub(crate) fn open(cgroup: &Cgroup) -> io::Result<OomWatch> {
        let name = cgroup.by_version("memory.oom_control", "memory.events.local");
        let open = |path: &Path| File::open(path).map_err(cannot("open", path));
        let path = cgroup.file(name);
        let mut files = vec![open(&path)?];
        files.extend(cgroup.limited_leaf().map(|leaf| open(&leaf.file(name))).transpose()?);
        let event = (!cgroup.unified).then(|| OomEvents::open(&cgroup.directory("memory"))).transpose()?;
        Ok(OomWatch { cgroup: cgroup.clone(), files, event })
    }

    pub(crate) fn pollables(&self) -> Vec<PollFd<'_>> {
        match &self.event {
            Some(event) => vec![PollFd::new(event.own.as_fd(), PollFlags::POLLIN)],
            None => self.files.iter().map(|file| PollFd::new(file.as_fd(), PollFlags::POLLPRI)).collect(),
        }
    }

    /// Consumes the pending notification. The kernel counts an OOM before it kills, so no victim is seen earlier.
    pub(crate) fn check(&self) -> Option<Limitation> {
        let cgroup = &self.cgroup;
        let limit = || cgroup.number(cgroup.by_version("memory.limit_in_bytes", "memory.max"));
        let peak = || cgroup.number(cgroup.by_version("memory.max_usage_in_bytes", "memory.peak")).or_else(limit);
        let exceeded = match &self.event {
            // The event also fires when the cgroup is removed.
            Some(event) => {
                let failed = |file| cgroup.number(file) > Some(0);
                event.take_own() && (failed("memory.failcnt") || failed("memory.memsw.failcnt") || peak() >= limit())
            }
            None => self.has_counted("oom"),
        };
        if !exceeded {
            // A container without a limit is among the first that the kernel kills when the host's memory runs out.
            if !self.has_counted("oom_kill") || limit().is_some_and(|limit| limit < UNLIMITED) {
                return None;
            }
            let peak = peak().unwrap_or(0).div_ceil(1 << 20);
            let message =
                format!("The host ran out of memory, and this task had no limit; raise its mem. Maximum Used: {peak}MB");
            return Some(Limitation::new(Reason::ContainerLimitationMemory, message, Resources::none().mem(MiB(peak))));
        }
        let (limit, peak) = (limit()? >> 20, peak()?.div_ceil(1 << 20));
        let message = format!("Memory limit exceeded: Requested: {limit}MB Maximum Used: {peak}MB");
        Some(Limitation::new(Reason::ContainerLimitationMemory, message, Resources::none().mem(MiB(peak))))
    }

    fn has_counted(&self, event: &str) -> bool {
        self.files.iter().any(|file| count(file, event) > Some(0))
    }
}

fn count(file: &File, event: &str) -> Option<u64> {
    let mut text = [0; 512];
    let length = file.read_at(&mut text, 0).ok()?;
    Table(String::from_utf8_lossy(&text[..length]).into_owned()).get(event)
}
