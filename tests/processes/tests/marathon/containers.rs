//! Docker containers, pods, persistent volumes and the checks that run on agents.

use mesos_conformance::{
    docker::{self, Engine},
    image::{Image, Tar},
};

use super::*;

const FIRST_CONTAINER: &str = r#"curl -X POST -H "Accept: application/json" -H "Content-Type: application/json" http://localhost:8080/v2/apps -d '{"id":"cent",
 "container":{"type":"DOCKER","docker":{"image":"centos"}},"instances":1,"cpus":0.5,"mem":512,"uris":[],"cmd":"while sleep 10; do date -u +%T; done"}'"#;

const MAPPED_PORT: &str = r#"curl -X POST -H "Accept: application/json" -H "Content-Type: application/json" http://localhost:8080/v2/apps -d '{"id":"webserver",
 "cmd":"python -m SimpleHTTPServer 8080","cpus":0.5,"mem":64.0,"instances":1,"container":{"type":"DOCKER","docker":{"image":"centos",
 "network":"BRIDGE","portMappings":[{"containerPort":8080,"hostPort":0,"servicePort":9000,"protocol":"tcp"}]}}}'"#;

/// Stands in for Python in the local image.
const PYTHON: &str =
    "#!/bin/sh\nmkdir /www; echo $PORT0 $PORT_8080 > /www/index.html; exec busybox httpd -f -p $3 -h /www\n";

#[test]
fn docker_tutorials_work_as_typed() {
    if !docker::isolate() {
        return;
    }
    let mut site = Site::with_masters(1);
    let Some((image, engine)) = Image::busybox().zip(Engine::with_bridge(&site.testbed)) else { return };
    engine.load("centos", &image.layer(&Tar::default().file("bin/python", PYTHON)));
    site.add_agent(&engine.agent_flags().each_ref().map(String::as_str));
    site.add_marathon(8080, &[]);
    let post = |line: &str| -> Value {
        let mut shell = site.testbed.command_at("sh", &["-c", line]);
        shell.env("no_proxy", "*");
        serde_json::from_str(&succeeded(site.testbed.launch(shell).wait(TIMEOUT))).unwrap()
    };

    let created = post(FIRST_CONTAINER);
    let legacy = json!({ "id": "/cent", "args": null, "user": null, "env": {}, "disk": 0.0, "executor": "", "constraints": [],
        "uris": [], "storeUrls": [], "requirePorts": false, "backoffSeconds": 1, "maxLaunchDelaySeconds": 3600,
        "healthChecks": [], "dependencies": [], "labels": {}, "tasksRunning": 0, "tasks": [] });
    legacy.as_object().unwrap().iter().for_each(|(name, value)| assert_eq!(created.get(name), Some(value), "{name}"));
    site.until("why/cent", |why| why["ready"] == 1);
    assert_contains(&engine.docker(&["ps"]), "mesos-");

    assert_eq!(post(MAPPED_PORT)["ports"], json!([9000]));
    let port = site.until("why/webserver", |why| why["ready"] == 1)["tasks"][0]["ports"][0].take();
    let serves = |at: &str| http::get(at, "/", TIMEOUT).is_ok_and(|answer| answer.body.trim() == format!("{port} {port}"));
    assert!(site.testbed.eventually(TIMEOUT, || serves(&format!("127.0.0.1:{port}"))));
    site.call("DELETE", "groups?force=true", Value::Null);
    site.until("deployments", |running| *running == json!([]));
    assert_eq!(engine.docker(&["ps", "-q"]), "");
}

#[test]
fn agents_run_health_checks() {
    let site = Site::new(&[]);
    let app = |id: &str, protocol: &str| {
        json!({ "id": id, "cmd": SERVER, "cpus": 0.1, "healthChecks": [{
        "protocol": protocol, "command": { "value": format!("test -n \"$PORT0\" -a ! -e {}", site.path("sick")) },
        "delaySeconds": 0, "intervalSeconds": 1, "maxConsecutiveFailures": 2 }] })
    };
    succeeded(site.deploy(&json!([app("command", "COMMAND"), app("http", "MESOS_HTTP"), app("tcp", "MESOS_TCP")]), &[]));
    let task = site.get("why/command")["tasks"][0].take();
    assert_eq!(task["healthy"], true);
    fs::write(site.testbed.path("sick"), "").unwrap();
    site.until("why/command", |why| why["lastTaskFailure"]["taskId"] == task["id"]);
    fs::remove_file(site.testbed.path("sick")).unwrap();
    site.until("why/command", |why| why["ready"] == 1);
}

