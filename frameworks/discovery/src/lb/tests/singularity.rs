//! Singularity's requests, which share the HTTP port.

use super::*;
use crate::upstream::Kind;

fn request(role: &str, id: &str, labels: &[(&str, &str)]) -> Value {
    let base_path = format!("/{id}");
    let labels = [&[("MODE", "http"), ("PATH", base_path.as_str())], labels].concat();
    json!({
        "id": format!("/{role}/singularity/{id}"),
        "role": role,
        "labels": labelled("", 0, &labels)["labels"],
        "portDefinitions": [{ "usesHttpPort": true }],
        "tasks": [{ "state": "TASK_RUNNING", "host": "a1", "ports": [31000] }],
    })
}

#[test]
fn requests_are_routed_by_path_and_host() {
    let requests = [request("*", "web", &[("PATH", "/web /old")]), request("eng", "Api_2", &[("VHOST", "shop")])];
    let (text, warnings) = rendered("--group * --http-port 8000", &requests);
    assert_eq!(warnings, [""; 0]);
    assert_eq!(lines(&text, "frontend "), ["marathon_http_appid_in", "marathon_http_in"]);
    let rules = [
        "eng_singularity_Api_2_8000 if { req.hdr(host),field(1,:) -i shop } { path_beg /Api_2 }",
        "any_singularity_web_8000 if { path_beg /old } { dst_port 8000 }",
        "any_singularity_web_8000 if { path_beg /web } { dst_port 8000 }",
    ];
    assert!(lines(&text, "use_backend ").ends_with(&rules), "{text}");
    assert_eq!(checked_servers(&text), ["a1_31000 a1:31000"; 2]);
}

#[test]
fn port_label_replaces_the_http_port() {
    let requests = [request("*", "own", &[("PORT", "9000")]), request("*", "shared", &[])];
    let (text, _) = rendered("--group *", &requests);
    assert!(lines(&text, "bind ").contains(&"0.0.0.0:9000"), "{text}");
    assert_eq!(routed(&text), ["any_singularity_shared_80"]);

    let (text, warnings) = rendered("--group * --dont-bind-http-https", &requests);
    assert_eq!(lines(&text, "backend "), ["any_singularity_own_9000"]);
    assert!(warnings.iter().any(|warning| warning.contains("shared") && warning.contains("set PORT")), "{warnings:?}");
}

#[test]
fn base_path_stays_with_the_first_request() {
    let first = request("*", "web", &[]);
    let (previous, _) = rendered("--group *", std::slice::from_ref(&first));
    let (text, warnings) = rendered_after(&previous, "--group *", &[request("*", "copy", &[("PATH", "/web")]), first]);
    assert_eq!(routed(&text), ["any_singularity_web_80"]);
    assert!(warnings[0].contains("conflicts with /*/singularity/web"), "{warnings:?}");
}

#[test]
fn requests_of_every_role_have_the_limits_of_members() {
    for role in ["*", "eng", "eng/web"] {
        let refused: [&[(&str, &str)]; 3] = [&[], &[("PORT", "22")], &[("VHOST", "shop"), ("SSL_CERT", "/etc/ops.pem")]];
        for labels in refused {
            let (text, warnings) = with_users(&[], "", &[request(role, "web", labels)]);
            assert_eq!(lines(&text, "backend "), [""; 0], "{role} {labels:?}");
            assert!(warnings.iter().any(|warning| warning.contains("not exposed")), "{role} {labels:?}: {warnings:?}");
        }
        let shop = request(role, "shop", &[("VHOST", "shop"), ("PATH", "/")]);
        let (previous, _) = with_users(&[], "", std::slice::from_ref(&shop));
        for (other_role, routes) in [(role, 2), ("ops", 1)] {
            let login = request(other_role, "login", &[("VHOST", "shop")]);
            let (text, warnings) = with_users(&[], &previous, &[shop.clone(), login]);
            assert_eq!(routed(&text).len(), routes, "{role} and {other_role}: {warnings:?}");
        }
    }
}

#[test]
fn asterisk_is_valid_only_as_the_role() {
    let (text, warnings) = rendered("--group *", &[request("*", "a*", &[("PATH", "/a")]), request("b*", "web", &[])]);
    assert_eq!(lines(&text, "backend "), [""; 0]);
    assert!(warnings.len() == 2 && warnings.iter().all(|warning| warning.contains("the id must")), "{warnings:?}");
}

#[test]
fn flag_replaces_the_default_marathon() {
    let mut config = with_flags(&["--group=*"]);
    assert!(!config.drop_default_marathon());

    let mut config = with_flags(&["--group=*", "--singularity=127.0.0.1:7099,127.0.0.2:7099"]);
    assert_eq!(Vec::from_iter(config.frameworks()), [Kind::Marathon, Kind::Singularity]);
    assert!(config.drop_default_marathon());
    assert_eq!(Vec::from_iter(config.frameworks()), [Kind::Singularity]);
    assert_eq!(config.marathon_node(), Some(([127, 0, 0, 1], 7099).into()));
}
