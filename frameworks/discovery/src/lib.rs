//! Service discovery: [`lb`] configures HAProxy from Marathon's apps, and [`dns`] serves records for the cluster's tasks.
//!
//! Each has a `watcher` actor that follows an event stream and hands it a fresh snapshot after changes.

#![warn(clippy::needless_for_each)]

pub mod dns;
pub mod lb;
mod located;
mod upstream;
mod watcher;

use serde_json::Value;

/// The elements of a JSON array, or none.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A JSON string, or an empty one.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn port(value: &Value) -> Option<u16> {
    value.as_u64()?.try_into().ok().filter(|port| *port != 0)
}
