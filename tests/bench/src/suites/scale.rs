//! Cost against cluster size: three real masters, and emulated agents and frameworks in other processes.
//!
//! Every agent is full of tasks. When one exits, a framework is offered its resources and launches the next.

mod agent;
mod fleet;
pub(crate) mod hook;
mod policy;
mod scheduler;
mod site;
pub(super) mod usage;

use std::{
    ffi::OsStr,
    process::{Command, Stdio},
    time::Duration,
};

use libprocess::time::secs;

use super::ha::daemons::Outcome;
use crate::{
    figure::{Figure, Goal, median},
    rounds,
};
use fleet::Load;
use site::{NODES_PER_FLEET, Sample, Site};

const TASKS_PER_AGENT: usize = 10;

/// The connections that the agents share, at every size.
const SHARED_NODES: usize = 8;

/// Names the `mesos-bench` of release 0.2.0, with its `mesos` beside it.
const RELEASED: &str = "MESOS_BENCH_RELEASED";

/// Replaces the 30,000 agents with a connection each, on a machine that is too small for them.
const SEPARATE_AGENTS: &str = "MESOS_BENCH_SEPARATE_AGENTS";

pub(super) fn round(words: &[String]) -> Option<Result<Vec<f64>, String>> {
    let (_, words) = words.split_first().filter(|(name, _)| *name == fleet::ROUND)?;
    Some(fleet::serve(words).map(|()| Vec::new()).map_err(|error| error.to_string()))
}

#[derive(Clone, Copy)]
struct Sizes {
    /// Agents: the baseline, the size that the goals name, and the largest.
    agents: [usize; 3],
    /// Agents with a connection each: the baseline, and the size that the goals name.
    separate: [usize; 2],
    frameworks: usize,
    users: usize,
    /// Pairs of clusters for `launch_with_policy` and `hook_cost`.
    rounds: usize,
    launches_per_s: f64,
    /// The length of a sample.
    time: Duration,
    /// The same without load. It should be a multiple of 30 s, in which the largest clusters ping each agent once.
    idle_time: Duration,
}

/// All measurements of one cluster.
#[derive(Debug)]
struct Point {
    agents: usize,
    megabytes: f64,
    standby_megabytes: f64,
    idle: Sample,
    paced: Sample,
    full: Sample,
    failover: f64,
}

impl Point {
    fn measure(site: &mut Site, agents: usize, sizes: Sizes) -> Outcome<Point> {
        let idle = site.sample(Load::None, sizes.idle_time)?;
        let paced = site.sample(Load::Paced(sizes.launches_per_s), sizes.time)?;
        let full = site.full_speed(sizes.time)?;
        let (megabytes, standby_megabytes) = (site.leader_megabytes(), site.standby_megabytes());
        let point = Point { agents, megabytes, standby_megabytes, idle, paced, full, failover: site.failover()? };
        // The suite takes minutes, and a later failure would discard these figures.
        eprintln!("{point:.3?}");
        Ok(point)
    }
}

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let mut sizes = match quick {
        true => Sizes {
            agents: [16, 32, 64],
            separate: [12, 24],
            frameworks: 4,
            users: 20,
            rounds: 1,
            launches_per_s: 50.0,
            time: secs(1),
            idle_time: secs(1),
        },
        false => Sizes {
            agents: [5000, 50_000, 100_000],
            separate: [5000, 30_000],
            frameworks: 200,
            users: 1000,
            rounds: 3,
            launches_per_s: 1000.0,
            time: secs(15),
            idle_time: secs(60),
        },
    };
    if let Ok(agents) = std::env::var(SEPARATE_AGENTS) {
        let agents = agents.parse().ok().filter(|agents: &usize| *agents > 0 && agents.is_multiple_of(NODES_PER_FLEET));
        sizes.separate[1] = agents.ok_or_else(|| format!("{SEPARATE_AGENTS} must be a multiple of {NODES_PER_FLEET}"))?;
    }
    let wanted = |prefixes: &[&str]| prefixes.iter().any(|prefix| super::may_select(only, prefix));
    let mut figures = Vec::new();
    if wanted(&["launch_growth", "launch_latency_growth", "launch_rate", "master_"]) {
        figures.extend(growth(sizes)?);
    } else if wanted(&["reregister_growth"]) {
        let measure = |agents| Outcome::Ok((agents, Site::start(agents, SHARED_NODES, sizes.frameworks)?.failover()?));
        figures.push(reregister_growth(vec![measure(sizes.agents[0])?, measure(sizes.agents[1])?]));
    }
    if wanted(&["launch_with_policy"]) {
        figures.push(with_policy(sizes)?);
    }
    if wanted(&["hook_cost"]) {
        figures.push(hook_cost(sizes)?);
    }
    if wanted(&["overload"]) {
        let seconds = Site::start(sizes.agents[1], SHARED_NODES, sizes.frameworks)?.overload()?;
        eprintln!("overload: {seconds:.1} s");
        figures.push(Figure::new("overload", seconds, "s"));
    }
    if wanted(&["separate_latency"]) {
        figures.push(separate_latency(sizes)?);
    }
    if wanted(&["separate_idle", "separate_memory", "separate_standby", "separate_launch", "separate_reregister"]) {
        figures.extend(separate(sizes)?);
    }
    if wanted(&["burst_separate"]) {
        let agents = sizes.separate[1];
        figures.push(Figure::new("burst_separate", Site::start(agents, agents, sizes.frameworks)?.overload()?, "s"));
    }
    figures.retain(|figure| figure.name.starts_with(only));
    Ok(figures)
}

