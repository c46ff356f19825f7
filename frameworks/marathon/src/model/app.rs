//! The app definition in its canonical form, which is that of Marathon 1.5 and later.

use std::collections::BTreeMap;

use mesos_driver::{json, placement::Constraint};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{
    Labels,
    checks::{Check, HealthCheck, ReadinessCheck},
    container::{Container, External, Network, NetworkMode, Persistent, PortMapping},
    isolation::ResourceLimits,
};

pub(crate) const EVERY_AGENT: &str = "MARATHON_EVERY_AGENT";
pub(crate) const SINGLE_INSTANCE: &str = "MARATHON_SINGLE_INSTANCE_APP";
pub(crate) const DEPLOYMENT_TIMEOUT: &str = "MARATHON_DEPLOYMENT_TIMEOUT_SECONDS";
pub(crate) const DRAIN: &str = "MARATHON_DRAIN_SECONDS";

/// Default time for load balancers to remove an instance before it is killed.
const BALANCED_DRAIN_SECONDS: u32 = 3;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct App {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cmd: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) args: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tty: Option<bool>,
    pub(crate) env: BTreeMap<String, EnvValue>,
    pub(crate) instances: u32,
    pub(crate) cpus: f64,
    pub(crate) mem: f64,
    /// See [`super::default_mem`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_own_mem: bool,
    pub(crate) disk: f64,
    pub(crate) gpus: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) resource_limits: Option<ResourceLimits>,
    pub(crate) executor: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) executor_resources: Option<ExecutorResources>,
    /// Absent for `--mesos_role`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<String>,
    pub(crate) constraints: Vec<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) accepted_resource_roles: Option<Vec<String>>,
    pub(crate) fetch: Vec<Artifact>,
    pub(crate) store_urls: Vec<String>,
    /// Present exactly with host networking.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_definitions: Option<Vec<PortDefinition>>,
    pub(crate) require_ports: bool,
    pub(crate) backoff_seconds: u32,
    pub(crate) backoff_factor: f64,
    pub(crate) max_launch_delay_seconds: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) container: Option<Container>,
    pub(crate) networks: Vec<Network>,
    pub(crate) health_checks: Vec<HealthCheck>,
    pub(crate) readiness_checks: Vec<ReadinessCheck>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) check: Option<Check>,
    pub(crate) dependencies: Vec<String>,
    pub(crate) upgrade_strategy: UpgradeStrategy,
    pub(crate) labels: Labels,
    pub(crate) kill_selection: KillSelection,
    pub(crate) unreachable_strategy: UnreachableStrategy,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) task_kill_grace_period_seconds: Option<u32>,
    pub(crate) secrets: BTreeMap<String, SecretSource>,
}

