//! Singularity's requests under the policy.

use mesos_conformance::{TIMEOUT, ports, skip};
use serde_json::{Value, json};

use super::{KEY, Site, words};

#[test]
fn requests_belong_to_roles() {
    if !skip::needs_root() {
        return;
    }
    let (site, port) = (Site::new(&[]), ports::free());
    let _agent = site.agent();
    site.add_user("bob --role eng --run-as nobody");
    site.add_user("eve --role ops --run-as daemon");
    let mut scheduler = site.start(KEY, &words(&format!("start singularity --port={port} --lease_ttl=2mins")));
    scheduler.wait_for("subscribed", TIMEOUT);
    let http =
        |user, call: &str, body: &Value| site.http_below(&format!("127.0.0.1:{port}/singularity/api"), user, call, body);
    let expect = |user, call: &str, body: Value, status, text| {
        let response = http(user, call, &body);
        assert!(response.0 == status && response.1.contains(text), "{user} {call} {body}: {response:?}");
    };
    assert!(site.testbed.eventually(TIMEOUT, || http("bob", "GET requests", &Value::Null).0 == 200));

    let request = json!({ "id": "job", "requestType": "ON_DEMAND" });
    let deploy = |member: &str, value: Value| json!({ "deploy": { "requestId": "job", "id": "v1", "command": "echo $(whoami) $STARTED_BY_USER", member: value } });
    expect(
        "bob",
        "POST requests",
        json!({ "id": "job", "requestType": "WORKER", "requiredRole": "ops" }),
        403,
        "--role ops",
    );
    expect("bob", "POST requests", request.clone(), 200, "ACTIVE");
    expect("bob", "POST deploys", deploy("user", json!("root")), 403, "--run-as root");
    let volumes = json!({ "type": "MESOS", "volumes": [{ "containerPath": "host", "hostPath": "/" }] });
    expect("bob", "POST deploys", deploy("containerInfo", volumes), 403, "host volume");
    expect("bob", "POST deploys", deploy("labels", json!({ "mesos.author": "ada" })), 403, "to another user");
    expect("bob", "POST deploys", deploy("labels", json!({ "mesos.drain": "cooperative" })), 403, "holds up drains");
    expect("bob", "POST deploys", deploy("runImmediately", json!({ "runAsUserOverride": "root" })), 403, "--run-as root");
    expect("bob", "POST deploys", deploy("version", json!("1")), 200, "activeDeploy");
    expect("bob", "POST requests/request/job/run", json!({ "runAsUserOverride": "root" }), 403, "--run-as root");
    expect("bob", "POST requests/request/job/run", json!({ "runId": "one" }), 200, "pendingRequest");

    let track = || http("bob", "GET track/run/job/one", &Value::Null).1;
    assert!(site.testbed.eventually(TIMEOUT, || track().contains("TASK_FINISHED")), "{}", track());
    let task = serde_json::from_str::<Value>(&track()).unwrap()["taskId"]["id"].as_str().unwrap().to_owned();
    let read = format!("GET sandbox/{task}/read?offset=0&path=stdout");
    expect("bob", &read, Value::Null, 200, "nobody bob");
    expect("bob", &format!("GET sandbox/{task}/browse?path=../../.."), Value::Null, 400, "within the sandbox");

    let history = format!("GET history/task/{task}");
    for call in [&read, &history, "GET requests/request/job", "GET track/run/job/one", "DELETE requests/request/job"] {
        expect("eve", call, Value::Null, 404, "there is no");
    }
    expect("eve", "POST requests", request.clone(), 409, "in use");

    expect("bob", "POST requests", json!({ "id": "web", "requestType": "SERVICE", "loadBalanced": true }), 200, "ACTIVE");
    let every_host = json!({
        "requestId": "web", "command": "true", "resources": { "cpus": 1, "memoryMb": 32, "numPorts": 1 },
        "serviceBasePath": "/", "loadBalancerGroups": ["external"],
    });
    expect("bob", "POST deploys", json!({ "deploy": every_host }), 400, "loadBalancerDomains");

    // A request of another role that reuses the id does not show the earlier request's history.
    expect("bob", "DELETE requests/request/job", Value::Null, 200, "job");
    expect("eve", "POST requests", request, 200, "ACTIVE");
    for call in ["GET history/request/job/tasks", "GET history/request/job/deploys", "GET history/tasks"] {
        assert_eq!(http("eve", call, &Value::Null), (200, "[]".to_owned()));
    }
}
