//! The record of launched tasks, and what a status update means.
//!
//! A task is recorded in the commit before its launch, and forgotten in the commit before its last update is acknowledged.
//! After each subscription, the library reconciles the recorded tasks and repeats their kills. It kills any running task that
//! is not recorded, such as one that was given up with its agent and has returned. Only a task on a volume that
//! the stored state does not know keeps running.
//!
//! # Example
//! ```
//! use mesos_framework::prelude::*;
//! use mesos_protocol::status::Source;
//!
//! let status = TaskStatus::new(TaskId::new("job-1").unwrap(), TaskState::Unreachable, Source::Master);
//! let outcome = Outcome::of(&status, true);
//! assert_eq!(outcome, Outcome::Lost);
//! assert!(outcome.is_final());
//! ```

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use mesos_driver::placement::Location;
#[doc(inline)]
pub use mesos_node::results::result_of;
use mesos_protocol::{
    ids::{AgentId, TaskId},
    resources::Resources,
    roles::Role,
    status::{Reason, TaskState, TaskStatus},
};
use serde::{Deserialize, Serialize};

use crate::{
    offers::{Rank, weight_of},
    typed::Attempt,
};

pub(crate) const KEY_PREFIX: &str = "mesos/task/";
pub(crate) const FORMAT_KEY: &str = "mesos/format";
/// Format 2 adds typed tasks. A framework without them keeps format 1, which earlier releases read.
pub(crate) const FORMAT: u32 = 2;
pub(crate) const FORMAT_WITHOUT_TYPED_TASKS: u32 = 1;

/// What a status update means for a framework.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The task is staging, starting or being killed.
    Pending,
    /// The task is running. This recurs with each reconciliation and each result of a check.
    Running,
    /// The task succeeded.
    Finished,
    /// The task failed, or the master found its description invalid.
    Failed,
    /// The task was killed.
    Killed,
    /// The launch never reached the agent, so repeating it is safe.
    NeverStarted,
    /// The task's agent is unreachable or gone. The task may have run, and is killed if it returns. Replicas can
    /// [keep](crate::replicas::Policy::keeps_unreachable) an unreachable task instead.
    Lost,
}

impl Outcome {
    /// Classifies an update. `has_started` says whether the task's agent has reported the task before.
    pub fn of(status: &TaskStatus, has_started: bool) -> Outcome {
        match status.state {
            TaskState::Staging | TaskState::Starting | TaskState::Killing => Outcome::Pending,
            TaskState::Running => Outcome::Running,
            TaskState::Finished => Outcome::Finished,
            TaskState::Failed | TaskState::Error => Outcome::Failed,
            TaskState::Killed => Outcome::Killed,
            _ if !has_started && never_arrived(status) => Outcome::NeverStarted,
            _ => Outcome::Lost,
        }
    }

    /// Whether the task has ended, or has been given up.
    pub fn is_final(self) -> bool {
        !matches!(self, Outcome::Pending | Outcome::Running)
    }

    /// The outcome in the name of a metric.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Outcome::Pending => "pending",
            Outcome::Running => "running",
            Outcome::Finished => "finished",
            Outcome::Failed => "failed",
            Outcome::Killed => "killed",
            Outcome::NeverStarted => "never_started",
            Outcome::Lost => "lost",
        }
    }
}

fn never_arrived(status: &TaskStatus) -> bool {
    matches!(
        (status.state, status.reason),
        (TaskState::Dropped, _)
            // The agent is registered and has never heard of the task.
            | (TaskState::Gone, Some(Reason::Reconciliation))
            // TASK_DROPPED, for a framework that is not partition-aware.
            | (TaskState::Lost, Some(Reason::InvalidOffers | Reason::MasterDisconnected))
    )
}

/// A task that was launched and has not ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Task {
    /// Unique among all tasks that the framework ever launches.
    pub id: TaskId,
    /// The owner of the demand that it was launched for.
    pub owner: String,
    /// Its agent.
    pub agent: AgentId,
    /// The agent's host name and attributes.
    pub location: Location,
    /// The role of its resources.
    pub role: Role,
    /// The Unix user that its demand names.
    pub user: Option<String>,
    /// When it was launched, in seconds since the Unix epoch. Releases up to 0.5.0 did not record this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub launched: Option<u64>,
    /// Whether the agent has reported it as starting or running.
    pub has_started: bool,
    /// Whether [`Step::kill`](crate::Step::kill) was called for it.
    pub is_killing: bool,
    /// See [`Step::hold_kill`](crate::Step::hold_kill).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_kill_held: bool,
    /// Set for a typed task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) attempt: Option<Attempt>,
    pub(crate) resources: Resources,
    pub(crate) share: String,
    pub(crate) rank: Rank,
    pub(crate) is_preemptible: bool,
    /// The framework has been asked to end it, so it no longer counts towards its share.
    #[serde(skip)]
    pub(crate) is_preempted: bool,
}

