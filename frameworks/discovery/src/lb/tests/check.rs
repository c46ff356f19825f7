//! The check before a deploy, and the reports afterwards.

use super::*;
use crate::lb::{check_app, check_definition, conflicts, reporter::problems_of};

#[test]
fn refuses_what_no_balancer_applies() {
    for (port, label, value, expected) in [
        (10, "TIMEOUT_SERVER", "120s", ""),
        (10, "BACKEND_NETWORK_ALLOWED_ACL", "office.test", "must list IP addresses"),
        (10, "VHOSTS", "shop.test", "it is not supported"),
        (10, "PATH", "/api", "it needs VHOST"),
        (0, "VHOST", "shop.test", "it has no service port"),
        // These work with some flags.
        (80, "PATH", "/api", ""),
        (80, "MODE", "tcp", ""),
        (9090, "MODE", "tcp", ""),
        (10, "BACKEND_HEAD", "backend {backend}", ""),
    ] {
        let refusal = check_app(&labelled("/a", port, &[(label, value)]), false).err().map(|error| error.to_string());
        assert_eq!(refusal.is_none(), expected.is_empty(), "{label}: {refusal:?}");
        assert!(refusal.unwrap_or_default().contains(expected), "{label}");
    }
}

#[test]
fn members_limits_apply_with_users() {
    let mut app = labelled("/eng/web", 2000, &[("SSL_CERT", "/cert.pem")]);
    app["role"] = "eng".into();
    assert_eq!(check_app(&app, false), Ok(()));
    assert!(check_app(&app, true).is_err());
}

#[test]
fn unlabelled_port_needs_no_service_port() {
    let mut app = app("/a", 10, json!({ "HAPROXY_GROUP": "external" }));
    app["portDefinitions"] = json!([{ "port": 10 }, { "port": 0 }]);
    assert_eq!(check_app(&app, false), Ok(()));
    app["labels"]["HAPROXY_1_VHOST"] = "a.test".into();
    assert!(check_app(&app, false).is_err());
}

#[test]
fn definitions_get_marathons_defaults() {
    let labels = json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": "a.test", "HAPROXY_0_STICKY": true });
    for members in [
        json!({}),
        json!({ "ports": [0, 0] }),
        json!({ "portDefinitions": [{ "port": 0 }, { "name": "admin" }] }),
        json!({ "container": { "portMappings": [{ "containerPort": 80 }] } }),
    ] {
        let mut app = members;
        app["id"] = "web".into();
        app["labels"] = labels.clone();
        assert!(check_definition(&app).is_ok(), "{app}");
        app["labels"]["HAPROXY_0_TIMEOUT_SERVER"] = 0.into();
        let refusal = check_definition(&json!({ "id": "/", "groups": [{ "id": "shop", "apps": [app] }] })).unwrap_err();
        assert!(refusal.to_string().starts_with("the labels of web are invalid"), "{refusal}");
    }
}

#[test]
fn claims_conflict_only_within_a_group() {
    let site = |id: &str, port: u16, group: &str| labelled(id, port, &[("GROUP", group), ("VHOST", "shop.test")]);
    let claims = |app: Value| {
        let found = conflicts(&app, &[site("/shop", 10, "external")], false);
        assert!(found.iter().all(|conflict| conflict.rival == "/shop"), "{found:?}");
        Vec::from_iter(found.into_iter().map(|conflict| conflict.claim))
    };
    assert_eq!(claims(site("/a", 10, "external")), ["the service port 10", "the virtual host shop.test"]);
    assert_eq!(claims(site("/a", 11, "internal, external")), ["the virtual host shop.test"]);
    assert_eq!(claims(site("/a", 10, "internal")), [""; 0]);
}

#[test]
fn report_names_the_workload_and_hides_other_roles() {
    let mut web = labelled("/ops/stacks/shop/web", 2000, &[]);
    web["workload"] = "shop".into();
    web["service"] = "web".into();
    let snapshot = json!({ "apps": [labelled("/eng/a", 2000, &[]), labelled("/eng/b", 2000, &[]), web] });
    let selection = services::select(crate::items(&snapshot["apps"]), &with_flags(&["--group=*"]), &Claims::default());
    let problems = problems_of(&snapshot, &selection.warnings, true);
    assert_eq!(Vec::from_iter(problems.keys()), ["/eng/b", "shop"]);
    assert!(problems["/eng/b"][0].starts_with("port 0 conflicts with /eng/a over"), "{problems:?}");
    assert!(problems["shop"][0].starts_with("web: port 0 conflicts with a workload of another role over"), "{problems:?}");
}
