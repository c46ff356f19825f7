//! The keys of the stored state, format 2. All values are JSON.
//!
//! | Key | Value |
//! |---|---|
//! | `request/<request>` | [`crate::entry::Record`] |
//! | `deploy/<request>/<version>` | A [deploy](StoredDeploy) that is active or pending, or has tasks |
//! | `task/<request>/<task>` | An active [task](crate::entry::TaskRecord) |
//! | `run/<request>/<number>` | A [run](crate::entry::PendingRun) that has not been launched |
//! | `agent/<agent>`, `rack/<rack>` | [`crate::machines::Machine`] |
//! | `webhook/<id>` | [`crate::webhooks::Webhook`] |
//! | `outbox/<number>` | An event that a webhook has not accepted yet |
//! | `history/<kind>/<number>` | An ended task, an ended deploy, or a change of a request |

use std::fmt::Display;

use mesos_driver::json;
use mesos_framework::Step;
pub(crate) use mesos_framework::table::put_or_step_down as put;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::model::Deploy;

pub(crate) const FORMAT: u32 = 2;

pub(crate) const REQUESTS: &str = "request/";
pub(crate) const AGENTS: &str = "agent/";
pub(crate) const RACKS: &str = "rack/";
pub(crate) const WEBHOOKS: &str = "webhook/";
pub(crate) const OUTBOX: &str = "outbox/";
pub(crate) const TASK_HISTORY: &str = "history/task/";
pub(crate) const DEPLOY_HISTORY: &str = "history/deploy/";
pub(crate) const REQUEST_HISTORY: &str = "history/request/";

/// A deploy with the format in which it was made, which decides what some of its members mean.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "Value")]
pub(crate) struct StoredDeploy {
    /// Absent in format 1.
    format: Option<u32>,
    #[serde(flatten)]
    deploy: Deploy,
}

/// Reading through `flatten` would compile `Deploy` for a second deserializer.
impl TryFrom<Value> for StoredDeploy {
    type Error = json::Error;

    fn try_from(value: Value) -> Result<StoredDeploy, json::Error> {
        Ok(StoredDeploy {
            format: mesos_driver::json::exact_from_value(&value["format"])?,
            deploy: mesos_driver::json::exact_from_value(&value)?,
        })
    }
}

impl StoredDeploy {
    pub(crate) fn new(deploy: Deploy) -> StoredDeploy {
        StoredDeploy { format: Some(FORMAT), deploy }
    }

    pub(crate) fn migrate(mut self) -> Deploy {
        if self.format.is_none() {
            self.deploy.is_format_1 = true;
            if let Some(container) = &mut self.deploy.container_info {
                container.set_defaults_of_format_1();
            }
        }
        self.deploy
    }
}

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
pub(crate) fn size(request: &str, step: &Step) -> usize {
    ["request", "deploy", "task", "run"].iter().map(|kind| step.stored_size(&format!("{kind}/{request}"))).sum()
}
