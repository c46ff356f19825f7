mod ids;

use libprocess::http::Response;
use serde_json::{Value, json};

use super::{
    App, Id,
    input::{read_app, read_pod, write_app},
};
use crate::{Config, error::Result};

fn read(body: &Value, current: Option<&App>) -> Result<App> {
    read_app(&Id::parse("/prod/web").unwrap(), body, current, true, &Config::default())
}

fn bridged() -> Value {
    json!({ "args": ["serve"], "uris": ["http://files/a.tgz"], "fetch": [{ "uri": "http://files/b", "cache": "true" }],
        "container": { "type": "docker", "docker": { "image": "web", "network": "BRIDGE", "portMappings": [
            { "containerPort": "80", "servicePort": 9000 }, { "containerPort": 53, "protocol": "tcp,udp" }] } } })
}

fn external(provider: &str) -> Value {
    json!({ "containerPath": "/data", "external": { "name": "data", "provider": provider, "options": { "dvdi/driver": "nfs" } } })
}

#[test]
fn ids() {
    let group = Id::parse("prod//eu.1/").unwrap();
    assert_eq!(group.resolve("../db").unwrap().as_str(), "/prod/db");
    for bad in ["Web", "a_b", "-a", "a..b", "..", "a b", "ä", &"a".repeat(128)] {
        assert!(Id::parse(bad).is_err(), "{bad}");
    }
    let inside = |id| group.descendants().contains(&Id::parse(id).unwrap());
    assert_eq!(
        ["/prod/eu.1/0", "/prod/eu.1/z/z", "/prod/eu.1", "/prod/eu.10", "/prod/eu.1-a"].map(inside),
        [true, true, false, false, false]
    );
    let uuid = "83b215a6-4e26-4e44-9333-5c385eda6438";
    for (marker, rest) in [("", ""), ("marathon-", ""), ("instance-", "._app.2"), ("instance-", &format!(".{uuid}.1"))] {
        let instance = format!("prod_eu.1.{marker}{uuid}");
        assert_eq!(Id::of_task(&format!("{instance}{rest}")), Some((group.clone(), instance.as_str())));
    }
    assert_eq!(Id::of_task("web.1"), None);
}

#[test]
fn real_world_forms() {
    let body = json!({ "cmd": "x", "args": null, "cpus": "0.5", "instances": "2", "ports": [0, 0], "requirePorts": "false",
        "env": { "N": 1, "B": true }, "labels": { "empty": "" }, "constraints": [["rack", "max_per", 2]], "comment": {},
        "dependencies": ["db", "../cache", "/other"], "unreachableStrategy": { "expungeAfterSeconds": "5" } });
    let app = write_app(&read(&body, None).unwrap());
    assert_eq!(
        json!([app["cpus"], app["instances"], app["ports"], app["env"]]),
        json!([0.5, 2, [0, 0], { "N": "1", "B": "true" }])
    );
    assert_eq!(app["constraints"], json!([["rack", "MAX_PER", "2"]]));
    assert_eq!(app["dependencies"], json!(["db", "../cache", "/other"]));

    let app = write_app(&read(&bridged(), None).unwrap());
    assert_eq!(app["networks"], json!([{ "mode": "container/bridge" }]));
    assert_eq!(app["uris"], json!(["http://files/b", "http://files/a.tgz"]));
    let mapping = json!({ "containerPort": 53, "hostPort": 0, "servicePort": 0, "protocol": "udp,tcp", "labels": {} });
    assert_eq!([&app["container"]["portMappings"][1], &app["container"]["docker"]["portMappings"][1]], [&mapping; 2]);
}

#[test]
fn output_is_valid_input() {
    let isolated =
        json!({ "container": { "docker": { "image": "x", "network": "NONE" } }, "unreachableStrategy": "disabled" });
    let named =
        json!({ "container": { "docker": { "image": "x", "network": "USER" } }, "ipAddress": { "networkName": "n" } });
    let hosted = json!({ "container": { "docker": { "image": "x", "network": "HOST" }, "volumes": [external("dvdi")] } });
    let limited = json!({ "cmd": "x", "role": "prod", "check": { "http": {} }, "resourceLimits": { "cpus": "unlimited", "mem": 256 },
        "container": { "linuxInfo": { "seccomp": { "unconfined": true }, "ipcInfo": { "shmSize": 16 } } } });
    let discovered =
        json!({ "cmd": "x", "ipAddress": { "networkName": "n", "discovery": { "ports": [{ "number": 80 }] } } });
    let checked = json!({ "cmd": "x", "healthChecks": [{}] });
    for body in [bridged(), isolated, named, hosted, limited, discovered, checked, json!({ "cmd": "x", "ports": [] })] {
        let app = read(&body, None).unwrap();
        for (update, current) in
            [(write_app(&app), None), (write_app(&app), Some(&app)), (body, Some(&app)), (json!({}), Some(&app))]
        {
            // Without the current app, nothing tells that the `mem` in the output was only the default.
            let expected = App { has_own_mem: current.is_none(), ..app.clone() };
            assert_eq!(read(&update, current).unwrap(), expected, "{update}");
        }
    }
}

