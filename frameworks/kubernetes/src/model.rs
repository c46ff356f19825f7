//! The parts of a Pod that the bridge applies. The API server has validated them, and has filled in the defaults.

use std::collections::BTreeMap;

use mesos_executors::lifecycle::Restart;
use serde::Deserialize;
use serde_json::Value;

use crate::{
    claims::ClaimReference,
    quantity::{Quantity, Size},
    services::Naming,
    support,
};

pub(crate) struct Pod {
    pub(crate) metadata: Metadata,
    pub(crate) spec: Spec,
    /// As the API server has it.
    pub(crate) status: Value,
    /// The fields that the bridge cannot apply.
    pub(crate) unsupported: Vec<String>,
}

impl Pod {
    /// A spec that cannot be read counts as unsupported, so that one pod cannot stop the watch.
    pub(crate) fn parse(object: &Value) -> serde_json::Result<Pod> {
        let mut unsupported = support::unsupported(&object["spec"]);
        let spec = Spec::deserialize(&object["spec"]).unwrap_or_else(|error| {
            unsupported.push(format!("its spec ({error})"));
            Spec { node_name: object["spec"]["nodeName"].as_str().unwrap_or_default().to_owned(), ..Spec::default() }
        });
        Ok(Pod {
            metadata: Metadata::deserialize(&object["metadata"])?,
            spec,
            status: object["status"].clone(),
            unsupported,
        })
    }

    /// The owner of its demand and tasks. It has the uid, because a later pod may get the same name.
    pub(crate) fn key(&self) -> String {
        format!("{}/{}/{}", self.metadata.namespace, self.metadata.name, self.metadata.uid)
    }

    pub(crate) fn has_ended(&self) -> bool {
        matches!(self.status["phase"].as_str(), Some("Succeeded" | "Failed"))
    }
}

impl Spec {
    /// The init containers, and then the others.
    pub(crate) fn all_containers(&self) -> impl Iterator<Item = &Container> {
        self.init_containers.iter().chain(&self.containers)
    }

    /// The most that runs at one time: an init container with the sidecars before it, or the others with all sidecars.
    pub(crate) fn total(&self, size: impl Fn(&Container) -> Size) -> Size {
        let mut sidecars = Size::default();
        let mut most = Size::default();
        for container in &self.init_containers {
            most = most.combine(sidecars + size(container), u64::max);
            if container.is_sidecar() {
                sidecars = sidecars + size(container);
            }
        }
        most.combine(sidecars + self.containers.iter().map(&size).sum(), u64::max)
    }
}

impl Container {
    pub(crate) fn is_sidecar(&self) -> bool {
        self.restart_policy == Some(Restart::Always)
    }
}

impl Mount {
    pub(crate) fn target(&self) -> String {
        format!("/{}", self.mount_path.trim_matches('/'))
    }
}

impl Amounts {
    pub(crate) fn size(&self) -> Size {
        Size { millicpus: self.cpu.0, mebibytes: self.memory.0.div_ceil(1000 << 20) }
    }
}

impl Volume {
    pub(crate) fn has_files(&self) -> bool {
        let Files { config_map, secret, downward_api, .. } = &self.files;
        config_map.is_some() || secret.is_some() || !downward_api.items.is_empty() || !self.projected.sources.is_empty()
    }

    /// Whether its files follow edits. A token is not renewed.
    pub(crate) fn is_refreshed(&self) -> bool {
        self.has_files() && self.sources().all(|source| source.service_account_token.is_none())
    }

