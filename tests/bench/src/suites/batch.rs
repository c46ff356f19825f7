//! Short tasks on real daemons with default flags: batch jobs beside HyperQueue and xargs, and ordinary tasks in few slots.

pub(super) mod hyperqueue;
mod site;

use std::{fs, process::Command, time::Instant};

use self::site::Site;
use super::{ROUNDS, ha::daemons::Outcome, http::interleaved, may_select, tasks};
use crate::figure::{Figure, Goal, median};

/// Tasks that run at once.
pub(super) const SLOTS: u32 = 2;
const SMALL_FILE_BYTES: u64 = 1024;

struct Sizes {
    rounds: usize,
    /// Tasks of an array, and lines of the small job.
    tasks: u64,
    /// Lines of the large job.
    lines: u64,
    /// Of `mesos run`.
    instances: usize,
    /// Of the large file that a task returns.
    file_bytes: u64,
}

const FULL: Sizes = Sizes { rounds: ROUNDS, tasks: 10_000, lines: 1_000_000, instances: 1_000, file_bytes: 2 << 30 };
const QUICK: Sizes = Sizes { rounds: 1, tasks: 1_000, lines: 100_000, instances: 128, file_bytes: 128 << 20 };

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let sizes = if quick { QUICK } else { FULL };
    let mut figures = Vec::new();
    if may_select(only, "batch_rate") || may_select(only, "batch_limit") {
        figures.extend(rates(&sizes, may_select(only, "batch_rate") && hyperqueue::check_installed())?);
    }
    if may_select(only, "batch_isolated") {
        if nix::unistd::geteuid().is_root() {
            figures.push(isolated(&sizes)?);
        } else {
            eprintln!("batch_isolated: skipped, because cgroups need root");
        }
    }
    if may_select(only, "batch_outputs") {
        figures.push(outputs(&sizes)?);
    }
    if may_select(only, "batch_get_memory") {
        figures.push(get_memory(&sizes)?);
    }
    if may_select(only, "batch_growth") {
        figures.push(growth(&sizes)?);
    }
    if may_select(only, "batch_memory") {
        figures.extend(memory(&sizes)?);
    }
    if may_select(only, "slurm_") {
        figures.extend(lookups(&sizes)?);
    }
    if may_select(only, "slot_rate") {
        figures.push(slot_rate(&sizes)?);
    }
    figures.retain(|figure| figure.name.starts_with(only));
    Ok(figures)
}

fn rates(sizes: &Sizes, with_hyperqueue: bool) -> Outcome<[Figure; 2]> {
    let (mut ours, mut peer, mut limit) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..sizes.rounds {
        ours.push(array(sizes.tasks)?);
        limit.push(xargs(sizes.tasks)?);
        if with_hyperqueue {
            peer.push(hyperqueue::run(sizes.tasks, SLOTS)?);
        }
    }
    let per_second = |seconds| sizes.tasks as f64 / median(seconds);
    let ours = per_second(ours);
    let mut rate = Figure::new("batch_rate", ours, "/s");
    if with_hyperqueue {
        rate = rate.beside("hyperqueue", per_second(peer)).goal(Goal::TimesPeer(4.0));
    }
    Ok([rate, Figure::new("batch_limit", ours, "/s").beside("xargs", per_second(limit)).goal(Goal::TimesPeer(1.0))])
}

