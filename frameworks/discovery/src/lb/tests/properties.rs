//! Apps with random labels, valid and invalid.

use proptest::{collection::vec, prelude::*, sample::select};

use super::*;

/// Text that must never reach the configuration. Each has `marker` after a character that HAProxy interprets.
const HOSTILE: [&str; 7] = ["a\n  !marker", "'marker", "#marker", "\"$marker\"", "}marker", "\\marker", "%[marker]"];

fn values(name: &str) -> Vec<&'static str> {
    match name {
        "AUTH" => vec!["ada:$5$salt$hash", "Staff only:bob:$6$salt$hash", "ada"],
        "BACKEND_NETWORK_ALLOWED_ACL" => vec!["192.0.2.0/24", "2001:db8::/32, 192.0.2.1", "192.0.2.0/33", ","],
        "BALANCE" => vec!["leastconn", "best"],
        "BIND_ADDR" => vec!["*", "127.0.0.1", "127.0.0.2", "::", "::ffff:127.0.0.1"],
        "GROUP" => vec!["external"],
        "MODE" => vec!["tcp", "HTTP"],
        "PORT" => vec!["10", "11", "80", "443", "9090", "0"],
        "SSL_CERT" => vec!["/cert.pem"],
        "TIMEOUT_SERVER" | "TIMEOUT_TUNNEL" => vec!["1", "86400", "0", "5s", "1.5m", "25h"],
        "VHOST" => vec!["a.test", "A.test:80,b.test", "*.test", "*.a.test x.a.test", "*", "a*"],
        _ if name.ends_with("PATH") => vec!["/", "/api", "api/v1 /b", "-i /API", "-m"],
        _ => vec!["true", "no"],
    }
}

fn label() -> impl Strategy<Value = (&'static str, String)> {
    let frequent = ["VHOST", "VHOST", "VHOST", "PATH", "PORT", "BACKEND_NETWORK_ALLOWED_ACL"];
    select([&labels::LABELS[..], &frequent].concat()).prop_flat_map(|name| {
        let value = prop_oneof![
            12 => select(values(name)).prop_map(String::from),
            1 => (select(values(name)), select(&HOSTILE[..])).prop_map(|(valid, hostile)| format!("{valid}{hostile}")),
            1 => vec(any::<char>(), 0..6).prop_map(String::from_iter),
        ];
        (Just(name), value)
    })
}

/// An app's labels, its port, whether it is in the deployment group, and its age.
type Draft = (Vec<(&'static str, String)>, u16, bool, u8);

/// The host of each app's instances is `host<position>`.
fn apps() -> impl Strategy<Value = Vec<Value>> {
    vec((vec(label(), 0..6), 10..13u16, any::<bool>(), 0..10u8), 2..6).prop_map(|drafts| {
        let build = |(position, (labels, port, is_grouped, age)): (usize, Draft)| {
            let mut app = labelled(&format!("/app{age}-{position}"), port, &[]);
            for (name, value) in labels {
                app["labels"][format!("HAPROXY_0_{name}")] = value.into();
            }
            if is_grouped {
                app["labels"]["HAPROXY_DEPLOYMENT_GROUP"] = "web".into();
            }
            app["tasks"] = json!([{"host": format!("host{position}"), "ports": [1], "state": "TASK_RUNNING"}]);
            app
        };
        drafts.into_iter().enumerate().map(build).collect()
    })
}

const FLAGS: &str = "--group * --ssl-certs cert.pem";

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn instances_are_behind_their_apps_restrictions(apps in apps()) {
        let (text, _) = rendered(FLAGS, &apps);
        prop_assert!(!text.contains("marker"), "{text}");
        for (position, app) in apps.iter().enumerate() {
            let has = |name: &str| !crate::text(&app["labels"][format!("HAPROXY_0_{name}")]).trim().is_empty();
            for backend in text.split("\nbackend ").filter(|backend| backend.contains(&format!("server host{position}_"))) {
                prop_assert_eq!(has("BACKEND_NETWORK_ALLOWED_ACL"), backend.contains("unless network_allowed"), "{}", text);
                prop_assert_eq!(has("AUTH"), backend.contains("mode http") && backend.contains("http-request auth"), "{}", text);
            }
        }
    }

    #[test]
    fn proxies_have_different_names(apps in apps()) {
        let (text, _) = rendered(FLAGS, &apps);
        let names = ["frontend ", "backend ", "listen "].map(|keyword| lines(&text, keyword)).concat();
        prop_assert_eq!(names.len(), std::collections::BTreeSet::from_iter(&names).len(), "{}", text);
    }

    #[test]
    fn http_backends_drop_the_headers_of_proxies(apps in apps()) {
        let (text, _) = rendered(FLAGS, &apps);
        for backend in text.split("\nbackend ").skip(1).filter_map(|rest| rest.split("\n\n").next()) {
            prop_assert_eq!(backend.contains("option forwardfor"), backend.contains("http-request del-header"), "{}", text);
        }
    }

    #[test]
    fn check_refuses_only_what_is_reported(apps in apps()) {
        for app in &apps {
            let (_, warnings) = rendered(FLAGS, std::slice::from_ref(app));
            let depends_on_flags = matches!(crate::text(&app["labels"]["HAPROXY_0_PORT"]).trim(), "80" | "443" | "9090");
            match crate::lb::check_app(app, false) {
                Ok(()) => prop_assert!(warnings.is_empty() || depends_on_flags, "{app}: {warnings:?}"),
                Err(problems) => prop_assert!(!warnings.is_empty(), "{app}: {problems}"),
            }
        }
    }

    #[test]
    fn new_app_changes_no_rule_of_the_others(apps in apps()) {
        let (before, _) = rendered(FLAGS, &apps[1..]);
        let (after, _) = rendered_after(&before, FLAGS, &apps);
        for line in before.lines() {
            prop_assert!(after.lines().any(|kept| kept == line), "{line} is missing:\n{after}");
        }
        let conditions = lines(&after, "use_backend ").into_iter().filter_map(|rule| Some(rule.split_once(" if ")?.1));
        let conditions = Vec::from_iter(conditions);
        prop_assert_eq!(conditions.len(), std::collections::BTreeSet::from_iter(&conditions).len(), "{}", after);
        prop_assert_eq!(rendered_after(&after, FLAGS, &apps).0, after);
    }
}
