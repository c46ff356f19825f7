//! All jobs. It passes the library's callbacks on to them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use libprocess::collections::Collect;
use mesos_framework::{
    fetch::Fetched,
    prelude::*,
    replicas::group_of,
    workloads::{Change, WorkloadView},
};
use mesos_protocol::{offer::Offer, units::parse_duration};
use serde_json::{Value, json};

use crate::{
    api,
    hosts::Maintenance,
    job::update::Command,
    job::{Job, cron, partition, sla},
    preemption::{self, Preemptor},
    quota::Amounts,
    storage::{self, Archive},
    ui,
};

const ROUTES: &[(&str, &str)] = &[
    ("/api", "The scheduler's Thrift API, in the binary or the JSON protocol."),
    ("/scheduler", "Redirects to the page of a role or job in the web UI."),
    ("/v1/ui", "Jobs, tasks and updates for the web UI."),
];

/// Aurora's own flags.
#[derive(clap::Args, Clone, Debug)]
#[group(id = "aurora")]
pub struct Config {
    /// Name of the cluster in the API's responses.
    #[arg(long = "cluster_name", value_name = "NAME", default_value = "mesos")]
    pub(crate) cluster_name: String,
    /// How long a task is pending before it may preempt others.
    #[arg(long = "preemption_delay", value_name = "DURATION", default_value = "3mins", value_parser = parse_duration)]
    pub(crate) preemption_delay: Duration,
}

impl Default for Config {
    fn default() -> Config {
        mesos_protocol::flags::unsaid()
    }
}

/// The Aurora scheduler. Start it with [`mesos_framework::start`].
pub struct Aurora {
    pub(crate) config: Config,
    /// By group.
    pub(crate) jobs: BTreeMap<String, Job>,
    pub(crate) quotas: Table<Amounts>,
    pub(crate) maintenance: Maintenance,
    pub(crate) archive: Archive,
    preemptor: Preemptor,
    /// The jobs that have to be advanced before the next commit.
    changed: BTreeSet<String>,
}

impl Framework for Aurora {
    type Config = Config;

    const DESCRIPTOR: Descriptor =
        Descriptor::new("aurora", "Run Aurora's services, ad-hoc jobs and cron jobs", crate::PORT)
            .routes(ROUTES)
            .authorises_requests()
            .orders_writes()
            .uses_gpus()
            .runs_replicas()
            .ui("Aurora", ui::MAIN, ui::ASSETS)
            .needs_locally(mesos_framework::LocalNeeds::Ports);

    fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Aurora, LoadError> {
        let mut maintenance = Maintenance::load(stored, step)?;
        let mut jobs = BTreeMap::new();
        for (group, state) in stored.list(storage::JOBS)? {
            let job = Job::load(state, stored, step)?;
            for (instance, task) in &job.tasks {
                if let Some(host) = &task.host {
                    maintenance.add_task(host, job.replicas.owner(*instance));
                }
            }
            jobs.insert(group, job);
        }
        Ok(Aurora {
            config: config.clone(),
            changed: jobs.keys().cloned().collect_set(),
            jobs,
            quotas: Table::load(stored, storage::QUOTAS)?,
            maintenance,
            archive: Archive::load(stored)?,
            preemptor: Preemptor::new(config.preemption_delay),
        })
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        // Responses describe what the earlier messages of this commit have led to.
        self.before_commit(step);
        match (call.method, call.path) {
            ("POST", ["api"]) => api::respond(self, call, step),
            ("GET", ["scheduler", key @ ..]) => Ok(ui::redirect(key)),
            ("GET", ["v1", "ui", path @ ..]) => ui::respond(self, path, call, step),
            _ => Err(call.no_route()),
        }
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        let draft = self.change(group_of(&placement.owner))?.launch(placement, step)?;
        self.maintenance.add_task(&placement.member().hostname, placement.owner.clone());
        self.preemptor.forget_offer(&placement.member().agent);
        Some(draft)
    }

