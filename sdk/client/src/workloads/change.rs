//! A request of `mesos stop`, `remove`, `restart`, `scale` or `rollback`.

mod outcome;

use libprocess::http::{Request, Response};
use mesos_framework::workloads::{Change, InstanceView, State, WorkloadView};
use serde_json::json;

use self::outcome::Watch;
use super::{Page, ROUTE, title};
use crate::{
    changes::{self, Report},
    failure::Failure,
    output,
    plan::{
        self, ApplyError, Consent, ConsentFlags, Operation, Outcome, Plan, Progress, WaitFlags,
        unreachable::{self, OnAgent},
    },
    remote::{RemoteFlags, escaped},
    rest::{Framework, LONG_TIMEOUT, Rest, TIMEOUT, decode},
    table::printable,
};

#[derive(serde::Deserialize)]
struct Changed {
    undo: String,
}

pub struct ChangeRequest<'a> {
    pub change: Change,
    pub workload: &'a WorkloadView,
    /// The name of the service or instance that is meant in place of the whole workload.
    pub part: Option<&'a str>,
    pub scheduler: &'a Framework,
    pub remote: &'a RemoteFlags,
    /// The version to roll back to.
    pub to: Option<&'a str>,
    pub force: bool,
    pub consent: ConsentFlags,
    pub wait: WaitFlags,
    pub as_json: bool,
}

impl ChangeRequest<'_> {
    pub fn error(&self, why: impl std::fmt::Display) -> Failure {
        Failure::new(printable(&format!("{} {}: {why}", self.workload.kind, self.workload.id)))
    }

    pub fn require_whole(&self) -> Result<(), Failure> {
        let Some(part) = self.part else { return Ok(()) };
        let verb = self.change.verb();
        Err(self.error(format!(
            "{part} is only a part of it; give `mesos {verb}` the whole, or end one task with `mesos kill TASK`"
        )))
    }

    /// Changes the workload through the routes that every framework has. Returns how to undo that.
    pub fn run(&self) -> Result<String, Failure> {
        self.require_whole()?;
        if self.force || self.to.is_some() {
            return Err(self.error("--force and --to do not apply to it; omit them"));
        }
        let address = self.scheduler.address.to_string();
        Rest::with_flag(&self.scheduler.name, "master", Some(&address), 0, self.remote, async |rest| {
            WorkloadChange::new(rest, self.workload.clone(), self.change, self.as_json).run(self.consent, self.wait).await
        })
    }
}

/// A change through `/framework/plan` and `/framework/change`. A framework's own commands use it too.
pub struct WorkloadChange<'a> {
    rest: &'a Rest,
    /// As it was before the change.
    workload: WorkloadView,
    change: Change,
    as_json: bool,
    watch: Watch,
    undo: String,
    /// The tasks that were active before the change.
    tasks: Vec<OnAgent>,
    /// How many of those have ended, or are unreachable.
    ended_tasks: usize,
}

