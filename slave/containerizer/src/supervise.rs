//! The supervisor: the subreaper at the root of a container. It runs as the agent's user.
//!
//! It destroys the container when the executor exits, when the agent asks, on SIGTERM, when memory runs out, when the parent
//! container exits, and, unless it was detached, when its socket to the agent closes.
//!
//! The executor's standard input is a socket to the supervisor, on which it may send lines:
//!
//! - An empty line asks for the output so far to be written to the sandbox. The reply is a line with the error, if any.
//! - `connect` asks for a connection to `group_service.rs`. The reply is a socket, which is closed if the agent is down.
//! - `bind IP` asks for a UDP socket in the host's network. The reply is that socket, or one of another kind on failure.
//! - `tcp 4` or `tcp 6` asks likewise for an unconnected TCP socket, with which the executor watches its agent.
//! - `cgroup JSON` asks for a new cgroup for a batch item. See `item_cgroups.rs`.
//! - A number is the wait status of init's program.
//! - A `TaskStatus` in JSON is recorded with the exit status.
//! - Any other line is recorded as the cause of the executor's failure.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    net::UdpSocket,
    os::{
        fd::{AsFd, OwnedFd},
        unix::{
            net::{UnixListener, UnixStream},
            process::ExitStatusExt,
        },
    },
    path::PathBuf,
    time::Duration,
};

use libprocess::os::descriptors;
use libprocess::os::process::{
    Copied, Launch, Output, ProcessHandle, Signal, become_subreaper, kill_descendants, me, signal, take_standard_input,
};
use mesos_protocol::ids::ContainerId;
use nix::{
    errno::Errno,
    mount::{MntFlags, umount2},
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sched::{CloneFlags, setns, unshare},
    sys::{
        signal::{SigSet, kill},
        signalfd::{SfdFlags, SignalFd},
        socket::{AddressFamily, SockFlag, SockType, socket},
        wait::{WaitPidFlag, waitpid},
    },
    unistd::Pid,
};

use crate::{
    final_usage::FinalUsage,
    handover::{self, Handover, Program, Report},
    init,
    isolator::refuse,
    item_cgroups::{self, ItemCgroups},
    oom::OomWatch,
    output::Pipe,
    plan::{Kind, Layout, Namespace},
    pod::{input::Input, log::TimedLog},
    record::{self, Exited, Line, Processes},
    sockets, sys,
};

/// An executor's main function. Takes its environment and credential, and returns its exit code.
pub type ExecutorMain = fn(Vec<(String, String)>, Vec<u8>) -> u8;

pub(crate) const NAME: &str = "mesos-supervise";
const EXECUTOR: &str = "mesos-executor";

const INIT: &str = "mesos-init";

const KILL_TIMEOUT: Duration = Duration::from_secs(10);

/// Rounds of killing direct children, and the milliseconds between them.
const KILL_ROUNDS: (usize, u16) = (50, 5);

/// Interval between attempts to write output to a full disk.
const RETRY_MILLIS: u16 = 200;

/// Longer lines from the executor are cut.
const LINE_MAX: usize = 64 << 10;

/// The supervisor's main function. Standard input must be the socket to the agent. After a non-zero exit code, the starter
/// kills the rest of the container.
pub(crate) fn supervise(executor: ExecutorMain) -> u8 {
    u8::from(run(executor).is_err())
}

fn run(main: ExecutorMain) -> io::Result<()> {
    (Signal::SIGTERM | Signal::SIGPIPE | Signal::SIGXFSZ).thread_block()?;
    let mut agent = UnixStream::from(take_standard_input()?);
    let handover: Handover = handover::read(&mut agent)?;
    let (record, layout) = (handover.record.clone(), handover.plan.layout.clone());
    let (mut supervisor, executor) = Supervisor::start(handover, &agent, main).inspect_err(|error| {
        let _ = kill_all().and(clean_up(&layout));
        let _ = handover::write(&mut agent, &Report::Failed(error.to_string()));
    })?;
    // `watch` notices an agent that is gone.
    let _ = handover::write(&mut agent, &Report::Started(supervisor.processes));
    let has_exited = supervisor.watch(&agent)?;
    // A failure only makes the exit slower.
    let _ = crate::isolator::cgroups_cpu::raise_weight_for_exit(&layout);
    if !has_exited {
        if layout.namespaces.pid == Namespace::Parent {
            // Orphans would pass to the parent container, so the tree is frozen first.
            kill_descendants(me()?, KILL_TIMEOUT)?;
        }
        signal(executor.id(), Signal::SIGKILL)?;
    }
    supervisor.exited.status.get_or_insert(executor.wait()?.into_raw());
    let killed = kill_all();
    supervisor.exited.usage = FinalUsage::measure(&layout);
    while supervisor.serve_executor() {}
    if supervisor.terminal.is_some() {
        let _ = fs::remove_file(supervisor.sockets.join(sockets::terminal(supervisor.processes.executor)));
    }
    if let Err(error) = killed.and(supervisor.flush_output()).and(clean_up(&layout)) {
        supervisor.exited.message.get_or_insert(error.to_string());
    }
    if let Some(log) = supervisor.timed_log.take() {
        // stdout and stderr have the same text.
        let _ = log.finish();
    }
    // Either copy is enough, and there is nobody to tell if both fail.
    let _ = record::append(&record, &Line::Exited(supervisor.exited.clone()));
    let _ = handover::write(&mut agent, &Report::Exited(supervisor.exited));
    Ok(())
}