    fn on_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let group = group_of(&task.owner);
        if outcome.is_final() {
            self.maintenance.remove_task(task.location.hostname(), &task.owner);
        }
        if let Some(job) = self.jobs.get_mut(group) {
            job.on_task(task, outcome, status, &mut self.archive, step);
            job.set_partition_timer(task, step);
            self.changed.insert(group.to_owned());
        }
    }

    fn keeps_unreachable(&self, task: &Task, step: &Step) -> bool {
        self.jobs.get(group_of(&task.owner)).is_some_and(|job| job.keeps_unreachable(task, step.now()))
    }

    fn on_maintenance(&mut self, task: &Task, _step: &mut Step) {
        self.change(group_of(&task.owner));
    }

    fn on_timer(&mut self, key: &str, step: &mut Step) {
        // A group has no slash, so a job's own timers differ from that of its replicas.
        match key.split_once('/') {
            _ if key == preemption::TIMER => self.changed.extend(self.preemptor.run(&mut self.jobs, step)),
            Some((cron::TIMER, group)) => {
                if let Some(job) = self.change(group) {
                    job.on_cron_timer(step);
                }
            }
            Some((sla::TIMER, group)) => {
                if let Some(job) = self.change(group) {
                    job.sla.ask_again();
                }
            }
            Some((partition::TIMER, task)) => partition::on_timer(task, step),
            Some((_, group)) => _ = self.change(group),
            None => _ = self.change(key),
        }
    }

    fn on_fetched(&mut self, group: &str, result: Result<Fetched, String>, _step: &mut Step) {
        if let Some(job) = self.change(group) {
            job.sla.on_answer(result);
        }
    }

    fn on_offer(&mut self, offer: &Offer, step: &mut Step) {
        self.preemptor.note_offer(offer, step);
    }

    fn on_agent_lost(&mut self, agent: &AgentId, _step: &mut Step) {
        self.preemptor.forget_offer(agent);
    }

    fn before_commit(&mut self, step: &mut Step) {
        while let Some(group) = self.changed.pop_first() {
            let Some(job) = self.jobs.get_mut(&group) else { continue };
            job.advance(&self.maintenance, &mut self.archive, step);
            self.preemptor.note_job(job, step);
            if job.is_empty()
                && let Some(job) = self.jobs.remove(&group)
            {
                job.delete(step);
            }
            step.end_transaction();
        }
    }

    fn change_workload(&mut self, id: &str, change: Change, call: &Call<'_>, step: &mut Step) -> Result<String, ApiError> {
        api::change::apply(self, id, change, call, step)
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        crate::workloads::describe(self, call, step)
    }

    fn workloads_of(&self, user: &str) -> Vec<String> {
        let own = self.jobs.iter().filter(|(_, job)| job.state.author.as_deref() == Some(user));
        own.map(|(group, _)| group.clone()).collect()
    }

    fn stop_workload(&mut self, name: &str, step: &mut Step) {
        const MESSAGE: &str = "An administrator stopped the workloads of its user";
        self.changed.insert(name.to_owned());
        let Some(job) = self.jobs.get_mut(name) else { return };
        if job.update.is_some() {
            // Any active update can be aborted.
            let _ = job.control_update(Command::Abort, "", MESSAGE, &mut self.archive, step);
        }
        job.set_cron(None, step);
        job.kill(&Vec::from_iter(job.tasks.keys().copied()), MESSAGE, step);
    }

    fn inspect(&self) -> Value {
        json!({ "jobs": self.jobs.len(), "hosts_in_maintenance": self.maintenance.len() })
    }
}

impl Aurora {
    /// A job that is advanced before the next commit.
    pub(crate) fn change(&mut self, group: &str) -> Option<&mut Job> {
        self.changed.insert(group.to_owned());
        self.jobs.get_mut(group)
    }

    /// The jobs of a role, or all jobs if `role` is empty.
    pub(crate) fn jobs_of(&self, role: &str) -> impl Iterator<Item = &Job> + use<'_> {
        let prefix = if role.is_empty() { String::new() } else { format!("{role}:") };
        self.jobs.range(prefix.clone()..).take_while(move |(group, _)| group.starts_with(&prefix)).map(|(_, job)| job)
    }
}
