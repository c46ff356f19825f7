//! Asks every route that the daemons list, and every call of their APIs, as an anonymous, a denied and an allowed caller.

mod actor_nodes;
mod aurora;
mod policy;
mod table;

use mesos_conformance::{http, workspace};

use self::table::Rule;
use super::*;

/// Part of every name that a denied caller must not learn.
const HIDDEN: &str = "classified";

/// Allows `ops` each action in the manual's table, and nobody anything else.
fn acls() -> String {
    let manual = fs::read_to_string(workspace::root().join("docs/access-control.md")).unwrap();
    let table = manual.split("### Actions").nth(1).unwrap().split("\n#").next().unwrap();
    let mut acls = json!({ "permissive": false });
    for row in table.lines().filter(|line| line.starts_with("| `")) {
        let cells: Vec<Vec<&str>> = row.split('|').map(|cell| cell.split('`').skip(1).step_by(2).collect()).collect();
        for action in &cells[1] {
            acls[action] = json!([{ "principals": { "values": ["ops"] }, cells[2][0]: { "type": "ANY" } }]);
        }
    }
    format!("--acls={acls}")
}

fn reserved(disk: Value) -> Value {
    let reservations = json!([{ "type": "DYNAMIC", "role": "other" }]);
    json!({ "name": "disk", "type": "SCALAR", "scalar": { "value": 1 }, "reservations": reservations, "disk": disk })
}

fn volume() -> Value {
    reserved(json!({ "persistence": { "id": "v" }, "volume": { "container_path": "v", "mode": "RW" } }))
}

fn secret(name: &str) -> Value {
    json!({ "name": name, "value": "eA==" })
}

fn schedule() -> Value {
    let machines = json!([{ "hostname": "classified-host" }]);
    json!({ "windows": [{ "machine_ids": machines, "unavailability": { "start": { "nanoseconds": 1 } } }] })
}

/// It fits no agent, so it stays in the launch queue.
fn batch_job() -> Value {
    json!({ "name": "classified-job", "command": "true", "cpus": 64, "role": "classified-role" })
}

/// It fits no agent either.
fn stack() -> Value {
    let source = "{name: classified-stack, role: classified-role, services: {main: {command: 'true', cpus: 64}}}";
    json!({ "source": source })
}

