//! Finds members that are misspelled or written as other systems write them, and without which a workload would do something
//! else.

use mesos_driver::internal::Unknown;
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

/// From this length on, a misspelling may differ from the name in two letters.
const LONG_NAME: usize = 8;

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

/// Whether an unknown member is a slip for a known one that the definition lacks. A name that only resembles a known one may
/// be meant for another program.
pub(super) fn is_misspelling(member: &Unknown, definition: &Value) -> bool {
    let (Some(right), Some((parent, wrong))) = (member.nearest, member.path.rsplit_once('/')) else { return false };
    let parent = parent.replace('(', "/").replace(')', "");
    if definition.pointer(&format!("{parent}/{right}")).is_some_and(|value| !value.is_null()) {
        return false;
    }
    let letters = |name: &str| name.replace(['_', '-'], "").to_lowercase();
    let max_edits = if right.len() >= LONG_NAME { 2 } else { 1 };
    strsim::osa_distance(&letters(wrong), &letters(right)) <= max_edits
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn slips_are_told_from_foreign_members() {
        let is_refused = |job: Value| {
            let list = json!([job]);
            let members = mesos_driver::internal::Members::of(&list);
            members.allow(&list[0], &["schedule", "retries", "cpus", "healthChecks", "owner"]);
            is_misspelling(&members.unknown()[0], &list)
        };
        for name in ["shedule", "Schedule", "scheduel", "retires", "cpu", "health_checks"] {
            assert!(is_refused(json!({ name: 1 })), "{name}");
        }
        for name in ["ownerTeam", "scheduledBy", "team"] {
            assert!(!is_refused(json!({ name: 1 })), "{name}");
        }
        assert!(!is_refused(json!({ "schedule": "@daily", "schedule2": "@hourly" })));
    }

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