impl Default for App {
    fn default() -> App {
        App {
            cmd: None,
            args: None,
            user: None,
            tty: None,
            env: BTreeMap::new(),
            instances: 1,
            cpus: 1.0,
            mem: super::default_mem::OF_APP,
            has_own_mem: false,
            disk: 0.0,
            gpus: 0,
            resource_limits: None,
            executor: String::new(),
            executor_resources: None,
            role: None,
            constraints: Vec::new(),
            accepted_resource_roles: None,
            fetch: Vec::new(),
            store_urls: Vec::new(),
            port_definitions: None,
            require_ports: false,
            backoff_seconds: 1,
            backoff_factor: 1.15,
            max_launch_delay_seconds: 3600,
            container: None,
            networks: Vec::new(),
            health_checks: Vec::new(),
            readiness_checks: Vec::new(),
            check: None,
            dependencies: Vec::new(),
            upgrade_strategy: UpgradeStrategy::default(),
            labels: Labels::new(),
            kill_selection: KillSelection::default(),
            unreachable_strategy: UnreachableStrategy::default(),
            task_kill_grace_period_seconds: None,
            secrets: BTreeMap::new(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ExecutorResources {
    pub(crate) cpus: f64,
    pub(crate) mem: f64,
    pub(crate) disk: f64,
}

impl Default for ExecutorResources {
    fn default() -> ExecutorResources {
        ExecutorResources { cpus: 0.1, mem: 32.0, disk: 10.0 }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged, try_from = "Value")]
pub(crate) enum EnvValue {
    Text(String),
    Secret(SecretRef),
}

impl TryFrom<Value> for EnvValue {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<EnvValue, Self::Error> {
        let read = json::from_value(&value).map(EnvValue::Text).or_else(|_| json::from_value(&value).map(EnvValue::Secret));
        read.map_err(|_| "expected a string, or an object with the member `secret`")
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SecretRef {
    pub(crate) secret: String,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SecretSource {
    pub(crate) source: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Artifact {
    pub(crate) uri: String,
    pub(crate) extract: bool,
    pub(crate) executable: bool,
    pub(crate) cache: bool,
    #[serde(alias = "outputFile")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) dest_path: Option<String>,
}

impl Default for Artifact {
    fn default() -> Artifact {
        Artifact { uri: String::new(), extract: true, executable: false, cache: false, dest_path: None }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PortDefinition {
    pub(crate) port: u16,
    pub(crate) protocol: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    pub(crate) labels: Labels,
}

impl Default for PortDefinition {
    fn default() -> PortDefinition {
        PortDefinition { port: 0, protocol: "tcp".into(), name: None, labels: Labels::new() }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct UpgradeStrategy {
    pub(crate) minimum_health_capacity: f64,
    pub(crate) maximum_over_capacity: f64,
}

impl Default for UpgradeStrategy {
    fn default() -> UpgradeStrategy {
        UpgradeStrategy { minimum_health_capacity: 1.0, maximum_over_capacity: 1.0 }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum KillSelection {
    #[default]
    YoungestFirst,
    OldestFirst,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase", try_from = "Value")]
pub(crate) enum UnreachableStrategy {
    Disabled,
    #[serde(untagged)]
    Enabled(UnreachableTimeouts),
}

impl TryFrom<Value> for UnreachableStrategy {
    type Error = &'static str;

    fn try_from(value: Value) -> Result<UnreachableStrategy, Self::Error> {
        if value == "disabled" {
            return Ok(UnreachableStrategy::Disabled);
        }
        let timeouts = json::from_value(&value).map(UnreachableStrategy::Enabled);
        timeouts.map_err(|_| "expected \"disabled\", or whole numbers for inactiveAfterSeconds and expungeAfterSeconds")
    }
}

impl Default for UnreachableStrategy {
    fn default() -> UnreachableStrategy {
        UnreachableStrategy::Enabled(UnreachableTimeouts::default())
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct UnreachableTimeouts {
    pub(crate) inactive_after_seconds: u32,
    pub(crate) expunge_after_seconds: u32,
}

impl App {
    pub(crate) fn parsed_constraints(&self) -> Vec<Constraint> {
        self.constraints.iter().filter_map(|parts| Constraint::new(parts).ok()).collect()
    }

    pub(crate) fn network_mode(&self) -> NetworkMode {
        self.networks.first().map_or(NetworkMode::Host, |network| network.mode)
    }

    /// The port mappings, or with host networking the port definitions in the same form.
    pub(crate) fn ports(&self) -> Vec<PortMapping> {
        let defined = self.port_definitions.iter().flatten().map(|port| PortMapping {
            container_port: 0,
            host_port: Some(if self.require_ports { port.port } else { 0 }),
            service_port: port.port,
            protocol: port.protocol.clone(),
            name: port.name.clone(),
            labels: port.labels.clone(),
            network_names: Vec::new(),
        });
        defined
            .chain(self.container.iter().flat_map(|container| container.port_mappings.iter().flatten().cloned()))
            .collect()
    }

    pub(crate) fn service_ports(&self) -> Vec<u16> {
        self.ports().iter().map(|port| port.service_port).collect()
    }

    pub(crate) fn service_ports_mut(&mut self) -> impl Iterator<Item = &mut u16> {
        let mapped = self.container.iter_mut().flat_map(|container| container.port_mappings.iter_mut().flatten());
        self.port_definitions
            .iter_mut()
            .flatten()
            .map(|port| &mut port.port)
            .chain(mapped.map(|port| &mut port.service_port))
    }

    /// The persistent volumes with their container paths.
    pub(crate) fn persistent_volumes(&self) -> impl Iterator<Item = (&str, &Persistent)> {
        let volumes = self.container.iter().flat_map(|container| &container.volumes);
        volumes.filter_map(|volume| Some((volume.container_path.as_str(), volume.persistent.as_ref()?)))
    }

    /// Whether instances are pinned to agents by their volumes.
    pub(crate) fn is_resident(&self) -> bool {
        self.persistent_volumes().next().is_some()
    }

    pub(crate) fn external_volumes(&self) -> impl Iterator<Item = &External> {
        self.container.iter().flat_map(|container| &container.volumes).filter_map(|volume| volume.external.as_ref())
    }

    /// Whether an instance has to stop before its replacement can mount its volumes.
    pub(crate) fn has_exclusive_volumes(&self) -> bool {
        self.is_resident() || self.external_volumes().next().is_some()
    }

    /// The agent sets the resources of the command executor, so these count only for an executor of the app's own.
    pub(crate) fn custom_executor_resources(&self) -> Option<ExecutorResources> {
        if self.has_custom_executor() { self.executor_resources } else { None }
    }

    pub(crate) fn has_custom_executor(&self) -> bool {
        !matches!(self.executor.as_str(), "" | "//cmd")
    }

    pub(crate) fn has_flag(&self, label: &str) -> bool {
        self.labels.get(label).is_some_and(|value| value == "true")
    }

    pub(crate) fn seconds(&self, label: &str) -> Option<u32> {
        self.labels.get(label)?.parse().ok()
    }

    /// `has_balancer` tells whether a load balancer exposes all service ports.
    pub(crate) fn drain_seconds(&self, has_balancer: bool) -> u32 {
        let has_labels = self.labels.keys().any(|label| label.starts_with("HAPROXY_"));
        let balanced = has_labels || (has_balancer && !self.service_ports().is_empty());
        self.seconds(DRAIN).unwrap_or(if balanced { BALANCED_DRAIN_SECONDS } else { 0 })
    }
}