/// Requests that get past validation, for the routes that a plain GET does not exercise.
fn samples(route: &str, sandbox: &str) -> Vec<Request> {
    let post = |body: Value| Request::post(route, &body);
    let form = |body: String| Request { body: body.into_bytes(), ..post(Value::Null) };
    let get = |query: &str| Request::get(&format!("{route}{query}"));
    match route {
        "/api/v1" => agent_calls(sandbox),
        "/master/api/v1" => master_calls(),
        "/files" => vec![
            get("/debug"),
            get("/read?path=/master/log"),
            get("/download?path=/master/log"),
            get("/browse?path=/master"),
        ],
        "/files/archive" => vec![get("?task_id=classified-task"), get("?task_id=classified-task&file=stdout")],
        "/files/browse" => vec![get(&format!("?path={sandbox}"))],
        "/files/read" | "/files/download" => vec![get(&format!("?path={sandbox}/stdout")), get("?path=/slave/log")],
        "/master/ui" => ["/tasks", "/frameworks", "/roles", "/map", "/maintenance"].map(get).into(),
        "/master/agent" => {
            let agent = sandbox.split('/').skip_while(|name| *name != "slaves").nth(1).unwrap();
            vec![get(&format!("/{agent}/files/read?path={sandbox}/stdout"))]
        }
        "/master/terminal" => {
            let framework = sandbox.split('/').skip_while(|name| *name != "frameworks").nth(1).unwrap();
            vec![post(
                json!({ "framework_id": framework, "task_id": "classified-task", "command": ["true"], "size": [24, 80] }),
            )]
        }
        "/master/terminal/input" => vec![post(json!({ "id": "unknown", "size": [24, 80] }))],
        "/master/actors" => vec![post(json!({ "node": "127.0.0.1:1", "actor": "files", "suspended": false }))],
        "/master/kill" => vec![post(json!({ "task_id": "classified-task" }))],
        "/master/auth/tokens/revoke" => vec![post(json!({ "id": "unknown" }))],
        "/master/secrets/put" => vec![post(secret("other/db"))],
        "/master/secrets/remove" => vec![post(json!({ "name": "other/db" }))],
        "/master/stacks/destroy" | "/master/stacks/teardown" => {
            vec![post(json!({ "name": "db", "role": "other", "user": "nobody" }))]
        }
        "/master/uploads/begin" | "/master/uploads/commit" => vec![post(json!({ "role": "other", "files": [] }))],
        "/master/uploads/append" => {
            vec![Request { method: "POST".into(), ..get(&format!("?role=other&file={}-1&offset=0", "0".repeat(64))) }]
        }
        "/master/teardown" => vec![form("frameworkId=unknown".into())],
        "/master/reserve" | "/master/unreserve" => {
            vec![form(format!("slaveId=unknown&resources=[{}]", reserved(Value::Null)))]
        }
        "/master/create-volumes" | "/master/destroy-volumes" => {
            vec![form(format!("slaveId=unknown&volumes=[{}]", volume()))]
        }
        "/master/drain" => vec![post(json!({ "agent_id": { "value": "unknown" } }))],
        "/master/machine/down" | "/master/machine/up" => vec![post(json!([{ "hostname": "unknown" }]))],
        "/master/maintenance/schedule" => vec![get(""), post(schedule())],
        "/master/weights" => {
            vec![get(""), Request { method: "PUT".into(), ..post(json!([{ "role": "other", "weight": 2 }])) }]
        }
        "/v2" => {
            let mut requests: Vec<_> = ["/apps", "/groups", "/failure/classified-app"].map(get).into();
            requests.push(Request::post("/v2/plan", &json!({ "id": "classified-app", "cmd": "false" })));
            requests.push(Request::post("/v2/apps/classified-app/restart?force=true", &json!({})));
            requests
        }
        "/scheduler" | "/v1/scheduler" => {
            let mut requests: Vec<_> =
                ["/jobs", "/jobs/summary", "/graph/csv", "/ui/jobs", "/ui/job/classified-job"].map(get).into();
            requests.push(Request::post(&format!("{route}/plan"), &json!({ "name": "classified-job", "command": "false" })));
            requests.push(Request { method: "DELETE".into(), ..get("/task/kill/classified-job") });
            requests
        }
        "/v1/jobs" => vec![
            get(""),
            post(batch_job()),
            Request::post("/v1/jobs/plan", &batch_job()),
            Request::post("/v1/jobs/1/limit", &json!({})),
            Request::post("/v1/jobs/1/tasks/1/cancel", &json!({})),
            Request::post("/v1/jobs/1/cancel", &json!({})),
            // It needs a job that has ended.
            Request::post("/v1/jobs/1/resize", &json!({})),
        ],
        "/v1/stacks" => {
            let scale = Request::post("/v1/stacks/classified-stack/services/main/scale", &json!({ "instances": 1 }));
            vec![get(""), get("/classified-stack/services/main/failure"), scale]
        }
        "/framework" => {
            ["", "/list", "/list?attention=true", "/list?name=classified-job", "/list?search=class"].map(get).into()
        }
        "/v1/ui" => ["/stacks", "/instances"].map(get).into(),
        "/singularity/api/requests" => {
            let scale = json!({ "id": "classified-request", "requestType": "WORKER", "instances": 2 });
            vec![get(""), get("/ids"), post(scale)]
        }
        "/singularity/api/deploys" => {
            let target = json!({ "requestId": "classified-request", "deployId": "v1", "targetActiveInstances": 1 });
            vec![get("/pending"), Request::post(&format!("{route}/update"), &target)]
        }
        "/singularity/api/tasks" => vec![get("/scheduled")],
        "/singularity/api/history" => vec![get("/requests/search")],
        "/singularity/api/agents" | "/singularity/api/racks" => {
            vec![get(""), Request::post(&format!("{route}/rack/unknown/freeze"), &json!({}))]
        }
        "/singularity/ui-api" => vec![get("/requests")],
        "/api/cluster" => {
            // It fits no agent.
            let body = json!({ "profile": "large", "instances": 1 });
            let flex = |action| Request { method: "PUT".into(), ..Request::post(&format!("{route}/{action}"), &body) };
            vec![get(""), flex("flexup"), flex("flexdown")]
        }
        "/v1/repositories" => {
            let change = Request::post("/v1/repositories/extra", &json!({ "origin": "here", "files": {} }));
            vec![get(""), Request { method: "PUT".into(), ..change.clone() }, Request { method: "DELETE".into(), ..change }]
        }
        "/v1" => ["/enumerate", "/axfr"].map(get).into(),
        "/events/v1" => {
            let allocate = |mode| Request::post("/events/v1/allocate", &json!({ "topic": "orders", "mode": mode }));
            ["read", "write"].map(allocate).into()
        }
        _ => vec![get("")],
    }
}

