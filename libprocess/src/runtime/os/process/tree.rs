//! Finds the members of a process tree through `/proc`, and kills them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, fs, io,
    os::fd::AsFd,
    thread,
    time::{Duration, Instant},
};

use nix::{
    errno::Errno,
    sys::{
        signal::Signal,
        wait::{WaitPidFlag, WaitStatus, waitpid},
    },
    unistd::Pid,
};
use serde::{Deserialize, Serialize};

use super::sys;

/// A pid with its start time, which guards against pid reuse.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct ProcessId {
    /// The pid.
    pub pid: i32,
    /// The start time, in clock ticks since boot.
    pub started: u64,
}

impl fmt::Display for ProcessId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.pid)
    }
}

/// A process's entry in `/proc`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ProcessInfo {
    /// The process's identity.
    pub id: ProcessId,
    /// The parent's pid.
    pub parent: i32,
    /// The process group id.
    pub group: i32,
    /// The session id.
    pub session: i32,
    /// `R`, `S`, `T`, `Z` ….
    pub state: char,
    /// The program name, truncated by the kernel to 15 bytes.
    pub name: String,
}

impl ProcessInfo {
    /// Whether the process is a zombie or dead.
    pub fn has_ended(&self) -> bool {
        matches!(self.state, 'Z' | 'X' | 'x')
    }
}

/// Looks up a pid. Returns `None` if no such process exists.
///
/// # Errors
/// `/proc` cannot be read.
pub fn look_up(pid: i32) -> io::Result<Option<ProcessInfo>> {
    match fs::read(format!("/proc/{pid}/stat")) {
        Ok(stat) => parse(&String::from_utf8_lossy(&stat)).map(Some),
        // ESRCH: it ended between open and read.
        Err(error) if error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(libc::ESRCH) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads a line of `/proc/PID/stat`: `pid (name) state ppid pgrp session … starttime`, where the name may hold anything.
fn parse(stat: &str) -> io::Result<ProcessInfo> {
    let bad = || io::Error::new(io::ErrorKind::InvalidData, format!("cannot parse a line of /proc: {stat:?}"));
    let (head, tail) = stat.rsplit_once(')').ok_or_else(bad)?;
    let (pid, name) = head.split_once(" (").ok_or_else(bad)?;
    let fields: Vec<&str> = tail.split_whitespace().collect();
    let number = |at: usize| fields.get(at).and_then(|field| field.parse::<i32>().ok()).ok_or_else(bad);
    let started = fields.get(19).and_then(|field| field.parse().ok()).ok_or_else(bad)?;
    let state = match fields.first().and_then(|field| field.chars().next()).ok_or_else(bad)? {
        // The main thread called `pthread_exit`, and the other threads still run.
        'Z' if number(17)? > 1 => 'S',
        state => state,
    };
    Ok(ProcessInfo {
        id: ProcessId { pid: pid.parse().map_err(|_| bad())?, started },
        state,
        parent: number(1)?,
        group: number(2)?,
        session: number(3)?,
        name: name.to_owned(),
    })
}

/// This process.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn me() -> io::Result<ProcessId> {
    let own = look_up(std::process::id() as i32)?;
    own.map(|info| info.id).ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "this process is not in /proc"))
}

/// All visible processes, by pid.
///
/// A process can fork and exit during the scan, so new pids are scanned until none appear. Any live process that is still
/// missed was started by one that is listed.
///
/// # Errors
/// `/proc` cannot be read.
pub fn all() -> io::Result<Vec<ProcessInfo>> {
    let mut found = Vec::new();
    let mut newest = newest()?;
    for entry in fs::read_dir("/proc")? {
        let name = entry?.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse().ok()) else { continue };
        found.extend(look_up(pid)?);
    }
    loop {
        let before = std::mem::replace(&mut newest, self::newest()?);
        if newest == before {
            break;
        }
        if newest < before {
            // The pids have wrapped around, which is rare.
            return all();
        }
        for pid in before + 1..=newest {
            if !is_thread(pid) {
                found.extend(look_up(pid)?);
            }
        }
    }
    found.sort_by_key(|info| info.id);
    found.dedup_by_key(|info| info.id);
    Ok(found)
}

/// The most recently allocated pid or thread id.
fn newest() -> io::Result<i32> {
    let load = fs::read_to_string("/proc/loadavg")?;
    let last = load.split_whitespace().next_back().and_then(|last| last.parse().ok());
    last.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, format!("cannot parse /proc/loadavg: {load:?}")))
}

/// Whether `pid` is a non-main thread. `/proc` has entries for these, but does not list them.
fn is_thread(pid: i32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let process = status.lines().find_map(|line| line.strip_prefix("Tgid:"));
    process.is_some_and(|process| process.trim() != pid.to_string())
}

