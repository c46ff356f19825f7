//! The effects of the requests that change a stack, and which of them need consent.

use std::net::SocketAddr;

use libprocess::collections::Collect;
use mesos_framework::{
    plan::{Action, Effect, Plan},
    prelude::*,
    workloads::Change,
};

use super::deployers;
use crate::{
    Services,
    deployment::Deployment,
    recovery,
    revision::{Revision, Spec},
    service::Service,
    stack::{Options, Security, hide_passwords},
};

/// Of making `next` the current revision, with this `number`. `set` has the options that the request sets.
pub(super) fn of_revision(
    services: &Services,
    call: &Call<'_>,
    stack: &Deployment,
    next: &Revision,
    number: u64,
    set: &Options,
    step: &Step,
) -> Plan {
    let mut plan = Plan::default();
    if let Some(current) = stack.revisions.get(&stack.state.revision) {
        plan.extend(option_changes(&current.options, &next.options));
    }
    for (name, spec) in &next.services {
        let count = stack.count_after(name, next, set);
        let existing = stack.services.get(name);
        match existing.filter(|service| !service.conditions.stops) {
            Some(running) => {
                plan.extend(update(running, spec, count));
                plan.extend(losses(&running.spec, spec));
            }
            None => plan.extend(start(existing, spec, count, step)),
        }
        if let Some(service) = existing {
            plan.extend(scale_risks(services, call, service, spec, count));
        }
        plan.extend(missing_urls(services, existing, spec));
    }
    plan.extend(exposure(call, stack, next, set));
    let omitted = stack.services.iter().filter(|(name, _)| !next.services.contains_key(*name));
    plan.extend(omitted.filter_map(|(_, service)| omission(stack, service)));
    if plan.effects().is_empty() && number != stack.state.revision {
        plan.push(Effect::named(Action::Update, stack.name(), "store the revision, which restarts no instance"));
    }
    plan
}

/// Of `mesos scale`.
pub(super) fn of_scale(services: &Services, call: &Call<'_>, service: &Service, instances: u32) -> Plan {
    let mut plan = Plan::from_iter([Change::Scale(instances).effect(&service.spec.group())]);
    plan.extend(scale_risks(services, call, service, &service.spec, instances));
    plan
}

/// What a stop or a removal does beyond that.
pub(crate) fn of_change(stack: &Deployment, change: Change) -> Option<Effect> {
    let name = stack.name();
    let destroys_data = change == Change::Remove { destroy_data: true };
    if destroys_data {
        return Some(Effect::implied(Action::DestroyData, name, format!("destroy all data of {name}")));
    }
    let tears_down = change != Change::Stop && stack.own_framework().is_some();
    tears_down.then(|| Effect::named(Action::Stop, name, format!("kill the tasks of the framework {name}")))
}

fn option_changes(before: &Options, after: &Options) -> Vec<Effect> {
    let changed = after.keys().filter(|name| before.get(*name).is_some_and(|old| *old != after[*name]));
    let [old, new] = [before, after].map(hide_passwords);
    let describe = |name: &String| format!("change the option {name} from {} to {}", old[name], new[name]);
    changed.map(|name| Effect::named(Action::Update, format!("options.{name}"), describe(name))).collect()
}

/// For a stack that begins to admit anybody on the network.
fn exposure(call: &Call<'_>, stack: &Deployment, next: &Revision, set: &Options) -> Option<Effect> {
    // A scheduler on loopback cannot reach other hosts, so its cluster is on this one.
    let is_local = call.leader.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    let is_reachable = !is_local || next.security()?.binds_all_addresses;
    let current = stack.revisions.get(&stack.state.revision);
    let was_open = current.is_some_and(|current| current.record.package == next.record.package && !current.has_auth());
    if !next.is_open() || !is_reachable || was_open {
        return None;
    }
    let name = stack.name();
    let description = format!("run {name} without authentication, so that anyone who reaches the agents can use it");
    // The user's own file or option says so already.
    if next.record.package.is_none() || set.get(Security::AUTH_OPTION).is_some_and(|value| !value.is_null()) {
        return Some(Effect::named(Action::Break, name, description));
    }
    Some(Effect::implied(Action::Break, name, description))
}

fn instances(count: u32) -> String {
    if count == 1 { "1 instance".to_owned() } else { format!("{count} instances") }
}

/// `stopped` is what the service has left behind.
fn start(stopped: Option<&Service>, spec: &Spec, count: u32, step: &Step) -> Vec<Effect> {
    let name = &spec.name;
    let kept = stopped.map_or(0, |service| service.replicas.all().range(..count).count());
    let mut descriptions = vec![match kept {
        _ if spec.service.is_on_every_agent() => format!("start {name} on every agent"),
        0 => format!("start {name} with {}", instances(count)),
        _ => format!("start {name} with {}, {kept} on their kept volumes", instances(count)),
    }];
    if kept == 0 && recovery::lost_volumes(&spec.group(), step).iter().any(|one| one.offer.role == spec.stack.role) {
        descriptions.push(format!("use the volumes that {name} had before the restore, and restart the tasks on them"));
    }
    let starts = descriptions.into_iter().map(|description| Effect::named(Action::Start, spec.group(), description));
    starts.chain(stopped.and_then(|service| lost_auth(service, spec))).collect()
}

