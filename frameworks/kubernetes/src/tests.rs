//! The policy without a cluster. `tests/simulated` has the simulated scenarios.

mod parsers;

use mesos_driver::state::Entry;
use mesos_framework::{Settings, fetch::Fetched, prelude::*, testing::Harness};
use mesos_protocol::{
    agent::Unavailability,
    container::{ImageSource, Secret, VolumeSource},
    resources::Resources,
    task::{TaskInfo, VariableValue},
};
use serde_json::{Value, json};

use crate::{Config, Kubernetes, model::Pod, quantity::Size, support};

const RESOURCES: &str = "cpus:4;mem:4096";

struct Rig(Harness<Kubernetes>);

impl Rig {
    fn new() -> Rig {
        Rig::with(&json!({}))
    }

    fn with(stored: &Value) -> Rig {
        let mut config: Config = mesos_protocol::flags::unsaid();
        config.pod_namespaces = vec!["shop=*:web=1001,batch=1002".parse().unwrap(), "data=eng/data:web".parse().unwrap()];
        let entry = |(key, value): (&String, &Value)| Entry::new(key.clone(), value.to_string().into_bytes().into(), 1);
        let stored = stored.as_object().unwrap().iter().map(entry).collect();
        let mut rig = Rig(Harness::load(Settings::default(), config, stored).unwrap());
        rig.list_agent(RESOURCES);
        rig
    }

    fn list_agent(&mut self, unused: &str) {
        self.list_agent_as(unused, true, None);
    }

    fn list_agent_as(&mut self, unused: &str, is_active: bool, unavailability: Option<Unavailability>) {
        let [total, unused] = [RESOURCES, unused].map(|text| text.parse::<Resources>().unwrap());
        let agent = json!({
            "id": "host", "hostname": "Host", "address": "10.0.0.1:5051", "attributes": [], "is_connected": true,
            "is_active": is_active, "unavailability": unavailability, "total": total, "unused": unused,
        });
        self.0.apply(|bridge, step| bridge.on_agents(vec![serde_json::from_value(agent).unwrap()], step));
    }

    /// Binds a pod with one container. Every object that it refers to has the same two keys.
    fn bind(&mut self, mut container: Value, mut spec: Value) {
        container["name"] = "main".into();
        spec["containers"] = json!([container]);
        spec["nodeName"] = "host".into();
        let pod = json!({ "metadata": { "namespace": "shop", "name": "web", "uid": "u1" }, "spec": spec });
        self.0.apply(|bridge, step| bridge.on_pod(Pod::parse(&pod).unwrap(), step));
        // These are `hunter2` and `{"auths":{"r":{}}}`.
        let object = json!({ "data": { "key": "aHVudGVyMg==", ".dockerconfigjson": "eyJhdXRocyI6eyJyIjp7fX19" } });
        while self.answer("read", &object).is_some() {}
    }

    /// Answers a request of this kind, and returns its body.
    fn answer(&mut self, kind: &str, response: &Value) -> Option<Value> {
        let (key, fetch) = self.0.fetches.clone().into_iter().find(|(key, _)| key.starts_with(kind))?;
        self.0.fetched(&key, Ok(Fetched::new(200, response.to_string())));
        Some(fetch.body.unwrap_or_default())
    }

    fn last(&mut self, kind: &str) -> Value {
        std::iter::from_fn(|| self.answer(kind, &json!({}))).last().unwrap()
    }

    fn offer(&mut self) -> Vec<TaskInfo> {
        self.0.offer("host", RESOURCES)
    }
}

fn secret_variable(key: &str) -> Value {
    json!({ "name": "A", "valueFrom": { "secretKeyRef": { "name": "db", "key": key } } })
}

