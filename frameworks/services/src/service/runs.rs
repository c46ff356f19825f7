//! *Runs*: tasks that have a service's code, secrets and addresses, and end by themselves.
//!
//! | Kind | Started by | Script |
//! |---|---|---|
//! | Release | [A new revision](crate::deployment::release) | The hook `release` |
//! | Job | [Its schedule](jobs), or a request | The job's |
//! | Command | `mesos run --like` | None. The client runs its command in that task, and renews a lease until that has ended. |

mod jobs;

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use mesos_driver::placement::Needs;
use mesos_framework::{prelude::*, replicas::Site};
use mesos_protocol::{labels::TaskLabel, status::Reason, units::display_duration};
use serde::{Deserialize, Serialize};

use self::jobs::JobState;
use super::{
    Failure, Service,
    launch::Rendered,
    members::{Dependencies, Member},
};
use crate::{
    model::{RunKind, RunView, Size},
    revision::Spec,
};

/// The start of the key of a service's timer.
pub(crate) const TIMER: &str = "runs:";
/// Of one service.
pub(crate) const MAX_COMMANDS: usize = 16;
/// A command's task is stopped when its client has been silent for this long.
const LEASE: Duration = secs(120);
/// How long a hook `release` without a timeout counts as running while its agent is unreachable.
const UNREACHABLE_TIMEOUT: Duration = secs(600);

/// The stored part.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Runs {
    pub(crate) active: Vec<Run>,
    jobs: BTreeMap<String, JobState>,
}

