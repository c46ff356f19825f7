//! Lists, adopts and destroys volumes.

use mesos_driver::access::Workload;
use mesos_framework::{prelude::*, volumes::Unknown};
use mesos_protocol::resources::Name;

use super::{conflict, control::check_may_destroy, find_to_change, visible};
use crate::{Services, model::VolumeView};

/// The stack, the service and the index that a volume was made for.
fn parse(id: &str) -> Option<(&str, &str, u32)> {
    let [stack, service, index, _] = id.split('.').collect::<Vec<_>>()[..] else { return None };
    Some((stack, service, index.parse().ok()?))
}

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
    let unknown = unknown.ok_or_else(|| ApiError::not_found(why()))?;
    call.approver.check_workload(&workload(services, &unknown))?;
    Ok(unknown)
}

pub(super) fn list(services: &Services, call: &Call<'_>, step: &Step) -> Vec<VolumeView> {
    let mut volumes = Vec::new();
    for service in visible(services, call).flat_map(|stack| stack.services.values()) {
        for (index, replica) in service.replicas.all() {
            let Some((home, size)) = replica.home.as_ref().and_then(|home| Some((home, home.volume?))) else { continue };
            volumes.push(VolumeView {
                id: home.id.clone(),
                state: if *index < service.wanted() || replica.run.is_some() { "used" } else { "kept" }.to_owned(),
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
            size: unknown.reserved.resources.persistent_volumes().scalar(&Name::DISK).map_or(0.0, |size| size.as_f64()),
        });
    }
    volumes
}

pub(super) fn adopt(services: &mut Services, call: &Call<'_>, id: &str, step: &mut Step) -> Result<(), ApiError> {
    let unknown = find_unknown(services, call, id, step)?;
    let (stack, name, index) = parse(id).ok_or_else(|| conflict("the volume's id names no instance"))?;
    let group = format!("{stack}.{name}");
    let role = &unknown.offer.role;
    let missing = || conflict(format!("there is no service {group} with a volume in the role {role}; start it first"));
    let fits = |service: &crate::service::Service| service.spec.service.volume.is_some() && service.spec.stack.role == *role;
    if !services.service(&group).is_some_and(fits) {
        return Err(missing());
    }
    if unknown.reserved.volume_ids().is_empty() {
        return Err(conflict("the reservation has no volume; destroy it instead"));
    }
    let service = services.change(&group).ok_or_else(missing)?;
    let adopted = service.replicas.adopt(index, &unknown, &service.spec.port_numbers(), step);
    adopted.map_err(|why| conflict(format!("cannot adopt the volume: {why}")))
}

pub(super) fn destroy(services: &mut Services, call: &Call<'_>, id: &str, step: &mut Step) -> Result<(), ApiError> {
    let owner = list(services, call, step).into_iter().find(|volume| volume.id == id && volume.state != "unknown");
    let Some((volume, (stack, name, index))) = owner.zip(parse(id)) else {
        let unknown = find_unknown(services, call, id, step)?;
        check_may_destroy(call, &unknown.offer.role, step)?;
        step.destroy_volume(id, &unknown.offer.role);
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
