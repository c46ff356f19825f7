//! The master's operator API and legacy endpoints on real daemons, with curl as the client.

use std::os::unix::process::CommandExt;
use std::process::Command;

use mesos_conformance::{Program, TIMEOUT, Testbed, skip};
use serde_json::{Value, json};

use crate::masters::Site;

fn curl(testbed: &Testbed, url: &str, options: &[&str]) -> Command {
    let fixed =
        ["-qsN", "--noproxy", "*", "-H", "Content-Type: application/json", "-w", "\n%{http_code} %{redirect_url}", url];
    testbed.command_at("curl", &[&fixed[..], options].concat())
}

/// Returns the status, followed by the target of a redirect, and the body as JSON or text.
fn run(testbed: &Testbed, command: Command) -> (String, Value) {
    let output = testbed.launch(command).wait(TIMEOUT).stdout;
    let (body, status) = output.trim_end().rsplit_once('\n').unwrap();
    (status.to_owned(), serde_json::from_str(body).unwrap_or_else(|_| body.into()))
}

fn master(flags: &[&str]) -> (Testbed, Program, String) {
    let testbed = Testbed::default();
    let (master, address) = testbed.master_with(&[&["--work_dir=m", "--log_dir=logs"], flags].concat());
    (testbed, master, address)
}

const WRITES: [&str; 2] = [
    r#"{"type":"UPDATE_WEIGHTS","update_weights":{"weight_infos":[{"role":"eng","weight":2}]}}"#,
    r#"{"type":"SET_LOGGING_LEVEL","set_logging_level":{"level":1,"duration":{"nanoseconds":600000000000}}}"#,
];
const READ_LOG: &str = r#"{"type":"READ_FILE","read_file":{"path":"/master/log","offset":0,"length":3}}"#;

