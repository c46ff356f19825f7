//! What the stored state keeps about outages, rollbacks and dependencies, and what becomes of the state of release 0.5.0.

use mesos_framework::volumes::inventory::ActiveTask;
use mesos_protocol::{
    ids::{AgentId, FrameworkId, OfferId},
    offer::Offer,
    status::{Source, TaskStatus},
    task::TaskInfo,
};

use super::*;

fn shop(release: u32) -> String {
    let web = format!("{{command: sleep 99999{release}, depends_on: [db], ports: [http]}}");
    format!("name: shop\nservices:\n  db: {{command: sleep 99999, stateful: true, ports: [sql]}}\n  web: {web}\n")
}

/// The stack is at revision 1 after a rollback from 2, and the agent of its web server is unreachable.
fn fixture() -> BTreeMap<String, Value> {
    serde_json::from_str(include_str!("../../fixtures/outage-1.json")).unwrap()
}

/// The same stack as release 0.5.0 would have stored it before the outage.
fn released_state() -> BTreeMap<String, Value> {
    let mut stored = fixture();
    stored.get_mut("revision/shop/2").unwrap().as_object_mut().unwrap().remove("is_rejected").unwrap();
    let replica = stored.get_mut("mesos/replica/shop.web/0").unwrap();
    let mut run = replica["old"].take();
    run.as_object_mut().unwrap().remove("is_unreachable").unwrap();
    run["configuration"] = Vec::from_iter(run["configuration"].as_str().unwrap().split(' ').take(3)).join(" ").into();
    replica["run"] = run;
    replica["message"] = Value::Null;
    stored
}

impl Rig {
    fn web_task(&mut self) -> TaskId {
        TaskId::new(self.get("instances?pattern=shop.web-0")["instances"][0]["task"].as_str().unwrap()).unwrap()
    }

    /// The changes of a rollback from a third revision.
    fn deploy_and_roll_back(&mut self) -> String {
        self.up(&shop(3)).unwrap();
        self.0.call("POST", "/v1/stacks/shop/rollback", json!({})).1["changes"].to_string()
    }
}

#[test]
fn unreachable_task_and_rejected_revision_open() {
    let mut rig = Rig::with(fixture());
    assert_eq!(rig.get("instances?pattern=shop.web-0")["instances"][0]["state"], "unreachable");
    assert_eq!(rig.get("balancer")["apps"][0]["tasks"][0]["state"], "TASK_UNREACHABLE");
    assert_eq!(rig.get("stacks/shop")["revisions"][1]["rejected"], true);
    assert_eq!(rig.0.step().wanted("shop.web/0"), 1);

    let task = rig.web_task();
    rig.0.update(&task, TaskState::Running);
    rig.0.advance(secs(60));
    assert_eq!(rig.get("stacks/shop")["state"], "ready");
    assert_eq!((rig.0.killed.len(), rig.0.step().wanted("shop.web/0")), (0, 0));
}

#[test]
fn upgrade_restarts_nothing_but_a_later_move_does() {
    let mut rig = Rig::with(released_state());
    rig.0.advance(secs(60));
    assert_eq!(rig.get("stacks/shop")["state"], "ready");
    assert_eq!((rig.0.killed.len(), rig.0.step().wanted("shop.web/0")), (0, 0));

    rig.0.fail_over();
    assert_eq!(rig.0.call("POST", "/v1/stacks/shop/services/db/replace", json!({"index": 0, "force": true})).0, 200);
    let old = rig.0.killed[0].clone();
    rig.0.update(&old, TaskState::Killed);
    rig.0.offer("other", "cpus:1;mem:1024;ports:[31000-31010]");
    rig.0.advance(secs(6));
    assert_eq!(rig.0.step().wanted("shop.web/0"), 1);
}

