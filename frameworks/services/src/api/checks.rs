//! Checks a revision against the other stacks, and against what its own stack already runs.

use std::{collections::BTreeSet, sync::Arc};

use mesos_driver::access::Action;
use mesos_framework::prelude::*;

use super::{balancer, changes, conflict, deployers, visible};
use crate::{
    Services,
    deployment::Deployment,
    revision::{Revision, Spec},
    service::{
        calls::Purpose,
        launch::Rendered,
        members::{Dependencies, Dependency, Member, Surroundings},
    },
    stack::{Options, check_name, suggestion},
    template::{Format, Renderer},
};

const MAX_SERVICES: usize = 50;
/// The templates of a service on every agent are checked with this many instances.
const EXAMPLE_AGENTS: u32 = 3;

pub(super) fn check(services: &Services, call: &Call<'_>, stack: &Deployment, next: &Revision) -> Result<(), ApiError> {
    if !(1..=MAX_SERVICES).contains(&next.services.len()) {
        return Err(ApiError::bad_request(format!("services: a stack has 1 to {MAX_SERVICES} services")));
    }
    let checker = Checker { services, call, stack, next };
    for (name, spec) in &next.services {
        check_name("service", name).map_err(ApiError::bad_request)?;
        spec.program.validate().map_err(|why| ApiError::bad_request(format!("program: {why}")))?;
        if let Some(security) = &spec.security {
            security.validate(&spec.service).map_err(|why| ApiError::bad_request(format!("security.{why}")))?;
            if let Some(variable) = &security.authority
                && !next.services.values().any(|other| other.service.secrets.contains_key(variable))
            {
                let fix = format!("security.authority: add {variable:.60} to the secrets of the services that need it");
                return Err(ApiError::bad_request(fix));
            }
        }
        let checked = spec
            .service
            .validate(&spec.program, &spec.stack.role, &spec.constraints)
            .and_then(|()| crate::uploads::check(spec))
            .and_then(|()| checker.check_templates(spec));
        checked.map_err(|why| ApiError::bad_request(format!("services.{name}.{why}")))?;
        checker.check_labels(spec)?;
        balancer::check_claims(services, call, stack, spec)?;
        checker.check_user(spec)?;
        checker.check_for_cycle(spec)?;
        checker.check_kafka_of_events(spec)?;
        checker.check_fixed_members(spec)?;
        if spec.service.keyed {
            checker.check_only_keyed(spec)?;
        }
        if spec.service.stateful {
            deployers::rights(call).check(Action::ReserveResources, spec.stack.role.as_str())?;
        }
        if spec.service.volume.is_some() {
            deployers::rights(call).check(Action::CreateVolumes, spec.stack.role.as_str())?;
        }
    }
    for (name, service) in &stack.services {
        service.check_not_busy().map_err(conflict)?;
        if !next.services.contains_key(name) {
            check_unused(services, call, &service.spec)?;
        }
    }
    changes::check_options(stack, next)
}

/// Refuses to stop a service that another running stack depends on.
pub(super) fn check_unused(services: &Services, call: &Call<'_>, spec: &Spec) -> Result<(), ApiError> {
    let group = spec.group();
    let stacks = services.dependents_of(&group).filter_map(|dependent| services.stacks.get(&dependent.spec.stack.name));
    let Some(other) = stacks.into_iter().find(|other| other.name() != spec.stack.name && !other.is_down()) else {
        return Ok(());
    };
    let which = if call.approver.sees_workload(&other.workload()) { other.name() } else { "of another role" };
    Err(conflict(format!("the stack {which} depends on {group}; take that stack down first")))
}

struct Checker<'a> {
    services: &'a Services,
    call: &'a Call<'a>,
    stack: &'a Deployment,
    next: &'a Revision,
}

