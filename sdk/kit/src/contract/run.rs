//! One run: the cluster, the fault and the recovery from it, and the final checks.

use std::{cell::Cell, net::SocketAddr, ops::RangeInclusive, time::Duration};

use futures_util::future::join;
use libprocess::{
    Node, Reply, Role,
    testing::Sim,
    time::{millis, secs},
};
use parking_lot::Mutex;
use serde_json::Value;

use super::{
    Fault, Subject,
    client::{Client, Wait},
    observer::{Counts, Observed},
};
use crate::{Agent, Cluster};

const INSTANCES: [&str; 2] = ["10.0.3.1:7000", "10.0.3.2:7000"];
/// Filters do not see replies, so a crash between a commit and its reply is timed: the commit arrives within 5 ms, and its
/// reply takes at least 8 ms.
const LATENCY: RangeInclusive<Duration> = millis(4)..=millis(5);
const BEFORE_REPLY: Duration = millis(6);

/// `plan` is a fault, and the number of the moment at which it strikes.
pub(super) async fn run<S: Subject>(subject: &S, sim: &Sim, plan: Option<(Fault, u64)>) -> Counts {
    // Three masters take several times as long to simulate.
    let masters = if matches!(plan, Some((Fault::MasterFailover, _))) { 3 } else { 1 };
    let builder = Cluster::new(sim).masters(masters).agents(2).master_flags(|flags| flags.agent_ping_timeout = secs(2));
    let cluster = builder.start().await;
    subject.prepare(&cluster);
    sim.network().delay(LATENCY);
    let (trigger, due) = Reply::pair();
    let observed = Observed::watch(sim, plan, trigger);

    let agents = cluster.agents().to_vec();
    let mut run = Run { subject, sim, cluster, instances: Vec::new(), observed: &observed };
    for address in INSTANCES {
        let node = sim.node(address).role(Role::Framework).start().await;
        run.start_instance(&node).await;
        run.instances.push(node);
    }

    let client = Client { subject, sim, instances: run.instances.iter().map(Node::address).collect(), observed: &observed };
    let is_recovering = Cell::new(false);
    let work = async {
        let receipts = client.submit_all().await;
        client.wait_until_done(&receipts).await;
        // The endless piece must live through the whole fault.
        while is_recovering.get() {
            sim.test_node().sleep(millis(500)).await;
        }
        client.cancel_all(&receipts).await;
        wait_until_idle(sim, &agents, S::TIMEOUT).await;
        // The last updates cause commits too.
        sim.test_node().sleep(secs(1)).await;
        let mut observed = observed.lock();
        observed.trigger = None;
        observed.counts
    };
    let fault = async {
        if let Ok(fault) = due.await {
            is_recovering.set(true);
            run.inject(fault).await;
            is_recovering.set(false);
        }
    };
    let (counts, ()) = join(work, fault).await;

    // The fault may have struck after the client's last request. Nothing may come back to life after it.
    run.wait_for_leader().await;
    run.check_nothing_is_left().await;
    let observed = observed.lock();
    assert!(counts.commits > 0, "the framework stores nothing in the masters' log");
    assert!(!observed.launched.is_empty(), "the framework launched no task");
    assert!(observed.launched_twice.is_empty(), "a task id is launched twice: {:?}", observed.launched_twice);
    counts
}

struct Run<'a, S> {
    subject: &'a S,
    sim: &'a Sim,
    cluster: Cluster,
    instances: Vec<Node>,
    observed: &'a Mutex<Observed>,
}

