//! Writes values as JSON, and refuses those that the next leader would not load as they were written.

use libprocess::wire::Nulls;
use mesos_driver::state::Write;
use serde::Serialize;

use crate::http::ApiError;

/// Decodes a row as the next leader will.
pub(super) type Reader<T> = fn(&[u8]) -> Result<T, Box<dyn std::error::Error>>;

/// For a value whose reader is unknown.
pub(crate) fn encode(key: String, value: &impl Serialize) -> Result<Write, ApiError> {
    let bytes = serde_json::to_vec(value).map_err(|cause| without_json_form(&key, &cause))?;
    match Nulls::of(value).first {
        Some(first) => Err(lost_in_json(&key, &first)),
        None => Ok(Write::put(key, bytes)),
    }
}

/// Accepts a `null` that the type's own deserializer turns back into what it was.
pub(super) fn encode_for_reader<T: Serialize>(key: String, row: &T, read: Reader<T>) -> Result<Write, ApiError> {
    let bytes = serde_json::to_vec(row).map_err(|cause| without_json_form(&key, &cause))?;
    let loaded = read(&bytes);
    let nulls = Nulls::of(row);
    if let Some(first) = &nulls.first
        && !loaded.as_ref().is_ok_and(|loaded| Nulls::of(loaded).count == nulls.count)
    {
        return Err(lost_in_json(&key, first));
    }
    match loaded {
        Ok(_) => Ok(Write::put(key, bytes)),
        Err(cause) => Err(refusal(&key, &format!("it would not load again ({cause}); check its type's serde attributes"))),
    }
}

fn without_json_form(key: &str, cause: &serde_json::Error) -> ApiError {
    refusal(key, &format!("it has no JSON form ({cause}); change its type"))
}

fn lost_in_json(key: &str, part: &str) -> ApiError {
    refusal(key, &format!("{part}, which JSON cannot keep; store `None` or a text in its place"))
}

fn refusal(key: &str, why: &str) -> ApiError {
    ApiError::bad_request(format!("cannot store {key:.200}: {why}"))
}
