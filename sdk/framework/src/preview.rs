//! The result of a dry run, in one form for all frameworks.
//!
//! A framework sees agents only through offers, so it states what the change needs. The command line compares that with the
//! master's list of agents.
//!
//! # Example
//! ```
//! use mesos_framework::{
//!     plan::{Action, Effect},
//!     prelude::*,
//!     preview::{Preview, Rollout},
//! };
//! use serde_json::json;
//!
//! let mut preview = Preview::new(Some("7".to_owned()));
//! preview.add(Effect::named(Action::Update, "backup", "replace backup"));
//! preview.rollouts.push(Rollout::new("backup", Demand::new(Needs::new(2.0, 128.0, 0.0))));
//! preview.compare("backup", json!({ "cpus": 1 }), json!({ "cpus": 2 }));
//! assert!(preview.diff.iter().any(|line| line.starts_with('+') && line.ends_with(r#""cpus": 2"#)));
//! ```

pub(crate) mod instances;

use std::collections::BTreeSet;

use libprocess::time::millis;
use mesos_driver::placement::{Constraint, Needs};
use mesos_protocol::{container::ContainerKind, ids::AgentId, resources::Name, roles::Role};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use similar::TextDiff;

pub use self::instances::{Instance, InstanceEffect, Size};
use crate::{
    offers::Demand,
    plan::{Effect, Plan},
};

const MAX_DIFF_LINES: usize = 2000;

/// What a request would change. Send it as JSON.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Preview {
    /// The version that would be replaced, if the change is to one existing definition.
    pub version: Option<String>,
    /// Problems that do not make the request fail, such as unknown members.
    pub warnings: Vec<String>,
    /// What the change does. [`add`](Self::add) adds to it.
    pub effects: Plan,
    /// The description of each effect.
    pub steps: Vec<String>,
    /// Lines that start with `+`, `-` or a space, in hunks that start with `@@`.
    pub diff: Vec<String>,
    /// The tasks that the change needs resources for.
    pub rollouts: Vec<Rollout>,
}

impl Preview {
    /// A preview without effects, of a change to this [version](Self::version).
    pub fn new(version: Option<String>) -> Preview {
        Preview { version, ..Preview::default() }
    }

    /// Adds an effect and its step.
    pub fn add(&mut self, effect: Effect) {
        self.steps.push(effect.description.clone());
        self.effects.push(effect);
    }

    /// Adds the differences between two versions of a file.
    pub fn compare_text(&mut self, name: &str, before: &str, after: &str) {
        if self.diff.len() > MAX_DIFF_LINES {
            return;
        }
        let before: Vec<&str> = before.lines().collect();
        let after: Vec<&str> = after.lines().collect();
        // After the timeout, the result is still correct, but longer than necessary.
        let diff = TextDiff::configure().timeout(millis(100)).diff_slices(&before, &after);
        for hunk in diff.grouped_ops(2) {
            self.diff.push(format!("@@ {name}"));
            let changes = hunk.iter().flat_map(|operation| diff.iter_changes(operation));
            self.diff.extend(changes.map(|change| format!("{} {}", change.tag(), change.value())));
        }
        if self.diff.len() > MAX_DIFF_LINES {
            self.diff.truncate(MAX_DIFF_LINES);
            self.diff.push("@@ further differences are not shown".to_owned());
        }
    }

    /// Adds the differences between two definitions, without their empty members. Null stands for no definition.
    pub fn compare(&mut self, name: &str, before: Value, after: Value) {
        let text = |definition: Value| {
            let Value::Object(mut members) = definition else { return String::new() };
            members.retain(|_, value| !matches!(value.to_string().as_str(), "null" | "\"\"" | "[]" | "{}"));
            format!("{:#}", Value::Object(members))
        };
        self.compare_text(name, &text(before), &text(after));
    }
}

/// The members in which two definitions differ, as in `cmd, cpus from 1 to 2`. It shows only numbers and booleans, because
/// the result ends up in logs, and text may hold a password.
pub fn changed_members(before: &Value, after: &Value) -> String {
    let names = BTreeSet::from_iter([before, after].into_iter().filter_map(Value::as_object).flat_map(|all| all.keys()));
    let is_shown = |value: &Value| value.is_number() || value.is_boolean();
    let mut changed = Vec::new();
    for name in names {
        match (&before[name], &after[name]) {
            (old, new) if old == new => {}
            (old, new) if is_shown(old) && is_shown(new) => changed.push(format!("{name} from {old} to {new}")),
            _ => changed.push(name.clone()),
        }
    }
    changed.join(", ")
}

/// What a change does to the instances of one service or job.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rollout {
    /// The name of the service or job.
    pub name: String,
    /// The instances that need resources, including replacements.
    pub starts: u32,
    #[doc(hidden)]
    pub size: Size,
    #[doc(hidden)]
    pub role: Role,
    /// The reservations that it may use; all if empty.
    #[doc(hidden)]
    pub accepted_roles: Vec<Role>,
    #[doc(hidden)]
    pub constraints: Vec<Constraint>,
    #[doc(hidden)]
    pub is_one_per_agent: bool,
    /// Each agent that satisfies the constraints needs an instance. `starts` then counts only the replacements.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_on_every_agent: bool,
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_revocable: bool,
    /// The containerizer that has to run its image, if it has one.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image_containerizer: Option<ContainerKind>,
    /// No old instance stops before a new one runs.
    #[doc(hidden)]
    pub surges: bool,
    /// The instances that exist now.
    #[doc(hidden)]
    pub instances: Vec<Instance>,
}

impl Rollout {
    /// The launch of a demand's tasks, which replace none.
    pub fn new(name: &str, demand: Demand) -> Rollout {
        Rollout {
            name: name.to_owned(),
            starts: demand.count,
            size: Size::of(&demand),
            role: demand.role.unwrap_or_else(Role::any),
            accepted_roles: Vec::new(),
            constraints: demand.constraints,
            is_one_per_agent: false,
            is_on_every_agent: false,
            is_revocable: demand.is_revocable,
            image_containerizer: None,
            surges: false,
            instances: Vec::new(),
        }
    }
}