fn growth(sizes: Sizes) -> Outcome<Vec<Figure>> {
    let measure = |agents| Point::measure(&mut Site::start(agents, SHARED_NODES, sizes.frameworks)?, agents, sizes);
    let points: Vec<Point> = sizes.agents.into_iter().map(measure).collect::<Outcome<_>>()?;
    let figure = |name, unit, at: usize, value: fn(&Point) -> f64| Figure {
        growth: points.iter().map(|point| (point.agents, value(point))).collect(),
        ..Figure::new(name, value(&points[at]), unit)
    };
    let compared = |name, unit, most, value: fn(&Point) -> f64| {
        let baseline = format!("{} agents", points[0].agents);
        figure(name, unit, 1, value).beside(baseline, value(&points[0])).goal(Goal::WithinPeer(most))
    };
    let remote = rounds::interleaved(&[rounds::ours(&["remote_100B", "2000000"])?], 3)?.concat().concat();
    Ok(vec![
        compared("launch_growth", "µs", 1.5, |point| point.full.micros_per_task()),
        compared("launch_latency_growth", "ms", 2.0, |point| point.paced.p99_ms),
        figure("launch_rate", "/s", 1, |point| point.full.tasks_per_s)
            .beside("remote_100B", median(remote))
            .goal(Goal::TimesPeer(0.004)),
        figure("master_memory", "MB", 2, |point| point.megabytes).goal(Goal::AtMost(4000.0)),
        figure("master_idle", "cores", 2, |point| point.idle.cores),
        reregister_growth(points.iter().map(|point| (point.agents, point.failover)).collect()),
    ])
}

/// Takes the number of agents and the seconds of each failover, and compares the second with the first.
fn reregister_growth(growth: Vec<(usize, f64)>) -> Figure {
    let (agents, seconds) = growth[0];
    let figure = Figure::new("reregister_growth", growth[1].1, "s").beside(format!("{agents} agents"), seconds);
    Figure { growth, ..figure.goal(Goal::WithinPeer(10.0)) }
}

/// Fresh clusters with and without users take turns, so that neither profits from its age or from the machine's drift.
fn with_policy(sizes: Sizes) -> Outcome<Figure> {
    let start = |users| Site::start_enrolled(sizes.agents[0], SHARED_NODES, sizes.frameworks, users);
    let (mut without, mut with) = (Vec::new(), Vec::new());
    for _ in 0..sizes.rounds {
        without.push(start(0)?.full_speed(sizes.time)?.tasks_per_s);
        let mut site = start(sizes.users)?;
        with.push(site.full_speed(sizes.time)?.tasks_per_s);
        site.confirm_policy_applies()?;
    }
    eprintln!("tasks/s without a policy: {without:.0?}, with: {with:.0?}");
    Ok(Figure::new("launch_with_policy", median(with), "/s").beside("no policy", median(without)).goal(Goal::TimesPeer(0.9)))
}

