//! Plays the scheduler's part, on the simulated disks.

use libprocess::{
    Durable,
    testing::{Sim, seeds, simulate},
};
use libprocess_keyed::{Config, Keyed};
use mesos_protocol::messages::task_nodes::keyed::{BACKUP_REQUEST_FILE, CHECK_REQUEST_FILE};

use super::*;
use crate::program::start_instance;

const SANDBOX: &str = "/sandbox";

#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "test.idle", version = 1)]
struct Idle;

impl Durable for Idle {
    type Event = Idle;

    fn apply(&mut self, _: &Idle) {}
}

impl Actor for Idle {
    type Args = ();
    type Message = Idle;

    async fn start((): (), ctx: &mut Context<Self>) -> Result<Self, Exit> {
        ctx.recover(Idle).await
    }

    async fn handle(&mut self, _: Idle, _: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

async fn configure(nodes: &[Node], instances: u32) {
    for (instance, node) in (0..).zip(nodes) {
        let settings =
            Settings { instance, instances, domain: None, max_state_bytes: 1 << 25, resources: None, revision: Some(5) };
        let file = Path::new(SANDBOX).join(SETTINGS_FILE);
        node.disk().create_dir_all(Path::new(SANDBOX)).await.unwrap();
        node.disk().write_atomic(&file, serde_json::to_vec(&settings).unwrap()).await.unwrap();
    }
}

async fn service(sim: &Sim, count: u8) -> Vec<Node> {
    let nodes = mesos_task::testing::group(sim, count, async |_| Ok(())).await;
    configure(&nodes, count.into()).await;
    for node in &nodes {
        let start = async |node: &Node| {
            Keyed::<Idle>::start_with(node, "idle", (), Config::new().partitions(2)).await?;
            Ok(())
        };
        start_instance(node, SANDBOX.into(), "/volume".into(), None, start).await.unwrap();
    }
    sim.clock().advance(secs(20)).await;
    nodes
}

async fn read(node: &Node, file: &str) -> Option<String> {
    let bytes = node.disk().read(&Path::new(SANDBOX).join(file)).await.ok()?;
    Some(String::from_utf8(bytes).unwrap())
}

#[test]
fn readiness_outlasts_an_election_but_not_the_majority() {
    simulate(seeds(3), async |sim| {
        let nodes = service(&sim, 3).await;
        sim.crash(&nodes[0]);
        for _ in 0..15 {
            assert!(read(&nodes[2], READY_FILE).await.is_some());
            sim.clock().advance(secs(1)).await;
        }
        sim.crash(&nodes[1]);
        sim.clock().advance(secs(20)).await;
        assert_eq!(read(&nodes[2], READY_FILE).await, None);
        assert!(read(&nodes[2], WAITING_FILE).await.unwrap().contains("partition"));
    });
}

#[test]
fn surplus_instance_leaves_without_replicas() {
    simulate(seeds(3), async |sim| {
        let nodes = service(&sim, 3).await;
        let site = Site::of(&nodes[2]).await.unwrap();
        assert_eq!(site.replicas(), 2);
        configure(&nodes, 2).await;
        while read(&nodes[2], LEFT_FILE).await.is_none() {
            assert!(sim.clock().now() < mins(2), "{:?}", read(&nodes[2], WAITING_FILE).await);
            sim.clock().advance(millis(100)).await;
        }
        assert_eq!(site.replicas(), 0);
        assert_eq!(read(&nodes[1], LEFT_FILE).await, None);
    });
}

#[test]
fn revision_that_cannot_read_the_volume_is_reported() {
    simulate(seeds(1), async |sim| {
        let node = &service(&sim, 1).await[0];
        assert_eq!(read(node, OUTDATED_FILE).await, None);
        let recorded = node.disk().read(Path::new("/volume/keyed/revisions-1.json")).await.unwrap();
        assert_eq!(recorded, br#"{"5":{"idle events":1,"idle reminders":1,"partitions":2}}"#);

        let open = async || Revisions::open(&*node.disk(), Path::new("/volume/keyed"), 6).await.unwrap();
        let mut stored = Site::of(node).await.unwrap().stored_versions();
        assert_eq!(open().await.last_outdated(&stored), None);
        stored.insert("idle events".to_owned(), 2);
        assert_eq!(open().await.last_outdated(&stored), Some((5, "idle events of version 2".to_owned())));

        stored.insert("idle events".to_owned(), libprocess_keyed::data_versions::DELETED);
        assert_eq!(open().await.last_outdated(&stored), Some((5, "a record that the idle events were deleted".to_owned())));

        // As release 0.4.0 leaves a volume.
        node.disk().remove(Path::new("/volume/keyed/revisions-1.json")).await.unwrap();
        assert_eq!(open().await.last_outdated(&stored), Some((5, "partitions of version 2".to_owned())));
    });
}

#[test]
fn backup_is_written_and_checked_on_request() {
    simulate(seeds(1), async |sim| {
        let node = &service(&sim, 1).await[0];
        let ask = async |file: &str| {
            node.disk().write_atomic(&Path::new(SANDBOX).join(file), b"run\n".to_vec()).await.unwrap();
            sim.clock().advance(secs(5)).await;
            let result = read(node, "run/result").await.unwrap();
            node.disk().remove(Path::new("/sandbox/run/result")).await.unwrap();
            result
        };
        assert_eq!(ask(BACKUP_REQUEST_FILE).await, "");
        assert_eq!(ask(CHECK_REQUEST_FILE).await, "");
        node.disk().remove(Path::new("/sandbox/run/data/idle/backup/1")).await.unwrap();
        assert!(ask(CHECK_REQUEST_FILE).await.starts_with("cannot restore"));
    });
}

#[test]
fn instances_write_the_parts_that_they_are_asked_for() {
    simulate(seeds(1), async |sim| {
        let nodes = service(&sim, 3).await;
        for (part, node) in nodes[1..].iter().enumerate() {
            let request = format!("run\n{part} 2 first\n").into_bytes();
            node.disk().write_atomic(&Path::new(SANDBOX).join(BACKUP_REQUEST_FILE), request).await.unwrap();
        }
        sim.clock().advance(secs(5)).await;
        for node in &nodes[1..] {
            assert_eq!(read(node, "run/result").await.unwrap(), "");
            assert_eq!(read(node, "run/data/idle/backup/id-1").await.unwrap(), "first");
        }
    });
}
