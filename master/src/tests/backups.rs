//! Periodic backups.

use std::path::Path;

use libprocess::prelude::*;
use libprocess::testing::{seeds, simulate};

use crate::{Config, check_backup};

async fn start(node: &Node, flags: &str) {
    let config: Config = mesos_protocol::flags::read(&format!("--work_dir=/m {flags}")).unwrap();
    crate::start(node, config).await.unwrap();
}

async fn files(node: &Node) -> Vec<String> {
    let files = node.disk().list(Path::new("/m/backups")).await.unwrap_or_default();
    files.into_iter().map(|file| file.name).collect()
}

/// The time of day in the name of each backup of this cluster.
async fn times(node: &Node, cluster_id: &str) -> Vec<String> {
    let time = |name: &String| Some(name.strip_prefix(&format!("{cluster_id}-20260101T"))?.get(..4)?.to_owned());
    files(node).await.iter().filter_map(time).collect()
}

#[test]
fn keeps_the_newest_backups_of_its_own_cluster() {
    simulate(seeds(1), async |sim| {
        let flags = "--registry_backup_interval=10mins --registry_backup_count=2";
        let node = sim.node("10.0.0.1:5050").start().await;
        start(&node, flags).await;
        sim.clock().advance(mins(2)).await;
        let directory = Path::new("/m/backups");
        let first = node.disk().read(&directory.join(&files(&node).await[0])).await.unwrap();
        let cluster_id = check_backup(&first).unwrap().cluster_id.to_string();
        let others = ["other-20200101T000000Z.backup".to_owned(), format!("{cluster_id}-manual.backup")];
        let interrupted = format!("{cluster_id}-20250101T000000Z.backup.tmp");
        for name in others.iter().chain([&interrupted]) {
            node.disk().write_atomic(&directory.join(name), Vec::new()).await.unwrap();
        }

        // A restart keeps the schedule.
        sim.kill(&node);
        let node = sim.restart(&node).await;
        start(&node, flags).await;
        sim.clock().advance(mins(10)).await;
        assert_eq!(times(&node, &cluster_id).await, ["0001", "0011"]);

        // A failed backup deletes nothing, and is tried again.
        sim.disk(&node).limit(Some(0));
        sim.clock().advance(secs(10 * 60 + 30)).await;
        assert_eq!(times(&node, &cluster_id).await, ["0001", "0011"]);
        assert_eq!(node.metrics().counter("registrar/backup_failures").value(), 2);
        sim.disk(&node).limit(None);
        sim.clock().advance(mins(1)).await;
        assert_eq!(times(&node, &cluster_id).await, ["0011", "0023"]);
        let files = files(&node).await;
        assert!(others.iter().all(|name| files.contains(name)) && !files.contains(&interrupted), "{files:?}");
    });
}

#[test]
fn backups_are_on_by_default() {
    for (flags, expected) in [("", 1), ("--registry_backup_interval=0secs", 0)] {
        simulate(seeds(1), async |sim| {
            let node = sim.node("10.0.0.1:5050").start().await;
            start(&node, flags).await;
            sim.clock().advance(mins(5)).await;
            assert_eq!(files(&node).await.len(), expected);
        });
    }
}
