//! Starts the [runs](crate::service::runs) that wait for other services, and records those that have ended.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use mesos_framework::{history::Retention, prelude::*};
use mesos_protocol::units::display_duration;

use super::Services;
use crate::{
    deployment::Deployment,
    model::{RunKind, Size},
    revision::Spec,
    service::{
        Service,
        runs::{Run, history_name},
    },
};

/// For each hook and job, and for each service's commands.
pub(super) const RETENTION: Retention = Retention::new(10, 4 << 20, Duration::from_hours(400 * 24));
/// The start of the key of a stack's timer.
pub(super) const RELEASE_TIMER: &str = "release:";
const RELEASE_INTERVAL: Duration = secs(1);

impl Services {
    /// A dependency that cannot serve a run now.
    fn unusable_dependency<'a>(&self, spec: &'a Spec) -> Option<&'a String> {
        spec.dependencies().find(|group| !self.service(group).is_some_and(Service::can_serve_runs))
    }

    pub(super) fn start_due_jobs(&mut self, group: &str, step: &mut Step) {
        let Some(service) = self.service(group) else { return };
        let due = service.due_jobs(step);
        if due.is_empty() || service.conditions.is_unreleased || self.unusable_dependency(&service.spec).is_some() {
            return;
        }
        let Some(service) = self.change(group) else { return };
        for name in due {
            service.start_job(&name, None, step);
        }
    }

    pub(super) fn record_ended_runs(&mut self, group: &str, step: &mut Step) {
        let Some((stack_name, name)) = group.split_once('.') else { return };
        let Some(stack) = self.stacks.get_mut(stack_name) else { return };
        let ended = stack.services.get_mut(name).map(|service| std::mem::take(&mut service.ended_runs));
        for (run, ending) in ended.unwrap_or_default() {
            if run.view.kind == RunKind::Release {
                stack.on_release_ended(&run, &ending, step);
            }
            let id = run.view.id.clone();
            let added = self.history.add_for(step, &stack.state.identity.role, &run.name(stack_name), &id, run);
            if let Err(cause) = added {
                tracing::warn!(%cause, "cannot add a run to the history");
            }
        }
    }

    /// Those that have ended and the active ones, oldest first.
    pub(crate) fn runs_of<'a>(&'a self, stack: &'a Deployment) -> Vec<&'a Run> {
        let mut names = BTreeSet::new();
        for spec in stack.revisions.values().flat_map(|revision| revision.services.values()) {
            names
                .extend([RunKind::Release, RunKind::Command].map(|kind| history_name(stack.name(), &spec.name, kind, None)));
            names
                .extend(spec.service.jobs.keys().map(|job| history_name(stack.name(), &spec.name, RunKind::Job, Some(job))));
        }
        let mut runs = Vec::from_iter(names.iter().flat_map(|name| self.history.of(name).rev()));
        runs.extend(stack.services.values().flat_map(|service| &service.state.runs.active));
        runs.sort_by_key(|run| run.view.requested);
        runs
    }

    pub(super) fn forget_runs(&mut self, stack: &str, step: &mut Step) {
        let prefix = format!("{stack}.");
        for owner in Vec::from_iter(self.history.owners().filter(|owner| owner.starts_with(&prefix)).map(str::to_owned)) {
            self.history.forget(&owner, step);
        }
    }

    /// A dependency of a hook whose own hook comes first, that is being updated, or that cannot serve.
    fn awaited_by_hook<'a>(&self, stack: &Deployment, spec: &'a Spec) -> Option<&'a String> {
        let is_unreleased = |group: &&String| stack.unreleased().any(|other| other.group() == **group);
        spec.dependencies().find(is_unreleased).or_else(|| self.awaited(spec)).or_else(|| self.unusable_dependency(spec))
    }

    /// What a service's hook does or waits for, until it has succeeded.
    pub(crate) fn release_progress(&self, stack: &Deployment, name: &str, step: &Step) -> Option<String> {
        let release = stack.state.release.as_ref()?;
        let spec = stack.unreleased().find(|spec| spec.name == name);
        if let Some(run) = stack.release_run().filter(|run| run.view.service == name) {
            let progress = run.progress(stack.name(), step);
            if run.view.revision != stack.state.revision {
                return Some(format!("waiting for the hook release of revision {}, which is {progress}", run.view.revision));
            }
            return Some(format!("the hook release is {progress}"));
        }
        if let Some((_, why)) = release.failure.as_ref().filter(|(service, _)| service == name) {
            return Some(why.clone());
        }
        Some(format!("the hook release waits for {}", self.awaited_by_hook(stack, spec?)?))
    }

    /// Whether a hook has waited for longer than an update may.
    pub(crate) fn is_release_late(&self, stack: &Deployment, spec: &Spec, step: &Step) -> bool {
        let is_waiting = stack.release_run().is_none_or(|run| run.view.task.is_none());
        is_waiting
            && stack.state.release.as_ref().is_some_and(|release| step.now() > secs(release.due) + spec.policy.timeout)
    }

    /// Runs a deploy's hooks one at a time, and then lets its update begin.
    pub(super) fn advance_release(&mut self, name: &str, step: &mut Step) {
        let Some(stack) = self.stacks.get(name).filter(|stack| stack.releases().is_some()) else { return };
        step.wake_at(format!("{RELEASE_TIMER}{name}"), step.now() + RELEASE_INTERVAL);
        let unreleased = Vec::from_iter(stack.unreleased().cloned());
        let ready = unreleased.iter().find(|spec| self.awaited_by_hook(stack, spec).is_none());
        let is_idle = stack.release_run().is_none();
        let is_due = stack.state.release.as_ref().is_some_and(|release| secs(release.due) <= step.now());

        if let Some(spec) = ready.or(unreleased.first())
            && stack.state.fallback.is_some()
            && self.is_release_late(stack, spec, step)
        {
            let cause = self.release_progress(stack, &spec.name, step).unwrap_or_default();
            let why = format!("the hook release has not started within {}; {cause}", display_duration(spec.policy.timeout));
            self.edit_stack(name, |stack| stack.give_up_release(&spec.name, why, step));
        } else if !is_idle {
            // The timer comes again.
        } else if unreleased.is_empty() {
            self.edit_stack(name, |stack| stack.end_release(step));
        } else if let Some(spec) = ready {
            if is_due && let Some(service) = self.change(&spec.group()) {
                service.start_run(RunKind::Release, None, spec.revision, spec.author.clone(), Size::default(), step);
            }
        } else {
            for needed in held_dependencies(stack, unreleased) {
                self.edit_stack(name, |stack| stack.free(&needed, step));
            }
        }
    }

    fn edit_stack(&mut self, name: &str, edit: impl FnOnce(&mut Deployment)) {
        if let Some(stack) = self.stacks.get_mut(name) {
            edit(stack);
        }
        self.on_stack_changed(name);
    }
}

/// The held services that these hooks need, and that would never serve as they are: they are new, or no instance is ready.
fn held_dependencies(stack: &Deployment, unreleased: Vec<Arc<Spec>>) -> Vec<String> {
    let mut seen = BTreeSet::from_iter(unreleased.iter().map(|spec| spec.name.clone()));
    let mut pending = unreleased;
    let mut needed = Vec::new();
    while let Some(spec) = pending.pop() {
        for (_, name) in
            spec.dependencies().filter_map(|group| group.split_once('.')).filter(|(own, _)| *own == stack.name())
        {
            let Some((service, next)) = stack.services.get(name).zip(stack.current().services.get(name)) else { continue };
            let hold = stack.hold_of(name);
            if (hold.is_some() && service.can_serve_runs()) || !seen.insert(name.to_owned()) {
                continue;
            }
            if hold.is_some() {
                needed.push(name.to_owned());
            }
            pending.push(next.clone());
        }
    }
    needed
}
