//! NodeManagers and placeholders, and how they are stored.
//!
//! In format 1, the key `node/<index>` has a [`Node`] as JSON. Its task is the library's replica `nm/<index>`. A placeholder has
//! only the library's task record, whose owner is `placeholder/<vcores>:<memory>`.

use std::{str::FromStr, time::Duration};

use mesos_framework::{prelude::*, table::Budget};
use mesos_protocol::resources::Resources;
use serde::{Deserialize, Serialize};

use crate::{size::Size, yarn::NodeReport};

pub(crate) const MAX_NODES: u32 = 500;
pub(crate) const MAX_CONSTRAINTS: usize = 8;
const MAX_CONSTRAINT_BYTES: usize = 200;

pub(crate) const NODE_PREFIX: &str = "node/";
pub(crate) const GROUP: &str = "nm";
const PLACEHOLDER_PREFIX: &str = "placeholder/";

/// A NodeManager that was asked for. It outlives its tasks.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Node {
    pub(crate) profile: String,
    /// The profile's size when the node was added.
    pub(crate) size: Size,
    pub(crate) constraints: Vec<Rule>,
    /// Automatic scaling has added it, and may remove it.
    pub(crate) is_automatic: bool,
    /// It is deleted once its task has ended.
    pub(crate) is_leaving: bool,
    /// YARN's id for the current task, as `host:port`. The NodeManager derives it from DNS, so it has to be asked.
    pub(crate) yarn_id: Option<String>,
    /// Those of the current task's executor, which the launch of a placeholder has to repeat.
    pub(crate) executor_resources: Resources,
    #[serde(skip)]
    pub(crate) observed: Observed,
}

/// What this leader has learnt about a node's current task.
#[derive(Clone, Default)]
pub(crate) struct Observed {
    /// From the last successful poll, if the ResourceManager listed the node.
    pub(crate) report: Option<NodeReport>,
    /// Since when the ResourceManager has not listed it.
    pub(crate) unlisted_since: Option<Duration>,
    pub(crate) application_masters: usize,
    /// It has no container, and no files of a running application, such as shuffle data.
    pub(crate) is_unused: bool,
    /// Its free capacity is counted on for pending containers.
    pub(crate) is_awaited: bool,
    /// Since when it has had a placeholder that no container needs.
    pub(crate) surplus_since: Option<Duration>,
    pub(crate) decommissioning_since: Option<Duration>,
    /// Why the last request about it failed.
    pub(crate) error: Option<String>,
}

impl Node {
    /// Whether it grows and shrinks in place.
    pub(crate) fn is_elastic(&self) -> bool {
        self.size == Size::ZERO
    }

    pub(crate) fn used(&self) -> Size {
        self.observed.report.as_ref().map_or(Size::ZERO, |report| report.used_resource)
    }

    /// Whether stopping it could harm a running application.
    pub(crate) fn is_in_use(&self) -> bool {
        self.observed.report.is_some() && !self.observed.is_unused
    }

    pub(crate) fn save(&self, index: u32, step: &mut Step) {
        step.put(format!("{NODE_PREFIX}{index}"), self, Budget::AcceptedWork).expect("nodes are few and small");
    }
}

/// A task that holds capacity for the NodeManager on its agent. Both are in one container, whose limits are their sum.
pub(crate) struct Placeholder {
    pub(crate) task: TaskId,
    pub(crate) size: Size,
    pub(crate) has_started: bool,
}

impl Placeholder {
    pub(crate) fn owner(size: Size) -> String {
        format!("{PLACEHOLDER_PREFIX}{size}")
    }

    /// `None` if the owner is a NodeManager.
    pub(crate) fn size_of(owner: &str) -> Option<Size> {
        owner.strip_prefix(PLACEHOLDER_PREFIX)?.parse().ok()
    }

    /// Those on an agent that have not been killed.
    pub(crate) fn on(agent: &AgentId, step: &Step) -> Vec<Placeholder> {
        let placeholder = |task: &Task| {
            let size = Placeholder::size_of(&task.owner)?;
            Some(Placeholder { task: task.id.clone(), size, has_started: task.has_started })
        };
        step.tasks_on(agent).filter(|task| !task.is_killing).filter_map(placeholder).collect()
    }
}

/// A constraint in Myriad's syntax, such as `hostname LIKE worker-.*`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(crate) struct Rule {
    text: String,
    pub(crate) constraint: Constraint,
}

impl FromStr for Rule {
    type Err = String;

    fn from_str(text: &str) -> Result<Rule, String> {
        if text.len() > MAX_CONSTRAINT_BYTES {
            return Err(format!("a constraint has at most {MAX_CONSTRAINT_BYTES} bytes; select agents by an attribute"));
        }
        let (field, rest) = text.trim().split_once(' ').unwrap_or_default();
        let (operator, pattern) = rest.trim_start().split_once(' ').unwrap_or_default();
        let operator = operator.to_ascii_uppercase();
        if !["LIKE", "UNLIKE"].contains(&operator.as_str()) {
            return Err(format!("the constraint '{text}' is invalid; write FIELD LIKE REGEX or FIELD UNLIKE REGEX"));
        }
        let parts = [field, &operator, pattern.trim_start()];
        let constraint = Constraint::new(parts).map_err(|error| format!("the constraint '{text}' is invalid: {error}"))?;
        Ok(Rule { text: parts.join(" "), constraint })
    }
}

impl TryFrom<String> for Rule {
    type Error = String;

    fn try_from(text: String) -> Result<Rule, String> {
        text.parse()
    }
}

impl From<Rule> for String {
    fn from(rule: Rule) -> String {
        rule.text
    }
}

impl PartialEq for Rule {
    fn eq(&self, other: &Rule) -> bool {
        self.text == other.text
    }
}
