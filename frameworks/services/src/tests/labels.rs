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

fn deploy_site(rig: &mut Rig, name: &str, role: &str, port: u16, host: &str) -> Result<Value, String> {
    let members = format!("ports: [{{name: http, service_port: {port}}}]\n    labels: {{HAPROXY_0_VHOST: {host}}}");
    rig.send(json!({ "source": with_members(&members), "name": name, "role": role }))
}

#[test]
fn stack_keeps_its_claims_until_it_is_removed() {
    let mut rig = Rig::new();
    let change = |rig: &mut Rig, change: Value| {
        assert_eq!(rig.0.call("POST", "/framework/change", json!({ "id": "shop", "change": change })).0, 200);
    };
    deploy_site(&mut rig, "shop", "eng", 9000, "shop.test").unwrap();
    let refusal = deploy_site(&mut rig, "rival", "ops", 9001, "shop.test").unwrap_err();
    assert!(refusal.contains("the virtual host shop.test belongs to the stack shop"), "{refusal}");

    change(&mut rig, json!("stop"));
    for role in ["eng", "ops"] {
        assert!(deploy_site(&mut rig, "rival", role, 9001, "shop.test").is_err(), "{role}");
    }
    let refusal = deploy_site(&mut rig, "rival", "ops", 9000, "rival.test").unwrap_err();
    assert!(refusal.contains("the service port 9000"), "{refusal}");

    change(&mut rig, json!({ "remove": { "destroy_data": false } }));
    deploy_site(&mut rig, "rival", "ops", 9000, "shop.test").unwrap();
}

#[test]
fn existing_conflict_does_not_hold_up_a_deploy() {
    let mut rig = Rig::new();
    deploy_site(&mut rig, "blue", "eng", 9000, "shop.test").unwrap();
    deploy_site(&mut rig, "green", "eng", 9001, "shop.test").unwrap();
    assert_eq!(rig.0.call("POST", "/framework/change", json!({ "id": "green", "change": "stop" })).0, 200);
    deploy_site(&mut rig, "blue", "eng", 9002, "shop.test").unwrap();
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