/// All processes below `root`, itself not included, parents before children.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn descendants(root: ProcessId) -> io::Result<Vec<ProcessInfo>> {
    Ok(members(root, all()?, false))
}

/// `root`, all processes below it, and all that are still in a session or group that `root` leads, also when their
/// parents are gone.
///
/// # Errors
/// When `/proc` cannot be read.
pub fn tree(root: ProcessId) -> io::Result<Vec<ProcessInfo>> {
    Ok(members(root, all()?, true))
}

/// `with_root` includes the root itself, and the members of its session and group.
fn members(root: ProcessId, all: Vec<ProcessInfo>, with_root: bool) -> Vec<ProcessInfo> {
    let holder = all.iter().find(|info| info.id.pid == root.pid);
    // A pid is not reused while a session or group with that id has members. If another process has it, the session is
    // empty.
    if holder.is_some_and(|info| info.id.started != root.started) {
        return Vec::new();
    }
    let mut by_parent: BTreeMap<i32, Vec<&ProcessInfo>> = BTreeMap::new();
    for info in &all {
        by_parent.entry(info.parent).or_default().push(info);
    }
    let own = std::process::id() as i32;
    let leads = |info: &&ProcessInfo| info.session == root.pid || info.group == root.pid;
    let mut found: Vec<&ProcessInfo> = match with_root {
        true => holder.into_iter().chain(all.iter().filter(leads)).collect(),
        false => by_parent.get(&root.pid).cloned().unwrap_or_default(),
    };
    let mut seen = BTreeSet::new();
    found.retain(|info| seen.insert(info.id.pid) && info.id.pid != own);
    let mut at = 0;
    while at < found.len() {
        for child in by_parent.get(&found[at].id.pid).into_iter().flatten() {
            if child.id.pid != own && seen.insert(child.id.pid) {
                found.push(child);
            }
        }
        at += 1;
    }
    found.into_iter().cloned().collect()
}

/// Sends a signal to exactly that process; false if it is gone.
///
/// # Errors
/// This process lacks permission to signal the target.
pub fn signal(id: ProcessId, signal: Signal) -> io::Result<bool> {
    let same = || Ok::<_, io::Error>(look_up(id.pid)?.is_some_and(|info| info.id == id && !info.has_ended()));
    let sent = match sys::pidfd_open(id.pid) {
        // Checked after opening, so that the pidfd refers to the process that was checked.
        Ok(_) if !same()? => return Ok(false),
        Ok(pidfd) => sys::pidfd_signal(pidfd.as_fd(), signal as i32),
        Err(error) if error.raw_os_error() == Some(libc::ESRCH) => return Ok(false),
        // Kernels before 5.3 have no pidfds.
        Err(_) if !same()? => return Ok(false),
        Err(_) => nix::sys::signal::kill(Pid::from_raw(id.pid), signal).map_err(io::Error::from),
    };
    match sent {
        Ok(()) => Ok(true),
        Err(error) if error.raw_os_error() == Some(libc::ESRCH) => Ok(false),
        Err(error) => Err(io::Error::new(error.kind(), format!("{signal} could not be sent to process {id}: {error}"))),
    }
}

/// Signals every member of [`tree`] once, and returns their number.
///
/// # Errors
/// `/proc` cannot be read, or a member cannot be signalled. The others still get the signal.
pub fn signal_tree(root: ProcessId, with: Signal) -> io::Result<usize> {
    signal_each(&tree(root)?, with)
}

fn signal_each(members: &[ProcessInfo], with: Signal) -> io::Result<usize> {
    let (mut sent, mut failed) = (0, None);
    for member in members.iter().filter(|member| !member.has_ended()) {
        match signal(member.id, with) {
            Ok(true) => sent += 1,
            Ok(false) => {}
            Err(error) => failed = Some(error),
        }
    }
    failed.map_or(Ok(sent), Err)
}

/// Kills `root` and its [`tree`], waits for them to exit, and returns their number. Members are stopped first, so none
/// escapes by forking. Blocks: call it through [`super::super::blocking`].
///
/// # Errors
/// A member cannot be signalled or outlives the timeout.
pub fn kill_tree(root: ProcessId, timeout: Duration) -> io::Result<usize> {
    kill_all(|| tree(root), timeout)
}

/// Like [`kill_tree`], but spares the root. A subreaper calls this before it exits.
///
/// # Errors
/// See [`kill_tree`].
pub fn kill_descendants(root: ProcessId, timeout: Duration) -> io::Result<usize> {
    if root.pid == std::process::id() as i32 && !has_children() {
        return Ok(0);
    }
    kill_all(|| descendants(root), timeout)
}

