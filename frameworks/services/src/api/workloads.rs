//! Stacks in the form that all frameworks share.

use std::time::Duration;

use mesos_framework::{
    prelude::{Call, Step},
    workloads::{InstanceView, Problem, SecretUse, State, WorkloadView},
};
use mesos_protocol::units::display_duration;

use super::{preview, views, visible};
use crate::{
    Services,
    deployment::{Deployment, Phase},
    model::{self, StackState, StackView},
    service::Service,
    stack::{ClientUrl, Security},
};

pub(crate) fn describe(services: &Services, call: &Call<'_>, step: &Step) -> Vec<WorkloadView> {
    // Only the response for a name has instances.
    let has_instances = call.query("name").is_some();
    let mut workloads = Vec::new();
    for stack in visible(services, call) {
        let mut view = describe_stack(services, stack, views::stack(services, stack, has_instances, step), step);
        if call.query("agent").is_some() {
            view.rollouts = preview::present_rollouts(stack);
        }
        workloads.push(view);
    }
    workloads
}

fn describe_stack(services: &Services, stack: &Deployment, summary: StackView, step: &Step) -> WorkloadView {
    let state = match summary.state {
        StackState::Starting | StackState::Updating | StackState::RollingBack => State::Deploying,
        StackState::Paused => State::Failed,
        StackState::Ready => State::Running,
        StackState::Degraded => State::Degraded,
        StackState::Stopping => State::Stopping,
        StackState::Down => State::Stopped,
    };
    let is_up = !matches!(state, State::Stopping | State::Stopped);
    let mut view = WorkloadView::new("stack", &summary.name, state);
    view.page = vec!["stacks".to_owned(), summary.name];
    view.keywords.extend(summary.package.into_iter().chain([summary.role]));
    if is_up && let Some(why) = &summary.failure {
        view.report(Problem::Failing, format!("the last update failed: {why}"));
    }
    for (service, shown) in stack.services.values().zip(summary.services) {
        view.ready += shown.ready;
        view.wanted += shown.wanted;
        if is_up
            && (shown.is_failing || summary.failure.is_some())
            && let Some(failure) = &service.last_failure
        {
            let cause = failure.message.as_deref().unwrap_or_default();
            view.report(Problem::Failing, format!("{}: a task has failed: {cause}", shown.name));
            view.failed_task = Some(failure.task.clone());
        }
        if let Some(message) = shown.message {
            let reason = format!("{}: {message}", shown.name);
            let mut owners = service.replicas.all().keys().map(|index| service.replicas.owner(*index));
            if is_up && shown.failures > 0 {
                view.report(Problem::Failing, reason);
            } else if let Some(queued) = owners.find(|owner| step.wanted(owner) > 0) {
                view.lacks_offers |= step.why_waiting(&queued).is_none();
                view.report(Problem::Waiting, reason);
            } else if state == State::Degraded || (shown.ready == 0 && should_serve_keys(stack, service)) {
                view.report(Problem::Failing, reason);
            } else if is_up && is_overdue(service, step) {
                let timeout = display_duration(service.spec.policy.timeout);
                view.report(Problem::Failing, format!("{reason}, for more than {timeout}"));
            } else {
                view.reasons.push(reason);
            }
        }
        for warning in &shown.warnings {
            view.report(Problem::Failing, format!("{}: {warning}", shown.name));
        }
        if view.failed_task.is_none() {
            view.failed_task = service.failed_job_task().cloned();
        }
        view.secrets.extend(secrets(services, service, step));
        view.instances.extend(shown.instances.into_iter().map(describe_instance));
        view.groups.push(format!("{}.{}", view.id, shown.name));
        view.keywords.push(shown.name);
    }
    if state == State::Running
        && let Some(reason) = describe_openness(stack)
    {
        view.report(Problem::Open, reason);
    }
    view
}

/// Only for a package. The program of a user's own file may have a login of its own.
fn describe_openness(stack: &Deployment) -> Option<String> {
    let current = stack.current();
    if current.record.package.is_none() || !current.is_open() {
        return None;
    }
    let name = stack.name();
    if !current.options.contains_key(Security::AUTH_OPTION) {
        return Some("it has no authentication, so anyone who reaches its ports can use it".to_owned());
    }
    Some(format!(
        "auth is off, so anyone who reaches its ports may use it; to require a password, run `mesos service down {name}` and \
         `mesos package upgrade {name} --set auth=true`"
    ))
}

/// Whether a task has not become ready in time. A first deployment has nothing to roll back to, so it goes on waiting.
fn is_overdue(service: &Service, step: &Step) -> bool {
    let unready = service.replicas.all().values().filter(|replica| replica.is_new && !replica.is_ready());
    let mut launches = unready.filter_map(|replica| step.task(&replica.run.as_ref()?.task)?.launched);
    let is_late = |launched| step.now() > Duration::from_secs(launched) + service.spec.policy.timeout;
    !service.state.backups.needs_idle_tasks() && launches.any(is_late)
}

fn secrets(services: &Services, service: &Service, step: &Step) -> Vec<SecretUse> {
    let defined = &service.spec.service;
    let urls = services.client_urls(&service.spec).map(|(_, url)| url);
    let urls = Vec::from_iter(urls.filter(|url| url.is_usable_in(&service.spec.stack.role)));
    let own = defined.secrets.values().chain(defined.secret_files.values());
    let mut uses = SecretUse::of_names(own.chain(urls.iter().filter_map(ClientUrl::secret)));
    if uses.is_empty() {
        return uses;
    }
    let runs = service.replicas.all().values().flat_map(|replica| replica.runs()).filter(|run| !run.is_stopping);
    let oldest_launch = runs.filter_map(|run| step.task(&run.task)?.launched).min();
    for used in &mut uses {
        used.group = Some(service.spec.group());
        used.oldest_launch = oldest_launch;
    }
    uses
}

/// A keyed service stays available while its instances are replaced, unless that has cost its partitions their majority.
fn should_serve_keys(stack: &Deployment, service: &Service) -> bool {
    service.spec.service.keyed && stack.state.phase == Phase::Done && service.state.backups.progress().is_none()
}

fn describe_instance(instance: model::InstanceView) -> InstanceView {
    let state = match instance.state.as_str() {
        "waiting" => State::Waiting,
        "unreachable" => State::Degraded,
        "starting" | "joining" => State::Deploying,
        "leaving" | "stopping" => State::Stopping,
        _ => State::Running,
    };
    let mut view = InstanceView::new(instance.name, state);
    view.group = Some(format!("{}.{}", instance.stack, instance.service));
    view.task = instance.task;
    view.agent = instance.agent;
    view.address = instance.address;
    view
}
