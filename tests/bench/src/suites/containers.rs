//! The cost of containers on real daemons: start time, throughput and memory. Needs root.

use std::{
    fs,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use mesos_conformance::{Program, Testbed, binary::Mesos, docker::Engine, http, image::Image, ports, skip};
use nix::{
    sched::{CloneFlags, unshare},
    sys::signal::Signal,
};
use serde_json::Value;

use super::{ROUNDS, tasks};
use crate::figure::{Figure, Goal, median};

const TIMEOUT: Duration = Duration::from_secs(300);

const NO_DOCKER: &str = "install docker.io";
const NO_BUSYBOX: &str = "install busybox-static";

const POSIX: &str = "--isolation=posix/cpu,posix/mem";
const CGROUPS: &str = "--isolation=cgroups/cpu,cgroups/mem";

/// Our figure, and the peer's name and figure.
type Measured = Result<(f64, Option<(&'static str, f64)>), String>;

pub(super) fn figures(quick: bool, only: &str) -> Result<Vec<Figure>, String> {
    if !nix::unistd::geteuid().is_root() {
        return Err("cgroups and images need root; run this suite as root".into());
    }
    let measurements = [
        ("image_start", "s", Goal::WithinPeer(0.33), image_start as fn(&Testbed, bool) -> Measured),
        ("bridge_start", "s", Goal::WithinPeer(0.5), bridge_start),
        ("isolated_rate", "/s", Goal::TimesPeer(0.7), isolated_rate),
        ("task_bytes", "B", Goal::AtMost(2e6), task_bytes),
    ];
    let mut figures = Vec::new();
    for (name, unit, goal, measure) in measurements.into_iter().filter(|(name, ..)| name.starts_with(only)) {
        let testbed = new_testbed()?;
        let (ours, peer) = measure(&testbed, quick).map_err(|error| format!("{name}: {error}"))?;
        let peer = peer.map(|(name, theirs)| (name.to_owned(), theirs));
        figures.push(Figure { name: name.into(), ours, unit, peer, goals: vec![goal], growth: Vec::new(), setting: None });
    }
    Ok(figures)
}

fn new_testbed() -> Result<Testbed, String> {
    Ok(Testbed::new(&Mesos::at(Path::new(tasks::mesos()?.get_program()))))
}

/// A master and one agent.
struct Cluster<'a> {
    testbed: &'a Testbed,
    master: Program,
    master_address: String,
    agent: Program,
    agent_address: String,
}

impl Cluster<'_> {
    /// The agent has resources for `slots` tasks.
    fn start<'a>(testbed: &'a Testbed, slots: u32, flags: &[&str]) -> Cluster<'a> {
        let ((master, master_address), port) = (testbed.master(), ports::free());
        let mut command = testbed.command(&["agent", "--master", &master_address, "--cgroups_root=mesos-bench"]);
        command.args(flags).args([format!("--port={port}"), format!("--work_dir=agent-{port}")]);
        command.arg(format!("--resources=cpus:{};mem:{}", f64::from(slots) / 10.0, slots * 32));
        let mut agent = testbed.launch(command);
        agent.wait_for("registered", TIMEOUT);
        Cluster { testbed, master, master_address, agent, agent_address: format!("127.0.0.1:{port}") }
    }

    fn run(&self, words: &[&str]) -> Command {
        self.testbed.command(&[&["run", "--master", &self.master_address, "--cpus=0.1", "--mem=32"], words].concat())
    }

    fn running_tasks(&self) -> Option<f64> {
        let metrics = http::get(&self.agent_address, "/metrics/snapshot", TIMEOUT).ok()?;
        serde_json::from_str::<Value>(&metrics.body).ok()?["slave/tasks_running"].as_f64()
    }
}

/// The agent removes its containers' cgroups only if it exits gracefully.
impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        self.agent.signal(Signal::SIGUSR1);
        self.testbed.eventually(TIMEOUT, || !self.agent.runs());
    }
}

/// The median seconds of commands, which take turns after one run each to warm up.
fn race<const N: usize>(rounds: usize, mut commands: [Command; N]) -> Result<[f64; N], String> {
    let mut times = [const { Vec::new() }; N];
    for round in 0..=rounds {
        for (command, times) in commands.iter_mut().zip(&mut times) {
            let started = Instant::now();
            let output = command.output().map_err(|error| format!("cannot run {command:?}: {error}"))?;
            if !output.status.success() {
                return Err(format!("{command:?} failed: {}", String::from_utf8_lossy(&output.stderr)));
            }
            times.extend((round > 0).then(|| started.elapsed().as_secs_f64()));
        }
    }
    Ok(times.map(median))
}

fn image_start(testbed: &Testbed, quick: bool) -> Measured {
    start_times(testbed, quick, Engine::start(testbed), "--network=host", &[])
}

