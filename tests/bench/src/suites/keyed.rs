//! Keyed actors on three nodes: their speed beside Restate's virtual objects, and the cost of many keys.

mod cluster;
mod load;
mod node;
mod restate;

use std::time::Duration;

use libprocess::time::secs;

use self::{
    cluster::Cluster,
    load::{BULK_CALLERS, CALLERS, Load},
};
use super::{durable, ha::daemons::Outcome, isolation};
use crate::{
    figure::{Figure, Goal, median},
    rounds,
};

const NODES: u16 = 3;
const PARTITIONS: u16 = 8;
const FEW_KEYS: usize = 10_000;
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

const SPEED: &str = "keyed_speed";
const GROWTH: &str = "keyed_growth";
const BYTES: &str = "keyed_bytes";

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    // Fails if a sync reaches no disk.
    durable::bare(100)?;
    let many_keys = if quick { 50_000 } else { 1_000_000 };
    let mut figures = Vec::new();
    if "keyed_rate".starts_with(only) || "keyed_latency".starts_with(only) {
        figures.extend(speed(quick)?);
    }
    if "keyed_growth_awake".starts_with(only) {
        let [few, many, awake] = run_round(GROWTH, many_keys)?;
        figures.push(Figure::new(GROWTH, many, "µs").beside("10,000 keys", few).goal(Goal::WithinPeer(1.5)));
        figures.push(Figure::new("keyed_growth_awake", awake, "µs").beside("10,000 keys", few));
    }
    if BYTES.starts_with(only) {
        let [bytes] = run_round(BYTES, many_keys)?;
        figures.push(Figure::new(BYTES, bytes, "B").goal(Goal::AtMost(200.0)));
    }
    Ok(figures)
}

fn speed(quick: bool) -> Outcome<[Figure; 2]> {
    let rounds = if quick { 1 } else { 3 };
    let seconds = if quick { 2 } else { 10 };
    let has_restate = restate::prepare()?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        ours.push(run_round(SPEED, seconds)?);
        if has_restate {
            theirs.push(exactly(isolation::run(restate::ROUND, seconds)?)?);
        }
    }
    let figure = |name, unit, part: usize, goal| {
        let of = |rounds: &[[f64; 2]]| median(rounds.iter().map(|numbers| numbers[part]).collect());
        let figure = Figure::new(name, of(&ours), unit);
        if has_restate { figure.beside("Restate", of(&theirs)).goal(goal) } else { figure }
    };
    Ok([figure("keyed_rate", "/s", 0, Goal::TimesPeer(10.0)), figure("keyed_latency", "ms", 1, Goal::WithinPeer(0.25))])
}

fn run_round<const N: usize>(name: &str, size: u64) -> Outcome<[f64; N]> {
    exactly(rounds::run(&rounds::ours(&[name, &size.to_string()])?)?)
}

fn exactly<const N: usize>(numbers: Vec<f64>) -> Outcome<[f64; N]> {
    numbers.try_into().map_err(|numbers| format!("a round printed {numbers:?} instead of {N} numbers").into())
}

pub(super) async fn round(words: &[String], size: u64) -> Option<Outcome<Vec<f64>>> {
    Some(match words.first()?.as_str() {
        SPEED => our_speed(secs(size)).await,
        GROWTH => growth(size as usize).await,
        BYTES => bytes(size as usize).await,
        restate::ROUND => restate::speed(secs(size)).await,
        node::ROUND => node::serve(&words[1..]).await,
        _ => return None,
    })
}

async fn our_speed(duration: Duration) -> Outcome<Vec<f64>> {
    load::speed(&Cluster::start(None).await?, duration).await
}

/// The nodes' microseconds of CPU per call: with few keys, with many, and with many of which few are called.
async fn growth(many_keys: usize) -> Outcome<Vec<f64>> {
    let cluster = Cluster::start(None).await?;
    let load = Load::new(&cluster);
    let mut costs = Vec::new();
    for keys in [FEW_KEYS, many_keys, FEW_KEYS] {
        load.call_each(0..keys, BULK_CALLERS).await?;
        let before = cluster.cpu_seconds()?;
        let calls = load.call_while(0..keys, CALLERS, |calls| calls < many_keys / 5).await?;
        costs.push((cluster.cpu_seconds()? - before) * 1e6 / calls as f64);
    }
    Ok(costs)
}

/// Resident bytes per sleeping key, on the node that grows most.
async fn bytes(keys: usize) -> Outcome<Vec<f64>> {
    let cluster = Cluster::start(Some(secs(1))).await?;
    let load = Load::new(&cluster);
    load.call_each(0..FEW_KEYS, CALLERS).await?;
    let before = cluster.resident_bytes_asleep()?;
    load.call_each(FEW_KEYS..FEW_KEYS + keys, CALLERS).await?;
    let after = cluster.resident_bytes_asleep()?;
    let growth = after.iter().zip(before).map(|(after, before)| after - before);
    Ok(vec![super::worst(growth.collect()) / keys as f64])
}
