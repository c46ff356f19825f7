//! Starts processes, with explicit control over what they inherit.

mod copy;

use std::{
    ffi::{CString, OsStr, OsString},
    fs, io,
    os::{
        fd::{AsRawFd, OwnedFd, RawFd},
        unix::{ffi::OsStringExt, fs::OpenOptionsExt},
    },
    path::PathBuf,
    process::{Command, ExitStatus, Stdio},
    sync::{
        OnceLock,
        mpsc::{Sender, SyncSender, channel, sync_channel},
    },
};

pub use copy::Copied;
use libprocess_wire::Answer;
use parking_lot::Mutex;

use super::{
    Account, Signal, sys,
    tree::{ProcessId, look_up, signal},
    wait,
};

/// Where the output of a process goes.
#[derive(Debug, Default)]
pub enum Output {
    /// Discard it.
    #[default]
    Null,
    /// Inherit this process's stream.
    Inherit,
    /// Append to this file. A missing file is created, and owned by the child's user. A symbolic link is rejected.
    File(PathBuf),
    /// Write to this descriptor.
    Descriptor(OwnedFd),
}

/// A process builder. By default the process has an empty environment, null standard streams, its own session and process
/// group, and no inherited descriptors.
#[derive(Debug)]
#[must_use = "call spawn"]
pub struct Launch {
    program: OsString,
    argv0: Option<OsString>,
    args: Vec<OsString>,
    env: Vec<(OsString, OsString)>,
    dir: Option<PathBuf>,
    user: Option<Account>,
    stdin: Option<OwnedFd>,
    stdout: Output,
    stderr: Output,
    inherited: Vec<OwnedFd>,
    parent_death: Option<Signal>,
    own_session: bool,
    rlimits: Vec<(u32, u64, u64)>,
}

impl Launch {
    /// Sets the program: a path, or a name to look up in the child's `PATH`.
    pub fn new(program: impl Into<OsString>) -> Launch {
        Launch {
            program: program.into(),
            argv0: None,
            args: Vec::new(),
            env: Vec::new(),
            dir: None,
            user: None,
            stdin: None,
            stdout: Output::Null,
            stderr: Output::Null,
            inherited: Vec::new(),
            parent_death: None,
            own_session: true,
            rlimits: Vec::new(),
        }
    }

    /// Sets `argv[0]`.
    pub fn argv0(mut self, name: impl Into<OsString>) -> Launch {
        self.argv0 = Some(name.into());
        self
    }

    /// Adds an argument.
    pub fn arg(mut self, arg: impl Into<OsString>) -> Launch {
        self.args.push(arg.into());
        self
    }

    /// Adds arguments.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<OsString>>) -> Launch {
        self.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Sets an environment variable. None are inherited.
    pub fn env(mut self, key: impl Into<OsString>, value: impl Into<OsString>) -> Launch {
        self.env.push((key.into(), value.into()));
        self
    }

    /// Sets environment variables.
    pub fn envs<K: Into<OsString>, V: Into<OsString>>(mut self, all: impl IntoIterator<Item = (K, V)>) -> Launch {
        self.env.extend(all.into_iter().map(|(key, value)| (key.into(), value.into())));
        self
    }

    /// Sets the working directory.
    pub fn dir(mut self, dir: impl Into<PathBuf>) -> Launch {
        self.dir = Some(dir.into());
        self
    }

    /// Runs the child as this user, with all the user's groups. Takes effect when this process runs as root.
    pub fn user(mut self, account: Account) -> Launch {
        self.user = Some(account);
        self
    }

    /// Sets stdin. Default: `/dev/null`.
    pub fn stdin(mut self, from: OwnedFd) -> Launch {
        self.stdin = Some(from);
        self
    }

    /// Sets stdout.
    pub fn stdout(mut self, to: Output) -> Launch {
        self.stdout = to;
        self
    }

    /// Sets stderr.
    pub fn stderr(mut self, to: Output) -> Launch {
        self.stderr = to;
        self
    }

    /// Passes a descriptor to the child, and returns its number there. The parent's copy is closed at spawn.
    pub fn inherit(&mut self, descriptor: OwnedFd) -> RawFd {
        let number = descriptor.as_raw_fd();
        self.inherited.push(descriptor);
        number
    }

