//! Describes stacks, services and instances.

use std::time::Duration;

use mesos_framework::{prelude::*, replicas::Replica};
use wildmatch::WildMatch;

use super::{secrets, visible};
use crate::{
    Services,
    deployment::{Deployment, Phase},
    model::{InstanceView, RevisionView, RunKind, ServiceView, StackState, StackView},
    service::{Service, members::Member},
    stack::{Time, hide_passwords},
};

/// A response between nodes has at most a few MiB.
const MAX_INSTANCES: usize = 5000;
/// Covers the time until a scheduler has noticed a timeout, and an instance has stopped.
const STALL_MARGIN: Duration = Duration::from_secs(15);

pub(crate) fn stack(services: &Services, stack: &Deployment, has_instances: bool, step: &Step) -> StackView {
    let (current, identity) = (stack.current(), &stack.state.identity);
    let revisions = stack.revisions.iter().map(|(number, revision)| RevisionView {
        revision: *number,
        created: revision.record.created,
        author: revision.record.author.clone(),
        succeeded: revision.record.has_succeeded,
        rejected: revision.record.is_rejected,
    });
    let mut remaining = if has_instances { MAX_INSTANCES } else { 0 };
    let describe = |one| {
        let view = service(services, stack, one, remaining, step);
        remaining -= view.instances.len();
        view
    };
    StackView {
        name: identity.name.clone(),
        state: state(stack, step),
        failure: stack.state.failure.clone(),
        role: identity.role.to_string(),
        user: identity.user.clone(),
        revision: stack.state.revision,
        package: current.record.package.clone(),
        version: current.package.as_ref().map(|package| package.version.clone()),
        options: hide_passwords(&current.options),
        revisions: revisions.collect(),
        stall_timeout: stall_timeout(stack).map(|timeout| timeout.as_secs()),
        services: stack.services.values().map(describe).collect(),
    }
}

/// The longest time that one step of a change may take, so that the scheduler fails an update before a command gives up.
fn stall_timeout(stack: &Deployment) -> Option<Duration> {
    let mut longest = Duration::ZERO;
    for service in stack.services.values() {
        if service.check_not_busy().is_err() {
            return None;
        }
        // Only the scheduler can tell how long this hook may take.
        if service.active_runs(RunKind::Release).any(|run| run.view.started.is_some()) {
            return None;
        }
        let (policy, hooks) = (&service.spec.policy, &service.spec.service.hooks);
        let mut step = policy.timeout + policy.watch + STALL_MARGIN;
        if policy.canaries > 0 {
            step += policy.canary_watch;
        }
        if [&hooks.release, &hooks.join, &hooks.leave, &hooks.reload, &hooks.updated].iter().any(|hook| hook.is_some()) {
            step += Time::or(hooks.timeout, 600);
        }
        longest = longest.max(step);
    }
    Some(longest)
}

fn state(stack: &Deployment, step: &Step) -> StackState {
    let is_changing = |service: &Service| {
        let is_in_place = |(index, replica): (&u32, &Replica)| {
            if *index < service.index_limit() {
                replica.unreachable().is_some() || (replica.is_current(service.version) && replica.is_steady())
            } else {
                replica.run.is_none()
            }
        };
        let is_busy = service.check_not_busy().is_err() || service.awaits_updated_hook();
        is_busy || service.is_settling || service.is_reloading() || !service.replicas.all().iter().all(is_in_place)
    };
    match stack.state.phase {
        Phase::Down if !stack.is_being_removed() && !stack.services.values().any(Service::has_tasks) => StackState::Down,
        Phase::Down | Phase::Destroying => StackState::Stopping,
        _ if stack.services.values().any(Service::needs_restore) => StackState::Degraded,
        Phase::RollingOut if stack.state.fallback.is_none() => StackState::Starting,
        Phase::RollingOut => StackState::Updating,
        Phase::RollingBack => StackState::RollingBack,
        Phase::Paused => StackState::Paused,
        Phase::Done if stack.services.values().any(|service| service.stalled_restart(step).is_some()) => {
            StackState::Degraded
        }
        Phase::Done if stack.services.values().any(|service| service.move_progress().is_some()) => StackState::Updating,
        Phase::Done if stack.services.values().all(Service::is_settled) => StackState::Ready,
        Phase::Done if stack.services.values().any(is_changing) => StackState::Updating,
        Phase::Done => StackState::Degraded,
    }
}

/// The replicas that are in service or have tasks.
fn active(service: &Service) -> impl Iterator<Item = (u32, &Replica)> {
    let all = service.replicas.all().iter().map(|(index, replica)| (*index, replica));
    all.filter(|(index, replica)| *index < service.index_limit() || replica.runs().next().is_some() || replica.is_leaving)
}

