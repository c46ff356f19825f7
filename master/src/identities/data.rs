//! Replicated facts about principals. Every master replays the log with this code, so its limits are part of the log format.

use std::collections::BTreeMap;

use libprocess::identity::Revocations;
use serde::{Deserialize, Serialize};

const MAX_REVOKED: usize = 10_000;
const MAX_OWNED: usize = 4096;
const MAX_OWNED_PER_PRINCIPAL: usize = 64;

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Identities {
    pub(crate) revoked: Revocations,
    /// The principal that owns each state namespace. Ownership outlasts the namespace's keys.
    pub(crate) owners: BTreeMap<String, String>,
}

/// Stored by position: add variants at the end, and change none.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Edit {
    /// `time` is in milliseconds since the Unix epoch.
    Revoke {
        principal: String,
        time: u64,
    },
    /// Has no effect on a namespace that has an owner.
    Claim {
        namespace: String,
        principal: String,
    },
    Disown {
        namespace: String,
    },
}

impl Identities {
    pub(crate) fn check(&self, edit: &Edit) -> Result<(), String> {
        match edit {
            Edit::Revoke { principal, .. } if self.revoked.len() >= MAX_REVOKED && !self.revoked.contains_key(principal) => {
                Err(format!("{MAX_REVOKED} principals are already revoked; rotate the cluster key instead"))
            }
            Edit::Claim { principal, .. }
                if self.owners.len() >= MAX_OWNED
                    || self.owners.values().filter(|owner| *owner == principal).count() >= MAX_OWNED_PER_PRINCIPAL =>
            {
                Err(format!(
                    "a principal can own {MAX_OWNED_PER_PRINCIPAL} namespaces, and all together {MAX_OWNED}; free one with \
                     `mesos cluster disown`"
                ))
            }
            Edit::Disown { namespace } if !self.owners.contains_key(namespace) => {
                Err(format!("the namespace {namespace:?} has no owner; `mesos cluster status` lists the owners"))
            }
            _ => Ok(()),
        }
    }

    /// Removing a user must always work, so the limit on revocations applies when one is added.
    pub(crate) fn check_capacity_for_user(&self, name: &str) -> Result<(), String> {
        self.check(&Edit::Revoke { principal: name.to_owned(), time: 0 })
    }

    pub(crate) fn has_spare_revocations(&self) -> bool {
        self.revoked.len() < MAX_REVOKED / 2
    }

    /// A login may be dated just after the previous revocation, so this one is later than that.
    pub(crate) fn revoke_user(&mut self, name: &str, time: u64) {
        let revoked = self.revoked.entry(name.to_owned()).or_default();
        *revoked = time.max(*revoked + 1);
    }

    pub(crate) fn apply(&mut self, edit: Edit) -> Result<(), String> {
        self.check(&edit)?;
        match edit {
            Edit::Revoke { principal, time } => {
                let revoked = self.revoked.entry(principal).or_default();
                *revoked = time.max(*revoked);
            }
            Edit::Claim { namespace, principal } => _ = self.owners.entry(namespace).or_insert(principal),
            Edit::Disown { namespace } => _ = self.owners.remove(&namespace),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_claim_wins_and_claims_are_limited() {
        let mut identities = Identities::default();
        let mut claim = |n: usize, principal: &str| {
            identities.apply(Edit::Claim { namespace: n.to_string(), principal: principal.to_owned() })
        };
        (0..MAX_OWNED_PER_PRINCIPAL).for_each(|n| claim(n, "a").unwrap());
        assert!(claim(MAX_OWNED_PER_PRINCIPAL, "a").unwrap_err().contains("disown"));
        claim(0, "b").unwrap();
        assert!(identities.owners.values().all(|owner| owner == "a"));
    }
}