fn kill_all(find: impl Fn() -> io::Result<Vec<ProcessInfo>>, timeout: Duration) -> io::Result<usize> {
    let until = Instant::now() + timeout;
    let mut killed = BTreeSet::new();
    loop {
        let held = freeze(&find, until)?;
        if held.is_empty() && killed.is_empty() {
            return Ok(0);
        }
        signal_each(&held, Signal::SIGKILL)?;
        killed.extend(held.iter().map(|info| info.id));
        // Killed processes may take a moment to end, and those whose parent is gone are found again below the sub-reaper.
        let left: Vec<_> = find()?.into_iter().filter(|info| !info.has_ended()).collect();
        if left.is_empty() {
            let going =
                killed.iter().any(|id| matches!(look_up(id.pid), Ok(Some(info)) if info.id == *id && !info.has_ended()));
            if !going {
                return Ok(killed.len());
            }
        }
        if Instant::now() >= until {
            let left: Vec<_> = left.iter().map(|info| format!("{} ({})", info.id, info.name)).collect();
            return Err(io::Error::new(
                io::ErrorKind::TimedOut,
                format!("processes are left after {timeout:?}: {}", left.join(", ")),
            ));
        }
        thread::sleep(Duration::from_millis(1));
    }
}

/// Stops members until a scan finds no new one, so that none is left to fork.
fn freeze(find: &impl Fn() -> io::Result<Vec<ProcessInfo>>, until: Instant) -> io::Result<Vec<ProcessInfo>> {
    let mut stopped = BTreeSet::new();
    loop {
        let mut members = find()?;
        members.retain(|info| !info.has_ended());
        let new: Vec<_> = members.iter().filter(|info| stopped.insert(info.id)).cloned().collect();
        if new.is_empty() || Instant::now() >= until {
            return Ok(members);
        }
        signal_each(&new, Signal::SIGSTOP)?;
    }
}

/// Whether this process has children, including zombies. Does not scan `/proc`.
pub fn has_children() -> bool {
    peek_zombie() != Err(Errno::ECHILD)
}

fn peek_zombie() -> nix::Result<WaitStatus> {
    nix::sys::wait::waitid(nix::sys::wait::Id::All, WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT)
}

/// Reaps adopted orphans. Skips children started by [`super::Launch`] and those in `except`.
///
/// # Errors
/// `/proc` cannot be read.
pub fn reap_orphans(except: &[i32]) -> io::Result<Vec<(i32, WaitStatus)>> {
    let own = std::process::id() as i32;
    let _none_starts = super::wait::starting();
    let mut reaped = Vec::new();
    if matches!(peek_zombie(), Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD)) {
        return Ok(reaped);
    }
    for info in all()? {
        let pid = info.id.pid;
        if info.parent != own || !info.has_ended() || except.contains(&pid) || super::wait::is_awaited(pid) {
            continue;
        }
        match waitpid(Pid::from_raw(pid), Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::StillAlive) | Err(Errno::ECHILD) => {}
            Ok(status) => reaped.push((pid, status)),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(reaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(pid: i32, parent: i32, session: i32) -> ProcessInfo {
        let id = ProcessId { pid, started: u64::from(pid as u32) };
        ProcessInfo { id, parent, group: session, session, state: 'S', name: "p".into() }
    }

    fn pids(found: Vec<ProcessInfo>) -> Vec<i32> {
        found.into_iter().map(|info| info.id.pid).collect()
    }

    const STAT: &str = "12 (a) b (c) S 1 12 12 0 -1 4194560 1 0 0 0 0 0 0 0 20 0 1 0 998877 0 0";

    #[test]
    fn a_name_may_hold_parentheses_and_blanks() {
        let parsed = parse(STAT).unwrap();
        assert_eq!((parsed.name.as_str(), parsed.state, parsed.parent), ("a) b (c", 'S', 1));
        assert_eq!(parsed.id, ProcessId { pid: 12, started: 998_877 });
        assert!(parse("12 (a").is_err() && parse("").is_err());
    }

    #[test]
    fn mutated_lines_of_proc_are_read_or_refused() {
        crate::mutations::mutate_text(&[STAT], |stat| parse(stat).is_ok());
    }

    #[test]
    fn a_tree_holds_orphans_of_the_session_but_not_of_a_reused_number() {
        let all = vec![info(100, 1, 100), info(101, 100, 100), info(102, 101, 102), info(200, 1, 100), info(300, 1, 300)];
        let root = all[0].id;
        assert_eq!(pids(members(root, all.clone(), true)), [100, 101, 200, 102]);
        assert_eq!(pids(members(root, all.clone(), false)), [101, 102]);
        let former = ProcessId { started: 5, ..root };
        assert_eq!(pids(members(former, all.clone(), true)), [0; 0]);
        let orphans = all[1..].to_vec();
        assert_eq!(pids(members(root, orphans, true)), [101, 200, 102], "the leader is gone, its session is not");
    }
}
