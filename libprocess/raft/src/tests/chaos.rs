//! Random faults under load.

use std::{cell::Cell, collections::BTreeSet};

use futures_util::future::join;

use super::*;

#[derive(Default)]
struct History {
    proposed: Cell<u64>,
    /// Acknowledged values by the length of the list that they produced.
    acknowledged: RefCell<BTreeMap<usize, u64>>,
    leaders: RefCell<BTreeMap<u64, usize>>,
    done: Cell<bool>,
}

async fn client(cluster: &Cluster, history: &History) {
    let random = cluster.sim.random();
    while !history.done.get() {
        cluster.wait(random.duration(millis(600))).await;
        let leaders = cluster.leaders();
        let Some(&n) = leaders.get(random.below(leaders.len() as u64) as usize) else { continue };
        let replica = cluster.replica(n);
        assert_eq!(*history.leaders.borrow_mut().entry(replica.status().term).or_insert(n), n, "two leaders in a term");
        if random.below(3) > 0 {
            write(&replica, history).await;
            continue;
        }
        let known = history.acknowledged.borrow().last_key_value().map_or(0, |(length, _)| *length);
        if replica.barrier().await.is_ok() {
            assert!(values(&replica).len() >= known, "stale read");
        }
    }
}

async fn write(replica: &Replica<List>, history: &History) {
    let value = history.proposed.replace(history.proposed.get() + 1);
    if let Ok(length) = replica.propose(Edit::Push(value)).await {
        assert_eq!(history.acknowledged.borrow_mut().insert(length, value), None, "two writes at one position");
    }
}

/// Starts a write, a transfer or a membership change, for the next fault to interrupt.
async fn operate(cluster: &Cluster, history: &History) {
    let Some(&leader) = cluster.leaders().first() else { return };
    let (replica, random) = (cluster.replica(leader), cluster.sim.random());
    let other = address(random.below(4) as usize);
    match random.below(4) {
        0 => drop(replica.transfer(None).await),
        1 if replica.status().members.len() > 2 => drop(replica.remove(&other).await),
        1 | 2 => drop(replica.add(&other).await),
        _ => write(&replica, history).await,
    }
}

async fn fault(cluster: &Cluster, config: &Config) {
    let (sim, random) = (&cluster.sim, cluster.sim.random());
    cluster.wait(random.duration(millis(15))).await;
    let n = cluster.leaders().first().copied().filter(|_| random.below(2) == 0).unwrap_or(random.below(4) as usize);
    let (node, outage) = (cluster.node(n), cluster.wait(random.duration(secs(3))));
    match random.below(9) {
        kind @ (0 | 1) => {
            if kind == 0 {
                cluster.crash(n)
            } else {
                cluster.kill(n)
            }
            outage.await;
            cluster.start(n, config.clone()).await;
        }
        2 => {
            (0..4).for_each(|n| cluster.crash(n));
            join_all((0..4).map(|n| cluster.start(n, config.clone()))).await;
        }
        3 => {
            sim.network().partition(&[&node, &cluster.node(random.below(4) as usize)]);
            outage.await;
            sim.network().heal();
        }
        4 => {
            sim.pause(&node);
            outage.await;
            sim.resume(&node);
        }
        5 => node.kill(&cluster.replica(n).pid()),
        6 => {
            sim.network().lose(0.1);
            sim.network().duplicate(0.1);
            sim.network().reorder(0.2, millis(1)..=secs(2));
            outage.await;
            sim.network().no_filters();
        }
        7 => {
            sim.disk(&node).limit(Some(0));
            outage.await;
            sim.disk(&node).limit(None);
        }
        _ => {
            sim.network().cut_between(&node, &cluster.node((n + 1) % 4));
            outage.await;
            sim.network().heal();
        }
    }
}

/// Makes all four nodes voters.
async fn restore_members(cluster: &Cluster) {
    for _ in 0..20 {
        let replica = cluster.replica(cluster.leader().await);
        let added = join_all((0..4).map(async |n| replica.add(&address(n)).await)).await;
        cluster.wait(millis(500)).await;
        if added.iter().all(Result::is_ok) {
            break;
        }
    }
    cluster.healthy(4).await;
}

#[test]
fn no_acknowledged_write_is_lost() {
    simulate(seeds(6).quick(1), async |sim| {
        let (cluster, history) = (Cluster::new(&sim), History::default());
        let config = of_three().snapshot_every(4).election_timeout(secs(1));
        join_all((0..4).map(|n| cluster.start(n, config.clone()))).await;
        let faults = async {
            for round in 0..14 {
                cluster.wait(sim.random().duration(secs(1))).await;
                if round == 8 {
                    // With fewer voters, losing a disk could rightly lose the quorum.
                    restore_members(&cluster).await;
                    let n = sim.random().below(4) as usize;
                    cluster.wipe(n).await;
                    cluster.start(n, config.clone()).await;
                }
                join(operate(&cluster, &history), fault(&cluster, &config)).await;
            }
            history.done.set(true);
        };
        join(faults, join_all((0..3).map(|_| client(&cluster, &history)))).await;
        cluster.wait(secs(3)).await;
        restore_members(&cluster).await;

        let list = values(&cluster.replica(cluster.push(u64::MAX).await));
        cluster.converge(&list).await;
        assert_eq!(BTreeSet::from_iter(&list).len(), list.len(), "a write was applied twice");
        assert!(history.acknowledged.borrow().len() > 5);
        for (length, value) in history.acknowledged.take() {
            assert_eq!(list.get(length - 1), Some(&value));
        }
    });
}
