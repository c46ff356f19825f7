//! Describes a framework's apps, jobs and other workloads in the form that all frameworks share.
//!
//! `mesos list`, `status`, `why`, `logs` and `exec`, and the web UI's search and Overview, read these descriptions from
//! `GET /framework/list`. See [`Framework::workloads`](crate::Framework::workloads).
//!
//! # Example
//! ```
//! use mesos_framework::workloads::{Problem, State, WorkloadView};
//!
//! let mut job = WorkloadView::new("job", "report", State::Waiting);
//! job.wanted = 1;
//! job.report(Problem::Waiting, "no licence is free");
//! assert_eq!(job.condition(), "waiting");
//! ```

pub(crate) mod change;
pub(crate) mod listing;
pub(crate) mod owners;
pub(crate) mod routes;

use std::{collections::BTreeSet, fmt, time::Duration};

use mesos_driver::access::SecretName;
use mesos_protocol::ids::{AgentId, TaskId};
use serde::{Deserialize, Serialize};

pub use self::change::Change;
#[doc(hidden)]
pub use self::listing::list_workloads;
pub use self::routes::{ROUTE_REASON, RouteReports};
use crate::{preview::Rollout, tasks::Task};

/// For how long work that has failed, and will not run again, needs attention.
pub const ATTENTION_PERIOD: Duration = Duration::from_secs(3600);

/// The state of a workload or of an instance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum State {
    /// It waits for resources, or for other work.
    Waiting,
    /// Instances are starting or being replaced.
    Deploying,
    /// It runs as defined.
    Running,
    /// Instances are missing or unhealthy.
    Degraded,
    /// No run is due.
    Idle,
    /// Its tasks are ending.
    Stopping,
    /// A user has stopped it.
    Stopped,
    /// Its last run has succeeded.
    Succeeded,
    /// Its last run or update has failed.
    Failed,
    /// A state from a later release.
    #[default]
    #[serde(other)]
    Unknown,
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// Why a workload needs attention. Later variants are more serious.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Problem {
    /// It works, but admits anybody who reaches it. Its owner may want that, so `mesos status --check` passes.
    Open,
    /// Its tasks get no resources.
    Waiting,
    /// Its tasks fail, or are unhealthy.
    #[serde(other)]
    Failing,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// One unit of a framework's work.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct WorkloadView {
    /// Unique in the framework. Users may omit a leading `/`.
    pub id: String,
    /// What users call it. Several workloads may share a name.
    pub name: String,
    /// A lower-case noun, such as `app`.
    pub kind: String,
    /// What it is doing.
    pub state: State,
    /// The instances that are ready, or the tasks of a job that are running.
    pub ready: u32,
    /// How many should be ready now.
    pub wanted: u32,
    /// If set, `mesos status` and the Overview list the workload.
    pub problem: Option<Problem>,
    /// Sentences that explain the state, the most important first.
    pub reasons: Vec<String>,
    /// It waits, and has had no offer. `mesos why` then asks the master for the cause.
    pub lacks_offers: bool,
    /// Its active and waiting instances.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub instances: Vec<InstanceView>,
    /// The secrets that its tasks need. `mesos secret` names their users, and `mesos status` finds missing and outdated
    /// ones.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub secrets: Vec<SecretUse>,
    /// For a request with `agent`: what its instances need, and where they are. A drain's plan places their successors.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub rollouts: Vec<Rollout>,
    /// The task that ended last. `mesos logs` reads it while no task runs.
    pub last_task: Option<TaskId>,
    /// The task whose output explains a failure.
    pub failed_task: Option<TaskId>,
    /// The segments of its page's route in the framework's section of the web UI.
    pub page: Vec<String>,
    /// Further text by which a search finds it, such as labels.
    #[serde(skip)]
    pub keywords: Vec<String>,
    /// The [groups](InstanceView::group) whose names select it even while they have no instances.
    #[serde(skip)]
    pub groups: Vec<String>,
}

impl WorkloadView {
    /// A workload whose name is its id. Set the other fields after.
    pub fn new(kind: &str, id: &str, state: State) -> WorkloadView {
        WorkloadView { id: id.to_owned(), name: id.to_owned(), kind: kind.to_owned(), state, ..WorkloadView::default() }
    }

    /// Marks it as needing attention. The reason for the most serious problem goes first.
    pub fn report(&mut self, problem: Problem, reason: impl Into<String>) {
        let reason = reason.into();
        if self.problem < Some(problem) {
            self.problem = Some(problem);
            self.reasons.retain(|known| *known != reason);
            self.reasons.insert(0, reason);
        } else if self.reasons.len() < listing::MAX_REASONS && !self.reasons.contains(&reason) {
            self.reasons.push(reason);
        }
    }

    /// Reports that tasks wait for resources. `reason` comes from [`Step::why_waiting`](crate::Step::why_waiting).
    pub fn report_wait(&mut self, reason: Option<&str>) {
        self.lacks_offers |= reason.is_none();
        self.report(Problem::Waiting, reason.unwrap_or("waiting for offers"));
    }

    /// The state, with the problem if the state does not imply it, as in `deploying (failing)`.
    pub fn condition(&self) -> String {
        match (self.state, self.problem) {
            (_, None) | (State::Waiting, Some(Problem::Waiting)) | (State::Failed, _) => self.state.to_string(),
            (state, Some(problem)) => format!("{state} ({problem})"),
        }
    }
}

/// A secret that the tasks of a workload get at their launch.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SecretUse {
    /// The secret.
    pub name: SecretName,
    /// The [group](InstanceView::group) that needs it, unless the whole workload does.
    pub group: Option<String>,
    /// When the oldest instance that has a value was launched, in seconds since the Unix epoch. Leave it out for tasks that
    /// end by themselves.
    pub oldest_launch: Option<u64>,
}

impl SecretUse {
    /// One use for each distinct valid name. Set the other fields after.
    pub fn of_names<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<SecretUse> {
        let names = BTreeSet::from_iter(names.into_iter().filter_map(|name| name.parse::<SecretName>().ok()));
        names.into_iter().map(|name| SecretUse { name, group: None, oldest_launch: None }).collect()
    }
}

/// One instance or run of a workload.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct InstanceView {
    /// A name that selects it in commands.
    pub name: String,
    /// A name that selects it together with its peers, such as a service of a stack.
    pub group: Option<String>,
    /// What it is doing.
    pub state: State,
    /// Its current task, or else its last one.
    pub task: Option<TaskId>,
    /// Its agent.
    pub agent: Option<AgentId>,
    /// Where it serves, as `host:port`.
    pub address: Option<String>,
}

impl InstanceView {
    /// An instance without a task.
    pub fn new(name: impl Into<String>, state: State) -> InstanceView {
        InstanceView { name: name.into(), state, ..InstanceView::default() }
    }

    /// The instance that an active task stands for. Its name is the task's id.
    pub fn of(task: &Task) -> InstanceView {
        let state = match (task.is_killing, task.has_started) {
            (true, _) => State::Stopping,
            (false, true) => State::Running,
            (false, false) => State::Deploying,
        };
        let agent = Some(task.agent.clone());
        InstanceView { task: Some(task.id.clone()), agent, ..InstanceView::new(task.id.as_str(), state) }
    }
}
