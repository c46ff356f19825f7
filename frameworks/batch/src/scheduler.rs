//! All jobs, with their dependencies and their retention.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, value_parser};
use mesos_driver::access::{Approver, Capacity};
use mesos_executors::batch::protocol;
use mesos_framework::{prelude::*, table, workloads::WorkloadView};
use mesos_protocol::ids::ExecutorId;
use serde_json::{Value, json};

use crate::{
    api,
    job::{Definition, Job, State},
    model::{JobId, JobState},
    storage::{self, key},
};

const MAX_ACTIVE_JOBS: usize = 10_000;

/// The batch framework's own flags.
#[derive(Args, Clone, Debug)]
#[group(id = "batch_config")]
pub struct Config {
    /// Number of ended jobs that stay listed. Older ones are removed, with their input.
    #[arg(long = "keep_jobs", value_name = "NUMBER", default_value_t = 1000, value_parser = value_parser!(u32).range(1..=100_000))]
    keep_jobs: u32,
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
    /// A dependency, then the job that waits for it.
    dependents: BTreeSet<(JobId, JobId)>,
    /// In order of their ends.
    ended: BTreeSet<(std::time::Duration, JobId)>,
    /// Jobs whose task states may have changed since the last commit.
    changed: BTreeSet<JobId>,
    /// The sum of [`Job::reserved_bytes`].
    reserved_bytes: usize,
}

impl Framework for Batch {
    type Config = Config;

    const DESCRIPTOR: Descriptor = Descriptor::new("batch", "Run batch jobs, arrays and gangs", crate::PORT)
        .routes(&[("/v1/jobs", "Submits, lists and controls batch jobs.")])
        .authorises_requests()
        .uses_gpus()
        .ui("Batch", crate::ui::MAIN, crate::ui::ASSETS);

