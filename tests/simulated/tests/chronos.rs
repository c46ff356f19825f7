//! Chronos on a simulated cluster.

use std::time::Duration;

use libprocess::{
    Node, Role,
    http::Request,
    testing::{Sim, seeds, simulate},
    time::{millis, secs},
};
use mesos_kit::{Cluster, Start};
use serde_json::{Value, json};

pub(crate) async fn start_chronos(node: Node, cluster: &Cluster) -> Node {
    let config = mesos_protocol::flags::read("--user www --failure_retry 3000 --mesos_task_disk 0").unwrap();
    mesos_chronos::start(&node, cluster.master_list(), config).await.unwrap();
    node
}

pub(crate) async fn call(node: &Node, method: &str, path: &str, body: Value) -> Value {
    let response = node.handle_request(Request { method: method.into(), ..Request::post(path, &body) }).await;
    assert!(response.is_success(), "{method} {path}: {}", String::from_utf8_lossy(&response.body));
    serde_json::from_slice(&response.body).unwrap_or_default()
}

/// A leader and a standby. Requests go to the standby.
struct Rig {
    cluster: Cluster,
    leader: Node,
    standby: Node,
}

impl Rig {
    async fn new(sim: &Sim) -> Rig {
        let cluster = Cluster::new(sim).agents(2).start().await;
        let leader = start_chronos(sim.node("10.0.3.1:4400").role(Role::Framework).start().await, &cluster).await;
        sim.clock().advance(secs(1)).await;
        let standby = start_chronos(sim.node("10.0.3.2:4400").role(Role::Framework).start().await, &cluster).await;
        Rig { cluster, leader, standby }
    }

    async fn add(&self, job: Value) {
        call(&self.standby, "POST", "/scheduler/iso8601", job).await;
    }

    async fn get(&self, path: &str) -> Value {
        call(&self.standby, "GET", &format!("/v1/scheduler/{path}"), Value::Null).await
    }

    /// Oldest first.
    async fn statuses(&self, job: &str) -> String {
        let history = self.get(&format!("job/{job}/history")).await;
        history["runs"]
            .as_array()
            .unwrap()
            .iter()
            .rev()
            .map(|run| run["status"].as_str().unwrap())
            .collect::<Vec<_>>()
            .join(" ")
    }

    fn starts(&self, job: &str) -> Vec<Start> {
        self.cluster
            .ledger()
            .starts()
            .into_iter()
            .filter(|start| start.task_id.as_str().contains(&format!(":{job}:")))
            .collect()
    }
}

#[test]
fn runs_on_the_second_and_stops_after_its_repetitions() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim).await;
        let added = sim.clock().now();
        rig.add(json!({"name": "tick", "schedule": "R//PT10S", "command": "true"})).await;
        rig.add(json!({"name": "three", "schedule": "R3//PT5S", "command": "true"})).await;
        sim.clock().advance(secs(35)).await;
        assert_eq!(Vec::from_iter(rig.starts("tick").iter().map(|start| (start.at - added).as_secs())), [0, 10, 20, 30]);
        assert_eq!((rig.starts("three").len(), &rig.get("job/three").await["disabled"]), (3, &json!(true)));
    });
}

#[test]
fn diamond_runs_its_last_job_once_per_round_across_a_failover() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim).await;
        rig.add(json!({"name": "a", "schedule": "R2//PT25S", "command": "sleep 1"})).await;
        rig.add(json!({"name": "b", "parents": ["a"], "command": "true"})).await;
        rig.add(json!({"name": "c", "parents": ["a"], "command": "sleep 5"})).await;
        rig.add(json!({"name": "d", "parents": ["b", "c"], "command": "true"})).await;
        sim.clock().advance(secs(4)).await;
        sim.kill(&rig.leader);
        sim.clock().advance(secs(35)).await;
        assert_eq!(rig.statuses("d").await, "success success");
        assert!(rig.starts("c").iter().zip(rig.starts("d")).all(|(c, d)| c.ended.unwrap() < d.at));
    });
}

/// The leader dies around the due time: before the run is stored, between that and the launch, or while the task runs.
#[test]
fn run_starts_once_whenever_the_leader_dies() {
    simulate(seeds(200).quick(6), async |sim| {
        let rig = Rig::new(&sim).await;
        rig.add(json!({"name": "a", "schedule": "R1/2026-01-01T00:00:08Z/P1D", "command": "sleep 3", "retries": 0})).await;
        sim.network().delay(millis(5)..=millis(10));
        sim.clock().advance(secs(8) - sim.clock().now() + sim.random().duration(millis(120))).await;
        sim.crash(&rig.leader);
        sim.clock().advance(secs(13)).await;
        assert_eq!(rig.get("leader").await["leader"], "10.0.3.2:4400");
        sim.clock().advance(secs(12)).await;
        assert_eq!((rig.statuses("a").await.as_str(), rig.starts("a").len()), ("success", 1));
        assert_eq!(rig.get("job/a").await["successCount"], 1);
    });
}

