//! Stacks without authentication: consent, status, and upgrades to a package that has a password by default.

use mesos_driver::access::Approver;
use mesos_framework::plan::{Consent, Plan};

use super::*;
use crate::{api::up::up, model::UpRequest};

/// Version 1 has no option `auth`, and in version 2 it is off by default. Version 3 turns it on, and requires `size`.
fn with_versions_of_app() -> Rig {
    let package = |version: u32, options: &str, auth: &str| {
        let head = format!("package: {{version: '{version}', description: A database}}\noptions: {{{options}}}\n");
        format!("{head}security: {{auth: {auth}}}\n{}", with_members(""))
    };
    let auth = |default: bool| format!("auth: {{type: boolean, default: {default}, change: while_down}}");
    let size = "size: {type: integer, default: 7}";
    let files = json!({
        "1.yaml": package(1, size, "false"),
        "2.yaml": package(2, &format!("{}, {size}", auth(false)), "'{{ options.auth }}'"),
        "3.yaml": package(3, &format!("{}, size: {{type: integer}}", auth(true)), "'{{ options.auth }}'"),
    });
    let mut rig = Rig::new();
    assert_eq!(rig.0.call("PUT", "/v1/repositories/mine", json!({ "origin": "here", "files": files })).0, 200);
    rig
}

impl Rig {
    /// Whether a request needs `--yes`, if the scheduler has this address.
    fn needs_consent(&mut self, leader: &str, request: Value) -> bool {
        let request = UpRequest { dry_run: true, ..serde_json::from_value(request).unwrap() };
        let http = Request::get("/v1/stacks");
        let approver = Approver::default();
        let mut call = Call::new(&http, &[], &approver);
        call.leader = leader;
        let effects: Plan = self.0.apply(|services, step| up(services, &call, request, step)).unwrap().effects;
        effects.needs(Consent::Yes)
    }

    fn run_app(&mut self, request: Value) {
        self.send(request).unwrap();
        let task = self.0.offer("a", "cpus:1;mem:1024").remove(0).task_id;
        self.0.update(&task, TaskState::Running);
        self.0.advance(secs(10));
    }

    fn problems(&mut self) -> Vec<Value> {
        let listed = self.0.call("GET", "/framework/list?attention=true", Value::Null).1;
        listed["rows"].as_array().unwrap().iter().map(|row| row["problem"].clone()).collect()
    }
}

const LOCAL: &str = "127.0.0.1:7080";
const REMOTE: &str = "192.0.2.1:7080";

#[test]
fn databases_have_passwords_by_default() {
    for package in ["redis", "mongodb", "kafka", "rabbitmq", "zookeeper"] {
        let mut rig = Rig::new();
        assert_eq!(rig.get(&format!("packages/{package}"))["options"]["auth"]["default"], true, "{package}");
        assert!(!rig.needs_consent(REMOTE, json!({ "package": package })), "{package}");
    }
}

#[test]
fn open_package_needs_consent_beyond_loopback() {
    let mut rig = Rig::new();
    assert!(rig.needs_consent(REMOTE, json!({ "package": "dask" })));
    assert!(!rig.needs_consent(LOCAL, json!({ "package": "dask" })));
    assert!(rig.needs_consent(LOCAL, json!({ "package": "yarn", "options": { "hdfs": "" } })));
    rig.send(json!({ "package": "dask" })).unwrap();
    assert!(!rig.needs_consent(REMOTE, json!({ "package": "dask", "options": { "workers": 5 } })));
}

#[test]
fn own_words_consent_to_an_open_stack() {
    let mut rig = Rig::new();
    assert!(!rig.needs_consent(REMOTE, json!({ "package": "zookeeper", "options": { "auth": "false" } })));
    assert!(!rig.needs_consent(REMOTE, json!({ "source": with_members("") + "security: {auth: false}" })));
}

#[test]
fn upgrade_keeps_an_old_default() {
    for version in ["1", "2"] {
        let mut rig = with_versions_of_app();
        rig.run_app(json!({ "package": "app", "version": version }));
        assert_eq!(rig.problems(), ["open"]);
        assert_eq!(rig.get("ui/stacks/app/1")["lasting"], json!({ "auth": false }));
        assert!(!rig.needs_consent(REMOTE, json!({ "package": "app" })));
        rig.send(json!({ "package": "app" })).unwrap();
        rig.0.fail_over();
        let stack = rig.get("stacks/app");
        assert_eq!(json!([stack["version"], stack["options"]]), json!(["3", { "auth": false, "size": 7 }]));
        let refusal = rig.send(json!({ "package": "app", "options": { "auth": null } })).unwrap_err();
        assert!(refusal.contains("mesos service down app"), "{refusal}");
    }
}

#[test]
fn new_stack_gets_the_new_default() {
    let mut rig = with_versions_of_app();
    rig.run_app(json!({ "package": "app", "options": { "size": 1 } }));
    assert_eq!(rig.get("stacks/app")["options"]["auth"], true);
    assert!(rig.problems().is_empty());
    assert_eq!(rig.send(json!({ "package": "app" })), Ok(json!([])));
}