/// Runs in a new network namespace, so that the machine gets neither the bridge nor firewall rules.
fn bridge_start(testbed: &Testbed, quick: bool) -> Measured {
    let measure = || {
        unshare(CloneFlags::CLONE_NEWNET).map_err(|error| format!("cannot create a network namespace: {error}"))?;
        let mut loopback = Command::new(skip::needs_program("ip").ok_or("install iproute2")?);
        loopback.args(["link", "set", "lo", "up"]).status().map_err(|error| error.to_string())?;
        start_times(testbed, quick, Engine::with_firewall(testbed), "--publish=31000:80", &["--publish=31000:80"])
    };
    std::thread::scope(|scope| scope.spawn(measure).join()).map_err(|_| "the measurement panicked")?
}

/// Both times are of the whole client command.
fn start_times(testbed: &Testbed, quick: bool, engine: Option<Engine>, theirs: &str, ours: &[&str]) -> Measured {
    let engine = engine.ok_or(NO_DOCKER)?;
    let docker = docker_run(&engine, theirs)?;
    let (_cluster, run) = mesos_run(testbed, ours)?;
    let [ours, theirs] = race(if quick { 3 } else { 21 }, [run, docker])?;
    Ok((ours, Some(("docker run", theirs))))
}

/// Our side of `image_start` alone.
pub(super) fn our_image_start(runs: usize) -> Result<f64, String> {
    let testbed = new_testbed()?;
    let (_cluster, run) = mesos_run(&testbed, &[])?;
    let [seconds] = race(runs, [run])?;
    Ok(seconds)
}

/// Docker's side of `image_start` alone.
pub(super) fn docker_image_start(runs: usize) -> Result<f64, String> {
    let testbed = new_testbed()?;
    let engine = Engine::start(&testbed).ok_or(NO_DOCKER)?;
    let [seconds] = race(runs, [docker_run(&engine, "--network=host")?])?;
    Ok(seconds)
}

/// Loads the image, and returns the command that runs `true` in it.
fn docker_run(engine: &Engine, network: &str) -> Result<Command, String> {
    engine.load("busybox", &Image::busybox().ok_or(NO_BUSYBOX)?);
    Ok(engine.command(&["run", "--rm", network, "busybox", "true"]))
}

/// A cluster that has the image, and the command that runs `true` in it.
fn mesos_run<'a>(testbed: &'a Testbed, flags: &[&str]) -> Result<(Cluster<'a>, Command), String> {
    Image::busybox().ok_or(NO_BUSYBOX)?.save(&testbed.path("home"), "busybox");
    let registry = format!("--docker_registry={}", testbed.path("home").display());
    let isolation = format!("{CGROUPS},filesystem/linux,docker/runtime,namespaces/pid,namespaces/ipc");
    let cluster =
        Cluster::start(testbed, 64, &[&isolation, "--image_providers=docker", &registry, "--docker_store_dir=store"]);
    let run = cluster.run(&[flags, &["--image=busybox", "true"]].concat());
    Ok((cluster, run))
}

fn isolated_rate(testbed: &Testbed, quick: bool) -> Measured {
    let (rounds, tasks) = if quick { (1, 64) } else { (ROUNDS, 1000) };
    let clusters = [CGROUPS, POSIX].map(|isolation| Cluster::start(testbed, 64, &[isolation]));
    let commands = clusters.each_ref().map(|cluster| cluster.run(&[&format!("--instances={tasks}"), "true"]));
    let [ours, theirs] = race(rounds, commands)?.map(|seconds| f64::from(tasks) / seconds);
    Ok((ours, Some(("posix isolation", theirs))))
}

/// The PSS of the agent, supervisors and executors, above that of the empty agent.
fn task_bytes(testbed: &Testbed, quick: bool) -> Measured {
    let tasks = if quick { 50 } else { 500 };
    let cluster = Cluster::start(testbed, tasks, &[CGROUPS]);
    let total = |excluded: &[i32]| -> f64 {
        let ours = testbed.processes().into_iter().filter(|process| !process.command.starts_with("sleep "));
        ours.filter(|process| !excluded.contains(&process.pid)).filter_map(|process| pss(process.pid)).sum()
    };
    let empty = total(&[cluster.master.pid()]);
    let mut run = testbed.launch(cluster.run(&[&format!("--instances={tasks}"), "exec sleep 3600"]));
    run.wait_until("all tasks run", TIMEOUT, |_| cluster.running_tasks() == Some(tasks.into()));
    // Idle processes return freed memory.
    std::thread::sleep(Duration::from_secs(5));
    Ok(((total(&[cluster.master.pid(), run.pid()]) - empty) / f64::from(tasks), None))
}

fn pss(pid: i32) -> Option<f64> {
    let rollup = fs::read_to_string(format!("/proc/{pid}/smaps_rollup")).ok()?;
    let kilobytes = rollup.lines().find_map(|line| line.strip_prefix("Pss:"))?.split_whitespace().next()?;
    Some(kilobytes.parse::<f64>().ok()? * 1024.0)
}
