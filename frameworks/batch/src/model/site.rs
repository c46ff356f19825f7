//! What the commands of Slurm need to know about the cluster.

use std::net::SocketAddr;

use mesos_protocol::{
    resources::{Name, Resources},
    values::Scalar,
};
use serde::{Deserialize, Serialize};

/// The names of the agents' attributes. Each value is a list with commas.
pub(crate) const PARTITION_ATTRIBUTE: &str = "partition";
pub(crate) const FEATURES_ATTRIBUTE: &str = "features";
pub(crate) const GPU_MODEL_ATTRIBUTE: &str = "gpu_model";

/// `GET /v1/jobs/site`: what the operator has turned on.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Site {
    pub(crate) uses_attributes: bool,
    pub(crate) sends_mail: bool,
}

/// An agent. Memory is in MiB.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) address: Option<SocketAddr>,
    pub(crate) is_active: bool,
    pub(crate) cpus: f64,
    pub(crate) mem: f64,
    pub(crate) gpus: f64,
    pub(crate) used_cpus: f64,
    pub(crate) used_mem: f64,
    pub(crate) partitions: Vec<String>,
    pub(crate) features: Vec<String>,
    pub(crate) gpu_models: Vec<String>,
}

impl Host {
    /// Without its name, address and state.
    pub(crate) fn new(total: &Resources, used: &Resources, attribute: impl Fn(&str) -> Option<String>) -> Host {
        let amount = |resources: &Resources, name: &Name| resources.scalar(name).map_or(0.0, Scalar::as_f64);
        let list = |name| {
            Vec::from_iter(attribute(name).iter().flat_map(|text| text.split(',')).map(|item| item.trim().to_owned()))
        };
        Host {
            cpus: amount(total, &Name::CPUS),
            mem: amount(total, &Name::MEM),
            gpus: amount(total, &Name::GPUS),
            used_cpus: amount(used, &Name::CPUS),
            used_mem: amount(used, &Name::MEM),
            partitions: list(PARTITION_ATTRIBUTE),
            features: list(FEATURES_ATTRIBUTE),
            gpu_models: list(GPU_MODEL_ATTRIBUTE),
            ..Host::default()
        }
    }
}