impl<S: Subject> Run<'_, S> {
    async fn start_instance(&self, node: &Node) {
        if let Err(why) = self.subject.start(node, self.cluster.master_list()).await {
            panic!("the framework does not start: {why}");
        }
    }

    /// Returns when what failed is back.
    async fn inject(&mut self, fault: Fault) {
        if matches!(fault, Fault::CrashAfterCommit | Fault::MasterFailover) {
            self.sim.test_node().sleep(BEFORE_REPLY).await;
        }
        match fault {
            Fault::CrashBeforeCommit | Fault::CrashAfterCommit | Fault::CrashAfterResponse => self.crash_scheduler().await,
            Fault::MasterFailover => self.fail_master_over().await,
            Fault::Upgrade => self.upgrade().await,
            Fault::AgentPartition => {
                self.cluster.cut(self.busiest_agent());
                self.wait_for_master("an agent that is cut off stays reachable", |state| state["unreachable_slaves"] == 1)
                    .await;
                // Time for the framework to replace the agent's tasks.
                self.sim.test_node().sleep(secs(3)).await;
                self.cluster.heal();
                self.wait_for_agents().await;
            }
            Fault::AgentReboot => {
                let number = self.busiest_agent().number;
                self.cluster.reboot_agent(number);
                self.sim.test_node().sleep(secs(1)).await;
                self.cluster.restart_agent(number).await;
            }
        }
    }

    async fn crash_scheduler(&mut self) {
        let index = index_of(&self.instances, self.observed.lock().scheduler);
        self.sim.crash(&self.instances[index]);
        self.observed.lock().is_leaderless = true;
        self.sim.test_node().sleep(secs(1)).await;
        self.instances[index] = self.sim.restart(&self.instances[index]).await;
        self.start_instance(&self.instances[index]).await;
    }

    async fn upgrade(&mut self) {
        let leader = index_of(&self.instances, self.observed.lock().scheduler);
        for index in [1 - leader, leader] {
            self.sim.crash(&self.instances[index]);
            self.observed.lock().is_leaderless = index == leader;
            self.instances[index] = self.sim.restart(&self.instances[index]).await;
            if let Err(why) = self.subject.start_upgraded(&self.instances[index], self.cluster.master_list()).await {
                panic!("the framework's next build does not start: {why}");
            }
        }
    }

    async fn fail_master_over(&mut self) {
        let leader = self.observed.lock().master;
        let index = index_of(self.cluster.masters(), leader);
        self.sim.crash(&self.cluster.masters()[index]);
        let wait = Wait::new(self.sim, S::TIMEOUT);
        while self.observed.lock().master == leader {
            wait.or_fail(|| "the framework does not find the new leading master".into()).await;
        }
        self.cluster.restart_member(index).await;
        self.wait_for_agents().await;
    }

    fn busiest_agent(&self) -> &Agent {
        let busiest = self.cluster.agents().iter().max_by_key(|agent| agent.machine.executors().len());
        busiest.expect("the cluster has agents")
    }

    async fn wait_for_master(&self, failure: &str, holds: impl Fn(&Value) -> bool) {
        let wait = Wait::new(self.sim, S::TIMEOUT);
        while !holds(&self.cluster.read("/master/state").await) {
            wait.or_fail(|| failure.into()).await;
        }
    }

    async fn wait_for_agents(&self) {
        self.wait_for_master("an agent does not return", |state| state["activated_slaves"] == self.cluster.agents().len())
            .await;
    }

    /// Waits until a running instance is subscribed, and has had time to act on what it has loaded.
    async fn wait_for_leader(&self) {
        let wait = Wait::new(self.sim, S::TIMEOUT);
        while self.observed.lock().is_leaderless {
            wait.or_fail(|| "no instance takes over".into()).await;
        }
        self.sim.test_node().sleep(secs(1)).await;
    }

    async fn check_nothing_is_left(&self) {
        wait_until_idle(self.sim, self.cluster.agents(), S::TIMEOUT).await;
        let wait = Wait::new(self.sim, S::TIMEOUT);
        while let Some(task) = self.cluster.tasks().await.iter().find(|task| !task.is_over()) {
            wait.or_fail(|| format!("a task is leaked: the master still has {task:?}")).await;
        }
    }
}

async fn wait_until_idle(sim: &Sim, agents: &[Agent], timeout: Duration) {
    let wait = Wait::new(sim, timeout);
    while let Some(agent) = agents.iter().find(|agent| !agent.machine.executors().is_empty()) {
        wait.or_fail(|| format!("a task is leaked: {agent:?} still runs an executor after all work was cancelled")).await;
    }
}

fn index_of(nodes: &[Node], address: Option<SocketAddr>) -> usize {
    let index = nodes.iter().position(|node| Some(node.address()) == address);
    index.expect("the framework stores nothing in the masters' log")
}