/// Counts its starts in the volume `data`, and reports them in the file `counts`.
pub(super) fn counter(site: &Site) -> String {
    format!("echo x >> data/starts; wc -l < data/starts >> {}; exec sleep 600", site.path("counts"))
}

pub(super) fn await_no_reservation(site: &Site) {
    let agents = || http::get(&site.masters[0], "/master/slaves", TIMEOUT).unwrap().body;
    assert!(site.testbed.eventually(TIMEOUT, || !agents().contains("marathon_task_id")), "{}", agents());
}

#[test]
fn persistent_volumes_keep_their_data() {
    let mut site = Site::new(&["--mesos_role=db"]);
    site.add_agent(&[]);
    let container =
        json!({ "type": "MESOS", "volumes": [{ "containerPath": "data", "mode": "RW", "persistent": { "size": 10 } }] });
    succeeded(site.deploy(&json!({ "id": "db", "cmd": counter(&site), "container": container }), &[]));
    site.await_lines("counts", 1);
    assert_contains(&http::get(&site.masters[0], "/master/slaves", TIMEOUT).unwrap().body, "marathon_task_id");
    site.mesos(&["app", "restart", "db"]);
    site.await_lines("counts", 2);
    site.mesos(&["app", "scale", "db", "0"]);
    assert_eq!(site.get("tasks")["tasks"][0]["localVolumes"][0]["containerPath"], "data");
    site.mesos(&["app", "scale", "db", "1"]);
    site.await_lines("counts", 3);
    site.call("DELETE", "apps/db/tasks?wipe=true", Value::Null);
    assert_eq!(site.await_lines("counts", 4), ["1", "2", "3", "1"]);
    assert_contains(&site.deploy(&json!({ "id": "db", "cmd": "x" }), &[]).stderr, "Persistent volumes can not be changed");

    let instance = site.get("volumes")["volumes"][0]["instanceId"].as_str().unwrap().to_owned();
    assert_eq!(site.send(Request::post(&format!("/v2/volumes/{instance}/release"), &json!({}))).0, 409);
    site.mesos(&["app", "remove", "db", "--keep-data"]);
    site.until("volumes", |listed| listed["volumes"][0]["state"] == "unknown");
    succeeded(site.deploy(&json!({ "id": "db", "cmd": counter(&site), "container": container, "instances": 0 }), &[]));
    site.mesos(&["app", "volumes", "adopt", &instance]);
    site.mesos(&["app", "scale", "db", "1"]);
    assert_eq!(site.await_lines("counts", 5)[4], "2");

    let removed = site.start(&["app", "remove", "db", "--destroy-data"]).wait(TIMEOUT);
    assert_contains(&removed.stderr, &instance);
    assert_contains(&removed.stderr, "volumes/destroyed");
    succeeded(removed);
    await_no_reservation(&site);
}

#[test]
fn a_task_never_starts_without_its_data() {
    let mut site = Site::with_masters(1);
    let disk = site.testbed.path("disk");
    fs::create_dir(&disk).unwrap();
    let scalar = |name: &str, value: u32| json!({ "name": name, "type": "SCALAR", "scalar": { "value": value } });
    let mut mount = scalar("disk", 20);
    mount["disk"] = json!({ "source": { "type": "MOUNT", "mount": { "root": disk } } });
    let resources = format!("--resources={}", json!([scalar("cpus", 2), scalar("mem", 512), mount]));
    site.add_daemon(ports::free(), &["agent", "--master", &site.masters[0].clone(), &resources]);
    site.add_marathon(ports::free(), &["--mesos_role=db"]);
    let volume = json!({ "containerPath": "data", "mode": "RW", "persistent": { "type": "mount", "size": 10 } });
    let app = json!({
        "id": "db", "cmd": counter(&site), "ports": [], "backoffFactor": 1,
        "container": { "type": "MESOS", "volumes": [volume] },
    });
    succeeded(site.deploy(&app, &[]));
    site.await_lines("counts", 1);

    // The disk does not come back after a drain, which leaves an empty directory at its path.
    let (master, agent) = (format!("--master={}", site.masters[0]), site.get("volumes")["volumes"][0]["agentId"].take());
    site.mesos(&["drain", "start", agent.as_str().unwrap(), "--yes", &master]);
    assert_contains(&site.mesos(&["app", "volumes"]), "stopped");
    fs::rename(&disk, site.testbed.path("away")).unwrap();
    fs::create_dir(&disk).unwrap();
    site.mesos(&["drain", "reactivate", agent.as_str().unwrap(), &master]);
    site.until("why/db", |why| why["reasons"].to_string().contains("replaced by an empty directory"));
    fs::rename(site.testbed.path("away"), &disk).unwrap();
    assert_eq!(site.await_lines("counts", 2), ["1", "2"]);

    site.mesos(&["app", "scale", "db", "0"]);
    let instance = site.get("volumes")["volumes"][0]["instanceId"].take();
    site.mesos(&["app", "volumes", "destroy", instance.as_str().unwrap()]);
    await_no_reservation(&site);
    assert!(site.testbed.eventually(TIMEOUT, || !disk.join("starts").exists()));
    let kept = fs::read_dir(&disk).unwrap().next().unwrap().unwrap().path();
    assert_eq!(fs::read_to_string(kept.join("starts")).unwrap(), "x\nx\n");
    site.mesos(&["app", "scale", "db", "1"]);
    assert_eq!(site.await_lines("counts", 3), ["1", "2", "1"]);
    assert!(!kept.exists());
}

