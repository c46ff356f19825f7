//! Waits for children on one thread, which polls their pidfds.

use std::{
    collections::BTreeMap,
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::process::ExitStatusExt,
    },
    process::ExitStatus,
    sync::OnceLock,
};

use libprocess_wire::{Answer, Reply};
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::wait::{WaitPidFlag, WaitStatus, waitpid},
    unistd::Pid,
};
use parking_lot::{Mutex, MutexGuard};

use super::sys;
use crate::runtime::collections::Collect;

/// Polling interval on kernels without pidfds (before 5.3).
const LOOK_MS: u16 = 20;

struct Awaited {
    pidfd: Option<OwnedFd>,
    reply: Reply<io::Result<ExitStatus>>,
}

struct Waiter {
    /// Newly registered children, and the pids of all awaited ones.
    new: Mutex<Vec<(i32, Awaited)>>,
    known: Mutex<BTreeMap<i32, ()>>,
    /// Written to wake the thread.
    bell: OwnedFd,
}

static WAITER: OnceLock<Waiter> = OnceLock::new();

/// Starts the thread on first use. After a failure, the next call tries again.
fn waiter() -> io::Result<&'static Waiter> {
    static INITIALIZING: Mutex<()> = Mutex::new(());
    let _initializing = INITIALIZING.lock();
    if let Some(waiter) = WAITER.get() {
        return Ok(waiter);
    }
    let (ear, bell) = nix::unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC | nix::fcntl::OFlag::O_NONBLOCK)?;
    std::thread::Builder::new().name("libprocess-wait".into()).spawn(move || serve(WAITER.wait(), &ear))?;
    Ok(WAITER.get_or_init(|| Waiter { new: Mutex::default(), known: Mutex::default(), bell }))
}

/// Held from a child's spawn until its registration, since it looks like an orphan in between.
pub(super) fn starting() -> MutexGuard<'static, ()> {
    static STARTING: Mutex<()> = Mutex::new(());
    STARTING.lock()
}

/// Whether the child is registered with the waiter thread.
pub(super) fn is_awaited(pid: i32) -> bool {
    WAITER.get().is_some_and(|waiter| waiter.known.lock().contains_key(&pid))
}

/// Starts the waiter thread ahead of a spawn, since the child could not be reaped without it.
pub(super) fn prepare() -> io::Result<()> {
    waiter().map(drop)
}

/// Registers a child, which no other code may then reap.
pub(super) fn enter(pid: i32) -> Answer<io::Result<ExitStatus>> {
    let (reply, answer) = Reply::pair();
    match waiter() {
        Ok(waiter) => {
            waiter.known.lock().insert(pid, ());
            waiter.new.lock().push((pid, Awaited { pidfd: sys::pidfd_open(pid).ok(), reply }));
            // If the pipe is full, a wakeup is already pending.
            let _ = nix::unistd::write(&waiter.bell, &[0]);
        }
        Err(error) => reply.send(Err(error)),
    }
    answer
}

fn serve(waiter: &Waiter, ear: &OwnedFd) {
    let mut children: BTreeMap<i32, Awaited> = BTreeMap::new();
    loop {
        children.append(&mut waiter.new.lock().drain(..).collect_map());
        let ended: Vec<i32> = children.keys().copied().filter(|pid| !is_running(*pid)).collect();
        for pid in ended {
            if let Some(child) = children.remove(&pid) {
                let status = take_status(pid);
                waiter.known.lock().remove(&pid);
                child.reply.send(status);
            }
        }
        let mut waits: Vec<PollFd<'_>> = vec![PollFd::new(ear.as_fd(), PollFlags::POLLIN)];
        let pidfds = children.values().filter_map(|child| child.pidfd.as_ref());
        waits.extend(pidfds.map(|pidfd| PollFd::new(pidfd.as_fd(), PollFlags::POLLIN)));
        let all_have = waits.len() == children.len() + 1;
        let timeout = if all_have { PollTimeout::NONE } else { PollTimeout::from(LOOK_MS) };
        // Ignore errors such as `EINTR`: the loop checks again anyway.
        let _ = poll(&mut waits, timeout);
        let mut rung = [0; 64];
        while nix::unistd::read(ear, &mut rung).is_ok_and(|read| read == rung.len()) {}
    }
}

/// Checks without reaping, so that the pid stays reserved.
pub(super) fn is_running(pid: i32) -> bool {
    use nix::sys::wait::{Id, waitid};
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    matches!(waitid(Id::Pid(Pid::from_raw(pid)), flags), Ok(WaitStatus::StillAlive) | Err(Errno::EINTR))
}

pub(super) fn take_status(pid: i32) -> io::Result<ExitStatus> {
    match waitpid(Pid::from_raw(pid), None) {
        Ok(WaitStatus::Exited(_, code)) => Ok(ExitStatus::from_raw((code & 0xff) << 8)),
        Ok(WaitStatus::Signaled(_, signal, core)) => Ok(ExitStatus::from_raw(signal as i32 | if core { 0x80 } else { 0 })),
        Ok(other) => Err(io::Error::other(format!("process {pid} ended in an unknown way: {other:?}"))),
        Err(error) => {
            let error = io::Error::from(error);
            Err(io::Error::new(error.kind(), format!("the exit status of process {pid} is lost: {error}")))
        }
    }
}
