//! Containers, networks and volumes.

use libprocess::collections::Collect;
use serde::{Deserialize, Serialize};

use super::{Labels, app::SecretRef, isolation::LinuxInfo};

const DRIVER_OPTION: &str = "dvdi/driver";

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Container {
    #[serde(rename = "type")]
    pub(crate) engine: Engine,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) docker: Option<Docker>,
    pub(crate) volumes: Vec<Volume>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) linux_info: Option<LinuxInfo>,
    /// Absent with host networking.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_mappings: Option<Vec<PortMapping>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Engine {
    #[default]
    Docker,
    Mesos,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Docker {
    pub(crate) image: String,
    pub(crate) privileged: bool,
    pub(crate) force_pull_image: bool,
    pub(crate) parameters: Vec<Parameter>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pull_config: Option<SecretRef>,
    /// The legacy spelling of `networks`. It is stored only for `NONE`, which has no other.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network: Option<DockerNetwork>,
    /// The legacy place of the port mappings. Never stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) port_mappings: Option<Vec<PortMapping>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum DockerNetwork {
    #[default]
    Host,
    Bridge,
    User,
    None,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Parameter {
    pub(crate) key: String,
    pub(crate) value: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct PortMapping {
    /// 0 means the same as the host port.
    pub(crate) container_port: u16,
    /// 0 means any offered port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_port: Option<u16>,
    pub(crate) service_port: u16,
    pub(crate) protocol: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    pub(crate) labels: Labels,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) network_names: Vec<String>,
}

impl PortMapping {
    /// `tcp`, `udp` or both. A pod's endpoint may name any other protocol, such as `http`, which counts as TCP.
    pub(crate) fn transports(&self) -> Vec<&'static str> {
        let has_udp = self.protocol.split(',').any(|protocol| protocol == "udp");
        let has_tcp = self.protocol.split(',').any(|protocol| protocol != "udp");
        has_udp.then_some("udp").into_iter().chain(has_tcp.then_some("tcp")).collect()
    }
}

impl Default for PortMapping {
    fn default() -> PortMapping {
        PortMapping {
            container_port: 0,
            host_port: None,
            service_port: 0,
            protocol: "tcp".into(),
            name: None,
            labels: Labels::new(),
            network_names: Vec::new(),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Network {
    pub(crate) mode: NetworkMode,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    #[serde(skip_serializing_if = "Labels::is_empty")]
    pub(crate) labels: Labels,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum NetworkMode {
    #[default]
    Container,
    #[serde(rename = "container/bridge")]
    Bridge,
    Host,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Volume {
    pub(crate) container_path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_path: Option<String>,
    pub(crate) mode: Mode,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) persistent: Option<Persistent>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) secret: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) external: Option<External>,
}

/// A volume of a Docker volume driver.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct External {
    pub(crate) name: String,
    pub(crate) provider: String,
    /// In GiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) size: Option<u64>,
    pub(crate) options: Labels,
    /// Other apps may mount it too.
    pub(crate) shared: bool,
}

impl External {
    pub(crate) fn driver(&self) -> Option<&str> {
        self.options.get(DRIVER_OPTION).map(String::as_str).filter(|driver| !driver.is_empty())
    }

    /// The other `dvdi/` options without that prefix, and the size.
    pub(crate) fn driver_options(&self) -> Labels {
        let options = self.options.iter().filter(|(key, _)| *key != DRIVER_OPTION);
        options
            .filter_map(|(key, value)| Some((key.strip_prefix("dvdi/")?.to_owned(), value.trim().to_owned())))
            .chain(self.size.map(|size| ("size".to_owned(), size.to_string())))
            .collect_map()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum Mode {
    #[default]
    Rw,
    Ro,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Persistent {
    #[serde(rename = "type")]
    pub(crate) disk: DiskKind,
    pub(crate) size: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_size: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) profile_name: Option<String>,
    pub(crate) constraints: Vec<Vec<String>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DiskKind {
    #[default]
    Root,
    Path,
    Mount,
}
