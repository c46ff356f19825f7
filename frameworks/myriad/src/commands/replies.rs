//! The parts of Myriad's replies that the commands read.

use mesos_client::verbatim::Verbatim;
use serde::Deserialize;

use crate::size::Size;

/// The reply to `flexup` and `flexdown`.
#[derive(Deserialize)]
pub(super) struct Flexed {
    pub(super) instances: u64,
    /// Their names. Myriad of release 0.6.0 omits them.
    pub(super) nodes: Option<Vec<String>>,
}

/// The reply to `GET /api/cluster`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Cluster {
    pub(super) name: String,
    pub(super) used: Size,
    pub(super) allocated: Size,
    pub(super) applications: u64,
    pub(super) pending_containers: u64,
    pub(super) shortages: Vec<String>,
    pub(super) error: Option<String>,
}

/// The reply to `GET /api/nodes`.
#[derive(Deserialize)]
pub(super) struct Nodes {
    pub(super) rows: Vec<Verbatim<Node>>,
}

/// A NodeManager.
#[derive(Deserialize)]
pub(super) struct Node {
    pub(super) name: String,
    pub(super) profile: String,
    pub(super) automatic: bool,
    #[serde(default)]
    pub(super) leaving: bool,
    pub(super) state: String,
    pub(super) host: Option<String>,
    pub(super) used: Size,
    pub(super) allocated: Size,
    pub(super) containers: u64,
    pub(super) message: Option<String>,
}