/// A built-in executor in another network reaches its agent through this socket.
fn bind(ip: &[u8]) -> io::Result<OwnedFd> {
    match UdpSocket::bind((&*String::from_utf8_lossy(ip), 0)) {
        Ok(socket) => Ok(socket.into()),
        Err(_) => closed_socket(),
    }
}

fn tcp_socket(version: &[u8]) -> io::Result<OwnedFd> {
    let family = if version == b"6" { AddressFamily::Inet6 } else { AddressFamily::Inet };
    socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC, None).or_else(|_| closed_socket())
}

/// The reply to a request for a socket that has failed.
fn closed_socket() -> io::Result<OwnedFd> {
    UnixStream::pair().map(|(closed, _)| closed.into())
}

/// Leaves no secret, mount or cgroup even if the agent never returns. The agent repeats this, and deletes the images' files.
fn clean_up(layout: &Layout) -> io::Result<()> {
    let _ = layout.remove_secrets();
    for rootfs in &layout.images {
        let _ = umount2(rootfs, MntFlags::MNT_DETACH);
    }
    layout.docker.iter().try_for_each(|container| container.destroy())?;
    layout.own_cgroup().map_or(Ok(()), |cgroup| cgroup.destroy())
}

/// Returns the pipes to copy from, and the container's stdin, stdout and stderr.
fn open_streams(handover: &Handover, agent: &UnixStream) -> io::Result<(Vec<Pipe>, [OwnedFd; 3])> {
    let layout = &handover.plan.layout;
    if layout.kind == Kind::Session {
        return Ok((Vec::new(), [init::receive(agent)?, init::receive(agent)?, init::receive(agent)?]));
    }
    let stdout = Pipe::open(&handover.plan, "stdout", layout.tty, handover.plan.logs.stdout)?;
    let stderr = Pipe::open(&handover.plan, "stderr", None, handover.plan.logs.stderr)?;
    let streams = match layout.tty {
        Some(_) => [stdout.writer()?, stdout.writer()?, stdout.writer()?],
        None => [File::open("/dev/null")?.into(), stdout.writer()?, stderr.writer()?],
    };
    Ok((vec![stdout, stderr], streams))
}

/// Kills the tree level by level as its processes become children of this one, which avoids scanning all of `/proc`. A tree
/// that keeps forking is frozen and killed afterwards.
pub(crate) fn kill_all() -> io::Result<usize> {
    for _ in 0..KILL_ROUNDS.0 {
        while waitpid(None, Some(WaitPidFlag::WNOHANG)).is_ok_and(|status| status.pid().is_some()) {}
        let children = fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
        if children.is_empty() {
            break;
        }
        // A child's pid cannot be reused before it is reaped.
        for pid in children.split_whitespace().filter_map(|pid| pid.parse().ok()) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        let _ = poll(&mut [], KILL_ROUNDS.1);
    }
    kill_descendants(me()?, KILL_TIMEOUT)
}

struct Supervisor {
    processes: Processes,
    /// stdout and stderr. A session has neither.
    output: Vec<Pipe>,
    timed_log: Option<TimedLog>,
    input: Option<Input>,
    /// The socket to the executor, until it closes.
    control: Option<UnixStream>,
    line: Vec<u8>,
    exited: Exited,
    parent: Option<ProcessHandle>,
    oom: Option<OomWatch>,
    item_cgroups: Option<ItemCgroups>,
    /// Hands the container's terminal or input to an agent that connects.
    terminal: Option<UnixListener>,
    sockets: PathBuf,
    nests_as: Option<ContainerId>,
}

