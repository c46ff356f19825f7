//! A container's first process. It applies the [`Plan`], and then becomes a built-in executor or the init of a program.
//!
//! As init it forwards signals and reaps orphans, which a program that is pid 1 of a namespace would have to do itself.

use std::{
    io::{self, Write},
    os::{
        fd::{AsFd, OwnedFd},
        unix::{net::UnixStream, process::CommandExt},
    },
    path::Path,
    process::Command,
};

use libprocess::os::{
    descriptors,
    process::{Signal, allow_huge_pages, become_subreaper, descendants, forbid_dumping, me, signal},
};
use mesos_os::subprocess::find_program;
use nix::{
    sched::{CloneFlags, setns, unshare},
    sys::{
        prctl,
        signal::{SigSet, kill},
        signalfd::{SfdFlags, SignalFd},
    },
    unistd::{self, Gid, Pid, Uid},
};

use crate::{
    dir::Dir,
    forward,
    handover::{self, Program},
    isolator::{refuse, rlimits, seccomp},
    mounts,
    plan::{Kind, Namespace, Plan},
    record::cannot,
    supervise::{ExecutorMain, kill_all},
    sys,
};

/// Standard input is the socket to the supervisor. It delivers the parent container's pidfd and the program's standard
/// input, where they apply, and takes one frame with the result of the setup.
pub(crate) fn main(plan: &Plan, program: Program, executor: ExecutorMain) -> io::Result<u8> {
    let mut control = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let parent = plan.parent.map(|_| receive(&control)).transpose()?;
    match program {
        Program::BuiltIn { environment, credential } => {
            // The executor kills its task on SIGTERM. In a pid namespace, the kernel does that.
            let orphaned = if plan.layout.namespaces.pid == Namespace::Own { Signal::SIGKILL } else { Signal::SIGTERM };
            report(&mut control, enter(plan, parent, orphaned))?;
            drop(control);
            Ok(executor(environment, credential.bytes().to_vec()))
        }
        Program::Forward { port } => {
            let stdin = receive(&control)?;
            let connected = enter(plan, parent, Signal::SIGKILL).and_then(|()| forward::connect(port));
            forward::relay(&report(&mut control, connected)?, stdin).map(|()| 0)
        }
        // The program of a pod is pid 1. The exec closes the socket, which the supervisor takes for success.
        Program::Exec { path, arguments, .. } if plan.layout.pod.is_some() => {
            let stdin = receive(&control)?;
            let failure = enter(plan, parent, Signal::SIGKILL).and_then(|()| {
                allow_huge_pages(true);
                let error = command(plan, &path, &arguments, stdin).exec();
                refuse(format!("cannot run {path}: {error}"))
            });
            report(&mut control, failure)
        }
        Program::Exec { path, arguments, graceful } => {
            let stdin = receive(&control)?;
            SigSet::all().thread_block()?;
            let signals = SignalFd::with_flags(&SigSet::all(), SfdFlags::SFD_CLOEXEC)?;
            become_subreaper()?;
            let started = enter(plan, parent, Signal::SIGKILL).and_then(|()| spawn(plan, &path, &arguments, stdin));
            let child = report(&mut control, started)?;
            let stop_signal = plan.stop_signal.map_or(Ok(Signal::SIGTERM), Signal::try_from)?;
            let status = wait(child, &signals, graceful, stop_signal)?;
            writeln!(control, "{status}")?;
            if plan.layout.namespaces.pid == Namespace::Parent {
                // Orphans would pass to the parent container rather than to the supervisor.
                kill_all()?;
            }
            Ok(0)
        }
    }
}

pub(crate) fn receive(socket: &UnixStream) -> io::Result<OwnedFd> {
    descriptors::receive(socket)?.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

/// The write also fails if the supervisor died before the parent-death signal was set.
fn report<T>(control: &mut UnixStream, outcome: io::Result<T>) -> io::Result<T> {
    handover::write(control, &outcome.as_ref().err().map(ToString::to_string))?;
    outcome
}

fn failed<E: std::fmt::Display>(action: &str) -> impl Fn(E) -> io::Error {
    move |error| io::Error::other(format!("cannot {action}: {error}"))
}

fn enter(plan: &Plan, parent: Option<OwnedFd>, orphaned: Signal) -> io::Result<()> {
    let layout = &plan.layout;
    layout.cgroup.iter().try_for_each(|cgroup| cgroup.join())?;
    if !layout.is_docker_client {
        set_oom_score_adj(plan.oom_score_adj.unwrap_or(0));
    }
    enter_namespaces(plan, parent)?;
    rlimits::raise(&layout.rlimits)?;
    // The parent's sandbox may be closed to this container's user.
    let below_parent = plan.parent.is_some() && layout.working_dir == layout.sandbox;
    if below_parent {
        unistd::fchdir(Dir::open(&layout.sandbox)?.file)?;
    }
    let install_filters = || seccomp::install(&plan.seccomp).map_err(failed("install the seccomp filter"));
    if !layout.no_new_privileges {
        // This needs CAP_SYS_ADMIN, which the next step may drop. `seccomp::SETUP_CALLS` lists the calls that follow.
        install_filters()?;
    }
    switch_user(plan)?;
    if !below_parent {
        std::env::set_current_dir(&layout.working_dir).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => io::Error::other(format!(
                "{error}; the task's user needs access to every directory above {}",
                layout.working_dir.display()
            )),
            _ => cannot("enter", &layout.working_dir)(error),
        })?;
    }
    // A change of user resets these two.
    forbid_dumping()?;
    prctl::set_pdeathsig(orphaned)?;
    if layout.no_new_privileges {
        prctl::set_no_new_privs()?;
        install_filters()?;
    }
    Ok(())
}

