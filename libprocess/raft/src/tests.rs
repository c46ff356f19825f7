//! A replicated list, and a simulated cluster of it.

mod changed_types;
mod chaos;
mod conditions;
mod damage;
mod elections;
mod example;
mod files;
mod formation;
mod membership;
mod pacing;
mod real;
mod recovery;
mod single;
mod storage;
mod table;

use std::{cell::RefCell, collections::BTreeMap, path::Path, time::Duration};

use futures_util::future::join_all;
use libprocess::{
    codec,
    prelude::*,
    testing::{Seeds, Sim, simulate},
};
use serde_bytes::ByteBuf;

use crate::{Config, Error, Replica, StateMachine, Status};

#[derive(Default, Serialize, Deserialize)]
struct List<const VERSION: u16 = 1> {
    values: Vec<u64>,
    padding: ByteBuf,
}

#[derive(Serialize, Deserialize)]
enum Edit<const VERSION: u16 = 1> {
    Push(u64),
    Pad(ByteBuf),
}

impl<const VERSION: u16> Wire for Edit<VERSION> {
    const NAME: &'static str = if VERSION == 0 { "test.other" } else { "test.list" };
    const VERSION: u16 = VERSION;
}

impl<const VERSION: u16> StateMachine for List<VERSION> {
    type Command = Edit<VERSION>;
    type Output = usize;

    fn apply(&mut self, edit: Edit<VERSION>) -> usize {
        match edit {
            Edit::Push(value) => self.values.push(value),
            Edit::Pad(bytes) => self.padding.extend_from_slice(&bytes),
        }
        self.values.len()
    }

    fn snapshot(&self) -> Result<Vec<u8>, String> {
        Ok([&(self.padding.len() as u64).to_le_bytes(), &**self.padding, &codec::encode(&self.values).unwrap()].concat())
    }

    fn restore(bytes: &[u8]) -> Result<Self, String> {
        let (length, rest) = bytes.split_first_chunk().ok_or("too short")?;
        let (padding, values) = rest.split_at(u64::from_le_bytes(*length) as usize);
        Ok(List { values: codec::decode(values).unwrap(), padding: padding.to_vec().into() })
    }
}

fn full() -> bool {
    std::env::var_os("MESOS_TEST_FULL").is_some()
}

fn seeds(count: u64) -> Seeds {
    libprocess::testing::seeds(if full() { 20 * count } else { count })
}

fn seed(values: &[u64]) -> Vec<u8> {
    List::<1> { values: values.to_vec(), ..List::default() }.snapshot().unwrap()
}

fn values(replica: &Replica<List>) -> Vec<u64> {
    replica.read(|list| list.values.clone())
}

fn address(n: usize) -> String {
    format!("10.0.0.{}:5050", n + 1)
}

fn on_disk() -> Config {
    Config::new().directory("/raft".into())
}

fn of_three() -> Config {
    on_disk().peers((0..3).map(address).collect()).snapshot_every(10)
}

#[track_caller]
fn assert_mentions(text: impl std::fmt::Debug, words: &str) {
    let text = format!("{text:?}");
    assert!(text.contains(words), "{words:?} is not in {text}");
}

async fn start_as<S: StateMachine>(node: &Node, config: Config) -> Result<Replica<S>, Exit> {
    let supervisor = node.supervisor(format!("top-{}", node.random().bits())).intensity(20, secs(1)).start().await?;
    Replica::start(node, &supervisor, "raft", config).await
}

async fn start(node: &Node, config: Config) -> Replica<List> {
    start_as(node, config).await.unwrap()
}

/// Polls `check` for up to a minute on the node's clock.
async fn poll<T>(node: &Node, check: impl Fn() -> Option<T>) -> Option<T> {
    for _ in 0..6000 {
        if let Some(found) = check() {
            return Some(found);
        }
        node.sleep(millis(10)).await;
    }
    None
}

struct Cluster {
    sim: Sim,
    nodes: RefCell<BTreeMap<usize, Node>>,
    running: RefCell<BTreeMap<usize, Replica<List>>>,
}

impl Cluster {
    fn new(sim: &Sim) -> Self {
        Cluster { sim: sim.clone(), nodes: RefCell::default(), running: RefCell::default() }
    }

    /// Three voters that hold `[1]`, and their leader.
    async fn formed(sim: &Sim) -> (Self, usize) {
        let cluster = Cluster::new(sim);
        join_all((0..3).map(|n| cluster.start(n, of_three()))).await;
        let leader = cluster.push(1).await;
        cluster.converge(&[1]).await;
        (cluster, leader)
    }

    async fn boot(&self, n: usize) -> Node {
        let old = self.nodes.borrow().get(&n).cloned();
        let node = match old {
            Some(old) => self.sim.restart(&old).await,
            None => self.sim.node(&address(n)).start().await,
        };
        self.nodes.borrow_mut().insert(n, node.clone());
        node
    }

    async fn start(&self, n: usize, config: Config) {
        let replica = start(&self.boot(n).await, config).await;
        self.running.borrow_mut().insert(n, replica);
    }

    fn node(&self, n: usize) -> Node {
        self.nodes.borrow()[&n].clone()
    }

    fn replica(&self, n: usize) -> Replica<List> {
        self.running.borrow()[&n].clone()
    }

    fn status(&self, n: usize) -> Status {
        self.replica(n).status()
    }

    fn kill(&self, n: usize) {
        self.running.borrow_mut().remove(&n);
        self.sim.kill(&self.node(n));
    }

    fn crash(&self, n: usize) {
        self.running.borrow_mut().remove(&n);
        self.sim.crash(&self.node(n));
    }

    async fn wipe(&self, n: usize) {
        self.crash(n);
        self.node(n).disk().remove(Path::new("/raft")).await.unwrap();
    }

    async fn wait(&self, time: Duration) {
        self.sim.test_node().sleep(time).await;
    }

    async fn until(&self, what: &str, check: impl Fn() -> bool) {
        if poll(self.sim.test_node(), || check().then_some(())).await.is_none() {
            let all: Vec<_> =
                self.running.borrow().iter().map(|(n, replica)| format!("{n}: {:?}", replica.status())).collect();
            panic!("timed out waiting for {what}:\n{}", all.join("\n"));
        }
    }

    async fn until_waiting(&self, n: usize, words: &str) {
        self.until(words, || self.status(n).waiting_for.is_some_and(|reason| reason.contains(words))).await;
    }

    fn leaders(&self) -> Vec<usize> {
        self.running.borrow().iter().filter(|(_, replica)| replica.status().leading).map(|(n, _)| *n).collect()
    }

    async fn leader(&self) -> usize {
        self.until("a leader", || self.leaders().len() == 1).await;
        self.leaders()[0]
    }

    /// Commits a value, and returns the leader.
    async fn push(&self, value: u64) -> usize {
        let leader = self.leader().await;
        self.replica(leader).propose(Edit::Push(value)).await.unwrap();
        leader
    }

    async fn converge(&self, expected: &[u64]) {
        self.until("equal states", || self.running.borrow().values().all(|replica| values(replica) == expected)).await;
    }

    /// Waits for a leader with exactly `count` members, all of them reachable voters.
    async fn healthy(&self, count: usize) {
        let healthy = |n: &usize| {
            let members = self.status(*n).members;
            members.len() == count && members.iter().all(|member| member.voter && member.reachable == Some(true))
        };
        self.until("a healthy group", || self.leaders().iter().any(healthy)).await;
    }
}
