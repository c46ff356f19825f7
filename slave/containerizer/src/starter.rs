//! `starter`: the process that starts containers for an agent.
//!
//! An agent is a large program with many threads: to fork it is slow, and to load its program anew for each container is
//! slower still. The starter is that program with one thread and next to nothing in memory. For each container the agent
//! hands it one end of a socket, and it forks a [`supervise`](mod@crate::supervise) process around it, which forks the
//! executor. The starter tracks only that process's id.
//!
//! When a `supervise` process is killed, the starter inherits its orphans and kills them. So no process survives when
//! `supervise` and the executor are killed together, with or without the agent.
//!
//! It ends when its socket to the agent closes, after the last process that it started. When it is killed, nothing happens
//! to containers: they hold sockets of their own to the agent, which inherits them and starts another starter.

use std::{
    collections::BTreeSet,
    io::{self, Write},
    os::{
        fd::{AsFd, AsRawFd},
        unix::net::UnixStream,
    },
    path::PathBuf,
    process::ExitCode,
    time::Duration,
};

use libprocess::os::{
    blocking, descriptors,
    process::{Child, Children, Launch, Output, Signal, become_subreaper, forbid_dumping, take_standard_input},
};
use nix::sys::resource::{Resource, getrlimit};
use parking_lot::Mutex;

use crate::{
    handover::{self, Report},
    init,
    supervise::{self, ExecutorMain},
    sys,
};

/// The process name.
const NAME: &str = "mesos-starter";

/// Timeout for killing a container's orphans.
const KILL_MAX: Duration = Duration::from_secs(5);

/// Timeout for the starter to exit, which it does right after the last container.
const END_MAX: Duration = Duration::from_secs(1);

/// Descriptors that new containers leave for the journal, sandbox reads and connections.
const RESERVED_DESCRIPTORS: u64 = 64;

/// The entry point of `mesos starter`. Stdin must be a socket to the agent. Forked executors run `executor`.
///
/// To be called at the very start of a program of its own, before anything else takes descriptors or starts threads.
pub fn start_containers(executor: ExecutorMain) -> ExitCode {
    match run(executor) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("mesos starter: {error}; this command is internal to the agent");
            ExitCode::FAILURE
        }
    }
}

fn run(executor: ExecutorMain) -> io::Result<()> {
    let agent = UnixStream::from(take_standard_input()?);
    agent.peer_addr().map_err(|error| io::Error::new(error.kind(), format!("standard input is not a socket: {error}")))?;
    if !nix::unistd::geteuid().is_root() {
        // After the next call, only root can write this process's files in /proc, so a container could not reset it.
        init::set_oom_score_adj(0);
    }
    forbid_dumping()?;
    become_subreaper()?;
    let children = Children::watch()?;
    let mut containers = BTreeSet::new();
    let mut agent_incarnations = true;
    while agent_incarnations || !children.are_none() {
        let asked = children.wait(agent_incarnations.then(|| agent.as_fd()))?;
        let ended = children.take_ended()?;
        // A `supervise` process that exits cleanly leaves no orphans. Any other exit may, even an orphan's, because a
        // multithreaded process can appear dead while it still has children.
        if ended.iter().filter(|child| !(containers.remove(&child.pid) && child.well)).count() > 0 {
            end_orphans(&children, &containers);
        }
        if asked {
            match descriptors::receive(&agent)? {
                Some(container) => containers.extend(start_one(container.into(), executor)?),
                None => {
                    agent_incarnations = false;
                    // The reader of the agent's log must see end of file, although detached containers run on.
                    nix::unistd::dup2_stderr(std::fs::File::options().write(true).open("/dev/null")?)?;
                }
            }
        }
    }
    Ok(())
}