#[test]
fn secrets_travel_only_as_secrets() {
    let mut rig = Rig::new();
    let container = json!({
        "env": [secret_variable("key"), { "name": "B", "value": "db://$(A)" }],
        "volumeMounts": [{ "name": "v", "mountPath": "/etc/key", "subPath": "key" }],
    });
    let volumes = json!([{ "name": "v", "secret": { "secretName": "db" } }]);
    rig.bind(container, json!({ "volumes": volumes, "imagePullSecrets": [{ "name": "login" }] }));
    let task = rig.offer().remove(0);
    let secret = |text: &str| Secret::Value(text.as_bytes().into());
    assert_eq!(task.command.unwrap().environment[1].value, VariableValue::Secret(secret("db://hunter2")));
    let container = task.container.unwrap();
    assert_eq!(container.volumes[0].source, Some(VolumeSource::Secret(secret("hunter2"))));
    let ImageSource::Docker { config, .. } = container.image.unwrap().source else { panic!("not a Docker image") };
    assert_eq!(config, Some(secret(r#"{"auths":{"r":{}}}"#)));
    assert!(rig.0.stored().bytes("").all(|(_, value)| !String::from_utf8_lossy(value).contains("hunter2")));
}

#[test]
fn invalid_pod_gets_an_event_and_no_task() {
    let doubling = Vec::from_iter((0..40).map(|_| json!({ "name": "A", "value": "$(A)$(A)" })));
    for (container, expected) in [
        (json!({ "securityContext": { "runAsUser": 0 } }), "matches the uid 0; use web, batch"),
        (json!({ "env": [secret_variable("key")], "args": ["$(A)"] }), "would show a Secret"),
        (json!({ "env": [secret_variable("other")] }), "the Secret db has no key other"),
        (json!({ "envFrom": [{ "secretRef": { "name": "../../other/secrets/db" } }] }), "is not the name of"),
        (json!({ "env": doubling }), "exceed 1 MiB"),
        (json!({ "readinessProbe": { "tcpSocket": { "port": "htpp" } } }), "htpp"),
        (json!({ "resources": { "requests": { "memory": "7Ei" } } }), "7Ei is not a quantity"),
    ] {
        let mut rig = Rig::new();
        rig.bind(container, json!({}));
        let event = rig.last("event");
        assert!(event["message"].as_str().unwrap().contains(expected), "{event}");
        assert!(rig.offer().is_empty());
    }
}

#[test]
fn unsupported_fields_are_named() {
    let spec = json!({
        "containers": [{ "securityContext": { "privileged": true, "capabilities": { "add": ["NET_ADMIN"] } } }],
        "futureField": 1,
        "initContainers": [{ "restartPolicy": "Never" }, { "restartPolicy": "Always" }],
        "volumes": [{ "configMap": { "defaultMode": 0o644 } }, { "emptyDir": { "sizeLimit": "1Gi" } }],
    });
    let expected = [
        "spec.containers[0].securityContext.privileged",
        "spec.futureField",
        "spec.initContainers[0].restartPolicy",
        "spec.volumes[1].emptyDir.sizeLimit",
    ];
    assert_eq!(support::unsupported(&spec), expected);
}

#[test]
fn pod_takes_its_largest_phase_on_its_own_agent() {
    let mut rig = Rig::new();
    let init =
        json!({ "name": "init", "resources": { "requests": { "cpu": "2" } }, "securityContext": { "runAsUser": 1002 } });
    rig.bind(json!({ "resources": { "requests": { "cpu": "1", "memory": "100M" } } }), json!({ "initContainers": [init] }));
    assert!(rig.0.offer("other", RESOURCES).is_empty());
    assert!(rig.0.offer("host", "cpus:2.01;mem:129").is_empty());
    let tasks = rig.0.offer("host", "cpus:2.011;mem:129");
    assert_eq!(Size::of(&tasks[1].resources), Size { millicpus: 1000, mebibytes: 96 });
    assert_eq!(Vec::from_iter(tasks.into_iter().filter_map(|task| task.command?.user)), ["batch", "web"]);
}

#[test]
fn sidecars_count_in_every_later_phase() {
    let mut rig = Rig::new();
    let cpus = |name: &str, amount: &str| json!({ "name": name, "resources": { "requests": { "cpu": amount } } });
    let mut sidecar = cpus("sidecar", "1");
    sidecar["restartPolicy"] = "Always".into();
    rig.bind(cpus("main", "1"), json!({ "initContainers": [sidecar, cpus("init", "2")] }));
    assert!(rig.0.offer("host", "cpus:3.01;mem:4096").is_empty());
    let tasks = rig.0.offer("host", "cpus:3.011;mem:4096");
    assert_eq!(Vec::from_iter(tasks.iter().map(|task| Size::of(&task.resources).millicpus)), [1000, 1, 1000]);
}

#[test]
fn host_access_needs_a_grant() {
    for spec in [json!({ "hostNetwork": true }), json!({ "volumes": [{ "name": "v", "hostPath": { "path": "/data" } }] })] {
        let mut rig = Rig::new();
        rig.bind(json!({}), spec);
        assert_eq!(rig.last("event")["reason"], "Forbidden");
        assert!(rig.offer().is_empty());
    }
}

#[test]
fn refused_launch_is_retried_later() {
    let mut rig = Rig::new();
    rig.bind(json!({}), json!({}));
    let first = rig.offer().remove(0);
    rig.0.update(&first.task_id, TaskState::Error);
    assert_eq!(rig.last("write")["status"]["phase"], "Pending");
    assert!(rig.offer().is_empty());
    rig.0.advance(secs(5));
    assert_ne!(rig.offer()[0].task_id, first.task_id);
}

#[test]
fn drain_evicts_a_pod_when_its_budget_allows() {
    const KEY: &str = "evict shop/web/u1";
    let mut rig = Rig::new();
    rig.bind(json!({}), json!({}));
    let task = rig.offer().remove(0);
    assert_eq!(task.labels.get("mesos.drain"), Some("cooperative"));
    let window = Some(Unavailability { start: secs(0), duration: None });
    let mut asks_as = |is_active: bool, window: Option<Unavailability>| {
        rig.list_agent_as(RESOURCES, is_active, window);
        rig.0.advance(secs(5));
        rig.0.fetches.contains_key(KEY)
    };
    assert!(!asks_as(false, None), "the agent is only deactivated");
    assert!(!asks_as(true, window), "its successor could be bound to the same Node");
    assert!(asks_as(false, window));

    assert_eq!(rig.0.fetches[KEY].url, "/api/v1/namespaces/shop/pods/web/eviction");
    rig.0.fetched(KEY, Ok(Fetched::new(429, r#"{"message": "it would violate the disruption budget"}"#)));
    assert!(rig.last("event")["message"].as_str().unwrap().ends_with("it would violate the disruption budget"));
    rig.0.advance(secs(5));
    assert_eq!(rig.last("evict")["deleteOptions"]["preconditions"]["uid"], "u1");
    assert!(rig.0.killed.is_empty());

    rig.list_agent(RESOURCES);
    rig.0.advance(secs(10));
    assert!(!rig.0.fetches.contains_key(KEY), "the drain was cancelled");
}

#[test]
fn node_has_only_what_the_mapped_roles_can_get() {
    let mut rig = Rig::new();
    rig.list_agent("cpus:0.5;cpus(eng):1;cpus(other):2;mem:1024");
    assert_eq!(rig.last("node")["status"]["allocatable"], json!({ "cpu": "1490m", "memory": "992Mi", "pods": "13" }));
}

#[test]
fn later_leader_deletes_the_node_of_a_removed_agent() {
    let mut rig = Rig::new();
    rig.0.fail_over();
    rig.0.advance(mins(15));
    rig.0.apply(|bridge, step| bridge.on_agents(Vec::new(), step));
    assert_eq!(rig.0.fetches["node host"].method, "DELETE");
    rig.last("node");
    assert_eq!(rig.0.stored().bytes("node/").count(), 0);
}

#[test]
fn state_of_format_1_loads() {
    let mut rig = Rig::with(&serde_json::from_str(include_str!("../fixtures/state-1.json")).unwrap());
    rig.bind(json!({}), json!({}));
    let status = rig.last("write")["status"].take();
    assert_eq!([&status["phase"], &status["reason"], &status["podIP"]], ["Failed", "AgentLost", "172.31.252.2"]);
    assert_eq!(status["containerStatuses"][0]["lastState"]["terminated"]["reason"], "OOMKilled");
    assert!(rig.offer().is_empty());
    rig.0.apply(|bridge, step| bridge.on_listed(&Default::default(), step));
    assert_eq!(rig.0.stored().bytes("pod/").count(), 0);
}

#[test]
fn pod_is_listed_while_it_waits_runs_and_fails() {
    use mesos_executors::lifecycle::Run;

    let mut rig = Rig::new();
    let shown = |rig: &mut Rig| rig.0.call("GET", "/framework/list?name=web", Value::Null).1["rows"][0].take();
    rig.bind(json!({}), json!({}));
    assert_eq!(shown(&mut rig)["problem"], "waiting");

    let task = rig.offer().remove(0).task_id;
    let run = Run { started_at: Some(secs(1)), ..Run::default() };
    rig.0.apply(|bridge, step| {
        bridge.records.update(step, "shop/web/u1", |record| record.containers[0].report.current = Some(run)).unwrap();
    });
    let running = shown(&mut rig);
    assert_eq!([&running["state"], &running["instances"][0]["name"]], ["running", "shop/web/main"]);

    rig.0.update(&task, TaskState::Failed);
    let failed = shown(&mut rig);
    assert_eq!([&failed["state"], &failed["failed_task"]], ["failed", task.as_str()]);
}