impl Runs {
    pub(super) fn is_unused(&self) -> bool {
        self.active.is_empty() && self.jobs.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Run {
    pub(crate) view: RunView,
    pub(crate) agent: Option<SocketAddr>,
    #[serde(default)]
    size: Size,
    /// Set while its task is being stopped.
    ending: Option<Ending>,
    /// In seconds since the Unix epoch. Only a hook `release` outlasts that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    unreachable_since: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Ending {
    Succeeded,
    Failed(String),
    /// Its script is not to blame.
    Interrupted(String),
}

impl Run {
    /// It groups the history, and names the task.
    pub(crate) fn name(&self, stack: &str) -> String {
        history_name(stack, &self.view.service, self.view.kind, self.view.job.as_deref())
    }

    pub(crate) fn owner(&self, stack: &str) -> String {
        match self.view.kind {
            RunKind::Command => format!("{}.{}", self.name(stack), self.view.id),
            RunKind::Release | RunKind::Job => self.name(stack),
        }
    }

    /// What it is doing, until it has ended.
    pub(crate) fn progress(&self, stack: &str, step: &Step) -> String {
        match self.view.task.as_ref().and_then(|task| step.task(task)) {
            None => format!("waiting: {}", step.why_waiting(&self.owner(stack)).unwrap_or("there has been no offer")),
            Some(task) if task.is_killing => "stopping".to_owned(),
            Some(_) if self.view.started.is_some() => "running".to_owned(),
            Some(_) => "starting".to_owned(),
        }
    }

    fn demand(&self, spec: &Spec) -> Demand {
        let service = &spec.service;
        let Size { cpus, mem, disk } = self.size;
        let needs =
            Needs::new(cpus.unwrap_or(service.cpus.get()), mem.unwrap_or(service.mem()), disk.unwrap_or(service.disk.get()));
        // Templates may name the ports, and an instance may have those with a number.
        spec.demand_for(needs.ports(service.ports.iter().map(|_| 0)))
    }

    fn timeout(&self, spec: &Spec) -> Option<Duration> {
        match self.view.kind {
            RunKind::Release => Some(spec.service.hooks.timeout?.0),
            RunKind::Job => Some(spec.service.jobs.get(self.view.job.as_ref()?)?.timeout?.0),
            RunKind::Command => None,
        }
    }
}

pub(crate) fn history_name(stack: &str, service: &str, kind: RunKind, job: Option<&str>) -> String {
    match kind {
        RunKind::Release => format!("{stack}.{service}.release"),
        RunKind::Job => format!("{stack}.{service}.job.{}", job.unwrap_or_default()),
        RunKind::Command => format!("{stack}.{service}.command"),
    }
}

impl Service {
    pub(crate) fn start_run(
        &mut self,
        kind: RunKind,
        job: Option<String>,
        revision: u64,
        author: Option<String>,
        size: Size,
        step: &mut Step,
    ) -> RunView {
        let view = RunView {
            id: step.new_id(),
            service: self.spec.name.clone(),
            kind,
            job,
            revision,
            author,
            requested: step.now().as_secs(),
            started: None,
            ended: None,
            task: None,
            progress: None,
            failure: None,
        };
        let run = Run { view: view.clone(), agent: None, size, ending: None, unreachable_since: None };
        self.change(step, |state| state.runs.active.push(run));
        view
    }

    pub(crate) fn active_runs(&self, kind: RunKind) -> impl Iterator<Item = &Run> {
        self.state.runs.active.iter().filter(move |run| run.view.kind == kind)
    }

    pub(crate) fn run_of(&self, owner: &str) -> Option<&Run> {
        self.state.runs.active.iter().find(|run| run.owner(&self.spec.stack.name) == owner)
    }

    pub(crate) fn spec_of_run(&self, run: &Run) -> &Arc<Spec> {
        self.revisions.get(&run.view.revision).unwrap_or(&self.spec)
    }

    fn edit_run(&mut self, id: &str, step: &mut Step, edit: impl FnOnce(&mut Run)) {
        self.change(step, |state| {
            if let Some(run) = state.runs.active.iter_mut().find(|run| run.view.id == id) {
                edit(run);
            }
        });
    }

    pub(crate) fn renew_lease(&mut self, id: &str, step: &Step) {
        self.leases.insert(id.to_owned(), step.now() + LEASE);
    }

    /// A run with a task ends when that has.
    pub(crate) fn stop_run(&mut self, id: &str, ending: Ending, step: &mut Step) {
        let Some(run) = self.state.runs.active.iter().find(|run| run.view.id == id && run.ending.is_none()) else { return };
        let Some(task) = run.view.task.clone().filter(|task| step.task(task).is_some()) else {
            return self.end_run(id, ending, step);
        };
        self.edit_run(id, step, |run| run.ending = Some(ending));
        step.kill(&task);
        // If its agent is unreachable, only this brings another update.
        step.reconcile(&task);
    }

    fn end_run(&mut self, id: &str, ending: Ending, step: &mut Step) {
        let Some(mut run) = self.state.runs.active.iter().find(|run| run.view.id == id).cloned() else { return };
        step.withdraw(&run.owner(&self.spec.stack.name));
        self.leases.remove(id);
        self.change(step, |state| state.runs.active.retain(|run| run.view.id != id));
        run.view.ended = Some(step.now().as_secs());
        if let Ending::Failed(why) | Ending::Interrupted(why) = &ending {
            run.view.failure = Some(format!("{why:.500}"));
        }
        match run.view.kind {
            RunKind::Job => self.on_job_ended(&run.view, step),
            RunKind::Release if let (Ending::Failed(_), Some(task)) = (&ending, run.view.task.clone()) => {
                let message = run.view.failure.clone();
                let version = run.view.revision;
                self.last_failure = Some(Failure { task, message, agent: run.agent, time: step.now(), version });
            }
            RunKind::Release | RunKind::Command => {}
        }
        run.ending = None;
        self.ended_runs.push((run, ending));
    }

    /// `dependencies` are those of the run's revision.
    pub(crate) fn launch_run(
        &mut self,
        placement: &Placement,
        dependencies: &Dependencies,
        framework: &str,
        step: &mut Step,
    ) -> Option<TaskDraft> {
        let run = self.run_of(&placement.owner)?.clone();
        let spec = self.spec_of_run(&run).clone();
        let site = Site::from(placement.member());
        let member = Member::at(&spec, 0, &site);
        let script = match run.view.kind {
            RunKind::Release => spec.service.hooks.release.as_ref(),
            RunKind::Job => run.view.job.as_ref().and_then(|name| spec.service.jobs.get(name)).map(|job| &job.command),
            RunKind::Command => None,
        };
        let context = self.surroundings(&spec, dependencies).context(&member, None);
        let mut rendered = match Rendered::for_run(&spec, &context, script) {
            Ok(rendered) => rendered,
            Err(why) => {
                self.end_run(&run.view.id, Ending::Failed(why), step);
                return None;
            }
        };
        rendered.name_certificate(&spec, &site, framework);
        self.edit_run(&run.view.id, step, |run| {
            run.view.task = Some(placement.task_id.clone());
            run.agent = placement.member().address.as_deref().and_then(|address| address.parse().ok());
        });
        let mut draft = rendered.plain_task(&spec, &member, dependencies).name(run.name(&spec.stack.name));
        if spec.has_default_mem && run.size.mem.is_none() {
            draft = draft.label(TaskLabel::DefaultMem.key(), "true");
        }
        Some(draft.charged_to(&spec.group(), run.view.author.as_deref().or(spec.author.as_deref())))
    }

    pub(super) fn on_run_task(&mut self, task: &Task, outcome: Outcome, status: &TaskStatus, step: &mut Step) {
        let Some(run) = self.run_of(&task.owner).filter(|run| run.view.task.as_ref() == Some(&task.id)).cloned() else {
            return;
        };
        let now = step.now().as_secs();
        let why = status.message.clone().unwrap_or_else(|| status.state.to_string());
        let ending = match (outcome, run.ending) {
            (Outcome::Running, _) => {
                return self.edit_run(&run.view.id, step, |run| {
                    run.view.started.get_or_insert(now);
                    run.unreachable_since = None;
                });
            }
            (Outcome::Pending, _) if status.state == TaskState::Unreachable => {
                return self.edit_run(&run.view.id, step, |run| _ = run.unreachable_since.get_or_insert(now));
            }
            _ if !outcome.is_final() => return,
            (Outcome::Finished, _) if run.view.kind != RunKind::Command => Ending::Succeeded,
            (_, Some(ending)) => ending,
            (Outcome::NeverStarted, None) => return self.edit_run(&run.view.id, step, |run| run.view.task = None),
            _ if outcome == Outcome::Lost || status.reason == Some(Reason::AgentDraining) => Ending::Interrupted(why),
            _ => Ending::Failed(why),
        };
        self.end_run(&run.view.id, ending, step);
    }

    /// Queues the runs that lack a task, and stops those that have lasted too long or are no longer wanted.
    pub(super) fn advance_runs(&mut self, step: &mut Step) {
        if self.state.runs.is_unused() && self.spec.service.jobs.is_empty() {
            return;
        }
        let mut times = self.follow_jobs(step);
        for run in self.state.runs.active.clone().into_iter().filter(|run| run.ending.is_none()) {
            if let Some(why) = self.why_unwanted(&run) {
                self.stop_run(&run.view.id, Ending::Interrupted(why.to_owned()), step);
                continue;
            }
            if run.view.task.is_none() {
                self.queue_run(&run, step);
            }
            match self.deadline(&run, step) {
                Some((time, why)) if time <= step.now() => self.stop_run(&run.view.id, Ending::Failed(why), step),
                Some((time, _)) => times.push(time),
                None => {}
            }
        }
        if let Some(time) = times.into_iter().min() {
            step.wake_at(format!("{TIMER}{}", self.spec.group()), time);
        }
    }

    fn why_unwanted(&self, run: &Run) -> Option<&'static str> {
        let is_waiting = run.view.task.is_none();
        match (run.view.kind, &run.view.job) {
            // A migration may finish after a rollback has dropped its service.
            (RunKind::Release, _) if !is_waiting && !self.conditions.is_down => None,
            (RunKind::Release, _) if is_waiting && self.conditions.releases != Some(run.view.revision) => {
                Some("its deploy has ended before it could start")
            }
            _ if self.conditions.stops || self.conditions.is_down => Some("its service was stopped"),
            (_, Some(job)) if is_waiting && !self.spec.service.jobs.contains_key(job) => Some("its job was removed"),
            _ => None,
        }
    }

    /// Only the hook `release` keeps its revision while it waits.
    fn queue_run(&mut self, run: &Run, step: &mut Step) {
        let owner = run.owner(&self.spec.stack.name);
        let revision = if run.view.kind == RunKind::Release { run.view.revision } else { self.spec.revision };
        if step.wanted(&owner) == 0 || revision != run.view.revision {
            self.edit_run(&run.view.id, step, |run| run.view.revision = revision);
            step.want(&owner, run.demand(self.revisions.get(&revision).unwrap_or(&self.spec)));
        }
    }

    /// When the run fails, and why.
    fn deadline(&mut self, run: &Run, step: &Step) -> Option<(Duration, String)> {
        if run.view.kind == RunKind::Command {
            let end = *self.leases.entry(run.view.id.clone()).or_insert(step.now() + LEASE);
            return Some((end, "its client has gone".to_owned()));
        }
        let Some(timeout) = run.timeout(self.spec_of_run(run)) else {
            let why = format!("its agent has been unreachable for {}", display_duration(UNREACHABLE_TIMEOUT));
            return Some((secs(run.unreachable_since?) + UNREACHABLE_TIMEOUT, why));
        };
        let launched = step.task(run.view.task.as_ref()?)?.launched?;
        let member = if run.view.kind == RunKind::Release { "hooks.timeout" } else { "the job's timeout" };
        // The record has whole seconds.
        Some((secs(launched + 1) + timeout, format!("it has timed out after {}; raise {member}", display_duration(timeout))))
    }
}