/// The launch rate with a hook on the masters that accepts everything. Fresh clusters take turns, as for a policy.
fn hook_cost(sizes: Sizes) -> Outcome<Figure> {
    let directory = tempfile::tempdir()?;
    let flags = hook::install(directory.path())?;
    let rate = |flags| {
        let mut site = Site::start_with_flags(sizes.agents[0], SHARED_NODES, sizes.frameworks, flags)?;
        Outcome::Ok(site.full_speed(sizes.time)?.tasks_per_s)
    };
    let (mut without, mut with) = (Vec::new(), Vec::new());
    for _ in 0..sizes.rounds {
        without.push(rate(Vec::new())?);
        with.push(rate(flags.clone())?);
    }
    eprintln!("tasks/s without a hook: {without:.0?}, with: {with:.0?}");
    Ok(Figure::new("hook_cost", median(with), "/s").beside("no hook", median(without)).goal(Goal::TimesPeer(0.8)))
}

/// Every agent has its own node, and a connection to each master.
fn separate(sizes: Sizes) -> Outcome<Vec<Figure>> {
    let measure = |agents, nodes| Point::measure(&mut Site::start(agents, nodes, sizes.frameworks)?, agents, sizes);
    let points: Vec<Point> = sizes.separate.into_iter().map(|agents| measure(agents, agents)).collect::<Outcome<_>>()?;
    let shared = measure(sizes.separate[1], SHARED_NODES)?;
    let figure = |name, unit, value: fn(&Point) -> f64| Figure {
        growth: points.iter().map(|point| (point.agents, value(point))).collect(),
        ..Figure::new(name, value(&points[1]), unit)
    };
    let compared = |name, unit, value: fn(&Point) -> f64| figure(name, unit, value).beside("shared", value(&shared));
    let mut idle = figure("separate_idle", "cores", |point| point.idle.cores);
    match std::env::var_os(RELEASED) {
        Some(program) => idle = idle.beside("0.2.0", released_idle(&program)?).goal(Goal::WithinPeer(1.0)),
        None => eprintln!("separate_idle has no baseline; set {RELEASED} to the mesos-bench of release 0.2.0"),
    }
    Ok(vec![
        idle,
        figure("separate_memory", "MB", |point| point.megabytes).goal(Goal::AtMost(2500.0)),
        figure("separate_standby", "MB", |point| point.standby_megabytes),
        compared("separate_launch", "µs", |point| point.full.micros_per_task()).goal(Goal::WithinPeer(2.0)),
        compared("separate_reregister", "s", |point| point.failover).goal(Goal::WithinPeer(2.0)),
    ])
}

/// At the smaller size, because the larger one overloads two cores.
fn separate_latency(sizes: Sizes) -> Outcome<Figure> {
    let agents = sizes.separate[0];
    let measure =
        |nodes| Site::start(agents, nodes, sizes.frameworks)?.sample(Load::Paced(sizes.launches_per_s), sizes.time);
    let separate = measure(agents)?;
    let shared = measure(SHARED_NODES)?;
    eprintln!("separate: {separate:.3?}, shared: {shared:.3?}");
    Ok(Figure::new("separate_latency", separate.p99_ms, "ms").beside("shared", shared.p99_ms).goal(Goal::WithinPeer(3.0)))
}

/// The idle cores of release 0.2.0 with 5,000 connections, as its own benchmark measures them.
fn released_idle(program: &OsStr) -> Outcome<f64> {
    let mut command = Command::new(program);
    command.args(["scale", "--tsv", "--only", "separate_idle"]).stderr(Stdio::inherit());
    let output = command.output().map_err(|error| format!("cannot start {RELEASED}: {error}"))?;
    let cores = String::from_utf8_lossy(&output.stdout).split('\t').nth(1).and_then(|cores| cores.parse().ok());
    cores.ok_or_else(|| format!("{RELEASED} printed no figure").into())
}