impl Task {
    /// Its resources as the list of agents describes them.
    pub(crate) fn unallocated_scalars(&self) -> Resources {
        let mut resources = self.resources.scalars();
        resources.unallocate();
        resources
    }

    /// A task that has not started, for [`Framework::stored_tasks`](crate::Framework::stored_tasks). Set the other fields after.
    pub fn new(id: TaskId, owner: &str, agent: AgentId, role: Role) -> Task {
        Task {
            id,
            owner: owner.to_owned(),
            agent,
            location: Location::default(),
            role,
            user: None,
            launched: None,
            has_started: false,
            is_killing: false,
            is_kill_held: false,
            attempt: None,
            resources: Resources::none(),
            share: String::new(),
            rank: Rank::default(),
            is_preemptible: false,
            is_preempted: false,
        }
    }

    /// The resources that it was launched with.
    pub fn resources(&self) -> &Resources {
        &self.resources
    }

    fn usage(&self) -> u64 {
        if self.is_preempted { 0 } else { weight_of(&self.resources) }
    }
}

/// The active tasks, indexed by owner and by agent.
#[derive(Default)]
pub(crate) struct Tasks {
    by_id: BTreeMap<TaskId, Task>,
    by_owner: BTreeMap<String, BTreeSet<TaskId>>,
    by_agent: BTreeMap<AgentId, BTreeSet<TaskId>>,
    /// The weight of each share's tasks, if it is not zero.
    usage: BTreeMap<String, u64>,
    roles: BTreeMap<Role, usize>,
}

impl Tasks {
    pub(crate) fn get(&self, id: &TaskId) -> Option<&Task> {
        self.by_id.get(id)
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Task> {
        self.by_id.values()
    }

    pub(crate) fn of_owner<'a>(&'a self, owner: &str) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.by_owner.get(owner).into_iter().flatten().map(|id| &self.by_id[id])
    }

    pub(crate) fn on_agent<'a>(&'a self, agent: &AgentId) -> impl Iterator<Item = &'a Task> + use<'a> {
        self.by_agent.get(agent).into_iter().flatten().map(|id| &self.by_id[id])
    }

    pub(crate) fn agents(&self) -> impl Iterator<Item = &AgentId> {
        self.by_agent.keys()
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = &Role> {
        self.roles.keys()
    }

    pub(crate) fn usage(&self, share: &str) -> u64 {
        self.usage.get(share).copied().unwrap_or(0)
    }

    /// The shares whose usage is not zero.
    pub(crate) fn shares(&self) -> impl Iterator<Item = &String> {
        self.usage.keys()
    }

    pub(crate) fn insert(&mut self, task: Task) {
        self.remove(&task.id);
        self.by_owner.entry(task.owner.clone()).or_default().insert(task.id.clone());
        self.by_agent.entry(task.agent.clone()).or_default().insert(task.id.clone());
        *self.roles.entry(task.role.clone()).or_default() += 1;
        if task.usage() > 0 {
            *self.usage.entry(task.share.clone()).or_default() += task.usage();
        }
        self.by_id.insert(task.id.clone(), task);
    }

    pub(crate) fn remove(&mut self, id: &TaskId) -> Option<Task> {
        let task = self.by_id.remove(id)?;
        shrink(&mut self.by_owner, &task.owner, |ids| _ = ids.remove(id));
        shrink(&mut self.by_agent, &task.agent, |ids| _ = ids.remove(id));
        shrink(&mut self.roles, &task.role, |count| *count -= 1);
        shrink(&mut self.usage, &task.share, |usage| *usage -= task.usage());
        Some(task)
    }
}

/// Changes an entry of an index, and removes it if it has become empty.
pub(crate) fn shrink<K: Ord, V: Default + PartialEq>(index: &mut BTreeMap<K, V>, key: &K, change: impl FnOnce(&mut V)) {
    let Some(value) = index.get_mut(key) else { return };
    change(value);
    if *value == V::default() {
        index.remove(key);
    }
}
