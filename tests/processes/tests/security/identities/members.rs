//! Framework ids and state namespaces of enrolled nodes.

use libprocess::http::{Credential, Request};
use mesos_access::{messages::check_password, passwords::Refusal};
use mesos_driver::state::{Error, Store};
use mesos_protocol::{
    labels::FrameworkLabel,
    messages::master_scheduler::{ToMaster, ToScheduler},
    prelude::{FrameworkId, FrameworkInfo},
};
use serde_json::json;

use super::{confinement::call, *};

impl Site {
    fn key_holder(&self, role: Role) -> Running {
        Running::start(Node::builder().bind("127.0.0.1:0").threads(1).role(role).cluster_key(self.testbed.path("key")))
            .unwrap()
    }

    /// Kills the only master, and starts it again after `mesos registry recover`.
    fn recover_master(&mut self) {
        kill(&mut self.masters[0]);
        self.ok(&["registry", "recover", &format!("--work_dir={}", self.addresses[0].port())]);
        self.masters[0] = self.start(&self.masters[0].words());
        self.wait("a master leads", || self.run(&["agents", "--cluster-key=key"]).status == 0);
    }
}

#[track_caller]
fn assert_refused<T>(outcome: Result<T, Error>, cause: &str) {
    let error = outcome.err().unwrap().to_string();
    assert!(error.contains(cause), "{error}");
}

#[test]
fn framework_id_keeps_its_principal_after_a_restart() {
    let mut site = Site::new(1);
    let master = site.addresses[0];
    let subscribe = |node: Running, id: Option<&FrameworkId>| {
        let info = FrameworkInfo { id: id.cloned(), ..FrameworkInfo::named("f").user("nobody").failover_timeout(secs(600)) };
        match call(&node.0, "f", master, ToMaster::Subscribe { info: Box::new(info), suppressed_roles: Vec::new() }) {
            ToScheduler::Subscribed { framework_id, .. } => Ok(framework_id),
            other => Err(format!("{other:?}")),
        }
    };
    let [owner, other] = ["owner", "other"].map(|principal| site.token("framework", principal));
    let enrolled = subscribe(site.node(&owner), None).unwrap();
    let holders = subscribe(site.key_holder(Role::Framework), None).unwrap();
    site.recover_master();
    for id in [&enrolled, &holders] {
        assert!(subscribe(site.node(&other), Some(id)).unwrap_err().contains("principal"));
    }
    assert_eq!(subscribe(site.node(&owner), Some(&enrolled)), Ok(enrolled));
    assert_eq!(subscribe(site.key_holder(Role::Framework), Some(&holders)), Ok(holders));
}

#[test]
fn members_state_stays_apart() {
    let mut site = Site::new(1);
    let (operator, holder) = (site.key_holder(Role::Operator), site.key_holder(Role::Framework));
    let member = json!({ "level": "member", "role": "eng" });
    for (name, grant) in [("bob", &member), ("eve", &member), ("marathon", &json!({ "level": "framework" }))] {
        let request = Request::post("/master/users/add", &json!({ "name": name, "grants": [grant] }));
        assert_eq!(wait(operator.0.fetch(site.addresses[0], request, TIMEOUT)).unwrap().status, 200);
    }
    // A login gives a node the role operator.
    let [bob, eve, marathon] = ["bob", "eve", "marathon"].map(|name| site.node(&site.token("operator", name)));
    let list = site.list.clone();
    let store = |node: &Running, namespace: &str| Store::new(&node.0, &list, namespace).unwrap().with_timeout(TIMEOUT);

    // A member gets nothing that is in use, and a shared framework only what is meant for it.
    wait(store(&holder, "shared").put("app", "web")).unwrap();
    let _lease = wait(store(&holder, "leased").try_acquire("holder", secs(600))).unwrap();
    assert_refused(wait(store(&bob, "shared").get("app")), "only an empty one");
    assert_refused(wait(store(&bob, "leased").try_acquire("bob", secs(5))), "only an empty one");
    assert_refused(wait(store(&marathon, "shared").get("app")), "disown shared --to marathon");
    wait(store(&holder, "marathon").put("app", "web")).unwrap();
    site.admin(&["cluster", "disown", "shared", "--to", "marathon"]);
    for namespace in ["marathon", "shared"] {
        assert!(wait(store(&marathon, namespace).get("app")).unwrap().is_some());
    }
    assert_refused(wait(store(&bob, "shared").put("app", "mine")), "another principal");

    wait(store(&bob, "chronos").put("job", "as root")).unwrap();
    for other in [&eve, &marathon] {
        assert_refused(wait(store(other, "chronos").get("job")), "another principal");
    }
    assert_refused(wait(store(&holder, "chronos").try_acquire("holder", secs(5))), "state of the member bob");

    // Without an owner, the keys are still the member's. A recovery keeps that fact, and the users.
    site.admin(&["cluster", "disown", "chronos"]);
    site.recover_master();
    for other in [&holder, &marathon] {
        assert_refused(wait(store(other, "chronos").get("job")), "state of the member bob");
    }
    assert_refused(wait(store(&eve, "chronos").get("job")), "only an empty one");
    assert_refused(wait(store(&operator, "chronos").put("job", "other")), "state of the member bob");
    wait(store(&operator, "chronos").delete("job")).unwrap();
    wait(store(&holder, "chronos").put("job", "report")).unwrap();
    assert_refused(wait(store(&bob, "chronos").get("job")), "only an empty one");
}

