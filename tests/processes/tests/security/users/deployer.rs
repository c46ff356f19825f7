//! The grant `deployer`.

use std::fs;

use mesos_conformance::{Ended, Program, TIMEOUT, ports, skip};
use serde_json::{Value, json};

use super::{KEY, Site, expect, words};

/// A cluster in which `ci` has deployed the stack `shop` for the role of the member `bob`.
struct Team {
    _daemons: [Program; 2],
    scheduler: String,
    site: Site,
}

impl Team {
    fn new() -> Team {
        let site = Site::new(&[]);
        let port = ports::free();
        let agent = site.agent();
        let mut scheduler = site.start(KEY, &words(&format!("start services --port={port}")));
        scheduler.wait_for("subscribed", TIMEOUT);
        site.add_user("bob --role eng --run-as nobody");
        expect(&site.add_user("ci --deployer --role eng --run-as nobody"), 0, "grants: deployer --role eng --run-as nobody");
        assert!(
            site.testbed.eventually(TIMEOUT, || site
                .http_below(&format!("127.0.0.1:{port}"), "ci", "GET v1/stacks", &Value::Null)
                .0
                == 200)
        );
        fs::write(site.testbed.path("web.sh"), "echo release 1; exec sleep 1000").unwrap();
        let team = Team { _daemons: [agent, scheduler], scheduler: format!("127.0.0.1:{port}"), site };
        expect(&team.deploy("ci", &shop(), "--wait"), 0, "ready");
        team
    }

    fn deploy(&self, caller: &str, stack: &Value, flags: &str) -> Ended {
        fs::write(self.site.testbed.path("shop.json"), stack.to_string()).unwrap();
        self.site.run(caller, &format!("deploy shop.json {flags}"))
    }

    fn ci(&self, line: &str) -> Ended {
        self.site.run("ci", line)
    }

    fn http(&self, call: &str, body: &Value) -> (u16, String) {
        self.site.http_below(&self.scheduler, "ci", call, body)
    }

    fn revision(&self) -> Value {
        serde_json::from_str::<Value>(&self.ci("service show shop --json").stdout).unwrap()["revision"].take()
    }
}

fn shop() -> Value {
    let update = json!({ "watch": "100ms" });
    let db = json!({
        "stateful": true, "instances": 2, "volume": 1, "command": "echo classified; exec sleep 1000", "update": update,
        "backup": { "to": "/nowhere", "keep": 7 },
    });
    let web = json!({ "upload": ["web.sh"], "command": "exec sh web.sh", "update": { "watch": "1s", "failures": 1 } });
    json!({ "name": "shop", "security": { "auth": true, "passwords": ["PASSWORD"] }, "services": { "db": db, "web": web } })
}

/// The stack with one member replaced.
fn shop_with(service: &str, member: &str, value: Value) -> Value {
    let mut stack = shop();
    stack["services"][service][member] = value;
    stack
}

