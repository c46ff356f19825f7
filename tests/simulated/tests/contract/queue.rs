//! Tests of the policy alone, and of the whole framework on a simulated cluster.

use libprocess::{
    Exit, Node, Pid,
    http::Request,
    testing::{seeds, simulate},
};
use mesos_framework::{Settings, prelude::*, testing::Harness};
use mesos_kit::{
    Cluster,
    contract::{self, Subject},
};
use serde_json::{Value, json};

use super::Queue;

#[test]
fn lost_job_runs_again_after_a_failover() {
    let mut queue = Harness::<Queue>::new(());
    assert_eq!(queue.call("PUT", "/jobs/a", json!({"command": "true"})).0, 200);
    let first = queue.offer("host1", "cpus:1;mem:128").remove(0);
    queue.update(&first.task_id, TaskState::Unreachable);
    queue.fail_over();
    let second = queue.offer("host2", "cpus:1;mem:128").remove(0);
    queue.update(&second.task_id, TaskState::Finished);
    assert_eq!(queue.call("GET", "/jobs/a", Value::Null).1["state"], "Finished");
}

#[test]
fn job_runs_once_on_a_cluster() {
    simulate(seeds(10).quick(1), async |sim| {
        let cluster = Cluster::new(&sim).agents(1).start().await;
        let node = sim.node("10.0.3.1:7100").role(libprocess::Role::Framework).start().await;
        mesos_framework::start::<Queue>(&node, cluster.master_list(), Settings::default(), ()).await.unwrap();
        let request = Request { method: "PUT".into(), ..Request::post("/jobs/a", &json!({"command": "sleep 5"})) };
        assert!(node.handle_request(request).await.is_success());
        sim.clock().advance(secs(10)).await;
        let states: Vec<_> = cluster.tasks().await.into_iter().map(|task| task.state).collect();
        assert_eq!(states, ["TASK_FINISHED"]);
    });
}

pub(super) struct Jobs;

impl Subject for Jobs {
    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        mesos_framework::start::<Queue>(node, masters, Settings::default(), ()).await
    }

    fn submit(&self, n: usize, command: &str) -> Request {
        Request { method: "PUT".into(), ..Request::post(&format!("/jobs/{n}"), &json!({"command": command})) }
    }

    fn show(&self, n: usize, _receipt: &Value) -> Request {
        Request::get(&format!("/jobs/{n}"))
    }

    fn is_done(&self, job: &Value) -> bool {
        job["state"] == "Finished"
    }

    fn cancel(&self, n: usize, receipt: &Value) -> Request {
        Request { method: "DELETE".into(), ..self.show(n, receipt) }
    }
}

#[test]
fn keeps_the_contract() {
    contract::check(&Jobs);
}
