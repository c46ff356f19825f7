//! Requests that change a stack without a new revision.

use mesos_driver::access::Action;
use mesos_framework::prelude::*;

use super::{checks::check_unused, conflict, find, find_to_change, up::INSTANCE_BYTES};
use crate::{
    Services,
    deployment::Phase,
    model::{ReplaceRequest, RestartRequest, ScaleRequest},
    service::Service,
    stack::{max_instances, suggestion},
};

/// Checks the right to destroy the volumes that the framework has made in a role.
pub(super) fn check_may_destroy(call: &Call<'_>, role: &Role, step: &Step) -> Result<(), ApiError> {
    Ok(call.approver.check_owner_in(Action::DestroyVolumes, Some(role), step.settings().principal.as_deref())?)
}

pub(crate) fn down(
    services: &mut Services,
    call: &Call<'_>,
    name: &str,
    destroys_data: bool,
    step: &mut Step,
) -> Result<(), ApiError> {
    find_to_change(services, call, name)?;
    let stack = find(services, call, name)?;
    stack.services.values().try_for_each(|service| check_unused(services, call, &service.spec))?;
    if destroys_data {
        check_may_destroy(call, &stack.state.identity.role, step)?;
    }
    let stack = find_to_change(services, call, name)?;
    if stack.state.phase != Phase::Destroying {
        stack.set_phase(if destroys_data { Phase::Destroying } else { Phase::Down }, step);
    }
    services.on_stack_changed(name);
    Ok(())
}

pub(super) fn change_service(
    services: &mut Services,
    call: &Call<'_>,
    stack_name: &str,
    name: &str,
    action: &str,
    step: &mut Step,
) -> Result<(), ApiError> {
    let stack = find_to_change(services, call, stack_name)?;
    if stack.is_down() {
        return Err(conflict(format!(
            "the stack {stack_name} is down; start it with `mesos service up --name {stack_name}`"
        )));
    }
    let known = &stack.current().services;
    if !known.contains_key(name) {
        let advice = suggestion(name, known.keys().map(String::as_str));
        return Err(ApiError::not_found(format!("the stack {stack_name} has no service {name:.60?}{advice}")));
    }
    let group = format!("{stack_name}.{name}");
    let service = services.change(&group).ok_or_else(|| call.no_route())?;
    match action {
        "scale" => scale(service, call.json()?, step),
        "replace" => replace(service, call, step),
        "restart" => {
            let request = if call.request.body.is_empty() { RestartRequest::default() } else { call.json()? };
            match request.index {
                Some(index) => service.replicas.restart(check_index(service, index)?, step),
                None => {
                    service.change(step, |state| state.restarts += 1);
                    services.review(&group, step);
                }
            }
            Ok(())
        }
        _ => Err(call.no_route()),
    }
}

fn check_index(service: &Service, index: u32) -> Result<u32, ApiError> {
    let is_active =
        service.replicas.all().get(&index).is_some_and(|replica| index < service.wanted() || replica.run.is_some());
    let unknown = || format!("{} has no instance {index}; `mesos service ps` lists its instances", service.spec.group());
    is_active.then_some(index).ok_or_else(|| ApiError::not_found(unknown()))
}

fn scale(service: &mut Service, ScaleRequest { instances, force }: ScaleRequest, step: &mut Step) -> Result<(), ApiError> {
    if service.spec.service.autoscale.is_some() {
        return Err(conflict("the service scales by itself; change min and max in its autoscale"));
    }
    let max = max_instances(&service.spec.service);
    if instances > max {
        return Err(ApiError::bad_request(format!("instances: at most {max} are allowed")));
    }
    step.check_capacity(instances.saturating_sub(service.state.count) as usize * INSTANCE_BYTES)?;
    service.change(step, |state| (state.count, state.skips_leaving) = (instances, force));
    Ok(())
}

fn replace(service: &mut Service, call: &Call<'_>, step: &mut Step) -> Result<(), ApiError> {
    let ReplaceRequest { index, destroy_data, force } = call.json()?;
    if !service.spec.service.stateful {
        return Err(conflict("the instances of a stateless service are replaced by themselves; restart it instead"));
    }
    if service.replicas.all()[&check_index(service, index)?].is_ready() && !force {
        return Err(conflict(format!("instance {index} is ready; add --force to replace it anyway")));
    }
    if destroy_data {
        check_may_destroy(call, &service.spec.stack.role, step)?;
    }
    service.replicas.replace(index, destroy_data, step);
    Ok(())
}
