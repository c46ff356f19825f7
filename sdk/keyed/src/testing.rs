//! Runs the instances of a keyed service in the simulator.

mod faults;

use std::{
    cell::RefCell,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use libprocess::{prelude::*, testing::Sim};
use libprocess_keyed::{KeyedName, Keys, Site, SiteConfig};
pub use mesos_task::testing::stop;

const DIRECTORY: &str = "/keyed";
const BACKUP: &str = "/backup";
const INSTANCES: u8 = 3;

/// Starts `count` instances, and waits until they are ready. `start` is the function that the program passes to
/// [`main`](crate::main). Call it once in a simulation.
///
/// # Panics
/// If `start` fails, or the instances are not ready within a simulated minute.
pub async fn group(sim: &Sim, count: u8, start: impl AsyncFn(&Node) -> Result<(), Exit>) -> Vec<Node> {
    let nodes = mesos_task::testing::group(sim, count, async |_| Ok(())).await;
    for (instance, node) in (0..).zip(&nodes) {
        open(node, instance, count, &start).await;
    }
    await_readiness(sim, &nodes).await;
    nodes
}

async fn open(node: &Node, instance: u32, count: u8, start: impl AsyncFn(&Node) -> Result<(), Exit>) {
    let site = Site::open(node, SiteConfig::new(instance, count.into(), DIRECTORY)).await.expect("cannot open the site");
    start(node).await.expect("the program failed to start");
    site.check_new_types().expect("the program failed to start");
}

async fn await_readiness(sim: &Sim, nodes: &[Node]) {
    let mut sites = Vec::new();
    for node in nodes {
        sites.push(Site::of(node).await.expect("an instance has stopped"));
    }
    let deadline = sim.clock().now() + mins(1);
    while let Some(cause) = sites.iter().find_map(Site::waiting_for) {
        assert!(sim.clock().now() < deadline, "the instances are not ready: {cause}");
        sim.test_node().sleep(millis(100)).await;
    }
}

/// Three instances of a program and a client, for tests [with faults](Program::with_faults).
pub struct Program<S> {
    sim: Sim,
    start: S,
    nodes: RefCell<Vec<Node>>,
    /// The files of the last backup.
    backup: RefCell<Vec<(PathBuf, Vec<u8>)>>,
}

impl<S: AsyncFn(&Node) -> Result<(), Exit>> Program<S> {
    /// Like [`group`]. `start` runs again for each restart, and can then start a newer version of the program.
    pub async fn start(sim: &Sim, start: S) -> Self {
        let nodes = group(sim, INSTANCES, &start).await;
        Program { sim: sim.clone(), start, nodes: nodes.into(), backup: RefCell::default() }
    }

    /// The running instances.
    pub fn nodes(&self) -> Vec<Node> {
        self.nodes.borrow().clone()
    }

    /// A client of the keyed type `name`, on the test's own node.
    pub async fn keys_of<M: Wire>(&self, name: KeyedName<M>) -> Keys<M> {
        self.keys(name.as_str()).await
    }

    /// Like [`Program::keys_of`], for a type whose name is a string.
    pub async fn keys<M: Wire>(&self, name: &str) -> Keys<M> {
        Keys::connect(self.sim.test_node(), name, self.addresses()).await.expect("cannot connect")
    }

    /// Replaces all data with that of the backup which [`Program::with_faults`] has taken, and waits until its stored
    /// messages are handled.
    pub async fn restore(&self) {
        let files = self.backup.borrow().clone();
        assert!(!files.is_empty(), "there is no backup; call with_faults first");
        for node in self.nodes() {
            self.wipe(&node).await;
        }
        let disk = self.nodes()[0].disk();
        for (path, bytes) in files {
            let path = Path::new(DIRECTORY).join(path);
            disk.create_dir_all(&path.with_file_name("")).await.expect("cannot restore");
            disk.write_atomic(&path, bytes).await.expect("cannot restore");
        }
        self.restart(0..INSTANCES.into()).await;
        self.await_stored_messages().await;
    }

    /// The figures are samples, and miss a partition while it moves, so they must stay at 0 for a while.
    async fn await_stored_messages(&self) {
        let count = |node: &Node| {
            let figures = node.metrics().snapshot();
            figures["keyed/outbox_messages"] + figures["keyed/inbox_messages"] + figures["keyed/partitions_without_leader"]
        };
        let clock = self.sim.clock();
        let began = clock.now();
        let mut last_seen = began;
        while clock.now() < last_seen + secs(3) {
            if self.nodes().iter().any(|node| count(node) > 0.0) {
                assert!(clock.now() < began + mins(10), "stored messages are not handled; see the handlers' failures");
                last_seen = clock.now();
            }
            self.sim.test_node().sleep(millis(100)).await;
        }
    }

    fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.borrow().iter().map(Node::address).collect()
    }

    async fn wipe(&self, node: &Node) {
        self.sim.crash(node);
        node.disk().remove(Path::new(DIRECTORY)).await.expect("cannot wipe the disk");
    }

    /// Starts instances that have ended, and waits until all are ready.
    async fn restart(&self, instances: impl IntoIterator<Item = usize>) {
        let addresses = self.addresses();
        for instance in instances {
            let node = self.sim.node(&addresses[instance].to_string()).shut_down_on_failure(secs(5)).start().await;
            node.open_journal("/journal").await.expect("cannot open the journal");
            node.join(addresses.clone()).expect("cannot join the group");
            open(&node, instance as u32, INSTANCES, &self.start).await;
            self.nodes.borrow_mut()[instance] = node;
        }
        await_readiness(&self.sim, &self.nodes()).await;
    }

    async fn back_up(&self, node: &Node) {
        let disk = node.disk();
        disk.remove(Path::new(BACKUP)).await.expect("cannot remove the last backup");
        let site = Site::of(node).await.expect("the instance has stopped");
        site.back_up(Path::new(BACKUP)).await.expect("the backup failed");
        let mut files = Vec::new();
        for keyed_type in disk.list(Path::new(BACKUP)).await.expect("cannot read the backup") {
            let directory = Path::new(&keyed_type.name).join("backup");
            for file in disk.list(&Path::new(BACKUP).join(&directory)).await.expect("cannot read the backup") {
                let path = directory.join(file.name);
                let bytes = disk.read(&Path::new(BACKUP).join(&path)).await.expect("cannot read the backup");
                files.push((path, bytes));
            }
        }
        self.backup.replace(files);
    }
}
