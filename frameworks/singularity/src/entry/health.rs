//! Decides when a new task is healthy. One success ends the checks, so they are no liveness probe.

use mesos_framework::{
    fetch::{Fetch, Fetched},
    prelude::*,
};
use mesos_protocol::checks::{CheckInfo, CheckProbe, CheckStatus};
use serde::{Deserialize, Serialize};

use super::{By, CleanupType, Entry, HEALTH, Shared, TaskRecord, command::quote, deploys::FailureReason};
use crate::model::{Healthcheck, Method, Millis, Protocol, now};

/// A task that is not healthy this long after its launch is killed, unless its deploy is pending.
const NEW_TASK_TIMEOUT: Millis = 600_000;
const MAX_RESULTS: usize = 3;
const MAX_BODY_BYTES: usize = 512;

/// A result, in the form of the API.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct CheckResult {
    timestamp: Millis,
    duration_millis: Millis,
    status_code: Option<u16>,
    response_body: Option<String>,
    error_message: Option<String>,
    /// The task has not answered yet.
    startup: bool,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Checks {
    /// The last ones.
    pub(crate) results: Vec<CheckResult>,
    /// Those after the start-up.
    failures: u32,
    /// When the executor first reported the result file.
    #[serde(default)]
    file_found_at: Option<Millis>,
    #[serde(skip)]
    sent_at: Millis,
}

fn seconds(setting: Option<u32>, default: u32) -> Millis {
    Millis::from(setting.unwrap_or(default)) * 1000
}

