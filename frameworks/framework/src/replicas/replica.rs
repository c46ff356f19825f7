//! The stored record of one replica.

use std::time::Duration;

use libprocess::time::{mins, secs};
use mesos_driver::{Backoff, placement::Location};
use mesos_protocol::{
    checks::CheckStatus,
    ids::{AgentId, TaskId},
    offer::Offer,
    resources::{Name, Resources},
    roles::Role,
    status::{Reason, TaskState, TaskStatus},
    task::TaskInfo,
};
use serde::{Deserialize, Serialize};

use super::launches::Queued;
use crate::{
    Step,
    tasks::{Outcome, Task},
};

/// A volume that was never offered probably does not exist, so the record of its release expires soon unless it appears.
const UNCONFIRMED_RELEASE_TIME: Duration = mins(24 * 60);

/// Where a replica is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Site {
    /// The agent's id.
    pub agent: AgentId,
    /// The agent's host name and attributes.
    pub location: Location,
    /// The agent's IP address, or else its host name.
    pub host: String,
    /// The host ports, in the order of the demand.
    pub ports: Vec<u16>,
}

impl Site {
    pub(crate) fn of(offer: &Offer, ports: Vec<u16>) -> Site {
        Site::new(offer.agent_id.clone(), Location::of(offer), offer.address.as_deref(), ports)
    }

    /// Stands for a site that the stored state has lost. Nothing answers at its address.
    pub(super) fn unknown(ports: usize) -> Site {
        let agent = AgentId::new("unknown").expect("the id is valid");
        Site { agent, location: Location::of_host("unknown"), host: "0.0.0.0".to_owned(), ports: vec![1; ports] }
    }

    /// `address` is the agent's, as `host:port`.
    pub(crate) fn new(agent: AgentId, location: Location, address: Option<&str>, ports: Vec<u16>) -> Site {
        let host = address.and_then(|address| address.rsplit_once(':')).map_or(location.hostname(), |(host, _)| host);
        Site { agent, host: host.trim_matches(['[', ']']).to_owned(), location, ports }
    }
}

/// The reservation of a stateful replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Home {
    /// `GROUP.INDEX.UNIQUE`, which is also the volume's persistence id.
    pub id: String,
    /// Where it was last offered.
    pub site: Site,
    /// The role that it is reserved for.
    pub role: Role,
    /// The size of its volume, in MiB.
    pub volume: Option<f64>,
    /// It has been offered, so it is known to exist.
    pub(super) is_confirmed: bool,
}

impl Home {
    pub(crate) fn new(id: String, site: Site, role: Role, volume: &Resources) -> Home {
        Home { id, site, role, volume: volume.scalar(&Name::DISK).map(|size| size.as_f64()), is_confirmed: false }
    }
}

/// An active task of a replica.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Run {
    /// The task's id.
    pub task: TaskId,
    /// The version that it was launched from.
    pub version: u64,
    /// Whatever the framework needs to tell whether the task is [stale](super::Replicas::review).
    pub configuration: String,
    /// Where it runs.
    pub site: Site,
    /// Its command has started.
    pub is_running: bool,
    is_healthy: bool,
    pub(super) passes_check: bool,
    /// Since when it has been running, healthy and passing its check.
    pub(super) up_since: Option<Duration>,
    pub(super) has_been_up: bool,
    /// It has been killed.
    #[serde(skip)]
    pub is_stopping: bool,
    #[serde(skip)]
    pub(super) is_stale: bool,
}

impl Run {
    pub(super) fn new(info: &TaskInfo, version: u64, configuration: String, site: Site) -> Run {
        Run {
            task: info.task_id.clone(),
            version,
            configuration,
            site,
            is_running: false,
            is_healthy: info.health_check.is_none(),
            passes_check: info.check.is_none(),
            up_since: None,
            has_been_up: false,
            is_stopping: false,
            is_stale: false,
        }
    }

    /// Whether it runs, passes its checks and has not been killed.
    pub fn is_up(&self) -> bool {
        self.up_since.is_some() && !self.is_stopping
    }

    pub(super) fn stop(&mut self, step: &mut Step) {
        if !self.is_stopping {
            self.is_stopping = true;
            step.kill(&self.task);
        }
    }

    /// Returns whether anything has changed. An update without the results of checks leaves those as they are.
    pub(super) fn apply(&mut self, status: &TaskStatus, now: Duration) -> bool {
        let before = (self.is_running, self.is_healthy, self.passes_check);
        // The master's answer to a reconciliation can overtake an update that says STARTING.
        self.is_running = status.state == TaskState::Running || (self.is_running && status.state != TaskState::Killing);
        self.is_healthy = status.healthy.unwrap_or(self.is_healthy);
        if let Some(result) = &status.check_status {
            self.passes_check = matches!(
                result,
                CheckStatus::Command(Some(0)) | CheckStatus::Http(Some(200..400)) | CheckStatus::Tcp(Some(true))
            );
        }
        self.note_whether_up(now);
        before != (self.is_running, self.is_healthy, self.passes_check)
    }

    pub(super) fn approve(&mut self, now: Duration) {
        self.passes_check = true;
        self.note_whether_up(now);
    }