fn service(services: &Services, stack: &Deployment, service: &Service, max_instances: usize, step: &Step) -> ServiceView {
    let in_service = || service.replicas.all().range(..service.index_limit()).map(|(_, replica)| replica);
    let hook_failures =
        |replica: &Replica| replica.run.as_ref().and_then(|run| service.calls.failure(&run.task)).map(|(n, _)| n);
    let first_message = active(service).find_map(|(index, replica)| {
        message(service, index, replica, step).map(|message| format!("instance {index}: {message}"))
    });
    let awaited = if service.has_converged || service.conditions.stops { None } else { services.awaited(&service.spec) };
    let unready = || {
        let (index, _) = active(service).find(|(index, replica)| *index < service.index_limit() && !replica.is_ready())?;
        let has_secrets = service.spec.security.as_ref().is_some_and(|security| security.auth.get() || security.tls.get());
        let is_restarting =
            in_service().any(|replica| replica.version == service.version && !replica.is_current(service.version));
        let advice =
            if has_secrets && is_restarting { "; a changed password needs `mesos service down` and `up`" } else { "" };
        Some(format!("waiting for instance {index} to be ready{advice}"))
    };
    let incomplete = service.replicas.why_incomplete(step).map(str::to_owned);
    let name = &service.spec.name;
    let release =
        stack.state.release.as_ref().filter(|release| release.failure.as_ref().is_some_and(|(own, _)| own == name));
    let release_failures = release.map_or(0, |release| release.failures);
    let release_progress = services.release_progress(stack, name, step);
    let mut warnings = service.warnings(step);
    if stack.releases().is_some() && services.is_release_late(stack, &service.spec, step) {
        warnings.extend(release_progress.clone());
    }
    // A service that waits for another's hook has nothing to say.
    let own_message = first_message.or(incomplete).or(awaited.map(|group| format!("waiting for {group}"))).or_else(unready);
    let own_message = if service.conditions.is_unreleased { None } else { own_message };
    let own_message = own_message.or_else(|| removal_message(stack, name));
    ServiceView {
        name: service.spec.name.clone(),
        stateful: service.spec.service.stateful,
        actors: service.spec.service.actors,
        scheduler: service.spec.service.scheduler,
        framework: service.spec.service.framework,
        teardown: service.spec.service.teardown,
        keyed: service.spec.service.keyed,
        every_agent: service.spec.service.is_on_every_agent(),
        wanted: service.instance_count(),
        ready: in_service().filter(|replica| replica.is_ready()).count() as u32,
        current: in_service().filter(|replica| replica.is_current(service.version) && !replica.is_deferred()).count() as u32,
        failures: active(service)
            .map(|(_, replica)| replica.failures.max(hook_failures(replica).unwrap_or(0)))
            .fold(release_failures, u32::max),
        is_failing: release_failures > 0 || service.is_failing(step),
        message: service.backup_progress().or(service.move_progress()).or(release_progress).or(own_message),
        ports: service.spec.port_names().cloned().collect(),
        dependencies: service.spec.dependencies().cloned().collect(),
        dns: service.spec.dns_name(&services.name),
        needs_restore: service.needs_restore(),
        awaits_lost_data: service.awaits_lost_data(),
        warnings,
        last_move: service.move_view(),
        backups: if max_instances > 0 { service.state.backups.views() } else { Vec::new() },
        credentials: secrets::credentials(&service.spec),
        instances: active(service)
            .take(max_instances)
            .map(|(index, replica)| instance(service, index, replica, step))
            .collect(),
    }
}

/// Only one service shows what a removal waits for: the owner of the volume that the message names, or else the first.
fn removal_message(stack: &Deployment, name: &str) -> Option<String> {
    let message = stack.removal.message.as_ref()?;
    let is_named = |service: &&String| message.contains(&format!(" {}.{service}.", stack.state.identity.name));
    let shown_by = stack.services.keys().find(is_named).or(stack.services.keys().next())?;
    (shown_by == name).then(|| message.clone())
}

