//! An instance is one scheduled copy of an app (one task) or of a pod (a task per container). These types are stored.

use std::net::SocketAddr;

use mesos_driver::{Driver, placement::Location};
use mesos_framework::volumes::Ownership;
use mesos_protocol::prelude::{AgentId, TaskId, TaskState};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    model::{
        Id, Time,
        checks::{HealthCheck, ReadinessCheck},
    },
    probe::ProbeResponse,
};

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Instance {
    pub(crate) id: String,
    pub(crate) version: Time,
    pub(crate) generation: Time,
    pub(crate) attempt: u32,
    pub(crate) agent_id: AgentId,
    /// Known only to the leader that launched the task.
    #[serde(skip)]
    pub(crate) agent_address: Option<SocketAddr>,
    pub(crate) location: Location,
    pub(crate) staged_at: Time,
    /// After they have all ended, the instance exists only for its reservation.
    pub(crate) tasks: Vec<Task>,
    /// When it is to be killed. Until then, load balancers drain it.
    pub(crate) kill_at: Option<Time>,
    pub(crate) unreachable_since: Option<Time>,
    /// It has been unreachable for long enough to be replaced.
    pub(crate) inactive: bool,
    pub(crate) reservation: Option<Ownership>,
    /// When a kill or a reconciliation was last requested.
    #[serde(skip)]
    pub(super) last_request: Option<Time>,
    /// When this leader first saw that the instance is starting, and that none of its tasks is still staging.
    #[serde(skip)]
    pub(super) starting_since: Option<Time>,
    /// Since when this leader has seen it ready without a break.
    #[serde(skip)]
    pub(super) ready_since: Option<Time>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Task {
    pub(crate) id: TaskId,
    pub(crate) state: TaskState,
    pub(crate) started_at: Option<Time>,
    pub(crate) ports: Vec<Port>,
    pub(crate) ip_addresses: Vec<String>,
    /// The checks of the version that launched it.
    pub(crate) health: Vec<Health>,
    pub(crate) readiness: Option<Readiness>,
    /// The last result of the definition's `check`, as the API shows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) check_result: Option<Value>,
    #[serde(skip)]
    pub(super) is_probed: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Port {
    pub(crate) name: Option<String>,
    pub(crate) host: Option<u16>,
    pub(crate) container: u16,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Health {
    pub(crate) check: HealthCheck,
    pub(crate) alive: Option<bool>,
    pub(crate) consecutive_failures: u32,
    pub(crate) first_success: Option<Time>,
    pub(crate) last_success: Option<Time>,
    pub(crate) last_failure: Option<Time>,
    pub(crate) last_failure_cause: Option<String>,
}

impl Health {
    /// For this long, a check that has never passed counts as a normal start.
    const START_SECONDS: u32 = 10;

    fn is_failing(&self, started_at: Option<Time>, now: Time) -> bool {
        let (None, Some(start)) = (self.alive, started_at) else { return self.alive == Some(false) };
        let due = start.plus_seconds(Health::START_SECONDS);
        if self.check.protocol.runs_on_agent() {
            // An executor reports no failure in the grace period, so a missing result stands for one.
            now >= due.plus_seconds(self.check.delay_seconds).plus_seconds(self.check.timeout_seconds)
        } else {
            now >= due && self.last_failure_cause.is_some()
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Readiness {
    pub(crate) check: ReadinessCheck,
    pub(crate) ready: bool,
    #[serde(skip)]
    pub(crate) last_response: Option<ProbeResponse>,
}

/// An app's `lastTaskFailure`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Failure {
    pub(crate) app_id: Id,
    pub(crate) host: String,
    pub(crate) message: String,
    pub(crate) state: String,
    pub(crate) task_id: TaskId,
    pub(crate) timestamp: Time,
    pub(crate) version: Time,
    pub(crate) slave_id: AgentId,
    /// Known only to the leader that launched the task.
    #[serde(skip)]
    pub(crate) agent_address: Option<SocketAddr>,
}

/// A task that the master does not know counts as ended. If it reappears, it is killed.
pub(crate) fn has_ended(state: TaskState) -> bool {
    state.is_terminal() || state == TaskState::Unknown
}

impl Task {
    pub(crate) fn host_ports(&self) -> Vec<u16> {
        self.ports.iter().filter_map(|port| port.host).collect()
    }

    pub(crate) fn ip_addresses_json(&self) -> Value {
        let address = |ip: &String| json!({ "ipAddress": ip, "protocol": if ip.contains(':') { "IPv6" } else { "IPv4" } });
        self.ip_addresses.iter().map(address).collect()
    }
}

impl Instance {
    pub(crate) fn host(&self) -> &str {
        self.location.hostname()
    }

    pub(crate) fn live_tasks(&self) -> impl Iterator<Item = &Task> {
        self.tasks.iter().filter(|task| !has_ended(task.state))
    }

    pub(crate) fn is_live(&self) -> bool {
        self.live_tasks().next().is_some()
    }

    /// Whether it counts towards the app's instances.
    pub(crate) fn is_active(&self) -> bool {
        self.is_live() && self.kill_at.is_none() && !self.inactive
    }

    /// Whether it has volumes and is in service, so that no other instance replaces it.
    pub(crate) fn keeps_its_place(&self) -> bool {
        self.reservation.as_ref().is_some_and(Ownership::is_in_service)
    }

    pub(crate) fn is_staging(&self) -> bool {
        self.kill_at.is_none()
            && self.tasks.iter().any(|task| matches!(task.state, TaskState::Staging | TaskState::Starting))
    }

    pub(crate) fn is_running(&self) -> bool {
        self.is_active() && self.tasks.iter().all(|task| matches!(task.state, TaskState::Running | TaskState::Finished))
    }

    /// `None` without checks, or while one has no result and none fails.
    pub(crate) fn is_healthy(&self) -> Option<bool> {
        let results = || self.live_tasks().flat_map(|task| &task.health).map(|health| health.alive);
        if results().any(|alive| alive == Some(false)) { Some(false) } else { results().min().flatten() }
    }

    /// The task that fails a health check, even if the grace period still protects it.
    pub(crate) fn unhealthy_task(&self, now: Time) -> Option<&Task> {
        self.live_tasks().find(|task| task.health.iter().any(|health| health.is_failing(task.started_at, now)))
    }

    /// Whether it is running, and passes all its health and readiness checks.
    pub(crate) fn is_ready(&self) -> bool {
        let passes = |task: &Task| {
            task.health.iter().all(|one| one.alive == Some(true)) && task.readiness.iter().all(|one| one.ready)
        };
        self.is_running() && self.live_tasks().all(passes)
    }

    /// A task's state as clients see it: a draining task is already being killed.
    pub(crate) fn state_of(&self, task: &Task) -> TaskState {
        if self.kill_at.is_some() && !has_ended(task.state) { TaskState::Killing } else { task.state }
    }

    pub(crate) fn condition(&self) -> String {
        let decisive = self.live_tasks().find(|task| task.state != TaskState::Running).or(self.live_tasks().next());
        match decisive.or(self.tasks.first()).map_or(TaskState::Unknown, |task| self.state_of(task)) {
            TaskState::Unreachable if self.inactive => "UnreachableInactive".into(),
            TaskState::Lost | TaskState::GoneByOperator => "Gone".into(),
            state => format!("{state:?}"),
        }
    }

    pub(super) fn reconcile(&self, driver: &Driver) {
        if self.is_live() {
            driver.reconcile(self.live_tasks().map(|task| (task.id.clone(), Some(self.agent_id.clone()))));
        }
    }
}
