//! All jobs, with their dependencies and their retention.

mod dependencies;
mod retention;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use clap::{Args, value_parser};
use libprocess::{Context, Exit, Node, Pid, collections::Collect};
use mesos_driver::access::{Approver, Caller, Capacity};
use mesos_executors::batch::protocol::{self, ToScheduler};
use mesos_framework::{
    Handle, Host,
    notify::MailFlags,
    plan::Effect,
    prelude::*,
    table,
    workloads::{Change, WorkloadView},
};
use mesos_protocol::{ids::ExecutorId, units::parse_duration, uploads::Files};
use serde_json::{Value, json};

use self::{dependencies::Dependencies, retention::Ended};
use crate::{
    api,
    fair_share::FairShare,
    job::{Definition, Job, State},
    mail::Outbox,
    model::{INDEX_RANGE, JobId, site::Site},
    outputs,
    prospects::CachedForecast,
    storage::{self, key},
};

pub(crate) const MAX_ACTIVE_JOBS: usize = 10_000;
/// For the figures of single tasks, in all jobs together.
const MAX_USAGE_BYTES: usize = 4 << 20;
/// The timer that follows a change of the list of agents.
const AGENTS: &str = "agents";

/// The batch framework's own flags.
#[derive(Args, Clone, Debug)]
#[group(id = "batch_config")]
pub struct Config {
    /// Number of ended jobs that stay listed. As many again stay if their collected files have not been fetched. Beyond
    /// that, the submitter with the most jobs loses its oldest.
    #[arg(long = "keep_jobs", value_name = "NUMBER", default_value_t = 1000, value_parser = value_parser!(u32).range(1..=100_000))]
    keep_jobs: u32,
    /// Time after which a submitter's past use counts half in the order of jobs. With 0secs, past use is forgotten.
    #[arg(long = "fair_share_half_life", value_name = "DURATION", default_value = "7days", value_parser = parse_duration)]
    fair_share_half_life: Duration,
    /// Show the agents' attributes partition, features and gpu_model in sinfo, and refuse unknown partitions even if no agent has one.
    #[arg(long = "slurm_attributes")]
    slurm_attributes: bool,
    #[command(flatten)]
    mail: MailFlags,
}

impl Default for Config {
    fn default() -> Config {
        mesos_protocol::flags::unsaid()
    }
}

/// The batch framework. Start it with [`mesos_framework::start`].
pub struct Batch {
    config: Config,
    pub(crate) jobs: BTreeMap<JobId, Job>,
    last_id: JobId,
    /// By submitter and token.
    tokens: BTreeMap<(String, String), JobId>,
    dependencies: Dependencies,
    ended: Ended,
    /// Jobs whose task states may have changed since the last commit.
    changed: BTreeSet<JobId>,
    /// The sum of [`Job::reserved_bytes`].
    reserved_bytes: usize,
    /// The size of all jobs' pages of usage.
    usage_bytes: usize,
    pub(crate) fair_share: FairShare,
    pub(crate) forecast: RefCell<CachedForecast>,
    pub(crate) relay: Option<Pid<outputs::Message>>,
    pub(crate) mail: Outbox,
    /// Tests without a cluster have none.
    node: Option<Node>,
}

impl Framework for Batch {
    type Config = Config;

    const DESCRIPTOR: Descriptor = Descriptor::new("batch", "Run batch jobs, arrays and gangs", crate::PORT)
        .format(3)
        .routes(&[("/v1/jobs", "Submits, lists and controls batch jobs.")])
        .authorises_requests()
        .orders_writes()
        .uses_gpus()
        .uses_revocable()
        .ui("Batch", crate::ui::MAIN, crate::ui::ASSETS);

    fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Batch, LoadError> {
        let jobs = storage::load(stored, step)?;
        let mut batch = Batch {
            config: config.clone(),
            jobs: BTreeMap::new(),
            last_id: stored.model(storage::LAST_JOB)?.unwrap_or(0),
            tokens: BTreeMap::new(),
            dependencies: Dependencies::default(),
            ended: Ended::default(),
            changed: BTreeSet::new(),
            reserved_bytes: 0,
            usage_bytes: 0,
            fair_share: FairShare::load(config.fair_share_half_life, stored, jobs.values(), step)?,
            forecast: RefCell::default(),
            relay: None,
            mail: Outbox::default(),
            node: None,
        };
        // A dependency has a lower number than its dependents, so it is settled before them.
        for job in jobs.into_values() {
            batch.insert(job, step);
            step.end_transaction();
        }
        Ok(batch)
    }

