//! Records who owns a framework id.
//!
//! An id has the form `UUID-NNNN`. The UUID has version 8, and describes the first scheduler, so it needs no stored state:
//!
//! | Bytes | Content |
//! |---|---|
//! | 0 to 5, 7 | Differ from leader to leader, or else from namespace to namespace |
//! | 6 | The version, and the [`Authentication`] |
//! | 8 to 15 | The variant, and a digest of the other bytes and the principal |
//!
//! The digest needs no secret, because an invented id belongs to no other framework. Other ids, such as those of earlier
//! releases, are [`Bindings`] in the log.

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use mesos_access::Caller;
use mesos_protocol::ids::{FrameworkId, UpdateUuid};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

const VERSION: u8 = 0x80;
const HOLDS_KEY: u8 = 0x01;
const VERIFIED: u8 = 0x02;

/// Part of the log format.
const MAX_BINDINGS: usize = 10_000;
const MAX_CHANGES_PER_ENTRY: usize = 500;

/// How a scheduler authenticated. The default is an anonymous HTTP client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Authentication {
    pub(crate) holds_key: bool,
    /// Whether its principal was authenticated, and not merely claimed.
    pub(crate) verified: bool,
}

impl Authentication {
    pub(crate) fn of(caller: &Caller) -> Authentication {
        Authentication { holds_key: caller.holds_key(), verified: caller.name().is_some() }
    }

    /// The scheduler whose `FrameworkInfo` names `principal`.
    pub(crate) fn caller(self, principal: Option<&str>) -> Caller {
        Caller::new(principal.filter(|_| self.verified), self.holds_key)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) principal: Option<String>,
    #[serde(flatten)]
    pub(crate) authentication: Authentication,
}

/// The UUID of a framework id that records its owner.
pub(crate) struct Stamp([u8; 16]);

impl Stamp {
    pub(crate) fn new(source: &str, principal: Option<&str>, authentication: Authentication) -> Stamp {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&Sha256::digest(source)[..8]);
        bytes[6] =
            VERSION | (HOLDS_KEY * u8::from(authentication.holds_key)) | (VERIFIED * u8::from(authentication.verified));
        Stamp(with_digest(bytes, principal))
    }

    pub(crate) fn of(id: &FrameworkId) -> Option<Stamp> {
        let (uuid, number) = id.as_str().rsplit_once('-')?;
        let bytes = u128::from_str_radix(&uuid.replace('-', ""), 16).ok()?.to_be_bytes();
        let is_generated = number.parse::<u64>().is_ok() && UpdateUuid(bytes).to_string() == uuid;
        (is_generated && bytes[6] & !(HOLDS_KEY | VERIFIED) == VERSION).then_some(Stamp(bytes))
    }

    pub(crate) fn id(&self, number: u64) -> String {
        format!("{}-{number:04}", UpdateUuid(self.0))
    }

    pub(crate) fn authentication(&self) -> Authentication {
        Authentication { holds_key: self.0[6] & HOLDS_KEY != 0, verified: self.0[6] & VERIFIED != 0 }
    }

    pub(crate) fn has_principal(&self, principal: Option<&str>) -> bool {
        with_digest(self.0, principal) == self.0
    }
}

fn with_digest(mut bytes: [u8; 16], principal: Option<&str>) -> [u8; 16] {
    let prefix = Sha256::new().chain_update(&bytes[..8]).chain_update([u8::from(principal.is_some())]);
    let digest = prefix.chain_update(principal.unwrap_or_default()).finalize();
    bytes[8..].copy_from_slice(&digest[..8]);
    bytes[8] = (bytes[8] & 0x3f) | 0x80;
    bytes
}

/// `None` removes a binding.
pub(crate) type Changes = BTreeMap<FrameworkId, Option<Owner>>;

/// The owners of ids that have no [`Stamp`].
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Bindings(pub(crate) BTreeMap<FrameworkId, Owner>);

impl Bindings {
    /// Ignores new ids beyond the limit.
    pub(crate) fn apply(&mut self, changes: Changes) {
        for (id, owner) in changes {
            match owner {
                Some(owner) if self.0.len() < MAX_BINDINGS || self.0.contains_key(&id) => drop(self.0.insert(id, owner)),
                Some(_) => {}
                None => drop(self.0.remove(&id)),
            }
        }
    }

    /// The next entry that brings these bindings closer to `wanted`.
    pub(crate) fn changes_towards(&self, wanted: &Bindings) -> Changes {
        let removed = self.0.keys().filter(|id| !wanted.0.contains_key(*id)).map(|id| (id.clone(), None));
        let replaced = wanted.0.iter().filter(|(id, owner)| self.0.get(*id).is_some_and(|stored| stored != *owner));
        let added = wanted.0.iter().filter(|(id, _)| !self.0.contains_key(*id));
        let bound = replaced.chain(added.take(MAX_BINDINGS.saturating_sub(self.0.len())));
        removed.chain(bound.map(|(id, owner)| (id.clone(), Some(owner.clone())))).take(MAX_CHANGES_PER_ENTRY).collect_map()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(id: &str) -> Option<Stamp> {
        Stamp::of(&FrameworkId::new(id).unwrap())
    }

    /// Frameworks store their ids, so the encoding must not change.
    #[test]
    fn id_records_its_owner() {
        let authentication = Authentication { holds_key: false, verified: true };
        let id = Stamp::new("master", Some("bob"), authentication).id(7);
        assert_eq!(id, "fc613b4d-fd67-82a7-bc52-325ac7e06149-0007");
        let found = stamp(&id).unwrap();
        assert_eq!(found.authentication(), authentication);
        assert_eq!(
            [Some("bob"), Some("eve"), Some(""), None].map(|name| found.has_principal(name)),
            [true, false, false, false]
        );
        for other in ["m-0000", "chosen", "6f2c3c5e-1f4e-4a3a-9d0c-5b7f6e1d2c3b-0000", &id.to_uppercase(), &format!("{id}x")]
        {
            assert!(stamp(other).is_none(), "{other}");
        }
    }

    #[test]
    fn bindings_are_bounded() {
        let owner = Owner { principal: None, authentication: Authentication::default() };
        let ids = (0..=MAX_BINDINGS).map(|number| FrameworkId::new(format!("old-{number:05}")).unwrap());
        let mut wanted = Bindings(ids.map(|id| (id, owner.clone())).collect());
        let mut stored = Bindings::default();
        let mut converge = |wanted: &Bindings| loop {
            match stored.changes_towards(wanted) {
                changes if changes.is_empty() => return stored.clone(),
                changes => stored.apply(changes),
            }
        };
        assert_eq!(converge(&wanted).0.len(), MAX_BINDINGS);
        wanted.0.pop_first();
        assert!(converge(&wanted) == wanted);
    }
}
