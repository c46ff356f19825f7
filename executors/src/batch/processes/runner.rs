//! A thread that runs one item at a time.

use std::{
    fs,
    io::{self, ErrorKind},
    os::unix::fs::FileExt,
    path::Path,
    process::ExitStatus,
    sync::{Arc, mpsc},
    time::Duration,
};

use libprocess::{
    Reply,
    os::process::{Signal, descendants, look_up, signal},
};
use mesos_os::paths;
use nix::{
    libc::WNOHANG,
    poll::PollTimeout,
    sys::signal::{SigSet, killpg},
    time::ClockId,
    unistd::Pid,
};
use parking_lot::Mutex;

use super::{
    Failure, Job, cannot,
    cgroup::Cgroup,
    collector::Bundles,
    copies::WorkingCopy,
    directories::files_below,
    disk::{self, Meter},
    log::{Log, line_after},
    pipes::Pipes,
    sys::{self, Child, Stack},
    usage::Reaped,
};
use crate::{
    batch::{
        Outcome,
        collected::input_warnings,
        output::{INDEX, Record, Stream, offset_of},
        protocol::{Cause, Item},
    },
    runner::Boxed,
};

const THREAD_STACK_BYTES: usize = 256 << 10;
/// Of one item, for `mesos batch get`. Its stderr has all.
const MAX_WARNINGS: usize = 5;
/// The interval for checking whether a process group is gone, once its leader has exited.
const GROUP_POLL_MILLIS: u8 = 5;
/// The number of such checks after SIGKILL. A process that survives them belongs to another user, or hangs in the kernel.
const GROUP_POLLS_MAX: u32 = 1000;
/// The interval for checking the limits of a running item.
const LIMITS_POLL_MILLIS: u8 = 250;

/// What the actor and the thread both know about the current item.
#[derive(Default)]
struct Control {
    group: Option<Pid>,
    /// The latest signal. It may come before the process exists.
    signal: Option<Signal>,
    /// A warning signal that came before the process existed.
    warning: Option<i32>,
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
            cgroup: Cgroup::renew(number, &job.request)?,
            is_cgroup_spent: false,
            copy: None,
            job,
            control: control.clone(),
            stack: Stack::new(),
            pipes: Pipes::new()?,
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

    pub(super) fn warn(&self, signal: i32) {
        let mut control = self.control.lock();
        match control.group {
            Some(leader) => sys::kill(leader, signal),
            None => control.warning = Some(signal),
        }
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
    let leader = look_up(group.as_raw()).ok().flatten();
    let below = leader.and_then(|leader| descendants(leader.id).ok()).unwrap_or_default();
    let _ = killpg(group, with);
    for process in below {
        if nix::unistd::getpgid(Some(Pid::from_raw(process.id.pid))) != Ok(group) {
            let _ = signal(process.id, with);
        }
    }
}

/// What is measured of the running item.
struct Watch<'a> {
    reaped: Reaped,
    disk: Option<Meter<'a>>,
    /// The size of both output files at its start.
    earlier_output: u64,
    /// The limit for which it was killed.
    excess: Option<Failure>,
}

struct Worker {
    number: u16,
    job: Arc<Job>,
    control: Arc<Mutex<Control>>,
    logs: [Log; 2],
    cgroup: Option<Cgroup>,
    /// No further item may start in `cgroup`.
    is_cgroup_spent: bool,
    copy: Option<WorkingCopy>,
    stack: Stack,
    pipes: Pipes,
}

impl Worker {
    fn run(&mut self, item: &Item) -> Outcome {
        let [stdout, stderr] = self.logs.each_mut().map(Log::begin_item);
        let mut record = Record { attempt: item.attempt, files: self.number, stdout, stderr };
        let directory = match &self.job.own_directories {
            Some(directories) => directories.path(item.position),
            None => self.job.shared_directory.clone(),
        };
        let mut outcome = match self.write_record(item, &record).and_then(|()| self.execute(item, &directory)) {
            Ok(outcome) => outcome,
            Err(error) => self.not_started(&error),
        };
        if let Some(directories) = &self.job.own_directories
            && let Err(failure) = directories.take_copy(&directory, &mut self.copy)
        {
            self.fail(&mut outcome, failure);
        }
        if let Err(failure) = self.collect(item, &directory, outcome.cause) {
            self.fail(&mut outcome, failure);
        }
        self.clean_up(&directory, &outcome);
        record.stdout.end = Some(self.logs[0].length);
        record.stderr.end = Some(self.logs[1].length);
        let index_error = self.write_record(item, &record).err();
        // The command would have seen this error if it wrote to the file itself.
        if let Some(error) = self.logs.iter_mut().find_map(|log| log.error.take()).or(index_error) {
            self.fail(&mut outcome, error.into());
        }
        outcome
    }

