//! The policy and the API, without a cluster.

mod checks;
mod deploys;
mod inputs;
mod meanings;
mod placement;
mod runs;

use std::collections::BTreeMap;

use mesos_driver::state::Entry;
use mesos_framework::{Settings, fetch::Fetched, prelude::*, testing::Harness};
use mesos_protocol::{flags, task::TaskInfo};
use serde_json::{Value, json};

use crate::{Singularity, views::with};

const PLENTY: &str = "cpus:64;mem:65536;ports:[31000-32000]";

struct Rig(Harness<Singularity>);

impl Rig {
    fn new(flags: &str) -> Rig {
        Rig::load(flags, BTreeMap::new())
    }

    fn load(flags: &str, stored: BTreeMap<String, Value>) -> Rig {
        let entries = stored.into_iter().map(|(key, value)| Entry::new(key, value.to_string().into_bytes().into(), 1));
        let settings: Settings = flags::read("--user www").unwrap();
        Rig(Harness::load(settings, flags::read(flags).unwrap(), entries.collect()).unwrap())
    }

    fn call(&mut self, method: &str, path: &str, body: Value) -> (u16, Value) {
        self.0.call(method, &format!("/singularity/api/{path}"), body)
    }

    #[track_caller]
    fn ok(&mut self, method: &str, path: &str, body: Value) -> Value {
        let (status, response) = self.call(method, path, body);
        assert!(status < 300, "{method} {path}: {status} {response}");
        response
    }

    #[track_caller]
    fn get(&mut self, path: &str) -> Value {
        self.ok("GET", path, Value::Null)
    }

    #[track_caller]
    fn act(&mut self, method: &str, verb: &str, body: Value) -> Value {
        self.ok(method, &format!("requests/request/app/{verb}"), body)
    }

    /// Creates or updates the request `app`, a service unless `members` say otherwise.
    #[track_caller]
    fn request(&mut self, members: Value) {
        self.ok("POST", "requests", with(json!({ "id": "app", "requestType": "SERVICE" }), members));
    }

    #[track_caller]
    fn deploy(&mut self, id: &str, members: Value) {
        self.ok("POST", "deploys", json!({ "deploy": deploy(id, members) }));
    }

    /// A service with the active deploy `v1`. Returns its tasks.
    fn service(&mut self, request: Value, deploy: Value) -> Vec<TaskId> {
        self.request(request);
        self.deploy("v1", deploy);
        self.start("a")
    }

    fn launch(&mut self, host: &str) -> Vec<TaskId> {
        ids(self.0.offer(host, PLENTY))
    }

    /// Launches what waits, and reports it as running.
    fn start(&mut self, host: &str) -> Vec<TaskId> {
        let tasks = self.launch(host);
        for task in &tasks {
            self.0.update(task, TaskState::Running);
        }
        tasks
    }

    /// Confirms the kills so far, and returns their tasks.
    fn reap(&mut self) -> Vec<TaskId> {
        let mut killed = std::mem::take(&mut self.0.killed);
        killed.sort();
        killed.dedup();
        for task in &killed {
            self.0.update(task, TaskState::Killed);
        }
        killed
    }

    fn state(&mut self) -> Value {
        self.get("requests/request/app")["state"].take()
    }

    fn result(&mut self, deploy: &str) -> Value {
        self.get(&format!("history/request/app/deploy/{deploy}"))["deployResult"].take()
    }

    fn respond(&mut self, key: &str, status: u16, body: Value) {
        self.0.fetched(key, Ok(Fetched::new(status, body.to_string())));
    }
}

fn ids(tasks: Vec<TaskInfo>) -> Vec<TaskId> {
    let mut ids = Vec::from_iter(tasks.into_iter().map(|task| task.task_id));
    ids.sort();
    ids
}

fn deploy(id: &str, members: Value) -> Value {
    let resources = json!({ "cpus": 1, "memoryMb": 32, "numPorts": 1 });
    let base = json!({ "requestId": "app", "id": id, "command": "serve", "resources": resources });
    with(with(base, json!({ "considerHealthyAfterRunningForSeconds": 0 })), members)
}

