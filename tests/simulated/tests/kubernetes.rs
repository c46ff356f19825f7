//! The Kubernetes bridge, with the real master, agent and default executor.

mod api_server;
mod contract;

use std::sync::Arc;

use libprocess::{
    Node, Pid, Role,
    testing::{Sim, seeds, simulate},
    time::secs,
};
use mesos_framework::Settings;
use mesos_kit::Cluster;
use mesos_kubernetes::{Config, Kubernetes};
use serde_json::{Value, json};

use self::api_server::ApiServer;

const FOREVER: &str = "sleep 999999";

async fn start_bridge(node: &Node, masters: &str, api: &ApiServer) -> Pid {
    let config = Config::simulated(Arc::new(api.clone()));
    mesos_framework::start::<Kubernetes>(node, masters, Settings::default(), config).await.unwrap()
}

fn container(name: &str, script: &str) -> Value {
    json!({ "name": name, "image": "busybox", "command": [script] })
}

fn probe(script: &str, failures: u32) -> Value {
    json!({ "exec": { "command": [script] }, "periodSeconds": 1, "timeoutSeconds": 1, "failureThreshold": failures })
}

/// One agent with 4 CPUs, and one bridge.
struct Rig {
    cluster: Cluster,
    api: ApiServer,
    bridge: Node,
}

fn scenario(test: impl AsyncFn(&mut Rig)) {
    simulate(seeds(5).quick(1), async |sim: Sim| {
        let cluster = Cluster::new(&sim).agents(1).start().await;
        let bridge = sim.node("10.0.3.1:7090").role(Role::Framework).start().await;
        let mut rig = Rig { cluster, api: ApiServer::default(), bridge };
        start_bridge(&rig.bridge, rig.cluster.master_list(), &rig.api).await;
        rig.pass(4).await;
        test(&mut rig).await;
    });
}

impl Rig {
    async fn pass(&self, seconds: u64) {
        self.cluster.sim().clock().advance(secs(seconds)).await;
    }

    fn node(&self) -> Value {
        self.api.lock().nodes.values().next().cloned().unwrap()
    }

    fn bind(&self, name: &str, mut spec: Value) {
        spec["nodeName"] = self.node()["metadata"]["name"].clone();
        spec["terminationGracePeriodSeconds"] = 30.into();
        self.api.lock().create(name, spec);
    }

    fn run(&self, name: &str, script: &str) {
        self.bind(name, json!({ "containers": [container("main", script)] }));
    }

    fn status(&self, name: &str) -> Value {
        self.api.lock().pods[name]["status"].clone()
    }

    fn first_container(&self, name: &str) -> Value {
        self.status(name)["containerStatuses"][0].clone()
    }

    /// The pod of each active task.
    async fn active(&self) -> Vec<String> {
        let tasks = self.cluster.tasks().await.into_iter().filter(|task| !task.is_over());
        let mut names = Vec::from_iter(tasks.map(|task| task.id.as_str().split('.').nth(1).unwrap().to_owned()));
        names.sort();
        names
    }
}

#[test]
fn init_containers_run_in_order_through_an_agent_restart() {
    scenario(async |rig| {
        let init = [container("z", "sleep 10"), container("y", "sleep 10")];
        rig.bind("a", json!({ "initContainers": init, "containers": [container("main", FOREVER)] }));
        rig.pass(5).await;
        assert_eq!(rig.status("a")["initContainerStatuses"][1]["state"]["waiting"]["reason"], "PodInitializing");
        rig.cluster.kill_agent(0);
        rig.cluster.restart_agent(0).await;
        rig.pass(13).await;
        assert!(rig.status("a")["initContainerStatuses"][1]["state"]["running"].is_object(), "{}", rig.status("a"));
        assert_eq!(rig.status("a")["phase"], "Pending");
        rig.pass(6).await;
        assert_eq!(rig.status("a")["phase"], "Running");
    });
}

