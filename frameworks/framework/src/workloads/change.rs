//! `POST /framework/change`, which serves `mesos stop`, `remove`, `restart`, `scale` and `rollback`.

use libprocess::http::Response;
use mesos_driver::access::Action;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    Framework, Step,
    http::{ApiError, Call},
};

/// What a user asks of a workload. See [`Framework::change_workload`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Change {
    /// End its tasks and start no more, but keep its definition.
    Stop,
    /// End its tasks and forget it.
    Remove {
        /// Whether the user has asked to destroy its data too.
        destroy_data: bool,
    },
    /// Replace its tasks, or start it again after a stop.
    Restart,
    /// Run this many instances.
    Scale(u32),
    /// Return to its previous definition.
    Rollback,
}

impl Change {
    /// The command's name.
    pub fn verb(self) -> &'static str {
        match self {
            Change::Stop => "stop",
            Change::Remove { .. } => "remove",
            Change::Restart => "restart",
            Change::Scale(_) => "scale",
            Change::Rollback => "rollback",
        }
    }

    /// The error for a change that does not fit. `advice` says what to do instead.
    pub fn refuse(self, advice: impl std::fmt::Display) -> ApiError {
        ApiError::new(409, format!("`mesos {}` does not apply: {advice}", self.verb()))
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    id: String,
    change: Change,
}

fn read_body(call: &Call<'_>) -> Result<Body, ApiError> {
    serde_json::from_slice(&call.request.body).map_err(|error| ApiError::bad_request(error.to_string()))
}

pub(crate) fn respond<F: Framework>(framework: &mut F, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
    if !F::DESCRIPTOR.authorises_requests {
        call.approver.check_all(Action::Administer)?;
    }
    let Body { id, change } = read_body(call)?;
    if !framework.workloads(call, step).iter().any(|workload| workload.id == id) {
        return Err(ApiError::not_found(format!("there is no workload {id:.100}")));
    }
    let warnings = framework.change_warnings(&id, change, call, step);
    let undo = framework.change_workload(&id, change, call, step)?;
    tracing::info!(target: "audit", caller = call.request.describe_caller(), workload = id, ?change, "changing a workload");
    let mut reply = json!({ "undo": undo });
    if !warnings.is_empty() {
        reply["warnings"] = warnings.into();
    }
    Ok(Response::json(&reply))
}
