//! System calls without a safe wrapper: pidfds, fork, and closing descriptors that a child must not inherit.

#![allow(unsafe_code)] // raw system calls; each takes integers or descriptors that live for the call

use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd, RawFd},
    sync::atomic::{AtomicBool, Ordering},
};

/// The highest number of a signal.
const SIGNAL_MAX: i32 = 64;

/// Size of the kernel's set of signals.
const SIGNAL_SET_BYTES: usize = 8;

/// Indices of `arg_start` and `arg_end` among the fields after the name in `/proc/PID/stat`.
const ARG_START: usize = 45;
const ARG_END: usize = 46;

fn checked(result: libc::c_long) -> io::Result<libc::c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Opens a pidfd, which refers to the same process even after its pid is reused.
pub(super) fn pidfd_open(pid: i32) -> io::Result<OwnedFd> {
    // SAFETY: the arguments are integers, and the returned descriptor is new and has no other owner.
    let fd = checked(unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) })?;
    let fd = RawFd::try_from(fd).map_err(io::Error::other)?;
    // SAFETY: as above.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}

pub(super) fn pidfd_signal(pidfd: BorrowedFd<'_>, signal: i32) -> io::Result<()> {
    let info = std::ptr::null::<libc::siginfo_t>();
    // SAFETY: the descriptor lives for the call, and a null siginfo means the default one.
    checked(unsafe { libc::syscall(libc::SYS_pidfd_send_signal, pidfd.as_raw_fd(), signal, info, 0) }).map(drop)
}

/// Marks every descriptor from 3 on as close-on-exec. Makes only calls that are safe between fork and exec.
pub(super) fn inherit_nothing() -> io::Result<()> {
    // SAFETY: the arguments are integers.
    let done = checked(unsafe { libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC) });
    if done.is_ok() {
        return Ok(());
    }
    // Kernels before 5.11: one by one.
    for fd in 3..open_files_max()? {
        set_inherited(fd, false);
    }
    Ok(())
}

/// An exclusive upper bound on descriptor numbers.
fn open_files_max() -> io::Result<RawFd> {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is valid for writes.
    checked(unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) }.into())?;
    Ok(limit.rlim_cur.min(1 << 20) as RawFd)
}

/// setrlimit, safe between fork and exec.
pub(super) fn set_rlimit(resource: u32, soft: u64, hard: u64) -> io::Result<()> {
    let limit = libc::rlimit { rlim_cur: soft, rlim_max: hard };
    // SAFETY: `limit` lives for the call.
    checked(unsafe { libc::setrlimit(resource as _, &limit) }.into()).map(drop)
}

/// Clears or sets close-on-exec. Ignores an invalid descriptor.
pub(super) fn set_inherited(fd: RawFd, inherited: bool) {
    // SAFETY: the arguments are integers, and the call is safe between fork and exec.
    unsafe {
        libc::fcntl(fd, libc::F_SETFD, if inherited { 0 } else { libc::FD_CLOEXEC });
    }
}

/// Adds a hook that runs in the child between fork and exec.
///
/// `before_exec` may only make calls that are safe there: no allocation, no lock.
pub(super) fn before_exec(
    command: &mut std::process::Command,
    before_exec: impl FnMut() -> io::Result<()> + Send + Sync + 'static,
) {
    use std::os::unix::process::CommandExt;
    // SAFETY: promised by the only caller, `launch`, whose closure makes system calls on prepared data only.
    unsafe {
        command.pre_exec(before_exec);
    }
}

/// Calls setgroups, setgid and setuid, in the order that drops all of the old user's privileges.
pub(super) fn become_user(uid: u32, gid: u32, groups: &[u32]) -> io::Result<()> {
    // SAFETY: `groups` is a valid array for the call; the others take integers.
    unsafe {
        checked(libc::setgroups(groups.len(), groups.as_ptr()).into())?;
        checked(libc::setresgid(gid, gid, gid).into())?;
        checked(libc::setresuid(uid, uid, uid).into())?;
    }
    Ok(())
}

/// The result of a fork.
pub(super) enum Forked {
    /// In the parent, with the child's pid.
    Parent(i32),
    /// In the child.
    Child,
}

/// Forks a process that has one thread.
///
/// # Errors
/// The process has several threads, or the fork fails.
pub(super) fn fork_alone() -> io::Result<Forked> {
    let threads = std::fs::read_dir("/proc/self/task")?.count();
    if threads != 1 {
        let why = format!("cannot fork a process with {threads} threads; it must have one thread");
        return Err(io::Error::other(why));
    }
    // SAFETY: there is no other thread, so the child inherits no lock held by a missing thread and may run any code.
    match checked(unsafe { libc::fork() }.into())? {
        0 => Ok(Forked::Child),
        pid => i32::try_from(pid).map(Forked::Parent).map_err(io::Error::other),
    }
}

