//! What the commands refuse, keep and roll back, where Marathon's own routes would not.

use super::*;

const QUICK: &str = "--min-uptime=0secs";

fn app(id: &str, command: &str) -> Value {
    json!({ "id": id, "cmd": command, "cpus": 0.1, "mem": 16 })
}

/// An app that counts its starts in a volume, and reports them in the file `counts`.
fn database(site: &Site, id: &str) -> Value {
    let mut database = app(id, &containers::counter(site));
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } });
    database["container"] = json!({ "type": "MESOS", "volumes": [volume] });
    database
}

#[track_caller]
fn refused(ended: Ended) -> String {
    assert_eq!(ended.status, 1, "{}{}", ended.stdout, ended.stderr);
    ended.stderr
}

fn task_ids(site: &Site) -> Vec<Value> {
    site.get("tasks")["tasks"].as_array().unwrap().iter().map(|task| task["id"].clone()).collect()
}

#[test]
fn omitted_apps_need_consent() {
    let site = Site::new(&["--mesos_role=db"]);
    let (web, db) = (app("web", "exec sleep 600"), database(&site, "db"));
    let group = |apps: &[&Value]| json!({ "id": "shop", "apps": apps });
    succeeded(site.deploy(&group(&[&web, &db]), &[QUICK]));
    site.await_lines("counts", 1);
    let (tasks, version) = (task_ids(&site), site.get("groups/shop")["version"].take());

    assert_contains(&refused(site.deploy(&group(&[&db]), &[])), "  remove /shop/web\nTo agree, add --yes.");
    let loss = "  remove /shop/db, and destroy its volumes\nTo agree, add --destroy-data.";
    assert_contains(&refused(site.deploy(&group(&[&web]), &["--yes"])), loss);
    assert_contains(&refused(site.deploy(&group(&[&web, &database(&site, "renamed")]), &["--yes"])), loss);
    assert_contains(&succeeded(site.deploy(&group(&[&web]), &["--dry-run"])), "(needs --destroy-data)");

    let mut moved = db.clone();
    moved["container"]["volumes"][0]["containerPath"] = "other".into();
    for changed in [moved, app("db", "exec sleep 600")] {
        assert_contains(&refused(site.deploy(&group(&[&web, &changed]), &["--yes"])), "volumes can not be changed");
    }
    let pod = json!({ "id": "db", "containers": [{ "name": "a", "exec": { "command": { "shell": "true" } } }] });
    let as_pod = json!({ "id": "shop", "apps": [web], "pods": [pod] });
    assert_contains(&refused(site.deploy(&as_pod, &["--yes"])), "The app /shop/db already exists");
    assert_eq!(task_ids(&site), tasks);

    succeeded(site.deploy(&group(&[&db]), &["--yes", QUICK]));
    assert_eq!(task_ids(&site).len(), 1);
    succeeded(site.deploy(&group(&[&db, &database(&site, "later")]), &[QUICK]));
    let earlier = json!({ "id": "shop", "version": version, "dependencies": [], "enforceRole": false });
    assert_contains(&refused(site.deploy(&earlier, &["--yes"])), "remove /shop/later, and destroy its volumes");
    succeeded(site.deploy(&group(&[]), &["--destroy-data"]));
    containers::await_no_reservation(&site);
}

#[test]
fn both_removals_keep_volumes() {
    let site = Site::new(&["--mesos_role=db"]);
    let master = format!("--master={}", site.masters[0]);
    let removals: [&[&str]; 3] =
        [&["app", "remove", "db", "--yes"], &["remove", "db", "--detach", &master], &["app", "remove", "db"]];
    for (round, removal) in removals.into_iter().enumerate() {
        succeeded(site.deploy(&database(&site, "db"), &[QUICK]));
        assert_eq!(site.await_lines("counts", round + 1)[round], (round + 1).to_string());
        let removed = site.start(removal).wait(TIMEOUT);
        assert_contains(&removed.stderr, "keeping the volumes");
        succeeded(removed);
        site.until("deployments", |running| *running == json!([]));
        site.until("volumes", |listed| listed["volumes"][0]["state"] == "unknown");
    }
}

#[test]
fn old_instances_outlast_a_version_that_fails_after_its_start() {
    let site = Site::new(&[]);
    let with_two = |command: &str| json!({ "id": "web", "cmd": command, "cpus": 0.1, "mem": 16, "instances": 2 });
    succeeded(site.deploy(&with_two("exec sleep 600"), &[QUICK]));
    let tasks = task_ids(&site);
    let failure = refused(site.deploy(&with_two("sleep 1; echo no such table >&2; exit 1"), &[]));
    for part in ["is being rolled back", "status 1", "no such table"] {
        assert_contains(&failure, part);
    }
    assert_eq!(task_ids(&site), tasks);
    assert_eq!(site.get("apps/web")["app"]["cmd"], "exec sleep 600");
}

#[test]
fn rollback_keeps_the_scale_and_needs_an_earlier_version() {
    let site = Site::new(&[]);
    for command in ["exec sleep 600", "exec sleep 601"] {
        succeeded(site.deploy(&app("web", command), &[QUICK]));
    }
    site.mesos(&["app", "scale", "web", "3", QUICK]);
    site.mesos(&["app", "rollback", "web", QUICK]);
    let shown = site.get("apps/web")["app"].take();
    assert_eq!([&shown["cmd"], &shown["tasksRunning"]], [&json!("exec sleep 600"), &json!(3)]);

    succeeded(site.deploy(&json!({ "id": "big", "cmd": "x", "cpus": 9 }), &["--detach", "--timeout=1hrs"]));
    for id in ["web", "big"] {
        assert_contains(&refused(site.start(&["app", "rollback", id]).wait(TIMEOUT)), "has no earlier version");
    }
    assert_eq!(site.get("apps/big")["app"]["deployments"].as_array().unwrap().len(), 1);
}

#[test]
fn members_without_an_effect_are_refused() {
    let site = Site::new(&[]);
    for (member, value, text) in [
        ("volumes", json!([{ "containerPath": "data" }]), "container.volumes"),
        ("team", json!("blue"), "/team: unknown member"),
        ("storeUrls", json!(["/a.tgz"]), "/storeUrls: has no effect"),
        ("dependencies", json!(["typo"]), "depends on /typo, which does not exist"),
        ("labels", json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_TIMEOUT_SERVER": "soon" }), "TIMEOUT_SERVER must"),
    ] {
        let mut file = app("web", "exec sleep 600");
        file[member] = value;
        assert_contains(&refused(site.deploy(&file, &["--yes"])), text);
    }
    assert_eq!(site.get("apps")["apps"], json!([]));

    let pod = json!({ "id": "pod", "containers": [{ "name": "a", "exec": { "command": { "shell": "exec sleep 600" } } }] });
    succeeded(site.deploy(&json!({ "id": "g", "apps": [app("web", "exec sleep 600")], "pods": [pod] }), &[QUICK]));
    let shown = ["g/web", "g/pod"].map(|id| serde_json::from_str(&site.mesos(&["app", "show", id, "--json"])).unwrap());
    for file in shown.into_iter().chain([site.get("groups/g"), site.get("apps"), site.get("apps/g/web")]) {
        assert_contains(&succeeded(site.deploy(&file, &[QUICK])), "nothing changed");
    }
}
