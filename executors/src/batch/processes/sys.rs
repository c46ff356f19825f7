//! Starts a process without copying this one's page tables.
//!
//! `posix_spawn` does the same, but cannot set resource limits or a parent-death signal, and makes over a hundred system calls
//! to reset signal handlers that an executor does not have.

#![allow(unsafe_code, reason = "clone with shared memory has no safe wrapper")]

use std::{
    ffi::{CStr, CString, c_char, c_int, c_void},
    io,
    os::{
        fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
        unix::process::ExitStatusExt,
    },
    process::ExitStatus,
    ptr,
};

use nix::{errno::Errno, libc, sys::signal::SigSet, unistd::Pid};

use super::{cgroup::Cgroup, usage::Reaped};

const CLONE_FLAGS: c_int = libc::CLONE_VM | libc::CLONE_VFORK | libc::CLONE_PIDFD;

/// The resource's number, the soft limit and the hard limit.
pub(super) type Rlimit = (u32, u64, u64);

pub(super) struct Candidate<'a> {
    pub(super) path: &'a CStr,
    pub(super) arguments: &'a [CString],
    /// It is skipped unless the previous candidate has failed with this error.
    pub(super) only_after: Option<Errno>,
}

pub(super) struct Exec<'a> {
    /// The first that can be executed runs.
    pub(super) programs: &'a [Candidate<'a>],
    pub(super) environment: &'a [&'a CStr],
    pub(super) directory: &'a CStr,
    /// Descriptors above 2.
    pub(super) stdio: [BorrowedFd<'a>; 3],
    /// It stays open, under its number.
    pub(super) inherited: Option<BorrowedFd<'a>>,
    pub(super) rlimits: &'a [Rlimit],
    pub(super) cgroup: Option<&'a Cgroup>,
}

/// The leader of a new process group. It is killed when the thread that started it exits.
pub(super) struct Child {
    pub(super) pid: Pid,
    /// Becomes readable when the process exits.
    pub(super) pidfd: OwnedFd,
}

/// The child's stack until it executes its program. The element type provides the alignment.
pub(super) struct Stack(Vec<u128>);

impl Stack {
    pub(super) fn new() -> Stack {
        Stack(vec![0; 4096])
    }
}

/// Everything that the child needs, because it must not allocate.
struct Prepared<'a> {
    exec: &'a Exec<'a>,
    arguments: Vec<Vec<*const c_char>>,
    environment: Vec<*const c_char>,
    mask: SigSet,
    /// Empty if the child starts in its cgroup.
    join_files: Vec<BorrowedFd<'a>>,
    error: Option<SetupError>,
}

enum SetupError {
    Directory(Errno),
    Cgroup(Errno),
    Other(Errno),
}

impl From<Errno> for SetupError {
    fn from(error: Errno) -> SetupError {
        SetupError::Other(error)
    }
}

fn pointers<'a>(strings: impl Iterator<Item = &'a CStr>) -> Vec<*const c_char> {
    strings.map(CStr::as_ptr).chain([ptr::null()]).collect()
}

/// Blocks until the child has executed its program. The calling thread must block all signals, so that no handler runs in
/// the child.
pub(super) fn spawn(exec: &Exec<'_>, stack: &mut Stack) -> io::Result<Child> {
    let mut prepared = Prepared {
        exec,
        arguments: exec.programs.iter().map(|program| pointers(program.arguments.iter().map(CString::as_c_str))).collect(),
        environment: pointers(exec.environment.iter().copied()),
        mask: SigSet::empty(),
        join_files: Vec::new(),
        error: None,
    };
    let directory = exec.cgroup.and_then(Cgroup::directory);
    let child = match directory.and_then(|directory| clone_into(directory, &mut prepared, stack)) {
        Some(child) => child,
        None => {
            prepared.join_files = exec.cgroup.map(Cgroup::join_files).unwrap_or_default();
            clone(&mut prepared, stack)?
        }
    };
    let Some(error) = prepared.error else { return Ok(child) };
    wait(child.pid.as_raw(), 0, &mut Reaped::default())?;
    Err(match error {
        SetupError::Directory(error) => io::Error::other(format!(
            "cannot enter the working directory {}: {}; it must exist on every agent, and be open to the job's user",
            exec.directory.to_string_lossy(),
            error.desc()
        )),
        SetupError::Cgroup(error) => io::Error::other(format!("cannot join the task's cgroup: {}", error.desc())),
        SetupError::Other(error) => error.into(),
    })
}

fn clone(prepared: &mut Prepared<'_>, stack: &mut Stack) -> io::Result<Child> {
    let top = stack.0.as_mut_ptr_range().end;
    let argument = ptr::from_mut(prepared).cast();
    let mut pidfd: c_int = -1;
    // SAFETY: CLONE_VFORK suspends this thread until the child has executed a program or exited, so only the child uses
    // `prepared` and the stack meanwhile. The kernel writes a new descriptor to `pidfd`.
    unsafe {
        let pid = Errno::result(libc::clone(child_main, top.cast(), CLONE_FLAGS | libc::SIGCHLD, argument, &raw mut pidfd))?;
        Ok(Child { pid: Pid::from_raw(pid), pidfd: OwnedFd::from_raw_fd(pidfd) })
    }
}

