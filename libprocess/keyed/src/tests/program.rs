//! The instances of a simulated program, operated as a scheduler would.

use std::{cell::RefCell, collections::BTreeMap, net::SocketAddr, path::Path};

use futures_util::future::LocalBoxFuture;
use serde_json::Value;

use super::{
    account::{Account, Added, Event, Noted, UNCONVERTED, UP_AND_DOWN, UP_ONLY},
    *,
};
use crate::{Keyed, Site, SiteConfig, protocol::partition_of};

#[derive(Clone, Copy, Debug)]
pub(super) enum Release {
    First,
    Unconverted,
    UpOnly,
    UpAndDown,
    /// The types interpret scripts.
    Scripted,
    /// This function starts the types.
    Other(fn(Node, Config) -> LocalBoxFuture<'static, Result<(), Exit>>),
}

pub(super) struct Program {
    pub(super) sim: Sim,
    pub(super) config: Config,
    /// All are accounts.
    pub(super) types: &'static [&'static str],
    pub(super) max_state_bytes: u64,
    pub(super) memory_bytes: Option<u64>,
    pub(super) disk_bytes: Cell<Option<u64>>,
    pub(super) count: Cell<u32>,
    pub(super) release: Cell<Release>,
    /// For the next start.
    pub(super) crashed_actor: Cell<Option<String>>,
    nodes: RefCell<BTreeMap<u32, Node>>,
    sites: RefCell<BTreeMap<u32, Site>>,
}

fn address(instance: u32) -> SocketAddr {
    ([10, 0, 0, 1 + instance as u8], 5050).into()
}

pub(super) fn addresses() -> Vec<SocketAddr> {
    (0..3).map(address).collect()
}

impl Program {
    pub(super) fn new(sim: &Sim, count: u32, config: Config) -> Program {
        Program {
            sim: sim.clone(),
            config,
            types: &["account"],
            max_state_bytes: u64::MAX,
            memory_bytes: None,
            disk_bytes: None.into(),
            count: count.into(),
            release: Release::First.into(),
            crashed_actor: Cell::default(),
            nodes: RefCell::default(),
            sites: RefCell::default(),
        }
    }

    /// A ready program, and a client of it.
    pub(super) async fn running(sim: &Sim, count: u32, config: Config) -> (Program, Keys<Request>) {
        let program = Program::new(sim, count, config);
        program.start_all().await;
        let keys = program.connect("account").await;
        (program, keys)
    }

    pub(super) async fn connect(&self, name: &str) -> Keys<Request> {
        Keys::connect(self.sim.test_node(), name, addresses()).await.unwrap()
    }

    pub(super) async fn start_all(&self) {
        for instance in 0..self.count.get() {
            self.start(instance).await.unwrap();
        }
        self.ready().await;
    }

    pub(super) async fn start(&self, instance: u32) -> Result<(), Exit> {
        let node = self.sim.node(&address(instance).to_string()).start().await;
        self.nodes.borrow_mut().insert(instance, node.clone());
        node.join(addresses())?;
        let config = SiteConfig::new(instance, self.count.get(), "/data").max_state_bytes(self.max_state_bytes);
        let config = SiteConfig { memory_bytes: self.memory_bytes, disk_bytes: self.disk_bytes.get(), ..config };
        let site = Site::open(&node, config.after_crash_in(self.crashed_actor.take())).await?;
        self.sites.borrow_mut().insert(instance, site.clone());
        let started = match self.release.get() {
            Release::First => self.start_type::<Added>(&node).await,
            Release::Unconverted => self.start_type::<Noted<UNCONVERTED>>(&node).await,
            Release::UpOnly => self.start_type::<Noted<UP_ONLY>>(&node).await,
            Release::UpAndDown => self.start_type::<Noted<UP_AND_DOWN>>(&node).await,
            Release::Scripted => super::generated::start_types(&node, &self.config).await,
            Release::Other(start) => start(node.clone(), self.config.clone()).await,
        };
        let started = started.and_then(|()| site.check_new_types());
        if started.is_err() {
            self.stop(instance).await;
        }
        started
    }

