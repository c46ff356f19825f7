//! Requests to a task's agent.

use std::net::SocketAddr;

use mesos_framework::prelude::*;

use crate::{entry::TaskRecord, model::conflict};

pub(super) fn address(task: &TaskRecord) -> Result<SocketAddr, ApiError> {
    let address = task.agent_address.as_ref().and_then(|address| address.parse().ok());
    address.ok_or_else(|| conflict("the address of the task's agent is unknown"))
}

pub(super) fn not_subscribed() -> ApiError {
    ApiError::new(503, "Singularity has not subscribed yet; retry shortly")
}