#[test]
fn the_edited_spelling_wins() {
    let app = read(&bridged(), None).unwrap();
    for pointer in ["/container/portMappings/0/servicePort", "/container/docker/portMappings/0/servicePort"] {
        let mut body = write_app(&app);
        *body.pointer_mut(pointer).unwrap() = json!(9001);
        assert_eq!(read(&body, Some(&app)).unwrap().service_ports(), [9001, 0]);
    }
    assert_eq!(read(&json!({ "uris": [] }), Some(&app)).unwrap().fetch, []);
}

#[test]
fn host_network_has_both_spellings() {
    let app = read(&json!({ "container": { "docker": { "image": "x" } } }), None).unwrap();
    let shown = write_app(&app);
    assert_eq!(json!([shown["container"]["docker"]["network"], shown["networks"]]), json!(["HOST", [{ "mode": "host" }]]));
    for (pointer, mode) in [("/container/docker/network", "BRIDGE"), ("/networks/0/mode", "container/bridge")] {
        let mut edited = shown.clone();
        *edited.pointer_mut(pointer).unwrap() = json!(mode);
        assert_eq!(write_app(&read(&edited, Some(&app)).unwrap())["networks"][0]["mode"], "container/bridge");
    }
}

#[test]
fn legacy_network_settings_are_translated() {
    let shown = |body| write_app(&read(&body, None).unwrap());
    let ports = json!([{ "number": 53, "name": "dns", "protocol": "udp" }]);
    let app = shown(json!({ "cmd": "x", "ipAddress": { "networkName": "n", "discovery": { "ports": ports } } }));
    let mapping = json!({ "containerPort": 53, "servicePort": 0, "name": "dns", "protocol": "udp", "labels": {} });
    assert_eq!(app["container"]["portMappings"], json!([mapping]));

    let app = shown(json!({ "cmd": "x", "ipAddress": { "networkName": "mesos-bridge" } }));
    assert_eq!(app["networks"], json!([{ "mode": "container/bridge" }]));
    let app = shown(
        json!({ "container": { "docker": { "image": "x", "network": "HOST" } }, "ipAddress": { "networkName": "n" } }),
    );
    assert_eq!(app["networks"], json!([{ "mode": "host" }]));
    let app =
        shown(json!({ "container": { "docker": { "image": "x", "network": "BRIDGE" } }, "portDefinitions": [{}, {}] }));
    assert_eq!(app["ports"], json!([0, 0]));
}

#[test]
fn an_empty_object_removes_a_setting() {
    let app = read(&json!({ "cmd": "x", "check": { "tcp": {} }, "resourceLimits": { "cpus": 2 } }), None).unwrap();
    let updated = read(&json!({ "check": {}, "resourceLimits": {} }), Some(&app)).unwrap();
    assert_eq!(updated, read(&json!({ "cmd": "x" }), None).unwrap());
}

#[test]
fn pod_settings_are_checked() {
    let read = |mut pod: Value, mut container: Value| {
        container["name"] = json!("a");
        container["exec"] = json!({ "command": { "shell": "x" } });
        pod["containers"] = json!([container]);
        read_pod(&Id::parse("p").unwrap(), &pod, &Config::default())
    };
    let resources = read(json!({}), json!({ "resources": { "cpus": 0.5 } })).unwrap().containers.remove(0).resources;
    assert_eq!((resources.cpus, resources.mem), (0.5, 128.0));
    for (pod, container, path) in [
        (
            json!({ "legacySharedCgroups": true }),
            json!({ "resourceLimits": { "cpus": 1 } }),
            "/containers(0)/resourceLimits",
        ),
        (json!({ "legacySharedCgroups": false }), json!({ "resources": { "mem": 0 } }), "/containers(0)/resources/mem"),
        (json!({ "linuxInfo": { "seccomp": { "unconfined": true } } }), json!({}), "/linuxInfo/seccomp"),
        (json!({ "resourceLimits": { "cpus": 1 } }), json!({}), "/resourceLimits"),
        (json!({ "volumes": [{ "name": "v", "external": {} }] }), json!({}), "/volumes(0)/external"),
        (json!({}), json!({ "linuxInfo": { "seccomp": {} } }), "/containers(0)/linuxInfo/seccomp"),
        (json!({}), json!({ "check": { "tcp": { "endpoint": "web" } } }), "/containers(0)/check/tcp"),
        (
            json!({}),
            json!({ "endpoints": [{ "name": "web", "protocol": ["a/b"] }] }),
            "/containers(0)/endpoints(0)/protocol",
        ),
    ] {
        assert_eq!(refusal(read(pod, container)), (422, json!(path)));
    }
}

