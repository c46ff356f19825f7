//! Lists, adopts and destroys volumes.

use mesos_driver::access::Workload;
use mesos_framework::{prelude::*, replicas::Replicas, volumes::Unknown};
use serde_json::{Value, json};

use super::{
    conflict,
    control::{check_may_destroy, may_have_only_copy},
    find_to_change, visible,
};
use crate::{
    Services,
    deployment::Phase,
    model::VolumeView,
    recovery::{lost_volumes_with_prefix, parse},
};

/// Whose data an unknown volume holds is not known. It is that of its stack if that exists, and otherwise of any user.
fn workload<'a>(services: &'a Services, unknown: &'a Unknown) -> Workload<'a> {
    let stack = parse(&unknown.reserved.owner).and_then(|(stack, ..)| services.stacks.get(stack));
    let stack = stack.filter(|stack| stack.state.identity.role == unknown.offer.role);
    stack.map_or(Workload::new(&unknown.offer.role, ""), |stack| stack.workload())
}

fn find_unknown(services: &Services, call: &Call<'_>, id: &str, step: &Step) -> Result<Unknown, ApiError> {
    let unknown = step.unknown_volumes().into_iter().find(|unknown| unknown.reserved.owner == id);
    let unknown = unknown.filter(|unknown| call.approver.sees_workload(&workload(services, unknown)));
    let why = || format!("there is no unknown volume {id:.100?}; `mesos service volumes` lists the volumes");
    unknown.ok_or_else(|| ApiError::not_found(why()))
}

pub(super) fn list(services: &Services, call: &Call<'_>, step: &Step) -> Vec<VolumeView> {
    let mut volumes = Vec::new();
    for service in visible(services, call).flat_map(|stack| stack.services.values()) {
        for (index, replica) in service.replicas.all() {
            let Some((home, size)) = replica.home.as_ref().and_then(|home| Some((home, home.volume?))) else { continue };
            volumes.push(VolumeView {
                id: home.id.clone(),
                state: if *index < service.index_limit() || replica.run.is_some() { "used" } else { "kept" }.to_owned(),
                role: home.role.to_string(),
                hostname: home.site.location.hostname().to_owned(),
                agent: home.site.agent.clone(),
                size,
            });
        }
    }
    for unknown in step.unknown_volumes().iter().filter(|unknown| call.approver.sees_workload(&workload(services, unknown)))
    {
        volumes.push(VolumeView {
            id: unknown.reserved.owner.clone(),
            state: "unknown".to_owned(),
            role: unknown.offer.role.to_string(),
            hostname: unknown.offer.hostname.clone(),
            agent: unknown.offer.agent_id.clone(),
            size: unknown.reserved.volume_size(),
        });
    }
    volumes
}

/// The visible lost volumes, each with what to do about it.
pub(super) fn lost(services: &Services, call: &Call<'_>, step: &Step) -> Vec<Value> {
    let describe = |volume: &Unknown| {
        let id = &volume.reserved.owner;
        let name = parse(id).map_or("", |(stack, ..)| stack);
        let advice = match services.stacks.get(name) {
            None => format!("install or start the stack {name} again, with the options that it had"),
            Some(stack) if stack.state.identity.role != volume.offer.role => {
                format!("another role now has the name {name}; ask an administrator to free it, and start the stack again")
            }
            Some(_) => format!("run `mesos service volumes adopt {id}`"),
        };
        json!({ "id": id, "tasks": volume.tasks, "advice": advice })
    };
    let volumes = lost_volumes_with_prefix("", step);
    volumes.iter().filter(|volume| call.approver.sees_workload(&workload(services, volume))).map(describe).collect()
}

