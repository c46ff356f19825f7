//! Reads members of JSON replies.

use serde_json::Value;

use crate::remote::names::Named;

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

impl Named for Value {
    fn id(&self) -> String {
        text(self, "id")
    }

    /// An agent has a host name, and may have the attribute `name`.
    fn has_name(&self, name: &str) -> bool {
        self["name"] == name || self["hostname"] == name || self["attributes"]["name"] == name
    }
}
