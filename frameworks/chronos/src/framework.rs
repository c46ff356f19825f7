//! Connects the jobs to `mesos-framework`. A job's name is the owner of its demand and tasks, and the key of its timer.

use mesos_driver::prelude::{Context, Exit};
use mesos_framework::{
    Host,
    http::redact_response,
    plan::Effect,
    prelude::*,
    workloads::{Change, WorkloadView},
};
use mesos_protocol::labels::TaskLabel;
use serde_json::{Value, json};

use crate::{Config, PORT, api, job::Job, jobs::Jobs, notify};

const ROUTES: &[(&str, &str)] = &[
    ("/leader", "The leader's address."),
    ("/metrics", "Queue sizes, and each job's results and run times."),
    ("/scheduler", "The REST API of Chronos 2."),
    ("/v1/scheduler", "The REST API of Chronos 3."),
];

impl Framework for Jobs {
    type Config = Config;

    const DESCRIPTOR: Descriptor = Descriptor::new("chronos", "Runs jobs on a schedule, or after other jobs.", PORT)
        .routes(ROUTES)
        .authorises_requests()
        .orders_writes()
        .ui("Jobs", "jobs/main.js", api::ui::ASSETS);

    fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Jobs, LoadError> {
        Jobs::restore(config.clone(), stored, step)
    }

    fn stored_tasks(&self) -> Option<Vec<Task>> {
        Some(self.iter().flat_map(|job| job.active_tasks(&self.config)).collect())
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Jobs>>) -> Result<(), Exit> {
        self.notify = notify::start(&self.config, ctx).await?;
        Ok(())
    }

    /// Errors have the original's format, so they are responses too.
    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        let response = api::respond(self, call, step);
        Ok(if call.request.restricted_user().is_some() { redact_response(response) } else { response })
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let has_default_mem = self.get(&placement.owner)?.definition.has_default_mem(&self.config);
        let draft = self.change(&placement.owner, step, |job, change| job.launch(placement.member(), change.now))??;
        Some(if has_default_mem { draft.label(TaskLabel::DefaultMem.key(), "true") } else { draft })
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        self.change(&task.owner, step, |job, change| job.on_task(task, outcome, status, change));
    }

    fn on_timer(&mut self, name: &str, step: &mut Step) {
        self.change(name, step, Job::on_time);
    }

    fn change_workload(&mut self, id: &str, change: Change, call: &Call<'_>, step: &mut Step) -> Result<String, ApiError> {
        api::workloads::change(self, id, change, call, step)
    }

    fn change_warnings(&self, id: &str, change: Change, call: &Call<'_>, step: &Step) -> Vec<impl Into<Effect>> {
        api::workloads::side_effects(self, id, change, call, step)
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        api::workloads::describe(self, call, step)
    }

    fn workloads_of(&self, user: &str) -> Vec<String> {
        let active = self.iter().filter(|job| !job.definition.disabled || !job.state.runs.is_empty());
        active.filter(|job| job.state.author.as_deref() == Some(user)).map(|job| job.definition.name.clone()).collect()
    }

    fn stop_workload(&mut self, name: &str, step: &mut Step) {
        self.change(name, step, |job, change| {
            job.definition.disabled = true;
            job.kill(change);
        });
    }

    fn inspect(&self) -> Value {
        json!({ "jobs": self.iter().len() })
    }
}
