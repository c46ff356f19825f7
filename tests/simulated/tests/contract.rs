//! Every framework keeps the contract, and the contract finds injected bugs.

mod aurora;
mod bugs;
#[allow(dead_code, reason = "the example's main")]
#[path = "../../../examples/queue.rs"]
mod example;
mod myriad;
// `mesos new framework --queue` copies this module and the example into a new crate.
mod queue;
#[allow(dead_code, reason = "the example's main")]
#[path = "../../../examples/search/main.rs"]
mod search;

use libprocess::{Exit, Node, Pid, http::Request};
use mesos_batch::Batch;
use mesos_framework::{Settings, prelude::TaskState, testing::Harness};
use mesos_kit::contract::{self, Subject};
use mesos_protocol::flags;
use serde_json::{Value, json};

use self::example::Queue;

fn with_method(method: &str, request: Request) -> Request {
    Request { method: method.into(), ..request }
}

struct Chronos;

impl Subject for Chronos {
    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        mesos_chronos::start(node, masters, flags::read("--user www --failure_retry 1000").unwrap()).await
    }

    fn submit(&self, n: usize, command: &str) -> Request {
        Request::post("/scheduler/iso8601", &json!({"name": format!("job-{n}"), "schedule": "R1//P1D", "command": command}))
    }

    fn show(&self, n: usize, _receipt: &Value) -> Request {
        Request::get(&format!("/v1/scheduler/job/job-{n}"))
    }

    fn is_done(&self, job: &Value) -> bool {
        job["successCount"].as_u64() >= Some(1)
    }

    fn cancel(&self, n: usize, receipt: &Value) -> Request {
        with_method("DELETE", self.show(n, receipt))
    }
}

#[test]
fn chronos_keeps_the_contract() {
    contract::check(&Chronos);
}

struct Marathon;

impl Subject for Marathon {
    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        mesos_marathon::start(node, masters, flags::read("--mesos_user=www --local_port_max=10100").unwrap()).await
    }

    /// A service never ends, so the command is ignored.
    fn submit(&self, n: usize, _command: &str) -> Request {
        Request::post("/v2/apps", &json!({"id": format!("app-{n}"), "cmd": "sleep 999999", "cpus": 0.5, "mem": 32}))
    }

    fn show(&self, n: usize, _receipt: &Value) -> Request {
        Request::get(&format!("/v2/apps/app-{n}"))
    }

    fn is_done(&self, shown: &Value) -> bool {
        shown["app"]["tasksRunning"] == 1 && shown["app"]["deployments"] == json!([])
    }

    fn cancel(&self, n: usize, _receipt: &Value) -> Request {
        with_method("DELETE", Request::get(&format!("/v2/apps/app-{n}?force=true")))
    }
}

#[test]
fn marathon_keeps_the_contract() {
    contract::check(&Marathon);
}

/// Each piece is a job with these further members.
struct BatchJobs(Value);

impl Subject for BatchJobs {
    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        mesos_framework::start::<Batch>(node, masters, Settings::default(), Default::default()).await
    }

    fn submit(&self, n: usize, command: &str) -> Request {
        let mut job = self.0.clone();
        job["command"] = command.into();
        job["token"] = n.to_string().into();
        Request::post("/v1/jobs", &job)
    }

    fn show(&self, _n: usize, receipt: &Value) -> Request {
        Request::get(&format!("/v1/jobs/{}", receipt["id"]))
    }

    fn is_done(&self, job: &Value) -> bool {
        job["state"] == "succeeded" && job["counts"]["succeeded"] == job["counts"]["total"]
    }

    fn cancel(&self, _n: usize, receipt: &Value) -> Request {
        with_method("POST", Request::get(&format!("/v1/jobs/{}/cancel", receipt["id"])))
    }
}

#[test]
fn batch_array_keeps_the_contract() {
    contract::check(&BatchJobs(json!({"array": "1-3", "cpus": 0.4})));
}

/// An agent holds three members, so one gang spans both agents. A gang that loses a member uses up a retry.
#[test]
fn batch_gang_keeps_the_contract() {
    contract::check(&BatchJobs(json!({"gang": 2, "cpus": 1.25, "retries": 2})));
}

/// Each piece is a stack whose service has these further members.
struct Stacks(Value);