/// Seconds for an array of `true` tasks on new daemons.
pub(super) fn array(tasks: u64) -> Outcome<f64> {
    let site = Site::start()?;
    let _agent = site.start_agent(SLOTS)?;
    warm_up(&site)?;
    site.run_array(tasks, "true")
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
pub(super) fn xargs(tasks: u64) -> Outcome<f64> {
    let begun = Instant::now();
    let status = Command::new("sh").arg("-c").arg(format!("seq {tasks} | xargs -P{SLOTS} -n1 true")).status()?;
    if !status.success() {
        return Err(format!("xargs failed with {status}").into());
    }
    Ok(begun.elapsed().as_secs_f64())
}

/// The rate with a cgroup for each task, beside that without isolators.
fn isolated(sizes: &Sizes) -> Outcome<Figure> {
    let sites = [Site::start()?, Site::start()?];
    let flags = ["--isolation=cgroups/cpu,cgroups/mem", "--cgroups_root=mesos-bench"];
    let posix = ["--isolation=posix/cpu,posix/mem"];
    let _agents = [sites[0].start_agent_with(SLOTS, &flags)?, sites[1].start_agent_with(SLOTS, &posix)?];
    sites.iter().try_for_each(warm_up)?;
    // It fails unless the tasks have cgroups of their own.
    sites[0].run_array(SLOTS.into(), "grep -q /items/ /proc/self/cgroup")?;
    let [with, without] =
        interleaved(sizes.rounds, |side| Ok(sizes.tasks as f64 / sites[side].run_array(sizes.tasks, "true")?))?;
    Ok(Figure::new("batch_isolated", with, "/s").beside("no isolators", without).goal(Goal::TimesPeer(0.6)))
}

/// The rate of tasks that each return a small file, beside that of the same tasks without `--collect`.
fn outputs(sizes: &Sizes) -> Outcome<Figure> {
    let site = Site::start()?;
    let _agent = site.start_agent(SLOTS)?;
    warm_up(&site)?;
    let command =
        format!("[ -d out ] || mkdir -p out; printf %{SMALL_FILE_BYTES}s $MESOS_ARRAY_INDEX >out/$MESOS_ARRAY_INDEX");
    let collect = || -> Outcome<f64> {
        let seconds = site.run_array_with(sizes.tasks, &["--collect=out/*", &command])?;
        for index in 1..=sizes.tasks {
            let text = fs::read_to_string(site.path(&format!("out/{index}"))).unwrap_or_default();
            if text.len() as u64 != SMALL_FILE_BYTES || text.trim() != index.to_string() {
                return Err(format!("the file of task {index} is missing or wrong").into());
            }
        }
        fs::remove_dir_all(site.path("out"))?;
        Ok(seconds)
    };
    let [with, without] = interleaved(sizes.rounds, |side| {
        let seconds = if side == 0 { collect()? } else { site.run_array(sizes.tasks, &command)? };
        Ok(sizes.tasks as f64 / seconds)
    })?;
    Ok(Figure::new("batch_outputs", with, "/s").beside("no --collect", without).goal(Goal::TimesPeer(0.5)))
}

fn get_memory(sizes: &Sizes) -> Outcome<Figure> {
    let site = Site::start()?;
    let _agent = site.start_agent(SLOTS)?;
    let small = site.megabytes_to_get(SMALL_FILE_BYTES)?;
    let large = site.megabytes_to_get(sizes.file_bytes)?;
    Ok(Figure::new("batch_get_memory", large, "MB").beside("1 KB", small).goal(Goal::WithinPeer(2.0)))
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

/// The time of a command that names one job among many, beside that among a hundred.
fn lookups(sizes: &Sizes) -> Outcome<Vec<Figure>> {
    const FEW: u64 = 100;
    const CALLS: u32 = 20;
    let sites = [Site::start()?, Site::start()?];
    sites[0].submit_held(sizes.tasks)?;
    sites[1].submit_held(FEW)?;
    let mut figures = Vec::new();
    for command in ["squeue", "sacct"] {
        let [many, few] = interleaved(sizes.rounds, |side| {
            let begun = Instant::now();
            for _ in 0..CALLS {
                sites[side].look_up(command, FEW / 2)?;
            }
            Ok(begun.elapsed().as_secs_f64() * 1e3 / f64::from(CALLS))
        })?;
        figures
            .push(Figure::new(&format!("slurm_{command}"), many, "ms").beside("100 jobs", few).goal(Goal::WithinPeer(1.1)));
    }
    Ok(figures)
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
        tasks::rate(cluster, sizes.instances)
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
