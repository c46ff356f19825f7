//! Erases a key: its owner deletes its rows, and then each replica of its partition rewrites its files.
//!
//! No instance remembers an erasure. Its caller repeats each of the two steps until that is done, and may start again at any time.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use libprocess::prelude::*;

use crate::{
    Site,
    keyed::KeyedType,
    protocol::{POLL_TIMEOUT, Rewrite, RewriteStage},
};

struct Reached {
    host: Pid<Rewrite>,
    stage: RewriteStage,
}

/// Starts the next replica's rewrite, unless one is running. Returns the instances that are not done, and why.
pub(crate) async fn rewrite(site: &Site, keyed: &KeyedType, partition: u32, index: u64) -> Vec<String> {
    let ask = async |host: Pid<Rewrite>, may_start: bool| {
        let (instance, stage) = host.ask(|reply| Rewrite { partition, index, may_start, reply }, POLL_TIMEOUT).await.ok()?;
        Some((instance, Reached { host, stage }))
    };
    // An instance that is no longer a member may still have the files.
    let hosts = site.peer_nodes().into_iter().map(|node| site.node.pid(&Address::new(&*keyed.name, node)));
    let mut reached = BTreeMap::from_iter(join_all(hosts.map(|host| ask(host, false))).await.into_iter().flatten());
    let Some((leader, members)) = keyed.overview.lock().members_of(partition) else {
        return vec![format!("partition {partition} has no leader")];
    };

    // The leader comes last, because a follower that needs its purged entries would have to copy the table.
    let pending = reached.iter().filter(|(_, reached)| reached.stage == RewriteStage::Pending);
    let next = pending.min_by_key(|(instance, _)| **instance == leader).map(|(_, reached)| reached.host.clone());
    if let Some(host) = next
        && reached.values().all(|reached| reached.stage != RewriteStage::Running)
    {
        reached.extend(ask(host, true).await);
    }

    let mut waiting = BTreeMap::new();
    for instance in members.into_iter().filter(|instance| !reached.contains_key(instance)) {
        waiting.insert(instance, "does not answer");
    }
    for (instance, Reached { stage, .. }) in reached {
        let cause = match stage {
            RewriteStage::Done => continue,
            RewriteStage::Pending => "is next",
            RewriteStage::Running => "is rewriting its files",
            RewriteStage::Behind => "is catching up, or has yet to delete a replica that is damaged or has moved",
        };
        waiting.insert(instance, cause);
    }
    waiting.into_iter().map(|(instance, cause)| format!("instance {instance} {cause}")).collect()
}
