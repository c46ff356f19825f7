//! Settings of definitions that take effect on the agent or in `mesos app`.

use mesos_conformance::{
    docker::{self, Engine},
    image::Image,
};

use super::*;

#[test]
fn checks_report_and_lost_dependencies_show() {
    let site = Site::new(&[]);
    let app = |id: &str, kind: &str, probe: Value| {
        json!({ "id": id, "cmd": SERVER, "cpus": 0.1, "resourceLimits": { "cpus": "unlimited", "mem": 256 },
            "check": { kind: probe, "delaySeconds": 0, "intervalSeconds": 1 } })
    };
    let mut exec = app("exec", "exec", json!({ "command": { "shell": "test -n \"$PORT0\" && exit 3" } }));
    exec["dependencies"] = json!(["http", "gone"]);
    let gone = json!({ "id": "gone", "cmd": "true", "instances": 0 });
    let apps = [exec, gone, app("http", "http", json!({ "path": "/absent" })), app("tcp", "tcp", json!({}))];
    let pod = json!({ "id": "pod", "containers": [{ "name": "web", "exec": { "command": { "shell": SERVER.replace("PORT0", "ENDPOINT_WEB") } },
        "endpoints": [{ "name": "web", "protocol": ["http"] }], "resourceLimits": { "mem": 256 },
        "check": { "http": { "endpoint": "web" }, "delaySeconds": 0, "intervalSeconds": 1 } }] });
    succeeded(site.deploy(&json!({ "id": "g", "enforceRole": true, "apps": apps, "pods": [pod] }), &[]));
    site.mesos(&["app", "remove", "g/gone"]);
    assert_contains(&site.mesos(&["why", "app", "g/exec"]), "warning: /g/exec depends on /g/gone, which does not exist");

    for (id, result) in [
        ("exec", json!({ "command": { "exitCode": 3 } })),
        ("http", json!({ "http": { "statusCode": 404 } })),
        ("tcp", json!({ "tcp": { "succeeded": true } })),
    ] {
        site.until(&format!("apps/g/{id}/tasks"), |body| body["tasks"][0]["checkResult"] == result);
    }
    site.until("why/g/pod", |why| why["tasks"][0]["checkResult"]["http"]["statusCode"] == 200);
}

#[test]
fn a_refused_role_leaves_the_others_working() {
    let mut site = Site::with_masters(0);
    let port = ports::free();
    let acls = json!({ "register_frameworks": [{ "principals": { "type": "NONE" }, "roles": { "values": ["denied"] } }] });
    site.masters.push(format!("127.0.0.1:{port}"));
    site.add_daemon(port, &["master", &format!("--masters=127.0.0.1:{port}"), &format!("--acls={acls}")]);
    site.add_agent(&[]);
    site.add_marathon(ports::free(), &[]);
    let app = |role: &str| json!({ "id": format!("{role}/a"), "role": role, "cmd": "exec sleep 600", "cpus": 0.1 });
    succeeded(site.deploy(&app("dev"), &[]));
    site.call("POST", "apps", app("denied"));
    site.until("why/denied/a", |why| why["reasons"].to_string().contains("for the role denied"));
    site.call("PUT", "apps/dev/a", json!({ "instances": 2 }));
    site.until("why/dev/a", |why| why["ready"] == 2);
}

#[test]
fn an_external_volume_outlives_its_task() {
    if !docker::isolate() {
        return;
    }
    let mut site = Site::with_masters(1);
    let Some((image, engine)) = Image::busybox().zip(Engine::with_bridge(&site.testbed)) else { return };
    engine.load("counter", &image);
    site.add_agent(&engine.agent_flags().each_ref().map(String::as_str));
    site.add_marathon(ports::free(), &[]);
    let external = json!({ "name": "starts", "provider": "dvdi", "options": { "dvdi/driver": "local" } });
    let volumes =
        json!([{ "containerPath": "/data", "external": external }, { "containerPath": "/out", "hostPath": site.path("") }]);
    let command = "echo x >> /data/starts; wc -l < /data/starts >> /out/counts; exec sleep 600";
    succeeded(site.deploy(
        &json!({ "id": "db", "cmd": command, "container": { "docker": { "image": "counter" }, "volumes": volumes } }),
        &[],
    ));
    site.await_lines("counts", 1);
    site.mesos(&["app", "restart", "db"]);
    assert_eq!(site.await_lines("counts", 2), ["1", "2"]);
    assert_contains(&engine.docker(&["volume", "ls"]), "starts");
}

#[test]
fn python_client_reads_every_reply() {
    let site = Site::new(&[]);
    let url = format!("http://{}", site.marathon);
    let Some(client) = crate::ha::python::python(&site.testbed, "tests/clients/marathon_calls.py", &[&url]) else { return };
    succeeded(client.wait(TIMEOUT));
}
