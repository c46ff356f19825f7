//! Three masters under crashes, lost unsynced writes, partitions and pauses.

use std::{cell::Cell, collections::BTreeMap};

use futures_util::future::join3;
use libprocess::{
    Node, Role,
    testing::{Sim, seeds},
    time::{mins, secs},
};
use mesos_driver::state::Store;
use mesos_kit::Cluster;
use mesos_protocol::messages::state::Write;

use crate::story::{Until, tell};

async fn fail_masters(cluster: &mut Cluster, until: &Until) {
    let (sim, random) = (cluster.sim().clone(), &until.chance);
    while until.wait(secs(15)).await {
        let any = random.below(3) as usize;
        let leader = cluster.leader().await.unwrap_or(any);
        let victims = match random.below(6) {
            0 => vec![0, 1, 2],
            1 => vec![any, (any + 1) % 3],
            2 => vec![any],
            _ => vec![leader],
        };
        let nodes: Vec<Node> = victims.iter().map(|n| cluster.masters()[*n].clone()).collect();
        match random.below(5) {
            kind @ (0 | 1) if sim.should_inject("master crashes") => {
                let stop = if kind == 0 { Sim::kill } else { Sim::crash };
                nodes.iter().for_each(|node| stop(&sim, node));
                for victim in victims {
                    until.wait(secs(10)).await;
                    cluster.restart_member(victim).await;
                }
            }
            2 if sim.should_inject("master pauses") => {
                nodes.iter().for_each(|node| sim.pause(node));
                until.wait(secs(20)).await;
                nodes.iter().for_each(|node| sim.resume(node));
            }
            3 if sim.should_inject("partitions") => {
                sim.network().partition(&nodes.iter().collect::<Vec<_>>());
                until.wait(secs(20)).await;
                cluster.heal();
            }
            // Agents and frameworks still reach the isolated leader.
            4 if sim.should_inject("partitions") => {
                let masters = cluster.masters();
                (1..3).for_each(|n| sim.network().cut_between(&masters[leader], &masters[(leader + n) % 3]));
                until.wait(secs(20)).await;
                cluster.heal();
            }
            _ => {}
        }
    }
}

/// Writes a chain of compare-and-swaps, which conflicts if a write is lost or applied twice.
async fn write_chain(store: &Store, until: &Until, acknowledged: &Cell<u64>) -> BTreeMap<String, u64> {
    let mut written = BTreeMap::new();
    while until.wait(secs(3)).await {
        let key = format!("item/{}", written.len());
        let batch = vec![Write::put("head", &key).if_version(acknowledged.get()), Write::put(&key, "").if_absent()];
        acknowledged.set(store.commit(batch).await.unwrap());
        written.insert(key, acknowledged.get());
    }
    written
}

async fn read_head(store: &Store, until: &Until, acknowledged: &Cell<u64>) {
    while until.wait(secs(3)).await {
        let at_least = acknowledged.get();
        let version = store.get("head").await.unwrap().map_or(0, |entry| entry.version);
        assert!(version >= at_least, "stale read of version {version} after {at_least} was acknowledged");
    }
}

/// The story checks that no task runs twice and that each reaches one terminal state.
#[test]
fn failovers_lose_no_write_and_no_task() {
    let faults = async |cluster: &mut Cluster, until: Until| {
        let client = cluster.sim().node("10.0.3.1:5060").role(Role::Framework).start().await;
        let [writer, reader] =
            [(); 2].map(|()| Store::new(&client, cluster.master_list(), "n").unwrap().with_timeout(mins(10)));
        let acknowledged = Cell::new(0);
        let (writes, reads) = (write_chain(&writer, &until, &acknowledged), read_head(&reader, &until, &acknowledged));
        let ((), written, ()) = join3(fail_masters(cluster, &until), writes, reads).await;
        let stored = reader.list("item/").await.unwrap();
        assert!(!written.is_empty());
        assert_eq!(stored.into_iter().map(|entry| (entry.key, entry.version)).collect::<BTreeMap<_, _>>(), written);
    };
    tell(seeds(100).quick(1), |builder| builder.masters(3), faults);
}
