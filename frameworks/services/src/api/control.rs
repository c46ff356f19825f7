//! Requests that change a stack without a new revision.

use mesos_driver::access::Action;
use mesos_framework::prelude::*;

use super::{checks::check_unused, conflict, effects, find, find_to_change, shares};
use crate::{
    Services,
    deployment::Phase,
    model::{ReplaceRequest, RestartRequest, ScalePlan, ScaleRequest},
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
    for service in stack.services.values() {
        check_unused(services, call, &service.spec)?;
    }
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

/// A service of a running stack that the caller may change. It is advanced before the next commit.
pub(super) fn find_service<'a>(
    services: &'a mut Services,
    call: &Call<'_>,
    stack_name: &str,
    name: &str,
) -> Result<&'a mut Service, ApiError> {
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
    services.change(&format!("{stack_name}.{name}")).ok_or_else(|| call.no_route())
}

pub(super) fn change_service(
    services: &mut Services,
    call: &Call<'_>,
    stack_name: &str,
    name: &str,
    action: &str,
    step: &mut Step,
) -> Result<(), ApiError> {
    let service = find_service(services, call, stack_name, name)?;
    // A backup that waits for a lost host must not block the way out.
    if action != "replace" || service.host_awaited_by_backup().is_none() {
        service.check_not_busy().map_err(conflict)?;
    }
    if action != "scale"
        && let Some(warning) = service.deploy_warning()
    {
        return Err(conflict(warning));
    }
    let group = format!("{stack_name}.{name}");
    if action == "scale" {
        return scale(services, call, &group, step);
    }
    let service = services.change(&group).ok_or_else(|| call.no_route())?;
    match action {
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
        service.replicas.all().get(&index).is_some_and(|replica| index < service.index_limit() || replica.run.is_some());
    let unknown = || format!("{} has no instance {index}; `mesos service ps` lists its instances", service.spec.group());
    is_active.then_some(index).ok_or_else(|| ApiError::not_found(unknown()))
}

/// What scaling to `?instances=` would do.
pub(super) fn plan_scale(services: &Services, call: &Call<'_>, stack_name: &str, name: &str) -> Result<ScalePlan, ApiError> {
    let Some(service) = find(services, call, stack_name)?.services.get(name) else {
        return Err(ApiError::not_found(format!("the stack {stack_name} has no service {name:.60?}")));
    };
    let Some(Ok(instances)) = call.query("instances").map(str::parse) else {
        return Err(ApiError::bad_request("instances: expected a number, as in ?instances=3"));
    };
    let effects = effects::of_scale(services, call, service, instances);
    let side_effects = effects.effects().iter().filter(|effect| !effect.is_named);
    Ok(ScalePlan { warnings: side_effects.map(|effect| effect.description.clone()).collect(), effects })
}

fn scale(services: &mut Services, call: &Call<'_>, group: &str, step: &mut Step) -> Result<(), ApiError> {
    let ScaleRequest { instances, force } = call.json()?;
    let service = services.service(group).ok_or_else(|| call.no_route())?;
    if service.spec.service.autoscale.is_some() {
        return Err(conflict("the service scales by itself; change min and max in its autoscale"));
    }
    if service.spec.service.is_on_every_agent() {
        return Err(conflict("the service runs on every agent; change its instances or constraints in the stack file"));
    }
    if service.spec.service.keyed && instances == 0 {
        return Err(conflict("a keyed service needs an instance for its replicas; stop it with `mesos service down`"));
    }
    let max = max_instances(&service.spec.service);
    if instances > max {
        return Err(ApiError::bad_request(format!("instances: at most {max} are allowed")));
    }
    effects::of_scale(services, call, service, instances).check(call.request)?;
    let bytes = instances.saturating_sub(service.state.count) as usize * shares::INSTANCE_BYTES;
    shares::check_bytes(services, call, &service.spec.stack.role, bytes, step)?;
    let service = services.change(group).ok_or_else(|| call.no_route())?;
    service.change(step, |state| {
        state.count = instances;
        state.skips_leaving = force;
    });
    Ok(())
}

fn replace(service: &mut Service, call: &Call<'_>, step: &mut Step) -> Result<(), ApiError> {
    let ReplaceRequest { index, destroy_data, force, start_empty } = call.json()?;
    if !service.spec.service.stateful {
        return Err(conflict("the instances of a stateless service are replaced by themselves; restart it instead"));
    }
    if service.replicas.all()[&check_index(service, index)?].is_ready() && !force {
        return Err(conflict(format!("instance {index} is ready; add --force to replace it anyway")));
    }
    if destroy_data {
        check_may_destroy(call, &service.spec.stack.role, step)?;
    } else if !start_empty && may_have_only_copy(service, index) {
        return Err(conflict(format!(
            "no other instance has been ready, so instance {index} may have the only copy of the data; bring its host back, \
             wait until another instance is ready, or add --yes to start empty and keep the old volume"
        )));
    }
    service.fail_backup(&format!("instance {index} was replaced"), step);
    service.replace(index, destroy_data, step);
    service.release_lost_volumes(index, step);
    if service.state.missing.contains(&index) {
        service.replicas.replace_unknown(index, service.spec.port_numbers().len(), step);
        service.change(step, |state| _ = state.missing.remove(&index));
    }
    Ok(())
}

/// An instance with another volume gets the data from the other instances, so one of those must have been ready.
pub(super) fn may_have_only_copy(service: &Service, index: u32) -> bool {
    let in_service = || service.replicas.all().range(..service.index_limit());
    let has_data = in_service().any(|(own, replica)| *own == index && replica.may_have_data());
    has_data && in_service().all(|(other, replica)| *other == index || replica.is_new)
}
