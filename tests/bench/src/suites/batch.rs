//! Short tasks on real daemons with default flags: batch jobs beside HyperQueue and xargs, and ordinary tasks in few slots.

mod hyperqueue;
mod site;

use std::{fs, process::Command, time::Instant};

use self::site::Site;
use super::{ROUNDS, ha::daemons::Outcome, http::interleaved, may_select, tasks};
use crate::figure::{Figure, Goal, median};

/// Tasks that run at once.
const SLOTS: u32 = 2;

struct Sizes {
    rounds: usize,
    /// Tasks of an array, and lines of the small job.
    tasks: u64,
    /// Lines of the large job.
    lines: u64,
    /// Of `mesos run`.
    instances: usize,
}

const FULL: Sizes = Sizes { rounds: ROUNDS, tasks: 10_000, lines: 1_000_000, instances: 1_000 };
const QUICK: Sizes = Sizes { rounds: 1, tasks: 1_000, lines: 100_000, instances: 128 };

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let sizes = if quick { QUICK } else { FULL };
    let mut figures = Vec::new();
    if may_select(only, "batch_rate") || may_select(only, "batch_limit") {
        figures.extend(rates(&sizes, may_select(only, "batch_rate") && hyperqueue::is_installed())?);
    }
    if may_select(only, "batch_growth") {
        figures.push(growth(&sizes)?);
    }
    if may_select(only, "batch_memory") {
        figures.extend(memory(&sizes)?);
    }
    if may_select(only, "slot_rate") {
        figures.push(slot_rate(&sizes)?);
    }
    figures.retain(|figure| figure.name.starts_with(only));
    Ok(figures)
}

fn rates(sizes: &Sizes, with_hyperqueue: bool) -> Outcome<[Figure; 2]> {
    let site = Site::start()?;
    let _agent = site.start_agent(SLOTS)?;
    warm_up(&site)?;
    let (mut ours, mut peer, mut limit) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..sizes.rounds {
        ours.push(site.run_array(sizes.tasks, "true")?);
        limit.push(xargs(sizes.tasks)?);
        if with_hyperqueue {
            peer.push(hyperqueue::run(sizes.tasks, SLOTS)?);
        }
    }
    let per_second = |seconds| sizes.tasks as f64 / median(seconds);
    let ours = per_second(ours);
    let mut rate = Figure::new("batch_rate", ours, "/s");
    if with_hyperqueue {
        rate = rate.beside("hyperqueue", per_second(peer)).goal(Goal::TimesPeer(2.0));
    }
    Ok([rate, Figure::new("batch_limit", ours, "/s").beside("xargs", per_second(limit)).goal(Goal::TimesPeer(0.6))])
}

/// `true` leaves no trace, so this job shows that every task that is counted has run once.
fn warm_up(site: &Site) -> Outcome<()> {
    let (tasks, file) = (100, site.path("indexes"));
    site.run_array(tasks, &format!("echo $MESOS_ARRAY_INDEX >> '{}'", file.display()))?;
    let mut indexes: Vec<u64> = fs::read_to_string(file)?.lines().map(str::parse).collect::<Result<_, _>>()?;
    indexes.sort_unstable();
    if !indexes.iter().copied().eq(1..=tasks) {
        return Err(format!("a job with the indexes 1-{tasks} ran {indexes:?}").into());
    }
    Ok(())
}

/// Seconds for this many `true` processes.
fn xargs(tasks: u64) -> Outcome<f64> {
    let begun = Instant::now();
    let status = Command::new("sh").arg("-c").arg(format!("seq {tasks} | xargs -P{SLOTS} -n1 true")).status()?;
    if !status.success() {
        return Err(format!("xargs failed with {status}").into());
    }
    Ok(begun.elapsed().as_secs_f64())
}

/// The scheduler's CPU time for each of the first tasks of a large job, beside that of a small one.
fn growth(sizes: &Sizes) -> Outcome<Figure> {
    // Only the small job could end within the sample, so the sample stops short of that.
    let sample = sizes.tasks * 9 / 10;
    let [large, small] = interleaved(sizes.rounds.min(3), |side| {
        let site = Site::start()?;
        // No task runs during the upload, because the agent starts afterwards.
        site.submit_lines([sizes.lines, sizes.tasks][side])?;
        let _agent = site.start_agent(SLOTS)?;
        let first = site.wait_for_successes(1)?;
        let before = site.cpu_seconds()?;
        let last = site.wait_for_successes(sample.max(first + 1))?;
        Ok((site.cpu_seconds()? - before) * 1e6 / (last - first) as f64)
    })?;
    Ok(Figure::new("batch_growth", large, "µs").beside(format!("{} lines", sizes.tasks), small).goal(Goal::WithinPeer(1.5)))
}

/// The peak memory of the scheduler that accepts the large job, and of the one that loads it after a crash.
fn memory(sizes: &Sizes) -> Outcome<[Figure; 2]> {
    let mut site = Site::start()?;
    let _agent = site.start_agent(SLOTS)?;
    site.submit_lines(sizes.lines)?;
    site.wait_for_successes(sizes.tasks)?;
    let first = site.peak_megabytes();
    site.fail_over()?;
    let loaded = site.wait_for_successes(0)?;
    site.wait_for_successes(loaded + sizes.tasks)?;
    let figure = |name, megabytes| Figure::new(name, megabytes, "MB").goal(Goal::AtMost(200.0));
    Ok([figure("batch_memory", first), figure("batch_memory_failover", site.peak_megabytes())])
}

/// With few slots, any waiting between a task's end and the next launch leaves the cores idle.
fn slot_rate(sizes: &Sizes) -> Outcome<Figure> {
    let sides = [tasks::daemons(SLOTS)?, tasks::daemons(64)?];
    let [few, many] = interleaved(sizes.rounds, |side| {
        let (cluster, _) = &sides[side];
        let begun = Instant::now();
        // It fails unless every instance has succeeded.
        cluster.run(sizes.instances, "true")?.succeed()?;
        Ok(sizes.instances as f64 / begun.elapsed().as_secs_f64())
    })?;
    for (cluster, agent) in sides {
        let finished = cluster.get(0, "/metrics/snapshot").and_then(|metrics| metrics["master/tasks_finished"].as_f64());
        drop((agent, cluster));
        let expected = sizes.rounds * sizes.instances;
        if finished != Some(expected as f64) {
            return Err(format!("the master counts {finished:?} finished tasks instead of {expected}").into());
        }
    }
    Ok(Figure::new("slot_rate", few, "/s").beside("64 slots", many).goal(Goal::TimesPeer(0.8)))
}
