//! A thread that runs one item at a time.
//!
//! Output passes through pipes. With the shared files as its descriptors, `echo >/dev/stderr` would truncate the output of
//! earlier items.

use std::{
    fs::File,
    io::{self, PipeReader, PipeWriter, Read},
    os::{fd::AsFd, unix::fs::FileExt},
    process::ExitStatus,
    sync::{Arc, mpsc},
};

use libprocess::{
    Reply,
    os::process::{Signal, descendants, look, signal},
};
use nix::{
    errno::Errno,
    libc::WNOHANG,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::signal::{SigSet, killpg},
    unistd::Pid,
};
use parking_lot::Mutex;

use super::{
    Job, cannot,
    sys::{self, Child, Stack},
};
use crate::{
    batch::{
        Outcome,
        output::{INDEX, Record, Span, Stream, offset_of},
        protocol::{Item, MAX_TAIL_BYTES},
    },
    runner::Boxed,
};

const THREAD_STACK_BYTES: usize = 256 << 10;
const BUFFER_BYTES: usize = 64 << 10;
/// Reads that empty the largest pipe. A process that has left the group could refill it forever.
const DRAIN_READS: usize = 16;
/// The interval for checking whether a process group is gone, once its leader has exited.
const GROUP_POLL_MILLIS: u8 = 5;
/// The number of such checks after SIGKILL. A process that survives them belongs to another user, or hangs in the kernel.
const GROUP_POLLS_MAX: u32 = 1000;

/// What the actor and the thread both know about the current item.
#[derive(Default)]
struct Control {
    group: Option<Pid>,
    /// The latest signal. It may come before the process exists.
    signal: Option<Signal>,
}

/// Dropping it kills the item and ends the thread.
pub(super) struct Runner {
    items: mpsc::SyncSender<(Item, Reply<Outcome>)>,
    control: Arc<Mutex<Control>>,
}

impl Runner {
    pub(super) fn new(number: u16, job: Arc<Job>) -> io::Result<Runner> {
        let control = Arc::<Mutex<Control>>::default();
        let mut worker = Worker {
            number,
            logs: [Log::create(&job, Stream::Stdout.path(number))?, Log::create(&job, Stream::Stderr.path(number))?],
            job,
            control: control.clone(),
            stack: Stack::new(),
            buffer: vec![0; BUFFER_BYTES],
        };
        let (items, received) = mpsc::sync_channel::<(Item, Reply<Outcome>)>(1);
        std::thread::Builder::new().name(format!("runner-{number}")).stack_size(THREAD_STACK_BYTES).spawn(move || {
            if SigSet::all().thread_block().is_ok() {
                received.iter().for_each(|(item, reply)| reply.send(worker.run(&item)));
            }
        })?;
        Ok(Runner { items, control })
    }

    /// The previous item must have ended.
    pub(super) fn start(&self, item: Item) -> Boxed<Outcome> {
        *self.control.lock() = Control::default();
        let (reply, outcome) = Reply::pair();
        // A failure drops the reply, which the future reports.
        let _ = self.items.try_send((item, reply));
        Box::pin(async move { outcome.await.unwrap_or_else(Outcome::not_started) })
    }

    pub(super) fn signal(&self, signal: Signal) {
        let mut control = self.control.lock();
        control.signal = Some(signal);
        if let Some(group) = control.group {
            signal_item(group, signal);
        }
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        self.signal(Signal::SIGKILL);
    }
}

/// Also reaches the leader's descendants in other process groups, such as those below `timeout`. Errors mean that a process
/// is gone already, or belongs to another user.
fn signal_item(group: Pid, with: Signal) {
    let leader = look(group.as_raw()).ok().flatten();
    let below = leader.and_then(|leader| descendants(leader.id).ok()).unwrap_or_default();
    let _ = killpg(group, with);
    for process in below {
        if nix::unistd::getpgid(Some(Pid::from_raw(process.id.pid))) != Ok(group) {
            let _ = signal(process.id, with);
        }
    }
}

/// One of a runner's two output files.
struct Log {
    path: String,
    file: File,
    length: u64,
    /// The end of the current item's output.
    tail: Vec<u8>,
    /// Why some of the current item's output is missing.
    error: Option<io::Error>,
}

impl Log {
    fn create(job: &Job, path: String) -> io::Result<Log> {
        let file = File::create(job.sandbox.join(&path)).map_err(cannot("create", &path))?;
        Ok(Log { path, file, length: 0, tail: Vec::new(), error: None })
    }

    fn begin_item(&mut self) -> Span {
        self.tail.clear();
        self.error = None;
        Span { start: self.length, end: None }
    }

    fn append(&mut self, bytes: &[u8]) {
        match self.file.write_all_at(bytes, self.length) {
            Ok(()) => self.length += bytes.len() as u64,
            Err(error) => self.error = Some(cannot("write", &self.path)(error)),
        }
        self.tail.extend_from_slice(&bytes[bytes.len().saturating_sub(MAX_TAIL_BYTES)..]);
        self.tail.drain(..self.tail.len().saturating_sub(MAX_TAIL_BYTES));
    }
}

