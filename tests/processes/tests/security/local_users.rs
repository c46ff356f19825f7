//! What the other users of a host may do over HTTP on loopback.

use std::{
    fs,
    os::unix::{fs::PermissionsExt, process::CommandExt},
};

use mesos_conformance::{Program, TIMEOUT, Testbed, http, ports, skip};
use serde_json::{Value, json};

const DAEMON: u32 = 1;
const NOBODY: u32 = 65534;
const NO_ACCOUNT: u32 = 54321;

fn testbed() -> Option<Testbed> {
    let testbed = skip::needs_root().then(Testbed::default)?;
    for directory in ["", "tmp"] {
        fs::set_permissions(testbed.path(directory), fs::Permissions::from_mode(0o711)).unwrap();
    }
    Some(testbed)
}

/// Sends a request from a process of the user `uid`. Returns the status and the whole response.
fn send(testbed: &Testbed, uid: u32, address: &str, head: &str, body: &str) -> (u16, String) {
    let request = format!("{head}\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let script = "exec 3<>/dev/tcp/${0/://}; printf %s \"$1\" >&3; cat <&3";
    let mut command = testbed.command_at("bash", &["-c", script, address, &request]);
    command.uid(uid).gid(uid);
    let ended = testbed.launch(command).wait(TIMEOUT);
    (ended.stdout.split(' ').nth(1).expect(&ended.stderr).parse().unwrap(), ended.stdout)
}

fn get(testbed: &Testbed, uid: u32, address: &str, path: &str) -> (u16, String) {
    send(testbed, uid, address, &format!("GET {path} HTTP/1.1"), "")
}

/// Starts a master through the program `wrapper`.
fn master(testbed: &Testbed, wrapper: &[&str], flags: &[&str]) -> (Program, String) {
    let (mesos, port) = (testbed.mesos(), ports::free().to_string());
    let words = [wrapper, &[&mesos, "master", "--registry=in_memory", "--port", &port], flags].concat();
    let mut master = testbed.launch(testbed.command_at(words[0], &words[1..]));
    master.wait_for("master at", TIMEOUT);
    (master, format!("127.0.0.1:{port}"))
}

#[test]
fn users_read_and_kill_only_their_own_tasks() {
    let Some(testbed) = testbed() else { return };
    let (_local, master) = testbed.local(1, &[]);
    let command = "umask 077; echo s3cret >private; echo ready; sleep 600";
    let mut run = testbed.start(&["run", "--master", &master, "--user", "daemon", command]);
    run.wait_for("ready\n", TIMEOUT);
    let task = &testbed.json(&["tasks", "--master", &master]).unwrap()["tasks"][0];
    let [id, framework, agent] = ["id", "framework_id", "agent_address"].map(|field| task[field].as_str().unwrap());
    let sandbox = format!("/frameworks/{framework}/executors/{id}/runs/latest");
    let (read, browse) = (format!("/files/read?offset=0&path={sandbox}/private"), format!("/files/browse?path={sandbox}"));
    let kill = |uid| send(&testbed, uid, &master, "POST /master/kill HTTP/1.1", &json!({ "task_id": id }).to_string());
    for uid in [NOBODY, NO_ACCOUNT] {
        for (status, response) in [get(&testbed, uid, agent, &read), get(&testbed, uid, agent, &browse), kill(uid)] {
            let names_ways_in = ["group mesos", "credentials", "--trust_loopback"].iter().all(|way| response.contains(way));
            assert!(status == 403 && names_ways_in, "{response}");
        }
    }
    for uid in [0, DAEMON] {
        assert!(get(&testbed, uid, agent, &read).1.contains("s3cret"));
        assert!(get(&testbed, uid, agent, &browse).1.contains("private"));
    }
    assert!(run.runs());
    assert_eq!(kill(DAEMON).0, 200);
    assert_ne!(run.wait(TIMEOUT).status, 0);
    assert_eq!([DAEMON, NOBODY].map(|uid| get(&testbed, uid, agent, &read).0), [200, 403], "after the task has ended");
}

#[test]
fn users_read_only_their_own_archived_logs() {
    let Some(testbed) = testbed() else { return };
    let (_master, master) = testbed.master();
    let port = ports::free().to_string();
    let _agent = testbed.start(&["agent", "--master", &master, "--port", &port, "--work_dir=work", "--log_archive=."]);
    let run = testbed.run(&["run", "--master", &master, "--user", "daemon", "echo s3cret"], TIMEOUT);
    assert_eq!(run.status, 0, "{}", run.stderr);
    let task = &testbed.json(&["tasks", "--all", "--master", &master]).unwrap()["tasks"][0];
    let path = format!("/files/archive?file=stdout&task_id={}", task["id"].as_str().unwrap());
    let read = |uid| get(&testbed, uid, &format!("127.0.0.1:{port}"), &path);
    assert!(testbed.eventually(TIMEOUT, || read(DAEMON).1.contains("s3cret")), "{:?}", read(DAEMON));
    assert_eq!([0, NOBODY, NO_ACCOUNT].map(|uid| read(uid).0), [200, 403, 403]);
}

#[test]
fn all_routes_but_views_and_metrics_are_closed() {
    let Some(testbed) = testbed() else { return };
    let (_master, master) = testbed.master();
    let port = ports::free();
    let _agent = testbed.agent_at(port, &master, "cpus:1;mem:64", 1);
    let open = "/master/api/v1 /master/state-summary /master/api/v1/scheduler \
                /containers /files/browse /files/read /health /help /master /master/frameworks /master/kill /master/masters \
                /master/offers /master/redirect /master/slaves /master/state /master/tasks /metrics /metrics/snapshot /redirect \
                /slave(1)/containers /slave(1)/state /state /system/stats.json /version \
                /api/v1 /files/archive /files/download /monitor/statistics \
                /api/v1/executor /master/maintenance/schedule /master/maintenance/status /master/quota \
                /master/roles /master/trusted-frameworks /master/weights /master/why \
                /inspect/watch /master/agent /master/framework /master/ui /master/ui/sections /master/peer-frameworks \
                /master/capacity /master/reservations /ready /task-calls /task-nodes /ui";
    for address in [master, format!("127.0.0.1:{port}")] {
        let help: Value = serde_json::from_str(&http::get(&address, "/help?format=json", TIMEOUT).unwrap().body).unwrap();
        let routes = help.as_array().unwrap();
        assert!(routes.len() > 25, "{help}");
        for path in routes.iter().map(|route| route["path"].as_str().unwrap()) {
            let (status, response) = get(&testbed, NOBODY, &address, path);
            assert_eq!(status != 403, open.split(' ').any(|open| open == path), "{path}: {response}");
        }
    }
}

#[test]
fn credentials_or_the_flag_give_full_access() {
    let Some(testbed) = testbed() else { return };
    let (_trusting, address) = master(&testbed, &[], &["--trust_loopback"]);
    assert_eq!(get(&testbed, NOBODY, &address, "/inspect/tree").0, 200);
    let credentials = r#"--http_credentials={"credentials":[{"principal":"ops","secret":"pw"}]}"#;
    let (_master, address) = master(&testbed, &[], &["--authenticate_http_readwrite", credentials]);
    let with = |encoded| {
        send(&testbed, NOBODY, &address, &format!("GET /inspect/tree HTTP/1.1\r\nAuthorization: Basic {encoded}"), "").0
    };
    assert_eq!([with("b3BzOnB3"), with("b3BzOm5v"), get(&testbed, NOBODY, &address, "/inspect/tree").0], [200, 401, 403]);
}

#[test]
fn group_members_have_full_access() {
    let Some(testbed) = testbed() else { return };
    if testbed.launch(testbed.command_at("unshare", &["--mount", "true"])).wait(TIMEOUT).status != 0 {
        return skip::skip("needs a mount namespace, to give the master its own /etc/group");
    }
    fs::write(testbed.path("group"), "mesos:x:4242:daemon\n").unwrap();
    let script = "mount --no-mtab --bind group /etc/group && exec \"$0\" \"$@\"";
    let (_master, address) = master(&testbed, &["unshare", "--mount", "--propagation=private", "sh", "-c", script], &[]);
    assert_eq!([DAEMON, NOBODY].map(|uid| get(&testbed, uid, &address, "/inspect/tree").0), [200, 403]);
}
