//! A request of `mesos stop`, `remove`, `restart`, `scale` or `rollback`.

use libprocess::http::Request;
use mesos_framework::workloads::{Change, WorkloadView};
use serde_json::json;

use crate::{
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

    /// Has the framework apply the change, and returns how to undo it.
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
        Ok(typed::<Changed>(&reply)?.undo)
    }
}
