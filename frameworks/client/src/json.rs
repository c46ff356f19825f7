//! Reads members of JSON replies.

use mesos_protocol::resources::{Resource, Resources};
use serde_json::Value;

/// A text field, or nothing.
pub fn text(of: &Value, field: &str) -> String {
    match &of[field] {
        Value::String(text) => text.clone(),
        Value::Null => String::new(),
        other => other.to_string(),
    }
}

/// The entries of a list; none if it is not there.
pub fn list<'a>(of: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> {
    list_of(&of[field])
}

/// The entries of a value that is a list; none if it is no list.
pub fn list_of(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub fn decode(resources: &Value) -> impl Iterator<Item = Resource> {
    let one = |json: &Value| {
        Resource::try_from(mesos_v1::json::decode::<mesos_v1::Resource>(json.to_string().as_bytes()).ok()?).ok()
    };
    list_of(resources).filter_map(one).map(Resource::unallocated)
}

pub fn reserved(agent: &Value) -> Resources {
    agent["reserved_resources_full"].as_object().into_iter().flatten().flat_map(|(_, list)| decode(list)).collect()
}
