//! A change applies only while the plan that its caller has seen still holds.

use mesos_framework::plan::{Consent, OUTDATED_STATUS, Plan};

use super::*;

const WEB: &str = "name: shop\nservices: {web: {command: serve}}";
const WITH_WORKER: &str = "name: shop\nservices: {web: {command: serve}, worker: {command: work}}";

impl Rig {
    fn plan_of(&mut self, source: &str) -> Plan {
        let (_, mut reply) = self.0.call("POST", "/v1/stacks", json!({ "source": source, "dry_run": true }));
        serde_json::from_value(reply["effects"].take()).unwrap()
    }

    /// Returns the status.
    fn up_if(&mut self, source: &str, plan: &Plan) -> u16 {
        self.0.call("POST", &format!("/v1/stacks?if_plan={}", plan.digest()), json!({ "source": source })).0
    }
}

#[test]
fn service_that_is_added_after_the_plan_is_not_stopped() {
    let mut rig = Rig::new();
    rig.up(WEB).unwrap();
    let update = WEB.replace("serve}", "serve --fast}");
    let seen = rig.plan_of(&update);
    assert!(!seen.needs(Consent::Yes));

    rig.up(WITH_WORKER).unwrap();
    assert_eq!(rig.up_if(&update, &seen), OUTDATED_STATUS);
    assert_eq!(rig.get("stacks/shop")["revision"], 2);

    let current = rig.plan_of(&update);
    assert!(current.needs(Consent::Yes));
    assert_eq!(rig.up_if(&update, &current), 200);
}

#[test]
fn dry_run_of_a_rollback_changes_nothing() {
    let mut rig = Rig::new();
    rig.up(WEB).unwrap();
    rig.up(WITH_WORKER).unwrap();
    let (_, plan) = rig.0.call("POST", "/v1/stacks/shop/rollback", json!({ "revision": 1, "dry_run": true }));
    assert_eq!(plan["changes"], json!(["go from revision 2 to revision 1", "stop worker"]));
    assert_eq!(rig.get("stacks/shop")["revision"], 2);
}

#[test]
fn omitted_job_and_fewer_backups_need_consent() {
    let stack =
        |members: &str| format!("name: shop\nservices: {{db: {{command: serve, stateful: true, volume: 1, {members}}}}}");
    let job = "jobs: {report: {command: date, schedule: '@daily'}}";
    let backup = |keep: u32| format!("backup: {{to: /backups, schedule: '@daily', keep: {keep}}}");
    let mut rig = Rig::new();
    rig.up(&stack(&format!("{job}, {}", backup(7)))).unwrap();
    assert!(!rig.plan_of(&stack(&format!("{job}, {}", backup(8)))).needs(Consent::Yes));
    assert!(rig.plan_of(&stack(&format!("{job}, {}", backup(1)))).needs(Consent::Yes));
    assert!(rig.plan_of(&stack(&backup(7))).needs(Consent::Yes));
}
