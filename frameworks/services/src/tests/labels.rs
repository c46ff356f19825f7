//! The labels for load balancers, and the reports of those.

use libprocess::time::secs;

use super::*;

fn labelled(label: &str) -> String {
    with_members(&format!(
        "ports: [{{name: http, service_port: 9000}}, metrics]\n    labels: {{HAPROXY_0_MODE: http, {label}}}"
    ))
}

#[test]
fn invalid_label_is_refused() {
    let mut rig = Rig::new();
    rig.up(&labelled("HAPROXY_0_TIMEOUT_SERVER: 120s")).unwrap();
    for (label, expected) in [
        ("HAPROXY_0_TIMEOUT_SERVER: long", "TIMEOUT_SERVER must be a time"),
        ("HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL: office", "must list IP addresses"),
        ("HAPROXY_1_VHOST: metrics.test", "port 1 is not exposed: it has no service port"),
    ] {
        let refusal = rig.up(&labelled(label)).unwrap_err();
        assert!(refusal.starts_with("services.web.labels: ") && refusal.contains(expected), "{refusal}");
    }
    assert_eq!(rig.get("stacks/app")["revision"], 1);
}

#[test]
fn report_shows_until_it_is_replaced_or_old() {
    let mut rig = Rig::new();
    rig.up(&labelled("")).unwrap();
    let report = |rig: &mut Rig, balancer: &str, problems: Value| {
        assert_eq!(rig.0.call("POST", "/framework/routes", json!({ "balancer": balancer, "problems": problems })).0, 200);
    };
    let shown = |rig: &mut Rig| {
        let reasons = rig.0.call("GET", "/framework/list?name=app", Value::Null).1["rows"][0]["reasons"].take();
        let reasons: Vec<String> = serde_json::from_value(reasons).unwrap();
        Vec::from_iter(reasons.into_iter().filter(|reason| reason.starts_with("load balancer")))
    };
    report(&mut rig, "10.0.0.1:1", json!({ "app": ["web: taken"], "other": ["web: invalid"] }));
    report(&mut rig, "10.0.0.2:1", json!({ "app": ["web: taken"] }));
    assert_eq!(shown(&mut rig), ["load balancer 10.0.0.1: web: taken"]);
    report(&mut rig, "10.0.0.1:1", json!({}));
    assert_eq!(shown(&mut rig), ["load balancer 10.0.0.2: web: taken"]);
    rig.0.advance(secs(31));
    assert!(shown(&mut rig).is_empty());
}
