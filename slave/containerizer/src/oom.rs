//! Detects that a cgroup has run out of memory. The supervisor does this, so it works while the agent is down.

use std::{
    fs::File,
    io,
    os::{
        fd::{AsFd, AsRawFd},
        unix::fs::FileExt,
    },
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

pub(crate) struct OomWatch {
    cgroup: Cgroup,
    file: File,
    /// Only in v1.
    event: Option<EventFd>,
}

impl OomWatch {
    pub(crate) fn open(cgroup: &Cgroup) -> io::Result<OomWatch> {
        let path = cgroup.file(cgroup.by_version("memory.oom_control", "memory.events.local"));
        let file = File::open(&path).map_err(cannot("open", &path))?;
        let event = (!cgroup.unified).then(|| EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK));
        let event = event.transpose()?;
        if let Some(event) = &event {
            let subscription = format!("{} {}", event.as_raw_fd(), file.as_raw_fd());
            cgroup::write(&path.with_file_name("cgroup.event_control"), &subscription)?;
        }
        Ok(OomWatch { cgroup: cgroup.clone(), file, event })
    }

    pub(crate) fn pollable(&self) -> PollFd<'_> {
        match &self.event {
            Some(event) => PollFd::new(event.as_fd(), PollFlags::POLLIN),
            None => PollFd::new(self.file.as_fd(), PollFlags::POLLPRI),
        }
    }

    /// Consumes the pending notification. The kernel counts an OOM before it kills, so no victim is seen earlier.
    pub(crate) fn check(&self) -> Option<Limitation> {
        let cgroup = &self.cgroup;
        let limit = || cgroup.number(cgroup.by_version("memory.limit_in_bytes", "memory.max"));
        let peak = || cgroup.number(cgroup.by_version("memory.max_usage_in_bytes", "memory.peak")).or_else(limit);
        let exceeded = match &self.event {
            // The event also fires for the limit of an ancestor.
            Some(event) => {
                let failed = |file| cgroup.number(file) > Some(0);
                event.read().is_ok() && (failed("memory.failcnt") || failed("memory.memsw.failcnt") || peak() >= limit())
            }
            None => {
                let mut text = [0; 512];
                let length = self.file.read_at(&mut text, 0).ok()?;
                Table(String::from_utf8_lossy(&text[..length]).into_owned()).get("oom") > Some(0)
            }
        };
        if !exceeded {
            return None;
        }
        let (limit, peak) = (limit()? >> 20, peak()?.div_ceil(1 << 20));
        let message = format!("Memory limit exceeded: Requested: {limit}MB Maximum Used: {peak}MB");
        Some(Limitation::new(Reason::ContainerLimitationMemory, message, Resources::none().mem(MiB(peak))))
    }
}