fn common_calls(log: &str) -> Vec<Request> {
    let reads = "GET_HEALTH GET_VERSION GET_FLAGS GET_METRICS GET_STATE GET_TASKS GET_FRAMEWORKS GET_EXECUTORS";
    let mut calls: Vec<_> = reads.split(' ').map(|kind| call(kind, json!({}))).collect();
    calls.push(call("READ_FILE", json!({ "path": log, "offset": 0 })));
    calls.push(call("SET_LOGGING_LEVEL", json!({ "level": 0, "duration": { "nanoseconds": 1 } })));
    calls
}

fn master_calls() -> Vec<Request> {
    let reads = "GET_MASTER GET_AGENTS GET_ROLES GET_WEIGHTS GET_QUOTA GET_MAINTENANCE_SCHEDULE GET_MAINTENANCE_STATUS";
    let (agent_id, machines) = (json!({ "value": "unknown" }), json!({ "machines": [{ "hostname": "unknown" }] }));
    let mut calls = common_calls("/master/log");
    calls.extend(reads.split(' ').map(|kind| call(kind, json!({}))));
    calls.extend(
        ["DRAIN_AGENT", "DEACTIVATE_AGENT", "REACTIVATE_AGENT", "MARK_AGENT_GONE"]
            .map(|kind| call(kind, json!({ "agent_id": agent_id }))),
    );
    calls.extend(["START_MAINTENANCE", "STOP_MAINTENANCE"].map(|kind| call(kind, machines.clone())));
    calls.push(call("UPDATE_QUOTA", json!({ "quota_configs": [{ "role": "other" }] })));
    calls.push(call("GROW_VOLUME", json!({ "agent_id": agent_id, "volume": volume(), "addition": reserved(Value::Null) })));
    calls.push(call("SHRINK_VOLUME", json!({ "agent_id": agent_id, "volume": volume(), "subtract": { "value": 1 } })));
    calls
}

fn agent_calls(sandbox: &str) -> Vec<Request> {
    let nested = json!({ "value": "nested", "parent": { "value": sandbox.rsplit('/').next() } });
    let (standalone, command) = (json!({ "value": "standalone" }), json!({ "value": "true" }));
    let mut calls = common_calls("/slave/log");
    calls.extend(["GET_AGENT", "GET_CONTAINERS", "PRUNE_IMAGES"].map(|kind| call(kind, json!({}))));
    calls.push(call("LIST_FILES", json!({ "path": sandbox })));
    for kind in ["WAIT", "KILL", "REMOVE"] {
        calls.push(call(&format!("{kind}_NESTED_CONTAINER"), json!({ "container_id": nested })));
        calls.push(call(&format!("{kind}_CONTAINER"), json!({ "container_id": standalone })));
    }
    calls.push(call("ATTACH_CONTAINER_OUTPUT", json!({ "container_id": nested })));
    calls.push(call("LAUNCH_CONTAINER", json!({ "container_id": standalone, "command": command })));
    for kind in ["LAUNCH_NESTED_CONTAINER", "LAUNCH_NESTED_CONTAINER_SESSION"] {
        calls.push(call(kind, json!({ "container_id": nested, "command": command })));
    }
    calls
}

/// The samples of the routes that a daemon lists, each with its name in the table.
fn requests(listed: &Value, sandbox: &str) -> Vec<(String, Request)> {
    let mut paths: Vec<_> = listed.as_array().unwrap().iter().map(|route| route["path"].as_str().unwrap()).collect();
    assert!(paths.len() > 20, "{paths:?}");
    // Killing the task must come last.
    paths.sort_by_key(|path| *path == "/master/kill");
    let named = |path: &str, request: Request| {
        if let Ok(Rule::Shows(_)) = Rule::of(&request.method, &request.path) {
            return (request.path.clone(), request);
        }
        let body = serde_json::from_slice::<Value>(&request.body).unwrap_or_default();
        (body["type"].as_str().unwrap_or(path).to_owned(), request)
    };
    paths.into_iter().flat_map(|path| samples(path, sandbox).into_iter().map(move |request| named(path, request))).collect()
}

