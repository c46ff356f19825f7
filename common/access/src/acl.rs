//! Access control lists in the format of Apache Mesos, and their evaluation.

mod action;
mod parse;

use std::collections::{BTreeMap, BTreeSet};

use mesos_protocol::executor::ExecutorInfo;
use mesos_protocol::framework::FrameworkInfo;
use mesos_protocol::labels::{BATCH_EXECUTOR, ExecutorLabel};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use crate::approver::{Approver, Denied};
pub use action::Action;

/// The rules of `--acls`. Parse them from JSON. They are serialised as that text.
#[derive(Clone, Debug)]
pub struct Acls {
    permissive: bool,
    rules: BTreeMap<Action, Vec<Rule>>,
    source: String,
}

#[derive(Clone, Debug)]
struct Rule {
    principals: Entity,
    objects: Entity,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Entity {
    Some(BTreeSet<String>),
    Any,
    /// Matches everything, and denies it.
    None,
}

impl Entity {
    fn matches(&self, name: Option<&str>) -> bool {
        match self {
            Entity::Some(values) => name.is_some_and(|name| values.contains(name)),
            Entity::Any | Entity::None => true,
        }
    }

    /// `eng/%` matches the roles below `eng`.
    fn matches_ancestor(&self, role: &str) -> bool {
        role.match_indices('/').any(|(at, _)| self.matches(Some(&format!("{}/%", &role[..at]))))
    }
}

impl Rule {
    fn grants(&self) -> bool {
        self.principals != Entity::None && self.objects != Entity::None
    }
}

/// What an action is applied to.
#[derive(Clone, Copy)]
pub(crate) enum Object<'a> {
    One(&'a str),
    /// Every object. Also for actions without objects, and for unknown objects.
    All,
    /// An object that has no owner to name.
    Unowned,
}

impl<'a> Object<'a> {
    pub(crate) fn name(self) -> Option<&'a str> {
        match self {
            Object::One(name) => Some(name),
            Object::All | Object::Unowned => None,
        }
    }
}

impl Acls {
    /// The first rule that matches the principal and the object decides.
    pub(crate) fn allows(&self, principal: Option<&str>, action: Action, object: Object<'_>) -> bool {
        let applies = |rule: &Rule| match object {
            Object::One(name) => {
                rule.objects.matches(Some(name)) || action.object() == "roles" && rule.objects.matches_ancestor(name)
            }
            Object::All => rule.objects.matches(None) || !rule.grants(),
            Object::Unowned => rule.objects.matches(None),
        };
        let mut rules = self.rules.get(&action).into_iter().flatten();
        let rule = rules.find(|rule| rule.principals.matches(principal) && applies(rule));
        // The routes behind `administer` bypass all other rules, so it is never granted by default.
        rule.map_or(self.permissive && action != Action::Administer, Rule::grants)
    }
}

impl Serialize for Acls {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.source)
    }
}

impl<'de> Deserialize<'de> for Acls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Acls, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// Whether an executor runs a batch job. Such a job belongs to its Unix user, and not to all members of its role.
pub fn is_batch_executor(executor: &ExecutorInfo) -> bool {
    executor.labels.get(ExecutorLabel::BuiltIn.key()) == Some(BATCH_EXECUTOR)
}

/// The user that an executor runs as.
pub fn executor_user<'a>(executor: &'a ExecutorInfo, framework: &'a FrameworkInfo) -> &'a str {
    executor.command.as_ref().and_then(|command| command.user.as_deref()).unwrap_or(&framework.user)
}
