//! The load balancer and DNS in front of Marathon.

use std::{
    collections::BTreeSet,
    fs,
    sync::mpsc::{RecvTimeoutError, channel},
    thread,
    time::Duration,
};

use hickory_server::proto::rr::RecordType;
use mesos_conformance::{TIMEOUT, Testbed, docker, http, image::Image, skip};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

use super::{dns, haproxy::start_lb};
use crate::chronos::{RESOURCES, curl, follow, testbed};

/// These tests use the default ports, in a network namespace of their own.
pub(super) fn isolated_testbed() -> Option<Testbed> {
    skip::needs_program("haproxy").and(skip::needs_program("python3"))?;
    testbed().filter(|_| docker::isolate())
}

fn page() -> String {
    http::get("127.0.0.1:9000", "/", TIMEOUT)
        .map_or_else(|error| error.to_string(), |answer| format!("{} {}", answer.status, answer.body.trim()))
}

#[test]
fn manual_works_and_local_keeps_its_state() {
    let Some(testbed) = isolated_testbed() else { return };
    let start = || {
        let mut local = testbed.start(&["local", "--marathon", "--chronos", "--work_dir", "state", RESOURCES]);
        local.wait_for("Ctrl-C", TIMEOUT);
        local
    };
    let local = start();
    let _lb = testbed.start(&[
        "lb",
        "--marathon",
        "http://localhost:8080",
        "--group",
        "external",
        "--haproxy-config",
        "haproxy.cfg",
    ]);
    let mut server = testbed.start(&["dns", "--port", "8053"]);
    server.wait_for("dns at", TIMEOUT);
    assert!(follow(&testbed, "docs/service-discovery.md").ends_with("hello\n"));
    let records = || dns::values(&dns::over_udp(8053, "_web._tcp.marathon.mesos.", RecordType::SRV));
    assert!(testbed.eventually(TIMEOUT, || records().len() == 2), "{:?}", records());
    for record in records() {
        assert!(curl(&testbed, &[&format!("localhost:{}", record.split(' ').nth(2).unwrap())]).ends_with("hello\n"));
    }
    let twin = r#"{"id": "twin", "cmd": "true", "instances": 0, "portDefinitions": [{"port": 0}],
        "labels": {"HAPROXY_GROUP": "external", "HAPROXY_0_PORT": "9000", "HAPROXY_0_COLOUR": "red"}}"#;
    curl(&testbed, &["-H", "Content-Type: application/json", "localhost:8080/v2/apps", "-d", twin]);
    let why = testbed.run(&["why", "app", "twin"], TIMEOUT).stdout;
    assert!(why.contains("conflicts with /web") && why.contains("ignoring the label \"HAPROXY_0_COLOUR\""), "{why}");
    let status = || testbed.run(&["status", "twin"], TIMEOUT).stdout;
    assert!(testbed.eventually(TIMEOUT, || status().contains("port 0 conflicts with /web")), "{}", status());
    curl(
        &testbed,
        &["localhost:4400/scheduler/iso8601", "-d", r#"{"name": "kept", "schedule": "@yearly", "command": "true"}"#],
    );

    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(TIMEOUT).status, 0);
    assert!(
        testbed.run(&["local", "--work_dir=state", "--masters=3"], TIMEOUT).stderr.contains("was created with --masters 1")
    );
    let _local = start();
    assert!(testbed.eventually(TIMEOUT, || page() == "200 hello"), "{}", page());
    assert!(testbed.run(&["job", "list"], TIMEOUT).stdout.contains("kept"));
}

/// Answers with its version, and dies at once on SIGTERM.
const SERVER: &str = r#"
import os, socket
listener = socket.create_server(("127.0.0.1", int(os.environ["PORT0"])))
while True:
    try:
        with listener.accept()[0] as client:
            client.recv(4096)
            client.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 2\r\n\r\n" + os.environb[b"VERSION"])
    except OSError:
        pass
"#;

