//! What a file for `mesos app deploy` defines, and which of its members Marathon ignores.

use mesos_driver::json::{Members, Unknown};
use serde_json::Value;

use super::{
    App, Group, Id, Pod,
    app::UnreachableTimeouts,
    input::{Legacy, read_id},
};

/// Responses have these members, and users send responses back.
const APP_STATUS: &[&str] = &[
    "deployments",
    "lastTaskFailure",
    "readinessCheckResults",
    "residency",
    "taskStats",
    "tasks",
    "tasksHealthy",
    "tasksRunning",
    "tasksStaged",
    "tasksUnhealthy",
    "versionInfo",
];

/// What a file defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    /// One app.
    App,
    /// A list of apps.
    Apps,
    /// One pod.
    Pod,
    /// A group with its members.
    Group,
}

impl FileKind {
    /// Also returns the definition, which a response to `GET` has in its member `app`.
    pub(crate) fn of(file: &Value) -> (FileKind, &Value) {
        let definition = file.get("app").filter(|app| app.is_object()).unwrap_or(file);
        let has = |member: &str| !definition[member].is_null() && definition[member] != "";
        let kind = if definition.is_array() || (has("apps") && !has("id") && !has("groups")) {
            FileKind::Apps
        } else if ["apps", "groups", "pods", "enforceRole"].into_iter().any(has) {
            FileKind::Group
        } else if has("containers") {
            FileKind::Pod
        } else {
            FileKind::App
        };
        (kind, definition)
    }
}

/// The members of a file that have no effect.
pub(crate) fn unknown_members(file: &Value) -> Vec<Unknown> {
    let (kind, definition) = FileKind::of(file);
    let members = Members::of(definition);
    allow(&members, kind, definition);
    members.unknown()
}

fn allow(members: &Members<'_>, kind: FileKind, definition: &Value) {
    let allow_each = |kind, list: &Value| {
        for one in list.as_array().into_iter().flatten() {
            allow(members, kind, one);
        }
    };
    members.allow(definition, &["id", "version"]);
    match kind {
        FileKind::App => {
            members.read::<App>(definition);
            members.read::<Legacy>(definition);
            members.read::<UnreachableTimeouts>(&definition["unreachableStrategy"]);
            members.allow(definition, APP_STATUS);
        }
        FileKind::Apps => {
            members.allow(definition, &["apps"]);
            allow_each(FileKind::App, definition.get("apps").unwrap_or(definition));
        }
        FileKind::Pod => {
            members.read::<Pod>(definition);
            members.allow(&definition["scaling"], &["maxInstances"]);
            members.read::<UnreachableTimeouts>(&definition["scheduling"]["unreachableStrategy"]);
        }
        FileKind::Group => {
            members.read::<Group>(definition);
            members.allow(definition, &["apps", "groups", "pods", "scaleBy"]);
            allow_each(FileKind::App, &definition["apps"]);
            allow_each(FileKind::Group, &definition["groups"]);
            allow_each(FileKind::Pod, &definition["pods"]);
        }
    }
}

/// The apps and pods of a file that have no `instances`, each with the object that the member belongs in.
pub(crate) fn without_instances(file: &mut Value) -> Vec<(Id, &mut Value)> {
    let mut found = Vec::new();
    let (kind, _) = FileKind::of(file);
    let definition = if file["app"].is_object() { &mut file["app"] } else { file };
    let mut pending = vec![(kind, Id::root(), definition)];
    while let Some((kind, group, definition)) = pending.pop() {
        let id = read_id(definition, &group).unwrap_or(group);
        match (kind, definition) {
            (FileKind::App | FileKind::Pod, definition) => {
                found.extend(count_holder(kind, definition).map(|holder| (id, holder)))
            }
            (_, Value::Array(apps)) => pending.extend(apps.iter_mut().map(|app| (FileKind::App, id.clone(), app))),
            (_, Value::Object(members)) => {
                for (name, list) in members {
                    let kind = match name.as_str() {
                        "apps" => FileKind::App,
                        "pods" => FileKind::Pod,
                        "groups" => FileKind::Group,
                        _ => continue,
                    };
                    pending.extend(list.as_array_mut().into_iter().flatten().map(|member| (kind, id.clone(), member)));
                }
            }
            _ => {}
        }
    }
    found
}

/// `None` if the definition has a count, only restores a version, or is invalid.
fn count_holder(kind: FileKind, definition: &mut Value) -> Option<&mut Value> {
    let members = definition.as_object()?;
    let restores_version = members.iter().all(|(name, value)| name == "id" || name == "version" || value.is_null());
    let holder = if kind == FileKind::Pod { &mut definition["scaling"] } else { definition };
    let lacks_count = holder.is_null() || (holder.is_object() && holder["instances"].is_null());
    if lacks_count && !restores_version { Some(holder) } else { None }
}
