//! Kills the processes of a container whose supervisor is gone.
//!
//! A process belongs to the container if it descends from the executor, has the container id in its environment, or has the
//! container's pipe as its stdout or stderr. Opening files in the sandbox does not count.

use std::{fs, io, time::Duration};

use libprocess::os::process::{self, ProcessInfo, kill_tree, reap_orphans};
use mesos_protocol::ids::ContainerId;

use crate::{process::CONTAINER_ID, record::Record};

const KILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Blocks until the processes are gone.
pub(crate) fn kill(id: &ContainerId, record: &Record) -> io::Result<()> {
    let variable = format!("{CONTAINER_ID}={id}");
    let pipes = record.processes.iter().flat_map(|processes| processes.pipes);
    let pipes: Vec<_> = pipes.map(|inode| format!("pipe:[{inode}]")).collect();
    let is_member = |info: &ProcessInfo| {
        let pid = info.id.pid;
        pid as u32 != std::process::id()
            && !info.has_ended()
            && (record.executor == Some(info.id) || has_variable(pid, &variable) || writes_to(pid, &pipes))
    };
    loop {
        reap_orphans(&[])?;
        let members: Vec<_> = process::all()?.into_iter().filter(is_member).collect();
        if members.is_empty() {
            return Ok(());
        }
        for member in members {
            kill_tree(member.id, KILL_TIMEOUT)?;
        }
    }
}

/// Whether a process has the container's id in its environment.
pub(crate) fn exist(id: &ContainerId) -> io::Result<bool> {
    let variable = format!("{CONTAINER_ID}={id}");
    Ok(process::all()?.iter().any(|info| has_variable(info.id.pid, &variable)))
}

fn has_variable(pid: i32, variable: &str) -> bool {
    let environment = fs::read(format!("/proc/{pid}/environ")).unwrap_or_default();
    environment.split(|byte| *byte == 0).any(|entry| entry == variable.as_bytes())
}

fn writes_to(pid: i32, pipes: &[String]) -> bool {
    let mut outputs = [1, 2].into_iter().filter_map(|fd| fs::read_link(format!("/proc/{pid}/fd/{fd}")).ok());
    outputs.any(|output| pipes.iter().any(|pipe| output.as_os_str() == pipe.as_str()))
}
