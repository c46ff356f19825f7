mod check;
mod https;
mod members;
mod properties;
mod singularity;

use serde_json::{Value, json};

use super::{claims::Claims, explain::with_flags, label_problems, labels, render, services};

fn rendered(flags: &str, apps: &[Value]) -> (String, Vec<String>) {
    rendered_after("", flags, apps)
}

/// As a load balancer would that finds the configuration `previous`.
fn rendered_after(previous: &str, flags: &str, apps: &[Value]) -> (String, Vec<String>) {
    let config = with_flags(&Vec::from_iter(flags.split(' ')));
    let selection = services::select(apps, &config, &Claims::parse(previous));
    let warnings = selection.warnings.iter().map(ToString::to_string).collect();
    (render::render(&selection.services, &selection.claims, &config), warnings)
}

fn with_users(flags: &[&str], previous: &str, apps: &[Value]) -> (String, Vec<String>) {
    let config = with_flags(&[&["--group=*"], flags].concat()).for_snapshots([&json!({ "policyEnforced": true })]);
    let selection = services::select(apps, &config, &Claims::parse(previous));
    let warnings = selection.warnings.iter().map(ToString::to_string).collect();
    (render::render(&selection.services, &selection.claims, &config), warnings)
}

/// An app with labels for its only port.
fn labelled(id: &str, port: u16, labels: &[(&str, &str)]) -> Value {
    let labels: serde_json::Map<_, _> =
        labels.iter().map(|(name, value)| (format!("HAPROXY_0_{name}"), json!(value))).collect();
    app(id, port, labels.into())
}

/// The backends of the rules for virtual hosts, in their order.
fn routed(text: &str) -> Vec<&str> {
    let rules = lines(text, "use_backend ").into_iter().filter(|rule| !rule.contains("x-marathon-app-id"));
    rules.filter_map(|rule| Some(rule.split_once(" if ")?.0)).collect()
}

fn app(id: &str, port: u16, labels: Value) -> Value {
    let task = |port: u16, state: &str, results: Value| json!({"host": "a1", "ports": [port], "state": state, "healthCheckResults": results});
    json!({
        "id": id, "labels": labels, "portDefinitions": [{"port": port}],
        "healthChecks": [{"protocol": "MESOS_HTTP", "path": "/ok", "intervalSeconds": 2, "maxConsecutiveFailures": 1}],
        "tasks": [
            task(1, "TASK_RUNNING", json!([{"alive": true}])), task(2, "TASK_RUNNING", json!([])),
            task(3, "TASK_RUNNING", json!([{"alive": false}])), task(4, "TASK_KILLING", json!([{"alive": true}])),
        ],
    })
}

fn lines<'a>(text: &'a str, prefix: &str) -> Vec<&'a str> {
    text.lines().filter_map(|line| line.trim().strip_prefix(prefix)).collect()
}