/// Starts the child in a v2 cgroup, because moving it there can take milliseconds. A seccomp filter may refuse the call.
///
/// libc has no wrapper for `clone3`, and a child with a new stack cannot return from `syscall`.
#[cfg(target_arch = "x86_64")]
fn clone_into(cgroup: BorrowedFd<'_>, prepared: &mut Prepared<'_>, stack: &mut Stack) -> Option<Child> {
    const CLONE_INTO_CGROUP: u64 = 1 << 33;
    let mut pidfd: c_int = -1;
    let arguments = libc::clone_args {
        flags: CLONE_FLAGS as u64 | CLONE_INTO_CGROUP,
        pidfd: (&raw mut pidfd) as u64,
        child_tid: 0,
        parent_tid: 0,
        exit_signal: libc::SIGCHLD as u64,
        stack_size: size_of_val(&stack.0[..]) as u64,
        stack: stack.0.as_mut_ptr() as u64,
        tls: 0,
        set_tid: 0,
        set_tid_size: 0,
        cgroup: cgroup.as_raw_fd() as u64,
    };
    let pid: i64;
    // SAFETY: as in `clone`. The child starts on the aligned top of its own stack, and never leaves this block.
    unsafe {
        std::arch::asm!(
            "syscall",
            "test rax, rax",
            "jnz 2f",
            "mov rdi, {prepared}",
            "call {main}",
            "mov edi, eax",
            "mov eax, {exit}",
            "syscall",
            "2:",
            prepared = in(reg) ptr::from_mut(prepared),
            main = sym child_main,
            exit = const libc::SYS_exit,
            inout("rax") libc::SYS_clone3 => pid,
            in("rdi") &raw const arguments,
            in("rsi") size_of_val(&arguments),
            out("rcx") _,
            out("r11") _,
        );
        (pid > 0).then(|| Child { pid: Pid::from_raw(pid as i32), pidfd: OwnedFd::from_raw_fd(pidfd) })
    }
}

/// On other architectures, the child moves itself.
#[cfg(not(target_arch = "x86_64"))]
fn clone_into(_cgroup: BorrowedFd<'_>, _prepared: &mut Prepared<'_>, _stack: &mut Stack) -> Option<Child> {
    None
}

extern "C" fn child_main(prepared: *mut c_void) -> c_int {
    // SAFETY: `spawn` passes its `Prepared`, and does not touch it while this runs.
    let prepared = unsafe { &mut *prepared.cast::<Prepared<'_>>() };
    prepared.error = execute(prepared).err();
    127
}

/// Returns only on failure. It shares memory with running threads, so it makes only system calls.
fn execute(prepared: &Prepared<'_>) -> Result<(), SetupError> {
    let exec = prepared.exec;
    for file in &prepared.join_files {
        nix::unistd::write(file, b"0").map_err(SetupError::Cgroup)?;
    }
    // SAFETY: all pointers are to live data, and the arrays of pointers end with null.
    unsafe {
        Errno::result(libc::setpgid(0, 0))?;
        Errno::result(libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong))?;
        Errno::result(libc::chdir(exec.directory.as_ptr())).map_err(SetupError::Directory)?;
        for (source, target) in exec.stdio.iter().zip(0..) {
            Errno::result(libc::dup2(source.as_raw_fd(), target))?;
        }
        // A precaution that kernels before 5.11 lack: the executor opens everything with close-on-exec.
        libc::syscall(libc::SYS_close_range, 3, libc::c_uint::MAX, libc::CLOSE_RANGE_CLOEXEC);
        if let Some(descriptor) = exec.inherited {
            Errno::result(libc::fcntl(descriptor.as_raw_fd(), libc::F_SETFD, 0))?;
        }
        for &(resource, soft, hard) in exec.rlimits {
            Errno::result(libc::setrlimit(resource as _, &libc::rlimit { rlim_cur: soft, rlim_max: hard }))?;
        }
        // Rust programs ignore it.
        libc::signal(libc::SIGPIPE, libc::SIG_DFL);
        Errno::result(libc::sigprocmask(libc::SIG_SETMASK, prepared.mask.as_ref(), ptr::null_mut()))?;
        for (program, arguments) in exec.programs.iter().zip(&prepared.arguments) {
            if program.only_after.is_none_or(|error| error == Errno::last()) {
                libc::execve(program.path.as_ptr(), arguments.as_ptr(), prepared.environment.as_ptr());
            }
        }
    }
    Err(Errno::last().into())
}

/// `wait4`, which adds the child's usage to `reaped`. `None` means that no child has exited.
pub(super) fn wait(pid: i32, options: c_int, reaped: &mut Reaped) -> io::Result<Option<ExitStatus>> {
    let mut status = 0;
    // SAFETY: the struct consists of integers.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: `status` and `usage` live for the call.
    let pid = Errno::result(unsafe { libc::wait4(pid, &raw mut status, options, &raw mut usage) })?;
    reaped.add(&usage);
    Ok((pid > 0).then(|| ExitStatus::from_raw(status)))
}

/// Unlike nix's `kill`, it can send real-time signals. It does nothing if the process is gone.
pub(super) fn kill(pid: Pid, signal: c_int) {
    // SAFETY: the call takes no pointers.
    unsafe { libc::kill(pid.as_raw(), signal) };
}
