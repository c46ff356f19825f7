//! The supervisor: the subreaper at the root of a container. It runs as the agent's user.
//!
//! It destroys the container when the executor exits, when the agent asks, on SIGTERM, and, unless it was detached, when its
//! socket to the agent closes.
//!
//! The executor's standard input is a socket to the supervisor, on which it may send lines:
//!
//! - An empty line asks for the output so far to be written to the sandbox. The reply is a line with the error, if any.
//! - A `TaskStatus` in JSON is recorded with the exit status.
//! - Any other line is recorded as the cause of the executor's failure.

use std::{
    io::{self, Read, Write},
    os::{
        fd::AsFd,
        unix::{net::UnixStream, process::ExitStatusExt},
    },
    path::Path,
    time::Duration,
};

use libprocess::os::process::{
    Copied, Launch, Output, ProcessHandle, Signal, become_subreaper, kill_descendants, me, signal, take_standard_input,
};
use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        signal::{SigSet, kill},
        signalfd::{SfdFlags, SignalFd},
        wait::{WaitPidFlag, waitpid},
    },
    unistd::Pid,
};

use crate::{
    handover::{self, Handover, Report},
    output::Pipe,
    record::{self, Exited, Line, Processes},
};

/// An executor's main function. Takes its environment and credential, and returns its exit code.
pub type ExecutorMain = fn(Vec<(String, String)>, Vec<u8>) -> u8;

pub(crate) const NAME: &str = "mesos-supervise";
const EXECUTOR: &str = "mesos-executor";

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
    let record = handover.record.clone();
    let (mut supervisor, executor) = Supervisor::start(handover, main).inspect_err(|error| {
        let _ = handover::write(&mut agent, &Report::Failed(error.to_string()));
    })?;
    // `watch` notices an agent that is gone.
    let _ = handover::write(&mut agent, &Report::Started(supervisor.processes));
    if !supervisor.watch(&agent)? {
        signal(executor.id(), Signal::SIGKILL)?;
    }
    supervisor.exited.status = Some(executor.wait()?.into_raw());
    let killed = kill_all();
    while supervisor.serve_executor() {}
    if let Err(error) = killed.and(supervisor.copy_output()) {
        supervisor.exited.message.get_or_insert(error.to_string());
    }
    // Either copy is enough, and there is nobody to tell if both fail.
    let _ = record::append(&record, &Line::Exited(supervisor.exited.clone()));
    let _ = handover::write(&mut agent, &Report::Exited(supervisor.exited));
    Ok(())
}

/// Kills the tree level by level as its processes become children of this one, which avoids scanning all of `/proc`. A tree
/// that keeps forking is frozen and killed afterwards.
fn kill_all() -> io::Result<usize> {
    for _ in 0..KILL_ROUNDS.0 {
        while waitpid(None, Some(WaitPidFlag::WNOHANG)).is_ok_and(|status| status.pid().is_some()) {}
        let children = std::fs::read_to_string("/proc/thread-self/children").unwrap_or_default();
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
    output: [Pipe; 2],
    /// The socket to the executor, until it closes.
    control: Option<UnixStream>,
    line: Vec<u8>,
    exited: Exited,
}

impl Supervisor {
    fn start(handover: Handover, main: ExecutorMain) -> io::Result<(Supervisor, Copied)> {
        let Handover { version, environment, sandbox, user, credential, .. } = handover;
        if version != handover::VERSION {
            return Err(io::Error::other("the agent and its container starter have different versions; restart the agent"));
        }
        become_subreaper()?;
        let pipe = |name| Pipe::open(Path::new(&sandbox).join(name), user.as_ref());
        let (stdout, stderr) = (pipe("stdout")?, pipe("stderr")?);
        let (control, theirs) = UnixStream::pair()?;
        control.set_nonblocking(true)?;
        let mut launch = Launch::new(EXECUTOR)
            .dir(&sandbox)
            .stdin(theirs.into())
            .stdout(Output::Descriptor(stdout.writer()?))
            .stderr(Output::Descriptor(stderr.writer()?))
            .dies_with_parent(Signal::SIGTERM);
        if let Some(user) = user {
            launch = launch.user(user);
        }
        let executor =
            launch.copy(move || main(environment, credential.bytes().to_vec())).map_err(|error| match error.kind() {
                io::ErrorKind::PermissionDenied => {
                    io::Error::other(format!("{error}; the task's user needs access to every directory above {sandbox}"))
                }
                _ => error,
            })?;
        let processes = Processes { supervisor: me()?, executor: executor.id(), pipes: [stdout.inode()?, stderr.inode()?] };
        let (output, control) = ([stdout, stderr], Some(control));
        Ok((Supervisor { processes, output, control, line: Vec::new(), exited: Exited::default() }, executor))
    }

    /// Returns true when the executor has exited, and false when the container must be destroyed.
    fn watch(&mut self, agent: &UnixStream) -> io::Result<bool> {
        let Some(executor) = ProcessHandle::open(self.processes.executor)? else { return Ok(true) };
        let sigterm = SignalFd::with_flags(&SigSet::from(Signal::SIGTERM), SfdFlags::SFD_CLOEXEC)?;
        let (mut agent, mut detached) = (Some(agent), false);
        loop {
            let [stdout, stderr] = self.output.each_ref().map(Pipe::pollable);
            let timeout = if stdout.and(stderr).is_some() { PollTimeout::NONE } else { RETRY_MILLIS.into() };
            let control = self.control.as_ref().map(AsFd::as_fd);
            let sources = [Some(executor.as_fd()), Some(sigterm.as_fd()), agent.map(AsFd::as_fd), control, stdout, stderr];
            let mut fds: Vec<_> = sources.iter().flatten().map(|fd| PollFd::new(*fd, PollFlags::POLLIN)).collect();
            match poll(&mut fds, timeout) {
                Err(Errno::EINTR) => continue,
                polled => polled?,
            };
            let mut ready = fds.iter().map(|fd| fd.any() == Some(true));
            let [exited, terminated, from_agent, from_executor, ..] =
                sources.map(|fd| fd.is_some() && ready.next() == Some(true));
            if exited || terminated {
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
            // A failed write is retried in the next round.
            let _ = self.copy_output();
        }
    }

    fn copy_output(&mut self) -> io::Result<()> {
        let [stdout, stderr] = self.output.each_mut().map(Pipe::copy);
        stdout.and(stderr)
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
                    let error = self.copy_output().err().map(|error| error.to_string());
                    let _ = writeln!(control, "{}", error.unwrap_or_default());
                }
                b'\n' => {
                    match serde_json::from_slice(&self.line) {
                        Ok(status) => self.exited.task = Some(status),
                        Err(_) => self.exited.message = Some(String::from_utf8_lossy(&self.line).into_owned()),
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
