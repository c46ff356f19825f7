//! System calls that have no safe wrapper.

#![allow(unsafe_code)]

use std::{
    fs::File,
    io,
    os::{
        fd::{AsFd, AsRawFd, FromRawFd, RawFd},
        unix::process::CommandExt,
    },
    process::Command,
};

use nix::{errno::Errno, sys::signal::SigSet, unistd::Pid};

use crate::isolator::rlimits::{self, Rlimit};

/// Makes a detached bind mount of `source` and all mounts below it.
pub(crate) fn clone_tree(source: &File) -> io::Result<File> {
    let flags = libc::OPEN_TREE_CLONE | (libc::O_CLOEXEC | libc::AT_EMPTY_PATH | libc::AT_RECURSIVE) as u32;
    // SAFETY: the arguments live for the call, and the returned descriptor is new.
    unsafe {
        let tree = Errno::result(libc::syscall(libc::SYS_open_tree, source.as_raw_fd(), c"".as_ptr(), flags))?;
        Ok(File::from_raw_fd(tree as RawFd))
    }
}

/// Adds `MOUNT_ATTR_*` attributes to a mount tree, and sets its propagation unless that is 0.
pub(crate) fn set_mount_attributes(tree: &File, attributes: u64, propagation: u64) -> io::Result<()> {
    mount_setattr(tree, [attributes, 0, propagation, 0], libc::AT_RECURSIVE)
}

/// Makes one mount read-only, and leaves those below it as they are.
pub(crate) fn seal_mount(mount: &File) -> io::Result<()> {
    mount_setattr(mount, [libc::MOUNT_ATTR_RDONLY, 0, 0, 0], 0)
}

fn mount_setattr(tree: &File, mount_attr: [u64; 4], flags: i32) -> io::Result<()> {
    let (flags, size) = (libc::AT_EMPTY_PATH | flags, size_of_val(&mount_attr));
    // SAFETY: the array has the layout of `struct mount_attr`.
    Errno::result(unsafe {
        libc::syscall(libc::SYS_mount_setattr, tree.as_raw_fd(), c"".as_ptr(), flags, mount_attr.as_ptr(), size)
    })?;
    Ok(())
}

pub(crate) fn attach_tree(tree: &File, target: &File) -> io::Result<()> {
    let flags = libc::MOVE_MOUNT_F_EMPTY_PATH | libc::MOVE_MOUNT_T_EMPTY_PATH;
    // SAFETY: the arguments live for the call.
    Errno::result(unsafe {
        libc::syscall(libc::SYS_move_mount, tree.as_raw_fd(), c"".as_ptr(), target.as_raw_fd(), c"".as_ptr(), flags)
    })?;
    Ok(())
}

pub(crate) fn resize_terminal(terminal: impl AsFd, rows: u16, columns: u16) -> io::Result<()> {
    let size = libc::winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: `size` lives for the call.
    Errno::result(unsafe { libc::ioctl(terminal.as_fd().as_raw_fd(), libc::TIOCSWINSZ, &raw const size) })?;
    Ok(())
}

/// Enables the loopback interface of this thread's network namespace.
pub(crate) fn enable_loopback() -> io::Result<()> {
    let socket = std::os::unix::net::UnixDatagram::unbound()?;
    // SAFETY: zero is a valid `ifreq`, and it lives for the call.
    unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_name[..2].copy_from_slice(&b"lo".map(|byte| byte as libc::c_char));
        request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
        Errno::result(libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS as _, &raw const request))?;
    }
    Ok(())
}

/// Gives a command its own session, unblocked signals and its rlimits. With `terminal`, stdin becomes its controlling
/// terminal. The calling process must have one thread.
pub(crate) fn prepare_exec(command: &mut Command, terminal: bool, limits: Vec<Rlimit>) {
    // SAFETY: no other thread can hold a lock at the fork, and the ioctl takes a plain number.
    unsafe {
        command.pre_exec(move || {
            if nix::unistd::getsid(None)? != Pid::this() {
                nix::unistd::setsid()?;
            }
            if terminal {
                Errno::result(libc::ioctl(0, libc::TIOCSCTTY, 0))?;
            }
            SigSet::empty().thread_set_mask()?;
            rlimits::apply(&limits)
        });
    }
}