    /// Sends the child this signal when this process exits.
    pub fn dies_with_parent(mut self, with: Signal) -> Launch {
        self.parent_death = Some(with);
        self
    }

    /// Keeps the child in this process's session and group, for example so that terminal signals reach it.
    pub fn same_session(mut self) -> Launch {
        self.own_session = false;
        self
    }

    /// Sets a resource limit for [`spawn`](Self::spawn). `resource` is one of the C library's `RLIMIT_*` numbers.
    pub fn rlimit(mut self, resource: u32, soft: u64, hard: u64) -> Launch {
        self.rlimits.push((resource, soft, hard));
        self
    }

    /// Starts the process, blocking for fork and exec.
    ///
    /// # Errors
    /// Names the program, user, directory or file that failed.
    pub fn spawn(self) -> io::Result<Child> {
        wait::prepare()?;
        // The kernel sends the parent-death signal when the *thread* ends that started the child, so all children are
        // started by a thread that lives as long as the process.
        if nix::unistd::gettid() == nix::unistd::getpid() {
            return self.start();
        }
        let (reply, started) = sync_channel(1);
        starter()?.lock().send((self, reply)).map_err(|_| io::Error::other("the thread that starts processes is gone"))?;
        started.recv().map_err(|_| io::Error::other("the thread that starts processes is gone"))?
    }

    /// Forks and runs `incarnation` in the child, without exec. The program name, possibly truncated, becomes the process name.
    /// This is cheaper than loading a program, and `incarnation` can capture secrets. Blocks until the child is set up.
    ///
    /// The environment is unchanged. A parent-death signal is sent when the calling thread exits.
    ///
    /// # Errors
    /// This process has several threads, whose locks would stay held in the child, or a user, directory or file is
    /// unusable.
    pub fn copy(self, incarnation: impl FnOnce() -> u8) -> io::Result<Copied> {
        let name = self.program.clone();
        let told =
            |error: io::Error| io::Error::new(error.kind(), format!("{} was not started: {error}", name.to_string_lossy()));
        copy::start(self, incarnation).map_err(told)
    }

    fn start(self) -> io::Result<Child> {
        let program = self.program.clone();
        let told = |error: io::Error| {
            io::Error::new(error.kind(), format!("{} was not started: {error}", program.to_string_lossy()))
        };
        let mut command = Command::new(&self.program);
        if let Some(name) = &self.argv0 {
            std::os::unix::process::CommandExt::arg0(&mut command, name);
        }
        command.args(&self.args).env_clear();
        command.envs(self.env.iter().map(|(key, value)| (AsRef::<OsStr>::as_ref(key), AsRef::<OsStr>::as_ref(value))));
        let place = Place::of(self.user, self.own_session, self.dir, self.parent_death).map_err(told)?;
        command.stdin(self.stdin.map_or_else(Stdio::null, Stdio::from));
        command.stdout(open(self.stdout, place.user()).map_err(told)?.map_or_else(Stdio::inherit, Stdio::from));
        command.stderr(open(self.stderr, place.user()).map_err(told)?.map_or_else(Stdio::inherit, Stdio::from));
        let inherited: Vec<RawFd> = self.inherited.iter().map(AsRawFd::as_raw_fd).collect();
        let rlimits = self.rlimits;
        sys::before_exec(&mut command, move || {
            place.enter()?;
            if !sys::are_huge_pages_allowed() {
                sys::allow_huge_pages(true);
            }
            sys::inherit_nothing()?;
            for fd in &inherited {
                sys::set_inherited(*fd, true);
            }
            crate::runtime::os::limits::restore_open_files()?;
            rlimits.iter().try_for_each(|&(resource, soft, hard)| sys::set_rlimit(resource, soft, hard))
        });
        let starting = wait::starting();
        let child = command.spawn().map_err(told)?;
        let pid = child.id() as i32;
        // The pid cannot be reused until the child is reaped.
        let started = look_up(pid)?.map_or(0, |info| info.id.started);
        let ended = wait::enter(pid);
        drop(starting);
        Ok(Child { id: ProcessId { pid, started }, ended })
    }
}

/// The settings applied between fork and exec, prepared before the fork.
struct Place {
    own_session: bool,
    switch: Option<Account>,
    dir: Option<CString>,
    parent_death: Option<Signal>,
    parent: i32,
}

