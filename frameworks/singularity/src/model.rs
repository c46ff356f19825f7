//! What users send: requests, deploys and the bodies of actions. A member that is not declared here is refused.

/// Declares a JSON object whose members are all optional, and are left out when they are empty.
macro_rules! object {
    ($(#[$meta:meta])* $name:ident { $($(#[$field_meta:meta])* $field:ident: $kind:ty),* $(,)? }) => {
        $(#[$meta])*
        #[derive(Clone, Debug, Default, PartialEq, serde::Serialize, serde::Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        pub(crate) struct $name {
            $($(#[$field_meta])* #[serde(skip_serializing_if = "crate::model::is_default")] pub(crate) $field: $kind,)*
        }
    };
}

/// Declares an enumeration whose names are written like `NEW_DEPLOY`.
macro_rules! names {
    ($(#[$meta:meta])* $name:ident { $($(#[$variant_meta:meta])* $variant:ident),* $(,)? }) => {
        $(#[$meta])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "SCREAMING_SNAKE_CASE")]
        pub(crate) enum $name {
            $($(#[$variant_meta])* $variant),*
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                serde::Serialize::serialize(self, f)
            }
        }
    };
}

mod actions;
mod container;
mod deploy;
mod recurrence;
mod request;

use std::time::Duration;

use mesos_driver::json;
use mesos_framework::prelude::*;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

pub(crate) use self::{actions::*, container::*, deploy::*, request::*};

/// Milliseconds since the Unix epoch, or a duration.
pub(crate) type Millis = u64;

const MAX_BODY_BYTES: usize = 128 << 10;
const MAX_MESSAGE_BYTES: usize = 1000;
const MAX_DURATION: Millis = 365 * 24 * 3600 * 1000;

/// Older names of members, and their current ones.
const RENAMED: [(&str, &str); 9] = [
    ("slavePlacement", "agentPlacement"),
    ("requiredSlaveAttributes", "requiredAgentAttributes"),
    ("allowedSlaveAttributes", "allowedAgentAttributes"),
    ("slaveAttributeMinimums", "agentAttributeMinimums"),
    ("requiredSlaveAttributeOverrides", "requiredAgentAttributeOverrides"),
    ("allowedSlaveAttributeOverrides", "allowedAgentAttributeOverrides"),
    ("canarySettings", "canaryDeploySettings"),
    ("healthCheckProtocol", "healthcheckProtocol"),
    ("hideEvenNumberAcrossRacks", "hideEvenNumberAcrossRacksHint"),
];
/// The members whose values are objects that may have such names.
const NESTED: [&str; 3] = ["deploy", "updatedRequest", "runImmediately"];

pub(crate) fn now(step: &Step) -> Millis {
    step.now().as_millis() as Millis
}

pub(crate) fn time(millis: Millis) -> Duration {
    Duration::from_millis(millis)
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads a body. An empty one is like `{}`.
pub(crate) fn read<T: Serialize + DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    if body.len() > MAX_BODY_BYTES {
        return Err(ApiError::new(413, "the body is larger than 128 KiB; move its data into a file to fetch"));
    }
    let mut given = if body.trim_ascii().is_empty() { Value::Null } else { json::parse(body)? };
    if given.is_null() {
        given = json!({});
    }
    normalize(&mut given);
    let value: T = json::from_value(&given)?;
    if let Some(path) = dropped_member(&given, &json!(value)) {
        return Err(ApiError::bad_request(format!("{path:.200}: this member is unknown or not supported; remove it")));
    }
    ensure(given["message"].as_str().is_none_or(|text| text.len() <= MAX_MESSAGE_BYTES), "message: at most 1,000 bytes")?;
    ensure(given["actionId"].as_str().is_none_or(|text| text.len() <= 100), "actionId: at most 100 bytes")?;
    Ok(value)
}

/// Replaces older names, and the short form of an artifact.
fn normalize(value: &mut Value) {
    let Some(members) = value.as_object_mut() else { return };
    for (old, new) in RENAMED {
        if let Some(moved) = members.remove(old)
            && members.get(new).is_none_or(is_empty)
        {
            members.insert(new.to_owned(), moved);
        }
    }
    for (name, nested) in members {
        if NESTED.contains(&name.as_str()) {
            normalize(nested);
        } else if let ("uris" | "extraArtifacts", Some(artifacts)) = (name.as_str(), nested.as_array_mut()) {
            for artifact in artifacts.iter_mut().filter(|artifact| artifact.is_string()) {
                *artifact = json!({ "uri": artifact });
            }
        }
    }
}

/// Clients send such values for all the members that a user has not set.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => matches!(text.as_str(), "" | "0" | "false"),
        Value::Array(items) => items.is_empty(),
        Value::Object(members) => members.values().all(is_empty),
    }
}

/// The path of a member that is set in `given` and missing from `kept`.
fn dropped_member(given: &Value, kept: &Value) -> Option<String> {
    match given {
        Value::Object(members) => members.iter().find_map(|(name, value)| {
            let rest = match kept.get(name) {
                Some(kept) => dropped_member(value, kept)?,
                None if is_empty(value) => return None,
                None => dropped_member(value, &Value::Null).unwrap_or_default(),
            };
            Some(format!("/{name}{rest}"))
        }),
        Value::Array(items) => {
            let mut pairs = items.iter().zip(kept.as_array()?).enumerate();
            pairs.find_map(|(index, (given, kept))| Some(format!("({index}){}", dropped_member(given, kept)?)))
        }
        _ => None,
    }
}

/// Refuses a request with status 400 unless a condition holds.
pub(crate) fn ensure(condition: bool, message: impl Into<String>) -> Result<(), ApiError> {
    if condition { Ok(()) } else { Err(ApiError::bad_request(message)) }
}

pub(crate) fn conflict(message: impl Into<String>) -> ApiError {
    ApiError::new(409, message)
}

fn check_id(member: &str, id: &str, max: usize, extra: &str) -> Result<(), ApiError> {
    let is_valid = (1..=max).contains(&id.len()) && id.chars().all(|c| c.is_ascii_alphanumeric() || extra.contains(c));
    ensure(is_valid, format!("{member}: write 1 to {max} letters, digits or characters of {extra}"))
}

pub(crate) fn check_duration(member: &str, duration: Option<Millis>) -> Result<(), ApiError> {
    ensure(duration.is_none_or(|millis| millis <= MAX_DURATION), format!("{member}: at most one year"))
}