    fn on_request(&mut self, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
        api::respond(self, call, step)
    }

    fn on_placed(&mut self, placement: &Placement, step: &mut Step) -> Option<TaskDraft> {
        self.change(placement.owner.parse().ok()?, step, |job, step| job.add_slot(placement, step))?
    }

    fn on_task(&mut self, slot: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let Ok(id) = slot.owner.parse() else { return };
        self.change(id, step, |job, step| job.on_slot(slot, outcome, status, step));
    }

    fn on_timer(&mut self, key: &str, step: &mut Step) {
        if key == AGENTS {
            let started = self.jobs.values().filter(|job| job.state.started.is_some() && job.state.verdict.is_none());
            for id in Vec::from_iter(started.map(|job| job.id)) {
                self.change(id, step, Job::on_agents);
            }
        }
        let Ok(id) = key.parse() else { return };
        self.change(id, step, Job::on_timer);
    }

    fn on_message(&mut self, agent: &AgentId, executor: &ExecutorId, data: &[u8], step: &mut Step) {
        let message = match protocol::decode(data) {
            Ok(ToScheduler::ReadInputs(request)) => return outputs::on_request(self, agent, executor, request, step),
            Ok(ToScheduler::Call(number, call)) => return api::from_job::on_call(self, agent, executor, number, call, step),
            Ok(message) => message,
            Err(error) => return tracing::warn!(%executor, %error, "ignoring a malformed message"),
        };
        let id = Job::id_of_executor(executor).unwrap_or(0);
        if self.change(id, step, |job, step| job.on_message(executor, message, step)) != Some(true) {
            // It was given up with its agent, and others run its tasks.
            step.shut_down_executor(agent, executor);
        }
    }

    fn on_subscribed(&mut self, step: &mut Step) {
        for job in self.jobs.values() {
            job.executors.poll(step);
        }
    }

    fn on_preempt(&mut self, slot: &Task, step: &mut Step) {
        let Ok(id) = slot.owner.parse() else { return };
        self.change(id, step, |job, step| job.release_slot(slot, step));
    }

    fn ends_by(&self, slot: &Task, step: &Step) -> Option<Duration> {
        self.job_of(&slot.owner)?.slot_ends_by(slot, step.now())
    }

    fn before_commit(&mut self, step: &mut Step) {
        for id in std::mem::take(&mut self.changed) {
            self.flush(id, step);
            step.end_transaction();
        }
        for id in self.ended.excess(self.config.keep_jobs as usize) {
            if self.reader_of(id).is_none() {
                self.remove(id, step);
                step.end_transaction();
            }
        }
        self.fair_share.before_commit(step);
        self.trim_usages(step);
        step.watch_agents(AGENTS, self.active_jobs() > 0);
    }

    async fn start_actors(&mut self, ctx: &mut Context<Host<Batch>>) -> Result<(), Exit> {
        let spawn = ctx.spawn::<outputs::Relay>("relay", Handle::new(ctx));
        self.relay = Some(spawn.await?);
        self.mail = Outbox::start(&self.config.mail, ctx).await?;
        self.node = Some(ctx.node());
        Ok(())
    }

    fn change_workload(&mut self, id: &str, change: Change, call: &Call<'_>, step: &mut Step) -> Result<String, ApiError> {
        api::workloads::change(self, id, change, call, step)
    }

    fn change_warnings(&self, id: &str, change: Change, _: &Call<'_>, _: &Step) -> Vec<impl Into<Effect>> {
        api::workloads::side_effects(self, id, change)
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        api::workloads::describe(self, call, step)
    }

    fn workloads_of(&self, user: &str) -> Vec<String> {
        let may_run = |job: &Job| job.state.verdict.is_none() || job.state.lacks_dependency;
        let own = self.jobs.values().filter(|job| job.definition.submitter == user && may_run(job));
        own.map(|job| job.id.to_string()).collect()
    }

