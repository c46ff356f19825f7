//! The API, the flags and the stored format. The policies are tested on a simulated cluster, in `tests/simulated`.

use mesos_driver::state::Entry;
use mesos_framework::{Settings, fetch::Fetched, prelude::*, testing::Harness};
use mesos_protocol::flags;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::{Config, Myriad, config::parse_profile, model::Rule, size::Size};

const AGENT: &str = "cpus:8;mem:16384;ports:[31000-31003]";
const MANAGER: &str = "--resource_manager http://localhost:8088";

fn start(line: &str) -> Harness<Myriad> {
    Harness::new(flags::read(line).unwrap())
}

fn get(myriad: &mut Harness<Myriad>, path: &str) -> Value {
    myriad.call("GET", path, Value::Null).1
}

fn flex(myriad: &mut Harness<Myriad>, action: &str, instances: u32, constraints: &[&str]) -> Value {
    let request = json!({"profile": "small", "instances": instances, "constraints": constraints});
    let (status, body) = myriad.call("PUT", &format!("/api/cluster/{action}"), request);
    assert_eq!(status, 202, "{body}");
    body["instances"].clone()
}

fn respond(myriad: &mut Harness<Myriad>, key: &str, body: Value) {
    myriad.fetched(key, Ok(Fetched::new(200, body.to_string())));
}

/// One round, in which an application waits for a master of this size.
fn poll(myriad: &mut Harness<Myriad>, nodes: Value, master: Size) {
    myriad.advance(secs(1));
    respond(myriad, "nodes", json!({"nodes": {"node": nodes}}));
    let requests = json!([{"resourceName": "*", "capability": master, "numContainers": 1}]);
    respond(myriad, "applications", json!({"apps": {"app": [{"state": "ACCEPTED", "resourceRequests": requests}]}}));
}

fn empty_node() -> Value {
    json!([{
        "id": "a:31000", "state": "RUNNING", "numContainers": 0, "totalResource": Size::ZERO,
        "availMemoryMB": 0, "availableVirtualCores": 0,
    }])
}

#[test]
fn places_one_node_on_each_matching_agent() {
    let mut myriad = start("");
    flex(&mut myriad, "flexup", 2, &["hostname LIKE worker.*"]);
    assert!(myriad.offer("web1", AGENT).is_empty());
    let task = myriad.offer("worker1", AGENT).remove(0);
    assert_eq!(task.resources, "cpus:2.2;mem:3072;ports:[31000-31003]".parse().unwrap());
    assert!(myriad.offer("worker1", AGENT).is_empty());
    let state = json!({"pendingTasks": ["nm-1"], "stagingTasks": [task.task_id], "activeTasks": [], "killableTasks": []});
    assert_eq!(get(&mut myriad, "/api/state"), state);
}

#[test]
fn flexdown_takes_pending_then_staging_then_active_nodes() {
    let mut myriad = start("");
    flex(&mut myriad, "flexup", 3, &[]);
    let [staging, active] = ["a", "b"].map(|host| myriad.offer(host, AGENT).remove(0).task_id);
    myriad.update(&active, TaskState::Running);
    assert_eq!(flex(&mut myriad, "flexdown", 3, &["hostname LIKE c"]), 0);
    flex(&mut myriad, "flexdown", 1, &[]);
    assert!(myriad.killed.is_empty());
    flex(&mut myriad, "flexdown", 1, &[]);
    assert_eq!(flex(&mut myriad, "flexdown", 5, &["hostname LIKE b"]), 1);
    assert_eq!(myriad.killed, [staging, active]);
}

#[test]
fn refuses_bad_requests() {
    let mut myriad = start("");
    flex(&mut myriad, "flexup", 1, &[]);
    for (request, status, text) in [
        (json!({"instances": 1}), 400, "profile"),
        (json!({"profile": "smal", "instances": 1}), 400, "use one of large, medium, small, zero"),
        (json!({"profile": "zero", "instances": 1}), 400, "--resource_manager"),
        (json!({"profile": "small", "instances": 0}), 400, "from 1 to 500"),
        (json!({"profile": "small", "instances": -1}), 400, "instances"),
        (json!({"profile": "small", "instances": 500}), 409, "the limit is 500"),
        (json!({"profile": "small", "instances": 1, "constraint": []}), 400, "constraints"),
        (json!({"profile": "small", "instances": 1, "constraints": ["hostname UNIQUE"]}), 400, "FIELD LIKE REGEX"),
        (json!({"profile": "small", "instances": 1, "constraints": ["rack LIKE ("]}), 400, "regular expression"),
    ] {
        let (actual, body) = myriad.call("PUT", "/api/cluster/flexup", request);
        assert!(actual == status && body["message"].as_str().unwrap().contains(text), "{text}: {actual} {body}");
    }
    assert_eq!(get(&mut myriad, "/api/cluster")["nodes"], 1);
}