/// The writers stay open here too. Otherwise their end would wake the thread just before the process exits.
type Pipes = [(PipeReader, PipeWriter); 2];

struct Worker {
    number: u16,
    job: Arc<Job>,
    control: Arc<Mutex<Control>>,
    logs: [Log; 2],
    stack: Stack,
    buffer: Vec<u8>,
}

impl Worker {
    fn run(&mut self, item: &Item) -> Outcome {
        let [stdout, stderr] = self.logs.each_mut().map(Log::begin_item);
        let mut record = Record { attempt: item.attempt, files: self.number, stdout, stderr };
        let status = self.write_record(item, &record).and_then(|()| self.execute(item));
        let mut outcome = match status {
            Ok(status) => {
                let [stdout, stderr] = &self.logs;
                Outcome::of(status, if stderr.tail.is_empty() { stdout.tail.clone() } else { stderr.tail.clone() })
            }
            Err(error) => {
                let outcome = Outcome::not_started(error);
                self.logs[1].append(&outcome.tail);
                outcome
            }
        };
        record.stdout.end = Some(self.logs[0].length);
        record.stderr.end = Some(self.logs[1].length);
        let index_error = self.write_record(item, &record).err();
        // The command would have seen this error if it wrote to the file itself.
        if let Some(error) = self.logs.iter_mut().find_map(|log| log.error.take()).or(index_error) {
            outcome.exit_code = outcome.exit_code.max(1);
            outcome.tail.extend(format!("{error}\n").bytes());
        }
        outcome
    }

    fn write_record(&self, item: &Item, record: &Record) -> io::Result<()> {
        self.job.index.write_all_at(record.format().as_bytes(), offset_of(item.position)).map_err(cannot("write", INDEX))
    }

    fn execute(&mut self, item: &Item) -> io::Result<ExitStatus> {
        let pipes = [io::pipe()?, io::pipe()?];
        let writers = pipes.each_ref().map(|(_, writer)| writer.as_fd());
        let child = self.job.program.spawn(&item.environment, writers, &mut self.stack)?;
        let mut control = self.control.lock();
        control.group = Some(child.pid);
        if let Some(signal) = control.signal {
            signal_item(child.pid, signal);
        }
        drop(control);

        let status = self.wait(&child, &pipes);
        if status.is_err() {
            let _ = killpg(child.pid, Signal::SIGKILL);
        }
        self.control.lock().group = None;
        status
    }

    /// Copies output until the whole process group is gone, and returns the leader's status.
    fn wait(&mut self, child: &Child, pipes: &Pipes) -> io::Result<ExitStatus> {
        while !self.copy_output(pipes, Some(child), PollTimeout::NONE)?.has_exited {}
        // Before the leader is reaped, its id cannot belong to another group.
        self.kill_unless_in_grace_period(child.pid);
        let status = sys::wait(child.pid.as_raw(), 0)?.ok_or(io::ErrorKind::NotFound)?;
        let mut polls = 0;
        // The other members become children of this process when their parents exit. ECHILD means that none is left.
        while let Ok(reaped) = sys::wait(-child.pid.as_raw(), WNOHANG)
            && polls < GROUP_POLLS_MAX
        {
            if reaped.is_none() {
                polls += u32::from(self.kill_unless_in_grace_period(child.pid));
                self.copy_output(pipes, None, GROUP_POLL_MILLIS.into())?;
            }
        }
        for _ in 0..DRAIN_READS {
            if !self.copy_output(pipes, None, PollTimeout::ZERO)?.has_copied {
                break;
            }
        }
        Ok(status)
    }

    /// Returns whether it has sent SIGKILL. A shell exits at once on SIGTERM, but its children may need the grace period.
    fn kill_unless_in_grace_period(&self, group: Pid) -> bool {
        let is_in_grace_period = self.control.lock().signal.is_some_and(|signal| signal != Signal::SIGKILL);
        if !is_in_grace_period {
            let _ = killpg(group, Signal::SIGKILL);
        }
        !is_in_grace_period
    }

    /// Waits for output or for the child's exit, and reads each pipe at most once.
    fn copy_output(&mut self, pipes: &Pipes, child: Option<&Child>, timeout: PollTimeout) -> io::Result<Polled> {
        let sources = pipes.iter().map(|(reader, _)| reader.as_fd()).chain(child.map(|child| child.pidfd.as_fd()));
        let mut fds: Vec<_> = sources.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        while let Err(error) = poll(&mut fds, timeout) {
            if error != Errno::EINTR {
                return Err(error.into());
            }
        }
        let is_ready = |position: usize| fds.get(position).is_some_and(|fd| fd.any() == Some(true));
        for (position, (reader, _)) in pipes.iter().enumerate().filter(|(position, _)| is_ready(*position)) {
            let count = (&*reader).read(&mut self.buffer)?;
            self.logs[position].append(&self.buffer[..count]);
        }
        Ok(Polled { has_copied: is_ready(0) || is_ready(1), has_exited: is_ready(2) })
    }
}

struct Polled {
    has_copied: bool,
    has_exited: bool,
}