    fn stop_workload(&mut self, name: &str, step: &mut Step) {
        if let Ok(id) = name.parse() {
            self.change(id, step, Job::cancel);
        }
    }

    fn inspect(&self) -> Value {
        json!({ "jobs_active": self.active_jobs(), "jobs_ended": self.ended.len() })
    }
}

impl Batch {
    fn active_jobs(&self) -> usize {
        self.jobs.len() - self.ended.len()
    }

    pub(crate) fn site(&self) -> Site {
        Site { uses_attributes: self.config.slurm_attributes, sends_mail: self.mail.has_server() }
    }

    /// A caller's current rights, or `None` until the masters have sent them.
    pub(crate) fn approver_for(&self, caller: &Caller) -> Option<Approver> {
        match &self.node {
            Some(node) if mesos_access::security::awaits_policy(node) => None,
            Some(node) => Some(Approver::on(node).for_caller(caller)),
            None => Some(Approver::default()),
        }
    }

    pub(crate) fn job_of(&self, owner: &str) -> Option<&Job> {
        self.jobs.get(&owner.parse().ok()?)
    }

    pub(crate) fn find_token(&self, submitter: &str, token: &str) -> Option<JobId> {
        self.tokens.get(&(submitter.to_owned(), token.to_owned())).copied()
    }

    /// Checks that one more job can be active, and that the store can hold all that it may write.
    pub(crate) fn check_capacity(
        &self,
        role: &Role,
        bytes: usize,
        approver: &Approver,
        step: &Step,
    ) -> Result<(), ApiError> {
        if !approver.serves_all_roles() {
            self.check_share(role, bytes, approver, step)?;
        }
        if self.active_jobs() >= MAX_ACTIVE_JOBS {
            return Err(ApiError::new(429, "10,000 jobs are active; wait for some to end, or submit an array"));
        }
        // The figures of usage give way to jobs.
        step.check_capacity((self.reserved_bytes + bytes).saturating_sub(self.usage_bytes)).map_err(|_| {
            let why = format!(
                "the job needs {bytes} bytes, which the scheduler's 56 MiB of state lack; wait for active jobs to end, or \
                 remove failed and cancelled jobs, which keep their input"
            );
            ApiError::new(507, why)
        })
    }

    fn check_share(&self, role: &Role, bytes: usize, approver: &Approver, step: &Step) -> Result<(), ApiError> {
        let team = role.top_level();
        let jobs = || self.jobs.values().filter(move |job| job.definition.role.top_level() == team);
        let name = |job: &Job| approver.sees_workload(&api::workload(job)).then(|| format!("job {}", job.id));
        let active = Capacity { unit: "active jobs", limit: MAX_ACTIVE_JOBS, used: self.active_jobs(), requested: 1 };
        let active_jobs = || jobs().filter(|job| job.state.ended.is_none()).map(|job| (name(job), 1)).collect();
        active.check_share(format_args!("role {team}"), active_jobs).map_err(|why| ApiError::new(429, why))?;

        let stored = storage::capacity(bytes, step);
        let sizes = || jobs().map(|job| (name(job), job.reserved_bytes() + storage::size(job.id, step))).collect();
        let state = Capacity { used: stored.used + self.reserved_bytes, ..stored };
        state.check_share(format_args!("role {team}"), sizes).map_err(|why| ApiError::new(507, why))
    }

    pub(crate) fn submit(
        &mut self,
        definition: Definition,
        approver: &Approver,
        step: &mut Step,
    ) -> Result<JobId, ApiError> {
        let state = State::new(&definition.spec);
        let mut job = Job::new(self.next_id(), definition, state);
        self.check_dependencies(&job)?;
        self.check_capacity(&job.definition.role, job.reserved_bytes() + table::size(&job.definition), approver, step)?;
        step.put(key(storage::DEFINITION, job.id), &job.definition, table::Budget::NewWork)?;
        storage::put(step, key(storage::STATE, job.id), &job.state);
        if !job.spec().uploads.is_empty() {
            let files = job.spec().uploads.iter().map(|upload| upload.content.clone()).collect_set();
            storage::put(step, storage::references_key(job.id), &Files { role: job.definition.role.clone(), files });
        }
        job.block_tasks(step);
        self.last_id = job.id;
        storage::put(step, storage::LAST_JOB, &self.last_id);
        // These keys are only valid together, and fit one commit. The job's dependencies may change as many pages again.
        step.end_transaction();
        self.insert(job, step);
        Ok(self.last_id)
    }