#[test]
fn restart_policy_applies_to_each_container() {
    scenario(async |rig| {
        let containers = [container("fails", "exit 3"), container("succeeds", "sleep 5")];
        for policy in ["Always", "OnFailure", "Never"] {
            rig.bind(policy, json!({ "restartPolicy": policy, "containers": containers }));
        }
        rig.bind(
            "init",
            json!({ "restartPolicy": "Never", "initContainers": containers[..1], "containers": containers[1..] }),
        );
        // The failing container restarts after 1, 3, 7 and 15 s, and the other after 6 and 13 s.
        rig.pass(11).await;
        for (name, phase, restarts) in
            [("Always", "Running", [3, 1]), ("OnFailure", "Running", [3, 0]), ("Never", "Failed", [0, 0])]
        {
            let status = rig.status(name);
            assert_eq!(status["phase"], phase);
            assert_eq!([0, 1].map(|index| status["containerStatuses"][index]["restartCount"].clone()), restarts, "{name}");
        }
        assert_eq!(rig.first_container("Always")["state"]["waiting"]["reason"], "CrashLoopBackOff");
        assert_eq!(rig.first_container("Always")["lastState"]["terminated"]["exitCode"], 3);
        assert_eq!(rig.status("Never")["containerStatuses"][1]["state"]["terminated"]["reason"], "Completed");
        assert_eq!(rig.status("init")["phase"], "Failed");
        assert_eq!(rig.status("init")["reason"], Value::Null);

        rig.api.lock().delete("Always", 30);
        rig.api.lock().delete("OnFailure", 30);
        rig.pass(3).await;
        assert_eq!(rig.api.lock().pods.len(), 2);
        assert_eq!(rig.cluster.agent(0).machine.containers(), 0);
    });
}

#[test]
fn probes_follow_their_thresholds() {
    scenario(async |rig| {
        let mut main = container("main", "sleep 6; touch up; touch ready; sleep 6; rm ready; sleep 12; rm up; sleep 999");
        main["startupProbe"] = probe("test up", 20);
        main["livenessProbe"] = probe("test up", 1);
        main["readinessProbe"] = probe("test ready", 7);
        rig.bind("a", json!({ "containers": [main] }));
        // At 16 s, the readiness probe fails but is below its threshold.
        for (seconds, started, ready, restarts) in
            [(5, false, false, 0), (11, true, true, 0), (7, true, false, 0), (6, false, false, 1)]
        {
            rig.pass(seconds).await;
            let status = rig.first_container("a");
            assert_eq!(
                json!([status["started"], status["ready"], status["restartCount"]]),
                json!([started, ready, restarts])
            );
        }
    });
}

#[test]
fn deletion_and_deadline_end_a_pod() {
    scenario(async |rig| {
        rig.run("stubborn", "trap; sleep 999");
        rig.bind("late", json!({ "activeDeadlineSeconds": 5, "containers": [container("main", FOREVER)] }));
        rig.pass(3).await;
        rig.api.lock().delete("stubborn", 10);
        rig.pass(8).await;
        assert_eq!(rig.active().await, ["stubborn"]);
        assert_eq!(rig.status("stubborn")["phase"], "Running");
        assert_eq!(rig.status("late")["reason"], "DeadlineExceeded");
        rig.pass(4).await;
        assert!(rig.active().await.is_empty());
        assert!(!rig.api.lock().pods.contains_key("stubborn"));
    });
}

#[test]
fn new_leader_restarts_no_pod() {
    scenario(async |rig| {
        rig.run("kept", FOREVER);
        rig.run("deleted", FOREVER);
        rig.pass(3).await;
        let before = rig.status("kept");
        rig.cluster.sim().crash(&rig.bridge);
        rig.api.lock().delete("deleted", 0);
        // The node controller does this when heartbeats stop.
        rig.api.lock().change("kept", |pod| pod["status"]["conditions"][2]["status"] = "False".into());
        rig.api.lock().set_down(true);
        rig.bridge = rig.cluster.sim().restart(&rig.bridge).await;
        start_bridge(&rig.bridge, rig.cluster.master_list(), &rig.api).await;
        rig.pass(20).await;
        assert_eq!(rig.active().await, ["deleted", "kept"]);

        rig.api.lock().set_down(false);
        rig.pass(10).await;
        assert_eq!(rig.active().await, ["kept"]);
        assert_eq!(rig.status("kept")["containerStatuses"], before["containerStatuses"]);
        assert_eq!(rig.status("kept")["conditions"][2]["status"], "True");
        let writes = rig.api.lock().history.len();
        rig.pass(10).await;
        assert_eq!(rig.api.lock().history.len(), writes);
    });
}

