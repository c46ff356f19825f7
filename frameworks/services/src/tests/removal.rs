//! What a removal asks of the masters.

use mesos_framework::fetch::Fetched;

use super::*;

const KEY: &str = "removal:app";
const TEARDOWN: &str = "/master/stacks/teardown";
const DESTROY: &str = "/master/stacks/destroy";

impl Rig {
    fn removing(members: &str, destroys_data: bool) -> Rig {
        let mut rig = Rig::new();
        rig.up(&with_members(members)).unwrap();
        assert_eq!(rig.0.call("DELETE", &format!("/v1/stacks/app?destroy_data={destroys_data}"), Value::Null).0, 202);
        rig
    }

    /// Responds to the request for this route, and returns its body.
    fn respond(&mut self, route: &str, status: u16, text: &str) -> Value {
        assert_eq!(self.get("stacks/app")["state"], "stopping");
        let fetch = self.0.fetches[KEY].clone();
        assert_eq!(fetch.url, route);
        self.0.fetched(KEY, Ok(Fetched::new(status, text)));
        fetch.body.unwrap()
    }

    fn is_empty(&mut self) -> bool {
        self.get("stacks")["stacks"] == json!([]) && self.0.fetches.is_empty()
    }
}

#[test]
fn stack_is_listed_until_its_framework_and_records_are_gone() {
    let mut rig = Rig::removing("scheduler: true", true);
    let body = rig.respond(TEARDOWN, 409, "its tasks are being killed");
    assert_eq!(body, json!({ "name": "app", "role": "eng", "user": "www", "runs": "scheduler", "kept_secrets": [] }));
    let message = &rig.get("stacks/app")["services"][0]["message"];
    assert_eq!(message, "waiting for the masters to remove its framework: its tasks are being killed");
    assert!(rig.up(&with_members("")).unwrap_err().contains("being destroyed"));

    rig.0.advance(secs(1));
    rig.respond(TEARDOWN, 503, "no master leads");
    rig.0.fail_over();
    rig.respond(TEARDOWN, 200, "{}");
    rig.0.fail_over();
    rig.respond(DESTROY, 200, "{}");
    assert!(rig.is_empty());
}

#[test]
fn removal_without_consent_destroys_no_records() {
    for (members, runs) in [("scheduler: true", "scheduler"), ("framework: true\n    teardown: true", "framework")] {
        let mut rig = Rig::removing(members, false);
        assert_eq!(rig.respond(TEARDOWN, 200, "{}")["runs"], runs);
        assert!(rig.is_empty());
    }
}

#[test]
fn shared_framework_keeps_its_tasks() {
    assert!(Rig::removing("framework: true", true).is_empty());
}

#[test]
fn stop_keeps_the_tasks_of_the_framework() {
    let mut rig = Rig::new();
    rig.up(&with_members("scheduler: true")).unwrap();
    assert_eq!(rig.0.call("POST", "/framework/change", json!({ "id": "app", "change": "stop" })).0, 200);
    rig.0.fail_over();
    assert_eq!((rig.get("stacks/app")["state"].as_str(), rig.0.fetches.len()), (Some("down"), 0));
}

#[test]
fn deploy_ends_a_teardown() {
    let mut rig = Rig::removing("scheduler: true", false);
    rig.up(&with_members("scheduler: true")).unwrap();
    rig.0.fetched(KEY, Ok(Fetched::new(409, "its tasks are being killed")));
    rig.0.advance(secs(5));
    assert_eq!((rig.get("stacks/app")["state"].as_str(), rig.0.fetches.len()), (Some("starting"), 0));
}

#[test]
fn secrets_of_other_stacks_are_kept() {
    let mut rig = Rig::new();
    rig.up(&with_members("actors: true\n    secrets: {A: eng/own}")).unwrap();
    rig.up("{name: other, services: {web: {command: serve, secrets: {A: eng/shared}}}}").unwrap();
    rig.0.call("DELETE", "/v1/stacks/app?destroy_data=true", Value::Null);
    assert_eq!(rig.respond(DESTROY, 200, "{}")["kept_secrets"], json!(["eng/shared"]));
}

#[test]
fn records_of_a_removal_open() {
    let mut rig = Rig::new();
    rig.up(&with_members("scheduler: true\n    stateful: true\n    volume: 5")).unwrap();
    let records: BTreeMap<String, Value> = serde_json::from_str(include_str!("../../fixtures/removal-1.json")).unwrap();
    for (key, value) in records {
        rig.0.apply(|_, step| crate::storage::put(step, key, &value));
    }
    rig.0.fail_over();
    rig.respond(TEARDOWN, 200, "{}");
    rig.0.advance(secs(1));
    rig.respond(DESTROY, 200, "{}");
    assert_eq!(Vec::from_iter(rig.0.stored().bytes("destroy/").map(|(id, _)| id)), ["app.web.0.bfeb770126e7-1"]);
}