impl Subject for Stacks {
    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        mesos_framework::start::<mesos_services::Services>(node, masters, Settings::default(), ()).await
    }

    /// A service never ends, so the command is ignored.
    fn submit(&self, n: usize, _command: &str) -> Request {
        let mut service = self.0.clone();
        service["command"] = "sleep 999999".into();
        let source = json!({"name": format!("stack-{n}"), "services": {"main": service}});
        Request::post("/v1/stacks", &json!({"source": source.to_string()}))
    }

    fn show(&self, n: usize, _receipt: &Value) -> Request {
        Request::get(&format!("/v1/stacks/stack-{n}"))
    }

    fn is_done(&self, stack: &Value) -> bool {
        stack["state"] == "ready"
    }

    fn cancel(&self, n: usize, receipt: &Value) -> Request {
        with_method("DELETE", self.show(n, receipt))
    }
}

#[test]
fn stateless_service_keeps_the_contract() {
    contract::check(&Stacks(json!({"instances": 2})));
}

/// An instance with a volume would wait for an agent that never returns.
#[test]
fn stateful_service_keeps_the_contract() {
    contract::check(&Stacks(json!({"stateful": true})));
}

/// Each piece is a request of this type.
struct SingularityRequests(&'static str);

impl Subject for SingularityRequests {
    async fn start(&self, node: &Node, masters: &str) -> Result<Pid, Exit> {
        mesos_framework::start::<mesos_singularity::Singularity>(node, masters, Settings::default(), Default::default())
            .await
    }

    fn declare(&self, n: usize) -> Option<Request> {
        let mut request = json!({"id": format!("request-{n}"), "requestType": self.0});
        request[if self.0 == "WORKER" { "instances" } else { "numRetriesOnFailure" }] = 2.into();
        Some(Request::post("/singularity/api/requests", &request))
    }

    /// The deploy is pending, or its id has been used.
    fn is_repetition(&self, status: u16) -> bool {
        status == 409 || status == 400
    }

    fn submit(&self, n: usize, command: &str) -> Request {
        let deploy = json!({
            "requestId": format!("request-{n}"),
            "id": "v1",
            "command": if self.0 == "WORKER" { "sleep 999999" } else { command },
            "resources": {"cpus": 0.2, "memoryMb": 32},
            "deployHealthTimeoutSeconds": 3600,
        });
        Request::post("/singularity/api/deploys", &json!({"deploy": deploy}))
    }

    fn show(&self, n: usize, _receipt: &Value) -> Request {
        Request::get(&format!("/singularity/api/requests/request/request-{n}"))
    }

    fn is_done(&self, shown: &Value) -> bool {
        let is_up = shown["activeDeploy"].is_object() && shown["taskIds"]["healthy"][1].is_object();
        is_up || shown["state"] == "FINISHED"
    }

    fn cancel(&self, n: usize, receipt: &Value) -> Request {
        with_method("DELETE", self.show(n, receipt))
    }
}

#[test]
fn singularity_worker_keeps_the_contract() {
    contract::check(&SingularityRequests("WORKER"));
}

#[test]
fn singularity_run_keeps_the_contract() {
    contract::check(&SingularityRequests("RUN_ONCE"));
}

#[test]
fn example_refuses_bad_requests() {
    let mut queue = Harness::<Queue>::new(());
    for (method, path, body, status) in [
        ("PUT", "/jobs/a", json!({"command": "true", "state": "Finished"}), 200),
        ("PUT", "/jobs/a", json!({"command": "false"}), 409),
        ("PUT", "/jobs/b", json!({}), 400),
        ("PUT", "/jobs/b", json!({"command": "true", "cpus": 8}), 400),
        ("GET", "/jobs/b", Value::Null, 404),
        ("DELETE", "/jobs/b", Value::Null, 404),
        ("POST", "/jobs", Value::Null, 404),
    ] {
        assert_eq!(queue.call(method, path, body).0, status, "{method} {path}");
    }
    assert_eq!(queue.call("GET", "/jobs", Value::Null).1, json!({"a": {"command": "true", "state": null}}));
}

#[test]
fn example_reuses_the_name_of_a_deleted_job() {
    let mut queue = Harness::<Queue>::new(());
    queue.call("PUT", "/jobs/a", json!({"command": "sleep 100"}));
    let old = queue.offer("host1", "cpus:1;mem:128").remove(0).task_id;
    queue.call("DELETE", "/jobs/a", Value::Null);
    queue.call("PUT", "/jobs/a", json!({"command": "true"}));
    queue.update(&old, TaskState::Killed);
    assert_eq!(queue.killed, [old]);
    queue.fail_over();
    assert_eq!(queue.offer("host1", "cpus:1;mem:128").len(), 1);
}
