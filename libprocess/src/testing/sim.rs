//! [`Sim`]: a test's handle to the simulation.

use std::{collections::BTreeMap, future::poll_fn, net::SocketAddr, sync::Arc, task::Poll, time::Duration};

use libprocess_wire::Pid;
use parking_lot::Mutex;

use super::{
    DiskFaults, Faults, Network,
    deadlocks::Deadlocks,
    network::{FilterOf, Filters},
};
use crate::{
    Node, Role,
    management::http::routes::AnonymousAccess,
    network::transport::{network::Settings, sim::SimNet},
    node::{NodeCore, Options, Parts},
    runtime::{
        engine::{
            ClockSource, Worker,
            handles::Random,
            sim::{Limits, SimEngine, World},
        },
        mailbox::Control,
        os::files::simulated::SimDisk,
    },
};

/// The address of the node that runs the test body.
const TEST_NODE: &str = "10.255.255.254:1";

/// A node's configuration, kept for restarts.
#[derive(Clone, Copy)]
struct Shape {
    role: Role,
    options: Options,
}

struct Placed {
    shape: Shape,
    /// How often a node was started at this address.
    starts: u32,
    running: Option<Node>,
    disk: SimDisk,
    clock: Arc<ClockSource>,
}

struct Inner {
    world: Arc<World>,
    /// The node of the test's body.
    test: Node,
    nodes: Mutex<BTreeMap<SocketAddr, Placed>>,
    faults: Faults,
    network: Network,
    expected: Mutex<Vec<String>>,
    deadlocks: Mutex<Deadlocks>,
}

/// A handle to one simulated run: its nodes, clock, network, disks and faults. Cheap to clone.
#[derive(Clone)]
pub struct Sim(Arc<Inner>);

impl Sim {
    pub(crate) fn new(seed: u64, limits: Limits, texts: bool, faults: Faults) -> Sim {
        let world = World::new(seed, limits, texts);
        // The constant above is an address.
        let address = TEST_NODE.parse().unwrap_or_else(|_| unreachable!("{TEST_NODE} is ip:port"));
        let shape = Shape { role: Role::Operator, options: Options::default() };
        let disk = SimDisk::new(&world, "the test", &faults);
        let test = Node::from_core(node_core(&world, address, 0, shape, disk, world.clock.clone()));
        let network = Network {
            net: SimNet::new(&world, test.core.engine.main_worker(), &faults),
            filters: Filters::new(world.rng("filters"), &faults),
        };
        connect(&test.core, address, &network);
        Sim(Arc::new(Inner {
            world,
            test,
            nodes: Mutex::default(),
            faults,
            network,
            expected: Mutex::default(),
            deadlocks: Mutex::default(),
        }))
    }

    pub(crate) fn world(&self) -> &Arc<World> {
        &self.0.world
    }

    pub(crate) fn worker(&self) -> &Arc<Worker> {
        self.0.test.core.engine.main_worker()
    }

    /// The seed of this run.
    pub fn seed(&self) -> u64 {
        self.0.world.seed
    }

    /// Returns a builder for a node at this address.
    ///
    /// # Panics
    /// If the address is not `ip:port`.
    pub fn node(&self, address: &str) -> NodeSpec {
        let parsed = address.parse();
        let address = parsed.unwrap_or_else(|_| panic!("invalid node address {address}; write it as ip:port"));
        NodeSpec { sim: self.clone(), address, shape: Shape { role: Role::Anyone, options: Options::default() } }
    }

    /// The node that runs the test body. Useful for remote probes.
    pub fn test_node(&self) -> &Node {
        &self.0.test
    }

    /// The clock of the run.
    pub fn clock(&self) -> Clock {
        Clock(self.clone())
    }

    /// A seeded random number generator for the test body.
    pub fn random(&self) -> Random {
        self.0.test.random()
    }

    /// The faults injected so far.
    pub fn faults(&self) -> Faults {
        self.0.faults.clone()
    }

    /// Call this before injecting an optional fault of your own. It returns false only when shrinking omits the fault.
    ///
    /// ```
    /// # use libprocess::testing::{seeds, simulate};
    /// # simulate(seeds(1), async |sim| {
    /// # let node = sim.node("10.0.0.1:5050").start().await;
    /// if sim.random().below(4) == 0 && sim.should_inject("cuts") {
    ///     sim.network().cut(&node);
    /// }
    /// # });
    /// ```
    pub fn should_inject(&self, kind: &'static str) -> bool {
        self.0.faults.strikes(kind)
    }

    /// The network of the run.
    pub fn network(&self) -> &Network {
        &self.0.network
    }

    /// Actors may panic with a text that contains this; all other panics fail the run.
    pub fn expect_panics(&self, text: impl Into<String>) {
        self.0.expected.lock().push(text.into());
    }