    fn note_whether_up(&mut self, now: Duration) {
        let is_up = self.is_running && self.is_healthy && self.passes_check;
        self.up_since = self.up_since.or(Some(now)).filter(|_| is_up);
        self.has_been_up |= is_up;
    }
}

/// One index of a group.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Replica {
    /// The version of its next task.
    pub version: u64,
    /// Its task.
    pub run: Option<Run>,
    /// The task that `run` is replacing.
    pub old: Option<Run>,
    /// Its reservation, if it is stateful and has been placed.
    pub home: Option<Home>,
    /// Where it was before its reservation was given up.
    pub replaced: Option<Site>,
    /// It has joined its group and has not left.
    pub has_joined: bool,
    /// It has been told to leave.
    pub is_leaving: bool,
    /// It has not been ready since it entered service.
    pub is_new: bool,
    /// It belongs to the current batch of an update, or is moving.
    pub(super) is_updating: bool,
    /// The tasks that have failed since it was last ready.
    pub failures: u32,
    /// The tasks that have ended without a request.
    pub restarts: u32,
    /// Why the last of them ended, until it is ready again.
    pub message: Option<String>,
    /// The last of them.
    pub last_task: Option<TaskId>,
    #[serde(skip, default = "backoff")]
    pub(super) backoff: Backoff,
    #[serde(skip)]
    pub(super) queued: Option<Queued>,
    #[serde(skip)]
    pub(super) confirmed_until: Duration,
}

fn backoff() -> Backoff {
    Backoff::new(secs(1), 2.0, mins(5))
}

impl Replica {
    pub(super) fn new(version: u64) -> Replica {
        Replica {
            version,
            run: None,
            old: None,
            home: None,
            replaced: None,
            has_joined: false,
            is_leaving: false,
            is_new: true,
            is_updating: false,
            failures: 0,
            restarts: 0,
            message: None,
            last_task: None,
            backoff: backoff(),
            queued: None,
            confirmed_until: Duration::ZERO,
        }
    }

    /// Its active tasks, the newer first.
    pub fn runs(&self) -> impl Iterator<Item = &Run> {
        self.run.iter().chain(&self.old)
    }

    pub(super) fn runs_mut(&mut self) -> impl Iterator<Item = &mut Run> {
        self.run.iter_mut().chain(&mut self.old)
    }

    /// Whether it has joined, and one of its tasks is up.
    pub fn is_ready(&self) -> bool {
        self.has_joined && self.runs().any(Run::is_up)
    }

    /// Whether it has this version, and its task is not stale.
    pub fn is_current(&self, version: u64) -> bool {
        self.version == version && self.run.as_ref().is_none_or(|run| run.version == version && !run.is_stale)
    }

    /// Whether it belongs to the current batch of an update.
    #[doc(hidden)]
    pub fn is_updating(&self) -> bool {
        self.is_updating
    }

    /// Whether it has a volume on which a task may have run.
    #[doc(hidden)]
    pub fn may_have_data(&self) -> bool {
        self.home.as_ref().is_some_and(|home| home.volume.is_some() && home.is_confirmed)
    }

    /// Whether it has been ready, and is not being replaced.
    pub fn is_steady(&self) -> bool {
        !self.is_new && !self.is_updating && self.old.is_none()
    }

    /// Removes a task that has ended. Returns its version if that counts as a failure.
    pub(super) fn end_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) -> Option<u64> {
        self.old.take_if(|old| old.task == task.id);
        let run = self.run.take_if(|run| run.task == task.id)?;
        let has_lost_agent = outcome == Outcome::Lost || status.reason == Some(Reason::AgentDraining);
        if has_lost_agent && self.home.as_ref().is_some_and(|home| home.volume.is_none()) {
            self.give_up_home(true, step);
        }
        if task.is_killing || outcome == Outcome::NeverStarted {
            return None;
        }
        self.restarts = self.restarts.saturating_add(1);
        self.last_task = Some(run.task);
        let message = format!("{:.500}", status.message.clone().unwrap_or_else(|| status.state.to_string()));
        if has_lost_agent {
            self.message = Some(message);
            return None;
        }
        self.fail(message, step.now);
        Some(run.version)
    }

    pub(super) fn fail(&mut self, message: String, now: Duration) {
        self.failures = self.failures.saturating_add(1);
        self.message = Some(message);
        self.backoff.fail(now);
    }

    /// The replica starts again as a new member. A reservation without a volume is always released.
    pub(super) fn give_up_home(&mut self, destroys_data: bool, step: &mut Step) {
        let Some(home) = self.home.take() else { return };
        if destroys_data || home.volume.is_none() {
            step.destroy_volume(&home.id, &home.role);
        } else {
            step.disown(&home.id, &home.role);
            if home.is_confirmed {
                step.release_volume(&home.id);
            } else {
                step.release_until(&home.id, step.now + UNCONFIRMED_RELEASE_TIME);
            }
        }
        if self.has_joined {
            self.replaced = Some(home.site);
        }
        (self.has_joined, self.is_leaving, self.is_new, self.is_updating) = (false, false, true, false);
        self.backoff.reset();
    }
}
