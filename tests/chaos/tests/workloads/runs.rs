//! The hook `release`, the job and the commands of `Web`. Only the simulator records their tasks.

use mesos_protocol::ids::TaskId;
use serde_json::json;

use super::{
    Story,
    requests::STACK,
    steps::{Quality, Workload},
    world::Task,
};

pub(super) const HOOK: &str = "hook";
const JOB: &str = "nightly";
const COMMAND: &str = "command";
/// The task on the new volume of a move.
const RECEIVER: &str = "receiver";

/// Such tasks have the variables of their service, so only their ids tell them from its instances.
pub(super) fn program_of(task: &TaskId) -> Option<&'static str> {
    let prefixes =
        [("shop-web-release", HOOK), ("shop-web-job", JOB), ("shop-web-command", COMMAND), ("shop-db-move", RECEIVER)];
    prefixes.into_iter().find(|(prefix, _)| task.as_str().starts_with(prefix)).map(|(_, program)| program)
}

impl Story {
    /// The client of the command goes away at once.
    pub(super) async fn start_run(&mut self, is_job: bool) {
        let body = json!({ "job": is_job.then_some(JOB) });
        self.request(Workload::Shop, "POST", &format!("{STACK}/services/web/run"), body).await;
    }

    pub(super) fn check_run_start(&self, task: &Task) {
        let overlaps = |other: &Task| {
            other.id != task.id && other.started <= task.started && other.ended.is_none_or(|end| end > task.started)
        };
        let has_rival = self.world.tasks.iter().any(|other| other.program == task.program && overlaps(other));
        if [HOOK, JOB].contains(&task.program.as_str()) && has_rival && !self.has_faults {
            self.fail(format!("two runs of the {} overlap", task.program));
        }
        if task.program == JOB {
            self.check_released(task);
        }
    }

    /// No code runs before the hook of its release has succeeded, unless a rollback has named its revision.
    pub(super) fn check_released(&self, task: &Task) {
        if !self.model.shape.web_has_runs || self.world.real().is_some() || self.named_releases.contains(&task.release) {
            return;
        }
        let mut hooks = self.world.tasks.iter().filter(|hook| hook.program == HOOK && hook.release == task.release);
        if task.quality == Quality::HookFails || !hooks.any(|hook| hook.ended.is_some_and(|end| end <= task.started)) {
            self.fail(format!("{} runs before its hook release has succeeded; it is {}", task.program, task.id));
        }
    }

    /// One that a settled stack must not have. Its job runs on, unless it is stopped.
    pub(super) fn leftover_run(&self, is_running: bool) -> Option<&Task> {
        let is_left =
            |task: &&Task| task.ended.is_none() && program_of(&task.id).is_some() && !(is_running && task.program == JOB);
        self.world.tasks.iter().find(is_left)
    }
}