impl<'a> WorkloadChange<'a> {
    pub fn new(rest: &'a Rest, workload: WorkloadView, change: Change, as_json: bool) -> WorkloadChange<'a> {
        let watch = Watch::new(&workload, change);
        let on_agent = |instance: &InstanceView| {
            Some(OnAgent { id: instance.task.as_ref()?.to_string(), agent: instance.agent.as_ref()?.to_string() })
        };
        let launched = outcome::active(&workload).filter(|instance| instance.state != State::Waiting);
        let tasks = launched.filter_map(on_agent).collect();
        WorkloadChange { rest, workload, change, as_json, watch, undo: String::new(), tasks, ended_tasks: 0 }
    }

    /// For the workload with this id.
    pub async fn of(rest: &'a Rest, id: &str, change: Change, as_json: bool) -> Result<WorkloadChange<'a>, Failure> {
        let unknown =
            || Failure::new(printable(&format!("the workload {id} was not found; `mesos list` lists the workloads")));
        Ok(WorkloadChange::new(rest, find(rest, id).await?.ok_or_else(unknown)?, change, as_json))
    }

    /// Prints what changes. Returns how to undo it.
    pub async fn run(mut self, consent: ConsentFlags, wait: WaitFlags) -> Result<String, Failure> {
        let outcome = plan::run(&self.rest.node, &mut self, consent, wait).await?;
        if self.as_json {
            let (doing, done) = verb_forms(self.change);
            let result = if outcome == Outcome::Holds { done } else { doing };
            let WorkloadView { id, name, .. } = &self.workload;
            output::json(&json!({ "id": id, "name": name, "result": result }))?;
        }
        Ok(if self.has_no_effect() { String::new() } else { self.undo })
    }

    /// A scheduler may forget a workload before its tasks have ended, so this asks the master.
    async fn remaining_task(&mut self) -> Result<Progress, Failure> {
        while let Some(OnAgent { id, .. }) = self.tasks.get(self.ended_tasks) {
            let tasks = self.rest.cluster.tasks(&[("task_id", id.as_str())]).await?;
            if tasks.iter().any(|task| !task.is_over() && !task.is_unreachable()) {
                let summary = printable(&format!("waiting for the task {id} to end"));
                return Ok(Progress::Stalled { summary, limit: plan::STALL_TIMEOUT });
            }
            self.ended_tasks += 1;
        }
        Ok(Progress::Done)
    }

    fn error(&self, failure: &Failure) -> Failure {
        Failure::new(format!("{} {}: {}", self.workload.kind, printable(&self.workload.id), failure.why))
    }

    fn has_no_effect(&self) -> bool {
        match self.change {
            Change::Stop => self.workload.state == State::Stopped,
            Change::Scale(instances) => self.workload.state != State::Stopped && self.workload.wanted == instances,
            _ => false,
        }
    }

    fn describe(&self) -> String {
        let WorkloadView { kind, state, wanted, .. } = &self.workload;
        let subject = format!("the {kind} {}", title(&self.workload));
        let (doing, _) = verb_forms(self.change);
        match self.change {
            Change::Stop if self.has_no_effect() => changes::nothing(format_args!("{subject} is stopped already")),
            Change::Scale(instances) if *state != State::Stopped => changes::scaling(&subject, *wanted, instances),
            Change::Scale(instances) => format!("{doing} {subject} to {}", changes::counted(instances, "instance")),
            _ if *wanted == 0 => format!("{doing} {subject}, whose state was {state}"),
            _ => format!("{doing} {subject}, whose state was {state}, with {} of {wanted} ready", self.workload.ready),
        }
    }
}

impl Operation for WorkloadChange<'_> {
    async fn plan(&mut self) -> Result<Plan, Failure> {
        let request = Request::post("/framework/plan", &json!({ "id": self.workload.id, "change": self.change }));
        let response = self.rest.send_within(&request, TIMEOUT).await?;
        read_plan(&response, self.change, &self.workload.id).map_err(|failure| self.error(&failure))
    }

    async fn apply(&mut self, plan: &Plan) -> Result<(), ApplyError> {
        let mut change = self.change;
        // The consent may have come from a terminal.
        if let Change::Remove { destroy_data } = &mut change {
            *destroy_data |= plan.needs(Consent::DestroyData);
        }
        let path = format!("/framework/change?{}", plan::if_plan(plan));
        let response = self.rest.send(Request::post(&path, &json!({ "id": self.workload.id, "change": change }))).await?;
        let Changed { undo } = decode(&plan::accepted(response)?).map_err(|failure| self.error(&failure))?;
        self.undo = undo;
        let report = Report::new(self.as_json);
        report.line(self.describe())?;
        Ok(report.side_effects(plan)?)
    }

    async fn progress(&mut self) -> Result<Progress, Failure> {
        let workload = find(self.rest, &self.workload.id).await?;
        let mut progress = self.watch.judge(workload.as_ref()).map_err(|failure| self.error(&failure))?;
        if workload.is_none() && self.rest.knows_masters {
            progress = self.remaining_task().await?;
        }
        if progress == Progress::Done && matches!(self.change, Change::Stop | Change::Remove { .. } | Change::Scale(0)) {
            let id = self.workload.id.as_str();
            unreachable::require_no_tasks(self.rest, &self.tasks, |task| task.workload() == id || task.has_owner(id))
                .await?;
        }
        Ok(progress)
    }
}

/// A scheduler of the last release has no plans. If the workload is gone instead, the change says so.
fn read_plan(response: &Response, change: Change, id: &str) -> Result<Plan, Failure> {
    if response.status != 404 {
        return decode(response);
    }
    let mut plan = Plan::from_iter([change.effect(id)]);
    if matches!(change, Change::Remove { .. }) {
        let unknown = "do whatever else a removal does, which its scheduler of an earlier release cannot tell";
        plan.push(unknown.to_owned().into());
    }
    Ok(plan)
}

async fn find(rest: &Rest, id: &str) -> Result<Option<WorkloadView>, Failure> {
    let request = Request::get(&format!("{ROUTE}?name={}", escaped(id)));
    let page = Page::of(&rest.send_within(&request, LONG_TIMEOUT).await?)?.unwrap_or_default();
    Ok(page.rows.into_iter().find(|workload| workload.id == id))
}

/// The verb's forms for a change that is under way, and for one that is complete.
fn verb_forms(change: Change) -> (&'static str, &'static str) {
    match change {
        Change::Stop => ("stopping", "stopped"),
        Change::Remove { .. } => ("removing", "removed"),
        Change::Restart => ("restarting", "restarted"),
        Change::Scale(_) => ("scaling", "scaled"),
        Change::Rollback => ("rolling back", "rolled back"),
        _ => ("changing", "changed"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_without_a_plan_needs_consent() {
        let response = Response::error(404, "there is no endpoint POST /framework/plan");
        let needs_consent = |change| read_plan(&response, change, "report").unwrap().needs(Consent::Yes);
        assert!(needs_consent(Change::Remove { destroy_data: false }));
        assert!(!needs_consent(Change::Stop));
    }
}