    fn not_started(&mut self, error: &io::Error) -> Outcome {
        let mut outcome = Outcome::not_started(error);
        // No agent could start a command with these variables.
        if matches!(error.kind(), ErrorKind::InvalidData | ErrorKind::ArgumentListTooLong) {
            outcome.cause = None;
        }
        self.logs[1].append(&outcome.tail);
        outcome
    }

    /// The first cause stays, and its explanation remains the last line of the tail.
    fn fail(&mut self, outcome: &mut Outcome, Failure { cause, message }: Failure) {
        self.logs[1].note(&message);
        if outcome.cause.is_none() {
            outcome.cause = cause;
            outcome.exit_code = outcome.exit_code.max(1);
            outcome.tail.extend(line_after(&outcome.tail, &message).bytes());
        }
    }

    fn collect(&mut self, item: &Item, directory: &Path, cause: Option<Cause>) -> Result<(), Failure> {
        let Some(collector) = &self.job.collector else { return Ok(()) };
        let mut warnings = Vec::new();
        let mut warn = |line: &str| {
            self.logs[1].note(line);
            if warnings.len() < MAX_WARNINGS {
                warnings.push(format!("{line:.500}"));
            }
        };
        for position in [None, Some(item.position)] {
            for line in fs::read_to_string(self.job.sandbox.join(input_warnings(position))).unwrap_or_default().lines() {
                warn(line);
            }
        }
        let bundles = match &self.job.own_directories {
            Some(directories) if !matches!(cause, Some(Cause::Executor | Cause::Disk)) => {
                collector.collect(&directories.patterns, directory, warn)
            }
            _ => Ok(Bundles::default()),
        };
        if cause == Some(Cause::Disk) {
            warnings.push("its files were deleted, because they exceeded --disk".to_owned());
        }
        if let Err(failure) | Ok(Bundles { failure: Some(failure), .. }) = &bundles {
            warnings.push(format!("{:.500}", failure.message));
        }
        // Also after a failure, because the index may refer to the files of an earlier attempt.
        collector.publish(item.position, bundles.as_ref().unwrap_or(&Bundles::default()), warnings)?;
        bundles?.failure.map_or(Ok(()), Err)
    }

    /// Removes the item's own directory, unless the user may still need its files.
    fn clean_up(&mut self, directory: &Path, outcome: &Outcome) {
        // Most items leave nothing, and one system call then suffices.
        if self.job.own_directories.is_none() || fs::remove_dir(directory).is_ok() {
            return;
        }
        let is_collected = self.job.collector.is_some() && outcome.exit_code == 0;
        let is_kept =
            !is_collected && outcome.cause != Some(Cause::Disk) && files_below(directory, |_| true).next().is_some();
        if !is_kept && let Err(error) = paths::remove(directory) {
            self.logs[1].note(&error.to_string());
        }
    }

    fn write_record(&self, item: &Item, record: &Record) -> io::Result<()> {
        self.job.index.write_all_at(record.format().as_bytes(), offset_of(item.position)).map_err(cannot("write", INDEX))
    }

    fn execute(&mut self, item: &Item, directory: &Path) -> io::Result<Outcome> {
        if let Some(directories) = &self.job.own_directories {
            directories.create(item.position, self.number, &mut self.copy)?;
        }
        self.renew_spent_cgroup()?;
        let job = self.job.clone();
        let own_directory = job.own_directories.is_some().then_some(directory);
        let disk = job.disk_quota.as_ref().map(|quota| quota.meter(own_directory)).transpose()?;
        let mut watch = Watch { reaped: Reaped::default(), disk, earlier_output: self.output_bytes(), excess: None };
        self.pipes.renew()?;
        let writers = self.pipes.writers();
        let child = self.job.program.spawn(&item.environment, directory, writers, self.cgroup.as_ref(), &mut self.stack)?;
        let mut control = self.control.lock();
        control.group = Some(child.pid);
        if let Some(signal) = control.signal {
            signal_item(child.pid, signal);
        }
        if let Some(signal) = control.warning {
            sys::kill(child.pid, signal);
        }
        drop(control);

        let status = self.wait(&child, &mut watch);
        if status.is_err() {
            let _ = killpg(child.pid, Signal::SIGKILL);
            self.control.lock().group = None;
        }
        self.finish(status, watch)
    }