#[test]
fn pod_members_share_volumes_and_fail_together() {
    let mut site = Site::with_masters(1);
    site.add_agent(&["--isolation=posix/cpu,posix/mem,volume/sandbox_path"]);
    site.add_marathon(ports::free(), &["--mesos_role=db"]);
    let mounts = json!([{ "name": "www", "mountPath": "www" }, { "name": "data", "mountPath": "data" }]);
    // Only an agent that runs as root can make a volume read-only.
    let is_root = nix::unistd::geteuid().is_root();
    let served = ["www", "data"].map(|name| json!({ "name": name, "mountPath": name, "readOnly": is_root }));
    let server = format!(
        "touch www/own; touch data/own; ls -d data/. */own > {}; echo $$ > {}; {}",
        site.path("written"),
        site.path("pid"),
        SERVER.replace("PORT0", "ENDPOINT_WEB")
    );
    let pod = json!({ "id": "pair", "volumes": [{ "name": "www" }, { "name": "data", "persistent": { "size": 10 } }], "containers": [
        { "name": "writer", "volumeMounts": mounts, "exec": { "command": { "shell": format!("touch www/page; {}", counter(&site)) } } },
        { "name": "server", "volumeMounts": served, "exec": { "command": { "shell": server } }, "endpoints": [{ "name": "web" }],
          "healthCheck": { "http": { "endpoint": "web", "path": "/www/page" }, "delaySeconds": 0, "intervalSeconds": 1 } },
    ] });
    succeeded(site.deploy(&pod, &[]));
    let status = site.get("pods::status")[0].take();
    assert_eq!([&status["status"], &status["instances"][0]["containers"][1]["conditions"][0]["value"]], ["STABLE", "true"]);
    assert_eq!(site.lines("written").len(), if is_root { 1 } else { 3 }, "{:?}", site.lines("written"));
    site.call("PUT", "pods/pair", site.get("pods/pair"));
    assert_eq!(site.get("pods/pair::versions"), json!([status["spec"]["version"]]));

    site.await_lines("counts", 1);
    site.testbed.processes().iter().find(|process| process.pid.to_string() == site.lines("pid")[0]).unwrap().kill();
    site.await_lines("counts", 2);
    site.call("DELETE", "pods/pair::instances", json!([status["instances"][0]["id"]]));
    assert_eq!(site.await_lines("counts", 3), ["1", "2", "3"]);
    site.mesos(&["app", "remove", "pair", "--destroy-data"]);
    await_no_reservation(&site);
}

#[test]
fn artifacts_and_a_custom_executor() {
    let site = Site::new(&[]);
    let program = format!("#!/bin/sh\necho \"$1|$MESOS_EXECUTOR_ID\" >> {}; exec sleep 600", site.path("out"));
    fs::write(site.testbed.path("bundle.tar"), Tar::default().file("run", program).bytes()).unwrap();
    site.call(
        "POST",
        "apps",
        json!({ "id": "own", "executor": "./run", "args": ["it's $one"], "uris": [site.path("bundle.tar")] }),
    );
    assert_contains(&site.await_lines("out", 1)[0], "it's $one|marathon-own.instance-");
}
