//! Myriad's policies, on three agents that each fit a NodeManager and three containers.
//!
//! Every test checks throughout that YARN has no more than Mesos has allocated.

mod yarn;

use std::{
    collections::BTreeMap,
    sync::{Arc, MutexGuard},
};

use clap::{Args, Command, FromArgMatches};
use libprocess::{
    Node, Role,
    http::Request,
    testing::{Sim, seeds, simulate},
    time::{millis, secs},
};
use mesos_framework::Settings;
use mesos_kit::{Agent, Cluster};
use mesos_myriad::{Config, Myriad};
use serde_json::{Value, json};

use self::yarn::{NodeManager, State, Yarn};

const STEPS_PER_SECOND: u64 = 2;
const FLAGS: &str = "--resource_manager http://manager --idle_timeout 5secs --release_delay 1secs --profile pair=2:512";

pub(crate) fn config(flags: &str) -> Config {
    let words = ["myriad", "--node_command=sleep 999999"].into_iter().chain(flags.split_whitespace());
    Config::from_arg_matches(&Config::augment_args(Command::new("myriad")).get_matches_from(words)).unwrap()
}

struct Rig {
    cluster: Cluster,
    node: Node,
    yarn: Arc<Yarn>,
}

impl Rig {
    async fn start(sim: &Sim, flags: &str) -> Rig {
        let cluster = Cluster::new(sim).agents(3).master_flags(|flags| flags.agent_ping_timeout = secs(2)).start().await;
        let node = sim.node("10.0.3.1:8192").role(Role::Framework).start().await;
        let rig = Rig { cluster, node, yarn: Arc::default() };
        rig.start_myriad(flags).await;
        rig
    }

    async fn start_myriad(&self, flags: &str) {
        let mut config = config(&format!("{FLAGS} {flags}"));
        config.service = Some(self.yarn.clone());
        mesos_framework::start::<Myriad>(&self.node, self.cluster.master_list(), Settings::default(), config).await.unwrap();
    }

    async fn restart_myriad(&mut self, flags: &str) {
        self.cluster.sim().crash(&self.node);
        self.node = self.cluster.sim().restart(&self.node).await;
        self.start_myriad(flags).await;
        self.run_for(15).await;
    }

    fn yarn(&self) -> MutexGuard<'_, State> {
        self.yarn.state()
    }

    fn agent_at(&self, host: &str) -> &Agent {
        self.cluster.agents().iter().find(|agent| agent.node.address().ip().to_string() == host).unwrap()
    }

    async fn flex(&self, action: &str, profile: &str, instances: u32) {
        let request = Request::post(&format!("/api/cluster/{action}"), &json!({"profile": profile, "instances": instances}));
        assert_eq!(self.node.handle_request(Request { method: "PUT".into(), ..request }).await.status, 202);
    }

    async fn get(&self, path: &str) -> Value {
        serde_json::from_slice(&self.node.handle_request(Request::get(path)).await.body).unwrap()
    }

    async fn tell_master(&self, path: &str, body: Value) {
        let response = self.cluster.master().handle_request(Request::post(path, &body)).await;
        assert!(response.is_success(), "{}", String::from_utf8_lossy(&response.body));
    }

    async fn placeholders(&self) -> Vec<String> {
        let active = self.cluster.tasks().await.into_iter().filter(|task| !task.is_over());
        active.map(|task| task.id.to_string()).filter(|id| id.starts_with("placeholder")).collect()
    }

    /// Lets time pass. Then YARN's nodes follow the tasks, and it allocates containers.
    async fn step(&self) {
        self.cluster.sim().clock().advance(millis(1000 / STEPS_PER_SECOND)).await;
        let state = self.cluster.read("/master/state").await;
        let mut allocated = BTreeMap::<String, i64>::new();
        let mut managers = BTreeMap::new();
        for task in state["frameworks"][0]["tasks"].as_array().into_iter().flatten() {
            let agent = state["slaves"].as_array().unwrap().iter().find(|agent| agent["id"] == task["slave_id"]).unwrap();
            let host = agent["pid"].as_str().unwrap().split(['@', ':']).nth(1).unwrap().to_owned();
            let capacity = task["resources"]["cpus"].as_f64().unwrap() as i64;
            *allocated.entry(host.clone()).or_default() += capacity;
            if task["name"] != "placeholder" && task["state"] == "TASK_RUNNING" {
                let task = task["id"].as_str().unwrap().to_owned();
                assert!(managers.insert(host, NodeManager { task, capacity, ..NodeManager::default() }).is_none());
            }
        }
        let yarn = &mut *self.yarn();
        for (_, ended) in yarn.nodes.extract_if(.., |host, node| managers.get(host).is_none_or(|new| new.task != node.task))
        {
            yarn.losses += ended.containers + i64::from(ended.has_shuffle_data);
            yarn.pending += ended.containers;
        }
        for (host, manager) in managers {
            let limit = allocated[&host];
            let node = yarn.nodes.entry(host).or_insert(manager);
            assert!(node.capacity.max(node.containers) <= limit, "{node:?} exceeds {limit}");
        }
        yarn.allocate();
    }

    async fn run_for(&self, seconds: u64) {
        for _ in 0..seconds * STEPS_PER_SECOND {
            self.step().await;
        }
    }

    async fn until(&self, what: &str, holds: impl Fn(&State) -> bool) {
        for _ in 0..120 * STEPS_PER_SECOND {
            self.step().await;
            if holds(&self.yarn()) {
                return;
            }
        }
        let nodes = self.get("/api/nodes").await;
        panic!("waited for {what}: {:?} {nodes}", self.yarn());
    }

    async fn run_containers(&self, count: i64) {
        self.yarn().pending += count;
        self.until("the containers", |yarn| yarn.pending == 0).await;
    }
}