impl Supervisor {
    fn start(handover: Handover, agent: &UnixStream, main: ExecutorMain) -> io::Result<(Supervisor, Copied)> {
        if handover.version != handover::VERSION {
            return refuse("the agent and its container starter have different versions; restart the agent");
        }
        become_subreaper()?;
        let (output, [mut stdin, stdout, stderr]) = open_streams(&handover, agent)?;
        let Handover { plan, program, sockets, nests_as, .. } = handover;
        let timed_log = plan.layout.pod.as_ref().map(|_| TimedLog::create(&plan.layout.sandbox)).transpose()?;
        let mut input = None;
        if plan.layout.takes_input() && plan.layout.tty.is_none() {
            let (ours, theirs) = Input::open(plan.layout.user.as_ref().map(|user| user.uid))?;
            input = Some(ours);
            stdin = theirs;
        }
        let watched = plan.layout.cgroup.as_ref().filter(|cgroup| cgroup.has("memory") && plan.layout.item_limits.is_none());
        let oom = watched.map(OomWatch::open).transpose()?;
        let open_parent = |id| ProcessHandle::open(id)?.map_or_else(|| refuse("the parent container has exited"), Ok);
        let parent = plan.parent.map(open_parent).transpose()?;
        // This applies only to the children of this process.
        let entered = match (plan.layout.namespaces.pid, &parent) {
            (Namespace::Own, _) => unshare(CloneFlags::CLONE_NEWPID),
            (Namespace::Parent, Some(parent)) => setns(parent, CloneFlags::CLONE_NEWPID),
            _ => Ok(()),
        };
        entered.or_else(|error| refuse(format!("cannot enter a pid namespace: {error}")))?;
        let (mut control, theirs) = UnixStream::pair()?;
        parent.iter().try_for_each(|parent| descriptors::send(&control, parent))?;
        let name = match program {
            Program::BuiltIn { .. } => EXECUTOR,
            Program::Exec { .. } | Program::Forward { .. } => descriptors::send(&control, stdin).map(|()| INIT)?,
        };
        let launch = Launch::new(name).stdin(theirs.into()).stdout(Output::Descriptor(stdout));
        let run = || sys::exit_now(init::main(&plan, program, main).unwrap_or(1));
        let executor = launch.stderr(Output::Descriptor(stderr)).copy(run)?;
        if matches!(plan.layout.namespaces.pid, Namespace::Own | Namespace::Parent) {
            // No thread can start while new children go into another pid namespace. If this fails, output is read without one.
            let _ = File::open("/proc/self/ns/pid").map(|own| setns(own, CloneFlags::CLONE_NEWPID));
        }
        // Without a report, the process was killed, perhaps by its own program. `watch` then finds its exit.
        if let Ok(Some(cause)) = handover::read::<Option<String>>(&mut control) {
            return refuse(cause);
        }
        let item_cgroups = ItemCgroups::create(&plan.layout, executor.id().pid)?;
        control.set_nonblocking(true)?;
        let has_terminal = plan.layout.takes_input() && !output.is_empty();
        let terminal = has_terminal.then(|| sockets::listen(&sockets, &sockets::terminal(executor.id()))).transpose()?;
        let inode = |index: usize| output.get(index).map_or(Ok(0), Pipe::inode);
        let processes = Processes { supervisor: me()?, executor: executor.id(), pipes: [inode(0)?, inode(1)?] };
        let (control, line, exited) = (Some(control), Vec::new(), Exited::default());
        Ok((
            Supervisor {
                processes,
                output,
                timed_log,
                input,
                control,
                line,
                exited,
                parent,
                oom,
                item_cgroups,
                terminal,
                sockets,
                nests_as,
            },
            executor,
        ))
    }

