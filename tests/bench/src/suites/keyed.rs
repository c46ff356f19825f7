//! Keyed actors on three nodes: their speed beside Restate's virtual objects, the cost of many keys, and their streams.

mod application;
mod cluster;
mod hosts;
mod load;
mod node;
mod restate;
mod streams;

use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use libprocess::time::secs;

use self::{
    cluster::{Cluster, Queued},
    hosts::Hosts,
    load::{BULK_CALLERS, CALLERS, Counters, Load},
    node::{Message, Variant},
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
const APPLICATION: &str = "keyed_application";
const HOT: &str = "keyed_hot";
const TYPES: &str = "keyed_types";
const ZONES: &str = "keyed_zones";
const IDLE: &str = "keyed_idle";
const GROWTH: &str = "keyed_growth";
const COLD: &str = "keyed_cold";
const MEMORY: &str = "keyed_memory";
const STALL: &str = "keyed_stall";

/// For `keyed_cold`, whose keys take ten times as much.
const COLD_MEMORY_BYTES: u64 = 128 << 20;
const COLD_KEY_BYTES: usize = 1000;

/// In `keyed_idle`, each client reads a key this often.
const IDLE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) fn figures(quick: bool, only: &str) -> Outcome<Vec<Figure>> {
    // Fails if a sync reaches no disk.
    durable::bare(100)?;
    let many_keys = if quick { 50_000 } else { 1_000_000 };
    let mut figures = Vec::new();
    if "keyed_rate".starts_with(only) || "keyed_latency".starts_with(only) {
        let goals =
            [("keyed_rate", "/s", Some(Goal::TimesPeer(18.0))), ("keyed_latency", "ms", Some(Goal::WithinPeer(0.2)))];
        figures.extend(beside_restate(quick, [SPEED, restate::ROUND], goals)?);
    }
    if "keyed_http".starts_with(only) || "keyed_transfer".starts_with(only) {
        let goals = [("keyed_http", "/s", Some(Goal::TimesPeer(8.0))), ("keyed_transfer", "/s", Some(Goal::TimesPeer(8.0)))];
        figures.extend(beside_restate(quick, [APPLICATION, restate::APPLICATION_ROUND], goals)?);
    }
    if HOT.starts_with(only) || "keyed_reads".starts_with(only) {
        let goals = [(HOT, "/s", Some(Goal::TimesPeer(50.0))), ("keyed_reads", "/s", None)];
        figures.extend(beside_restate(quick, [HOT, restate::HOT_ROUND], goals)?);
    }
    if TYPES.starts_with(only) {
        figures.push(types_figure(quick)?);
    }
    if "keyed_zones_hot".starts_with(only) || "keyed_zones_latency".starts_with(only) {
        if hosts::can_make_zones() {
            let names = [("keyed_zones_hot", "/s", None), ("keyed_zones_latency", "ms", None)];
            figures.extend(beside_restate(quick, [ZONES, restate::ZONES_ROUND], names)?);
        } else {
            eprintln!("keyed: {ZONES} is skipped; it needs access to /dev/net/tun, and Debian's vde-wirefilter and vdeplug");
        }
    }
    if IDLE.starts_with(only) {
        let [small, large] = run_round(IDLE, if quick { 1 } else { 3 })?;
        figures.push(Figure::new(IDLE, large, "% of a core").beside("8 partitions and one client", small));
    }
    if "keyed_growth_awake".starts_with(only) {
        let [few, many, awake] = run_round(GROWTH, many_keys)?;
        figures.push(Figure::new(GROWTH, many, "µs").beside("10,000 keys", few).goal(Goal::WithinPeer(1.5)));
        figures.push(Figure::new("keyed_growth_awake", awake, "µs").beside("10,000 keys", few));
    }
    if COLD.starts_with(only) {
        let [few, cold] = run_round(COLD, if quick { COLD_MEMORY_BYTES } else { 10 * COLD_MEMORY_BYTES })?;
        figures.push(Figure::new(COLD, cold, "/s").beside("10,000 keys", few).goal(Goal::TimesPeer(0.4)));
    }
    if MEMORY.starts_with(only) {
        let [tenth, all] = run_round(MEMORY, 5 * many_keys)?;
        figures.push(Figure::new(MEMORY, all, "MB").beside("a tenth of the keys", tenth).goal(Goal::WithinPeer(1.2)));
    }
    if STALL.starts_with(only) {
        let [seconds] = run_round(STALL, 100)?;
        figures.push(Figure::new(STALL, seconds, "s").goal(Goal::AtMost(5.0)));
    }
    figures.extend(streams::figures(quick, only)?);
    Ok(figures)
}