    async fn start_type<E: Event>(&self, node: &Node) -> Result<(), Exit> {
        for name in self.types {
            Keyed::<Account<E>>::start_with(node, name, (), self.config.clone()).await?;
        }
        Ok(())
    }

    pub(super) fn node(&self, instance: u32) -> Node {
        self.nodes.borrow()[&instance].clone()
    }

    pub(super) fn site(&self, instance: u32) -> Site {
        self.sites.borrow()[&instance].clone()
    }

    pub(super) async fn stop(&self, instance: u32) {
        self.sites.borrow_mut().remove(&instance);
        self.node(instance).shut_down(secs(15)).await;
    }

    pub(super) fn crash(&self, instance: u32) {
        self.sites.borrow_mut().remove(&instance);
        self.sim.crash(&self.node(instance));
    }

    pub(super) async fn wipe(&self, instance: u32) {
        self.crash(instance);
        self.node(instance).disk().remove(Path::new("/data")).await.unwrap();
    }

    /// A new deployment also lacks the volumes of instances that were scaled away.
    pub(super) async fn wipe_all(&self) {
        let instances = Vec::from_iter(self.nodes.borrow().keys().copied());
        for instance in instances {
            self.wipe(instance).await;
        }
    }

    pub(super) async fn restart(&self, instance: u32) {
        self.stop(instance).await;
        self.start(instance).await.unwrap();
        self.ready().await;
    }

    pub(super) fn resize(&self, count: u32) {
        self.count.set(count);
        for site in self.sites.borrow().values() {
            site.resize(count).unwrap();
        }
    }

    pub(super) async fn scale(&self, count: u32) {
        let before = self.count.get();
        self.resize(count);
        for instance in before..count {
            self.start(instance).await.unwrap();
            self.until("a new instance's replicas", || self.site(instance).replicas() > 0).await;
        }
        for instance in count..before {
            self.until("an empty instance", || self.site(instance).replicas() == 0).await;
            self.stop(instance).await;
        }
        self.ready().await;
    }

    /// As the first running instance shows them.
    pub(super) fn partitions(&self) -> Vec<Value> {
        let sites = self.sites.borrow();
        let described = sites.values().next().unwrap().started.lock()["account"].keyed.describe();
        described["partitions"].as_array().unwrap().clone()
    }

    pub(super) fn total(&self, figure: &str) -> u64 {
        self.partitions().iter().map(|partition| partition[figure].as_u64().unwrap()).sum()
    }

    /// Waits for a leader, since the instances hand partitions over for balance at any time.
    pub(super) async fn leader_of(&self, key: &str) -> u32 {
        let leader = || self.partitions()[partition_of(key, self.config.partitions) as usize]["leader"].as_u64();
        self.until("a leader", || leader().is_some()).await;
        leader().unwrap() as u32
    }

    pub(super) async fn wait(&self, time: Duration) {
        self.sim.test_node().sleep(time).await;
    }

    pub(super) async fn ready(&self) {
        self.until("readiness", || self.sites.borrow().values().all(|site| site.waiting_for().is_none())).await;
    }

    pub(super) async fn until_on_disk(&self) {
        let is_on_disk = |site: &Site| site.started.lock().values().all(|started| started.keyed.overview.lock().is_on_disk);
        self.until("the move to disk", || self.sites.borrow().values().all(is_on_disk)).await;
        self.wait(millis(500)).await;
    }

    pub(super) async fn until(&self, what: &str, check: impl Fn() -> bool) {
        for _ in 0..600 {
            if check() {
                return;
            }
            self.wait(millis(100)).await;
        }
        let waiting: Vec<_> = self.sites.borrow().values().map(Site::waiting_for).collect();
        panic!("timed out waiting for {what}: {waiting:?} {}", Value::from(self.partitions()));
    }
}