    fn load(config: &Config, stored: &Snapshot, step: &mut Step) -> Result<Batch, LoadError> {
        let mut batch = Batch {
            config: config.clone(),
            jobs: BTreeMap::new(),
            last_id: stored.get(storage::LAST_JOB)?.unwrap_or(0),
            tokens: BTreeMap::new(),
            dependents: BTreeSet::new(),
            ended: BTreeSet::new(),
            changed: BTreeSet::new(),
            reserved_bytes: 0,
        };
        // A dependency has a lower number than its dependents, so it is settled before them.
        for job in storage::load(stored, step)?.into_values() {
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
        let Ok(id) = key.parse() else { return };
        self.change(id, step, Job::on_timer);
    }

    fn on_message(&mut self, agent: &AgentId, executor: &ExecutorId, data: &[u8], step: &mut Step) {
        let message = match protocol::decode(data) {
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

    fn before_commit(&mut self, step: &mut Step) {
        for id in std::mem::take(&mut self.changed) {
            let Some(job) = self.jobs.get_mut(&id) else { continue };
            self.reserved_bytes -= job.reserved_bytes();
            job.flush(step);
            self.reserved_bytes += job.reserved_bytes();
            step.end_transaction();
        }
        while self.ended.len() > self.config.keep_jobs as usize
            && let Some(&(_, oldest)) = self.ended.first()
        {
            self.remove(oldest, step);
            step.end_transaction();
        }
    }

    fn workloads(&self, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
        api::workloads::describe(self, call, step)
    }

    fn workloads_of(&self, user: &str) -> Vec<String> {
        let own = self.jobs.values().filter(|job| job.definition.submitter == user && job.state.verdict.is_none());
        own.map(|job| job.id.to_string()).collect()
    }

    fn stop_workload(&mut self, name: &str, step: &mut Step) {
        if let Ok(id) = name.parse() {
            self.change(id, step, |job, step| job.stop(JobState::Cancelled, None, step));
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
        step.check_capacity(self.reserved_bytes + bytes).map_err(|_| {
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

    /// The dependencies that have yet to succeed.
    pub(crate) fn pending_dependencies(&self, after: impl IntoIterator<Item = JobId>) -> Result<BTreeSet<JobId>, ApiError> {
        let mut pending = BTreeSet::new();
        for id in after {
            match self.jobs.get(&id).map(Job::stage) {
                Some(JobState::Succeeded) => {}
                Some(state) if !state.has_ended() => _ = pending.insert(id),
                Some(_) => {
                    return Err(ApiError::new(409, format!("job {id}, which must succeed first, has not; retry it first")));
                }
                None => return Err(ApiError::new(409, format!("job {id}, which must succeed first, has been removed"))),
            }
        }
        Ok(pending)
    }

    pub(crate) fn submit(
        &mut self,
        definition: Definition,
        approver: &Approver,
        step: &mut Step,
    ) -> Result<JobId, ApiError> {
        let state = State::new(self.pending_dependencies(definition.spec.after.iter().copied())?);
        let job = Job::new(self.last_id + 1, definition, state);
        self.check_capacity(&job.definition.role, job.reserved_bytes() + table::size(&job.definition), approver, step)?;
        step.try_put(key(storage::DEFINITION, job.id), &job.definition)?;
        step.put(key(storage::STATE, job.id), &job.state);
        self.last_id = job.id;
        step.put(storage::LAST_JOB, &self.last_id);
        self.insert(job, step);
        Ok(self.last_id)
    }

    fn insert(&mut self, job: Job, step: &mut Step) {
        let id = job.id;
        self.tokens.extend(job.spec().token.clone().map(|token| ((job.definition.submitter.clone(), token), id)));
        self.ended.extend(job.state.ended.map(|time| (time, id)));
        self.reserved_bytes += job.reserved_bytes();
        job.expect_input(step);
        self.jobs.insert(id, job);
        self.follow_dependencies(id, step);
    }

    /// Lets an active job wait for those of its dependencies that have not ended, and applies the others' results.
    pub(crate) fn follow_dependencies(&mut self, id: JobId, step: &mut Step) {
        let job = &self.jobs[&id];
        if job.state.ended.is_some() {
            return;
        }
        let state_of = |dependency: &JobId| (*dependency, self.jobs.get(dependency).map_or(JobState::Failed, Job::stage));
        let (ended, active): (Vec<_>, Vec<_>) =
            job.state.waits_for.iter().map(state_of).partition(|(_, state)| state.has_ended());
        self.dependents.extend(active.into_iter().map(|(dependency, _)| (dependency, id)));
        self.change(id, step, |job, step| {
            for (dependency, state) in ended {
                on_dependency_ended(job, dependency, state, step);
            }
        });
    }

    /// Changes a job, if it exists. If that ends it, its dependents start or fail.
    pub(crate) fn change<T>(
        &mut self,
        id: JobId,
        step: &mut Step,
        change: impl FnOnce(&mut Job, &mut Step) -> T,
    ) -> Option<T> {
        let mut ended = Vec::new();
        let result = self.change_one(id, step, &mut ended, change);
        while let Some((dependency, state)) = ended.pop() {
            let dependents = self.dependents.extract_if((dependency, 0)..=(dependency, JobId::MAX), |_| true);
            for (_, dependent) in Vec::from_iter(dependents) {
                // The next leader repeats this from the dependency's stored result.
                step.end_transaction();
                self.change_one(dependent, step, &mut ended, |job, step| on_dependency_ended(job, dependency, state, step));
            }
        }
        result
    }

    fn change_one<T>(
        &mut self,
        id: JobId,
        step: &mut Step,
        newly_ended: &mut Vec<(JobId, JobState)>,
        change: impl FnOnce(&mut Job, &mut Step) -> T,
    ) -> Option<T> {
        let job = self.jobs.get_mut(&id)?;
        let ended_before = job.state.ended;
        self.reserved_bytes -= job.reserved_bytes();
        let result = change(job, step);
        job.settle(step);
        self.reserved_bytes += job.reserved_bytes();
        self.changed.insert(id);
        match (ended_before, job.state.ended) {
            (Some(time), None) => _ = self.ended.remove(&(time, id)),
            (None, Some(time)) => {
                self.ended.insert((time, id));
                for dependency in &job.state.waits_for {
                    self.dependents.remove(&(*dependency, id));
                }
                newly_ended.push((id, job.stage()));
            }
            _ => {}
        }
        Some(result)
    }

    /// Removes an ended job.
    pub(crate) fn remove(&mut self, id: JobId, step: &mut Step) {
        let Some(job) = self.jobs.remove(&id) else { return };
        self.ended.remove(&(job.state.ended.unwrap_or_default(), id));
        if let Some(token) = job.spec().token.clone() {
            self.tokens.remove(&(job.definition.submitter.clone(), token));
        }
        job.delete(step);
    }
}

fn on_dependency_ended(job: &mut Job, dependency: JobId, state: JobState, step: &mut Step) {
    if state == JobState::Succeeded {
        job.state.waits_for.remove(&dependency);
    } else {
        job.stop(JobState::Failed, Some(format!("job {dependency}, which must succeed first, has not")), step);
    }
}
