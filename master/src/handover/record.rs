//! The time of the last handover, which limits every later leader.
//!
//! It is a key of the state store, so masters of earlier releases replicate it without knowing it.

use std::time::Duration;

use libprocess::prelude::*;
use mesos_protocol::messages::state::Write;

use crate::framework_state::records::{RecordWriter, WriteError};
use crate::replicated::Replica;

pub(crate) const NAMESPACE: &str = "mesos.handover";
const KEY: &str = "v1/last";

const MIN_INTERVAL: Duration = mins(10);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Record {
    /// In seconds since the Unix epoch, rounded up.
    time: u64,
}

pub(super) fn last(replica: &Replica) -> Option<Record> {
    let entry = replica.read(|state| state.store.get(NAMESPACE, KEY))?;
    serde_json::from_slice(&entry.value).ok()
}

/// False while most masters have not confirmed this one's clock.
pub(super) fn allows_handover(node: &Node, replica: &Replica) -> bool {
    let Some(now) = node.conditions().confirmed_time() else { return false };
    // A time far in the future is from before the clocks were corrected.
    last(replica).is_none_or(|last| now.abs_diff(secs(last.time)) >= MIN_INTERVAL)
}

pub(super) async fn write(node: &Node, replica: &Replica) -> Result<(), WriteError> {
    let record = Record { time: node.clock().since_epoch().as_secs() + 1 };
    commit(node, replica, Write::put(KEY, serde_json::json!(record).to_string())).await
}

pub(super) async fn delete(node: &Node, replica: &Replica) -> Result<(), WriteError> {
    commit(node, replica, Write::delete(KEY)).await
}

async fn commit(node: &Node, replica: &Replica, write: Write) -> Result<(), WriteError> {
    RecordWriter::new(node, replica.clone(), NAMESPACE).commit(vec![write]).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_keeps_its_format() {
        let stored: serde_json::Value =
            serde_json::from_str(include_str!("../../../tests/fixtures/handover-1.json")).unwrap();
        assert_eq!(stored[KEY], serde_json::json!(Record { time: 1_800_000_000 }));
    }
}