/// An open revision needs consent if the instances may have had a password before the masters were restored.
fn lost_auth(service: &Service, next: &Spec) -> Option<Effect> {
    if !service.state.awaits_deploy || !next.is_open() {
        return None;
    }
    let description =
        format!("start {} without a password, although it may have had one before the masters' restore", next.name);
    Some(Effect::implied(Action::Break, next.group(), description))
}

fn update(running: &Service, spec: &Spec, count: u32) -> Vec<Effect> {
    let name = &spec.name;
    let mut effects = Vec::new();
    let mut add = |action, description| effects.push(Effect::named(action, spec.group(), description));
    if spec.service.is_on_every_agent() {
        if !running.spec.service.is_on_every_agent() {
            add(Action::Scale, format!("scale {name} to one instance on every agent"));
        }
    } else if count != running.state.count {
        add(Action::Scale, format!("scale {name} from {} to {}", running.instance_count(), instances(count)));
    }
    let (before, after) = (running.spec.task_members(), spec.task_members());
    let members = before.keys().chain(after.keys()).collect_set();
    let changed = Vec::from_iter(members.into_iter().filter(|key| before.get(*key) != after.get(*key)).cloned());
    if !changed.is_empty() {
        add(Action::Update, format!("update the instances of {name}, for {}", changed.join(", ")));
    } else if running.state.awaits_deploy || !running.of_unknown_revision().is_empty() {
        add(Action::Update, format!("update the instances of {name} whose revision the restored state lacks"));
    }
    if let Some(reason) = spec.describe_moved_tag(&running.spec) {
        add(Action::Update, format!("update the instances of {name}, {reason}"));
    }
    effects.extend(lost_auth(running, spec));
    effects
}

/// What a service gives up although it runs on.
fn losses(before: &Spec, after: &Spec) -> Vec<Effect> {
    let name = &after.name;
    let mut descriptions = Vec::new();
    for job in before.service.jobs.keys().filter(|job| !after.service.jobs.contains_key(*job)) {
        descriptions.push(format!("remove the job {job} of {name}"));
    }
    let kept = deployers::kept_backups(after);
    let has_scheduled_backups = before.service.backup.as_ref().is_some_and(|backup| !backup.schedule.is_empty());
    if has_scheduled_backups && kept < deployers::kept_backups(before) {
        descriptions.push(format!("delete the scheduled backups of {name} beyond the newest {kept}"));
    }
    descriptions.into_iter().map(|description| Effect::implied(Action::Remove, after.group(), description)).collect()
}

/// For a service that the next revision lacks. Under a new name, it would start without its data.
fn omission(stack: &Deployment, service: &Service) -> Option<Effect> {
    let name = &service.spec.name;
    let has_volumes = service.spec.service.volume.is_some() && !service.replicas.all().is_empty();
    let is_current = stack.revisions.get(&stack.state.revision).is_some_and(|current| current.services.contains_key(name));
    let (action, description) = match (service.index_limit() > 0, has_volumes) {
        (true, false) => (Action::Stop, format!("stop {name}")),
        (true, true) => (Action::Stop, format!("stop {name}, and leave its volumes unused")),
        (false, true) if is_current => (Action::Break, format!("leave the volumes of {name} unused")),
        (false, _) => return None,
    };
    Some(Effect::implied(action, service.spec.group(), description))
}

/// What a service with the specification `next` and this many instances would break.
fn scale_risks(services: &Services, call: &Call<'_>, service: &Service, next: &Spec, count: u32) -> Vec<Effect> {
    let group = service.spec.group();
    let mut descriptions = service.keyed_shortages(&next.service, count);
    if count == 0 && service.index_limit() > 0 {
        // A stack's own services are in the same file, so its author sees those.
        let is_affected = |other: &&Service| other.index_limit() > 0 && other.spec.stack.name != service.spec.stack.name;
        for dependent in services.dependents_of(&group).filter(is_affected) {
            let stack = services.stacks.get(&dependent.spec.stack.name);
            let is_visible = stack.is_some_and(|stack| call.approver.sees_workload(&stack.workload()));
            let name = if is_visible { dependent.spec.group() } else { "a service of another role".to_owned() };
            descriptions.push(format!("leave {name} without its dependency {group}"));
        }
    }
    descriptions.into_iter().map(|description| Effect::implied(Action::Break, &group, description)).collect()
}

/// The dependencies whose URL has a secret that the service may not use, unless it has done without them so far.
fn missing_urls(services: &Services, existing: Option<&Service>, spec: &Spec) -> Vec<Effect> {
    let role = &spec.stack.role;
    let is_new = |group: &String| existing.is_none_or(|service| !service.spec.dependencies().any(|known| known == group));
    let missing = services.client_urls(spec).filter(|(group, url)| !url.is_usable_in(role) && is_new(group));
    let describe = |group| {
        format!(
            "start {} without the URL of {group}, because the role {role} may not use its secret; to get the URL, put both \
             stacks into one role",
            spec.name
        )
    };
    missing.map(|(group, _)| Effect::implied(Action::Break, spec.group(), describe(group))).collect()
}
