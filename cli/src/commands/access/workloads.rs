//! `mesos user workloads`: lists and stops what a user has left in the frameworks.

use libprocess::http::Request;
use mesos_client::plan::{Progress, STALL_TIMEOUT, unreachable::Unreachable};
use mesos_framework::workloads::State;
use mesos_protocol::labels::TaskLabel;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    commands::{list, text},
    failure::Failure,
    remote::{Remote, escaped},
    rest::{Trusted, json_of},
    table::{Table, printable},
    workloads::{self, MAX_LISTED},
};

#[derive(Serialize)]
pub(super) struct Workload {
    framework: String,
    name: String,
}

#[derive(Default, Serialize)]
pub(super) struct Workloads {
    pub(super) workloads: Vec<Workload>,
    /// For each framework that may have more, why it could not be asked.
    pub(super) unchecked: Vec<String>,
}

impl Workloads {
    /// The workloads that a user defined last and that can still start tasks. With `stop`, they are stopped.
    pub(super) async fn of(cluster: &Remote, user: &str, stop: bool) -> Result<Workloads, Failure> {
        let trusted = Trusted::read(cluster).await?;
        let mut found = Workloads::default();
        found.unchecked.extend(trusted.disconnected.iter().map(|name| format!("{name} is not connected")));
        let request = Request::get(&format!("/framework/workloads?author={}", escaped(user)));
        let request = Request { method: if stop { "POST" } else { "GET" }.to_owned(), ..request };
        let records_authors = |kind: &str| crate::frameworks::named(kind).is_some_and(|framework| framework.records_authors);
        for framework in trusted.frameworks.iter().filter(|framework| framework.kind.as_deref().is_some_and(records_authors))
        {
            let response = framework.send(cluster, request.clone()).await;
            if let Some(refusal) = response.as_ref().ok().filter(|response| response.status == 403) {
                json_of(refusal)?;
            }
            match response.and_then(|response| json_of(&response)) {
                Ok(reply) => {
                    let names = list(&reply, "workloads").filter_map(Value::as_str);
                    found
                        .workloads
                        .extend(names.map(|name| Workload { framework: framework.name.clone(), name: name.into() }));
                }
                Err(failure) => found.unchecked.push(format!("{}: {}", framework.name, failure.why)),
            }
        }
        found.add_own_frameworks(cluster, user, stop).await?;
        Ok(found)
    }

    /// The tasks of a framework that subscribed as the user run until its failover timeout.
    async fn add_own_frameworks(&mut self, cluster: &Remote, user: &str, stop: bool) -> Result<(), Failure> {
        let all = cluster.json(cluster.master, "/master/frameworks").await?;
        for framework in list(&all, "frameworks").filter(|framework| framework["principal"] == user) {
            for task in list(framework, "tasks").filter(|task| is_active(task)) {
                if stop {
                    cluster.post("/master/kill", &json!({ "task_id": task["id"], "framework_id": framework["id"] })).await?;
                }
                self.workloads.push(Workload { framework: text(framework, "name"), name: text(task, "id") });
            }
        }
        Ok(())
    }

    /// How far the stop of these workloads of the user has come.
    pub(super) async fn progress(&self, cluster: &Remote, user: &str) -> Result<Progress, Failure> {
        let mut remaining = Vec::new();
        let listed = workloads::Workloads::open(cluster, None).await?.list("", MAX_LISTED).await;
        for Workload { framework, name } in &self.workloads {
            let is_silent = listed.failures.iter().any(|(other, _)| other == framework);
            let found = listed.workloads.iter().find(|one| one.framework == *framework && one.view.id == *name);
            if is_silent || found.is_some_and(|one| one.view.state == State::Stopping) {
                remaining.push(name.clone());
            }
        }
        let all = cluster.json(cluster.master, "/master/frameworks").await?;
        for framework in list(&all, "frameworks").filter(|framework| framework["principal"] == user) {
            let running = list(framework, "tasks").filter(|task| is_active(task) || task["state"] == "TASK_KILLING");
            remaining.extend(running.map(|task| text(task, "id")));
        }
        if let Some(first) = remaining.first() {
            let summary = printable(&format!("{} still stopping, such as {first}", remaining.len()));
            return Ok(Progress::Stalled { summary, limit: STALL_TIMEOUT });
        }
        let mut unreachable = Unreachable::read(cluster).await?;
        unreachable.search(None, |task| task.label(TaskLabel::Author) == Some(user)).await?;
        unreachable.require_none()?;
        Ok(Progress::Done)
    }

    pub(super) fn table(&self) -> Table {
        let mut table = Table::new(&["FRAMEWORK", "WORKLOAD"]);
        for Workload { framework, name } in &self.workloads {
            table.row([framework.clone(), name.clone()]);
        }
        table
    }

    /// Fails if a framework could not be asked.
    pub(super) fn check_complete(&self, user: &str) -> Result<(), Failure> {
        if self.unchecked.is_empty() {
            return Ok(());
        }
        let causes = printable(&self.unchecked.join("; "));
        Err(Failure::new(format!("{user} may have more workloads: {causes}. Run `mesos user workloads {user}` again later")))
    }
}

fn is_active(task: &Value) -> bool {
    matches!(task["state"].as_str(), Some("TASK_STAGING" | "TASK_STARTING" | "TASK_RUNNING"))
}