#[test]
fn rolling_upgrade_and_scaling_lose_no_request() {
    let in_place = json!({"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0});
    assert_no_request_is_lost(json!({}), &[("v2", 3, in_place), ("v2", 1, Value::Null), ("v3", 1, Value::Null)]);
}

#[test]
fn requests_are_retried_if_instances_are_not_drained() {
    let in_place = json!({"minimumHealthCapacity": 0.5, "maximumOverCapacity": 0});
    assert_no_request_is_lost(json!({"MARATHON_DRAIN_SECONDS": "0"}), &[("v2", 3, in_place)]);
}

/// Starts three instances of `v1`, and makes each change of the version, the instances and the strategy under load.
fn assert_no_request_is_lost(labels: Value, changes: &[(&str, u32, Value)]) {
    let Some(testbed) = isolated_testbed() else { return };
    let _cluster = testbed.local(1, &["--marathon", RESOURCES]);
    let _lb = start_lb(&testbed, "127.0.0.1:8080", &[]);
    fs::write(testbed.path("server.py"), SERVER).unwrap();
    let deploy = |version: &str, instances: u32, strategy: Value| {
        let app = json!({
            "id": "web", "cmd": format!("exec python3 -S {}", testbed.path("server.py").display()), "env": {"VERSION": version},
            "cpus": 0.1, "mem": 32, "instances": instances, "portDefinitions": [{"port": 9000}], "upgradeStrategy": strategy,
            "healthChecks": [{"protocol": "HTTP", "intervalSeconds": 1}], "labels": labels,
        });
        fs::write(testbed.path("web.json"), app.to_string()).unwrap();
        let deployed = testbed.run(&["app", "deploy", "web.json"], TIMEOUT);
        assert_eq!(deployed.status, 0, "{deployed:?}");
    };
    deploy("v1", 3, Value::Null);
    assert!(testbed.eventually(TIMEOUT, || page() == "200 v1"), "{}", page());

    let (running, stopped) = channel::<()>();
    let client = thread::spawn(move || {
        let mut pages = Vec::new();
        while stopped.recv_timeout(Duration::from_millis(3)) == Err(RecvTimeoutError::Timeout) {
            pages.push(page());
        }
        pages.push(page());
        pages
    });
    changes.iter().for_each(|(version, instances, strategy)| deploy(version, *instances, strategy.clone()));
    drop(running);
    let pages = client.join().unwrap();
    println!("{} requests", pages.len());
    let versions = changes.iter().map(|(version, ..)| *version).chain(["v1"]);
    assert_eq!(BTreeSet::from_iter(pages), versions.map(|version| format!("200 {version}")).collect());
}

#[test]
fn mapped_port_of_a_container_answers_on_its_service_port() {
    let Some(testbed) = isolated_testbed() else { return };
    let (Some(engine), Some(image)) = (docker::Engine::with_bridge(&testbed), Image::busybox()) else { return };
    engine.load("busybox", &image);
    let flags = engine.agent_flags();
    let _cluster = testbed.local(1, &[&["--marathon", RESOURCES][..], &flags.each_ref().map(String::as_str)].concat());
    let _lb = start_lb(&testbed, "http://localhost:8080", &[]);
    let app = r#"{"id":"webserver","cmd":"echo hello > /index.html; httpd -f -h / -p 8080","cpus":0.5,"mem":64.0,"instances":1,
        "container":{"type":"DOCKER","docker":{"image":"busybox","network":"BRIDGE",
        "portMappings":[{"containerPort":8080,"hostPort":0,"servicePort":9000,"protocol":"tcp"}]}}}"#;
    let created = curl(&testbed, &["-H", "Content-Type: application/json", "http://localhost:8080/v2/apps", "-d", app]);
    assert!(created.starts_with("HTTP/1.1 201"), "{created}");
    assert!(testbed.eventually(TIMEOUT, || page() == "200 hello"), "{}", page());
}

#[test]
fn bridged_apps_are_checked_resolved_and_balanced() {
    let has_plugins = skip::needs_program("/usr/lib/cni/bridge").and(skip::needs_program("iptables")).is_some();
    let Some(testbed) = has_plugins.then(isolated_testbed).flatten() else { return };
    let mut local = testbed.start(&["local", "--marathon", RESOURCES]);
    local.wait_for("Ctrl-C", TIMEOUT);
    let _lb = testbed.start(&[
        "lb",
        "--marathon",
        "http://localhost:8080",
        "--group",
        "external",
        "--haproxy-config",
        "haproxy.cfg",
    ]);
    let mut server = testbed.start(&["dns", "--port", "8053"]);
    server.wait_for("dns at", TIMEOUT);
    let app = json!({
        "id": "web", "cmd": "echo hello > index.html; exec python3 -m http.server 80", "instances": 2, "cpus": 0.1, "mem": 32,
        "networks": [{ "mode": "container/bridge" }],
        "container": { "type": "MESOS", "portMappings": [{ "containerPort": 80, "hostPort": 0, "servicePort": 9000 }] },
        "healthChecks": (["HTTP", "MESOS_HTTP"].map(|protocol| json!({ "protocol": protocol, "intervalSeconds": 1 }))),
        "labels": { "HAPROXY_GROUP": "external" },
    });
    curl(&testbed, &["-H", "Content-Type: application/json", "localhost:8080/v2/apps", "-d", &app.to_string()]);
    let shown =
        || serde_json::from_str::<Value>(&http::get("127.0.0.1:8080", "/v2/apps/web", TIMEOUT).unwrap().body).unwrap();
    assert!(testbed.eventually(TIMEOUT, || shown()["app"]["tasksHealthy"] == 2), "{:#}", shown());
    assert!(testbed.eventually(TIMEOUT, || page() == "200 hello"), "{}", page());
    let tasks = shown()["app"]["tasks"].take();
    let addresses =
        BTreeSet::from([0, 1].map(|task| tasks[task]["ipAddresses"][0]["ipAddress"].as_str().unwrap().to_owned()));
    assert!(addresses.len() == 2 && addresses.iter().all(|ip| ip.starts_with("172.31.25")), "{addresses:?}");
    let resolved = || BTreeSet::from_iter(dns::values(&dns::over_udp(8053, "web.marathon.mesos.", RecordType::A)));
    assert!(testbed.eventually(TIMEOUT, || resolved() == addresses), "{:?}", resolved());
    // Unlike a kill, this frees the addresses.
    local.signal(Signal::SIGTERM);
    assert_eq!(local.wait(TIMEOUT).status, 0);
}