fn scenario(flags: &str, test: impl AsyncFn(&mut Rig)) {
    simulate(seeds(10).quick(1), async |sim| test(&mut Rig::start(&sim, flags).await).await);
}

#[test]
fn zero_nodes_follow_demand() {
    scenario("--max_nodes 3", async |rig| {
        rig.run_for(3).await;
        assert!(rig.cluster.tasks().await.is_empty());
        rig.run_containers(2).await;
        assert_eq!(rig.yarn().nodes.len(), 1);
        // The placeholders raise the limits of the NodeManager's own container.
        let (host, task) = rig.yarn().nodes.iter().map(|(host, node)| (host.clone(), node.task.clone())).next().unwrap();
        let resources = rig.agent_at(&host).machine.spec(&task).unwrap().resources;
        assert_eq!(resources.scalar(&mesos_protocol::resources::Name::CPUS), Some(2.21.into()));

        rig.run_containers(6).await;
        assert_eq!(rig.placeholders().await.len(), 8);
        rig.yarn().finish_maps();
        rig.run_for(12).await;
        assert_eq!(rig.placeholders().await.len(), 1);
        assert_eq!(rig.yarn().nodes.len(), 3, "they have shuffle data");

        rig.yarn().finish_application();
        rig.until("no node", |yarn| yarn.nodes.is_empty()).await;
        rig.run_for(2).await;
        assert!(rig.cluster.agents().iter().all(|agent| agent.machine.executors().is_empty()));
        assert_eq!(rig.yarn().losses, 0);
    });
}

#[test]
fn fixed_nodes_scale_between_the_limits() {
    scenario("--min_nodes 1 --max_nodes 2 --scaling_profile pair", async |rig| {
        rig.until("the minimum", |yarn| yarn.capacity() == 2).await;
        rig.yarn().pending = 100;
        rig.run_for(10).await;
        assert_eq!(rig.yarn().containers(), 4);
        assert_eq!(rig.get("/api/cluster").await["shortages"], json!(["max_nodes is 2; raise it, or flex up"]));
        rig.yarn().finish_application();
        rig.run_for(15).await;
        assert_eq!(rig.yarn().capacity(), 2);
    });
}

#[test]
fn flexdown_spares_the_master_and_shuffle_data() {
    scenario("", async |rig| {
        rig.flex("flexup", "pair", 3).await;
        rig.until("the nodes", |yarn| yarn.capacity() == 6).await;
        rig.run_containers(4).await;
        rig.run_for(3).await;
        rig.flex("flexdown", "pair", 2).await;
        rig.until("the unused node to end", |yarn| yarn.nodes.len() == 2 && yarn.capacity() == 2).await;
        rig.yarn().finish_maps();
        rig.restart_myriad("").await;
        let waiting = rig.get("/api/nodes?state=decommissioning").await;
        assert_eq!(waiting["rows"][0]["message"], "holds data of a running application");

        let master = rig.yarn().master.clone().unwrap();
        rig.yarn().finish_application();
        rig.until("only the master's node", |yarn| yarn.nodes.keys().eq([&master])).await;
        assert_eq!(rig.yarn().losses, 0);
    });
}