#[test]
fn stalled_restart_for_a_changed_address_needs_attention() {
    let mut stored = released_state();
    let configuration = &mut stored.get_mut("mesos/replica/shop.web/0").unwrap()["run"]["configuration"];
    *configuration = format!(r#"{} {{"db":{{"0":"outdated"}}}}"#, configuration.as_str().unwrap()).into();
    let mut rig = Rig::with(stored);
    let row = |rig: &mut Rig| rig.0.call("GET", "/framework/list", Value::Null).1["rows"][0].clone();
    rig.0.advance(secs(6));
    assert!(!row(&mut rig).to_string().contains("outdated address"));

    rig.0.advance(secs(3600));
    let stalled = row(&mut rig);
    assert_eq!((&stalled["state"], &stalled["problem"]), (&json!("degraded"), &json!("failing")), "{stalled}");
    assert!(stalled.to_string().contains("web: instance 0 has an outdated address"), "{stalled}");

    let web = rig.0.offer("third", "cpus:1;mem:1024;ports:[31000-31010]").remove(0);
    rig.0.update(&web.task_id, TaskState::Running);
    rig.0.advance(secs(60));
    // The load balancers get this time to drop the old task.
    rig.0.advance(secs(3));
    let old = rig.0.killed[0].clone();
    rig.0.update(&old, TaskState::Killed);
    assert!(row(&mut rig)["problem"].is_null(), "{}", row(&mut rig));
}

#[test]
fn task_that_returns_after_a_restore_is_preferred_to_a_successor_that_is_not_up() {
    let mut rig = Rig::with(released_state());
    let of_backup = rig.web_task();
    rig.0.update(&of_backup, TaskState::Lost);
    rig.0.advance(secs(60));
    let successor = rig.0.offer("other", "cpus:1;mem:1024;ports:[31000-31010]").remove(0);

    let listed = |id: &TaskId, state, started| {
        let agent = AgentId::new(id.as_str()).unwrap();
        let offer =
            Offer::of(OfferId::new("listed").unwrap(), FrameworkId::new("services").unwrap(), agent, Default::default());
        ActiveTask {
            name: successor.name.clone(),
            status: TaskStatus::new(id.clone(), state, Source::Master),
            started: Some(secs(started)),
            offer: Offer { role: "eng".parse().unwrap(), ..offer },
            reservation: None,
            discovery: successor.discovery.as_deref().cloned(),
        }
    };
    let returning = TaskId::new("returning").unwrap();
    let tasks = [listed(&returning, TaskState::Running, 1), listed(&successor.task_id, TaskState::Starting, 2)];
    rig.0.apply(|services, step| services.on_restored(&tasks, step));
    assert_eq!(rig.web_task(), returning);
    assert_eq!(rig.0.killed, [successor.task_id]);
}

/// A running task as restored masters list it.
fn listed(task: &TaskInfo) -> ActiveTask {
    let (id, framework) = (OfferId::new("listed").unwrap(), FrameworkId::new("services").unwrap());
    let offer = Offer::of(id, framework, AgentId::new("listed").unwrap(), Default::default());
    ActiveTask {
        name: task.name.clone(),
        status: TaskStatus::new(task.task_id.clone(), TaskState::Running, Source::Master),
        started: Some(secs(1)),
        offer: Offer { role: "eng".parse().unwrap(), ..offer },
        reservation: None,
        discovery: task.discovery.as_deref().cloned(),
    }
}

/// A task of `web` that is newer than the state, and was launched while the database had this port.
fn newer_web_task(database_port: u16) -> ActiveTask {
    let mut stored = released_state();
    stored.get_mut("mesos/replica/shop.db/0").unwrap()["home"]["site"]["ports"] = json!([database_port]);
    let mut rig = Rig::with(stored);
    let of_backup = rig.web_task();
    rig.0.update(&of_backup, TaskState::Lost);
    rig.0.advance(secs(60));
    listed(&rig.0.offer("other", "cpus:1;mem:1024;ports:[31000-31010]").remove(0))
}

/// The port and the task that the state has for the database.
const DATABASE_PORT: u16 = 31408;
const DATABASE_TASK: &str = "shop-db-0.7129d10ea833-4";

#[test]
fn found_task_is_restarted_only_for_an_outdated_address() {
    for (port, launches) in [(DATABASE_PORT, 0), (DATABASE_PORT + 1, 1)] {
        let web = newer_web_task(port);
        let status = TaskStatus::new(TaskId::new(DATABASE_TASK).unwrap(), TaskState::Running, Source::Master);
        let tasks = [ActiveTask { name: "shop.db-0".into(), status, ..web.clone() }, web];
        let mut rig = Rig::with(released_state());
        rig.0.apply(|services, step| services.on_restored(&tasks, step));
        rig.0.advance(secs(60));
        assert_eq!(rig.0.step().wanted("shop.web/0"), launches, "with the port {port}");
    }
}

#[test]
fn found_task_keeps_its_address_until_the_dependency_is_seen() {
    let tasks = [newer_web_task(DATABASE_PORT + 1)];
    let mut rig = Rig::with(released_state());
    rig.0.apply(|services, step| services.on_restored(&tasks, step));
    rig.0.fail_over();
    rig.0.advance(secs(60));
    assert_eq!(rig.web_task(), tasks[0].status.task_id);
    assert_eq!(rig.0.step().wanted("shop.web/0"), 0);

    rig.0.update(&TaskId::new(DATABASE_TASK).unwrap(), TaskState::Running);
    rig.0.advance(secs(60));
    assert_eq!(rig.0.step().wanted("shop.web/0"), 1);
}

#[test]
fn rollback_of_an_unfinished_update_restores_a_scale_that_was_set_by_hand() {
    let mut rig = Rig::with(released_state());
    let wanted = |rig: &mut Rig| rig.get("stacks/shop")["services"][1]["wanted"].clone();
    assert_eq!(rig.0.call("POST", "/v1/stacks/shop/services/web/scale", json!({"instances": 3})).0, 200);
    rig.up(&shop(3).replace("ports: [http]", "ports: [http], instances: 2")).unwrap();
    assert_eq!(wanted(&mut rig), 2);

    rig.0.fail_over();
    assert_eq!(rig.0.call("POST", "/v1/stacks/shop/rollback", json!({})).0, 200);
    assert_eq!(wanted(&mut rig), 3);
}

#[test]
fn record_with_fallback_scales_opens_whole() {
    let records: BTreeMap<String, Value> =
        serde_json::from_str(include_str!("../../fixtures/fallback-scales-1.json")).unwrap();
    let record = &records["stack/shop"];
    let state: crate::deployment::State = serde_json::from_value(record.clone()).unwrap();
    assert_eq!(json!(state), *record);

    let mut rig = Rig::with(released_state());
    rig.up(&shop(3).replace("ports: [http]", "ports: [http], instances: 2")).unwrap();
    rig.0.apply(|_, step| crate::storage::put(step, "stack/shop", record));
    rig.0.fail_over();
    assert_eq!(rig.0.call("POST", "/v1/stacks/shop/rollback", json!({})).0, 200);
    assert_eq!(rig.get("stacks/shop")["services"][1]["wanted"], 3);
}

#[test]
fn rollback_skips_a_revision_that_release_0_5_0_has_left() {
    let mut stored = released_state();
    stored.get_mut("revision/shop/2").unwrap()["has_succeeded"] = true.into();
    stored.get_mut("stack/shop").unwrap()["fallback"] = 2.into();
    let changes = Rig::with(stored).deploy_and_roll_back();
    assert!(changes.contains("to revision 1, past 2"), "{changes}");
}

#[test]
fn record_that_awaits_a_deploy_opens_whole() {
    let stored: Value = serde_json::from_str(include_str!("../../fixtures/awaits-deploy-1.json")).unwrap();
    let state: crate::service::State = serde_json::from_value(stored.clone()).unwrap();
    assert!(state.awaits_deploy);
    assert_eq!(json!(state), stored);
}

#[test]
fn task_that_a_found_one_has_replaced_is_no_failure() {
    let tasks = [newer_web_task(DATABASE_PORT)];
    let mut rig = Rig::with(released_state());
    let of_backup = rig.web_task();
    rig.0.update(&of_backup, TaskState::Lost);
    rig.0.apply(|services, step| services.on_restored(&tasks, step));
    let rows = rig.0.call("GET", "/framework/list", Value::Null).1.to_string();
    assert!(!rows.contains("a task has failed"), "{rows}");
}

#[test]
fn found_task_with_another_secret_needs_a_deploy() {
    let mut task = newer_web_task(DATABASE_PORT);
    let discovery = task.discovery.as_mut().unwrap();
    discovery.version = Some("newer".to_owned());
    discovery.labels = discovery.labels.clone().with("mesos.secrets", "0123abcd".to_owned());
    let tasks = [task];
    let mut rig = Rig::with(released_state());
    rig.0.apply(|services, step| services.on_restored(&tasks, step));
    rig.0.fail_over();
    assert!(rig.get("stacks/shop").to_string().contains("no instance starts"));

    rig.up(&shop(3)).unwrap();
    assert!(!rig.get("stacks/shop").to_string().contains("no instance starts"));
}
