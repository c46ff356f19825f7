//! Limits on the apps that members of roles can change.

use super::*;

fn of_role(role: &str, id: &str, port: u16, labels: &[(&str, &str)]) -> Value {
    let mut app = labelled(id, port, labels);
    app["role"] = role.into();
    app
}

#[test]
fn members_cannot_use_the_balancers_privileges() {
    let cases: [&[(&str, &str)]; 6] = [
        &[("BACKEND_HEAD", "backend {backend}\n  http-request return file /etc/shadow")],
        &[("SSL_CERT", "/etc/ssl/ops.pem")],
        &[("PORT", "22")],
        &[("PORT", "80")],
        &[("VHOST", "*")],
        &[("VHOST", "*.example"), ("EXCLUSIVE", "true")],
    ];
    for labels in cases {
        let flags = ["--allow-template-overrides"];
        let (text, warnings) = with_users(&flags, "", &[of_role("eng", "/eng/web", 9000, labels)]);
        assert!(!text.contains("eng_web") && warnings[0].contains("a role's members"), "{labels:?}: {warnings:?}");
        let (text, _) = with_users(&flags, "", &[of_role("*", "/eng/web", 9000, labels)]);
        assert!(text.contains("backend eng_web"), "only administrators can change this app: {labels:?}");
        let (text, _) = rendered("--group * --allow-template-overrides", &[of_role("eng", "/eng/web", 9000, labels)]);
        assert!(text.contains("backend eng_web"), "the cluster has no users: {labels:?}");
    }
}

#[test]
fn members_cannot_take_a_path_of_another_roles_host() {
    let login = |role: &str| of_role(role, &format!("/{role}/login"), 9001, &[("VHOST", "shop"), ("PATH", "/login")]);
    for (exclusive, role, is_routed) in [("", "eng", false), ("", "ops", true), ("false", "eng", true)] {
        let shop = of_role("ops", "/ops/shop", 9000, &[("VHOST", "shop"), ("EXCLUSIVE", exclusive)]);
        let (previous, _) = with_users(&[], "", std::slice::from_ref(&shop));
        let (text, warnings) = with_users(&[], &previous, &[shop, login(role)]);
        assert_eq!(routed(&text).len(), 1 + usize::from(is_routed), "{exclusive:?} {role}: {warnings:?}");
    }
}

#[test]
fn members_cannot_join_an_administrators_deployment_group() {
    let mut apps = [of_role("*", "/eng/blue", 9000, &[]), of_role("eng", "/eng/green", 9000, &[])];
    for app in &mut apps {
        app["labels"]["HAPROXY_DEPLOYMENT_GROUP"] = "web".into();
    }
    let (text, warnings) = with_users(&[], "", &apps);
    assert!(!text.contains("/eng/green") && warnings[0].contains("conflicts with /eng/blue"), "{warnings:?}");
}

#[test]
fn statistics_need_an_allowed_network() {
    let (text, _) = rendered("--group *", &[]);
    assert_eq!(lines(&text, "acl stats_allowed src "), ["127.0.0.0/8", "::1"]);
    assert_eq!(lines(&text, "http-request deny"), [" unless stats_allowed"]);
    assert_eq!(lines(&with_users(&[], "", &[]).0, "http-request deny"), [""]);
    let (text, _) = with_users(&["--stats-allow=192.0.2.0/24"], "", &[]);
    assert_eq!(lines(&text, "acl stats_allowed src "), ["192.0.2.0/24"]);
    assert_eq!(lines(&text, "http-request deny"), [" unless stats_allowed"]);
}
