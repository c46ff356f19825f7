use clap::{Command, FromArgMatches};
use serde_json::{Value, json};

use super::*;

fn rendered(flags: &str, apps: &[Value]) -> (String, Vec<String>) {
    let matches = Config::augment_args(Command::new("lb").no_binary_name(true)).get_matches_from(flags.split(' '));
    let config = Config::from_arg_matches(&matches).unwrap();
    let (services, warnings) = services::select(&json!({ "apps": apps }), &config);
    (render::render(&services, &config), Vec::from_iter(warnings))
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
    assert_eq!(warnings, [r#"app "/twin" port 0: not exposed: /shop/web already uses port 10"#]);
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
    assert_eq!(lines(&text, "server "), ["10.0.0.1_80 10.0.0.1:80", "10.0.0.2_80 10.0.0.2:80"]);
}

#[test]
fn app_text_cannot_become_configuration() {
    let labels = "AUTH BALANCE BIND_ADDR HTTP_HEALTHCHECK_PATH MODE PATH PORT SSL_CERT STICKY VHOST";
    for bad in ["a\n  marker", "a:b'marker", "a#marker", "\"$marker\"", "a}marker", "a\\marker"] {
        let names = labels.split(' ').chain(render::TEMPLATES);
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