#[test]
fn refuses_bad_flags() {
    for (line, text) in [
        ("--min_nodes 1", "above --max_nodes"),
        ("--max_nodes 1", "needs --resource_manager"),
        ("--scaling_profile huge", "no profile 'huge'"),
        ("--profile odd=0:512", "0:0"),
        ("--resource_manager http://a:b@localhost", "credentials"),
        ("--vcore_cpus NaN", "from 0.01"),
        ("--poll_interval 0secs", "from 100ms"),
    ] {
        let config = flags::read::<Config>(line).map_err(|error| error.to_string());
        let error = config.and_then(|config| config.check()).unwrap_err();
        assert!(error.contains(text), "{line}: {error}");
    }
}

#[test]
fn adds_no_node_for_a_container_that_exceeds_the_profile() {
    let mut myriad = start(&format!("{MANAGER} --max_nodes 5 --scaling_profile small"));
    poll(&mut myriad, json!([]), Size::new(1, 2048));
    assert_eq!(get(&mut myriad, "/api/cluster")["nodes"], 2, "a master counts twice");
    poll(&mut myriad, json!([]), Size::new(1, 4096));
    let cluster = get(&mut myriad, "/api/cluster");
    assert_eq!(cluster["nodes"], 0);
    assert!(cluster["shortages"][0].as_str().unwrap().contains("1:4096 exceeds the profile small"));
}

/// A registered node of size zero on the agent `a`, and its task.
fn with_zero_node(master: Size) -> (Harness<Myriad>, TaskId) {
    let mut myriad = start(&format!("{MANAGER} --max_nodes 1"));
    poll(&mut myriad, json!([]), master);
    let manager = myriad.offer("a", AGENT).remove(0).task_id;
    myriad.update(&manager, TaskState::Running);
    myriad.advance(secs(1));
    respond(&mut myriad, &format!("identify/{manager}"), json!({"nodeInfo": {"id": "a:31000"}}));
    poll(&mut myriad, empty_node(), master);
    (myriad, manager)
}

#[test]
fn restarts_a_node_that_yarn_has_lost() {
    let master = Size::new(1, 512);
    let (mut myriad, manager) = with_zero_node(master);
    poll(&mut myriad, json!([]), master);
    assert!(myriad.killed.is_empty());
    myriad.advance(mins(5));
    poll(&mut myriad, json!([]), master);
    assert_eq!(myriad.killed, [manager]);
}

#[test]
fn failed_placeholder_pauses_growth() {
    let master = Size::new(1, 512);
    let (mut myriad, _) = with_zero_node(master);
    assert!(myriad.offer("b", AGENT).is_empty());
    let placeholders = myriad.offer("a", AGENT);
    myriad.update(&placeholders[0].task_id, TaskState::Failed);
    poll(&mut myriad, empty_node(), master);
    assert!(myriad.offer("a", AGENT).is_empty());
    myriad.advance(secs(10));
    poll(&mut myriad, empty_node(), master);
    assert_eq!(myriad.offer("a", AGENT).len(), 1);
}

#[test]
fn loads_format_1() {
    let stored: Value = serde_json::from_str(include_str!("../fixtures/state-1.json")).unwrap();
    let entry = |(key, value): (&String, &Value)| Entry::new(key.clone(), value.to_string().into_bytes().into(), 1);
    let stored = stored.as_object().unwrap().iter().map(entry).collect();
    let mut myriad = Harness::<Myriad>::load(Settings::default(), flags::read(MANAGER).unwrap(), stored).unwrap();
    let nodes = get(&mut myriad, "/api/nodes")["rows"].clone();
    let summary = |node: &Value| json!([node["state"], node["yarnId"], node["allocated"]["memory"], node["constraints"]]);
    assert_eq!(summary(&nodes[0]), json!(["active", "a:31000", 1024, []]));
    assert_eq!(summary(&nodes[1]), json!(["pending", null, 0, ["rack LIKE r[12]"]]));
}

proptest! {
    #[test]
    fn profiles_round_trip(name in "[a-z_-]{1,60}", vcores in 1..10_000u32, memory in 1..100_000_000u32) {
        let size = Size::new(vcores, memory);
        prop_assert_eq!(parse_profile(&format!("{name}={size}")), Ok((name, size)));
    }

    #[test]
    fn accepted_profiles_are_usable(text in "[aé=]{0,2}=?[-01]{0,3}:?[01:x]{0,12}") {
        if let Ok((name, size)) = parse_profile(&text) {
            prop_assert!(!name.is_empty() && (size.vcores == 0) == (size.memory == 0));
        }
    }

    /// Otherwise a stored node could not be loaded.
    #[test]
    fn accepted_constraints_parse_again(text in "[ a-c@\t]{0,5} {1,2}(LIKE|unlike|IS) {0,2}[ \ta.*(|)é\\\\]{0,8}") {
        if let Ok(rule) = text.parse::<Rule>() {
            prop_assert_eq!(String::from(rule.clone()).parse::<Rule>(), Ok(rule));
        }
    }
}