#[test]
fn deployer_deploys_sees_why_it_failed_and_rolls_back() {
    if !skip::needs_root() {
        return;
    }
    let team = Team::new();
    expect(&team.site.run("bob", "service logs shop.web"), 0, "release 1");
    expect(&team.ci("secret list"), 0, "eng/shop.password");
    expect(&team.ci("auth can-i deploy nobody"), 0, "yes: the grant `deployer --role eng --run-as nobody`");
    expect(&team.ci("auth can-i deploy root"), 1, "mesos grant ci deployer --role eng --run-as root");
    expect(&team.ci("auth can-i exec nobody"), 1, "mesos grant ci member --role eng --run-as nobody");

    // The task is never ready, so the update cannot succeed before the task has failed.
    fs::write(team.site.testbed.path("web.sh"), "echo no such table >&2; exit 3").unwrap();
    let failed = team.deploy("ci", &shop_with("web", "ready", json!({ "command": "false" })), "--wait");
    expect(&failed, 1, "the update has failed");
    expect(&team.ci("why service shop"), 0, "no such table");

    let migration = json!({ "release": "echo no such column >&2; exit 4" });
    expect(&team.deploy("ci", &shop_with("web", "hooks", migration), "--wait"), 1, "no such column");

    fs::write(team.site.testbed.path("web.sh"), "echo release 4; exec sleep 1000").unwrap();
    expect(&team.deploy("ci", &shop_with("db", "volume", json!(2)), "--wait"), 0, "ready");
    expect(&team.ci("rollback shop"), 0, "to revision 1");
    assert_eq!(team.revision(), 1);

    expect(&team.site.run(KEY, "revoke ci deployer --role eng"), 0, "grants of ci: none");
    assert!(team.site.testbed.eventually(TIMEOUT, || team.http("GET v1/stacks", &Value::Null).0 == 403));
    expect(&team.site.run(KEY, "grant ci deployer"), 2, "set --role");
    expect(&team.site.run(KEY, "grant ci deployer --role ops"), 0, "grants of ci: deployer --role ops");
}

#[test]
fn deployer_does_nothing_else() {
    if !skip::needs_root() {
        return;
    }
    let team = Team::new();
    check_commands(&team);
    check_stack_files(&team);
    check_routes(&team);
    assert_eq!(team.revision(), 1);
    expect(&team.ci("service list"), 0, "3/3");

    // The output of a task that fails outside the caller's own deploy stays hidden.
    let failing = json!({ "name": "own", "services": { "main": { "command": "echo classified >&2; exit 1" } } });
    expect(&team.deploy("bob", &failing, "--wait"), 1, "classified");
    let (status, failure) = team.http("GET v1/stacks/own/services/main/failure", &Value::Null);
    assert!(status == 200 && failure.contains("status 1") && !failure.contains("classified"), "{failure}");

    // A member may deploy what the deployer may not, and the deployer may not go back past it.
    expect(&team.deploy("bob", &shop_with("db", "instances", json!(3)), "--wait"), 0, "ready");
    expect(&team.ci("rollback shop"), 1, "removes instances with data");
    expect(&team.site.run("bob", "rollback shop"), 0, "to revision 1");
}

fn check_commands(team: &Team) {
    let instances: Value = serde_json::from_str(&team.ci("service ps shop.db-0 --json").stdout).unwrap();
    let task = instances[0]["task"].as_str().unwrap();
    for line in [
        "exec shop.db-0 -- true",
        "service logs shop.db-0",
        &format!("logs {task}"),
        &format!("kill {task}"),
        "run --role eng --user nobody true",
        "run --like shop.web true",
        "secret put eng/own --file password",
        "secret remove eng/shop.password --yes",
        "stop shop",
        "restart shop",
        "remove shop --destroy-data",
        "scale shop.db 1",
    ] {
        let ended = team.ci(line);
        assert!(ended.status != 0 && ended.stderr.contains("not authorized"), "{line}: {ended:?}");
        assert!(!ended.stdout.contains("classified"), "{line}: {ended:?}");
    }
    let put = json!({ "name": "eng/own", "value": "eA==", "if_absent": true });
    assert_eq!(team.site.http_below(&team.site.master, "ci", "POST master/secrets/put", &put).0, 403);
}

fn check_stack_files(team: &Team) {
    let mut without_db = shop();
    without_db["services"].as_object_mut().unwrap().remove("db");
    for (stack, cause) in [
        (without_db, "omits a service with data"),
        (shop_with("db", "instances", json!(1)), "removes instances with data"),
        (shop_with("db", "autoscale", json!({ "min": 1, "max": 2, "cpu": 0.5 })), "removes instances with data"),
        (shop_with("db", "backup", json!({ "to": "/nowhere", "keep": 1 })), "keeps fewer backups"),
        (shop_with("web", "scheduler", json!(true)), "a framework has more rights"),
        (shop_with("web", "framework", json!(true)), "a framework has more rights"),
    ] {
        expect(&team.deploy("ci", &stack, "--wait"), 1, cause);
    }
    let other = |flags: &str| team.ci(&format!("service up shop.json --name other {flags}"));
    expect(&other("--role ops"), 1, "mesos grant ci deployer --role ops");
    expect(&other("--user daemon"), 1, "mesos grant ci deployer --role eng --run-as daemon");
}