fn refusal<T>(result: Result<T>) -> (u16, Value) {
    let response = Response::from(result.err().expect("it is refused"));
    (response.status, serde_json::from_slice::<Value>(&response.body).unwrap()["details"][0]["path"].take())
}

#[test]
fn errors_name_the_path() {
    for (member, value, status, path) in [
        ("cpus", json!("many"), 400, "/cpus"),
        ("instances", json!(-1), 400, "/instances"),
        ("ports", json!([1, 70000]), 400, "/ports(1)"),
        ("env", json!({ "A": [] }), 400, "/env/A"),
        ("cpus", json!(0), 422, "/cpus"),
        ("args", json!(["x"]), 422, "/"),
        ("ports", json!([80, 80]), 422, "/portDefinitions"),
        ("ports", json!(vec![0; 257]), 422, "/ports"),
        ("constraints", json!([["a", "LIKE", "("]]), 422, "/constraints(0)"),
        ("upgradeStrategy", json!({ "minimumHealthCapacity": 2 }), 422, "/upgradeStrategy/minimumHealthCapacity"),
        ("healthChecks", json!([{ "portIndex": 1 }]), 422, "/healthChecks(0)"),
        ("readinessChecks", json!([{}]), 422, "/readinessChecks(0)/portName"),
        ("networks", json!([{}]), 422, "/networks(0)"),
        ("env", json!({ "A": { "secret": "s" } }), 422, "/env/A"),
        ("container", json!({ "type": "DOCKER" }), 422, "/container/docker/image"),
        (
            "container",
            json!({ "volumes": [{ "containerPath": "d", "persistent": { "size": 1 } }] }),
            422,
            "/container/volumes(0)",
        ),
        ("resourceLimits", json!({ "cpus": 0.5 }), 422, "/resourceLimits/cpus"),
        ("resourceLimits", json!({ "mem": "lots" }), 400, "/resourceLimits/mem"),
        ("role", json!("other"), 422, "/role"),
        ("check", json!({ "intervalSeconds": 1 }), 422, "/check"),
        ("check", json!({ "tcp": {}, "http": {} }), 422, "/check"),
        ("check", json!({ "tcp": { "portIndex": 1 } }), 422, "/check/tcp"),
        ("check", json!({ "http": { "scheme": "HTTPS" } }), 422, "/check/http/scheme"),
        ("check", json!({ "exec": {} }), 422, "/check/exec/command"),
        ("linuxInfo", json!({ "ipcInfo": {} }), 422, "/linuxInfo"),
        ("container", json!({ "docker": { "image": "x" }, "linuxInfo": { "ipcInfo": {} } }), 422, "/container/linuxInfo"),
        ("container", json!({ "linuxInfo": { "seccomp": {} } }), 422, "/container/linuxInfo/seccomp"),
        (
            "container",
            json!({ "linuxInfo": { "ipcInfo": { "mode": "SHARE_PARENT", "shmSize": 1 } } }),
            422,
            "/container/linuxInfo/ipcInfo/shmSize",
        ),
        ("container", json!({ "type": "MESOS", "volumes": [external("dvdi")] }), 422, "/container/volumes(0)/external"),
        ("container", json!({ "volumes": [external("csi")] }), 422, "/container/volumes(0)/external/provider"),
        ("portDefinitions", json!([{ "protocol": "http" }]), 422, "/portDefinitions(0)/protocol"),
    ] {
        assert_eq!(refusal(read(&json!({ "cmd": "x", member: value }), None)), (status, json!(path)), "{value}");
    }
    let pod =
        json!({ "containers": [{ "name": "a", "exec": { "command": { "shell": "x" } }, "resources": { "cpus": 0 } }] });
    assert_eq!(
        refusal(read_pod(&Id::parse("p").unwrap(), &pod, &Config::default())),
        (422, json!("/containers(0)/resources/cpus"))
    );
}