    /// Returns true when the executor has exited, and false when the container must be destroyed.
    fn watch(&mut self, agent: &UnixStream) -> io::Result<bool> {
        let Some(executor) = ProcessHandle::open(self.processes.executor)? else { return Ok(!self.is_out_of_memory()) };
        let sigterm = SignalFd::with_flags(&SigSet::from(Signal::SIGTERM), SfdFlags::SFD_CLOEXEC)?;
        let (mut agent, mut detached) = (Some(agent), false);
        loop {
            let pipes: Vec<_> = self.output.iter().filter_map(Pipe::pollable).collect();
            let timeout = if pipes.len() == self.output.len() { PollTimeout::NONE } else { RETRY_MILLIS.into() };
            let sources = [
                Some(executor.as_fd()),
                Some(sigterm.as_fd()),
                self.parent.as_ref().map(AsFd::as_fd),
                agent.map(AsFd::as_fd),
                self.control.as_ref().map(AsFd::as_fd),
                self.terminal.as_ref().map(AsFd::as_fd),
            ];
            let readable = sources.iter().flatten().chain(&pipes).map(|fd| PollFd::new(*fd, PollFlags::POLLIN));
            let mut fds: Vec<_> = readable.chain(self.oom.iter().flat_map(OomWatch::pollables)).collect();
            match poll(&mut fds, timeout) {
                Err(Errno::EINTR) => continue,
                polled => polled?,
            };
            let mut ready = fds.iter().map(|fd| fd.any() == Some(true));
            let [exited, terminated, orphaned, from_agent, from_executor, attached] =
                sources.map(|fd| fd.is_some() && ready.next() == Some(true));
            // First, because the executor waits for a flush before it reports its task's death without this reason.
            if self.is_out_of_memory() {
                return Ok(false);
            }
            if exited || terminated || orphaned {
                return Ok(exited);
            }
            if let Some(mut socket) = agent.filter(|_| from_agent) {
                let mut command = [0];
                match socket.read_exact(&mut command) {
                    Ok(()) if command == [handover::DETACH] => detached = true,
                    Err(_) if detached => agent = None,
                    _ => return Ok(false),
                }
            }
            if from_executor {
                self.serve_executor();
            }
            if let Some(listener) = self.terminal.as_ref().filter(|_| attached) {
                let input = self.input.as_mut().map_or(Ok(self.output[0].reader()), Input::attach);
                let _ = listener.accept().and_then(|(agent, _)| descriptors::send(&agent, input?));
            }
            for pipe in &mut self.output {
                // A failed write is retried in the next round.
                let _ = pipe.copy(self.timed_log.as_mut());
            }
        }
    }

    fn flush_output(&mut self) -> io::Result<()> {
        self.output.iter_mut().map(|pipe| pipe.flush(self.timed_log.as_mut())).fold(Ok(()), Result::and)
    }

    fn is_out_of_memory(&mut self) -> bool {
        self.exited.limitation = self.oom.as_ref().and_then(OomWatch::check);
        self.exited.limitation.is_some()
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let id = self.nests_as.as_ref().ok_or(io::ErrorKind::PermissionDenied)?;
        let mut socket = sockets::connect(&self.sockets, sockets::GROUPS)?;
        writeln!(socket, "{id}").map(|()| socket)
    }

    /// Handles input from the executor. Returns whether there was any.
    fn serve_executor(&mut self) -> bool {
        let Some(mut control) = self.control.take() else { return false };
        let mut buffer = [0; 4096];
        let count = match control.read(&mut buffer) {
            Ok(count @ 1..) => count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            _ => return false,
        };
        for byte in &buffer[..count] {
            match byte {
                b'\n' if self.line.is_empty() => {
                    let error = self.flush_output().err().map(|error| error.to_string());
                    let _ = writeln!(control, "{}", error.unwrap_or_default());
                }
                b'\n' => {
                    if self.line == b"connect" {
                        let socket = self.connect().map(OwnedFd::from).or_else(|_| closed_socket());
                        let _ = socket.and_then(|socket| descriptors::send(&control, socket));
                    } else if let Some(ip) = self.line.strip_prefix(b"bind ") {
                        let _ = bind(ip).and_then(|socket| descriptors::send(&control, socket));
                    } else if let Some(version) = self.line.strip_prefix(b"tcp ") {
                        let _ = tcp_socket(version).and_then(|socket| descriptors::send(&control, socket));
                    } else if let Some(request) = self.line.strip_prefix(b"cgroup ") {
                        let _ = item_cgroups::serve(self.item_cgroups.as_ref(), request, &control);
                    } else if let Ok(status) = serde_json::from_slice(&self.line) {
                        self.exited.status = Some(status);
                    } else if let Ok(status) = serde_json::from_slice(&self.line) {
                        self.exited.task = Some(status);
                    } else {
                        self.exited.message = Some(String::from_utf8_lossy(&self.line).into_owned());
                    }
                    self.line.clear();
                }
                _ if self.line.len() < LINE_MAX => self.line.push(*byte),
                _ => {}
            }
        }
        self.control = Some(control);
        count > 0
    }
}
