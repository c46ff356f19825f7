//! A test's isolated environment: home, temporary and work directories, and process cleanup.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::{SigHandler, Signal, signal};
use tempfile::TempDir;

use crate::binary::Mesos;
use crate::processes::{self, Process};
use crate::reaper::Reaper;
use crate::{Program, TIMEOUT, polling, ports};

static TESTBEDS: AtomicU64 = AtomicU64::new(1);

/// A test's isolated environment. Everything started in it is killed when it is dropped, or when the test is killed.
#[derive(Debug)]
pub struct Testbed {
    /// First, so that the processes end before their directory is removed.
    _reaper: Reaper,
    folder: TempDir,
    tag: String,
    mesos: PathBuf,
}

impl Default for Testbed {
    fn default() -> Testbed {
        Testbed::new(crate::binary::mesos())
    }
}

impl Testbed {
    /// An empty environment for the program.
    ///
    /// # Panics
    /// If its folder cannot be made.
    pub fn new(mesos: &Mesos) -> Testbed {
        let number = TESTBEDS.fetch_add(1, Ordering::Relaxed);
        let tag = format!("conformance-{}-{number}-room", std::process::id());
        let folder = tempfile::Builder::new().prefix(&tag).tempdir().unwrap_or_else(|error| panic!("no folder: {error}"));
        for name in ["etc", "home", "tmp"] {
            fs::create_dir(folder.path().join(name)).unwrap_or_else(|error| panic!("no folder {name}: {error}"));
        }
        let reaper = Reaper::start(&tag, folder.path()).unwrap_or_else(|error| panic!("cannot start the reaper: {error}"));
        Testbed { _reaper: reaper, folder, tag, mesos: mesos.path.clone() }
    }

    /// A path in the test's directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// The path of the executable, as text.
    pub fn mesos(&self) -> String {
        self.mesos.display().to_string()
    }

    /// A marker for command lines that is unique on this machine.
    pub fn tag(&self) -> &str {
        &self.tag
    }

    /// The program with a home and temporary folder in the test's directory, and without the flags of our own environment.
    pub fn command(&self, words: &[&str]) -> Command {
        self.command_at(&self.mesos, words)
    }

