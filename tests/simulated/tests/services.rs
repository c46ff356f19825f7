//! Stacks on a simulated cluster. The ledger shows what really ran.

mod data;
mod every_agent;
mod moves;
mod removal;
mod restore;
mod runs;
mod stateful;
mod stateless;

use std::{collections::BTreeSet, time::Duration};

use libprocess::{
    Node, Role,
    http::Request,
    testing::{Sim, seeds, simulate},
    time::{millis, secs},
};
use mesos_kit::{Cluster, Start};
use mesos_services::Services;
use serde_json::{Value, json};

use crate::chronos::call;

/// Starts in 3 s. With `broken`, it exits instead, and with `stuck` it never becomes ready.
const COMMAND: &str = "echo {{ options.tag }}; sleep 3; {% if options.tag == 'broken' %}exit 3;{% endif %} \
                       {% if options.tag != 'stuck' %}listen {{ instance.ports.main }};{% endif %} sleep 999999";

/// A leader and a standby. Requests go to the standby.
struct Rig {
    cluster: Cluster,
    leader: Node,
    standby: Node,
}

async fn start_scheduler(node: Node, cluster: &Cluster) -> Node {
    let settings = mesos_protocol::flags::read("--user www").unwrap();
    mesos_framework::start::<Services>(&node, cluster.master_list(), settings, ()).await.unwrap();
    cluster.sim().clock().advance(secs(3)).await;
    node
}

/// A service with [`COMMAND`] and these further members.
fn service(members: Value) -> Value {
    let mut service = json!({"command": COMMAND, "ports": ["main"], "ready": {"tcp": "main"}});
    service.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    service
}

impl Rig {
    async fn new(sim: &Sim, agents: u8) -> Rig {
        Rig::on(Cluster::new(sim).agents(agents).start().await).await
    }

    async fn on(cluster: Cluster) -> Rig {
        let node = |address| cluster.sim().node(address).role(Role::Framework).start();
        let leader = start_scheduler(node("10.0.3.1:7080").await, &cluster).await;
        let standby = start_scheduler(node("10.0.3.2:7080").await, &cluster).await;
        Rig { cluster, leader, standby }
    }

    /// Kills the leader, and starts it again as the standby.
    async fn fail_over(&mut self) {
        self.cluster.sim().kill(&self.leader);
        self.pass(secs(15)).await;
        let restarted = start_scheduler(self.cluster.sim().restart(&self.leader).await, &self.cluster).await;
        self.leader = std::mem::replace(&mut self.standby, restarted);
    }

    async fn pass(&self, time: Duration) {
        self.cluster.sim().clock().advance(time).await;
    }

    /// Creates or changes the stack `app`, which has the option `tag`.
    async fn up(&self, services: Value) {
        let source = json!({"name": "app", "options": {"tag": {"type": "string", "default": "one"}}, "services": services});
        self.post("stacks", json!({"source": source.to_string()})).await;
    }

    async fn set_tag(&self, tag: &str) {
        self.post("stacks", json!({"name": "app", "options": {"tag": tag}})).await;
    }

    async fn post(&self, path: &str, body: Value) {
        call(&self.standby, "POST", &format!("/v1/{path}"), body).await;
    }

    async fn down(&self, destroys_data: bool) {
        call(&self.standby, "DELETE", &format!("/v1/stacks/app?destroy_data={destroys_data}"), Value::Null).await;
    }

    /// Null while there is no leader.
    async fn get(&self, path: &str) -> Value {
        let response = self.standby.handle_request(Request::get(&format!("/v1/{path}"))).await;
        serde_json::from_slice(&response.body).ok().filter(|_| response.is_success()).unwrap_or_default()
    }

    /// Waits until the response for `path` satisfies a condition, and returns it.
    async fn until(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        for _ in 0..1200 {
            let shown = self.get(path).await;
            if holds(&shown) {
                return shown;
            }
            self.pass(millis(500)).await;
        }
        panic!("not within 10 minutes; {path} is {:#}", self.get(path).await);
    }

    async fn becomes(&self, state: &str) -> Value {
        self.until("stacks/app", |stack| stack["state"] == state).await
    }

    /// One member of each instance.
    async fn column(&self, member: &str) -> Vec<Value> {
        let listing = self.get("instances").await;
        listing["instances"].as_array().unwrap().iter().map(|instance| instance[member].clone()).collect()
    }

    /// The tasks of a service or an instance that have ever started, in order.
    fn starts(&self, name: &str) -> Vec<Start> {
        let prefix = format!("app-{name}");
        self.cluster.ledger().starts().into_iter().filter(|start| start.task_id.as_str().starts_with(&prefix)).collect()
    }

    /// The fewest and the most tasks of a service that were up at one time since `from`. A task is up 3 s after its start.
    fn range_up(&self, name: &str, from: Duration) -> (usize, usize) {
        let starts = self.starts(name);
        let is_up = |start: &Start, time| start.at + secs(3) <= time && start.ended.is_none_or(|end| end > time);
        let moments = starts.iter().flat_map(|start| [Some(start.at + secs(3)), start.ended]).flatten();
        let moments = moments.filter(|time| (from..=self.now()).contains(time)).chain([from]);
        let counts = BTreeSet::from_iter(moments.map(|time| starts.iter().filter(|start| is_up(start, time)).count()));
        (*counts.first().unwrap(), *counts.last().unwrap())
    }

    /// The number of running tasks on each agent.
    fn tasks_per_agent(&self) -> Vec<usize> {
        let running = self.cluster.ledger().running();
        let on = |agent: &mesos_kit::Agent| running.iter().filter(|start| start.agent == agent.node.address()).count();
        self.cluster.agents().iter().map(on).collect()
    }

    fn now(&self) -> Duration {
        self.cluster.sim().clock().now()
    }

    /// The number of the agent on which an instance last started.
    fn agent_of(&self, instance: &str) -> usize {
        let address = self.starts(instance).last().unwrap().agent;
        self.cluster.agents().iter().find(|agent| agent.node.address() == address).unwrap().number
    }

    async fn operate(&self, call: &str, agent: usize) {
        let agent = json!({"agent_id": {"value": self.cluster.id_of(self.cluster.agent(agent)).await.unwrap()}});
        self.call_master(call, agent).await;
    }

    async fn call_master(&self, call: &str, members: Value) {
        let mut request = Request::post("/api/v1", &json!({"type": call, call.to_lowercase(): members}));
        request.headers.insert("content-type".into(), "application/json".into());
        let response = self.cluster.master().handle_request(request).await;
        assert!(response.is_success(), "{}", String::from_utf8_lossy(&response.body));
    }

    async fn drained_agents(&self) -> usize {
        self.cluster.read("/slaves").await.to_string().matches("DRAINED").count()
    }

    /// The sum of a resource over all reservations.
    async fn reserved(&self, name: &str) -> f64 {
        let listing = self.cluster.read("/slaves").await;
        listing["slaves"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|agent| agent["reserved_resources"]["services"][name].as_f64())
            .sum()
    }
}
