//! `mesos marathon`, `mesos app` and `mesos why app`.

use super::*;

#[test]
fn an_app_from_deploy_to_remove() {
    let site = Site::new(&[]);
    let app = json!({ "id": "prod/web", "cpus": 0.1, "mem": 16, "labels": { "my-team": "blue" },
        "cmd": format!("echo $MARATHON_APP_ID $MARATHON_APP_LABEL_MY_TEAM $HOST:$PORT_DEFAULT; {SERVER}"),
        "healthChecks": [{ "intervalSeconds": 1 }, { "protocol": "TCP", "intervalSeconds": 1 }],
        "readinessChecks": [{ "portName": "default", "intervalSeconds": 1 }] });
    assert_contains(&succeeded(site.deploy(&app, &[])), "succeeded");
    let task = site.get("tasks")["tasks"][0].take();
    let address = format!("127.0.0.1:{}", task["ports"][0]);
    assert_eq!(http::get(&address, "/", TIMEOUT).unwrap().status, 200);
    assert_contains(&site.mesos(&["app", "logs", "prod/web"]), &format!("/prod/web blue {address}"));
    assert_contains(&site.mesos(&["app", "show", "prod/web"]), task["id"].as_str().unwrap());

    site.mesos(&["app", "scale", "/prod/web", "2"]);
    assert_contains(&site.mesos(&["app", "list"]), "2/2");
    site.mesos(&["app", "scale", "prod/web", "1"]);
    assert_contains(&site.mesos(&["app", "list"]), "1/1");
    site.mesos(&["app", "restart", "prod/web"]);
    assert_ne!(site.get("tasks")["tasks"][0]["id"], task["id"]);
    site.mesos(&["app", "remove", "prod/web"]);
    assert_contains(&site.mesos(&["app", "list"]), "no apps");
}

#[test]
fn failed_deployments_are_explained() {
    let site = Site::new(&[]);
    let failure = |app: Value, flags: &[&str]| {
        let ended = site.deploy(&app, flags);
        assert_eq!(ended.status, 1, "{}", ended.stdout);
        ended.stdout + &ended.stderr
    };
    assert_contains(&failure(json!({ "id": "a", "cmd": "x", "mem": "1 GB" }), &[]), "/mem: expected a number");
    let missing = json!({ "id": "a", "cmd": "no-such-program", "healthChecks": [{ "protocol": "TCP" }] });
    for _ in 0..2 {
        assert_contains(&failure(missing.clone(), &["--max_failures=1"]), "127");
    }
    let slow = json!({ "id": "a", "cmd": "sleep 600", "healthChecks": [{ "protocol": "TCP" }] });
    assert_eq!(site.send(Request { method: "PUT".into(), ..Request::post("/v2/apps/a", &slow) }).0, 409);
    site.mesos(&["app", "remove", "a"]);
    // Its health check is within the grace period, so this deployment has not stalled.
    succeeded(site.deploy(&slow, &["--detach"]));
    site.until("why/a", |why| why["tasks"][0]["state"] == "TASK_RUNNING");
    assert_contains(&failure(json!({ "id": "a", "cmd": "x" }), &[]), "--force");
    site.mesos(&["app", "remove", "a"]);

    let unchecked = json!({ "id": "b", "cmd": "no-such-program", "backoffSeconds": 600 });
    site.call("POST", "apps", unchecked.clone());
    site.until("why/b", |why| why["failures"] == 1);
    assert_contains(&failure(unchecked, &["--max_failures=1"]), "tasks of /b are failing");
    assert_contains(&site.mesos(&["app", "logs", "--stderr", "b"]), "not found");
    site.mesos(&["app", "remove", "b"]);

    let big = json!({ "id": "big", "cmd": "x", "cpus": 9 });
    assert_contains(&failure(big.clone(), &["--timeout=1secs"]), "timed out");
    assert_eq!(site.get("apps")["apps"], json!([]));
    let deployment = succeeded(site.deploy(&big, &["--detach", "--force"]));
    site.until("why/big", |why| why["nearestAgent"]["missing"][0] == "cpus: needs 9, offered 4");
    assert_contains(&site.mesos(&["why", "app", "big"]), "the nearest agent is 127.0.0.1");
    let tree = site.mesos(&["tree", "--master", &site.masters[0]]);
    assert_contains(&tree, "app-big");
    assert_contains(&tree, &format!("deployment-{}", deployment.trim()));

    let (status, error) = site.send(Request { body: b"{\n\"id\": \"a\",\n}".into(), ..Request::post("/v2/apps", &()) });
    assert_eq!((status, &error["details"]), (400, &json!("trailing comma at line 3 column 1")));
}

#[test]
fn an_instance_without_its_port_backs_off_alone() {
    let site = Site::new(&[]);
    let command = SERVER.replace("$PORT0", &ports::free().to_string());
    site.call(
        "POST",
        "apps",
        json!({ "id": "fixed", "cmd": command, "cpus": 0.1, "mem": 16, "instances": 2, "backoffSeconds": 600 }),
    );
    site.until("why/fixed", |why| why["ready"] == 1 && why["reasons"].to_string().contains("backoff"));
    site.call("PUT", "apps/fixed?force=true", json!({ "cmd": SERVER }));
    site.until("why/fixed", |why| why["ready"] == 2 && why["deployment"].is_null());
}

#[test]
fn link_name_variables_and_basic_authentication() {
    let mut site = Site::with_masters(1);
    std::os::unix::fs::symlink(site.testbed.mesos(), site.testbed.path("marathon")).unwrap();
    let port = ports::free().to_string();
    let flags = [
        "--master",
        &site.masters[0],
        "--zk",
        "zk://u:secret@127.0.0.1:1/other",
        "--disable_checkpoint",
        "--launch_tokens",
        "9",
    ];
    let mut command = site.testbed.command_at(site.testbed.path("marathon"), &flags);
    command.env("MESOS_CLUSTER_KEY", site.testbed.path("key"));
    command.envs([
        ("MARATHON_HTTP_PORT", &*port),
        ("MARATHON_FRAMEWORK_NAME", "second"),
        ("MESOSPHERE_HTTP_CREDENTIALS", "a:b"),
    ]);
    site.daemons.push(site.testbed.launch(command));
    site.marathon = format!("127.0.0.1:{port}");
    let info = |token: &str| {
        site.send(Request {
            headers: [("authorization".into(), format!("Basic {token}"))].into(),
            ..Request::get("/v2/info")
        })
    };
    assert!(site.testbed.eventually(TIMEOUT, || info("YTpi").0 == 200), "{}", site.daemons[1].stderr());
    let shown = info("YTpi").1;
    let settings = json!([shown["name"], shown["marathon_config"]["checkpoint"], shown["zookeeper_config"]["zk_path"]]);
    assert_eq!(settings, json!(["second", false, "/other"]));
    assert_eq!(
        [info("YTpj").0, site.send(Request::post("/v2/apps", &())).0, site.send(Request::get("/ping")).0],
        [401, 401, 200]
    );
}
