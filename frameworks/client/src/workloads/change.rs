//! A request of `mesos stop`, `remove`, `restart`, `scale` or `rollback`.

use libprocess::http::Request;
use mesos_framework::workloads::{Change, State, WorkloadView};
use serde_json::json;

use super::title;
use crate::{
    changes::{self, Report},
    failure::Failure,
    remote::{Remote, RemoteFlags},
    rest::{Framework, json_of, typed},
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
    pub detach: bool,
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

    /// Has the framework apply the change, and prints what that changes. Returns how to undo it.
    pub async fn send(&self, cluster: &Remote) -> Result<String, Failure> {
        self.require_whole()?;
        if self.force || self.to.is_some() {
            return Err(self.error("--force and --to do not apply to it; omit them"));
        }
        let request = Request::post("/framework/change", &json!({ "id": self.workload.id, "change": self.change }));
        let response = self.scheduler.send(cluster, request).await?;
        if response.status == 404 {
            return Err(self.error("it is gone, or its framework is older than release 0.5.0 and needs an upgrade"));
        }
        let reply = json_of(&response).map_err(|failure| self.error(failure.why))?;
        let Changed { undo } = typed(&reply)?;
        let report = Report::new(self.as_json);
        report.line(self.effect())?;
        report.remarks(&reply)?;
        Ok(if self.has_no_effect() { String::new() } else { undo })
    }

    /// The verb's form for a change that is under way.
    pub fn doing(&self) -> &'static str {
        match self.change {
            Change::Stop => "stopping",
            Change::Remove { .. } => "removing",
            Change::Restart => "restarting",
            Change::Scale(_) => "scaling",
            Change::Rollback => "rolling back",
            _ => "changing",
        }
    }

    fn has_no_effect(&self) -> bool {
        match self.change {
            Change::Stop => self.workload.state == State::Stopped,
            Change::Scale(instances) => self.workload.state != State::Stopped && self.workload.wanted == instances,
            _ => false,
        }
    }

    fn effect(&self) -> String {
        let WorkloadView { kind, state, wanted, .. } = self.workload;
        let subject = format!("the {kind} {}", title(self.workload));
        let doing = self.doing();
        match self.change {
            Change::Stop if self.has_no_effect() => changes::nothing(format_args!("{subject} is stopped already")),
            Change::Scale(instances) if *state != State::Stopped => changes::scaling(&subject, *wanted, instances),
            Change::Scale(instances) => format!("{doing} {subject} to {}", changes::counted(instances, "instance")),
            _ if *wanted == 0 => format!("{doing} {subject}, whose state was {state}"),
            _ => format!("{doing} {subject}, whose state was {state}, with {} of {wanted} ready", self.workload.ready),
        }
    }
}
