//! Stored requests to destroy an owner's volumes. Each is the key `destroy/OWNER` in the framework's state.
//!
//! A request waits for its reservation to be offered. If it expires first, the reservation becomes unknown and is kept.
//! `now` is always the time since the Unix epoch.
//!
//! # Example
//! ```
//! use mesos_framework::{prelude::secs, volumes::requests};
//!
//! let write = requests::record("db-0", secs(1_767_225_600));
//! assert_eq!(write.key, "destroy/db-0");
//! ```

use std::time::Duration;

use mesos_driver::state::{Error, Store, Write};
use mesos_protocol::{messages::state::MAX_BATCH_WRITES, operation::Operation};
use serde::{Deserialize, Serialize};

use super::Reserved;

pub(super) const PREFIX: &str = "destroy/";
const VERSION: u32 = 1;
/// How long a request waits for an absent agent.
pub(super) const LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
/// How long a request stays after it was applied. Operations can be lost, and a reservation can be offered in parts.
pub(super) const REPEAT_TIME: Duration = Duration::from_secs(24 * 3600);

#[derive(Serialize, Deserialize)]
struct Request {
    version: u32,
    /// In seconds since the Unix epoch.
    expires: u64,
}

pub(super) fn put(owner: &str, expires: Duration) -> Write {
    expiring(format!("{PREFIX}{owner}"), expires)
}

/// A key whose value has the format of a request.
pub(super) fn expiring(key: String, expires: Duration) -> Write {
    let request = Request { version: VERSION, expires: expires.as_secs() };
    Write::put(key, serde_json::to_vec(&request).expect("a request has only numbers"))
}

/// `None` for a damaged request or one of a newer release, which is neither applied nor deleted.
pub(super) fn expiry(value: &[u8]) -> Option<Duration> {
    let request: Request = serde_json::from_slice(value).ok()?;
    (request.version == VERSION).then(|| Duration::from_secs(request.expires))
}

async fn read(store: &Store, owner: &str) -> Result<Option<Duration>, Error> {
    Ok(store.get(format!("{PREFIX}{owner}")).await?.and_then(|entry| expiry(&entry.value)))
}

/// The write that requests the destruction of an owner's volumes and reservation.
pub fn record(owner: &str, now: Duration) -> Write {
    put(owner, now + LIFETIME)
}

/// Whether there is a request for this owner.
pub async fn exists(store: &Store, owner: &str) -> Result<bool, Error> {
    Ok(read(store, owner).await?.is_some())
}

/// The operations that destroy an ownerless reservation, or `None` if there is no request for it.
pub async fn apply(store: &Store, reserved: &Reserved, now: Duration) -> Result<Option<Vec<Operation>>, Error> {
    let Some(expires) = read(store, &reserved.owner).await? else { return Ok(None) };
    if expires > now + REPEAT_TIME {
        store.commit(vec![put(&reserved.owner, now + REPEAT_TIME)]).await?;
    }
    Ok(Some(reserved.release()))
}

/// Deletes the requests that have expired. Call it every few minutes.
pub async fn prune(store: &Store, now: Duration) -> Result<(), Error> {
    let mut entries = store.list(PREFIX).await?;
    entries.retain(|entry| expiry(&entry.value).is_some_and(|expires| expires <= now));
    for batch in entries.chunks(MAX_BATCH_WRITES) {
        store.commit(batch.iter().map(|entry| Write::delete(&entry.key)).collect()).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &[u8] = include_bytes!("../../fixtures/destroy-request-1.json");

    #[test]
    fn version_1_opens_and_others_destroy_nothing() {
        assert_eq!(expiry(V1), Some(Duration::from_secs(1_807_776_000)));
        let write = record("db.1", Duration::from_secs(1_800_000_000));
        assert_eq!((write.key.as_str(), &write.value.unwrap()[..]), ("destroy/db.1", V1));
        assert_eq!(expiry(br#"{"version":2,"expires":1}"#), None);
        assert_eq!(expiry(&V1[1..]), None);
    }
}