#[test]
fn decommissioning_times_out_without_a_resource_manager() {
    scenario("--decommission_timeout 10secs", async |rig| {
        rig.flex("flexup", "zero", 1).await;
        rig.run_containers(2).await;
        rig.yarn().is_down = true;
        rig.flex("flexdown", "zero", 1).await;
        rig.run_for(8).await;
        assert_eq!(rig.yarn().containers(), 2);
        assert!(rig.get("/api/cluster").await["error"].as_str().unwrap().contains("connection refused"));
        rig.run_for(6).await;
        assert!(rig.cluster.tasks().await.iter().all(|task| task.is_over()));
    });
}

#[test]
fn placeholders_stay_until_yarn_has_shrunk() {
    scenario("--max_nodes 1", async |rig| {
        rig.run_containers(3).await;
        rig.yarn().refuses_resizes = true;
        rig.yarn().finish_maps();
        rig.run_for(6).await;
        assert_eq!(rig.placeholders().await.len(), 3);
        rig.run_containers(1).await;
        rig.yarn().refuses_resizes = false;
        rig.run_for(6).await;
        assert_eq!(rig.placeholders().await.len(), 2);
        assert_eq!(rig.yarn().losses, 0);
    });
}

#[test]
fn killed_placeholder_takes_its_capacity_along() {
    scenario("--max_nodes 1", async |rig| {
        rig.run_containers(3).await;
        rig.tell_master("/master/kill", json!({"task_id": rig.placeholders().await[0]})).await;
        // Until the next poll, YARN does have too much.
        rig.cluster.sim().clock().advance(secs(3)).await;
        rig.step().await;
        assert_eq!(rig.yarn().containers(), 2);
    });
}

#[test]
fn grows_after_the_loss_of_leader_master_and_agent() {
    scenario("--max_nodes 1", async |rig| {
        rig.run_containers(1).await;
        rig.restart_myriad("--max_nodes 1").await;
        rig.run_containers(1).await;
        rig.cluster.kill_master();
        rig.cluster.restart_master().await;
        rig.cluster.until("the tasks", async |cluster| cluster.tasks().await.len() == 3).await;
        rig.run_containers(1).await;
        assert_eq!(rig.yarn().losses, 0);

        let host = rig.yarn().master.clone().unwrap();
        rig.cluster.reboot_agent(rig.agent_at(&host).number);
        rig.until("a replacement", |yarn| !yarn.nodes.contains_key(&host) && yarn.containers() == 3).await;
    });
}

#[test]
fn drain_of_an_agent_waits_for_the_application() {
    scenario("--max_nodes 1", async |rig| {
        rig.run_containers(2).await;
        let host = rig.yarn().master.clone().unwrap();
        let agent = rig.cluster.id_of(rig.agent_at(&host)).await.unwrap();
        rig.tell_master("/master/drain", json!({"agent_id": {"value": agent}})).await;
        rig.until("the node to close", |yarn| yarn.capacity() == 0).await;
        rig.run_containers(1).await;
        assert_eq!(rig.yarn().nodes[&host].containers, 2);
        rig.yarn().finish_application();
        rig.until("the node to end", |yarn| !yarn.nodes.contains_key(&host)).await;
        assert_eq!(rig.yarn().losses, 0);
    });
}

#[test]
fn new_flags_restart_only_unused_nodes() {
    scenario("", async |rig| {
        rig.flex("flexup", "pair", 2).await;
        rig.until("the nodes", |yarn| yarn.capacity() == 4).await;
        rig.run_containers(1).await;
        let old = Vec::from_iter(rig.yarn().nodes.values().map(|node| node.task.clone()));
        let restarted = |yarn: &State| yarn.nodes.values().filter(|node| !old.contains(&node.task)).count();
        rig.restart_myriad("--node_mem 512").await;
        rig.until("one restart", |yarn| restarted(yarn) == 1 && yarn.capacity() == 4).await;
        rig.yarn().finish_application();
        rig.until("both restarts", |yarn| restarted(yarn) == 2).await;
        assert_eq!(rig.yarn().losses, 0);
    });
}

#[test]
fn random_demand_never_exceeds_the_allocation() {
    scenario("--max_nodes 3", async |rig| {
        let random = rig.cluster.sim().random();
        for _ in 0..25 {
            match random.below(5) {
                0 => rig.yarn().finish_application(),
                1 => rig.yarn().finish_maps(),
                2 => rig.flex("flexdown", "zero", 1).await,
                _ => rig.yarn().pending += 1 + random.below(4) as i64,
            }
            rig.run_for(1 + random.below(4)).await;
        }
        rig.yarn().finish_application();
        rig.until("no node", |yarn| yarn.nodes.is_empty()).await;
        assert_eq!(rig.yarn().losses, 0);
    });
}
