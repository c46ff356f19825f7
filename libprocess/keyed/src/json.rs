//! Lets a keyed type be called with JSON, and shows its stored values as JSON.

use std::{fmt::Write, sync::Arc};

use libprocess::{
    internal::calls::{self, Call, Diagnosis, Failure},
    prelude::*,
    wire,
};
use serde_json::json;

use crate::{CallError, Keys, config::MAX_KEY_BYTES};

pub(crate) fn accept<M: Wire>(keys: &Keys<M>, name: &str) -> Result<(), Exit> {
    // The node keeps the function, and the gateway keeps the node.
    let gateway = Arc::downgrade(&keys.gateway);
    calls::add::<M>(&keys.gateway.node, name, true, move |_, call| {
        check_lengths(call)?;
        let keys = Keys::<M>::new(gateway.upgrade().ok_or_else(|| Failure::not_handled(503, "the instance is stopping"))?);
        let Some(idempotency_key) = &call.idempotency_key else {
            return Ok((keys.pid(&call.key), Box::new(not_delivered) as Diagnosis));
        };
        let (pid, error) = keys.pid_for_call(&call.key, idempotency_key, &call.caller);
        Ok((pid, Box::new(move |cause| error().map(explain).or_else(|| not_delivered(cause)))))
    })
}

fn check_lengths(call: &Call) -> Result<(), Failure> {
    for (what, text) in
        [("key", call.key.as_str()), ("Idempotency-Key", call.idempotency_key.as_deref().unwrap_or_default())]
    {
        if text.len() > MAX_KEY_BYTES {
            return Err(Failure::not_handled(
                400,
                format!("the {what} has {} bytes; shorten it to {MAX_KEY_BYTES}", text.len()),
            ));
        }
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

/// A stored value as the current version of its type.
pub(crate) fn stored<M: Wire>(version: u16, bytes: &[u8]) -> String {
    let value = wire::internal::decode::<M>(version, bytes).map_err(|error| error.to_string());
    let text = value.and_then(|value| serde_json::to_string(&value).map_err(|error| error.to_string()));
    text.unwrap_or_else(|cause| undecoded(bytes, &cause))
}

/// Stands for a value that JSON cannot express, such as a map whose keys are structs.
pub(crate) fn undecoded(bytes: &[u8], cause: &str) -> String {
    let mut hex = String::new();
    for byte in bytes {
        let _ = write!(hex, "{byte:02x}");
    }
    json!({ "$error": cause, "$hex": hex }).to_string()
}
