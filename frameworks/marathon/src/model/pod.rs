//! Pods: containers that are launched together as one task group. They are scheduled through their translation to apps.

use std::collections::BTreeMap;

use libprocess::collections::Collect;
use serde::{Deserialize, Serialize};

use super::{
    App, Labels,
    app::{Artifact, EnvValue, KillSelection, SecretRef, SecretSource, UnreachableStrategy, UpgradeStrategy},
    checks::{self, Check, HealthCheck, Protocol},
    container::{Container, Docker, Engine, Network, Persistent, PortMapping, Volume},
    isolation::{LinuxInfo, ResourceLimits},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Pod {
    pub(crate) labels: Labels,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    pub(crate) environment: BTreeMap<String, EnvValue>,
    pub(crate) containers: Vec<PodContainer>,
    pub(crate) secrets: BTreeMap<String, SecretSource>,
    pub(crate) volumes: Vec<PodVolume>,
    pub(crate) networks: Vec<Network>,
    pub(crate) scaling: Scaling,
    pub(crate) scheduling: Scheduling,
    pub(crate) executor_resources: PodResources,
    /// Absent for `--mesos_role`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) role: Option<String>,
    /// Applies to the executor, which is the parent of the containers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) linux_info: Option<LinuxInfo>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) legacy_shared_cgroups: Option<bool>,
}

impl Default for Pod {
    fn default() -> Pod {
        Pod {
            labels: Labels::new(),
            user: None,
            environment: BTreeMap::new(),
            containers: Vec::new(),
            secrets: BTreeMap::new(),
            volumes: Vec::new(),
            networks: Vec::new(),
            scaling: Scaling::default(),
            scheduling: Scheduling::default(),
            executor_resources: PodResources { disk: 10.0, ..PodResources::default() },
            role: None,
            linux_info: None,
            legacy_shared_cgroups: None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Scaling {
    pub(crate) kind: ScalingKind,
    pub(crate) instances: u32,
}

impl Default for Scaling {
    fn default() -> Scaling {
        Scaling { kind: ScalingKind::default(), instances: 1 }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ScalingKind {
    #[default]
    Fixed,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Scheduling {
    pub(crate) backoff: Backoff,
    pub(crate) upgrade: UpgradeStrategy,
    pub(crate) placement: Placement,
    pub(crate) kill_selection: KillSelection,
    pub(crate) unreachable_strategy: UnreachableStrategy,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Backoff {
    pub(crate) backoff: u32,
    pub(crate) backoff_factor: f64,
    pub(crate) max_launch_delay: u32,
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff { backoff: 1, backoff_factor: 1.15, max_launch_delay: 3600 }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Placement {
    pub(crate) constraints: Vec<PodConstraint>,
    pub(crate) accepted_resource_roles: Vec<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodConstraint {
    pub(crate) field_name: String,
    pub(crate) operator: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) value: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodResources {
    pub(crate) cpus: f64,
    pub(crate) mem: f64,
    pub(crate) disk: f64,
    pub(crate) gpus: u32,
}

impl Default for PodResources {
    fn default() -> PodResources {
        PodResources { cpus: 0.1, mem: super::default_mem::OF_CONTAINER, disk: 0.0, gpus: 0 }
    }
}

/// Without `host`, `persistent` or `secret`, a directory that the containers share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodVolume {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) persistent: Option<Persistent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) secret: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodContainer {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exec: Option<Exec>,
    pub(crate) resources: PodResources,
    /// See [`super::default_mem`].
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_own_mem: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) resource_limits: Option<ResourceLimits>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) linux_info: Option<LinuxInfo>,
    pub(crate) endpoints: Vec<Endpoint>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) image: Option<Image>,
    pub(crate) environment: BTreeMap<String, EnvValue>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) health_check: Option<PodHealthCheck>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) check: Option<Check>,
    pub(crate) volume_mounts: Vec<VolumeMount>,
    pub(crate) artifacts: Vec<Artifact>,
    pub(crate) labels: Labels,
    pub(crate) lifecycle: Lifecycle,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tty: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Exec {
    pub(crate) command: Command,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) override_entrypoint: Option<bool>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Command {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shell: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) argv: Option<Vec<String>>,
}

impl Command {
    pub(crate) fn shell_line(&self) -> String {
        self.shell.clone().unwrap_or_else(|| super::shell_words(self.argv.iter().flatten()))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Endpoint {
    pub(crate) name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) container_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_port: Option<u16>,
    pub(crate) protocol: Vec<String>,
    pub(crate) labels: Labels,
    pub(crate) network_names: Vec<String>,
}

impl Default for Endpoint {
    fn default() -> Endpoint {
        Endpoint {
            name: String::new(),
            container_port: None,
            host_port: None,
            protocol: vec!["tcp".into()],
            labels: Labels::new(),
            network_names: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Image {
    pub(crate) kind: ImageKind,
    pub(crate) id: String,
    pub(crate) force_pull: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pull_config: Option<SecretRef>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum ImageKind {
    #[default]
    Docker,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PodHealthCheck {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) http: Option<EndpointCheck>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) tcp: Option<EndpointCheck>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) exec: Option<Exec>,
    pub(crate) grace_period_seconds: u32,
    pub(crate) interval_seconds: u32,
    pub(crate) timeout_seconds: u32,
    pub(crate) max_consecutive_failures: u32,
    pub(crate) delay_seconds: u32,
}

impl Default for PodHealthCheck {
    fn default() -> PodHealthCheck {
        PodHealthCheck {
            http: None,
            tcp: None,
            exec: None,
            grace_period_seconds: 300,
            interval_seconds: 60,
            timeout_seconds: 20,
            max_consecutive_failures: 3,
            delay_seconds: 15,
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct EndpointCheck {
    pub(crate) endpoint: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) path: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) scheme: Option<Scheme>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Scheme {
    #[default]
    Http,
    Https,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct VolumeMount {
    pub(crate) name: String,
    pub(crate) mount_path: String,
    pub(crate) read_only: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Lifecycle {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) kill_grace_period_seconds: Option<u32>,
}

impl Pod {
    /// Whether the containers are limited together, and not each by its own resources.
    pub(crate) fn shares_cgroups(&self) -> bool {
        let has_limits = self.containers.iter().any(|container| container.resource_limits.is_some());
        self.legacy_shared_cgroups.unwrap_or(!has_limits)
    }

    /// An app with the pod's scheduling rules, total resources, ports and volumes.
    pub(crate) fn as_app(&self) -> App {
        let Scheduling { backoff, upgrade, placement, kill_selection, unreachable_strategy } = self.scheduling.clone();
        let parts = || self.containers.iter().map(|container| &container.resources).chain([&self.executor_resources]);
        let total = |amount: fn(&PodResources) -> f64| super::total(parts().map(amount));
        let constraint = |rule: PodConstraint| [rule.field_name, rule.operator].into_iter().chain(rule.value).collect();
        let volume = |PodVolume { name, host, persistent, secret }| Volume {
            container_path: name,
            host_path: host,
            persistent,
            secret,
            ..Volume::default()
        };
        App {
            instances: self.scaling.instances,
            cpus: total(|part| part.cpus),
            mem: total(|part| part.mem),
            disk: total(|part| part.disk),
            gpus: parts().fold(0, |sum, part| part.gpus.saturating_add(sum)),
            role: self.role.clone(),
            constraints: placement.constraints.into_iter().map(constraint).collect(),
            accepted_resource_roles: Some(placement.accepted_resource_roles).filter(|roles| !roles.is_empty()),
            backoff_seconds: backoff.backoff,
            backoff_factor: backoff.backoff_factor,
            max_launch_delay_seconds: backoff.max_launch_delay,
            container: Some(Container {
                engine: Engine::Mesos,
                docker: None,
                volumes: self.volumes.iter().cloned().map(volume).collect(),
                linux_info: self.linux_info.clone(),
                port_mappings: Some(self.containers.iter().flat_map(PodContainer::ports).collect()),
            }),
            networks: self.networks.clone(),
            upgrade_strategy: upgrade,
            labels: self.labels.clone(),
            secrets: self.secrets.clone(),
            kill_selection,
            unreachable_strategy,
            ..App::default()
        }
    }
}

impl PodContainer {
    fn ports(&self) -> impl Iterator<Item = PortMapping> {
        self.endpoints.iter().cloned().map(|endpoint| PortMapping {
            container_port: endpoint.container_port.unwrap_or(0),
            host_port: endpoint.host_port,
            service_port: 0,
            protocol: endpoint.protocol.join(","),
            name: Some(endpoint.name),
            labels: endpoint.labels,
            network_names: endpoint.network_names,
        })
    }

    /// An app that runs this container's task, without its volume mounts.
    pub(crate) fn as_app(&self, pod: &Pod) -> App {
        let command = self.exec.clone().unwrap_or_default().command;
        let docker = self.image.clone().map(|image| Docker {
            image: image.id,
            force_pull_image: image.force_pull,
            pull_config: image.pull_config,
            ..Docker::default()
        });
        App {
            cmd: command.shell,
            args: command.argv,
            user: self.user.clone().or_else(|| pod.user.clone()),
            tty: self.tty,
            env: pod.environment.clone().into_iter().chain(self.environment.clone()).collect_map(),
            cpus: self.resources.cpus,
            mem: self.resources.mem,
            disk: self.resources.disk,
            gpus: self.resources.gpus,
            resource_limits: self.resource_limits,
            fetch: self.artifacts.clone(),
            container: Some(Container {
                engine: Engine::Mesos,
                docker,
                volumes: Vec::new(),
                linux_info: self.linux_info.clone(),
                port_mappings: Some(self.ports().collect()),
            }),
            networks: pod.networks.clone(),
            health_checks: self.health_check.iter().map(|check| self.translate(check)).collect(),
            check: self.check.clone(),
            labels: pod.labels.clone().into_iter().chain(self.labels.clone()).collect_map(),
            task_kill_grace_period_seconds: self.lifecycle.kill_grace_period_seconds,
            secrets: pod.secrets.clone(),
            ..App::default()
        }
    }

    fn translate(&self, check: &PodHealthCheck) -> HealthCheck {
        let target = check.http.as_ref().or(check.tcp.as_ref());
        HealthCheck {
            protocol: match (&check.http, &check.tcp) {
                (Some(http), _) if http.scheme == Some(Scheme::Https) => Protocol::MesosHttps,
                (Some(_), _) => Protocol::MesosHttp,
                (None, Some(_)) => Protocol::MesosTcp,
                (None, None) => Protocol::Command,
            },
            path: target.and_then(|target| target.path.clone()),
            port_index: target
                .and_then(|target| self.endpoints.iter().position(|endpoint| endpoint.name == target.endpoint)),
            command: check.exec.as_ref().map(|exec| checks::Command { value: exec.command.shell_line() }),
            grace_period_seconds: check.grace_period_seconds,
            interval_seconds: check.interval_seconds,
            timeout_seconds: check.timeout_seconds,
            max_consecutive_failures: check.max_consecutive_failures,
            delay_seconds: check.delay_seconds,
            ..HealthCheck::default()
        }
    }
}