    /// Skips the numbers that the commands of Slurm would also take for a task of a kept job.
    fn next_id(&self) -> JobId {
        let names_task = |id: JobId| {
            self.jobs.get(&(id / INDEX_RANGE)).is_some_and(|job| job.spec().position_of(id % INDEX_RANGE).is_some())
        };
        let mut id = self.last_id + 1;
        while names_task(id) {
            id += 1;
        }
        id
    }

    fn insert(&mut self, job: Job, step: &mut Step) {
        let id = job.id;
        self.tokens.extend(job.spec().token.clone().map(|token| ((job.definition.submitter.clone(), token), id)));
        self.ended.insert(&job);
        self.reserved_bytes += job.reserved_bytes();
        self.usage_bytes += job.usages.bytes();
        self.dependencies.add(&job);
        job.expect_input(step);
        self.jobs.insert(id, job);
        self.follow_dependencies(id, step);
    }

    /// Changes a job, if it exists, and then the jobs that depend on what has changed.
    pub(crate) fn change<T>(
        &mut self,
        id: JobId,
        step: &mut Step,
        change: impl FnOnce(&mut Job, &mut Step) -> T,
    ) -> Option<T> {
        let result = self.change_one(id, step, change);
        self.update_followers(id, step);
        self.update_task_dependents(id, step);
        self.update_dependents(step);
        result
    }

    fn change_one<T>(&mut self, id: JobId, step: &mut Step, change: impl FnOnce(&mut Job, &mut Step) -> T) -> Option<T> {
        let job = self.jobs.get_mut(&id)?;
        let ended_before = job.state.ended;
        let had_started = job.state.started.is_some();
        let slots_before = job.executors.slots();
        self.reserved_bytes -= job.reserved_bytes();
        self.usage_bytes -= job.usages.bytes();
        self.ended.remove(job);
        let result = change(job, step);
        job.settle(step);
        self.ended.insert(job);
        self.fair_share.on_change(job, slots_before, step);
        self.reserved_bytes += job.reserved_bytes();
        self.usage_bytes += job.usages.bytes();
        self.changed.insert(id);
        if !had_started && job.state.started.is_some() {
            self.mail.on_start(job, step);
        }
        if ended_before.is_none() && job.state.ended.is_some() {
            self.mail.on_end(job, step);
        }
        if job.state.ended != ended_before {
            self.dependencies.ended_or_reopened.insert(id);
        }
        Some(result)
    }

    fn flush(&mut self, id: JobId, step: &mut Step) {
        let Some(job) = self.jobs.get_mut(&id) else { return };
        self.reserved_bytes -= job.reserved_bytes();
        job.flush(step);
        self.reserved_bytes += job.reserved_bytes();
    }

    /// Drops the figures of the oldest tasks, a quarter of all at a time.
    fn trim_usages(&mut self, step: &mut Step) {
        let free = (step.max_stored_bytes() + self.usage_bytes).saturating_sub(step.stored_bytes() + self.reserved_bytes);
        let limit = MAX_USAGE_BYTES.min(free);
        if self.usage_bytes <= limit {
            return;
        }
        for job in self.jobs.values_mut() {
            self.usage_bytes -= job.usages.bytes();
            while self.usage_bytes + job.usages.bytes() > limit / 4 * 3 && job.usages.drop_first_page(job.id, step) {
                step.end_transaction();
            }
            self.usage_bytes += job.usages.bytes();
        }
    }

    /// Removes an ended job.
    pub(crate) fn remove(&mut self, id: JobId, step: &mut Step) {
        let Some(job) = self.jobs.remove(&id) else { return };
        self.ended.remove(&job);
        if let Some(token) = job.spec().token.clone() {
            self.tokens.remove(&(job.definition.submitter.clone(), token));
        }
        self.usage_bytes -= job.usages.bytes();
        self.dependencies.remove(&job);
        job.delete(step);
    }
}
