//! `POST /framework/plan` and `/framework/change`, which serve `mesos stop`, `remove`, `restart`, `scale` and `rollback`.

use libprocess::http::Response;
use mesos_driver::access::Action;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    Framework, Step,
    http::{ApiError, Call},
    plan::{self, Effect, Plan},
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

    /// The effect that the command's words name.
    pub fn effect(self, workload: &str) -> Effect {
        let (action, description) = match self {
            Change::Stop => (plan::Action::Stop, format!("stop {workload}")),
            Change::Remove { .. } => (plan::Action::Remove, format!("remove {workload}")),
            Change::Restart => (plan::Action::Update, format!("restart {workload}")),
            Change::Scale(instances) => (plan::Action::Scale, format!("scale {workload} to {instances}")),
            Change::Rollback => (plan::Action::Update, format!("roll {workload} back")),
        };
        Effect::named(action, workload, description)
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

/// Reads a request for a workload that the caller may see, and returns it with its plan.
fn read<F: Framework>(framework: &F, call: &Call<'_>, step: &Step) -> Result<(Body, Plan), ApiError> {
    if !F::DESCRIPTOR.authorises_requests {
        call.approver.check_all(Action::Administer)?;
    }
    let body: Body = serde_json::from_slice(&call.request.body).map_err(|error| ApiError::bad_request(error.to_string()))?;
    let Body { id, change } = &body;
    if !framework.workloads(call, step).iter().any(|workload| workload.id == *id) {
        return Err(ApiError::not_found(format!("there is no workload {id:.100}")));
    }
    let mut plan = Plan::from_iter([change.effect(id)]);
    plan.extend(framework.change_warnings(id, *change, call, step).into_iter().map(Into::into));
    Ok((body, plan))
}

pub(crate) fn preview<F: Framework>(framework: &F, call: &Call<'_>, step: &Step) -> Result<Response, ApiError> {
    let (_, plan) = read(framework, call, step)?;
    Ok(Response::json(&plan))
}

pub(crate) fn respond<F: Framework>(framework: &mut F, call: &Call<'_>, step: &mut Step) -> Result<Response, ApiError> {
    let (Body { id, change }, plan) = read(framework, call, step)?;
    plan.check(call.request)?;
    let undo = framework.change_workload(&id, change, call, step)?;
    tracing::info!(target: "audit", caller = call.request.describe_caller(), workload = id, ?change, "changing a workload");
    let side_effects = plan.effects().iter().filter(|effect| !effect.is_named);
    let warnings: Vec<&String> = side_effects.map(|effect| &effect.description).collect();
    let mut reply = json!({ "undo": undo });
    if !warnings.is_empty() {
        reply["warnings"] = json!(warnings);
    }
    Ok(Response::json(&reply))
}