    /// Takes the last measurements of an item whose process group is gone.
    fn finish(&mut self, status: io::Result<ExitStatus>, mut watch: Watch<'_>) -> io::Result<Outcome> {
        let mut usage = watch.reaped.usage();
        let mut memory = Ok(());
        if let Some(cgroup) = &mut self.cgroup {
            cgroup.take_usage(&mut usage);
            memory = cgroup.check();
            self.is_cgroup_spent = memory.is_err() || !cgroup.is_reusable();
        }
        // This kills the item's daemons before its files are read. The next item repeats it after a failure, and reports that.
        let _ = self.renew_spent_cgroup();
        let output = self.output_bytes() - watch.earlier_output;
        let disk = watch.disk.as_mut().map_or(Ok(()), |meter| meter.check(output, watch.reaped.written));

        let [stdout, stderr] = &self.logs;
        let tail = if stderr.tail.is_empty() { stdout.tail.clone() } else { stderr.tail.clone() };
        let mut outcome = Outcome { usage, ..Outcome::of(status?, tail) };
        if let Some(failure) = watch.excess.or(memory.and(disk).err()) {
            self.fail(&mut outcome, failure);
        }
        Ok(outcome)
    }

    fn renew_spent_cgroup(&mut self) -> io::Result<()> {
        if self.is_cgroup_spent {
            self.cgroup = Cgroup::renew(self.number, &self.job.request)?;
            self.is_cgroup_spent = false;
        }
        Ok(())
    }

    fn output_bytes(&self) -> u64 {
        self.logs.iter().map(|log| log.length).sum()
    }

    fn check_limits(&self, leader: Pid, watch: &mut Watch<'_>) -> Result<(), Failure> {
        self.cgroup.as_ref().map_or(Ok(()), Cgroup::check)?;
        match &mut watch.disk {
            Some(meter) if meter.is_due() => {
                meter.check(self.output_bytes() - watch.earlier_output, disk::written_by(leader))
            }
            _ => Ok(()),
        }
    }

    /// Copies output until the leader exits. Kills the item if it exceeds a limit.
    fn wait_for_leader(&mut self, child: &Child, watch: &mut Watch<'_>) -> io::Result<()> {
        let has_limits = self.cgroup.is_some() || watch.disk.is_some();
        let timeout = if has_limits { LIMITS_POLL_MILLIS.into() } else { PollTimeout::NONE };
        let now = || ClockId::CLOCK_MONOTONIC.now().map(Duration::from);
        let mut checked = now()?;
        while !self.pipes.copy(&mut self.logs, Some(child), timeout)? {
            if watch.excess.is_none() && (now()? - checked).as_millis() >= LIMITS_POLL_MILLIS.into() {
                watch.excess = self.check_limits(child.pid, watch).err();
                checked = now()?;
                if watch.excess.is_some() {
                    signal_item(child.pid, Signal::SIGKILL);
                }
            }
        }
        Ok(())
    }

    /// Copies output until the whole process group is gone, and returns the leader's status.
    fn wait(&mut self, child: &Child, watch: &mut Watch<'_>) -> io::Result<ExitStatus> {
        self.wait_for_leader(child, watch)?;
        // Before the leader is reaped, its id cannot belong to another group.
        self.kill_unless_in_grace_period(child.pid);
        let status = sys::wait(child.pid.as_raw(), 0, &mut watch.reaped)?.ok_or(ErrorKind::NotFound)?;
        let mut polls = 0;
        // The other members become children of this process when their parents exit. ECHILD means that none is left.
        while let Ok(member) = sys::wait(-child.pid.as_raw(), WNOHANG, &mut watch.reaped)
            && polls < GROUP_POLLS_MAX
        {
            if member.is_none() {
                polls += u32::from(self.kill_unless_in_grace_period(child.pid));
                self.pipes.copy(&mut self.logs, None, GROUP_POLL_MILLIS.into())?;
            }
        }
        // Processes in other groups die with the cgroup, and get the grace period too. The group's id may be reused meanwhile.
        self.control.lock().group = None;
        while self.is_in_grace_period() && self.cgroup.as_ref().is_some_and(Cgroup::has_processes) {
            self.pipes.copy(&mut self.logs, None, LIMITS_POLL_MILLIS.into())?;
        }
        self.pipes.drain(&mut self.logs)?;
        Ok(status)
    }

    fn is_in_grace_period(&self) -> bool {
        self.control.lock().signal.is_some_and(|signal| signal != Signal::SIGKILL)
    }

    /// Returns whether it has sent SIGKILL. A shell exits at once on SIGTERM, but its children may need the grace period.
    fn kill_unless_in_grace_period(&self, group: Pid) -> bool {
        let is_in_grace_period = self.is_in_grace_period();
        if !is_in_grace_period {
            let _ = killpg(group, Signal::SIGKILL);
        }
        !is_in_grace_period
    }
}
