//! Empty typed tasks on one master and one agent with default flags, beside Dask's `distributed` with its default workers.

pub(super) mod program;

use std::{process::Command, time::Instant};

use libprocess::{Address, Pid, os::blocking::wait, time::mins};
use mesos_conformance::ports;

use self::program::Run;
use super::{
    ROUNDS,
    ha::daemons::{Cluster, Outcome, Process, wait_for},
    python,
};
use crate::figure::{Figure, Goal, median};

const DASK_VERSION: &str = "2026.8.0";
/// Tasks that run at once. The executor takes one more slot.
const SLOTS: u32 = 64;
const WARM_UP_TASKS: u64 = 500;

struct Round {
    per_second: f64,
    median_millis: f64,
}

pub(super) fn figures(quick: bool) -> Outcome<Vec<Figure>> {
    let (rounds, tasks, singles) = if quick { (1, 1_000, 50) } else { (ROUNDS, 10_000, 300) };
    let with_dask = python::check_installed("typed_tasks", "distributed", DASK_VERSION);
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        ours.push(our_round(tasks, singles)?);
        if with_dask {
            theirs.push(dask_round(tasks, singles)?);
        }
    }
    let rate = |rounds: &[Round]| median(rounds.iter().map(|round| round.per_second).collect());
    let latency = |rounds: &[Round]| median(rounds.iter().map(|round| round.median_millis).collect());
    let mut rate_figure = Figure::new("typed_tasks", rate(&ours), "/s");
    let mut latency_figure = Figure::new("typed_task_latency", latency(&ours), "ms");
    if with_dask {
        rate_figure = rate_figure.beside("dask", rate(&theirs)).goal(Goal::TimesPeer(1.0));
        latency_figure = latency_figure.beside("dask", latency(&theirs));
    }
    Ok(vec![rate_figure, latency_figure])
}

fn our_round(tasks: u64, singles: u64) -> Outcome<Round> {
    let cluster = Cluster::start(1)?;
    let _agent = cluster.spawn_agent(SLOTS + 1, &[])?;
    cluster.wait_for_agent(0)?;
    let port = ports::free();
    let mut command = Command::new(std::env::current_exe()?);
    command.env(program::VARIABLE, "1").arg("--cluster-key").arg(cluster.path("key"));
    let _scheduler =
        Process::spawn(command.args(["--ip=127.0.0.1", &format!("--port={port}"), "--master", cluster.list()]))?;
    let scheduler: Pid<Run> = cluster.client().pid(&Address::new(program::NAME, ([127, 0, 0, 1], port).into()));
    let run = |tasks: u64| -> Outcome<f64> {
        let begun = Instant::now();
        let sum = wait(scheduler.ask(|reply| Run { tasks, reply }, mins(5)))??;
        if sum != (1..=tasks).sum::<u64>() {
            return Err(format!("the results of {tasks} tasks add up to {sum}").into());
        }
        Ok(begun.elapsed().as_secs_f64())
    };
    wait_for("the scheduler", || cluster.get(0, &format!("/master/scheduler?name={}", program::NAME)))?;
    run(WARM_UP_TASKS)?;
    let per_second = tasks as f64 / run(tasks)?;
    let seconds = (0..singles).map(|_| run(1)).collect::<Outcome<_>>()?;
    Ok(Round { per_second, median_millis: 1000.0 * median(seconds) })
}

fn dask_round(tasks: u64, singles: u64) -> Outcome<Round> {
    let line = python::run("Dask", include_str!("framework/dask_round.py"), &[tasks, singles])?;
    let (per_second, median_millis) = line.split_once(' ').ok_or("Dask's round printed no figures")?;
    Ok(Round { per_second: per_second.parse()?, median_millis: median_millis.parse()? })
}
