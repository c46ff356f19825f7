//! Settings that protect data: backups, passwords, and the versions of a program.

use super::*;
use crate::{service::backups::Backups, stack::OptionSpec};

fn database(backup: &str) -> String {
    with_members(&format!("stateful: true\n    volume: 5\n    backup: {backup}"))
}

#[test]
fn invalid_backup_settings_are_refused() {
    for (backup, expected) in [
        ("{to: backups}", "must be the absolute path"),
        ("{to: 's3://a/../b', secret: eng/s3}", "must be s3://BUCKET/PREFIX"),
        ("{to: 's3://a'}", "S3 needs a secret"),
        ("{secret: ops/s3}", "may not use ops/s3"),
        ("{schedule: '0 3 * * *'}", "needs backup.to"),
        ("{to: /b, schedule: nightly}", "cron's five fields"),
        ("{role: primary}", "needs role_probe and hooks.backup"),
    ] {
        let error = Rig::new().up(&database(backup)).unwrap_err();
        assert!(error.contains(expected), "{backup}: {error}");
    }
}

#[test]
fn plan_warns_of_downtime() {
    let warnings = |source: String| {
        Rig::new().0.call("POST", "/v1/stacks", json!({ "source": source, "dry_run": true })).1["warnings"].to_string()
    };
    assert!(warnings(database("{to: /b, schedule: '0 3 * * *'}")).contains("stops all instances of web"));
    assert_eq!(warnings(database("{}")), "null");
}

#[test]
fn passwords_in_maps_are_hidden_or_refused() {
    let mut rig = Rig::new();
    rig.up(&(with_members("") + "options: {config: {type: map, refused: {'sasl.*': set auth=true}}}")).unwrap();
    let refusal = rig.send(json!({ "name": "app", "options": { "config.sasl.user": "x" } })).unwrap_err();
    assert_eq!(refusal, "option config: sasl.user cannot be set; set auth=true");
    let changes = rig.send(json!({ "name": "app", "options": { "config.requirepass": "swordfish", "config.hz": "20" } }));
    assert!(!changes.unwrap().to_string().contains("swordfish"));
    assert_eq!(rig.get("stacks/app")["options"]["config"], json!({ "hz": "20", "requirepass": "(hidden)" }));
}

#[test]
fn shell_variable_in_env_is_refused() {
    for (value, is_refused) in
        [("${DB_PASSWORD}", true), ("a:${B:-c}@d", true), ("${{ stack.name }}", false), ("pa$s", false)]
    {
        let source = with_members(&format!("env: {{PASSWORD: '{value}'}}"));
        let refusal = Rig::new().up(&source).err();
        assert_eq!(refusal.map(|why| why.contains("`secrets`")), is_refused.then_some(true), "{value}");
    }
}

#[test]
fn own_security_settings_conflict_only_with_their_option() {
    for (package, key, option) in [
        ("kafka", "listener.name.outside.plain.sasl.jaas.config", "auth"),
        ("kafka", "ssl.keystore.location", "tls"),
        ("kafka", "listener.security.protocol.map", "tls"),
        ("kafka", "security.inter.broker.protocol", "auth"),
        ("zookeeper", "enforce.auth.enabled", "auth"),
        ("redis", "requirepass", "auth"),
        ("mongodb", "security.keyFile", "auth"),
    ] {
        let install = |is_on: bool| {
            let mut options = json!({ format!("config.{key}"): "x", "auth": false });
            options[option] = is_on.into();
            Rig::new().send(json!({ "package": package, "options": options }))
        };
        install(false).unwrap();
        assert!(install(true).unwrap_err().contains(&format!("conflicts with {option}=true")), "{key}");
    }
}

#[test]
fn upgrades_go_series_by_series() {
    let upgrades = json!({ "4.1": ["4.2"], "4.2": ["4.10"], "4.10": [] });
    let option: OptionSpec = serde_json::from_value(json!({ "type": "string", "upgrades": upgrades })).unwrap();
    for (from, to) in [("4.1.9", "4.1.0"), ("4.1", "4.2.3"), ("4.2.0", "4.10.1")] {
        assert_eq!(option.check_upgrade(from, to), Ok(()));
    }
    for (from, to) in [("4.1.0", "4.10.0"), ("4.2.0", "4.1.0"), ("3.9.0", "4.1.0")] {
        assert!(option.check_upgrade(from, to).is_err(), "{from} to {to}");
    }
    assert!(option.convert(&json!("4.11.0")).unwrap_err().contains("is not supported"));
}

#[test]
fn record_of_backups_opens_whole() {
    for text in [include_str!("../../fixtures/backups-1.json"), include_str!("../../fixtures/backups-switch-1.json")] {
        let stored: Value = serde_json::from_str(text).unwrap();
        let backups: Backups = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(json!(backups), stored);
        assert!(backups.needs_idle_tasks());
    }
}

#[test]
fn packages_finalize_only_on_request() {
    for package in ["kafka", "mongodb", "rabbitmq"] {
        let mut rig = Rig::new();
        rig.send(json!({ "package": package, "options": { "auth": false } })).unwrap();
        let mut finalizes_after = |options: Value| {
            rig.send(json!({ "package": package, "options": options })).unwrap();
            rig.get(&format!("stacks/{package}"))["options"]["finalize"].clone()
        };
        assert_eq!(finalizes_after(json!({})), false, "{package}");
        assert_eq!(finalizes_after(json!({ "finalize": "true" })), true, "{package}");
        assert_eq!(finalizes_after(json!({})), false, "{package}");
    }
}

#[test]
fn finalizes_needs_a_version() {
    let error = Rig::new().up(&(with_members("") + "options: {done: {type: boolean, default: false, finalizes: tag}}"));
    assert_eq!(error.unwrap_err(), "option done: finalizes needs the type boolean, and an option with upgrades");
}
