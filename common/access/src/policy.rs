//! The cluster's users and their grants.

pub(crate) mod user;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

pub use self::user::is_topic;
pub use self::user::{Grant, User};
pub(crate) use self::user::{ROOT, required_grant};
use crate::acl::Acls;

/// What a node knows of the masters' policy. It has no password hashes. It is sent and stored as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Policy {
    /// Whether the cluster has users. Otherwise only the daemons' flags decide.
    pub enforced: bool,
    /// By name. A member's framework gets only those who can have business with it.
    pub users: BTreeMap<String, Arc<User>>,
    /// The leading master's `--acls`. On the masters themselves it is `None`.
    pub master_acls: Option<Arc<Acls>>,
    /// Whether the leading master has `--no-root_submissions`. On the masters themselves it is false.
    pub forbids_root: bool,
}

impl Policy {
    /// Whether it restricts nobody.
    pub(crate) fn is_empty(&self) -> bool {
        !self.enforced && self.master_acls.is_none() && !self.forbids_root
    }
}
