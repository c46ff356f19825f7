//! Replicated writes to three masters, beside three members of etcd.

use std::time::{Duration, Instant};

use futures_util::future::try_join_all;
use libprocess::{os::blocking::wait, time::secs};

use super::{
    daemons::{Cluster, Outcome},
    etcd,
};
use crate::{
    figure::{Figure, Goal, median},
    rounds,
    suites::{ROUNDS, durable, isolation},
};

pub(super) const VALUE: [u8; 256] = [7; 256];
const CLIENTS: usize = 64;

pub(super) fn figures(quick: bool) -> Outcome<[Figure; 2]> {
    let has_etcd = rounds::is_on_path("etcd");
    if !has_etcd {
        eprintln!("raft_writes_etcd, raft_latency_etcd: no comparison, because etcd is not on PATH");
    }
    let seconds = if quick { 1 } else { 4 };
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for _ in 0..if quick { 1 } else { ROUNDS } {
        ours.push(our_round(secs(seconds))?);
        if has_etcd {
            theirs.push(isolation::run(etcd::ROUND, seconds)?);
        }
    }
    let figure = |name, unit, part: usize, goal| {
        let of = |rounds: &[Vec<f64>]| median(rounds.iter().map(|numbers| numbers[part]).collect());
        let figure = Figure::new(name, of(&ours), unit);
        if has_etcd { figure.beside("etcd", of(&theirs)).goal(goal) } else { figure }
    };
    Ok([
        figure("raft_writes_etcd", "/s", 0, Goal::TimesPeer(5.0)),
        figure("raft_latency_etcd", "ms", 1, Goal::WithinPeer(0.8)),
    ])
}

pub(crate) fn our_round(duration: Duration) -> Outcome<Vec<f64>> {
    // Fails if a sync reaches no disk.
    durable::bare(100)?;
    let cluster = Cluster::start(3)?;
    cluster.settled_leader()?;
    let stores = (0..CLIENTS).map(|_| cluster.store()).collect::<Outcome<Vec<_>>>()?;
    wait(measure(duration, async |client| {
        stores[client].put(&client.to_string(), VALUE).await?;
        Ok(())
    }))
}

/// The writes per second of all clients, and the median milliseconds of a single one. Each has one write in flight.
pub(super) async fn measure(duration: Duration, put: impl AsyncFn(usize) -> Outcome<()>) -> Outcome<Vec<f64>> {
    let write_for = async |client, duration| {
        let deadline = Instant::now() + duration;
        let mut latencies = Vec::new();
        while Instant::now() < deadline {
            let sent = Instant::now();
            put(client).await?;
            latencies.push(sent.elapsed().as_secs_f64() * 1e3);
        }
        Outcome::Ok(latencies)
    };
    try_join_all((0..CLIENTS).map(|client| write_for(client, duration / 8))).await?;

    let started = Instant::now();
    let writes = try_join_all((0..CLIENTS).map(|client| write_for(client, duration))).await?;
    let rate = writes.iter().map(Vec::len).sum::<usize>() as f64 / started.elapsed().as_secs_f64();
    Ok(vec![rate, median(write_for(0, duration / 2).await?)])
}