fn message(service: &Service, index: u32, replica: &Replica, step: &Step) -> Option<String> {
    if let Some(message) = service.search.messages.get(&index) {
        return Some(message.clone());
    }
    if service.state.awaits_deploy && replica.run.is_none() {
        return service.deploy_warning();
    }
    if service.conditions.is_unreleased && replica.run.is_none() {
        return Some("waiting for the hook release".to_owned());
    }
    if service.move_view().is_some_and(|view| view.index == index && view.progress.is_some()) {
        return service.move_progress();
    }
    if let Some(run) = replica.unreachable()
        && !replica.is_ready()
    {
        let host = run.site.location.hostname();
        let next = match step.why_waiting(&service.replicas.owner(index)) {
            _ if replica.may_have_data() => "if that host is lost for good, replace the instance",
            Some(why) => why,
            None => "it is kept until it returns or is replaced",
        };
        return Some(format!("{host} is unreachable, and the task may still run there; {next}"));
    }
    let Some(run) = &replica.run else {
        let owner = service.replicas.owner(index);
        let no_offer = match service.replicas.assigned_agent(index, step) {
            Some((_, hostname)) => format!("waiting for {hostname} to offer resources"),
            None => "waiting for offers".to_owned(),
        };
        let waiting = step.why_waiting(&owner).or((step.wanted(&owner) > 0).then_some(no_offer.as_str()));
        let failure = if replica.failures > 0 { replica.message.as_deref() } else { None };
        return failure.or(waiting).or(replica.message.as_deref()).map(str::to_owned);
    };
    if let Some(progress) = service.installations.progress(&run.task) {
        return Some(progress);
    }
    if service.state.backups.needs_idle_tasks() {
        return service.state.backups.progress().or_else(|| Some("stopped until a restore succeeds".to_owned()));
    }
    if service.calls.is_silent(&run.task) {
        return Some("its agent does not answer, so no other instance is stopped".to_owned());
    }
    let reported = service.calls.failure(&run.task).map(|(_, why)| why).or(service.calls.keyed_wait(&run.task));
    let failure = reported.map(str::to_owned).or_else(|| replica.message.clone());
    let is_unready = run.is_running && !run.is_stopping && !run.is_up();
    let described = &service.spec_of(run.version).service;
    if failure.is_none() && is_unready && described.scheduler && described.has_node_check() {
        return Some("waiting until one of its schedulers leads; if this lasts, `mesos logs --stderr` shows why".to_owned());
    }
    if failure.is_none() && is_unready && (described.keyed || described.has_node_check()) {
        let library = if described.keyed { "mesos_keyed" } else { "mesos_task" };
        return Some(format!(
            "waiting for its program to serve actors with {library}; if this lasts, it may be frozen or blocking its thread"
        ));
    }
    // The instance is shown with its old task, which is ready.
    if failure.is_none() && is_unready && replica.old.is_some() {
        return Some(format!("waiting for its new task {} to be ready", run.task));
    }
    failure
}

fn instance(service: &Service, index: u32, replica: &Replica, step: &Step) -> InstanceView {
    // While a replacement starts, the old task is the one that serves.
    let run = replica.runs().find(|run| run.is_up()).or(replica.runs().next());
    let state = match run {
        None => "waiting",
        Some(run) if run.is_stopping => "stopping",
        Some(run) if replica.unreachable().is_some_and(|kept| kept.task == run.task) => "unreachable",
        Some(run) if !run.is_running => "starting",
        Some(_) if replica.is_leaving => "leaving",
        Some(_) if !replica.has_joined => "joining",
        Some(_) if replica.is_ready() => "ready",
        Some(_) => "running",
    };
    let site = run.map(|run| &run.site).or(replica.home.as_ref().map(|home| &home.site));
    let spec = service.spec_of(run.map_or(replica.version, |run| run.version));
    let member = site.map(|site| Member::at(spec, index, site));
    let agent = site.map(|site| (&site.agent, site.location.hostname())).or(service.replicas.assigned_agent(index, step));
    InstanceView {
        name: format!("{}-{index}", spec.group()),
        stack: spec.stack.name.clone(),
        service: spec.name.clone(),
        index,
        state: state.to_owned(),
        role: run.and_then(|run| service.calls.role(&run.task)),
        program: run.and_then(|run| spec.program.view(service.calls.program(&run.task))),
        address: member.as_ref().and_then(|member| member.first_address().cloned()),
        addresses: member.map(|member| member.addresses).unwrap_or_default(),
        agent: agent.map(|(id, _)| id.clone()),
        hostname: agent.map(|(_, hostname)| hostname.to_owned()),
        task: run.map(|run| run.task.clone()).or(replica.last_task.clone()),
        failed_task: if replica.failures > 0 { replica.last_task.clone() } else { None },
        restarts: replica.restarts,
        message: message(service, index, replica, step),
    }
}

/// The instances whose stack, service or own name matches the query's pattern.
pub(super) fn instances(services: &Services, call: &Call<'_>, step: &Step) -> Result<Vec<InstanceView>, ApiError> {
    let pattern = call.query("pattern").unwrap_or("*");
    if pattern.len() > 100 {
        return Err(ApiError::bad_request("pattern: at most 100 bytes are allowed"));
    }
    let (pattern, mut found) = (WildMatch::new(pattern), Vec::new());
    for service in visible(services, call).flat_map(|stack| stack.services.values()) {
        let group = service.spec.group();
        let matches_all = pattern.matches(&service.spec.stack.name) || pattern.matches(&group);
        let matching = active(service).filter(|(index, _)| matches_all || pattern.matches(&format!("{group}-{index}")));
        found.extend(matching.map(|(index, replica)| instance(service, index, replica, step)));
        if found.len() > MAX_INSTANCES {
            return Err(ApiError::new(413, format!("more than {MAX_INSTANCES} instances match; use a narrower pattern")));
        }
    }
    Ok(found)
}

pub(super) fn source(stack: &Deployment, call: &Call<'_>) -> Result<Response, ApiError> {
    let number = call.query("revision").map_or(Some(stack.state.revision), |number| number.parse().ok());
    let revision = number.and_then(|number| stack.revisions.get(&number));
    Ok(Response::text(revision.ok_or_else(|| ApiError::not_found("there is no such revision"))?.record.source.clone()))
}
