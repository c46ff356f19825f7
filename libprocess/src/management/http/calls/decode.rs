//! Turns the body of a call into a message, or names the field that is wrong.

use std::panic::{AssertUnwindSafe, catch_unwind};

use libprocess_wire::{Dropped, JsonReply, Subject, dropping_because, layout::Method, with_json_reply};
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_path_to_error::Segment;

use super::Failure;

pub(super) const MAX_BYTES: usize = 1 << 20;
/// The decoders of JSON and of the codec use the stack for each level.
pub(super) const MAX_DEPTH: usize = 32;

fn invalid(why: impl Into<String>) -> Failure {
    Failure::not_handled(400, why)
}

pub(super) fn check_size(bytes: &[u8]) -> Result<(), Failure> {
    if bytes.len() > MAX_BYTES {
        return Err(Failure::not_handled(413, format!("the body has {} bytes, and the limit is {MAX_BYTES}", bytes.len())));
    }
    Ok(())
}

/// An empty body is `Null`.
pub(super) fn body(bytes: &[u8]) -> Result<Value, Failure> {
    check_size(bytes)?;
    let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes);
    if bytes.trim_ascii().is_empty() {
        return Ok(Value::Null);
    }
    let value = serde_json::from_slice(bytes).map_err(|error| invalid(format!("the body is not JSON: {error}")))?;
    if depth(&value) > MAX_DEPTH {
        return Err(invalid(format!("the body has more than {MAX_DEPTH} levels of objects and arrays")));
    }
    Ok(value)
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(elements) => 1 + elements.iter().map(depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

pub(super) fn message<M: DeserializeOwned>(
    method: &Method,
    body: Value,
    reply: JsonReply,
    subject: &Subject,
) -> Result<M, Failure> {
    let decode = || {
        with_json_reply(reply, subject.clone(), || {
            let mut unknown = None;
            let mut on_unknown = |path: serde_ignored::Path| {
                if let serde_ignored::Path::Map { key, .. } = path {
                    unknown.get_or_insert(key);
                }
            };
            let input = serde_ignored::Deserializer::new(
                method.message(body).map_err(|error| invalid(error.to_string()))?,
                &mut on_unknown,
            );
            let decoded = serde_path_to_error::deserialize(input);
            // A mistyped field also makes one missing, which would say less.
            if let Some(field) = unknown {
                return Err(invalid(format!("unknown field `{field:.100}`; openapi.json lists the fields")));
            }
            decoded.map_err(|error| explain(method, &error))
        })
    };
    // A message that is refused drops its reply, which nobody awaits then.
    let decoded = dropping_because(Dropped::TakenBack, || catch_unwind(AssertUnwindSafe(decode)));
    decoded.unwrap_or_else(|_| Err(invalid("the message's `Deserialize` panicked; see the program's log")))
}

fn explain(method: &Method, error: &serde_path_to_error::Error<serde_json::Error>) -> Failure {
    let mut field = String::new();
    for segment in error.path().iter().skip(method.depth()) {
        if !field.is_empty() && !matches!(segment, Segment::Seq { .. }) {
            field.push('.');
        }
        field += &segment.to_string();
    }
    // The error may quote a long text.
    let cause = error.inner().to_string();
    invalid(if field.is_empty() { format!("{cause:.300}") } else { format!("field `{field:.200}`: {cause:.300}") })
}