/// Renumbers these descriptors from 0, and closes all others. For a forked child that uses none of its parent's resources.
pub(super) fn keep_only<const COUNT: usize>(fds: [RawFd; COUNT]) -> io::Result<()> {
    let count = COUNT as RawFd;
    // Duplicate them above the target range first, since one may occupy another's target number.
    let mut high = [0; COUNT];
    for (at, fd) in fds.into_iter().enumerate() {
        // SAFETY: the arguments are integers.
        high[at] = checked(unsafe { libc::fcntl(fd, libc::F_DUPFD_CLOEXEC, count) }.into())? as RawFd;
    }
    for (fd, at) in high.into_iter().zip(0..) {
        // SAFETY: as above.
        checked(unsafe { libc::dup2(fd, at) }.into())?;
    }
    // SAFETY: as above.
    if checked(unsafe { libc::syscall(libc::SYS_close_range, count, libc::c_uint::MAX, 0) }).is_ok() {
        return Ok(());
    }
    // Kernels before 5.9: close them one by one, ignoring invalid descriptors.
    for fd in count..open_files_max()? {
        // SAFETY: as above.
        unsafe { libc::close(fd) };
    }
    Ok(())
}

/// Sets this process's `comm` and `argv[0]`, and erases the other arguments. `argv[0]` is truncated to the original command
/// line's length.
pub(super) fn rename(name: &std::ffi::CStr) -> io::Result<()> {
    // SAFETY: `name` is NUL-terminated, and the kernel copies it.
    checked(unsafe { libc::prctl(libc::PR_SET_NAME, name.as_ptr(), 0, 0, 0) }.into())?;
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields: Vec<&str> = stat.rsplit_once(')').map_or_else(Vec::new, |(_, rest)| rest.split_whitespace().collect());
    let number = |at: usize| fields.get(at).and_then(|field| field.parse::<usize>().ok()).unwrap_or_default();
    let (begin, end) = (number(ARG_START), number(ARG_END));
    if begin == 0 || end <= begin {
        return Ok(());
    }
    // SAFETY: the kernel reports this range as the arguments, which are writable memory on the main thread's stack. The
    // process has one thread (see the callers), so there is no concurrent reader.
    let buffer = unsafe { std::slice::from_raw_parts_mut(std::ptr::with_exposed_provenance_mut::<u8>(begin), end - begin) };
    buffer.fill(0);
    let short = name.to_bytes().len().min(buffer.len() - 1);
    buffer[..short].copy_from_slice(&name.to_bytes()[..short]);
    Ok(())
}

/// prctl(PR_SET_PDEATHSIG), safe between fork and exec.
pub(super) fn set_parent_death_signal(signal: i32) -> io::Result<()> {
    // SAFETY: the arguments are integers.
    checked(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, signal, 0, 0, 0) }.into()).map(drop)
}

/// Whether huge pages are enabled. Tracked so that they can be re-enabled for children.
static HUGE_PAGES: AtomicBool = AtomicBool::new(true);

/// Enables or disables transparent huge pages for this process.
pub(super) fn allow_huge_pages(allowed: bool) {
    // SAFETY: the arguments are integers. The result is ignored, because a kernel without huge pages has nothing to disable.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, libc::c_ulong::from(!allowed), 0, 0, 0) };
    HUGE_PAGES.store(allowed, Ordering::Relaxed);
}

pub(super) fn are_huge_pages_allowed() -> bool {
    HUGE_PAGES.load(Ordering::Relaxed)
}

/// The current parent's pid. Safe between fork and exec.
pub(super) fn parent() -> i32 {
    // SAFETY: the call has no arguments and cannot fail.
    unsafe { libc::getppid() }
}

/// Starts a new session and process group. Safe between fork and exec.
pub(super) fn own_session() -> io::Result<()> {
    // SAFETY: the call has no arguments.
    checked(unsafe { libc::setsid() }.into()).map(drop)
}

/// Whether this process ignores a signal.
pub(super) fn is_ignored(signal: i32) -> bool {
    let mut action = std::mem::MaybeUninit::<libc::sigaction>::zeroed();
    // SAFETY: `action` is writable, and valid both zeroed and as the kernel fills it. With a null new action, the call
    // changes nothing.
    unsafe {
        libc::sigaction(signal, std::ptr::null(), action.as_mut_ptr()) == 0
            && action.assume_init().sa_sigaction == libc::SIG_IGN
    }
}

/// Unblocks all signals and restores their default actions, so that children do not inherit ignored ones. Rust programs
/// ignore SIGPIPE, and shells make background jobs ignore SIGINT and SIGQUIT.
pub(super) fn default_signals() -> io::Result<()> {
    // SAFETY: the set is filled before it is used.
    unsafe {
        let mut none = std::mem::MaybeUninit::<libc::sigset_t>::uninit();
        libc::sigemptyset(none.as_mut_ptr());
        checked(libc::sigprocmask(libc::SIG_SETMASK, none.as_ptr(), std::ptr::null_mut()).into())?;
        // Use the raw system call: libc rejects its internal threading signals, which a parent without libc may have
        // ignored. A zeroed action is the default with an empty mask, and this size is enough on all architectures.
        let default = [0u64; 4];
        for signal in 1..=SIGNAL_MAX {
            // This fails for SIGKILL and SIGSTOP, which always have their default actions.
            libc::syscall(libc::SYS_rt_sigaction, signal, default.as_ptr(), std::ptr::null_mut::<u64>(), SIGNAL_SET_BYTES);
        }
    }
    Ok(())
}
