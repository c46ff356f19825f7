//! Finds members that are written as other systems write them, and says what to write instead.

use serde_json::Value;

use super::kind::Kind;
use crate::values::parse_size;

/// Pairs of a wrong member and the right one.
type Corrections = &'static [(&'static str, &'static str)];

const APP: Corrections = &[
    ("image", "container.docker.image"),
    ("replicas", "instances"),
    ("command", "cmd"),
    ("environment", "env"),
    ("memory", "mem"),
    ("volumes", "container.volumes"),
];
const POD: Corrections = &[("replicas", "scaling.instances"), ("instances", "scaling.instances"), ("env", "environment")];
const JOB: Corrections = &[
    ("cron", "schedule"),
    ("timezone", "scheduleTimeZone"),
    ("image", "container.image"),
    ("cmd", "command"),
    ("memory", "mem"),
    ("env", "environmentVariables"),
    ("environment", "environmentVariables"),
];

/// One line for each near miss in a definition, or in the lists and groups that it has.
pub(super) fn find(kind: Kind, definition: &Value, path: &str) -> Vec<String> {
    let mut found = Vec::new();
    let corrections = match kind {
        Kind::Job => JOB,
        _ if definition.get("containers").is_some() => POD,
        _ => APP,
    };
    for (wrong, right) in corrections {
        let has_right = definition.pointer(&format!("/{}", right.replace('.', "/"))).is_some();
        if !definition[wrong].is_null() && !has_right {
            found.push(format!("{path}/{wrong}: unknown member; write \"{right}\""));
        }
    }
    // Marathon prints this member, but does nothing with it.
    if definition.get("storeUrls").and_then(Value::as_array).is_some_and(|urls| !urls.is_empty()) {
        found.push(format!("{path}/storeUrls: has no effect; write \"fetch\""));
    }
    for name in ["mem", "disk"] {
        if let Some(text) = definition[name].as_str()
            && text.ends_with(char::is_alphabetic)
        {
            let advice = parse_size(text).map(|size| format!("; write {}", size.0)).unwrap_or_default();
            found.push(format!("{path}/{name}: expected a number of MiB without a unit{advice}"));
        }
    }
    for (index, item) in definition.as_array().into_iter().flatten().enumerate() {
        found.extend(find(kind, item, &format!("{path}({index})")));
    }
    for name in ["app", "apps", "pods", "groups"] {
        if let Some(nested) = definition.get(name) {
            found.extend(find(kind, nested, &format!("{path}/{name}")));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nested_definitions_are_checked_but_not_their_maps() {
        let harmless = json!({ "replicas": 2, "instances": 2, "mem": "64", "env": { "image": "a", "mem": "1GB" } });
        let group = json!({ "apps": [harmless, { "mem": "1GB" }], "pods": [{ "containers": [], "replicas": 2 }] });
        let expected = [
            "/apps(1)/mem: expected a number of MiB without a unit; write 1024",
            r#"/pods(0)/replicas: unknown member; write "scaling.instances""#,
        ];
        assert_eq!(find(Kind::App, &group, ""), expected);
    }
}