#[test]
fn outage_of_five_periods_is_made_up_for_once() {
    simulate(seeds(20).quick(1), async |sim| {
        let mut rig = Rig::new(&sim).await;
        rig.add(json!({"name": "a", "schedule": "R//PT10S", "command": "true"})).await;
        sim.clock().advance(secs(2)).await;
        [&rig.leader, &rig.standby].into_iter().for_each(|node| sim.kill(node));
        sim.clock().advance(secs(50)).await;
        rig.standby = start_chronos(sim.restart(&rig.standby).await, &rig.cluster).await;
        sim.clock().advance(secs(5)).await;
        assert_eq!((rig.statuses("a").await.as_str(), rig.starts("a").len()), ("success skipped success", 2));
    });
}

#[test]
fn run_that_a_drain_kills_is_retried() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim).await;
        rig.add(json!({"name": "a", "schedule": "R1//P1D", "command": "sleep 10"})).await;
        rig.add(json!({"name": "b", "parents": ["a"], "command": "true"})).await;
        sim.clock().advance(secs(3)).await;
        let tasks = call(rig.cluster.master(), "GET", "/master/tasks", Value::Null).await;
        let drain = json!({"type": "DRAIN_AGENT", "drain_agent": {"agent_id": {"value": tasks["tasks"][0]["slave_id"]}}});
        let mut request = Request::post("/api/v1", &drain);
        request.headers.insert("content-type".into(), "application/json".into());
        assert!(rig.cluster.master().handle_request(request).await.is_success());
        sim.clock().advance(secs(30)).await;
        assert_eq!((rig.statuses("a").await.as_str(), rig.statuses("b").await.as_str()), ("lost success", "success"));
    });
}

#[test]
fn runs_overlap_only_if_concurrent() {
    simulate(seeds(20).quick(1), async |sim| {
        let rig = Rig::new(&sim).await;
        for (name, concurrent) in [("alone", false), ("together", true)] {
            rig.add(json!({"name": name, "schedule": "R//PT4S", "command": "sleep 6", "concurrent": concurrent})).await;
        }
        sim.clock().advance(secs(11)).await;
        let overlaps = |job| rig.starts(job).windows(2).any(|pair| pair[1].at < pair[0].ended.unwrap_or(Duration::MAX));
        assert!(!overlaps("alone") && overlaps("together"));
        assert_eq!(rig.statuses("alone").await, "skipped success running");
    });
}

#[test]
fn daily_job_runs_once_on_both_daylight_saving_days() {
    // 2026-03-29 and 2026-10-25 at 00:30 UTC. In Berlin, 02:30 is missing on the first day and occurs twice on the second.
    for (day, half_past_midnight, starts) in [("03-29", 1_774_744_200, [0, 1, 1]), ("10-25", 1_792_888_200, [1, 1, 1])] {
        simulate(seeds(1).once(), async |sim| {
            let rig = Rig::new(&sim).await;
            let schedule = format!("R/2026-{day}T02:30:00Z/P1D");
            rig.add(json!({"name": "a", "schedule": schedule, "scheduleTimeZone": "Europe/Berlin", "command": "true"}))
                .await;
            for (hour, expected) in (0..).zip(starts) {
                sim.set_date(&rig.leader, secs(half_past_midnight + hour * 3600));
                sim.clock().advance(secs(3)).await;
                assert_eq!(rig.starts("a").len(), expected, "{day} at {hour}:30 UTC");
            }
            assert!(rig.get("job/a").await["schedule"].as_str().unwrap().contains("T02:30:00.000+0"));
        });
    }
}

#[test]
fn serves_the_status_and_metrics_of_the_library_beside_its_own() {
    simulate(seeds(10).quick(1), async |sim| {
        let rig = Rig::new(&sim).await;
        rig.add(json!({"name": "small", "command": "sleep 100"})).await;
        rig.add(json!({"name": "large", "command": "true", "cpus": 1000})).await;
        sim.clock().advance(secs(5)).await;
        let status = call(&rig.standby, "GET", "/framework", Value::Null).await;
        assert_eq!(json!([status["tasks"][0]["owner"], status["queue"][0]["owner"]]), json!(["small", "large"]));
        assert!(status["queue"][0]["reason"].as_str().unwrap().starts_with("cpus: needs 1000"), "{status}");
        assert_eq!(call(&rig.leader, "GET", "/metrics", Value::Null).await["gauges"]["queueSize"]["value"], 1);
        let metrics = call(&rig.leader, "GET", "/metrics/snapshot", Value::Null).await;
        assert_eq!([&metrics["framework/jobs"], &metrics["framework/tasks_launched"]], [2.0, 1.0]);
        assert!(rig.cluster.read("/metrics/snapshot").await["master/messages_decline_offers"].as_f64().unwrap() > 0.0);
    });
}

#[test]
fn jobs_outlive_a_removed_framework() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).agents(1).start().await;
        let node = sim.node("10.0.3.1:4400").role(Role::Framework).start().await;
        let config = mesos_protocol::flags::read("--user www --failover_timeout 1").unwrap();
        mesos_chronos::start(&node, cluster.master_list(), config).await.unwrap();
        let job = json!({"name": "a", "schedule": "R1/2026-01-01T00:00:10Z/P1D", "command": "true", "disk": 1});
        call(&node, "POST", "/scheduler/iso8601", job).await;
        sim.clock().advance(secs(1)).await;
        sim.kill(&node);
        start_chronos(sim.restart(&node).await, &cluster).await;
        sim.clock().advance(secs(20)).await;
        assert_eq!(cluster.read("/master/frameworks").await["completed_frameworks"][0]["name"], "chronos");
        assert_eq!(cluster.ledger().starts().len(), 1);
    });
}
