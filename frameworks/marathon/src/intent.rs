//! The request and the reply of `POST /v2/change`, which `mesos app` and the web UI use.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// What a user asks for.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", rename_all_fields = "camelCase", deny_unknown_fields)]
pub(crate) enum Intent {
    /// The file of an app, a list of apps, a pod or a group. An app or pod without a count keeps its present one.
    Deploy(Value),
    Scale {
        id: String,
        instances: u32,
    },
    Restart {
        id: String,
    },
    /// Returns to an earlier configuration, and keeps the number of instances.
    Rollback {
        id: String,
        to: Option<String>,
    },
    /// Of an app, a pod, or a group with its members.
    Remove {
        id: String,
        #[serde(default)]
        destroy_data: bool,
    },
}

impl Intent {
    /// Whether it makes a running deployment of the same app pointless.
    pub(crate) fn ends_deployment(&self) -> bool {
        matches!(self, Intent::Scale { instances: 0, .. } | Intent::Rollback { .. } | Intent::Remove { .. })
    }
}

/// A change that Marathon has stored.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Applied {
    pub(crate) deployment_id: String,
    /// Running deployments that have the same goal, because the request repeats theirs.
    pub(crate) earlier_deployments: Vec<String>,
    /// The apps and pods that the request wants to exist.
    pub(crate) ids: Vec<String>,
    /// The version that a rollback returns to.
    pub(crate) restores: Option<String>,
}