/// Reaps an exited child, if any. nix's `waitpid` loses the raw status, and fails for real-time signals.
pub(crate) fn reap() -> Option<(Pid, i32)> {
    let mut status = 0;
    // SAFETY: `status` lives for the call.
    let pid = unsafe { libc::waitpid(-1, &raw mut status, libc::WNOHANG) };
    (pid > 0).then(|| (Pid::from_raw(pid), status))
}

/// Adds a seccomp filter to this thread. Unlike seccompiler's function, it does not set `no_new_privs`.
pub(crate) fn add_seccomp_filter(filter: &[libc::sock_filter]) -> io::Result<()> {
    let len = u16::try_from(filter.len()).map_err(io::Error::other)?;
    let program = libc::sock_fprog { len, filter: filter.as_ptr().cast_mut() };
    let mode = libc::c_ulong::from(libc::SECCOMP_MODE_FILTER);
    // SAFETY: the kernel only copies the program, which lives for the call.
    Errno::result(unsafe { libc::prctl(libc::PR_SET_SECCOMP, mode, &raw const program) })?;
    Ok(())
}

/// An eBPF instruction: opcode, registers (source in the high half), jump offset and operand.
#[repr(C)]
#[derive(Clone, Copy)]
pub(crate) struct Instruction(pub(crate) u8, pub(crate) u8, pub(crate) i16, pub(crate) i32);

/// Attaches a device filter to a cgroup v2 directory, in place of the previous one. It stays until the cgroup is removed.
pub(crate) fn replace_device_filter(cgroup: &File, program: &[Instruction]) -> io::Result<()> {
    const PROG_LOAD: i32 = 5;
    const PROG_ATTACH: i32 = 8;
    const PROG_DETACH: i32 = 9;
    const PROG_GET_FD_BY_ID: i32 = 13;
    const PROG_QUERY: i32 = 16;
    const PROG_TYPE_CGROUP_DEVICE: u32 = 15;
    const ATTACH_CGROUP_DEVICE: u32 = 6;
    const ALLOW_MULTI: u32 = 2;
    #[repr(C)]
    struct Load {
        kind: u32,
        count: u32,
        instructions: u64,
        license: u64,
    }
    #[repr(C)]
    #[derive(Default)]
    struct Query {
        target: u32,
        attach_type: u32,
        flags: [u32; 2],
        ids: u64,
        count: u32,
        /// Newer kernels write to later members.
        rest: [u32; 25],
    }
    let target = cgroup.as_raw_fd() as u32;
    let mut previous = [0_u32; 8];
    let mut query = Query {
        target,
        attach_type: ATTACH_CGROUP_DEVICE,
        ids: previous.as_mut_ptr() as u64,
        count: previous.len() as u32,
        ..Query::default()
    };
    let load = Load {
        kind: PROG_TYPE_CGROUP_DEVICE,
        count: program.len() as u32,
        instructions: program.as_ptr() as u64,
        license: c"Apache-2.0".as_ptr() as u64,
    };
    // SAFETY: all values are prefixes of `union bpf_attr`, their pointers live for the calls, and the descriptors are new.
    unsafe {
        Errno::result(libc::syscall(libc::SYS_bpf, PROG_QUERY, &raw mut query, size_of::<Query>()))?;
        let loaded = Errno::result(libc::syscall(libc::SYS_bpf, PROG_LOAD, &raw const load, size_of::<Load>()))?;
        let loaded = File::from_raw_fd(loaded as RawFd);
        let attach = [target, loaded.as_raw_fd() as u32, ATTACH_CGROUP_DEVICE, ALLOW_MULTI];
        Errno::result(libc::syscall(libc::SYS_bpf, PROG_ATTACH, attach.as_ptr(), size_of_val(&attach)))?;
        // Meanwhile, only what both filters allow is allowed.
        for id in previous.iter().take(query.count as usize) {
            let old = Errno::result(libc::syscall(libc::SYS_bpf, PROG_GET_FD_BY_ID, &raw const *id, size_of::<u32>()))?;
            let old = File::from_raw_fd(old as RawFd);
            let detach = [target, old.as_raw_fd() as u32, ATTACH_CGROUP_DEVICE];
            Errno::result(libc::syscall(libc::SYS_bpf, PROG_DETACH, detach.as_ptr(), size_of_val(&detach)))?;
        }
    }
    Ok(())
}

/// Ends a forked process without the exit handlers that it inherited, which cost page faults and have nothing to do.
pub(crate) fn exit_now(status: u8) -> ! {
    let _ = io::Write::flush(&mut io::stdout());
    // SAFETY: a plain number in.
    unsafe { libc::_exit(status.into()) }
}
