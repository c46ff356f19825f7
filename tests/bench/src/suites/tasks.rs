//! How fast does a cluster run tasks? `mesos` as a user starts it.

use std::{
    process::{Command, Stdio},
    time::Instant,
};

use libprocess::time::secs;
use mesos_conformance::processes;

use super::{
    Plan, ROUNDS,
    ha::daemons::{Cluster, Outcome, Process, wait_for},
    nomad,
};
use crate::figure::{Figure, Goal, median};

pub(super) const PROGRAM: &str = "MESOS_BENCH_PROGRAM";

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let mut figures = super::measure_all(plans(quick), only)?;
    if super::may_select(only, "tasks_per_s_default") {
        figures.extend(default_rate(quick)?);
    }
    if super::may_select(only, "cluster_soak") {
        figures.extend(soak(if quick { 100 } else { 10_000 })?);
    }
    figures.retain(|figure| figure.name.starts_with(only));
    Ok(figures)
}

fn plans(quick: bool) -> Vec<Plan> {
    let plan = |name: &'static str, round: &str, part, unit, n: u64, goals: &[Goal], peers| Plan {
        name,
        unit,
        ours: vec![round.to_owned(), n.to_string()],
        part,
        peers,
        higher: unit == "/s",
        goals: goals.to_vec(),
        published: None,
    };
    let (runs, tasks) = if quick { (4, 200) } else { (20, 2_000) };
    let fork = vec![("fork+exec", vec![super::OURSELVES.to_owned(), "fork".to_owned(), tasks.to_string()])];
    vec![
        plan("run_true", "run_true", 0, "s", runs, &[Goal::AtMost(0.5)], Vec::new()),
        plan("run_true_worst", "run_true", 1, "s", runs, &[Goal::AtMost(1.0)], Vec::new()),
        plan("tasks_per_s", "tasks_per_s", 0, "/s", tasks, &[Goal::AtLeast(80.0)], fork),
    ]
}

pub(super) fn round(name: &str, n: u64) -> Option<Result<Vec<f64>, String>> {
    Some(match name {
        "run_true" => run_true(n).map(|times| vec![median(times.clone()), times.into_iter().fold(0.0, f64::max)]),
        "tasks_per_s" => throughput(n).map(|rate| vec![rate]),
        "fork" => fork_rate(n as usize).map(|rate| vec![rate]).map_err(|error| error.to_string()),
        _ => return None,
    })
}

/// Processes per second of a loop that starts `true` and waits for it.
fn fork_rate(count: usize) -> Outcome<f64> {
    let begun = Instant::now();
    (0..count).try_for_each(|_| Command::new("/bin/true").status().map(drop))?;
    Ok(count as f64 / begun.elapsed().as_secs_f64())
}

/// A master and an agent with this many slots, both with default flags.
pub(super) fn daemons(slots: u32) -> Outcome<(Cluster, Process)> {
    let cluster = Cluster::start(1)?;
    let agent = cluster.start_agent_with(slots)?;
    cluster.wait_for_agent(0)?;
    Ok((cluster, agent))
}

/// `true` tasks per second. `mesos run` asks for checkpointing, and fails unless every task has succeeded.
pub(super) fn rate(cluster: &Cluster, tasks: usize) -> Outcome<f64> {
    let begun = Instant::now();
    cluster.run(tasks, "true")?.succeed()?;
    Ok(tasks as f64 / begun.elapsed().as_secs_f64())
}

fn default_rate(quick: bool) -> Outcome<Vec<Figure>> {
    let (rounds, tasks) = if quick { (1, 64) } else { (ROUNDS, 2_000) };
    let (cluster, agent) = daemons(64)?;
    let [ours, bare] =
        super::http::interleaved(rounds, |side| if side == 0 { rate(&cluster, tasks) } else { fork_rate(tasks) })?;
    drop((agent, cluster));
    let figure = |name| Figure::new(name, ours, "/s");
    let batch = if quick { 10 } else { 200 };
    let nomad = nomad::measure(super::services::NOMAD_BATCH, batch)?.map(|seconds| batch as f64 / median(seconds));
    let nomad = nomad.map(|rate| figure("tasks_per_s_default_nomad").beside("nomad", rate).goal(Goal::TimesPeer(20.0)));
    Ok([figure("tasks_per_s_default").beside("fork+exec", bare).goal(Goal::TimesPeer(0.2))]
        .into_iter()
        .chain(nomad)
        .collect())
}

/// Resident memory after ten times `first` tasks of one framework, beside that after `first`.
fn soak(first: usize) -> Outcome<Vec<Figure>> {
    let (cluster, agent) = daemons(64)?;
    let _run = cluster.run(11 * first, "true")?;
    let resident_after = |tasks: usize| -> Outcome<[f64; 2]> {
        let finished = || cluster.get(0, "/metrics/snapshot")?["master/tasks_finished"].as_f64();
        let mut count = 0.0;
        while count < tasks as f64 {
            std::thread::sleep(secs(1));
            count = wait_for("tasks to finish", || finished().filter(|now| *now > count || *now >= tasks as f64))?;
        }
        Ok([cluster.master_pid(0), agent.id()].map(|pid| processes::resident(pid.cast_signed()) as f64 / 1e6))
    };
    let (early, late) = (resident_after(first)?, resident_after(10 * first)?);
    let figure = |name, n: usize| {
        Figure::new(name, late[n], "MB").beside(format!("after {first} tasks"), early[n]).goal(Goal::WithinPeer(1.2))
    };
    Ok(vec![figure("cluster_soak_master", 0), figure("cluster_soak_agent", 1)])
}

/// The program that `MESOS_BENCH_PROGRAM` names, or else the `mesos` beside this one.
pub(super) fn mesos() -> Result<Command, String> {
    if let Some(path) = std::env::var_os(PROGRAM) {
        let program = std::fs::canonicalize(&path);
        return program.map(Command::new).map_err(|error| format!("{PROGRAM}={}: {error}", path.display()));
    }
    let me = std::env::current_exe().map_err(|error| error.to_string())?;
    let program = me.with_file_name("mesos");
    if !program.exists() {
        return Err(format!("{} is missing; build it with the same profile as mesos-bench", program.display()));
    }
    Ok(Command::new(program))
}

/// Seconds of each of `n` runs of `mesos run true`, after one to warm up.
fn run_true(n: u64) -> Result<Vec<f64>, String> {
    let mut times = Vec::new();
    for at in 0..=n {
        let begun = Instant::now();
        let status = mesos()?.args(["run", "true"]).stdout(Stdio::null()).stderr(Stdio::null()).status();
        if !status.is_ok_and(|status| status.success()) {
            return Err("mesos run true failed; try it by hand".into());
        }
        if at > 0 {
            times.push(begun.elapsed().as_secs_f64());
        }
    }
    Ok(times)
}

/// Tasks per second on one agent that offers resources for 64 at once.
fn throughput(n: u64) -> Result<f64, String> {
    let begun = Instant::now();
    let status = mesos()?
        .args(["run", "--resources=cpus:6.4;mem:65536;disk:1024", "--cpus=0.1", "--mem=32"])
        .arg(format!("--instances={n}"))
        .arg("--allocation_interval=50ms")
        .arg("true")
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
    if !status.is_ok_and(|status| status.success()) {
        return Err(format!("mesos run --instances {n} true failed; try it by hand"));
    }
    Ok(n as f64 / begun.elapsed().as_secs_f64())
}