    /// As [`command`](Testbed::command), with another program.
    pub fn command_at(&self, program: impl AsRef<OsStr>, words: &[&str]) -> Command {
        let mut command = Command::new(program);
        command.args(words).current_dir(self.folder.path());
        for (name, _) in std::env::vars_os() {
            if name.to_string_lossy().starts_with("MESOS_") {
                command.env_remove(name);
            }
        }
        command
            .env("HOME", self.path("home"))
            .env("TMPDIR", self.path("tmp"))
            .env_remove("XDG_STATE_HOME")
            .env_remove("XDG_RUNTIME_DIR")
            .env_remove("XDG_CONFIG_HOME")
            .env("CONFORMANCE_ROOM", &self.tag)
            .env("MESOS_CONFIG_ROOT", self.path("etc"))
            .env("NO_COLOR", "1")
            .env("CARGO_NET_OFFLINE", "true")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0);
        hears_signals(&mut command);
        command
    }

    /// Starts `mesos` with these arguments.
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn start(&self, words: &[&str]) -> Program {
        self.launch(self.command(words))
    }

    /// Starts a command made by [`command`](Testbed::command).
    ///
    /// # Panics
    /// If it cannot be started.
    pub fn launch(&self, mut command: Command) -> Program {
        let words = format!("{command:?}");
        let child = command.spawn().unwrap_or_else(|error| panic!("{words} does not start: {error}"));
        let arguments = command.get_args().map(|word| word.to_string_lossy().into_owned()).collect();
        Program::new(child, words).with_arguments(arguments)
    }

    /// Starts `mesos` with these arguments and waits for its end.
    ///
    /// # Panics
    /// If it goes on for longer than `limit`.
    pub fn run(&self, words: &[&str], limit: Duration) -> crate::Ended {
        self.start(words).wait(limit)
    }

    /// A master on a free port and its address, as soon as it has started.
    ///
    /// # Panics
    /// If it does not within [`TIMEOUT`].
    pub fn master(&self) -> (Program, String) {
        self.master_at(ports::free())
    }

    /// As [`master`](Testbed::master), on this port; the same port has the same work folder.
    ///
    /// # Panics
    /// As there.
    pub fn master_at(&self, port: u16) -> (Program, String) {
        let work = self.path(&format!("master-{port}"));
        let words = ["master", "--ip=127.0.0.1", &format!("--port={port}"), &format!("--work_dir={}", work.display())];
        let mut master = self.start(&words);
        let address = format!("127.0.0.1:{port}");
        // The master logs this once all its actors have started.
        master.wait_until("the master says where it listens", TIMEOUT, |master| {
            master.stdout().contains(&format!("master at {address}\n"))
        });
        (master, address)
    }

    /// Starts an agent, and waits until the master has `count` agents including this one.
    ///
    /// # Panics
    /// If it does not within [`TIMEOUT`].
    pub fn agent(&self, master: &str, resources: &str, count: usize) -> Program {
        self.agent_at(ports::free(), master, resources, count)
    }

    /// As [`agent`](Testbed::agent), on this port; the same port has the same work folder.
    ///
    /// # Panics
    /// As there.
    pub fn agent_at(&self, port: u16, master: &str, resources: &str, count: usize) -> Program {
        let work = self.path(&format!("agent-{port}"));
        let mut agent = self.start(&[
            "agent",
            &format!("--master={master}"),
            "--ip=127.0.0.1",
            &format!("--port={port}"),
            &format!("--work_dir={}", work.display()),
            &format!("--resources={resources}"),
            "--registration_backoff_factor=10ms",
        ]);
        agent.wait_until("the agent is registered", TIMEOUT, |_| {
            self.json(&["agents", "--master", master]).is_some_and(|list| length(&list) >= count)
        });
        agent
    }

    /// `mesos local` with this many agents and the address of its master, as soon as all are registered.
    ///
    /// # Panics
    /// If they are not within [`TIMEOUT`].
    pub fn local(&self, agents: usize, words: &[&str]) -> (Program, String) {
        let port = ports::free();
        let address = format!("127.0.0.1:{port}");
        let (port, count) = (format!("--port={port}"), agents.to_string());
        let mut local = self.start(&[&["local", &port, "--agents", &count], words].concat());
        local.wait_until("all agents are registered", TIMEOUT, |local| {
            local.stdout().contains("Ctrl-C")
                && self.json(&["agents", "--master", &address]).is_some_and(|list| length(&list) == agents)
        });
        (local, address)
    }

    /// What a command prints with `--json`, if it succeeds with one JSON value.
    pub fn json(&self, words: &[&str]) -> Option<serde_json::Value> {
        let ended = self.run(&[words, &["--json"]].concat(), TIMEOUT);
        if ended.status == 0 { serde_json::from_str(&ended.stdout).ok() } else { None }
    }

    /// All processes that belong to it.
    pub fn processes(&self) -> Vec<Process> {
        processes::of(&self.tag, self.folder.path())
    }

    /// Waits until `holds`, at most `limit`; returns whether it did.
    pub fn eventually(&self, limit: Duration, mut holds: impl FnMut() -> bool) -> bool {
        let deadline = Instant::now() + limit;
        loop {
            let check_began = Instant::now();
            if holds() {
                return true;
            }
            if Instant::now() > deadline {
                return false;
            }
            polling::pause(check_began, Duration::from_millis(20));
        }
    }

    /// Asserts that all of the test's processes except `kept` exit within `limit`.
    ///
    /// # Panics
    /// With the processes that are left.
    pub fn is_quiet(&self, limit: Duration, kept: &[i32]) {
        let left =
            || -> Vec<Process> { self.processes().into_iter().filter(|process| !kept.contains(&process.pid)).collect() };
        assert!(self.eventually(limit, || left().is_empty()), "left after {limit:?}: {:#?}", left());
    }

    /// Names of what is in the temporary folder of its programs.
    pub fn leftovers(&self) -> Vec<String> {
        list(&self.path("tmp"))
    }
}

/// Restores the default handling of terminal signals. A shell's background jobs ignore them, and the tests' children would
/// inherit that.
#[allow(unsafe_code, reason = "only between fork and exec can signals be set for a program")]
fn hears_signals(command: &mut Command) {
    // SAFETY: between fork and exec it makes system calls only, and they set no handler.
    unsafe {
        command.pre_exec(|| {
            for each in [Signal::SIGHUP, Signal::SIGINT, Signal::SIGTERM] {
                signal(each, SigHandler::SigDfl)?;
            }
            Ok(())
        });
    }
}

/// The number of entries in a command's output: in its Mesos-named list, or in the value itself.
pub fn length(value: &serde_json::Value) -> usize {
    let named = ["slaves", "frameworks", "tasks", "nodes"].iter().find_map(|name| value.get(name));
    named.unwrap_or(value).as_array().map_or(0, Vec::len)
}

fn list(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}
