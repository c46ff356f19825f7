//! Starts and cancels the move of an instance with its volume.

use mesos_driver::access::Action;
use mesos_framework::prelude::*;

use super::{conflict, control::check_may_destroy};
use crate::{
    model::{MoveRequest, MoveView},
    service::Service,
};

pub(super) fn start(service: &mut Service, call: &Call<'_>, step: &mut Step) -> Result<MoveView, ApiError> {
    let MoveRequest { index, to } = call.json()?;
    let role = &service.spec.stack.role;
    call.approver.check(Action::ReserveResources, role.as_str())?;
    call.approver.check(Action::CreateVolumes, role.as_str())?;
    check_may_destroy(call, role, step)?;
    if index >= service.index_limit() {
        let group = service.spec.group();
        return Err(ApiError::not_found(format!("{group} has no instance {index}; `mesos service ps` lists its instances")));
    }
    service.start_move(index, to, step).map_err(conflict)
}

pub(super) fn cancel(service: &mut Service, step: &mut Step) -> Result<MoveView, ApiError> {
    if service.move_progress().is_none() {
        return Err(conflict(format!("{} has no move in progress", service.spec.group())));
    }
    service.cancel_move(step);
    Ok(service.move_view().expect("it was just cancelled"))
}
