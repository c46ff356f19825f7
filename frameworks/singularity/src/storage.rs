//! The keys of the stored state, format 1. All values are JSON.
//!
//! | Key | Value |
//! |---|---|
//! | `request/<request>` | [`crate::entry::Record`] |
//! | `deploy/<request>/<version>` | A [deploy](crate::model::Deploy) that is active or pending, or has tasks |
//! | `task/<request>/<task>` | An active [task](crate::entry::TaskRecord) |
//! | `run/<request>/<number>` | A [run](crate::entry::PendingRun) that has not been launched |
//! | `agent/<agent>`, `rack/<rack>` | [`crate::machines::Machine`] |
//! | `webhook/<id>` | [`crate::webhooks::Webhook`] |
//! | `outbox/<number>` | An event that a webhook has not accepted yet |
//! | `history/<kind>/<number>` | An ended task, an ended deploy, or a change of a request |

use std::fmt::Display;

pub(crate) const REQUESTS: &str = "request/";
pub(crate) const AGENTS: &str = "agent/";
pub(crate) const RACKS: &str = "rack/";
pub(crate) const WEBHOOKS: &str = "webhook/";
pub(crate) const OUTBOX: &str = "outbox/";
pub(crate) const TASK_HISTORY: &str = "history/task/";
pub(crate) const DEPLOY_HISTORY: &str = "history/deploy/";
pub(crate) const REQUEST_HISTORY: &str = "history/request/";

pub(crate) fn request(id: &str) -> String {
    format!("{REQUESTS}{id}")
}

/// With an empty last argument, this and the following functions return the prefix of a request's keys.
pub(crate) fn deploy(request: &str, version: impl Display) -> String {
    format!("deploy/{request}/{version}")
}

pub(crate) fn task(request: &str, id: impl Display) -> String {
    format!("task/{request}/{id}")
}

pub(crate) fn run(request: &str, number: impl Display) -> String {
    format!("run/{request}/{number}")
}

/// The bytes that are stored for a request, without its history.
pub(crate) fn size(request: &str, step: &mesos_framework::Step) -> usize {
    ["request", "deploy", "task", "run"].iter().map(|kind| step.stored_size(&format!("{kind}/{request}"))).sum()
}
