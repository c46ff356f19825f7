//! The agent's operator API and legacy endpoints, called with curl.

use std::os::unix::process::CommandExt;

use mesos_conformance::skip;
use mesos_v1::{Enumeration, agent as v1, pb};
use serde_json::json;

use super::*;

pub(super) const JSON: &str = "-HContent-Type: application/json";
pub(super) const DAEMON: u32 = 1;
pub(super) const NOBODY: u32 = 65534;

pub(super) fn call_body(kind: &str, member: &Value) -> String {
    json!({ "type": kind, kind.to_lowercase(): member }).to_string()
}

/// A client of the agent, optionally as another user.
pub(super) struct Curl<'a>(pub(super) &'a Site, pub(super) Option<u32>);

impl Curl<'_> {
    pub(super) fn start(&self, path: &str, options: &[&str]) -> Program {
        let url = format!("http://127.0.0.1:{}{path}", self.0.port);
        let mut command = self.0.testbed.command_at("curl", &["-sN", "--noproxy", "*", "-w%{stderr}%{http_code}", &url]);
        command.args(options);
        if let Some(uid) = self.1 {
            command.uid(uid).gid(uid);
        }
        self.0.testbed.launch(command)
    }

    pub(super) fn send(&self, path: &str, options: &[&str]) -> (u16, String) {
        let ended = self.start(path, options).wait(TIMEOUT);
        (ended.stderr.parse().unwrap(), ended.stdout)
    }

    pub(super) fn call(&self, kind: &str, member: &Value) -> (u16, String) {
        self.send("/api/v1", &[JSON, "-d", &call_body(kind, member)])
    }

    /// The member of a successful response.
    #[track_caller]
    pub(super) fn ok(&self, kind: &str, member: &Value) -> Value {
        let (status, body) = self.call(kind, member);
        assert_eq!(status, 200, "{kind}: {body}");
        serde_json::from_str::<Value>(&body).unwrap_or_default()[kind.to_lowercase()].take()
    }
}