impl Place {
    fn of(
        user: Option<Account>,
        own_session: bool,
        dir: Option<PathBuf>,
        parent_death: Option<Signal>,
    ) -> io::Result<Place> {
        let switch = user.filter(|_| nix::unistd::Uid::effective().is_root());
        let dir = dir.map(|dir| CString::new(dir.into_os_string().into_vec())).transpose()?;
        Ok(Place { own_session, switch, dir, parent_death, parent: std::process::id() as i32 })
    }

    /// The user to switch to, if any.
    fn user(&self) -> Option<&Account> {
        self.switch.as_ref()
    }

    /// Makes only calls that are safe between fork and exec.
    fn enter(&self) -> io::Result<()> {
        if self.own_session {
            sys::own_session()?;
        }
        sys::default_signals()?;
        if let Some(user) = &self.switch {
            sys::become_user(user.uid, user.gid, &user.groups)?;
        }
        // Change directory as the new user, so that a missing permission fails here.
        if let Some(dir) = &self.dir {
            nix::unistd::chdir(dir.as_c_str())?;
        }
        // Must follow the user switch, which clears the parent-death signal.
        if let Some(signal) = self.parent_death {
            sys::set_parent_death_signal(signal as i32)?;
            if sys::parent() != self.parent {
                return Err(io::ErrorKind::BrokenPipe.into());
            }
        }
        Ok(())
    }
}

/// Opens an output. Returns `None` if the child inherits it.
fn open(output: Output, user: Option<&Account>) -> io::Result<Option<OwnedFd>> {
    let path = match output {
        Output::Null => return null().map(Some),
        Output::Inherit => return Ok(None),
        Output::Descriptor(descriptor) => return Ok(Some(descriptor)),
        Output::File(path) => path,
    };
    let told =
        |error: io::Error| io::Error::new(error.kind(), format!("cannot open the output file {}: {error}", path.display()));
    let mut how = fs::OpenOptions::new();
    how.append(true).create(true).mode(0o644).custom_flags(libc::O_NOFOLLOW | libc::O_CLOEXEC);
    let file = how.open(&path).map_err(told)?;
    if let Some(user) = user {
        std::os::unix::fs::fchown(&file, Some(user.uid), Some(user.gid)).map_err(told)?;
    }
    Ok(Some(file.into()))
}

/// Opens `/dev/null` for reading and writing.
fn null() -> io::Result<OwnedFd> {
    fs::OpenOptions::new().read(true).write(true).open("/dev/null").map(OwnedFd::from)
}

type Order = (Launch, SyncSender<io::Result<Child>>);

fn starter() -> io::Result<&'static Mutex<Sender<Order>>> {
    static STARTER: OnceLock<Mutex<Sender<Order>>> = OnceLock::new();
    if let Some(starter) = STARTER.get() {
        return Ok(starter);
    }
    let (sender, orders) = channel::<Order>();
    std::thread::Builder::new().name("libprocess-spawn".into()).spawn(move || {
        while let Ok((launch, reply)) = orders.recv() {
            // The caller is blocked on this reply.
            let _ = reply.send(launch.start());
        }
    })?;
    // If two threads came here at once, the other sender is dropped and its thread ends unused.
    Ok(STARTER.get_or_init(|| Mutex::new(sender)))
}

/// A child process. If the handle is dropped, the child keeps running and is still reaped.
pub struct Child {
    id: ProcessId,
    ended: Answer<io::Result<ExitStatus>>,
}

impl std::fmt::Debug for Child {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Child({})", self.id)
    }
}

impl Child {
    /// The process's identity.
    pub fn id(&self) -> ProcessId {
        self.id
    }

    /// Waits for the exit status.
    ///
    /// # Errors
    /// Other code has reaped the process.
    pub async fn wait(self) -> io::Result<ExitStatus> {
        self.ended.await.unwrap_or_else(|error| Err(io::Error::other(error)))
    }

    /// Sends a signal to the child. Returns false if it has exited.
    ///
    /// # Errors
    /// This process lacks permission to signal the child.
    pub fn signal(&self, with: Signal) -> io::Result<bool> {
        signal(self.id, with)
    }
}
