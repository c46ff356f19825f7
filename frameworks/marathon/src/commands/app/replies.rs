//! The parts of Marathon's replies that the commands read. Versions and times are ISO 8601, so they sort as text.

use mesos_client::{plan::unreachable::OnAgent, verbatim::Verbatim};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::Value;

/// The reply to `GET /v2/why/ID`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct AppState {
    pub(super) id: String,
    pub(super) kind: String,
    pub(super) wanted: u64,
    /// The newest number of instances above 0.
    pub(super) last_instances: Option<u32>,
    /// Of the current version.
    pub(super) ready: u64,
    /// The ready instances of any version.
    pub(super) serving: u64,
    pub(super) outdated: u64,
    pub(super) failures: u64,
    pub(super) reasons: Vec<String>,
    pub(super) warnings: Vec<String>,
    pub(super) is_failing: bool,
    pub(super) last_task_failure: Option<TaskFailure>,
    pub(super) tasks: Vec<Task>,
}

impl AppState {
    pub(super) fn failed_task(&self) -> Option<String> {
        self.last_task_failure.as_ref().map(|failure| failure.task_id.clone())
    }

    pub(super) fn failure_message(&self) -> &str {
        self.last_task_failure.as_ref().map_or("", |failure| &failure.message)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TaskFailure {
    pub(super) task_id: String,
    pub(super) timestamp: String,
    message: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Task {
    pub(super) id: String,
    pub(super) state: String,
    pub(super) healthy: Option<bool>,
    pub(super) host: String,
    pub(super) ports: Vec<u16>,
    pub(super) version: String,
    pub(super) started_at: Option<String>,
    #[serde(default)]
    pub(super) agent_id: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Deployment {
    /// The omitted apps and pods that keep running until the others are proven.
    pub(super) pending_removals: Vec<String>,
    pub(super) id: String,
    pub(super) version: String,
    pub(super) state: String,
    pub(super) reason: Option<String>,
    pub(super) deadline: Option<String>,
    pub(super) max_failures: Option<u32>,
    pub(super) successor: Option<String>,
    current_actions: Vec<Action>,
}

#[derive(Deserialize)]
struct Action {
    #[serde(alias = "pod")]
    app: String,
}

impl Deployment {
    /// The apps and pods of the current step.
    pub(super) fn current(&self) -> impl Iterator<Item = &String> {
        self.current_actions.iter().map(|action| &action.app)
    }
}

#[derive(Deserialize)]
pub(super) struct Volumes {
    pub(super) volumes: Vec<InstanceVolumes>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct InstanceVolumes {
    pub(super) instance_id: String,
    pub(super) app_id: Option<String>,
    pub(super) state: String,
    pub(super) host: Option<String>,
    agent_id: String,
    pub(super) persistence_ids: Vec<String>,
}

impl InstanceVolumes {
    pub(super) fn each(&self) -> impl Iterator<Item = OnAgent> {
        self.persistence_ids.iter().map(|id| OnAgent { id: id.clone(), agent: self.agent_id.clone() })
    }
}

/// The reply to `GET /v2/info`.
#[derive(Deserialize)]
pub(super) struct Info {
    pub(super) marathon_config: Settings,
}

#[derive(Deserialize)]
pub(super) struct Settings {
    pub(super) master: String,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Versions {
    OfPod(Vec<String>),
    OfApp { versions: Vec<String> },
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(super) enum Definition {
    OfApp { app: Value },
    OfPod(Value),
}

/// The body of a 409.
#[derive(Deserialize)]
pub(super) struct Lock {
    pub(super) deployments: Option<Vec<IgnoredAny>>,
}

/// The reply to `GET /v2/apps`.
#[derive(Deserialize)]
pub(super) struct Apps {
    pub(super) apps: Vec<Verbatim<App>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct App {
    pub(super) id: String,
    pub(super) version: String,
    pub(super) instances: u64,
    pub(super) ports: Option<Vec<u16>>,
    pub(super) tasks_running: u64,
    tasks_unhealthy: u64,
    deployments: Vec<IgnoredAny>,
}

impl App {
    pub(super) fn state(&self) -> &'static str {
        match self.instances {
            _ if !self.deployments.is_empty() => "deploying",
            0 => "suspended",
            wanted if self.tasks_running < wanted || self.tasks_unhealthy != 0 => "degraded",
            _ => "stable",
        }
    }
}

/// An entry of `GET /v2/pods::status`.
#[derive(Deserialize)]
pub(super) struct Pod {
    pub(super) id: String,
    pub(super) status: String,
    pub(super) spec: PodSpec,
    pub(super) instances: Vec<PodInstance>,
}

#[derive(Deserialize)]
pub(super) struct PodSpec {
    pub(super) version: String,
    pub(super) scaling: Scaling,
}

#[derive(Deserialize)]
pub(super) struct Scaling {
    pub(super) instances: u64,
}

#[derive(Deserialize)]
pub(super) struct PodInstance {
    pub(super) status: String,
}