#[test]
fn state_in_every_spelling_and_encoding() {
    let site = Site::new(&[]);
    let (_agent, curl) = (site.agent("--max_completed_executors_per_framework=1"), Curl(&site, None));
    for id in ["evicted", "done"] {
        site.run(id, TaskInfo::command("true"));
        site.until("the framework completes", || {
            site.get("/state")["completed_frameworks"][0]["completed_executors"][0]["completed_tasks"][0]["id"] == id
        });
    }
    site.start("web", WAITS);
    for prefix in ["", "/slave(1)", "/agent"] {
        for suffix in ["", ".json"] {
            let state = site.get(&format!("{prefix}/state{suffix}"));
            assert_eq!((&state["version"], &state["flags"]["hostname"]), (&json!("1.11.0"), &json!("host-1")));
            assert_eq!(state["unreserved_resources_full"][0]["name"], "cpus");
            assert_eq!(state["frameworks"][0]["executors"][0]["tasks"][0]["state"], "TASK_RUNNING");
            assert_eq!(state["frameworks"][0]["completed_executors"][0]["id"], "done");
            assert_eq!(state["completed_frameworks"], json!([]));
        }
        for path in ["flags", "health", "containers", "monitor/statistics", "monitor/statistics.json", "containerizer/debug"]
        {
            assert_eq!(curl.send(&format!("{prefix}/{path}"), &[]).0, 200, "{prefix}/{path}");
        }
        assert!(curl.send(&format!("{prefix}/api/v1"), &[JSON, "-d", r#"{"type":"GET_HEALTH"}"#]).1.contains("true"));
    }
    assert!(curl.send("/state?jsonp=show", &[]).1.starts_with("show({"));
    for (kind, pointer, expected) in [
        ("GET_HEALTH", "/healthy", json!(true)),
        ("GET_VERSION", "/version_info/version", json!("1.11.0")),
        ("GET_LOGGING_LEVEL", "/level", json!(0)),
        ("GET_AGENT", "/agent_info/id/value", json!(site.agent_id())),
        ("GET_FRAMEWORKS", "/frameworks/0/framework_info/name", json!("test")),
        ("GET_EXECUTORS", "/completed_executors/0/executor_info/executor_id/value", json!("done")),
        ("GET_TASKS", "/completed_tasks/0/state", json!("TASK_FINISHED")),
        ("GET_STATE", "/get_tasks/launched_tasks/0/task_id/value", json!("web")),
        ("GET_CONTAINERS", "/containers/0/executor_id/value", json!("web")),
        ("GET_OPERATIONS", "", json!({})),
        ("GET_RESOURCE_PROVIDERS", "", json!({})),
    ] {
        assert_eq!(curl.ok(kind, &Value::Null).pointer(pointer), Some(&expected), "{kind}");
        let call = v1::Call { r#type: v1::call::Type::from_name(kind), ..Default::default() };
        fs::write(site.testbed.path("call"), pb::encode(&call)).unwrap();
        let headers = ["-HContent-Type: application/x-protobuf", "-HAccept: application/x-protobuf"];
        curl.send("/api/v1", &[headers[0], headers[1], "--data-binary", "@call", "-oresponse"]);
        let response: v1::Response = pb::decode(&fs::read(site.testbed.path("response")).unwrap()).unwrap();
        mesos_v1::Message::check(&response).unwrap();
        let response: Value = serde_json::from_slice(&mesos_v1::json::encode(&response)).unwrap();
        assert_eq!(response[kind.to_lowercase()].pointer(pointer), Some(&expected), "{kind}");
    }
    let metrics = curl.ok("GET_METRICS", &Value::Null);
    for (name, value) in
        [("cpus_total", 100.0), ("mem_used", 32.0), ("cpus_percent", 0.001), ("gpus_revocable_percent", 0.0)]
    {
        let metric = metrics["metrics"].as_array().unwrap().iter().find(|metric| metric["name"] == format!("slave/{name}"));
        assert_eq!(metric.unwrap()["value"], value, "{name}");
    }
    assert_eq!(site.get("/metrics/snapshot")["containerizer/fetcher/task_fetches_failed"], 0.0);
    assert!(curl.call("GET_FLAGS", &Value::Null).1.contains("host-1"));
    curl.ok("SET_LOGGING_LEVEL", &json!({ "level": 1, "duration": { "nanoseconds": 60_000_000_000u64 } }));
    assert_eq!(curl.ok("GET_LOGGING_LEVEL", &Value::Null)["level"], 1);

    let records = ["-HContent-Type: application/recordio", "-HMessage-Content-Type: application/json"];
    for (options, status) in [
        (&[][..], 405),
        (&["-d{}"], 415),
        (&[JSON, "-d{"], 400),
        (&[JSON, r#"-d{"type":"READ_FILE"}"#], 400),
        (&[JSON, "-HAccept: text/plain", r#"-d{"type":"GET_HEALTH"}"#], 406),
        (&[records[0], "-dx"], 400),
        (&[records[0], records[1], "-d99999999\n"], 400),
        (&[records[0], records[1], "-d9\n{"], 400),
        (&[records[0], records[1], "-d21\n{\"type\":\"GET_HEALTH\"}"], 415),
    ] {
        assert_eq!(curl.send("/api/v1", options).0, status, "{options:?}");
    }
}

#[test]
fn serves_files() {
    let site = Site::new(&[]);
    let (_agent, curl) = (site.agent("--log_dir=logs"), Curl(&site, None));
    site.run("a", TaskInfo::command("umask 027; mkdir d; seq 50000 >'d/n;\"'; ln -s loop loop; ln -s .. up"));
    let (sandbox, contents) = (site.sandbox("a").display().to_string(), site.file("a", "d/n;\""));
    let paths = site.get("/files/debug");
    let (short, real) = paths.as_object().unwrap().iter().find(|(path, _)| path.starts_with("/frameworks/")).unwrap();
    assert_eq!(*real, sandbox);
    let user = nix::unistd::User::from_uid(nix::unistd::geteuid()).unwrap().unwrap().name;
    for (directory, suffix) in [(&sandbox, ""), (short, ".json")] {
        let (entry, path) =
            (&site.get(&format!("/files/browse{suffix}?path={directory}/d/"))[0], format!("{directory}/d/n;\""));
        assert_eq!(json!([entry["path"], entry["mode"], entry["uid"]]), json!([path, "-rw-r-----", user]));
        let query = format!("{suffix}?path={directory}/d/n%3B%22");
        assert_eq!(site.get(&format!("/files/read{query}&offset=-1"))["offset"], contents.len());
        let (_, download) = curl.send(&format!("/files/download{query}"), &["-i"]);
        let (head, body) = download.split_once("\r\n\r\n").unwrap();
        assert!(body == contents && head.contains("attachment; filename=n__"), "{head}");
        let read = curl.ok("READ_FILE", &json!({ "path": path, "offset": 2, "length": 3 }));
        assert_eq!(read, json!({ "size": contents.len(), "data": "Mgoz" }));
        assert_eq!(curl.ok("LIST_FILES", &json!({ "path": format!("{directory}/d") }))["file_infos"][0]["path"], path);
    }
    for (file, status) in [("d", 400), ("loop", 400), ("up", 403), ("none", 404), ("%00", 404), (&"x".repeat(300), 404)] {
        assert_eq!(curl.send(&format!("/files/download?path={short}/{file}"), &[]).0, status, "{file}");
    }
    assert!(curl.send("/files/download?path=/slave/log", &[]).1.contains("registered"));
}

#[test]
fn other_users_see_no_secrets() {
    let Some(site) = skip::needs_root().then(|| Site::new(&[])) else { return };
    let _agent = site.agent("--log_dir=logs");
    site.run("a", TaskInfo::command("echo $KEY").env("KEY", "s3cret").user("daemon"));
    let (owner, other, sandbox) = (Curl(&site, Some(DAEMON)), Curl(&site, Some(NOBODY)), site.sandbox("a"));
    assert!(Curl(&site, None).call("GET_STATE", &Value::Null).1.contains("s3cret"));
    for (status, body) in [other.call("GET_STATE", &Value::Null), other.send("/slave(1)/state.json", &[])] {
        assert!(status == 200 && !body.contains("s3cret") && !body.contains("log_dir"), "{body}");
    }
    for (curl, status) in [(&owner, 200), (&other, 403)] {
        assert_eq!(curl.call("LIST_FILES", &json!({ "path": sandbox })).0, status);
        assert_eq!(curl.call("READ_FILE", &json!({ "path": sandbox.join("stdout"), "offset": 0 })).0, status);
        assert_eq!(curl.send(&format!("/files/download.json?path={}/stdout", sandbox.display()), &[]).0, status);
    }
    for path in ["/slave(1)/flags", "/files/debug.json", "/files/read?path=/slave/log", "/agent/containerizer/debug"] {
        assert_eq!(owner.send(path, &[]).0, 403, "{path}");
    }
    for kind in ["GET_FLAGS", "SET_LOGGING_LEVEL", "PRUNE_IMAGES"] {
        assert_eq!(owner.call(kind, &json!({ "level": 1, "duration": { "nanoseconds": 1 } })).0, 403, "{kind}");
    }
}