#[test]
fn members_scheduler_cannot_misuse_passwords_or_its_removal() {
    const SCHEDULER: &str = "stack/eng/tune+nobody";
    let site = Site::new(1);
    let master = site.addresses[0];
    let (operator, holder) = (site.key_holder(Role::Operator), site.key_holder(Role::Framework));
    for name in ["bob", SCHEDULER] {
        let user = json!({ "name": name, "grants": [{ "level": "member", "role": "eng" }] });
        assert_eq!(wait(operator.0.fetch(master, Request::post("/master/users/add", &user), TIMEOUT)).unwrap().status, 200);
    }
    let bob = site.node(&site.token("operator", "bob"));
    let scheduler = site.node(&site.token("framework", SCHEDULER));

    let guess =
        |node: &Running| wait(check_password(node.0.clone(), master, Credential::new("bob", "guess").unwrap(), master.ip()));
    assert!(matches!(guess(&holder), Err(Refusal::Wrong)));
    assert!(matches!(guess(&scheduler), Err(Refusal::Unavailable(why)) if why.contains("takes no passwords")));

    let info = Box::new(FrameworkInfo::named("other").user("nobody").failover_timeout(secs(600)));
    let ToScheduler::Subscribed { framework_id: other, .. } =
        call(&holder.0, "other", master, ToMaster::Subscribe { info, suppressed_roles: Vec::new() })
    else {
        panic!("the other framework has not subscribed");
    };
    let store = |node: &Running, namespace: &str| Store::new(&node.0, &site.list, namespace).unwrap().with_timeout(TIMEOUT);
    wait(store(&scheduler, "eng:tune").put("framework_id", other.as_str())).unwrap();
    // This claims the empty namespace `tune`, which must not hide the scheduler's.
    wait(store(&bob, "tune").get("row")).unwrap();

    let refused = site.run(&["framework", "remove", "tune", "--destroy-data", "--cluster-key=key"]);
    assert!(refused.stderr.contains("`mesos framework state delete eng:tune framework_id`"), "{refused:?}");
    site.admin(&["framework", "state", "delete", "eng:tune", "framework_id"]);
    site.admin(&["framework", "remove", "eng:tune", "--destroy-data"]);
    let frameworks = wait(operator.0.fetch(master, Request::get("/master/frameworks"), TIMEOUT)).unwrap();
    let frameworks: serde_json::Value = serde_json::from_slice(&frameworks.body).unwrap();
    assert_eq!(frameworks["frameworks"][0]["id"], other.as_str());
}

#[test]
fn only_who_could_run_a_stack_removes_its_framework() {
    const SCHEDULER: &str = "stack/eng/tune+nobody";
    let site = Site::new(1);
    let master = site.addresses[0];
    let operator = site.key_holder(Role::Operator);
    let post = |node: &Running, path: &str, body: &serde_json::Value| {
        wait(node.0.fetch(master, Request::post(path, body), TIMEOUT)).unwrap().status
    };
    let member = |run_as: &str| json!({ "level": "member", "role": "eng", "run_as": [run_as] });
    for (name, grant) in
        [(SCHEDULER, member("nobody")), ("eve", member("daemon")), ("services", json!({ "level": "framework" }))]
    {
        assert_eq!(post(&operator, "/master/users/add", &json!({ "name": name, "grants": [grant] })), 200);
    }
    let scheduler = site.node(&site.token("framework", SCHEDULER));
    let services = site.node(&site.token("framework", "services"));
    let eve = site.node(&site.token("operator", "eve"));
    let store = |node: &Running| Store::new(&node.0, &site.list, "eng:tune").unwrap().with_timeout(TIMEOUT);
    wait(store(&scheduler).put("row", "kept")).unwrap();
    let info = FrameworkInfo::named("tune").user("nobody").role("eng".parse().unwrap()).failover_timeout(secs(600));
    let info = Box::new(FrameworkInfo {
        principal: Some(SCHEDULER.into()),
        ..info.label(FrameworkLabel::Namespace.key(), "eng:tune")
    });
    let reply = call(&scheduler.0, "tune", master, ToMaster::Subscribe { info, suppressed_roles: Vec::new() });
    assert!(matches!(reply, ToScheduler::Subscribed { .. }), "{reply:?}");

    let remove = |caller: &Running, user: &str| {
        let stack = json!({ "name": "tune", "role": "eng", "user": user, "runs": "scheduler" });
        ["/master/stacks/teardown", "/master/stacks/destroy"].map(|route| post(caller, route, &stack))
    };
    let has_framework = || {
        let listing = wait(operator.0.fetch(master, Request::get("/master/frameworks"), TIMEOUT)).unwrap();
        serde_json::from_slice::<serde_json::Value>(&listing.body).unwrap()["frameworks"] != json!([])
    };
    let has_state = || wait(store(&operator).get("row")).unwrap().is_some();
    assert_eq!(remove(&eve, "nobody"), [403, 403]);
    // A stack with this name and another Unix user has another scheduler.
    assert_eq!(remove(&eve, "daemon"), [200, 200]);
    assert!(has_framework() && has_state());

    assert_eq!(remove(&services, "nobody"), [200, 200]);
    site.wait("the framework is gone", || !has_framework());
    assert!(!has_state());
    assert_eq!(post(&operator, "/master/users/add", &json!({ "name": SCHEDULER })), 200, "its user has stayed");
}