/// Forks a `supervise` process and returns its id. Failures are reported to the agent.
fn start_one(mut container: UnixStream, executor: ExecutorMain) -> io::Result<Option<i32>> {
    let theirs = container.try_clone()?;
    let supervise = Launch::new(supervise::NAME).dir("/").stdin(theirs.into());
    match supervise.copy(|| sys::exit_now(supervise::supervise(executor))) {
        Ok(started) => Ok(Some(started.id().pid)),
        Err(error) => {
            // An agent that is gone needs no answer.
            let _ = container.write_all(&handover::frame(&Report::Failed(error.to_string()))?);
            Ok(None)
        }
    }
}

/// Kills the orphans inherited from a killed `supervise` process.
fn end_orphans(children: &Children, containers: &BTreeSet<i32>) {
    if let Err(error) = children.kill_others(|pid| containers.contains(&pid), KILL_MAX) {
        eprintln!("mesos starter: cannot kill the orphans of a container: {error}");
    }
}

/// The agent's handle to the starter process, which it spawns on demand.
pub(crate) struct Starter {
    /// The executable that runs the starter.
    program: PathBuf,
    /// The arguments that select the starter.
    arguments: Vec<String>,
    running: Mutex<Option<Running>>,
}

struct Running {
    socket: UnixStream,
    process: Child,
}

impl Starter {
    pub(crate) fn new(program: PathBuf, arguments: Vec<String>) -> Starter {
        Starter { program, arguments, running: Mutex::default() }
    }

    /// Starts the process now, so that the first container need not wait for it.
    pub(crate) fn warm_up(&self) -> io::Result<()> {
        *self.running.lock() = Some(self.begin()?);
        Ok(())
    }

    fn begin(&self) -> io::Result<Running> {
        let (socket, theirs) = UnixStream::pair()?;
        let launch = Launch::new(&self.program).argv0(NAME).args(&self.arguments).dir("/");
        // mimalloc would take two huge pages before `main`, whose page tables each fork then copies.
        let launch = launch.env("MIMALLOC_ALLOW_THP", "0");
        let process = launch.stdin(theirs.into()).stderr(Output::Inherit).spawn()?;
        Ok(Running { socket, process })
    }

    /// Has a `supervise` process started, and gives the agent's end of the socket to it. Blocks.
    pub(crate) fn start(&self) -> io::Result<UnixStream> {
        let (ours, theirs) = UnixStream::pair()?;
        // The kernel assigns the lowest free number, so a high one means that few are left.
        let (limit, _) = getrlimit(Resource::RLIMIT_NOFILE)?;
        if theirs.as_raw_fd() as u64 + RESERVED_DESCRIPTORS.min(limit / 4) >= limit {
            return Err(io::Error::other(format!(
                "Too many open files: the agent's limit is {limit}; raise it with `ulimit -n` or LimitNOFILE"
            )));
        }
        let mut running = self.running.lock();
        if let Some(running) = &*running
            && descriptors::send(&running.socket, &theirs).is_ok()
        {
            return Ok(ours);
        }
        // The starter was killed. Its containers are unaffected.
        let begun = self.begin()?;
        let sent = descriptors::send(&begun.socket, &theirs);
        *running = Some(begun);
        sent.map(|()| ours)
    }

    /// Lets the starter run until its last container exits.
    pub(crate) fn detach(&self) {
        self.running.lock().take();
    }

    /// Stops the idle starter. Blocks until it exits, for at most a second.
    pub(crate) fn end(&self) {
        let Some(Running { socket, process }) = self.running.lock().take() else { return };
        drop(socket);
        let id = process.id();
        let (gone, ended) = std::sync::mpsc::channel();
        let waits = std::thread::Builder::new().name("starter".into()).spawn(move || {
            let _ = gone.send(blocking::wait(process.wait()));
        });
        if waits.is_err() || ended.recv_timeout(END_MAX).is_err() {
            tracing::warn!(%id, "killing the container starter, which did not exit");
            let _ = libprocess::os::process::signal(id, Signal::SIGKILL);
        }
    }
}

impl Drop for Starter {
    fn drop(&mut self) {
        self.end();
    }
}