impl Checker<'_> {
    /// A service as it will be once the revision applies, with its number of instances.
    fn find(&self, group: &str) -> Option<(&Arc<Spec>, u32)> {
        let (stack, name) = group.split_once('.')?;
        if stack == self.stack.name() {
            return Some((self.next.services.get(name)?, self.stack.count_after(name, self.next, &Options::new())));
        }
        let stack = self.services.stacks.get(stack).filter(|stack| !stack.is_down())?;
        Some((stack.current().services.get(name)?, stack.services.get(name)?.state.count))
    }

    fn unknown_dependency(&self, group: &str) -> String {
        let others = visible(self.services, self.call).filter(|stack| !stack.is_down() && stack.name() != self.stack.name());
        let specs = others.flat_map(|stack| stack.current().services.values()).chain(self.next.services.values());
        let (stack, _) = group.split_once('.').unwrap_or_default();
        let known: Vec<String> = specs.filter(|spec| spec.stack.name == stack).map(|spec| spec.group()).collect();
        if known.is_empty() {
            return format!("depends_on: there is no running stack {stack:.60?}; install it first");
        }
        format!("depends_on: there is no service {group:.70?}{}", suggestion(group, known.iter().map(String::as_str)))
    }

    /// Renders every template for the first and the last instance, with made-up addresses.
    fn check_templates(&self, spec: &Spec) -> Result<(), String> {
        let examples = |spec: &Spec, count: u32| {
            let count = if spec.service.is_on_every_agent() { EXAMPLE_AGENTS } else { count.max(1) };
            Vec::from_iter((0..count).map(|index| Member::example(spec, index)))
        };
        let mut dependencies = Dependencies::new();
        for (alias, group) in &spec.service.depends_on.0 {
            let is_visible = |(other, _): &(&Arc<Spec>, u32)| {
                let stack = self.services.stacks.get(&other.stack.name);
                stack.is_none_or(|stack| self.call.approver.sees_workload(&stack.workload()))
            };
            let (other, count) = self.find(group).filter(is_visible).ok_or_else(|| self.unknown_dependency(group))?;
            dependencies.insert(alias.clone(), Dependency::new(other, examples(other, count), spec, "services"));
        }
        let members = examples(spec, self.stack.count_after(&spec.name, self.next, &Options::new()));
        let surroundings = Surroundings::new(spec, members.len() as u32, &members, &dependencies);
        let render = |surroundings: &Surroundings, member: &Member| -> Result<(), String> {
            let context = surroundings.context(member, None);
            Rendered::new(spec, &context)?;
            for (member, script) in spec.service.run_scripts() {
                Renderer::new(&context).render(&member, &script.0, Format::Shell)?;
            }
            for purpose in Purpose::ALL {
                if let Some(script) = purpose.script(spec) {
                    Renderer::new(&context).render(purpose.name(), &script.0, Format::Shell)?;
                }
            }
            Ok(())
        };
        for member in members.first().into_iter().chain(members.last()) {
            render(&surroundings, member)?;
            if let Some(alone) = surroundings.alone() {
                render(&alone, member).map_err(|why| format!("{why}; a stateless instance may be its only peer"))?;
            }
        }
        Ok(())
    }

    /// The Kafka client of `events` has no TLS, and takes its password from Kafka's URL. Kafka must be down to gain `auth` or
    /// `tls`, which needs `events` down too.
    fn check_kafka_of_events(&self, spec: &Spec) -> Result<(), ApiError> {
        if spec.package.as_deref() != Some("events") {
            return Ok(());
        }
        let dependency = spec.service.depends_on.0.iter().find(|(alias, _)| alias == "kafka");
        let Some((kafka, _)) = dependency.and_then(|(_, group)| self.find(group)) else { return Ok(()) };
        let Some(security) = &kafka.security else { return Ok(()) };
        let name = &kafka.stack.name;
        let why = match kafka.service.client_url_at("") {
            _ if security.tls.get() => "has tls, which events does not support; name a Kafka stack without it".to_owned(),
            None if security.auth.get() => {
                format!("does not give its password to dependents; run `mesos package upgrade {name}`")
            }
            Some(url) if !url.is_usable_in(&spec.stack.role) => {
                format!("has a password that the role {} may not use; put both stacks into one role", spec.stack.role)
            }
            _ => return Ok(()),
        };
        Err(conflict(format!("option kafka: the stack {name} {why}")))
    }

    fn check_labels(&self, spec: &Spec) -> Result<(), ApiError> {
        let Err(problems) = balancer::check(spec, self.call) else { return Ok(()) };
        // A stored revision may be older than this check. A rollback to it goes on, if that makes nothing worse.
        let running = self.stack.services.get(&spec.name).map(|service| &service.spec).filter(|spec| spec.is_balanced());
        let has_same_problems = |running| balancer::check(running, self.call).is_err_and(|known| known == problems);
        if self.next.record.has_succeeded && running.is_none_or(|running| has_same_problems(running)) {
            return Ok(());
        }
        Err(ApiError::bad_request(format!("services.{}.labels: {problems}", spec.name)))
    }

    fn check_user(&self, spec: &Spec) -> Result<(), ApiError> {
        let has_image_user = spec.stack.uses_image_user && !spec.program.image.is_empty();
        if !spec.service.refuses_root || spec.stack.user != "root" || has_image_user {
            return Ok(());
        }
        let place = if self.stack.revisions.is_empty() { "add" } else { "put it into a new stack, with" };
        Err(ApiError::bad_request(format!(
            "services.{}: its program refuses to run as root; {place} --user NAME for a Unix user that the agents have",
            spec.name
        )))
    }

    fn check_for_cycle(&self, spec: &Spec) -> Result<(), ApiError> {
        let (group, mut seen) = (spec.group(), BTreeSet::new());
        let mut pending = Vec::from_iter(spec.dependencies());
        while let Some(next) = pending.pop() {
            if *next == group {
                return Err(ApiError::bad_request(format!(
                    "services.{}.depends_on: the service depends on itself",
                    spec.name
                )));
            }
            if seen.insert(next) {
                pending.extend(self.find(next).into_iter().flat_map(|(other, _)| other.dependencies()));
            }
        }
        Ok(())
    }

    /// The nodes of a stack form one group, in which a keyed instance is known by its index alone. A service that the revision
    /// omits counts too, because it runs until the update has ended.
    fn check_only_keyed(&self, spec: &Spec) -> Result<(), ApiError> {
        let active =
            self.stack.services.values().filter(|service| service.index_limit() > 0 || service.replicas.has_tasks());
        let mut specs = self.next.services.values().chain(active.map(|service| &service.spec));
        match specs.find(|other| other.service.keyed && other.name != spec.name) {
            Some(other) => Err(conflict(format!(
                "services.{}.keyed: the stack already has the keyed service {:.60}; start all keyed types in that service, \
                 or use another stack",
                spec.name, other.name
            ))),
            None => Ok(()),
        }
    }

    fn check_fixed_members(&self, spec: &Spec) -> Result<(), ApiError> {
        let Some(running) = self.stack.services.get(&spec.name) else { return Ok(()) };
        let (before, after) = (running.spec.task_members(), spec.task_members());
        let fixed: &[&str] =
            if spec.service.stateful { &["keyed", "stateful", "volume", "ports"] } else { &["keyed", "stateful"] };
        let has_changed = |member: &str| match member {
            "volume" => before[member].is_null() != after[member].is_null(),
            "ports" if spec.service.keyed => !differ_only_at_the_end(&running.spec, spec),
            _ => before[member] != after[member],
        };
        let advice = if running.spec.service.keyed && spec.service.keyed {
            "add or remove only ports without a number, at the end of the list, or restore a backup into a new stack"
        } else {
            "use another name"
        };
        match fixed.iter().find(|member| has_changed(member)) {
            Some(member) => Err(conflict(format!(
                "services.{}.{member}: cannot change from {} while the service has instances or volumes; {advice}",
                spec.name, before[*member]
            ))),
            None => Ok(()),
        }
    }
}

/// Whether one revision has the other's ports, and then only some without a number. Reservations grow by those, and keep them.
fn differ_only_at_the_end(before: &Spec, after: &Spec) -> bool {
    let ports = |spec: &Spec| Vec::from_iter(spec.port_names().cloned().zip(spec.port_numbers()));
    let mut lists = [ports(before), ports(after)];
    lists.sort_by_key(Vec::len);
    let [shorter, longer] = lists;
    longer.strip_prefix(shorter.as_slice()).is_some_and(|rest| rest.iter().all(|(_, number)| *number == 0))
}
