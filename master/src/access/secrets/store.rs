//! The secrets as the masters replicate them. Nothing here can decrypt a value.

use std::collections::BTreeMap;

use mesos_access::balancers::{BalancerSecret, StoredName};
use serde::{Deserialize, Serialize};

use super::cipher::{Key, Sealed};

/// For a top-level role with the roles below it, so that one team cannot use up the cluster's limit. The load balancers
/// have the same.
const ROLE_LIMIT: Usage = Usage { count: 1000, bytes: 4 << 20 };
const CLUSTER_LIMIT: Usage = Usage { count: 10_000, bytes: 16 << 20 };

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Secrets {
    /// Present while there is a secret.
    pub(super) key: Option<WrappedKey>,
    pub(super) values: BTreeMap<StoredName, Stored>,
}

/// The data key, which encrypts all values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct WrappedKey {
    pub(super) id: String,
    /// By the id of the wrapping key.
    wrapped: BTreeMap<String, Sealed>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stored {
    pub(super) value: Sealed,
    /// Of the plain value.
    pub(super) bytes: usize,
    /// In milliseconds since the Unix epoch.
    pub(super) updated: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Edit {
    /// `key` has encrypted the value. The first secret makes it the data key.
    Put {
        name: StoredName,
        secret: Stored,
        key: WrappedKey,
    },
    Remove {
        name: StoredName,
    },
    /// The same data key under other cluster keys.
    Rewrap(WrappedKey),
}

struct Usage {
    count: usize,
    bytes: usize,
}

/// The top-level role whose limit a secret counts towards, or `None` for the load balancers.
fn team(name: &StoredName) -> Option<&str> {
    match name {
        StoredName::OfRole(name) => Some(name.role().top_level()),
        StoredName::OfBalancers(_) => None,
    }
}

impl Edit {
    pub(crate) fn is_of_balancers(&self) -> bool {
        matches!(
            self,
            Edit::Put { name: StoredName::OfBalancers(_), .. } | Edit::Remove { name: StoredName::OfBalancers(_) }
        )
    }
}

impl WrappedKey {
    pub(super) fn new(data_key: &Key, wrapping: &[Key]) -> Result<WrappedKey, String> {
        let wrapped = wrapping.iter().map(|key| Ok((key.id(), key.wrap(data_key)?))).collect::<Result<_, String>>()?;
        Ok(WrappedKey { id: data_key.id(), wrapped })
    }

    pub(super) fn unwrap_with(&self, wrapping: &[Key]) -> Option<Key> {
        wrapping.iter().find_map(|key| key.unwrap(self.wrapped.get(&key.id())?))
    }

    pub(super) fn is_wrapped_by_exactly(&self, wrapping: &[Key]) -> bool {
        self.wrapped.len() == wrapping.len() && wrapping.iter().all(|key| self.wrapped.contains_key(&key.id()))
    }
}

impl Secrets {
    /// When a secret got its value, in milliseconds since the Unix epoch.
    pub(super) fn updated(&self, name: &StoredName) -> Option<u64> {
        self.values.get(name).map(|stored| stored.updated)
    }

    pub(crate) fn of_balancers(&self) -> Vec<BalancerSecret> {
        let names = self.values.keys().filter_map(|name| match name {
            StoredName::OfBalancers(name) => Some(name.clone()),
            StoredName::OfRole(_) => None,
        });
        names.collect()
    }

    pub(super) fn check(&self, edit: &Edit) -> Result<(), String> {
        let is_current = |key: &WrappedKey| self.key.as_ref().is_some_and(|current| current.id == key.id);
        match edit {
            Edit::Put { name, secret, key } if self.key.is_none() || is_current(key) => self.check_limits(name, secret),
            Edit::Rewrap(key) if is_current(key) => Ok(()),
            Edit::Put { .. } | Edit::Rewrap(_) => Err("another request has changed the data key; try again".to_owned()),
            Edit::Remove { name } if self.values.contains_key(name) => Ok(()),
            Edit::Remove { name } => Err(format!("there is no secret {name}; see `mesos secret list`")),
        }
    }

    fn check_limits(&self, name: &StoredName, new: &Stored) -> Result<(), String> {
        for (only_team, limit) in [(Some(team(name)), ROLE_LIMIT), (None, CLUSTER_LIMIT)] {
            let mut usage = Usage { count: 1, bytes: new.bytes };
            for (other, stored) in &self.values {
                if other != name && only_team.is_none_or(|only_team| team(other) == only_team) {
                    usage.count += 1;
                    usage.bytes += stored.bytes;
                }
            }
            if usage.count > limit.count || usage.bytes > limit.bytes {
                let owner = match only_team {
                    Some(Some(role)) => format!("role {role} with the roles below it"),
                    Some(None) => "the load balancers".to_owned(),
                    None => "the cluster".to_owned(),
                };
                return Err(format!(
                    "{owner} may have at most {} secrets with {} MiB in total; remove some first",
                    limit.count,
                    limit.bytes >> 20
                ));
            }
        }
        Ok(())
    }

    pub(crate) fn apply(&mut self, edit: Edit) -> Result<(), String> {
        self.check(&edit)?;
        match edit {
            Edit::Put { name, secret, key } => {
                self.key.get_or_insert(key);
                self.values.insert(name, secret);
            }
            Edit::Remove { name } => {
                self.values.remove(&name);
                // This lets a cluster that has lost its key start again.
                if self.values.is_empty() {
                    self.key = None;
                }
            }
            Edit::Rewrap(key) => self.key = Some(key),
        }
        Ok(())
    }
}