/// The check with which the task's executor looks for the result file.
pub(super) fn file_check(check: &Healthcheck) -> Option<CheckInfo> {
    let line = format!(r#"test -e "$MESOS_SANDBOX"/{}"#, quote(check.healthcheck_result_file_path.as_ref()?));
    Some(CheckInfo {
        probe: CheckProbe::Command(Box::new(CommandInfo::shell(line))),
        delay: millis(seconds(check.startup_delay_seconds, 0)),
        interval: millis(seconds(check.interval_seconds, 5)),
        timeout: millis(seconds(check.response_timeout_seconds, 5)),
    })
}

fn startup_time(check: &Healthcheck) -> Millis {
    seconds(check.startup_delay_seconds, 0) + seconds(check.startup_timeout_seconds, 45)
}

impl TaskRecord {
    /// Returns whether the status is the first to report the result file.
    pub(super) fn note_result_file(&mut self, status: &TaskStatus, now: Millis) -> bool {
        let is_new = self.checks.file_found_at.is_none() && status.check_status == Some(CheckStatus::Command(Some(0)));
        if is_new {
            self.checks.file_found_at = Some(now);
        }
        is_new
    }

    /// Describes the last result.
    pub(crate) fn last_check(&self) -> Option<String> {
        let result = self.checks.results.last()?;
        Some(match result.status_code {
            Some(status) => format!("the health check answered with status {status}"),
            None => format!("the health check failed: {}", result.error_message.as_deref().unwrap_or_default()),
        })
    }

    /// `HOST:PORT`, for a port of the task.
    pub(super) fn address(&self, port: u16) -> String {
        let host = &self.site.host;
        if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
    }

    pub(super) fn port(&self, index: Option<u16>) -> u16 {
        self.site.ports.get(usize::from(index.unwrap_or(0))).copied().unwrap_or_default()
    }

    fn fetch(&self, check: &Healthcheck) -> Fetch {
        let scheme = if matches!(check.protocol, Some(Protocol::Https | Protocol::Https2)) { "https" } else { "http" };
        let address = self.address(check.port_number.unwrap_or(self.port(check.port_index)));
        let method = if check.method == Some(Method::Post) { "POST" } else { "GET" };
        let mut fetch = Fetch::new(method, format!("{scheme}://{address}/{}", check.uri.trim_start_matches('/')));
        fetch.timeout = millis(seconds(check.response_timeout_seconds, 5));
        fetch.max_bytes = MAX_BODY_BYTES;
        fetch.accepts_partial_body = true;
        fetch.is_insecure = true;
        fetch.is_http2 = matches!(check.protocol, Some(Protocol::Http2 | Protocol::Https2));
        fetch
    }
}

impl Entry {
    /// Starts the checks that are due, and approves or kills the tasks whose time has come.
    pub(super) fn check_tasks(&mut self, shared: &mut Shared, step: &mut Step) {
        if !self.record.definition.is_long_running() {
            return;
        }
        let is_new = |task: &&TaskRecord| !task.is_healthy && step.task(&task.id).is_some_and(|task| !task.is_killing);
        for id in Vec::from_iter(self.tasks.values().filter(is_new).map(|task| task.id.clone())) {
            self.check_task(&id, shared, step);
        }
    }

    fn check_task(&mut self, id: &TaskId, shared: &mut Shared, step: &mut Step) {
        let task = &self.tasks[id];
        let (version, running_since, deadline) = (task.version, task.running_since, task.started_at + NEW_TASK_TIMEOUT);
        let is_pending = self.record.pending.as_ref().is_some_and(|pending| pending.marker.version == version);
        let check = self.healthcheck_of(task).cloned();
        if !is_pending && (running_since.is_none() || check.is_some()) && self.is_due(deadline, step) {
            let kind = if running_since.is_some() { CleanupType::UnhealthyNewTask } else { CleanupType::OverdueNewTask };
            return self.fail_task(id, kind, "it was not healthy within 10 minutes".to_owned(), shared, step);
        }
        let Some(since) = running_since else { return };
        let Some(check) = check else {
            if self.is_due(since + seconds(self.deploys[&version].consider_healthy_after_running_for_seconds, 5), step) {
                self.approve(id, step);
            }
            return;
        };
        if let Some(file) = &check.healthcheck_result_file_path
            && self.tasks[id].checks.file_found_at.is_none()
        {
            let retries = seconds(check.interval_seconds, 5) * Millis::from(check.max_retries.unwrap_or(0));
            if self.is_due(since + startup_time(&check) + retries, step) {
                let message = format!("it did not create the file {file:.200} in time");
                self.fail_task(id, CleanupType::UnhealthyNewTask, message, shared, step);
            }
            return;
        }
        if check.uri.is_empty() {
            return self.approve(id, step);
        }
        let due = match self.tasks[id].checks.results.last() {
            None => since + seconds(check.startup_delay_seconds, 0),
            Some(last) if last.startup => last.timestamp + seconds(check.startup_interval_seconds, 2),
            Some(last) => last.timestamp + seconds(check.interval_seconds, 5),
        };
        let key = format!("{HEALTH}{id}");
        if !step.is_fetching(&key) && self.is_due(due, step) {
            let Some(task) = self.tasks.get_mut(id) else { return };
            task.checks.sent_at = now(step);
            let mut fetch = task.fetch(&check);
            fetch.role = Some(self.record.scope.role.clone());
            step.fetch(key, fetch);
        }
    }

    fn healthcheck_of(&self, task: &TaskRecord) -> Option<&Healthcheck> {
        let is_skipped = task.skips_checks || self.definition_of(task.version).skip_healthchecks == Some(true);
        if is_skipped { None } else { self.deploys[&task.version].healthcheck.as_ref() }
    }

    pub(crate) fn on_checked(&mut self, id: &TaskId, result: Result<Fetched, String>, shared: &mut Shared, step: &mut Step) {
        let is_alive = step.task(id).is_some_and(|task| !task.is_killing);
        if !is_alive {
            return;
        }
        let check = self.tasks.get(id).and_then(|task| self.healthcheck_of(task)).cloned();
        let (Some(check), Some(task)) = (check, self.tasks.get_mut(id)) else { return };
        let (checks, now) = (&mut task.checks, now(step));
        let startup = result.is_err() && checks.failures == 0;
        if checks.results.len() == MAX_RESULTS {
            checks.results.remove(0);
        }
        checks.results.push(CheckResult {
            timestamp: now,
            duration_millis: now.saturating_sub(checks.sent_at),
            status_code: result.as_ref().ok().map(|response| response.status),
            response_body: result.as_ref().ok().map(|response| response.body.clone()),
            error_message: result.as_ref().err().map(|error| format!("{error:.200}")),
            startup,
        });
        if result.as_ref().is_ok_and(Fetched::is_success) {
            return self.approve(id, step);
        }
        let has_failed = if startup {
            now >= task.checks.file_found_at.or(task.running_since).unwrap_or(now) + startup_time(&check)
        } else {
            checks.failures += 1;
            let is_fatal = result.is_ok_and(|response| check.failure_status_codes.contains(&response.status));
            is_fatal || check.max_retries.is_some_and(|retries| checks.failures > retries)
        };
        if has_failed {
            let message = task.last_check().unwrap_or_default();
            self.fail_task(id, CleanupType::UnhealthyNewTask, message, shared, step);
        } else if !startup {
            self.save_task(id, step);
        }
    }

    fn approve(&mut self, id: &TaskId, step: &mut Step) {
        if let Some(task) = self.tasks.get_mut(id) {
            task.is_healthy = true;
        }
        self.save_task(id, step);
        if let Some(task) = step.task(id).cloned() {
            self.replicas.approve(&task, step);
        }
    }

    fn fail_task(&mut self, id: &TaskId, kind: CleanupType, message: String, shared: &mut Shared, step: &mut Step) {
        self.kill(id, kind, &By::system(&message), shared, step);
        self.count_failure(id, FailureReason::TaskFailedHealthChecks, message, shared, step);
    }
}