    /// Lets actors await each other until their timeouts. By default, a deadlock that lasts for a second fails the run.
    pub fn expect_deadlocks(&self) {
        self.0.deadlocks.lock().are_expected = true;
    }

    pub(super) fn find_deadlock(&self, now: Duration, next: Duration) -> Option<String> {
        self.0.deadlocks.lock().check(|| [self.running_nodes(), vec![self.0.test.clone()]].concat(), now, next)
    }

    pub(super) fn last_cycle(&self) -> Option<String> {
        self.0.deadlocks.lock().last_seen.take()
    }

    fn running_nodes(&self) -> Vec<Node> {
        self.0.nodes.lock().values().filter_map(|placed| placed.running.clone()).collect()
    }

    /// Makes an actor's next handler panic with this text, without failing the run. Returns false if the actor has exited.
    pub fn panic<M: 'static>(&self, pid: &Pid<M>, text: &str) -> bool {
        let Some((slot, counter)) = crate::runtime::actor::context::local(&pid.erase()) else { return false };
        let planted = slot.control(counter, Control::Panic(text.into())).is_ok();
        if planted {
            self.0.world.trace.event(&format!("panic planted in {}", slot.head().name));
            self.0.faults.note("panics");
            let mut expected = self.0.expected.lock();
            if !expected.iter().any(|known| known == text) {
                expected.push(text.to_owned());
            }
        }
        planted
    }

    /// Simulates a power cut. Actors vanish, connections stall, and unsynced writes are lost or torn.
    pub fn crash(&self, node: &Node) {
        let address = node.address();
        self.0.world.trace.event(&format!("crash of {address}"));
        self.0.faults.note("crashes");
        self.0.network.net.power_cut(address);
        let disk = self.0.nodes.lock().get_mut(&address).map(|placed| {
            placed.running = None;
            placed.disk.clone()
        });
        node.core.vanish();
        if let Some(disk) = disk {
            disk.crash();
        }
    }

    /// Crashes a node just before its `n`-th disk operation from now, counted from 1. Writes, syncs, renames, removals and
    /// reads count, and earlier ones complete normally.
    ///
    /// Await this concurrently with the workload; dropping it cancels the crash. Repeat one seed with increasing `n` to
    /// cover every crash point.
    pub async fn crash_at_step(&self, node: &Node, n: u64) {
        let notify = self.disk(node).disk.halt_before(n);
        notify.wait().await;
        self.crash(node);
    }

    /// Simulates SIGKILL. Actors vanish, connections are closed and new ones refused, and written data is kept.
    pub fn kill(&self, node: &Node) {
        self.0.faults.note("killed nodes");
        self.end(node);
    }

    /// Like [`Sim::kill`], but not counted as a fault.
    pub fn end(&self, node: &Node) {
        let address = node.address();
        self.0.world.trace.event(&format!("end of {address}"));
        self.0.network.net.killed(address);
        if let Some(placed) = self.0.nodes.lock().get_mut(&address) {
            placed.running = None;
        }
        node.core.vanish();
    }

    /// Restarts a node with the same address, role, disk and limits.
    ///
    /// # Panics
    /// If the node is unknown or still running.
    pub async fn restart(&self, node: &Node) -> Node {
        let shape = self.0.nodes.lock().get(&node.address()).map(|placed| placed.shape);
        let shape = shape.unwrap_or_else(|| panic!("{} is not a node of this run", node.address()));
        NodeSpec { sim: self.clone(), address: node.address(), shape }.start().await
    }

    /// Simulates SIGSTOP until [`Sim::resume`]. Connections stay open.
    pub fn pause(&self, node: &Node) {
        self.0.world.trace.event(&format!("{} stands still", node.address()));
        self.0.faults.note("stopped nodes");
        self.0.world.let_run(node.core.engine.main_worker(), false);
    }

    /// Resumes a paused node, like SIGCONT.
    pub fn resume(&self, node: &Node) {
        self.0.world.trace.event(&format!("{} goes on", node.address()));
        self.0.world.let_run(node.core.engine.main_worker(), true);
    }

    /// Sets a node's wall clock, as time since the Unix epoch. Timers and timeouts are unaffected.
    pub fn set_date(&self, node: &Node, since_epoch: Duration) {
        self.0.faults.note("clocks set");
        node.core.clock.set_date(since_epoch);
    }

    /// Controls a node's disk faults.
    ///
    /// # Panics
    /// If the node is not part of this run.
    pub fn disk(&self, node: &Node) -> DiskFaults {
        let disk = self.0.nodes.lock().get(&node.address()).map(|placed| placed.disk.clone());
        let disk = disk.unwrap_or_else(|| panic!("{} is not a node of this run", node.address()));
        DiskFaults { disk, faults: self.faults() }
    }

    /// Waits until all actors are idle, without advancing time.
    pub async fn settle(&self) {
        let mut asked = false;
        poll_fn(|cx| {
            if std::mem::replace(&mut asked, true) {
                return Poll::Ready(());
            }
            self.0.world.when_quiet(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    pub(crate) fn unexpected_panics(&self) -> Vec<String> {
        let expected = self.0.expected.lock().clone();
        let mut panics = self.0.world.trace.panics();
        panics.retain(|panic| !expected.iter().any(|text| panic.contains(text)));
        panics
    }

    /// Lists the actors with suspended handlers, for a stuck run's error message.
    pub(crate) fn who_waits(&self) -> String {
        let nodes = self.running_nodes();
        let busy = nodes.iter().flat_map(|node| node.list_actors()).filter_map(|actor| {
            let message = actor.current?;
            Some(format!("\n  {} waits in {message}, {} messages behind it", actor.pid, actor.queue))
        });
        busy.collect()
    }

    /// Ends all nodes: the run is over.
    pub(crate) fn close(&self) {
        let nodes: Vec<Node> = self.0.nodes.lock().values_mut().filter_map(|placed| placed.running.take()).collect();
        for node in nodes {
            node.core.vanish();
        }
        self.0.test.core.vanish();
        self.0.world.close();
    }
}

/// The clock of a simulated run.
#[derive(Clone)]
pub struct Clock(Sim);

impl Clock {
    /// Virtual time since the run began.
    pub fn now(&self) -> Duration {
        self.0.0.world.clock.now()
    }

    /// Advances virtual time, running everything due up to and including the new instant.
    pub async fn advance(&self, time: Duration) {
        self.0.0.test.sleep(time).await;
        self.0.settle().await;
    }
}

/// A builder for a simulated node.
#[must_use = "call start"]
pub struct NodeSpec {
    sim: Sim,
    address: SocketAddr,
    shape: Shape,
}

impl NodeSpec {
    /// Sets the node's role.
    pub fn role(mut self, role: Role) -> Self {
        self.shape.role = role;
        self
    }

    /// Overrides the capacity of every mailbox, for testing backpressure.
    pub fn override_capacity(mut self, messages: usize) -> Self {
        self.shape.options.capacity = Some(messages);
        self
    }

    /// As [`Builder::shut_down_on_failure`](crate::Builder::shut_down_on_failure).
    pub fn shut_down_on_failure(mut self, timeout: Duration) -> Self {
        self.shape.options.ends_with_top = Some(timeout);
        self
    }

    /// Starts the node.
    ///
    /// # Panics
    /// If another node of the run has this address.
    pub async fn start(self) -> Node {
        let NodeSpec { sim, address, shape } = self;
        let (starts, disk, clock) = {
            let mut nodes = sim.0.nodes.lock();
            let placed = nodes.entry(address).or_insert_with(|| {
                let disk = SimDisk::new(&sim.0.world, &address.to_string(), &sim.0.faults);
                let clock = Arc::new(sim.0.world.clock.of_another_machine());
                Placed { shape, starts: 0, running: None, disk, clock }
            });
            let runs = placed.running.as_ref().is_some_and(|node| !node.core.is_down());
            assert!(!runs, "a node already runs at {address}");
            placed.shape = shape;
            placed.starts += 1;
            (placed.starts, placed.disk.clone(), placed.clock.clone())
        };
        let core = node_core(&sim.0.world, address, starts, shape, disk, clock);
        connect(&core, address, &sim.0.network);
        let node = Node::from_core(core);
        if let Some(placed) = sim.0.nodes.lock().get_mut(&address) {
            placed.running = Some(node.clone());
        }
        let opened = node.open(None, AnonymousAccess::All, env!("CARGO_PKG_VERSION"), BTreeMap::new()).await;
        opened.unwrap_or_else(|error| panic!("the node {address} did not start: {error}"));
        node
    }
}

/// Attaches the production transport to a node, over the simulated carrier.
fn connect(core: &Arc<NodeCore>, address: SocketAddr, network: &Network) {
    let carrier = network.net.station(address, core.role, core.engine.main_worker());
    let settings =
        Settings { interval_role: crate::network::transport::interval::IntervalRole::of(core.role), ..Settings::default() };
    let way = crate::network::transport::network::Network::start(core, carrier, settings);
    way.set_filter(Arc::new(FilterOf { filters: network.filters.clone(), node: address }));
    core.bind(address, way);
}

fn node_core(
    world: &Arc<World>,
    address: SocketAddr,
    starts: u32,
    shape: Shape,
    disk: SimDisk,
    clock: Arc<ClockSource>,
) -> Arc<NodeCore> {
    let engine = SimEngine::new(world, &format!("{address} start {starts}"));
    let Shape { role, options } = shape;
    let disk = Arc::new(disk);
    let parts = Parts { role, clock, engine, disk, options, leave: Box::new(|_| {}) };
    let core = NodeCore::new(parts);
    core.locate(address);
    core
}