pub(super) fn adopt(services: &mut Services, call: &Call<'_>, id: &str, step: &mut Step) -> Result<(), ApiError> {
    if let Some((stack, name, index)) = parse(id)
        && owned(services, call, id, step).is_some()
    {
        find_to_change(services, call, stack)?;
        if let Some(service) = services.change(&format!("{stack}.{name}")) {
            service.release_lost_volumes(index, step);
        }
        return Ok(());
    }
    let unknown = find_unknown(services, call, id, step)?;
    let (stack, name, index) = parse(id).ok_or_else(|| conflict("the volume's id names no instance"))?;
    let group = format!("{stack}.{name}");
    let role = &unknown.offer.role;
    let advice = "install or start its stack with the options that it had";
    let missing = || conflict(format!("there is no service {group} with a volume in the role {role}; {advice}"));
    let fits = |service: &crate::service::Service| service.spec.service.volume.is_some() && service.spec.stack.role == *role;
    if !services.service(&group).is_some_and(fits) {
        return Err(missing());
    }
    if unknown.reserved.volume_ids().is_empty() {
        return Err(conflict("the reservation has no volume; destroy it instead"));
    }
    let refusal = |why| conflict(format!("cannot adopt the volume: {why}"));
    let deployment = find_to_change(services, call, stack)?;
    if deployment.state.phase == Phase::Destroying {
        return Err(conflict(format!("the stack {stack} is being destroyed; wait until it is gone")));
    }
    if !deployment.state.identity.matches(&unknown) {
        if !deployment.is_down() || deployment.services.values().any(|service| service.replicas.has_tasks()) {
            return Err(conflict(format!(
                "the volume is from another stack with this name, so the running instances would overwrite its data. Run \
                 `mesos service down {stack} --wait`, adopt it again, and run `mesos service up --name {stack}`"
            )));
        }
        Replicas::ports_of(&unknown, &deployment.services[name].spec.port_numbers())
            .map_err(|error| refusal(error.to_string()))?;
        deployment.switch_to_data_of(&unknown, step);
        services.on_stack_changed(stack);
    } else if !deployment.is_down()
        && !step.is_lost(&unknown)
        && unknown.reserved.data_set().is_some()
        && may_have_only_copy(&deployment.services[name], index)
    {
        return Err(conflict(format!(
            "no other instance has been ready, so instance {index} may have the only copy of the newer data; to go back to the \
             older data, run `mesos service down {stack} --wait` first"
        )));
    }
    services.change(&group).ok_or_else(missing)?.adopt(index, &unknown, step).map_err(refusal)
}

/// A visible volume that an instance owns.
fn owned(services: &Services, call: &Call<'_>, id: &str, step: &Step) -> Option<VolumeView> {
    list(services, call, step).into_iter().find(|volume| volume.id == id && volume.state != "unknown")
}

pub(super) fn destroy(services: &mut Services, call: &Call<'_>, id: &str, step: &mut Step) -> Result<(), ApiError> {
    let Some((volume, (stack, name, index))) = owned(services, call, id, step).zip(parse(id)) else {
        let unknown = find_unknown(services, call, id, step)?;
        if let Err(denied) = call.approver.check_workload(&workload(services, &unknown)) {
            // The usual advice would be a grant to run tasks as any user.
            return Err(match parse(id).filter(|(stack, ..)| !services.stacks.contains_key(*stack)) {
                Some((stack, ..)) => ApiError::new(
                    403,
                    format!(
                        "you are not authorized to destroy this volume, since its stack is gone and its data may be any user's; \
                         ask an administrator, or if the stack {stack} was yours, start it again first"
                    ),
                ),
                None => denied.into(),
            });
        }
        check_may_destroy(call, &unknown.offer.role, step)?;
        step.destroy_volume(id, &unknown.offer.role);
        // An instance may have been waiting for this decision.
        if let Some((stack, name, _)) = parse(id)
            && let Some(service) = services.change(&format!("{stack}.{name}"))
        {
            service.change(step, |state| _ = state.replaced_volumes.remove(id));
        }
        return Ok(());
    };
    check_may_destroy(call, &find_to_change(services, call, stack)?.state.identity.role, step)?;
    if volume.state == "used" {
        return Err(conflict("the volume is in use; scale its service down, or replace the instance with --destroy-data"));
    }
    if let Some(service) = services.change(&format!("{stack}.{name}")) {
        service.replicas.replace(index, true, step);
    }
    Ok(())
}