#[test]
fn webhook_gets_events_in_order_through_failures_and_a_failover() {
    let mut rig = Rig::new("");
    rig.ok("POST", "webhooks", json!({ "uri": "http://localhost/$REQUEST_ID", "type": "REQUEST" }));
    let key = "webhook:REQUEST-http://localhost/$REQUEST_ID";
    rig.request(json!({}));
    rig.act("POST", "pause", Value::Null);
    rig.respond(key, 500, Value::Null);
    rig.act("POST", "unpause", Value::Null);
    assert!(rig.0.fetches.is_empty());
    rig.0.advance(secs(10));
    rig.0.fail_over();
    for event in ["CREATED", "PAUSED", "UNPAUSED"] {
        let fetch = &rig.0.fetches[key];
        assert_eq!(
            (fetch.url.as_str(), &fetch.body.as_ref().unwrap()["eventType"]),
            ("http://localhost/app", &json!(event))
        );
        rig.respond(key, 200, Value::Null);
    }
    assert_eq!(rig.get("webhooks/summary")[0]["queueSize"], 0);
}

#[test]
fn deleted_request_leaves_only_history() {
    let mut rig = Rig::new("");
    let tasks = rig.service(json!({ "instances": 2 }), json!({}));
    rig.ok("DELETE", "requests/request/app", Value::Null);
    assert_eq!(rig.call("POST", "requests", json!({ "id": "app", "requestType": "WORKER" })).0, 409);
    assert_eq!(rig.reap(), tasks);
    assert_eq!(rig.call("GET", "requests/request/app", Value::Null).0, 404);
    let keys = Vec::from_iter(rig.0.stored().bytes("").map(|(key, _)| key).filter(|key| key.contains("app")));
    assert_eq!(keys, [""; 0]);
    assert_eq!(rig.get("history/request/app/tasks/withmetadata?count=1")["pageCount"], 2);
    assert_eq!(rig.get(&format!("history/task/{}", tasks[0]))["task"]["taskRequest"]["deploy"]["command"], "serve");
}

/// The fixture has a load-balanced service in the middle of a deploy, a queued run, a frozen agent and a webhook.
#[test]
fn format_1_opens_whole() {
    let mut rig = Rig::load("", serde_json::from_str(include_str!("../fixtures/state-1.json")).unwrap());
    let app = rig.get("requests/request/app");
    assert_eq!(json!([app["activeDeploy"]["id"], app["pendingDeploy"]["id"]]), json!(["v1", "v2"]));
    assert_eq!(app["expiringScale"]["revertToInstances"], 2);
    assert_eq!(app["taskIds"]["loadBalanced"].as_array().unwrap().len(), 1);
    assert_eq!(rig.get("history/request/app/tasks")[0]["lastTaskState"], "TASK_KILLED");
    assert_eq!(rig.result("v1")["deployState"], "SUCCEEDED");
    assert_eq!(rig.get("track/run/job/first")["pending"], true);
    assert_eq!(rig.get("agents?state=FROZEN")[0]["id"], "a");
    assert_eq!(rig.get("webhooks/summary")[0]["queueSize"], 1);
    assert_eq!(rig.0.killed, []);
}

#[test]
fn one_team_leaves_state_for_the_others() {
    let mut rig = Rig::new("");
    rig.0.fill(55 << 20);
    let mut fill = |team: &str| {
        let body =
            |number| json!({ "id": format!("{team}{number}"), "requestType": "SERVICE", "owners": ["x".repeat(2000)] });
        rig.0.post_until_refused(team, |number| libprocess::http::Request::post("/singularity/api/requests", &body(number)))
    };
    let (first, refusal) = fill("eng");
    assert!(refusal.contains("role eng holds") && refusal.contains("such as eng"), "{refusal}");
    assert!(fill("ops").0 >= first / 20, "{first}");
}

#[test]
fn workloads_of_a_user_are_listed_and_stopped() {
    let mut rig = Rig::new("");
    let tasks = rig.service(json!({}), json!({}));
    let path = "/framework/workloads?author=bob";
    assert_eq!(rig.0.call("GET", path, Value::Null).1["workloads"], json!([]));
    rig.0.apply(|scheduler, _| {
        scheduler.change("app").unwrap().0.record.active.as_mut().unwrap().by.user = Some("bob".into())
    });
    assert_eq!(rig.0.call("POST", path, Value::Null).1["workloads"], json!(["app"]));
    assert_eq!(rig.0.killed, tasks);
    assert_eq!(rig.get("requests/request/app")["state"], "PAUSED");
    assert_eq!(rig.0.call("GET", path, Value::Null).1["workloads"], json!([]));
}