#[test]
fn selects_groups_and_healthy_instances() {
    let apps = [
        app("/shop/web", 10, json!({"HAPROXY_GROUP": "internal, external"})),
        app("/unlabelled", 11, json!({})),
        app("/other", 12, json!({"HAPROXY_GROUP": "external", "HAPROXY_0_GROUP": "internal"})),
        app("/off", 13, json!({"HAPROXY_GROUP": "external", "HAPROXY_0_ENABLED": "False"})),
        app("/twin", 14, json!({"HAPROXY_GROUP": "external", "HAPROXY_0_PORT": "10"})),
    ];
    let (text, warnings) = rendered("--group external", &apps);
    assert_eq!(lines(&text, "backend "), ["shop_web_10"]);
    assert!(
        matches!(lines(&text, "server ")[..], [first, "a1_2 a1:2 backup"] if first.starts_with("a1_1 a1:1 check inter 2s fall 2"))
    );
    assert_eq!(
        warnings,
        [r#"app "/twin": port 0 conflicts with /shop/web over the service port 10; the earlier claim is served"#]
    );
    assert_eq!(lines(&rendered("--group external --health-check", &apps).0, "server ").len(), 1);
}

#[test]
fn deployment_group_shares_a_backend() {
    let colour = |id: &str, ip: &str| {
        json!({"id": id, "labels": {"HAPROXY_DEPLOYMENT_GROUP": "web", "HAPROXY_0_PORT": "10"},
            "container": {"portMappings": [{"containerPort": 80}]},
            "tasks": [{"state": "TASK_RUNNING", "ipAddresses": [{"ipAddress": ip}]}]})
    };
    let (text, _) = rendered("--group *", &[colour("/blue", "10.0.0.1"), colour("/green", "10.0.0.2")]);
    assert_eq!(lines(&text, "backend "), ["blue_10"]);
    assert_eq!(checked_servers(&text), ["10.0.0.1_80 10.0.0.1:80", "10.0.0.2_80 10.0.0.2:80"]);
    assert_eq!(lines(&text, "server last_resort_"), ["0 10.0.0.1:80 backup", "1 10.0.0.2:80 backup"]);
}

/// The servers that have HAProxy's own check.
fn checked_servers(text: &str) -> Vec<&str> {
    let check = format!(" check {}", super::render::DEFAULT_CHECK);
    lines(text, "server ").into_iter().filter_map(|line| Some(line.split_once(&check)?.0)).collect()
}

#[test]
fn unreachable_instance_stays_unless_it_was_failing() {
    let task = |port, failures| {
        let results = json!([{"alive": false, "consecutiveFailures": failures}]);
        json!({"state": "TASK_UNREACHABLE", "host": "a1", "ports": [port], "healthCheckResults": results})
    };
    let mut web = app("/web", 10, json!({}));
    web["tasks"] = json!([task(1, 0), task(2, 1)]);
    let (text, _) = rendered("--group *", &[web]);
    assert!(matches!(lines(&text, "server ")[..], [only] if only.starts_with("a1_1 a1:1 check ")), "{text}");
}

#[test]
fn app_text_cannot_become_configuration() {
    for bad in ["a\n  !marker", "a:b'marker", "a#marker", "\"$marker\"", "a}marker", "a\\marker"] {
        let names = labels::LABELS.into_iter().filter(|name| *name != "GROUP").chain(render::TEMPLATES);
        let labelled = names.map(|name| app("/a", 10, json!({"HAPROXY_0_VHOST": "a", format!("HAPROXY_0_{name}"): bad})));
        let edited = ["/id", "/tasks/0/host", "/healthChecks/0/path"].map(|field| {
            let mut app = app("/a", 10, json!({}));
            *app.pointer_mut(field).unwrap() = bad.into();
            app
        });
        for app in labelled.chain(edited) {
            let (text, warnings) = rendered("--group *", std::slice::from_ref(&app));
            assert!(!text.contains("marker") && warnings.len() == 1, "{app}: {warnings:?}\n{text}");
        }
    }
}

#[test]
fn operator_can_allow_overrides() {
    let apps = [app("/a", 10, json!({"HAPROXY_0_BACKEND_HEAD": "backend {backend}\n  timeout server 9s"}))];
    assert!(rendered("--group * --allow-template-overrides", &apps).0.contains("backend a_10\n  timeout server 9s\n"));
}

#[test]
fn frontend_of_an_override_has_its_own_name() {
    let apps = [labelled("/a", 10, &[("FRONTEND_HEAD", "frontend {backend}\n  bind {bindAddr}:{servicePort}")])];
    let (text, _) = rendered("--group * --allow-template-overrides", &apps);
    assert_eq!(lines(&text, "frontend ")[1..], ["a_10_in"]);
    assert_eq!(lines(&text, "backend "), ["a_10"]);
}

#[test]
fn restriction_that_is_not_applied_hides_the_service() {
    for (label, value, is_exposed) in [
        ("HAPROXY_0_BACKEND_NETWORK_ALLOWED_ACL", "office.test", false),
        ("HAPROXY_0_NETWORK_ALLOWED_ACL", "192.0.2.0/24", false),
        ("HAPROXY_BACKEND_NETWORK_ALLOWED_ACL", "192.0.2.0/24", false),
        ("HAPROXY_1_AUTH", "a:b", false),
        ("haproxy_0_auth", "a:b", false),
        ("HAPROXY_0_USERLIST_HEAD", "userlist a", false),
        ("HAPROXY_0_TCP_BACKEND_NETWORK_ALLOWED_ACL", "acl network_allowed src 192.0.2.1", false),
        ("HAPROXY_0_HTTP_FRONTEND_ACL", "use_backend {backend} if {{ src 192.0.2.1 }}", false),
        ("HAPROXY_0_FRONTEND_BACKEND_GLUE", "", false),
        ("HAPROXY_0_FRONTEND_HEAD", "frontend {backend}\n  bind 127.0.0.1:{servicePort}", false),
        ("HAPROXY_0_BACKEND_HTTP_OPTIONS", "option forwardfor\nhttp-request deny if {{ path_beg /admin }}", false),
        ("HAPROXY_0_BIND_OPTIONS", "ca-file /ca.pem verify required", false),
        ("HAPROXY_0_BIND_OPTIONS", "no-sslv3", true),
        ("HAPROXY_0_BACKEND_HEAD", "backend {backend}\n  balance {balance}\n  timeout server 9s # slow", true),
        ("HAPROXY_0_BACKEND_HTTP_OPTIONS", "http-request set-header A b", true),
        ("HAPROXY_0_BACKEND_WEIGHT", "1", true),
    ] {
        let (text, warnings) = rendered("--group *", &[app("/a", 10, json!({label: value}))]);
        assert_eq!(text.contains("a_10"), is_exposed, "{label}");
        assert!(matches!(&warnings[..], [only] if only.contains(label) || only.contains("IP addresses")), "{warnings:?}");
    }
    let plain = labelled("/a", 10, &[("MODE", "tcp"), ("REDIRECT_TO_HTTPS", "yes")]);
    let shared = labelled("/a", 80, &[("VHOST", "a.test"), ("BIND_ADDR", "127.0.0.1")]);
    assert!(!rendered("--group *", &[plain, shared]).0.contains("backend"));
}

#[test]
fn client_certificates_cannot_be_bypassed() {
    let labels = [("VHOST", "a.test"), ("SSL_CERT", "/a.pem"), ("BIND_OPTIONS", "ca-file /ca.pem verify required")];
    let (text, warnings) = rendered("--group * --allow-template-overrides", &[labelled("/a", 10, &labels)]);
    assert_eq!(lines(&text, "use_backend "), ["a_10"]);
    assert!(text.contains("verify required") && warnings[0].contains("would bypass"));
}

#[test]
fn deployment_group_needs_the_same_parent_and_restrictions() {
    let member = |id: &str, labels: &[(&str, &str)]| {
        let mut app = labelled(id, 10, labels);
        app["labels"]["HAPROXY_DEPLOYMENT_GROUP"] = "web".into();
        app["tasks"] = json!([{"host": id.replace('/', ""), "ports": [1], "state": "TASK_RUNNING"}]);
        app
    };
    let apps =
        [member("/p/blue", &[]), member("/q/other", &[]), member("/p/closed", &[("AUTH", "a:b")]), member("/p/green", &[])];
    let (text, warnings) = rendered("--group *", &apps);
    assert_eq!((lines(&text, "server ").len(), warnings.len()), (2, 2), "{warnings:?}");
    let (text, _) = rendered_after(&text, "--group *", &[apps[3].clone(), labelled("/a", 10, &[])]);
    assert_eq!(lines(&text, "backend "), ["p_green_10"]);
}

#[test]
fn claims_outlast_updates_and_mistakes() {
    let dated = |id: &str, day: u8, labels: &[(&str, &str)]| {
        let mut app = labelled(id, 10, &[&[("VHOST", "shop.test")], labels].concat());
        app["versionInfo"] = json!({"lastConfigChangeAt": format!("2020-01-0{day}T00:00:00.000Z")});
        app
    };
    let rival = dated("/a", 2, &[("PATH", "/")]);
    let mut text = String::new();
    for (shop, expected) in [
        (Some(dated("/shop", 1, &[])), "shop_10"),
        (Some(dated("/shop", 3, &[])), "shop_10"),
        (Some(dated("/shop", 4, &[("MODE", "htp")])), "marathon_unavailable"),
        (Some(dated("/shop", 5, &[])), "shop_10"),
        (None, "a_10"),
    ] {
        text = rendered_after(&text, "--group *", &Vec::from_iter(shop.into_iter().chain([rival.clone()]))).0;
        assert_eq!(routed(&text), [expected]);
        assert_eq!(text.contains("frontend a_10"), expected == "a_10");
    }
}

#[test]
fn stored_exclusive_claim_keeps_others_out() {
    let apps = [
        labelled("/api", 11, &[("VHOST", "shop.test"), ("PATH", "/api")]),
        labelled("/rest", 10, &[("VHOST", "*.test"), ("PATH", "/api")]),
        labelled("/shop", 10, &[("VHOST", "shop.test"), ("EXCLUSIVE", "true")]),
    ];
    let (text, _) = rendered_after(include_str!("../../fixtures/claims-v1.cfg"), "--group *", &apps);
    assert_eq!(routed(&text), ["shop_10", "rest_10"]);
    assert_eq!(lines(&text, "frontend ")[2..], ["api_11_in", "shop_10_in"]);
}

#[test]
fn only_the_call_port_of_actors_is_http_by_default() {
    let is_tcp = |takes_calls: bool, labels: Value| {
        let mut app = app("/chat", 9000, labels);
        app["portDefinitions"] = json!([{ "name": "call", "port": 9000, "takesCalls": takes_calls }]);
        app["healthChecks"] = json!([]);
        let (text, _) = rendered("--group=external", &[app]);
        assert!(text.contains(":9000"), "{text}");
        text.contains("mode tcp")
    };
    assert!(!is_tcp(true, json!({ "HAPROXY_GROUP": "external" })));
    assert!(is_tcp(false, json!({ "HAPROXY_GROUP": "external" })));
    assert!(is_tcp(true, json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_MODE": "tcp" })));
}

#[test]
fn call_port_of_actors_is_checked_by_http_unless_labelled() {
    let backend = |labels: &[(&str, &str)]| {
        let mut app = labelled("/chat", 9000, labels);
        app["portDefinitions"] = json!([{ "name": "call", "port": 9000, "takesCalls": true }]);
        app["healthChecks"] = json!([]);
        rendered("--group=*", &[app]).0
    };
    let plain = backend(&[]);
    assert_eq!(
        [lines(&plain, "option httpchk "), lines(&plain, "http-check ")],
        [["GET /health"], ["expect status 100-599"]]
    );
    assert!(plain.contains("Access-Control-Allow-Origin"));
    let own_path = backend(&[("HTTP_HEALTHCHECK_PATH", "/own")]);
    assert!(lines(&own_path, "option httpchk ") == ["GET /own"] && !own_path.contains("http-check"), "{own_path}");
    let tcp = backend(&[("MODE", "tcp")]);
    assert!(!tcp.contains("httpchk") && !tcp.contains("http-error"), "{tcp}");
}

#[test]
fn labels_set_timeouts() {
    let timeouts = |labels: &[(&str, &str)]| {
        let (text, warnings) = rendered("--group *", &[labelled("/a", 10, labels)]);
        let backend = text.split_once("\nbackend a_10").unwrap_or_default().1;
        let set = lines(backend, "timeout ").into_iter().filter(|line| !line.starts_with("check"));
        (Vec::from_iter(set).join(", "), warnings.concat())
    };
    let both = [("TIMEOUT_SERVER", "600"), ("TIMEOUT_TUNNEL", "7200")];
    assert_eq!(timeouts(&both), ("server 600s, tunnel 7200s".to_owned(), String::new()));
    let (set, warning) = timeouts(&[both[0], both[1], ("MODE", "tcp")]);
    assert!(set == "tunnel 7200s" && warning.contains("use TIMEOUT_TUNNEL"), "{set}: {warning}");
    for (label, time) in [("120s", "120s"), ("5m", "300s"), ("1.5mins", "90s"), ("2500ms", "2500ms"), ("1d", "86400s")] {
        assert_eq!(timeouts(&[("TIMEOUT_SERVER", label)]), (format!("server {time}"), String::new()));
    }
    for invalid in ["0", "86401", "25h", "500us", "-1s", "soon"] {
        assert!(timeouts(&[("TIMEOUT_SERVER", invalid)]).1.contains("not exposed: TIMEOUT_SERVER must be a time"));
    }
}

#[test]
fn ports_of_one_app_get_different_backends() {
    let mut app = labelled("/a", 80, &[("VHOST", "a.test")]);
    app["portDefinitions"] = json!([{"port": 80}, {"port": 80}]);
    app["labels"]["HAPROXY_1_VHOST"] = "b.test".into();
    assert_eq!(routed(&rendered("--group *", &[app]).0), ["a_80", "a_80:2"]);
}

#[test]
fn problems_are_explained_per_group() {
    let member = |id: &str, group: &str| labelled(id, 10, &[("GROUP", group), ("PATH", "/a")]);
    let apps = json!({"apps": [member("/a", "x"), member("/b", "x"), member("/c", "y"), app("/plain", 10, json!({}))]});
    assert_eq!(label_problems(&apps, "/c"), ["ignoring HAPROXY_0_PATH: it needs VHOST"]);
    assert!(label_problems(&apps, "/a")[1].contains("conflicts with /b"));
    assert!(label_problems(&apps, "/b")[1].contains("conflicts with /a"));
    assert!(label_problems(&apps, "/plain").is_empty());
}
