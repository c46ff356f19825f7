//! A job's role, user and privileges, which decide who may see and change it.

use mesos_driver::{
    access::{Approver, Workload},
    prelude::Role,
};
use serde::{Deserialize, Deserializer, de::Error};

use super::Definition;
use crate::Config;

const MAX_ROLE_BYTES: usize = 255;

/// An empty string means absent, as in the other fields.
pub(super) fn optional_role<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Role>, D::Error> {
    match Option::<String>::deserialize(deserializer)?.unwrap_or_default() {
        name if name.is_empty() => Ok(None),
        name if name.len() > MAX_ROLE_BYTES => Err(D::Error::custom("expected a role of at most 255 bytes")),
        name => Role::new(name).map(Some).map_err(D::Error::custom),
    }
}

impl Definition {
    pub(crate) fn role<'a>(&'a self, config: &'a Config) -> &'a Role {
        self.role.as_ref().unwrap_or(&config.role)
    }

    pub(crate) fn user<'a>(&'a self, config: &'a Config) -> &'a str {
        if self.run_as_user.is_empty() { config.user.as_deref().unwrap_or_default() } else { &self.run_as_user }
    }

    pub(crate) fn workload<'a>(&'a self, config: &'a Config) -> Workload<'a> {
        let container = self.container.as_ref().map(|container| container.to_mesos(&[]));
        Workload::new(self.role(config), self.user(config)).container(container.as_ref())
    }

    /// Fills in a member's only role and run-as user, if it may not use Chronos' own.
    pub(crate) fn apply_defaults(&mut self, approver: &Approver, config: &Config) {
        if self.role.is_none() {
            self.role = approver.default_role(&config.role);
        }
        if self.run_as_user.is_empty() {
            self.run_as_user = approver.default_user(self.role(config), self.user(config)).unwrap_or_default();
        }
    }
}
