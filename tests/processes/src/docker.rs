//! A private Docker engine. It always runs in a network namespace without a route out, so it can reach no public registry
//! and changes no interface or firewall rule of the machine.
//!
//! ```no_run
//! # use mesos_conformance::{Testbed, binary, docker, image::Image};
//! if !docker::isolate() { return }
//! let room = Testbed::default();
//! let (Some(engine), Some(image)) = (docker::Engine::with_bridge(&room), Image::busybox()) else { return };
//! engine.load("busybox", &image);
//! let flags = engine.agent_flags();
//! ```

use std::{
    fs::{self, File},
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use nix::sys::signal::Signal;

use crate::{Program, TIMEOUT, Testbed, image::Image, skip};

/// Set in the copy of a test that [`isolate`] starts.
const ISOLATED: &str = "CONFORMANCE_ISOLATED";

/// Later flags can override these.
const NO_FIREWALL: [&str; 2] = ["--iptables=false", "--ip-masq=false"];

const LIVE_RESTORE: [&str; 2] = ["--bridge=none", "--live-restore"];

/// Runs the current test again, in new network and mount namespaces that have only loopback. Returns true in that copy. In
/// the original, it returns false once the copy has passed or if the test is skipped.
pub fn isolate() -> bool {
    if std::env::var_os(ISOLATED).is_some() {
        return true;
    }
    let Some(ip) = skip::needs_program("ip").filter(|_| has_namespaces()) else { return false };
    let mut copy = Command::new("unshare");
    copy.args(["--net", "--mount", "sh", "-c", r#""$0" link set lo up && mount --make-rshared / && exec "$@""#]).arg(ip);
    copy.arg(std::env::current_exe().unwrap()).args([&skip::running_test(), "--exact", "--include-ignored"]);
    let output = copy.env(ISOLATED, "1").output().unwrap();
    let [stdout, stderr] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    assert!(output.status.success() && stdout.contains("1 passed"), "{stdout}{stderr}");
    for line in stdout.lines().filter(|line| line.contains("SKIPPED")) {
        let _ = std::io::Write::write_all(&mut std::io::stdout(), format!("{line}\n").as_bytes());
    }
    false
}

fn has_namespaces() -> bool {
    let works = Command::new("unshare").args(["--net", "--mount", "true"]).output().is_ok_and(|run| run.status.success());
    if !works {
        skip::skip("needs root, to create network and mount namespaces");
    }
    works
}

/// A running `dockerd`. Drop it before its `Testbed`. Its host network is the test's only after [`isolate`].
pub struct Engine {
    daemon: Program,
    client: PathBuf,
    directory: PathBuf,
    /// With live restore, the mount namespace that has the state of running containers in its `/run`.
    namespace: Option<File>,
}

impl Engine {
    /// Starts an engine with the networks `host` and `none`, or skips the test.
    pub fn start(testbed: &Testbed) -> Option<Engine> {
        Engine::in_directory(&testbed.path("docker"), false)
    }

    /// Like [`start`](Self::start), with bridge networks and port mappings. Docker's proxy serves them, without iptables.
    pub fn with_bridge(testbed: &Testbed) -> Option<Engine> {
        Engine::in_directory(&testbed.path("docker"), true)
    }

    /// Like [`with_bridge`](Self::with_bridge), with the firewall rules that an engine makes by default.
    pub fn with_firewall(testbed: &Testbed) -> Option<Engine> {
        Engine::with_flags(&testbed.path("docker"), &["--iptables=true", "--ip-masq=true"])
    }

    /// Like [`start`](Self::start), but containers keep running from [`stop`](Self::stop) to [`resume`](Self::resume).
    pub fn with_live_restore(testbed: &Testbed) -> Option<Engine> {
        let mut engine = Engine::with_flags(&testbed.path("docker"), &LIVE_RESTORE)?;
        engine.namespace = Some(File::open(format!("/proc/{}/ns/mnt", engine.daemon.pid())).unwrap());
        Some(engine)
    }

    /// Starts an engine that keeps its socket and data in `directory`.
    pub fn in_directory(directory: &Path, bridge: bool) -> Option<Engine> {
        Engine::with_flags(directory, if bridge { &[] } else { &["--bridge=none"] })
    }

    fn with_flags(directory: &Path, flags: &[&str]) -> Option<Engine> {
        let (daemon, client) = (skip::needs_program("dockerd")?, skip::needs_program("docker")?);
        has_namespaces().then_some(())?;
        fs::create_dir_all(directory).unwrap();
        // Fresh /run and /etc/docker keep it apart from any engine and containerd of the machine.
        let script = r#"for d in /run /etc/docker; do [ ! -d $d ] || mount -t tmpfs none $d || exit; done; exec "$0" "$@""#;
        let mut command = Command::new("unshare");
        command.args(std::env::var_os(ISOLATED).is_none().then_some("--net")).args([
            "--mount",
            "--propagation=slave",
            "sh",
            "-c",
            script,
        ]);
        command.arg(daemon).args(NO_FIREWALL).args(flags);
        Some(Engine { daemon: start_daemon(command, directory), client, directory: directory.into(), namespace: None })
    }

    /// Starts a stopped engine with live restore again.
    pub fn resume(&mut self) {
        let namespace = self.namespace.as_ref().expect("the engine has live restore").as_raw_fd();
        let mut command = Command::new("nsenter");
        command.arg(format!("--mount=/proc/{}/fd/{namespace}", std::process::id())).arg("dockerd");
        command.args(NO_FIREWALL).args(LIVE_RESTORE);
        self.daemon = start_daemon(command, &self.directory);
    }

    /// The flags with which an agent uses this engine.
    pub fn agent_flags(&self) -> [String; 3] {
        [
            "--containerizers=docker,mesos".into(),
            format!("--docker={}", self.client.display()),
            format!("--docker_socket={}/socket", self.directory.display()),
        ]
    }

    /// The `docker` client for this engine.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.client);
        command.env_clear().env("HOME", &self.directory).stdin(Stdio::null());
        command.arg(format!("--host=unix://{}/socket", self.directory.display())).args(words);
        command
    }

    /// Runs the client, which must succeed, and returns its trimmed output.
    pub fn docker(&self, words: &[&str]) -> String {
        let output = self.command(words).output().unwrap();
        assert!(output.status.success(), "docker {words:?}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8_lossy(&output.stdout).trim().to_owned()
    }

    /// Adds an image.
    pub fn load(&self, name: &str, image: &Image) {
        image.save(&self.directory, name);
        self.docker(&["load", &format!("--input={}/{name}.tar", self.directory.display())]);
    }

    /// The names of all containers, including stopped ones.
    pub fn containers(&self) -> Vec<String> {
        self.docker(&["ps", "--all", "--format={{.Names}}"]).lines().map(String::from).collect()
    }

    /// Shuts the engine down, which stops its containers unless it has live restore. Another engine can then start on
    /// its data.
    pub fn stop(&mut self) {
        let deadline = Instant::now() + TIMEOUT;
        if self.daemon.runs() {
            self.daemon.signal(Signal::SIGTERM);
        }
        while self.daemon.runs() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// `command` ends with `dockerd` and some of its flags.
fn start_daemon(mut command: Command, directory: &Path) -> Program {
    command.args(["--group=0", "--shutdown-timeout=1"]);
    command.arg("--data-root").arg(directory.join("data"));
    command.arg(format!("--host=unix://{}/socket", directory.display()));
    command.env_clear().env("PATH", skip::SYSTEM_PATH).current_dir(directory);
    let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut daemon = Program::new(child, "dockerd".into());
    daemon.wait_for("API listen on", TIMEOUT);
    daemon
}

impl Drop for Engine {
    fn drop(&mut self) {
        if self.namespace.is_some() && !self.daemon.runs() {
            self.resume();
        }
        if self.daemon.runs()
            && let Ok(running) = self.command(&["ps", "--quiet"]).output()
            && !running.stdout.is_empty()
        {
            let _ = self.command(&["kill"]).args(String::from_utf8_lossy(&running.stdout).lines()).output();
        }
        self.stop();
    }
}