fn rounds_and_seconds(quick: bool) -> (usize, u64) {
    if quick { (1, 2) } else { (3, 10) }
}

fn types_figure(quick: bool) -> Outcome<Figure> {
    let (rounds, seconds) = rounds_and_seconds(quick);
    let results = (0..rounds).map(|_| run_round(TYPES, seconds)).collect::<Outcome<Vec<[f64; 2]>>>()?;
    let [one, all] = [0, 1].map(|part| median(results.iter().map(|rates| rates[part]).collect()));
    Ok(Figure::new(TYPES, all, "/s").beside("one type", one).goal(Goal::TimesPeer(0.8)))
}

/// Alternates our round with Restate's. Each gives two figures, which have these names, units and goals.
fn beside_restate(
    quick: bool,
    [our_round, their_round]: [&str; 2],
    goals: [(&str, &'static str, Option<Goal>); 2],
) -> Outcome<Vec<Figure>> {
    let (rounds, seconds) = rounds_and_seconds(quick);
    let has_restate = restate::prepare()?;
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        ours.push(run_round(our_round, seconds)?);
        if has_restate {
            theirs.push(exactly(isolation::run(their_round, seconds)?)?);
        }
    }
    let figure = |(part, (name, unit, goal)): (usize, _)| {
        let of = |rounds: &[[f64; 2]]| median(rounds.iter().map(|numbers| numbers[part]).collect());
        let figure = Figure::new(name, of(&ours), unit);
        match goal {
            _ if !has_restate => figure,
            Some(goal) => figure.beside("Restate", of(&theirs)).goal(goal),
            None => figure.beside("Restate", of(&theirs)),
        }
    };
    Ok(goals.into_iter().enumerate().map(figure).collect())
}

fn run_round<const N: usize>(name: &str, size: u64) -> Outcome<[f64; N]> {
    if name == ZONES {
        return exactly(isolation::run(name, size)?);
    }
    exactly(rounds::run(&rounds::ours(&[name, &size.to_string()])?)?)
}

fn exactly<const N: usize>(numbers: Vec<f64>) -> Outcome<[f64; N]> {
    numbers.try_into().map_err(|numbers| format!("a round printed {numbers:?} instead of {N} numbers").into())
}

pub(super) async fn round(words: &[String], size: u64) -> Option<Outcome<Vec<f64>>> {
    Some(match words.first()?.as_str() {
        SPEED => our_speed(secs(size)).await,
        APPLICATION => our_application(secs(size)).await,
        restate::APPLICATION_ROUND => restate::application(secs(size)).await,
        HOT => our_hot_key_and_reads(secs(size)).await,
        restate::HOT_ROUND => restate::hot_key_and_reads(secs(size)).await,
        TYPES => types(secs(size)).await,
        ZONES => our_zones(secs(size)).await,
        restate::ZONES_ROUND => restate::zones(secs(size)).await,
        IDLE => idle(size as u32).await,
        GROWTH => growth(size as usize).await,
        COLD => cold(size as usize / COLD_KEY_BYTES).await,
        MEMORY => memory(size as usize).await,
        STALL => stall(size as usize).await,
        restate::ROUND => restate::speed(secs(size)).await,
        node::ROUND => node::serve(&words[1..]).await,
        name => return streams::round(name, size).await,
    })
}

async fn our_speed(duration: Duration) -> Outcome<Vec<f64>> {
    load::speed(&Cluster::start(Variant::default()).await?, duration).await
}

async fn our_application(duration: Duration) -> Outcome<Vec<f64>> {
    application::rates(&Cluster::start(Variant::default()).await?, duration).await
}

async fn our_hot_key_and_reads(duration: Duration) -> Outcome<Vec<f64>> {
    load::hot_key_and_reads(&Queued(&Cluster::start(Variant::default()).await?), duration).await
}

async fn our_zones(duration: Duration) -> Outcome<Vec<f64>> {
    let cluster = Cluster::start_on(Hosts::in_zones()?, Variant::default()).await?;
    load::hot_rate_and_latency(&Queued(&cluster), &cluster, duration).await
}

async fn idle(intervals: u32) -> Outcome<Vec<f64>> {
    Ok(vec![idle_percent(PARTITIONS, 1, intervals).await?, idle_percent(256, 100, intervals).await?])
}

/// A node's mean CPU time, as a percentage of the elapsed time.
async fn idle_percent(partitions: u16, clients: u32, intervals: u32) -> Outcome<f64> {
    let cluster = Cluster::start(Variant { partitions: Some(partitions), ..Variant::default() }).await?;
    let clients = try_join_all((0..clients).map(|_| cluster.add_client())).await?;
    let read_in_turn = async || {
        for (key, (_, counters)) in clients.iter().enumerate() {
            counters.pid(key.to_string()).ask(Message::Get, CALL_TIMEOUT).await?;
            tokio::time::sleep(IDLE_INTERVAL / clients.len() as u32).await;
        }
        Outcome::Ok(())
    };
    // The clients connect, and the leaders spread over the nodes.
    read_in_turn().await?;
    let started = Instant::now();
    let before = cluster.cpu_seconds()?;
    for _ in 0..intervals {
        read_in_turn().await?;
    }
    Ok(100.0 * (cluster.cpu_seconds()? - before) / started.elapsed().as_secs_f64() / f64::from(NODES))
}

/// The calls per second with one type, and with the same keys spread over three.
async fn types(duration: Duration) -> Outcome<Vec<f64>> {
    let mut rates = Vec::new();
    for has_all_types in [false, true] {
        let cluster = Cluster::start(Variant { has_all_types, ..Variant::default() }).await?;
        rates.push(load::rate(&Load::new(&cluster), FEW_KEYS, duration).await?);
    }
    Ok(rates)
}

/// The nodes' microseconds of CPU per call: with few keys, with many, and with many of which few are called.
async fn growth(many_keys: usize) -> Outcome<Vec<f64>> {
    let cluster = Cluster::start(Variant::default()).await?;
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

/// The calls per second on few keys, which all stay awake, and on many, of which each call wakes one.
async fn cold(many_keys: usize) -> Outcome<Vec<f64>> {
    let padded = Variant { padding: COLD_KEY_BYTES, ..Variant::default() };
    let hot = Cluster::start(padded).await?;
    let few = load::rate(&Load::new(&hot), FEW_KEYS, secs(10)).await?;
    drop(hot);
    let cluster = Cluster::start(Variant { memory_bytes: Some(COLD_MEMORY_BYTES), ..padded }).await?;
    Ok(vec![few, load::rate(&Load::new(&cluster), many_keys, secs(20)).await?])
}

/// The largest anonymous memory of a node in MB, after a tenth of the keys is written, and after all.
async fn memory(keys: usize) -> Outcome<Vec<f64>> {
    let cluster = Cluster::start(Variant::default()).await?;
    let load = Load::new(&cluster);
    let mut figures = Vec::new();
    for range in [0..keys / 10, keys / 10..keys] {
        load.call_each(range, BULK_CALLERS).await?;
        figures.push(super::worst(cluster.anonymous_bytes()?) / 1e6);
    }
    Ok(figures)
}

/// The seconds from SIGKILL of a node until each key has answered a call.
async fn stall(keys: usize) -> Outcome<Vec<f64>> {
    let mut cluster = Cluster::start(Variant::default()).await?;
    Load::new(&cluster).call_each(0..keys, CALLERS).await?;
    let killed = Instant::now();
    cluster.kill_first_node();
    let call = async |key| while cluster.increment(key).await.is_err() && killed.elapsed() < CALL_TIMEOUT {};
    join_all((0..keys).map(call)).await;
    Ok(vec![killed.elapsed().as_secs_f64()])
}