    pub(crate) fn sources(&self) -> impl Iterator<Item = &Files> {
        self.projected.sources.iter().chain([&self.files])
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub(crate) uid: String,
    pub(crate) namespace: String,
    pub(crate) name: String,
    pub(crate) resource_version: String,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) annotations: BTreeMap<String, String>,
    /// Set once the pod is being deleted.
    pub(crate) deletion_grace_period_seconds: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Spec {
    pub(crate) node_name: String,
    #[serde(flatten)]
    pub(crate) naming: Naming,
    pub(crate) hostname: Option<String>,
    pub(crate) host_network: bool,
    pub(crate) service_account_name: String,
    pub(crate) restart_policy: Restart,
    pub(crate) priority: i32,
    pub(crate) termination_grace_period_seconds: u64,
    pub(crate) active_deadline_seconds: Option<u64>,
    pub(crate) init_containers: Vec<Container>,
    pub(crate) containers: Vec<Container>,
    pub(crate) volumes: Vec<Volume>,
    pub(crate) image_pull_secrets: Vec<Selector>,
    pub(crate) readiness_gates: Vec<Value>,
    pub(crate) security_context: SecurityContext,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Container {
    pub(crate) name: String,
    pub(crate) image: String,
    pub(crate) image_pull_policy: String,
    pub(crate) command: Vec<String>,
    pub(crate) args: Vec<String>,
    pub(crate) working_dir: Option<String>,
    pub(crate) env: Vec<Variable>,
    pub(crate) env_from: Vec<VariableSet>,
    pub(crate) ports: Vec<Port>,
    pub(crate) resources: Requirements,
    pub(crate) volume_mounts: Vec<Mount>,
    pub(crate) startup_probe: Option<Probe>,
    pub(crate) liveness_probe: Option<Probe>,
    pub(crate) readiness_probe: Option<Probe>,
    pub(crate) lifecycle: Hooks,
    pub(crate) restart_policy: Option<Restart>,
    pub(crate) stdin: bool,
    pub(crate) stdin_once: bool,
    pub(crate) tty: bool,
    pub(crate) termination_message_path: Option<String>,
    pub(crate) security_context: SecurityContext,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SecurityContext {
    pub(crate) run_as_user: Option<u32>,
    pub(crate) run_as_non_root: Option<bool>,
    pub(crate) run_as_group: Option<u32>,
    pub(crate) fs_group: Option<u32>,
    pub(crate) supplemental_groups: Vec<u32>,
    pub(crate) allow_privilege_escalation: Option<bool>,
    pub(crate) read_only_root_filesystem: bool,
    pub(crate) capabilities: BTreeMap<String, Value>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Requirements {
    pub(crate) requests: Amounts,
    pub(crate) limits: Amounts,
}

/// Zero stands for an amount that is not set.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Amounts {
    pub(crate) cpu: Quantity,
    pub(crate) memory: Quantity,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Port {
    pub(crate) name: String,
    pub(crate) container_port: u16,
    pub(crate) host_port: u16,
    pub(crate) protocol: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Variable {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) value_from: VariableSource,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct VariableSource {
    pub(crate) config_map_key_ref: Option<Selector>,
    pub(crate) secret_key_ref: Option<Selector>,
    pub(crate) field_ref: Option<Field>,
    pub(crate) resource_field_ref: Option<ResourceField>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct VariableSet {
    pub(crate) prefix: String,
    pub(crate) config_map_ref: Option<Selector>,
    pub(crate) secret_ref: Option<Selector>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Field {
    pub(crate) field_path: String,
}

/// Names a ConfigMap or a Secret, and one or several of its keys.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Selector {
    #[serde(alias = "secretName")]
    pub(crate) name: String,
    pub(crate) optional: bool,
    pub(crate) key: String,
    pub(crate) items: Vec<Item>,
    pub(crate) default_mode: Option<u32>,
}

/// A file of a volume.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Item {
    pub(crate) path: String,
    pub(crate) key: String,
    pub(crate) field_ref: Field,
    pub(crate) resource_field_ref: Option<ResourceField>,
    pub(crate) mode: Option<u32>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Volume {
    pub(crate) name: String,
    pub(crate) empty_dir: Option<Value>,
    pub(crate) host_path: Option<HostPath>,
    pub(crate) persistent_volume_claim: Option<ClaimReference>,
    pub(crate) projected: Projected,
    #[serde(flatten)]
    pub(crate) files: Files,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Projected {
    pub(crate) sources: Vec<Files>,
    pub(crate) default_mode: Option<u32>,
}

/// A source of files. One member is set.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Files {
    pub(crate) config_map: Option<Selector>,
    pub(crate) secret: Option<Selector>,
    #[serde(rename = "downwardAPI")]
    pub(crate) downward_api: Selector,
    pub(crate) service_account_token: Option<Item>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Mount {
    pub(crate) name: String,
    pub(crate) mount_path: String,
    pub(crate) sub_path: String,
    pub(crate) read_only: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Probe {
    pub(crate) exec: Option<Action>,
    pub(crate) http_get: Option<Action>,
    pub(crate) tcp_socket: Option<Action>,
    pub(crate) sleep: Option<Action>,
    pub(crate) initial_delay_seconds: u64,
    pub(crate) period_seconds: u64,
    pub(crate) timeout_seconds: u64,
    pub(crate) success_threshold: u32,
    pub(crate) failure_threshold: u32,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Action {
    pub(crate) command: Vec<String>,
    pub(crate) scheme: String,
    pub(crate) http_headers: Vec<Variable>,
    pub(crate) seconds: u64,
    pub(crate) path: String,
    /// A number, or the name of one of the container's ports.
    pub(crate) port: Value,
}

/// A hook has the action of a probe, or `sleep`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Hooks {
    pub(crate) post_start: Option<Probe>,
    pub(crate) pre_stop: Option<Probe>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct HostPath {
    pub(crate) path: String,
    pub(crate) r#type: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct ResourceField {
    pub(crate) container_name: String,
    pub(crate) resource: String,
    pub(crate) divisor: Quantity,
}