/// Whether the response may never end. Its status is all that these rules are judged by.
fn may_stream(request: &Request, rule: Rule) -> bool {
    request.method == "GET" && request.query.is_empty() && matches!(rule, Rule::Needs(_))
}

/// Reads only the status.
fn stream_status(daemon: &str, authorization: Option<&str>, path: &str) -> u16 {
    use std::io::{Read, Write};
    let header = authorization.map(|value| format!("Authorization: {value}\r\n")).unwrap_or_default();
    let (mut stream, mut line) = (http::connect(daemon, TIMEOUT).unwrap(), [0; 12]);
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {daemon}\r\n{header}\r\n").unwrap();
    stream.read_exact(&mut line).unwrap();
    str::from_utf8(&line[9..]).unwrap().parse().unwrap()
}

#[test]
fn every_route_as_anonymous_denied_and_allowed_caller() {
    let acls = acls();
    let site = Site::new(&[&acls, "--log_dir=logs", "--weights=classified-role=2"]);
    let resources = "--resources=cpus:1;mem:256;cpus(classified-role):1";
    let (_agent, agent) = site.agent(&[
        &acls,
        "--credentials=credentials",
        "--credential=ops",
        "--log_dir=logs",
        "--log_archive=.",
        resources,
    ]);
    let _task = site.task("classified-task", &["--role=classified-role"]);
    let archived = Request::get("/files/archive?task_id=classified-task");
    assert!(site.testbed.eventually(TIMEOUT, || site.http(&agent, Some("ops"), archived.clone()).0 == 200));
    let quota = json!({ "quota_configs": [{ "role": "classified-role", "limits": { "cpus": { "value": 9 } } }] });
    for setup in [call("UPDATE_QUOTA", quota), Request::post("/maintenance/schedule", &schedule())] {
        assert_eq!(site.http(&site.master, Some("ops"), setup), (200, String::new()));
    }
    assert_eq!(
        site.http(&site.master, Some("ops"), Request::post("/master/secrets/put", &secret("classified-role/db"))).0,
        200
    );
    let state = site.json(&agent, "ops", "/state");
    let sandbox = state["frameworks"][0]["executors"][0]["directory"].as_str().unwrap();
    let callers = [None, Some("eve"), Some("ops")].map(|caller| (caller, site.operator(caller)));
    let mut wrong = Vec::new();
    for daemon in [&agent, &site.master] {
        for (name, request) in requests(&site.json(daemon, "ops", "/help?format=json"), sandbox) {
            let Ok(rule) = Rule::of(&request.method, &name).map_err(|undeclared| wrong.push(undeclared)) else { continue };
            for ((caller, operator), over_quic) in callers.iter().flat_map(|caller| [(caller, false), (caller, true)]) {
                let header = PRINCIPALS.iter().find(|(name, _)| Some(*name) == *caller).map(|(_, header)| *header);
                let (status, body) = match over_quic {
                    true => operator.send(daemon, request.clone()),
                    false if may_stream(&request, rule) => (stream_status(daemon, header, &request.path), String::new()),
                    false => site.http(daemon, *caller, request.clone()),
                };
                let (allowed, refused) = (*caller == Some("ops"), matches!(status, 401 | 403));
                let correct = match rule {
                    Rule::Internal => refused == over_quic,
                    Rule::Operates if !over_quic => refused,
                    Rule::Open | Rule::Authenticated | Rule::Granted => !refused && !body.contains(HIDDEN),
                    Rule::Scoped(_) if !allowed => !body.contains(HIDDEN),
                    // The ACL get_endpoints refuses a whole route.
                    Rule::Listing(action) if action != "get_endpoints" => status == 200 && body.contains(HIDDEN) == allowed,
                    _ => refused != allowed,
                };
                if !correct {
                    let (method, path) = (&request.method, &request.path);
                    wrong.push(format!("{method} {path} {name} as {caller:?}, QUIC {over_quic}: {status} {body:.200}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    // A scheduler on an operator's node must not take a refusal for a cluster without volumes.
    let of_scheduler = Request::get("/master/reservations?label=owner&framework_id=scheduler");
    assert_eq!(site.operator(Some("ops")).send(&site.master, of_scheduler).0, 200);
    let log = site.daemon.stderr();
    for change in ["UpdateQuota classified-role", "killing a task"] {
        assert!(log.lines().any(|line| line.contains(change) && line.contains("ops at 127.0.0.1")), "{change}: {log}");
    }
}
