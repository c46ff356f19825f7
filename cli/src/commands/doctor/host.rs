//! Checks of this host.
#![allow(clippy::disallowed_methods, reason = "these checks measure the real machine")]

use std::{
    fs,
    io::{self, Read, Write},
    os::unix::net::UnixStream,
    path::Path,
    time::{Duration, Instant},
};

use libprocess::time::{millis, secs};
use nix::sys::{
    resource::{Resource, getrlimit},
    statvfs::statvfs,
};

use super::Finding;
use crate::args::ShownFlags;

/// Masters and agents sync before they acknowledge, so each task waits for several syncs.
const SLOW_SYNC: Duration = millis(50);
const SYNCS: usize = 9;

const MIN_FREE_BYTES: u64 = 1 << 30;

fn flag<'a>(flags: &'a ShownFlags, name: &str) -> &'a str {
    flags.get(name).map_or("", String::as_str)
}

pub(super) fn descriptors(agents: usize) -> Finding {
    // A master probes at most 1,024 agents, with a sixteenth of its descriptors.
    let needed = (16 * agents as u64).clamp(4096, 16_384);
    match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok((_, hard)) if hard >= needed => Finding::ok("descriptors", format!("the hard limit is {hard} open files")),
        Ok((_, hard)) => Finding::warning(
            "descriptors",
            format!("a daemon started from this shell may open only {hard} files"),
            format!("raise the limit to at least {needed}: `ulimit -Hn` as root, or LimitNOFILE in the systemd unit"),
        ),
        Err(error) => Finding::error("descriptors", format!("cannot read the limit on open files: {error}")),
    }
}

pub(super) fn cgroups(agent: &ShownFlags) -> Option<Finding> {
    let (hierarchy, isolation) = (Path::new(agent.get("cgroups_hierarchy")?), flag(agent, "isolation"));
    let unified = fs::read_to_string(hierarchy.join("cgroup.controllers")).ok();
    let exists = |name: &&str| match &unified {
        Some(controllers) => controllers.split_whitespace().any(|known| known == *name),
        None => hierarchy.join(name).join("cgroup.procs").exists(),
    };
    let missing: Vec<_> = ["cpu", "memory"].into_iter().filter(|name| !exists(name)).collect();
    let (wanted, version) = (isolation.contains("cgroups/"), if unified.is_some() { 2 } else { 1 });
    let place = if unified.is_some() { hierarchy.to_owned() } else { hierarchy.join("memory") };
    let read_only = statvfs(&place).is_ok_and(|found| found.flags().contains(nix::sys::statvfs::FsFlags::ST_RDONLY));
    let hierarchy = hierarchy.display();
    let report = |message: String, fix: &str| match wanted {
        true => Finding::failed("cgroups", message, fix),
        false => Finding::warning("cgroups", message, fix),
    };
    Some(if !missing.is_empty() {
        let fix = "mount cgroups there or set --cgroups_hierarchy, and remove cgroup_disable from the kernel command line";
        report(format!("{hierarchy} lacks the controller {}", missing.join(" and ")), fix)
    } else if read_only {
        report(format!("{hierarchy} is read-only"), "run the agent's container with --privileged and --cgroupns=host")
    } else if !wanted && !isolation.is_empty() {
        let message = "an agent with this host's settings enforces no CPU or memory limits".to_owned();
        report(message, "add cgroups/cpu,cgroups/mem to --isolation, and run it as root")
    } else {
        Finding::ok("cgroups", format!("cgroup v{version} at {hierarchy} has the cpu and memory controllers"))
    })
}

/// `None` unless the agent is set to use Docker.
pub(super) fn docker(agent: &ShownFlags) -> Option<Finding> {
    flag(agent, "containerizers").contains("docker").then_some(())?;
    let (client, socket) = (flag(agent, "docker"), flag(agent, "docker_socket"));
    let path = if client.contains('/') { ".".into() } else { std::env::var_os("PATH").unwrap_or_default() };
    if !std::env::split_paths(&path).any(|directory| directory.join(client).is_file()) {
        let fix = "install Docker, set --docker, or remove docker from --containerizers";
        return Some(Finding::failed("docker", format!("cannot find the Docker client {client:?}"), fix));
    }
    Some(match ping(socket) {
        Ok(()) => Finding::ok("docker", format!("the engine at {socket} answers")),
        Err(error) => Finding::failed(
            "docker",
            format!("the engine at {socket} does not answer: {error}"),
            match error.kind() {
                io::ErrorKind::PermissionDenied => "run the agent and this command as root, or in the group docker",
                _ => "start Docker, or set --docker_socket",
            },
        ),
    })
}

fn ping(socket: &str) -> io::Result<()> {
    let mut stream = UnixStream::connect(socket)?;
    stream.set_read_timeout(Some(secs(5)))?;
    stream.write_all(b"GET /_ping HTTP/1.0\r\n\r\n")?;
    let mut status = [0; 12];
    stream.read_exact(&mut status)?;
    if status.ends_with(b" 200") { Ok(()) } else { Err(io::Error::other("its reply is not 200 OK")) }
}

pub(super) fn disk(work_dir: &Path) -> Finding {
    // A daemon creates its work directory at its first start.
    let directory = work_dir.ancestors().find(|path| path.exists()).unwrap_or(work_dir);
    let work_dir = work_dir.display();
    let measured = median_sync(directory).and_then(|sync| {
        let space = statvfs(directory)?;
        Ok((sync, space.blocks_available() * space.fragment_size()))
    });
    match measured {
        Err(error) => Finding::failed(
            "disk",
            format!("cannot write to {work_dir}: {error}"),
            "run this command as the daemon's user, free space, or set another --work_dir",
        ),
        Ok((sync, _)) if sync > SLOW_SYNC => Finding::warning(
            "disk",
            format!("a synced write to {work_dir} takes {sync:.0?}, which delays task launches and elections"),
            "put --work_dir on a local SSD that no busy task writes to",
        ),
        Ok((_, free)) if free < MIN_FREE_BYTES => Finding::warning(
            "disk",
            format!("{work_dir} has only {} MB free", free >> 20),
            "free space, or lower the agent's --gc_delay",
        ),
        Ok((sync, free)) => Finding::ok("disk", format!("{work_dir} syncs in {sync:.1?} and has {} GB free", free >> 30)),
    }
}

fn median_sync(directory: &Path) -> io::Result<Duration> {
    let mut file = tempfile::tempfile_in(directory)?;
    let mut sync = |_| {
        let start = Instant::now();
        file.write_all(&[1; 4096]).and_then(|()| file.sync_data()).map(|()| start.elapsed())
    };
    let mut times = (0..SYNCS).map(&mut sync).collect::<io::Result<Vec<_>>>()?;
    times.sort();
    Ok(times[SYNCS / 2])
}