/// Every route of the scheduler, apart from deploying and rolling back.
fn check_routes(team: &Team) {
    for path in [
        "v1/stacks",
        "v1/stacks/shop",
        "v1/stacks/shop/source",
        "v1/stacks/shop/services/db/scale?instances=1",
        "v1/stacks/shop/services/db/failure",
        "v1/stacks/shop/runs",
        "v1/instances",
        "v1/volumes",
        "v1/volumes/lost",
        "v1/schema",
        "v1/packages",
        "v1/packages/postgresql",
        "v1/repositories",
        "v1/ui/stacks",
        "v1/ui/stacks/shop",
        "v1/ui/stacks/shop/1",
        "v1/ui/stacks/shop/runs",
        "v1/ui/instances",
        "v1/ui/volumes",
        "v1/ui/packages",
        "framework/list",
        "capabilities",
    ] {
        let (status, body) = team.http(&format!("GET {path}"), &Value::Null);
        assert_eq!(status, 200, "{path}: {body}");
    }

    let volumes: Value = serde_json::from_str(&team.http("GET v1/volumes", &Value::Null).1).unwrap();
    let volume = volumes["volumes"][0]["id"].as_str().unwrap();
    let of_db = |action: &str| format!("POST v1/stacks/shop/services/db/{action}");
    for (call, body) in [
        ("DELETE v1/stacks/shop".to_owned(), json!({})),
        ("DELETE v1/stacks/shop?destroy_data=true".to_owned(), json!({})),
        (of_db("scale"), json!({ "instances": 0 })),
        (of_db("restart"), json!({})),
        (of_db("replace"), json!({ "index": 0, "force": true, "destroy_data": true })),
        (of_db("backup"), json!({ "stop": true })),
        (of_db("restore"), json!({ "destroy_data": true })),
        (of_db("cancel"), json!({})),
        (of_db("move"), json!({ "index": 0 })),
        ("DELETE v1/stacks/shop/services/db/move".to_owned(), json!({})),
        (of_db("run"), json!({})),
        ("POST v1/stacks/shop/runs/1/renew".to_owned(), json!({})),
        ("POST v1/stacks/shop/runs/1/end".to_owned(), json!({})),
        (of_db("run"), json!({})),
        (of_db("move"), json!({ "index": 0 })),
        ("DELETE v1/stacks/shop/services/db/move".to_owned(), json!({})),
        ("POST v1/stacks/shop/runs/any/end".to_owned(), json!({})),
        (format!("POST v1/volumes/{volume}/adopt"), json!({})),
        (format!("DELETE v1/volumes/{volume}"), json!({})),
        ("GET v1/balancer".to_owned(), json!({})),
        ("PUT v1/repositories/own".to_owned(), json!({ "origin": "", "files": {} })),
        ("DELETE v1/repositories/own".to_owned(), json!({})),
        ("POST framework/change".to_owned(), json!({ "id": "shop", "change": "stop" })),
        ("POST package/repository/add".to_owned(), json!({})),
        ("POST package/repository/delete".to_owned(), json!({})),
    ] {
        let (status, reply) = team.http(&call, &body);
        assert_eq!(status, 403, "{call}: {reply}");
    }

    // Only a stack from a package can be uninstalled.
    let install = json!({ "packageName": "redis", "options": { "nodes": 1, "cpus": 64, "path": "/nowhere" } });
    assert_eq!(team.http("POST package/install", &install).0, 200);
    assert_eq!(team.http("POST package/uninstall", &json!({ "packageName": "redis" })).0, 403);
}
