//! The load balancer in front of Singularity.

use std::{collections::BTreeSet, net::TcpStream};

use mesos_conformance::{TIMEOUT, Testbed};
use serde_json::{Value, json};

use super::marathon::isolated_testbed;
use crate::chronos::{RESOURCES, curl, read};

const API: &str = "http://127.0.0.1:7099/singularity/api";

fn post(testbed: &Testbed, path: &str, body: &Value) {
    let response =
        curl(testbed, &["-H", "Content-Type: application/json", &format!("{API}{path}"), "-d", &body.to_string()]);
    assert!(response.contains("HTTP/1.1 200"), "{path}: {response}");
}

/// Its tasks answer `/web/` with the request's and the deploy's id.
fn deploy(testbed: &Testbed, request: &str, id: &str, domains: &[&str]) {
    let deploy = json!({
        "requestId": request, "id": id,
        "command": format!("mkdir web; echo {request} {id} > web/index.html; exec python3 -m http.server $PORT0"),
        "resources": { "cpus": 0.1, "memoryMb": 64, "numPorts": 1 },
        "healthcheck": { "uri": "/web/", "startupIntervalSeconds": 1, "startupTimeoutSeconds": 100 },
        "serviceBasePath": "/web", "loadBalancerGroups": ["external"], "loadBalancerDomains": domains,
    });
    post(testbed, "/deploys", &json!({ "deploy": deploy }));
}

/// The addresses of the request `web` in HAProxy's configuration.
fn servers(testbed: &Testbed) -> BTreeSet<String> {
    let text = read(testbed, "haproxy.cfg");
    let section = text.split("# Section: ").find(|section| section.starts_with("any_singularity_web_8000\n"));
    let lines = section.unwrap_or_default().lines().filter_map(|line| line.strip_prefix("  server "));
    lines.map(|line| line.split(' ').nth(1).unwrap().to_owned()).collect()
}

#[test]
fn deploys_answer_on_their_base_path() {
    let Some(testbed) = isolated_testbed() else { return };
    let _cluster = testbed.local(1, &["--with=singularity", RESOURCES]);
    let flags = "lb --singularity=127.0.0.1:7099 --group=external --http-port=8000 --haproxy-config=haproxy.cfg";
    let lb = testbed.start(&Vec::from_iter(flags.split(' ')));
    let get = |host: &str, path: &str| curl(&testbed, &["-H", &format!("Host: {host}"), &format!("127.0.0.1:8000{path}")]);
    let serves = |host: &str, text: &str| get(host, "/web/").ends_with(&format!("{text}\n"));
    for (id, instances) in [("web", 2), ("shop", 1)] {
        let request = json!({ "id": id, "requestType": "SERVICE", "instances": instances, "loadBalanced": true });
        post(&testbed, "/requests", &request);
    }

    deploy(&testbed, "web", "v1", &[]);
    deploy(&testbed, "shop", "v1", &["shop.test"]);
    let is_routed = || servers(&testbed).len() == 2 && serves("other.test", "web v1") && serves("shop.test", "shop v1");
    assert!(testbed.eventually(TIMEOUT, is_routed), "{}{}", lb.stderr(), read(&testbed, "haproxy.cfg"));
    assert!(get("other.test", "/").starts_with("HTTP/1.1 503"));
    let old = servers(&testbed);
    assert!(testbed.eventually(TIMEOUT, || curl(&testbed, &[&format!("{API}/deploys/pending")]).ends_with("[]")));

    deploy(&testbed, "web", "v2", &[]);
    let is_replaced = |servers: BTreeSet<String>| servers.len() == 2 && servers.is_disjoint(&old);
    assert!(
        testbed.eventually(TIMEOUT, || is_replaced(servers(&testbed))),
        "{}{}",
        lb.stderr(),
        read(&testbed, "haproxy.cfg")
    );
    assert!(
        testbed.eventually(TIMEOUT, || old.iter().all(|server| TcpStream::connect(server).is_err())),
        "{old:?} still listen"
    );
    for _ in 0..4 {
        assert!(serves("other.test", "web v2"), "{}", get("other.test", "/web/"));
    }
    assert!(serves("shop.test", "shop v1"));
}
