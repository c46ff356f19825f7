//! Tells whether a change has reached its outcome: its deployments have succeeded, and the instances stay up.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use libprocess::http::Request;
use mesos_client::{
    failure::Failure,
    logs::excerpt,
    plan::{Progress, STALL_TIMEOUT},
    rest::{Rest, typed},
};
use serde_json::Value;

use super::{
    changes::ChangeFlags,
    last_failure,
    replies::{AppState, Deployment},
    views::summary,
    why_path,
};
use crate::{deployment::ROLLED_BACK, intent::Applied};

/// Progress is shown for this many apps of a step.
const MAX_WATCHED: usize = 20;

pub(super) struct Watch {
    flags: ChangeFlags,
    /// The deployments that have yet to succeed.
    deployments: VecDeque<String>,
    /// The apps and pods that have to be up afterwards.
    ids: Vec<String>,
    /// Marathon's record of the change's own deployment, once that has succeeded.
    pub(super) record: Value,
    failed_tasks: BTreeSet<String>,
    /// Why the last of them has failed. It is read at once, because a rollback removes a new app.
    cause: String,
    /// The change has failed. That is reported when Marathon has rolled it back.
    failure: Option<Failure>,
    /// The last failed task of each app when the deployments had ended.
    earlier_failures: BTreeMap<String, Option<String>>,
    last_counts: Vec<Counts>,
}

/// While these keep changing, the change has not stalled.
#[derive(PartialEq, Eq)]
struct Counts {
    id: String,
    ready: u64,
    outdated: u64,
    /// The tasks that are being killed, which show the progress of scaling down.
    stopping: usize,
}

impl Watch {
    pub(super) fn new(flags: ChangeFlags) -> Watch {
        Watch {
            flags,
            deployments: VecDeque::new(),
            ids: Vec::new(),
            record: Value::Null,
            failed_tasks: BTreeSet::new(),
            cause: String::new(),
            failure: None,
            earlier_failures: BTreeMap::new(),
            last_counts: Vec::new(),
        }
    }

    pub(super) fn follow(&mut self, applied: Applied) {
        self.deployments.push_back(applied.deployment_id);
        self.deployments.extend(applied.earlier_deployments);
        self.ids = applied.ids;
    }

    pub(super) async fn poll(&mut self, rest: &Rest) -> Result<Progress, Failure> {
        while let Some(id) = self.deployments.front() {
            let reply = rest.get(&format!("/v2/deployments/{id}")).await?;
            let deployment: Deployment = typed(&reply)?;
            match deployment.state.as_str() {
                "running" => return self.poll_running(rest, &deployment).await,
                "succeeded" => {
                    self.deployments.pop_front();
                    if self.record.is_null() {
                        self.record = reply;
                    }
                }
                _ => self.on_failed(rest, &deployment).await?,
            }
        }
        match self.failure.take() {
            Some(failure) => Err(failure),
            None => self.poll_uptime(rest).await,
        }
    }

    /// Goes on with the rollback, if Marathon has started one.
    async fn on_failed(&mut self, rest: &Rest, deployment: &Deployment) -> Result<(), Failure> {
        if let Some(failure) = self.failure.take() {
            return Err(failure);
        }
        let ids = Vec::from_iter(self.ids.iter().take(MAX_WATCHED).cloned());
        for id in ids {
            if let Some(state) = state_if_exists(rest, &id).await? {
                self.note_failed_task(rest, &state, deployment).await;
            }
        }
        let reason = deployment.reason.as_deref().unwrap_or_default();
        let failure = Failure::new(format!("deployment {} failed: {reason}{}", deployment.id, self.cause));
        let rollback = match &deployment.successor {
            Some(successor) if reason.ends_with(ROLLED_BACK) => successor.clone(),
            _ => return Err(failure),
        };
        self.deployments = VecDeque::from([rollback]);
        self.failed_tasks.clear();
        self.failure = Some(failure);
        Ok(())
    }