/// Replaces the value inherited from the agent, which may be exempt from the out-of-memory killer.
pub(crate) fn set_oom_score_adj(adjustment: u64) {
    // Without CAP_SYS_RESOURCE, the kernel refuses a value below the one that a privileged ancestor has set.
    let _ = std::fs::write("/proc/self/oom_score_adj", adjustment.to_string());
}

/// The supervisor has chosen the pid namespace.
fn enter_namespaces(plan: &Plan, parent: Option<OwnedFd>) -> io::Result<()> {
    let namespaces = plan.layout.namespaces;
    let shared = namespaces.flags(Namespace::Parent) - CloneFlags::CLONE_NEWPID;
    if let Some(parent) = parent.as_ref().filter(|_| !shared.is_empty()) {
        setns(parent, shared).map_err(failed("join the parent container"))?;
    }
    if let Some(network) = &plan.network {
        setns(std::fs::File::open(network)?, CloneFlags::CLONE_NEWNET).map_err(failed("join the container's network"))?;
    }
    let own =
        namespaces.flags(Namespace::Own) - CloneFlags::CLONE_NEWPID - CloneFlags::CLONE_NEWNS - CloneFlags::CLONE_NEWNET;
    if !own.is_empty() {
        unshare(own).map_err(failed("create namespaces"))?;
    }
    if let Some(hostname) = plan.hostname.as_ref().filter(|_| namespaces.uts == Namespace::Own) {
        unistd::sethostname(hostname).map_err(failed("set the host name"))?;
    }
    if namespaces.mount == Namespace::Own { mounts::apply(plan, parent.as_ref()) } else { Ok(()) }
}

fn switch_user(plan: &Plan) -> io::Result<()> {
    plan.capabilities.iter().try_for_each(|set| set.restrict()).map_err(failed("drop capabilities"))?;
    if let Some(user) = plan.layout.user.as_ref().filter(|_| !plan.layout.is_docker_client) {
        let groups: Vec<_> = user.groups.iter().copied().map(Gid::from_raw).collect();
        unistd::setgroups(&groups)
            .and_then(|()| unistd::setgid(Gid::from_raw(user.gid)))
            .and_then(|()| unistd::setuid(Uid::from_raw(user.uid)))
            .map_err(failed(&format!("switch to the user {}", user.name)))?;
    }
    plan.capabilities.iter().try_for_each(|set| set.grant()).map_err(failed("grant capabilities that the agent lacks"))
}

fn command(plan: &Plan, program: &str, arguments: &[String], stdin: OwnedFd) -> Command {
    let layout = &plan.layout;
    // A fetched program takes precedence over PATH.
    let directories: &[&Path] =
        if layout.kind == Kind::Session || layout.pod.is_some() { &[] } else { &[Path::new("."), &layout.inner_sandbox] };
    let mut command = Command::new(find_program(program, directories));
    if let Some((name, arguments)) = arguments.split_first() {
        command.arg0(name).args(arguments);
    }
    command.env_clear().envs(&layout.environment).stdin(stdin);
    sys::prepare_exec(&mut command, layout.tty.is_some(), layout.rlimits.clone());
    command
}

fn spawn(plan: &Plan, program: &str, arguments: &[String], stdin: OwnedFd) -> io::Result<Pid> {
    let mut command = command(plan, program, arguments, stdin);
    allow_huge_pages(true);
    let child = command.spawn().or_else(|error| refuse(format!("cannot run {program}: {error}")))?;
    allow_huge_pages(false);
    Ok(Pid::from_raw(child.id() as i32))
}

/// Returns the program's wait status. If `graceful`, SIGTERM sends `stop_signal` to all its processes, and all are waited for.
fn wait(child: Pid, signals: &SignalFd, graceful: bool, stop_signal: Signal) -> io::Result<i32> {
    let (mut status, mut draining) = (None, false);
    loop {
        let Ok(Some(received)) = signals.read_signal() else { return refuse("cannot wait for signals") };
        match Signal::try_from(received.ssi_signo as i32) {
            Ok(Signal::SIGTERM) if graceful => {
                draining = true;
                descendants(me()?)?.iter().for_each(|process| drop(signal(process.id, stop_signal)));
            }
            // A restarted agent sends SIGURG for built-in executors.
            Ok(Signal::SIGCHLD | Signal::SIGURG) | Err(_) => {}
            Ok(other) if status.is_none() => kill(child, other).unwrap_or_default(),
            Ok(_) => {}
        }
        while let Some((pid, exit)) = sys::reap() {
            status = status.or((pid == child).then_some(exit));
        }
        if let Some(status) = status.filter(|_| !draining || !libprocess::os::process::has_children()) {
            return Ok(status);
        }
    }
}
