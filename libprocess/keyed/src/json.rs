//! Lets a keyed type be called with JSON, and shows its stored values as JSON.

use std::{fmt::Write, sync::Arc};

use libprocess::{
    codec::{self, CodecError},
    http::calls::{self, Diagnosis, Failure},
    prelude::*,
    wire,
};
use serde_json::json;

use crate::{CallError, Keys, config::MAX_KEY_BYTES, stream::http::Server};

pub(crate) fn accept<M: Wire>(keys: &Keys<M>, name: &str, stream_server: Option<Arc<Server>>) -> Result<(), Exit> {
    // The node keeps the function, and the gateway keeps the node.
    let gateway = Arc::downgrade(&keys.gateway);
    calls::add::<M>(&keys.gateway.node, name, true, move |_, call| {
        check_length("key", &call.key)?;
        check_length("Idempotency-Key", call.idempotency_key.as_deref().unwrap_or_default())?;
        let keys = Keys::<M>::new(gateway.upgrade().ok_or_else(|| Failure::not_handled(503, "the instance is stopping"))?);
        let Some(idempotency_key) = &call.idempotency_key else {
            return Ok((keys.pid(&call.key), Box::new(not_delivered) as Diagnosis));
        };
        let (pid, error) = keys.pid_for_call(&call.key, idempotency_key, &call.caller);
        Ok((pid, Box::new(move |cause| error().map(explain).or_else(|| not_delivered(cause)))))
    })?;
    if let Some(server) = stream_server {
        calls::add_stream(&keys.gateway.node, name, move |key, request| Box::pin(server.clone().serve(key, request)));
    }
    Ok(())
}

pub(crate) fn check_length(what: &str, text: &str) -> Result<(), Failure> {
    if text.len() > MAX_KEY_BYTES {
        return Err(Failure::not_handled(
            400,
            format!("the {what} has {} bytes; shorten it to {MAX_KEY_BYTES}", text.len()),
        ));
    }
    Ok(())
}

/// A router gives these two errors only for a call that no handler has got.
fn not_delivered(cause: AskError) -> Option<Failure> {
    matches!(cause, AskError::Full | AskError::NoSuchActor).then(|| Failure::not_sent(cause))
}

fn explain(error: CallError) -> Failure {
    match error {
        CallError::KeyReused => Failure::not_handled(422, error.to_string()),
        error => Failure::maybe_handled(409, error.to_string()),
    }
}

/// Why JSON is not a stored value of some type.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ValueError {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error(transparent)]
    Bytes(#[from] CodecError),
    #[error("$hex is not hexadecimal")]
    Hex,
    #[error("JSON cannot hold it exactly")]
    Inexact,
}

/// See [`undecoded`].
#[derive(Deserialize)]
struct Undecoded {
    #[serde(rename = "$hex")]
    hex: String,
}

/// A stored value as the current version of its type. [`to_stored`] takes it back.
pub(crate) fn stored<M: Wire>(version: u16, bytes: &[u8]) -> String {
    let value = match wire::WireType::decode::<M>(version, bytes) {
        Ok(value) => value,
        Err(cause) => return undecoded(bytes, &cause.to_string()),
    };
    let current = codec::encode(&value).unwrap_or_else(|_| bytes.to_vec());
    let exact = || {
        let text = serde_json::to_string(&value)?;
        // A NaN and a `Some(None)` become `null`. The bytes of a `HashMap` differ each time, but their number does not.
        if to_stored::<M>(&text).is_ok_and(|bytes| bytes.len() == current.len()) {
            Ok(text)
        } else {
            Err(ValueError::Inexact)
        }
    };
    exact().unwrap_or_else(|cause| undecoded(&current, &cause.to_string()))
}

/// Encodes a value as the current version of its type.
pub(crate) fn to_stored<M: Wire>(text: &str) -> Result<Vec<u8>, ValueError> {
    let value: M = match serde_json::from_str::<Undecoded>(text) {
        Ok(Undecoded { hex }) if text.starts_with('{') => codec::decode(&from_hex(&hex).ok_or(ValueError::Hex)?)?,
        _ => serde_json::from_str(text)?,
    };
    Ok(codec::encode(&value)?)
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digit = |byte: u8| char::from(byte).to_digit(16);
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    pairs.iter().map(|[high, low]| Some((digit(*high)? << 4 | digit(*low)?) as u8)).collect()
}

/// Stands for a value that JSON cannot express, such as a map whose keys are structs.
pub(crate) fn undecoded(bytes: &[u8], cause: &str) -> String {
    let mut hex = String::new();
    for byte in bytes {
        let _ = write!(hex, "{byte:02x}");
    }
    json!({ "$error": cause, "$hex": hex }).to_string()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    type Fields = (f64, Option<Option<u128>>, String, BTreeMap<(u8, u8), ()>);

    #[derive(Serialize, Deserialize, Wire)]
    #[wire(name = "test.value", version = 1)]
    struct Value(Fields);

    proptest! {
        #[test]
        fn exported_value_is_imported_unchanged(
            number in prop_oneof![any::<f64>(), Just(f64::NAN), Just(f64::INFINITY)],
            option: Option<Option<u128>>,
            text: String,
            map in prop::collection::btree_map(any::<(u8, u8)>(), Just(()), 0..2),
        ) {
            let bytes = codec::encode(&Value((number, option, text, map))).unwrap();
            prop_assert_eq!(to_stored::<Value>(&stored::<Value>(1, &bytes)).unwrap(), bytes);
        }

        #[test]
        fn any_hex_is_a_value_or_refused(hex in "[0-9a-gé]{0,40}") {
            if let Ok(bytes) = to_stored::<Value>(&json!({ "$hex": hex }).to_string()) {
                prop_assert_eq!(Some(bytes), from_hex(&hex));
            }
        }
    }
}
