//! High availability on real processes with default flags: failover time, replicated writes and agent recovery.

pub(super) mod daemons;
pub(super) mod etcd;
pub(super) mod nomad;
pub(super) mod writes;

use std::{fs, thread::sleep, time::Instant};

use libprocess::{
    os::blocking::wait,
    time::{millis, secs},
};
use nix::sys::signal::Signal;

use crate::figure::{Figure, Goal, median};
use daemons::{Cluster, Outcome, wait_for};

const TASKS: usize = 200;

pub(super) fn figures(quick: bool, only: &str) -> Result<Vec<Figure>, String> {
    let measurements = [
        ("failover", "s", Goal::WithinPeer(0.33), failover as fn(bool) -> Outcome<Measured>),
        ("failover_silent", "s", Goal::WithinPeer(0.33), failover_silent),
        ("agent_recovery", "s", Goal::WithinPeer(1.0), agent_recovery),
    ];
    let mut figures = Vec::new();
    for (name, unit, goal, measure) in measurements.into_iter().filter(|(name, ..)| name.starts_with(only)) {
        let (ours, peer) = measure(quick).map_err(|error| format!("{name}: {error}"))?;
        let goals = peer.iter().map(|_| goal).collect();
        figures.push(Figure { name: name.into(), ours, unit, peer, goals, growth: Vec::new(), setting: None });
    }
    if super::may_select(only, "raft_") {
        let writes = writes::figures(quick).map_err(|error| format!("replicated writes: {error}"))?;
        figures.extend(writes.into_iter().filter(|figure| figure.name.starts_with(only)));
    }
    Ok(figures)
}

pub(super) fn round(name: &str, n: u64) -> Option<Result<Vec<f64>, String>> {
    let times = match name {
        nomad::KILLED => nomad::killed(n),
        nomad::FROZEN => nomad::frozen(n),
        etcd::ROUND => etcd::round(secs(n)),
        _ => return None,
    };
    Some(times.map_err(|error| error.to_string()))
}

/// Our figure, and the peer's name and figure.
type Measured = (f64, Option<(String, f64)>);

fn failover(quick: bool) -> Outcome<Measured> {
    beside_nomad(kill_leaders(if quick { 3 } else { 10 })?, nomad::KILLED)
}

fn failover_silent(quick: bool) -> Outcome<Measured> {
    beside_nomad(freeze_leaders(if quick { 1 } else { 3 })?, nomad::FROZEN)
}

/// Seconds from SIGKILL of the leader to the next committed write.
pub(super) fn kill_leaders(rounds: u64) -> Outcome<Vec<f64>> {
    let mut cluster = Cluster::start(3)?;
    let store = cluster.store()?;
    let mut times = Vec::new();
    for _ in 0..rounds {
        cluster.settled_leader()?;
        sleep(secs(1));
        wait(store.put("key", "before"))?;
        let leader = cluster.settled_leader()?;
        let killed = Instant::now();
        cluster.kill_master(leader);
        wait(store.put("key", "after"))?;
        times.push(killed.elapsed().as_secs_f64());
        cluster.start_master(leader)?;
    }
    Ok(times)
}

/// Seconds from SIGSTOP of the leader until a task that is submitted then has started. Unlike a killed process, a frozen one
/// does not close its connections, so this is what a crashed host or a network partition costs.
pub(super) fn freeze_leaders(rounds: u64) -> Outcome<Vec<f64>> {
    let cluster = Cluster::start(3)?;
    let agent = cluster.start_agent()?;
    let mut times = Vec::new();
    for round in 0..rounds {
        let leader = cluster.settled_leader()?;
        cluster.wait_for_agent(leader)?;
        sleep(secs(1));
        let marker = cluster.path(&format!("started{round}"));
        let frozen = Instant::now();
        cluster.signal_master(leader, Signal::SIGSTOP)?;
        let mut run = cluster.run(1, &format!("touch '{}'", marker.display()))?;
        wait_for("the task to start", || marker.exists().then_some(()))?;
        times.push(frozen.elapsed().as_secs_f64());
        run.succeed()?;
        cluster.signal_master(leader, Signal::SIGCONT)?;
        // Until it has heard from the others, the old leader still reports a healthy group.
        sleep(secs(3));
    }
    drop((agent, cluster));
    Ok(times)
}

/// The median of our times, and that of as many rounds of Nomad.
fn beside_nomad(times: Vec<f64>, round: &str) -> Outcome<Measured> {
    let theirs = super::nomad::measure(round, times.len() as u64)?;
    Ok((median(times), theirs.map(|times| ("nomad".to_owned(), median(times)))))
}

fn agent_recovery(quick: bool) -> Outcome<Measured> {
    let rounds = (0..if quick { 1 } else { super::ROUNDS }).map(|_| launch_and_recover());
    let (launches, recoveries): (Vec<f64>, Vec<f64>) = rounds.collect::<Outcome<_>>()?;
    Ok((median(recoveries), Some(("launching them".to_owned(), median(launches)))))
}

/// Seconds to launch the tasks, and seconds from restarting their agent until its master and all executors are connected.
fn launch_and_recover() -> Outcome<(f64, f64)> {
    let cluster = Cluster::start(1)?;
    let is_active = || Some(cluster.get(0, "/master/slaves")?["slaves"][0]["active"] == true);
    let all_running = || {
        sleep(millis(20));
        let tasks = cluster.get(0, "/master/tasks?limit=1000")?;
        (tasks["tasks"].as_array()?.iter().filter(|task| task["state"] == "TASK_RUNNING").count() == TASKS).then_some(())
    };
    let pids = || fs::read_to_string(cluster.path("pids")).ok().filter(|pids| pids.lines().count() == TASKS);
    let mut agent = cluster.start_agent()?;
    cluster.wait_for_agent(0)?;

    let started = Instant::now();
    let _run = cluster.run(TASKS, &format!("echo $$ >> '{}'; exec sleep 600", cluster.path("pids").display()))?;
    let before = wait_for("the tasks to start", pids)?;
    wait_for("the tasks to run", all_running)?;
    let launch = started.elapsed();

    agent.kill();
    wait_for("the agent to disconnect", || (!is_active()?).then_some(()))?;
    let started = Instant::now();
    let _agent = cluster.start_agent()?;
    cluster.wait_for_agent(0)?;
    wait_for("the executors to reconnect", || {
        (cluster.agent_metrics()?["slave/executors_running"] == TASKS as f64).then_some(())
    })?;
    let recovery = started.elapsed();

    let alive = before.lines().all(|pid| fs::exists(format!("/proc/{pid}")).unwrap_or(false));
    if !alive || pids() != Some(before) || all_running().is_none() {
        return Err("a task ended or was restarted".into());
    }
    Ok((launch.as_secs_f64(), recovery.as_secs_f64()))
}