#[test]
fn subscriber_follows_a_task() {
    let (testbed, _master, address) = master(&[]);
    let mut events = testbed.launch(curl(&testbed, &format!("{address}/api/v1"), &["-d", r#"{"type":"SUBSCRIBE"}"#]));
    events.wait_for("SUBSCRIBED", TIMEOUT);
    let _agent = testbed.agent(&address, "cpus:1;mem:256", 1);
    assert_eq!(testbed.run(&["run", "--master", &address, "true"], TIMEOUT).status, 0);
    for text in ["AGENT_ADDED", "FRAMEWORK_ADDED", "TASK_ADDED", "TASK_FINISHED", "FRAMEWORK_REMOVED"] {
        events.wait_for(text, TIMEOUT);
    }
    let (_, state) = run(&testbed, curl(&testbed, &format!("{address}/master/state.json"), &["--compressed"]));
    assert_eq!(state["completed_frameworks"][0]["completed_tasks"][0]["state"], "TASK_FINISHED");
    assert_eq!(state["flags"]["registry"], "replicated_log");
    let agent = state["slaves"][0]["pid"].as_str().unwrap().strip_prefix("slave(1)@").unwrap();
    let (_, same) = run(&testbed, curl(&testbed, &format!("{address}/master/state"), &[]));
    assert_eq!([&same["slaves"][0]["pid"], &same["start_time"]], [&state["slaves"][0]["pid"], &state["start_time"]]);
    for daemon in [agent, &address] {
        let (_, version) = run(&testbed, curl(&testbed, &format!("{daemon}/version"), &[]));
        assert_eq!([&version["version"], &version["product_version"]], ["1.11.0", env!("CARGO_PKG_VERSION")]);
    }
}

#[test]
fn serves_the_log() {
    let (testbed, _master, address) = master(&[]);
    let get = |path: &str| run(&testbed, curl(&testbed, &format!("{address}/files/{path}"), &[]));
    let call = |call: &str| run(&testbed, curl(&testbed, &format!("{address}/api/v1"), &["-d", call])).1;
    assert!(
        testbed.eventually(TIMEOUT, || get("download?path=/master/log").1.to_string().contains("elected as the leader"))
    );
    let log = std::fs::read_to_string(testbed.path("logs/mesos-master.INFO")).unwrap();
    assert_eq!(get("read?path=/master/log&offset=2&length=9").1, json!({ "data": log[2..11], "offset": 2 }));
    assert!(get("read.json?path=/master/log&offset=-1").1["offset"].as_u64().unwrap() >= log.len() as u64);
    assert!(get("browse?path=/master").1[0]["mode"].as_str().unwrap().starts_with("-rw-"));
    assert!(get("debug").1["/master/log"].is_string());
    assert_eq!([get("read").0, get("read?path=/other").0], ["400", "404"]);
    assert_eq!(call(READ_LOG)["read_file"]["data"].as_str().unwrap().len(), 4);
    let listed = call(r#"{"type":"LIST_FILES","list_files":{"path":"/master"}}"#);
    assert_eq!(listed["list_files"]["file_infos"][0]["path"], "/master/log");
}

#[test]
fn only_writes_need_write_credentials() {
    let credentials = r#"--http_credentials={"credentials":[{"principal":"ops","secret":"pw"}]}"#;
    let (testbed, _master, address) = master(&["--authenticate_http_readwrite", credentials]);
    let call = |options: &[&str]| run(&testbed, curl(&testbed, &format!("{address}/api/v1"), options));
    for write in WRITES {
        assert_eq!([call(&["-d", write]).0, call(&["-d", write, "-u", "ops:pw"]).0], ["401", "200"], "{write}");
    }
    assert_eq!(call(&["-d", r#"{"type":"GET_WEIGHTS"}"#]).1["get_weights"]["weight_infos"][0]["role"], "eng");
    assert_eq!(call(&["-d", r#"{"type":"GET_LOGGING_LEVEL"}"#]).1["get_logging_level"]["level"], 1);
}

#[test]
fn other_local_users_only_read_cluster_views() {
    if !skip::needs_root() {
        return;
    }
    let (testbed, _master, address) = master(&[]);
    let as_nobody = |path: &str, options: &[&str]| {
        let mut command = curl(&testbed, &format!("{address}{path}"), options);
        command.current_dir("/").uid(65534).gid(65534);
        run(&testbed, command)
    };
    for call in WRITES.into_iter().chain([READ_LOG, r#"{"type":"GET_FLAGS"}"#]) {
        assert_eq!(as_nobody("/api/v1", &["-d", call]).0, "403", "{call}");
    }
    for path in ["/master/flags", "/files/read?path=/master/log"] {
        assert_eq!(as_nobody(path, &[]).0, "403", "{path}");
    }
    assert_eq!(as_nobody("/api/v1", &["-d", r#"{"type":"GET_STATE"}"#]).0, "200");
    let (status, state) = as_nobody("/state.json", &[]);
    assert_eq!((status.as_str(), &state["flags"]), ("200", &Value::Null));
}

#[test]
fn followers_redirect_every_route_of_the_leader() {
    let site = Site::new();
    let get = |n: usize, path: &str| run(&site.testbed, curl(&site.testbed, &format!("{}{path}", site.addresses[n]), &[]));
    let _follower = site.member(0);
    let spellings =
        ["/state.json", "/master/tasks.json?limit=1", "/api/v1", "/api/v1/scheduler", "/quota/a/b", "/roles.json"];
    for path in spellings {
        assert_eq!(get(0, path).0, "503", "{path}");
    }
    let _others = [1, 2].map(|n| site.member(n));
    site.healthy(3);
    site.transfer(1);
    assert!(site.testbed.eventually(TIMEOUT, || {
        get(1, "/metrics/snapshot").1["master/elected"] == 1.0 && get(0, "/state").0.contains(&site.addresses[1])
    }));
    let [on_follower, on_leader] = [0, 1].map(|n| get(n, "/help?format=json").1.as_array().unwrap().clone());
    let routes = on_leader.iter().filter(|route| !on_follower.contains(route));
    let routes: Vec<&str> = routes.map(|route| route["path"].as_str().unwrap()).collect();
    assert!(routes.contains(&"/master/weights"), "{routes:?}");
    // The routes for the web UI and for frameworks have no spelling without the prefix.
    let unprefixed = routes.iter().map(|path| path.strip_prefix("/master").expect(path));
    let for_ui = ["/actors", "/agent", "/framework", "/task-nodes", "/terminal", "/terminal/input", "/ui", "/ui/sections"];
    let unprefixed = unprefixed.filter(|path| {
        !for_ui.contains(path)
            && ![
                "/peer-frameworks",
                "/capacity",
                "/reservations",
                "/scheduler",
                "/stacks/teardown",
                "/stuck-actors",
                "/usage",
            ]
            .contains(path)
    });
    for path in routes.iter().copied().chain(unprefixed).chain(spellings) {
        assert_eq!(get(0, path).0, format!("307 http://{}{path}", site.addresses[1]));
    }
    for path in ["/health", "/master/health", "/master/flags", "/version", "/files/debug", "/registrar(1)/registry"] {
        assert_eq!(get(0, path).0, "200", "{path}");
    }
}

#[test]
fn shows_reservations_volumes_and_drains() {
    let (testbed, _master, address) = master(&[]);
    let _agent = testbed.agent(&address, "cpus:1;mem:256;disk:100", 1);
    let get = |path: &str| run(&testbed, curl(&testbed, &format!("{address}{path}"), &[])).1;
    let call = |kind: &str, member: Value| {
        let call = json!({ "type": kind, kind.to_lowercase(): member }).to_string();
        run(&testbed, curl(&testbed, &format!("{address}/api/v1"), &["-d", &call]))
    };
    let id = json!({ "value": get("/slaves")["slaves"][0]["id"] });
    let mut disk = json!({ "name": "disk", "type": "SCALAR", "scalar": { "value": 8 }, "role": "db", "reservation": {} });
    assert_eq!(call("RESERVE_RESOURCES", json!({ "agent_id": id, "resources": [disk] })).0, "202");
    disk["disk"] = json!({ "persistence": { "id": "v" }, "volume": { "container_path": "data", "mode": "RW" } });
    assert_eq!(call("CREATE_VOLUMES", json!({ "agent_id": id, "volumes": [disk] })).0, "202");
    assert_eq!(call("DRAIN_AGENT", json!({ "agent_id": id })).0, "200");
    assert!(testbed.eventually(TIMEOUT, || get("/state")["slaves"][0]["drain_info"]["state"] == "DRAINED"));
    let agent = &get("/slaves")["slaves"][0];
    assert_eq!(agent["reserved_resources"]["db"]["disk"], 8.0);
    assert_eq!(agent["reserved_resources_full"]["db"][0]["disk"], disk["disk"]);
    assert_eq!(agent["version"], "1.11.0");
    assert_eq!(call("GET_AGENTS", Value::Null).1["get_agents"]["agents"][0]["deactivated"], true);
    assert_eq!(get("/registrar(1)/registry")["slaves"]["slaves"][0]["drain_info"]["state"], "DRAINED");
}
