//! Singularity's deploys, beside the original server or else beside Marathon. The quick mode uses a tenth of each size.

mod original;
mod scheduler;

use std::{
    thread::{self, sleep},
    time::{Duration, Instant},
};

use libprocess::time::{millis, mins, secs};

use self::scheduler::Scheduler;
use crate::{
    figure::{Figure, Goal, median},
    suites::{
        ha::daemons::{Cluster, Outcome, wait_within},
        isolation,
        services::{Marathon, started, stub_agent},
    },
};

const OURS: &str = "singularity_ours";
const MARATHON: &str = "singularity_marathon";
const ORIGINAL: &str = "singularity_original";
const TUNED_ORIGINAL: &str = "singularity_tuned_original";

/// The timed deploys of a round.
const DEPLOYS: u64 = 5;
/// The clients that create the requests for `request_growth`.
const CLIENTS: usize = 16;

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    let divisor = if quick { 10 } else { 1 };
    let mut figures = Vec::new();
    if "singularity_deploy_tuned".starts_with(only) {
        figures.extend(deploy_figures(50 / divisor)?);
    }
    if "request_growth".starts_with(only) {
        figures.push(request_growth(1000 / divisor, 10_000 / divisor)?);
    }
    figures.retain(|figure| figure.name.starts_with(only));
    Ok(figures)
}

fn deploy_figures(instances: u64) -> Outcome<Vec<Figure>> {
    let measure = |round| isolation::run(round, instances).map(median);
    let has_original = original::jar()?.is_some();
    let ours = measure(OURS)?;
    let figure = |name| Figure::new(name, ours, "ms");
    if !has_original {
        eprintln!("singularity_deploy: comparing with Marathon, because {} is not set", original::JAR_VARIABLE);
        return Ok(vec![figure("singularity_deploy").beside("marathon", measure(MARATHON)?).goal(Goal::WithinPeer(1.2))]);
    }
    Ok(vec![
        figure("singularity_deploy").beside("SingularityService", measure(ORIGINAL)?).goal(Goal::WithinPeer(0.33)),
        figure("singularity_deploy_tuned").beside("SingularityService", measure(TUNED_ORIGINAL)?),
    ])
}

/// One scheduler on a new master and agent. Returns the milliseconds of each deploy.
pub(crate) fn round(name: &str, instances: u64) -> Option<Result<Vec<f64>, String>> {
    let times = match name {
        OURS => singularity_round(instances, Scheduler::start),
        ORIGINAL => singularity_round(instances, |cluster| original::start(cluster, original::Timing::Default)),
        TUNED_ORIGINAL => singularity_round(instances, |cluster| original::start(cluster, original::Timing::Tuned)),
        MARATHON => marathon_round(instances),
        _ => return None,
    };
    Some(times.map_err(|error| error.to_string()))
}

fn singularity_round(instances: u64, start: impl Fn(&Cluster) -> Outcome<Scheduler>) -> Outcome<Vec<f64>> {
    isolation::require()?;
    let cluster = Cluster::start(1)?;
    let _agent = cluster.start_isolated_agent()?;
    cluster.wait_for_agent(0)?;
    let scheduler = start(&cluster)?;
    // Requests are created ahead, because only their deploys are timed.
    (0..=DEPLOYS).try_for_each(|request| scheduler.create(request, instances))?;
    let deploy = |request, command: &str| scheduler.deploy(request, "v1", command);
    time_deploys(&cluster, instances, deploy, |request| scheduler.remove(request))
}

fn marathon_round(instances: u64) -> Outcome<Vec<f64>> {
    isolation::require()?;
    let marathon = Marathon::start()?;
    let _agent = marathon.cluster.start_isolated_agent()?;
    marathon.cluster.wait_for_agent(0)?;
    let deploy = |app, command: &str| marathon.deploy([app], instances, command).map(drop);
    time_deploys(&marathon.cluster, instances, deploy, |app| marathon.deploy([app], 0, "true").map(drop))
}

/// `deploy` takes a workload's number and a command, and returns when the scheduler reports success.
fn time_deploys(
    cluster: &Cluster,
    instances: u64,
    deploy: impl Fn(u64, &str) -> Outcome<()>,
    remove: impl Fn(u64) -> Outcome<()>,
) -> Outcome<Vec<f64>> {
    let time = |number: u64| {
        let file = cluster.path(&format!("pids-{number}"));
        let begun = Instant::now();
        deploy(number, &format!("echo $$ >> '{}'; exec sleep 3600", file.display()))?;
        started(&file, instances)?;
        let elapsed = in_millis(begun.elapsed());
        // Each deploy gets an idle agent, because the original slows down with the tasks on it.
        remove(number)?;
        wait_within(mins(3), "the tasks to end", || (cluster.master_metric("cpus_used") == Some(0.0)).then_some(()))?;
        Ok(elapsed)
    };
    // The first deploy warms up the JVM.
    time(0)?;
    let pause_and_time = |number| {
        // The pauses spread the deploys over the period of the original's pollers, be it 5 s or 1 s.
        sleep(millis(1200 * number));
        time(number)
    };
    (1..=DEPLOYS).map(pause_and_time).collect()
}

fn in_millis(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
}

fn request_growth(few: u64, many: u64) -> Outcome<Figure> {
    let cluster = Cluster::start(1)?;
    let scheduler = Scheduler::start(&cluster)?;
    let _agents = stub_agent::start(&cluster, 10, "cpus:12;mem:65536")?;
    let among_few = grow_and_redeploy(&cluster, &scheduler, 0, few)?;
    let among_many = grow_and_redeploy(&cluster, &scheduler, few, many)?;
    let figure = Figure::new("request_growth", among_many, "ms");
    Ok(figure.beside(format!("{few} requests"), among_few).goal(Goal::WithinPeer(1.5)))
}

/// Adds requests with one running instance each, and returns the median time of a further deploy of one.
fn grow_and_redeploy(cluster: &Cluster, scheduler: &Scheduler, from: u64, to: u64) -> Outcome<f64> {
    let add = |request| scheduler.create(request, 1).and_then(|()| scheduler.submit(request, "v1", "serve"));
    let add_share = |first| (first..to).step_by(CLIENTS).try_for_each(add).map_err(|error| error.to_string());
    thread::scope(|scope| {
        let clients: Vec<_> = (from..).take(CLIENTS).map(|first| scope.spawn(move || add_share(first))).collect();
        clients.into_iter().try_for_each(|client| client.join().expect("a client does not panic"))
    })?;
    let has_settled = || cluster.master_metric("tasks_running") == Some(to as f64) && scheduler.is_idle();
    wait_within(mins(10), "the requests' tasks", || has_settled().then_some(()))?;
    sleep(secs(2));

    let redeploy = |request| {
        sleep(millis(200));
        let begun = Instant::now();
        scheduler.deploy(request, "v2", "serve again")?;
        Ok(in_millis(begun.elapsed()))
    };
    Ok(median((from..from + 21).map(redeploy).collect::<Outcome<_>>()?))
}