#[test]
fn broken_watch_and_expired_page_start_a_new_list() {
    scenario(async |rig| {
        rig.api.lock().set_down(true);
        ["a", "b", "c", "d", "e"].into_iter().for_each(|name| rig.run(name, FOREVER));
        rig.api.lock().set_down(false);
        rig.pass(5).await;
        assert_eq!(rig.active().await.len(), 5);
        assert_eq!(rig.api.lock().lists.len(), 2);

        rig.api.lock().set_down(true);
        rig.run("f", FOREVER);
        {
            let mut state = rig.api.lock();
            state.delete("b", 0);
            state.oldest_version = state.history.len();
            state.expired_pages = 1;
            state.set_down(false);
        }
        rig.pass(20).await;
        assert_eq!(rig.api.lock().lists.len(), 4);
        assert_eq!(rig.active().await, ["a", "c", "d", "e", "f"]);
        assert_eq!(rig.cluster.tasks().await.len(), 6);
    });
}

#[test]
fn watch_resumes_after_its_timeout() {
    scenario(async |rig| {
        rig.run("a", FOREVER);
        rig.pass(300).await;
        rig.api.lock().end_watches();
        rig.run("b", FOREVER);
        rig.pass(5).await;
        assert_eq!(rig.active().await, ["a", "b"]);
        assert_eq!(rig.api.lock().lists.len(), 1);
    });
}

#[test]
fn pods_follow_a_restore_of_etcd() {
    scenario(async |rig| {
        rig.run("kept", FOREVER);
        rig.pass(5).await;
        let version = rig.api.lock().history.len();
        rig.run("forgotten", FOREVER);
        rig.pass(5).await;
        {
            let mut state = rig.api.lock();
            state.history.truncate(version);
            state.pods.remove("forgotten");
            state.end_watches();
        }
        rig.run("new", FOREVER);
        rig.pass(10).await;
        assert_eq!(rig.active().await, ["kept", "new"]);
    });
}

#[test]
fn pod_on_a_full_agent_fails_after_the_timeout() {
    scenario(async |rig| {
        assert_eq!(rig.node()["status"]["allocatable"]["cpu"], "3990m");
        let mut large = container("main", FOREVER);
        large["resources"] = json!({ "requests": { "cpu": "3" } });
        rig.bind("first", json!({ "containers": [large] }));
        rig.run("unsized", FOREVER);
        rig.pass(2).await;
        rig.bind("second", json!({ "containers": [large] }));
        rig.pass(10).await;
        // Kubernetes knows nothing of two executors and of one default request.
        assert_eq!(rig.node()["status"]["allocatable"]["cpu"], "3870m");
        assert_eq!(rig.status("second")["reason"], "WaitingForOffer");
        rig.pass(30).await;
        assert_eq!(rig.status("second")["phase"], "Failed");
        assert_eq!(rig.status("second")["reason"], "OutOfResources");
    });
}

#[test]
fn lost_agent_fails_its_pods_and_closes_its_node() {
    scenario(async |rig| {
        rig.run("a", FOREVER);
        rig.pass(3).await;
        rig.cluster.cut(rig.cluster.agent(0));
        rig.pass(140).await;
        assert_eq!(rig.status("a")["reason"], "AgentLost");
        assert_eq!(rig.node()["status"]["allocatable"]["pods"], "0");
        assert_eq!(rig.node()["status"]["conditions"][0]["status"], "False");
        rig.api.lock().nodes.clear();
        rig.cluster.heal();
        rig.pass(70).await;
        assert_eq!(rig.node()["status"]["conditions"][0]["status"], "True");
        assert_eq!(rig.cluster.agent(0).machine.containers(), 0);
    });
}

#[test]
fn unsupported_feature_gets_one_event() {
    scenario(async |rig| {
        rig.bind("a", json!({ "hostNetwork": true, "containers": [container("main", FOREVER)] }));
        rig.api.lock().create("foreign", json!({ "nodeName": "real-kubelet", "hostNetwork": true }));
        rig.run("changed", FOREVER);
        rig.pass(3).await;
        rig.api.lock().change("changed", |pod| pod["spec"]["containers"][0]["image"] = "other".into());
        rig.pass(15).await;
        let events = Vec::from_iter(rig.api.lock().events.iter().map(|event| event["message"].to_string()));
        assert!(
            events.len() == 2 && events[0].contains("spec.hostNetwork") && events[1].contains("the image"),
            "{events:?}"
        );
        assert_eq!(rig.status("a")["phase"], "Pending");
        assert_eq!(rig.active().await, ["changed"]);
        rig.api.lock().delete("a", 30);
        rig.pass(1).await;
        assert!(!rig.api.lock().pods.contains_key("a"));
    });
}
