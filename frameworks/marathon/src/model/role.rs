//! The Mesos role of an app or pod: `--mesos_role`, or the one that a group around it is named after.

use mesos_protocol::prelude::Role;
use serde_json::Value;

use super::{App, Id, Spec, input::member};
use crate::{
    Config,
    error::{Error, Result},
};

impl App {
    /// The role whose offers it uses.
    pub(crate) fn effective_role(&self, config: &Config) -> Role {
        effective(self.role.as_deref(), config)
    }
}

impl Spec {
    pub(crate) fn effective_role(&self, config: &Config) -> Role {
        effective(self.group_role(), config)
    }
}

fn effective(group_role: Option<&str>, config: &Config) -> Role {
    group_role.and_then(|name| Role::new(name).ok()).unwrap_or_else(|| config.mesos_role.clone())
}

/// Drops a role that stands for `--mesos_role`, so that the definition follows that flag.
pub(super) fn canonical(role: Option<String>, config: &Config) -> Option<String> {
    role.filter(|role| role != "*" && role != config.mesos_role.as_str())
}

/// Sets the `role` of a request's app or pod to its default, or checks it. `enforced` is the top-level group's `enforceRole`.
///
/// An existing app may keep the role that it had before its group enforced one.
pub(crate) fn complete(
    id: &Id,
    body: &Value,
    current: Option<&Spec>,
    partial: bool,
    enforced: bool,
    config: &Config,
) -> Result<Value> {
    let enforced = if enforced { id.top_level_group().map(|group| group.name().to_owned()) } else { None };
    let mut body = body.clone();
    match (member::<String>(&body, "role")?, enforced) {
        (Some(asked), Some(enforced)) if asked.split('/').next() != Some(enforced.as_str()) => {
            let asked = canonical(Some(asked), config);
            if current.is_none_or(|current| current.group_role() != asked.as_deref()) {
                return Err(Error::invalid("/role", format!("must be {enforced}, because /{enforced} has enforceRole")));
            }
        }
        (Some(_), _) => {}
        (None, enforced) => {
            body["role"] = match current {
                // Volumes are reserved for one role.
                Some(current) if partial || current.as_app().is_resident() => current.group_role().into(),
                _ => enforced.into(),
            }
        }
    }
    Ok(body)
}