    async fn poll_running(&mut self, rest: &Rest, deployment: &Deployment) -> Result<Progress, Failure> {
        let is_ended_by_marathon = deployment.deadline.is_some() || deployment.max_failures.is_some();
        let mut states = Vec::new();
        let mut lines = Vec::from_iter(self.failure.as_ref().map(|_| "the deployment has failed; rolling back".to_owned()));
        for id in deployment.current().take(MAX_WATCHED) {
            let Some(state) = state_if_exists(rest, id).await? else {
                lines.push(format!("{id}: waiting for its tasks to end"));
                continue;
            };
            self.note_failed_task(rest, &state, deployment).await;
            if !is_ended_by_marathon && (1..=self.failed_tasks.len()).contains(&self.flags.max_failures) {
                let failure = failing(rest, &state).await;
                return Err(self.failure.take().unwrap_or(failure));
            }
            lines.push(summary(&state));
            states.push(state);
        }
        for id in deployment.pending_removals.iter().take(MAX_WATCHED) {
            lines.push(format!(
                "{id}: stays until the other apps are up; if they need its resources, deploy again with --force"
            ));
        }
        if deployment.deadline.is_some() {
            return Ok(Progress::Pending(lines.join("\n")));
        }
        Ok(self.unfinished(&states, lines.join("\n")))
    }

    async fn note_failed_task(&mut self, rest: &Rest, state: &AppState, deployment: &Deployment) {
        if let Some(failure) = &state.last_task_failure
            && failure.timestamp >= deployment.version
            && self.failed_tasks.insert(failure.task_id.clone())
        {
            let output = excerpt::of_failure(last_failure(rest, &state.id).await.as_ref());
            self.cause = format!("; a task of {} has failed: {:?}{output}", state.id, state.failure_message());
        }
    }

    /// Without health checks, a first deployment succeeds as soon as its tasks start, even if they exit at once.
    async fn poll_uptime(&mut self, rest: &Rest) -> Result<Progress, Failure> {
        if self.flags.wait.min_uptime.is_zero() {
            return Ok(Progress::Done);
        }
        let mut has_instances = false;
        let mut lacking = Vec::new();
        for id in &self.ids {
            let removed = || Failure::new(format!("another request has removed {id}"));
            let state = state_if_exists(rest, id).await?.ok_or_else(removed)?;
            let failed_task = state.failed_task();
            let has_failed = *self.earlier_failures.entry(id.clone()).or_insert_with(|| failed_task.clone()) != failed_task;
            if has_failed || (state.failures != 0 && state.ready < state.wanted) {
                return Err(failing(rest, &state).await);
            }
            has_instances |= state.wanted != 0;
            if state.serving < state.wanted {
                lacking.push(state);
            }
        }
        if lacking.is_empty() {
            return Ok(if has_instances { Progress::Up } else { Progress::Done });
        }
        let lines = Vec::from_iter(lacking.iter().take(MAX_WATCHED).map(summary));
        Ok(self.unfinished(&lacking, lines.join("\n")))
    }

    /// The progress of a change that Marathon never gives up.
    fn unfinished(&mut self, states: &[AppState], summary: String) -> Progress {
        let counts = Vec::from_iter(states.iter().map(|state| Counts {
            id: state.id.clone(),
            ready: state.ready,
            outdated: state.outdated,
            stopping: state.tasks.iter().filter(|task| task.state == "TASK_KILLING").count(),
        }));
        if counts == self.last_counts {
            return Progress::Stalled { summary, limit: self.flags.wait.timeout.unwrap_or(STALL_TIMEOUT) };
        }
        self.last_counts = counts;
        Progress::Pending(summary)
    }
}

async fn state_if_exists(rest: &Rest, id: &str) -> Result<Option<AppState>, Failure> {
    let response = rest.send(Request::get(&why_path(id))).await?;
    if response.status == 404 { Ok(None) } else { rest.decode(&response).map(Some) }
}

async fn failing(rest: &Rest, state: &AppState) -> Failure {
    let app = &state.id;
    let cause = state.failure_message();
    let output = excerpt::of_failure(last_failure(rest, app).await.as_ref());
    Failure::new(format!(
        "tasks of {app} are failing: {cause:?}; Marathon keeps trying; deploy a fix, roll back or remove the app{output}"
    ))
}
