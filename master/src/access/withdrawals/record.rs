//! The signed record of all withdrawals. It has three lines: a header and a body, both JSON, and their HMAC-SHA256 in hexadecimal.
//!
//! Agents cannot forge one, since its key is derived from the cluster key.

use std::hash::{DefaultHasher, Hash, Hasher};

use libprocess::Node;
use libprocess::identity::Revocations;
use mesos_protocol::ids::ClusterId;
use ring::hmac;
use serde::{Deserialize, Serialize};

use super::{NAMESPACE, Withdrawal, hold, stored};
use crate::access::logouts;
use crate::replicated::Replicated;

const FORMAT: u32 = 1;
const KEY_PURPOSE: &str = "mesos/withdrawals";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Header {
    format: u32,
    cluster_id: ClusterId,
    /// The time of the latest restore or recovery in microseconds since the Unix epoch, or 0.
    recovered: u64,
    /// Changes with the body, except for its time, and with the signing key.
    digest: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Body {
    /// When the record was signed, in milliseconds since the Unix epoch.
    pub(super) time: u64,
    pub(super) has_users: bool,
    pub(super) withdrawals: Vec<Withdrawal>,
    pub(super) revoked: Revocations,
    pub(super) logouts: Revocations,
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub(super) enum Invalid {
    #[error("it is damaged, or was signed with another cluster key")]
    Signature,
    #[error("only a newer release of mesos can read it")]
    Format,
}

impl Header {
    /// `None` while there is nothing to record. `key_id` names the signing key.
    pub(super) fn of(state: &Replicated, key_id: Option<&str>) -> Option<Header> {
        // Such a record would lack the earlier withdrawals, and yet end the hold of a second restore.
        if hold::is_on(state) {
            return None;
        }
        let has_users = !state.access.users.is_empty();
        let mut hasher = DefaultHasher::new();
        (key_id, has_users, &state.identities.revoked).hash(&mut hasher);
        let mut is_empty = !has_users && state.identities.revoked.is_empty();
        for (key, value) in state.store.scan(NAMESPACE, "").chain(state.store.scan(logouts::NAMESPACE, "")) {
            key.hash(&mut hasher);
            hasher.write(value);
            is_empty = false;
        }
        if is_empty {
            return None;
        }
        let cluster_id = state.registry.as_ref()?.cluster_id.clone();
        Some(Header { format: FORMAT, cluster_id, recovered: recovered(state), digest: hasher.finish() })
    }

    /// Does not check the signature.
    pub(super) fn parse(line: &[u8]) -> Option<Header> {
        serde_json::from_slice(line).ok()
    }

    /// Whether the record is of the state's cluster, and from before the state was restored.
    pub(super) fn precedes_restore_of(&self, state: &Replicated) -> bool {
        is_cluster(state, &self.cluster_id) && self.recovered < recovered(state)
    }

    /// Whether the record is of masters that have replaced those with this state.
    pub(super) fn supersedes(&self, state: &Replicated) -> bool {
        is_cluster(state, &self.cluster_id) && self.recovered > recovered(state)
    }
}

pub(super) fn is_cluster(state: &Replicated, id: &ClusterId) -> bool {
    state.registry.as_ref().is_some_and(|registry| registry.cluster_id == *id)
}

fn recovered(state: &Replicated) -> u64 {
    state.recovery.as_ref().map_or(0, |recovery| recovery.time)
}

impl Body {
    pub(super) fn of(state: &Replicated, time: u64) -> Body {
        Body {
            time,
            has_users: !state.access.users.is_empty(),
            withdrawals: stored(state, "").collect(),
            revoked: state.identities.revoked.clone(),
            logouts: logouts::ended(state),
        }
    }
}

/// The first key signs. During a rotation there is a second.
pub(super) struct Keys(pub(super) Vec<[u8; 32]>);

impl Keys {
    /// Without a cluster key any node can act as a master, so the signature is only a checksum.
    pub(super) fn of(node: &Node) -> Keys {
        Keys(node.cluster_key().map_or_else(|| vec![[0; 32]], |key| key.derive(KEY_PURPOSE)))
    }

    pub(super) fn sign(&self, header: &Header, body: &Body) -> Vec<u8> {
        let text = format!("{}\n{}", serde_json::json!(header), serde_json::json!(body));
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0[0]), text.as_bytes());
        format!("{text}\n{}\n", hex::encode(tag)).into_bytes()
    }

    pub(super) fn open(&self, record: &[u8]) -> Result<(Header, Body), Invalid> {
        let record = str::from_utf8(record).map_err(|_| Invalid::Signature)?;
        let (text, tag) = record.trim_end().rsplit_once('\n').ok_or(Invalid::Signature)?;
        let tag = hex::decode(tag).map_err(|_| Invalid::Signature)?;
        let has_signed =
            |key: &[u8; 32]| hmac::verify(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes(), &tag).is_ok();
        if !self.0.iter().any(has_signed) {
            return Err(Invalid::Signature);
        }
        let (header, body) = text.split_once('\n').ok_or(Invalid::Format)?;
        let header = Header::parse(header.as_bytes()).filter(|header| header.format == FORMAT).ok_or(Invalid::Format)?;
        Ok((header, serde_json::from_str(body).map_err(|_| Invalid::Format)?))
    }
}
