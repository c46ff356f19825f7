//! A job's `container` object.

use mesos_framework::container;
use mesos_protocol::{
    checks::IpProtocol,
    container::{self as mesos, ContainerInfo, DockerNetwork},
    values::Labels,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Container {
    #[serde(rename = "type")]
    kind: Kind,
    pub(super) image: String,
    network: Network,
    #[serde(skip_serializing_if = "String::is_empty")]
    network_name: String,
    network_infos: Vec<NetworkInfo>,
    volumes: Vec<Volume>,
    parameters: Vec<Pair>,
    force_pull_image: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Kind {
    #[default]
    Docker,
    Mesos,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Network {
    #[default]
    Host,
    Bridge,
    User,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct NetworkInfo {
    name: String,
    protocol: Option<Protocol>,
    labels: Vec<Pair>,
    port_mappings: Vec<PortMapping>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Protocol {
    IPv4,
    IPv6,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct PortMapping {
    #[serde(default)]
    host_port: u16,
    container_port: u16,
    protocol: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Volume {
    container_path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    host_path: Option<String>,
    #[serde(default)]
    mode: Mode,
    #[serde(skip_serializing_if = "Option::is_none")]
    external: Option<External>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Mode {
    #[default]
    Rw,
    Ro,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct External {
    name: String,
    provider: String,
    #[serde(default)]
    options: Vec<Pair>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Pair {
    key: String,
    #[serde(default)]
    value: String,
}

fn pairs(pairs: &[Pair]) -> Vec<(String, String)> {
    pairs.iter().map(|pair| (pair.key.clone(), pair.value.clone())).collect()
}

impl Container {
    /// Forms send such an object for a job without a container.
    pub(super) fn is_empty(&self) -> bool {
        let has_network = !self.network_name.is_empty() || !self.network_infos.is_empty();
        self.image.is_empty() && self.volumes.is_empty() && self.parameters.is_empty() && !has_network
    }

    pub(super) fn needs_image(&self) -> bool {
        self.kind == Kind::Docker || self.network == Network::Bridge || !self.parameters.is_empty()
    }

    pub(super) fn host_ports(&self) -> impl Iterator<Item = u16> {
        self.network_infos.iter().flat_map(|network| &network.port_mappings).map(|mapping| mapping.host_port)
    }

    /// `ports` are the offered ports that were matched to [`Container::host_ports`].
    pub(super) fn to_mesos(&self, ports: &[u16]) -> ContainerInfo {
        let mut ports = ports.iter().copied();
        let named =
            (!self.network_name.is_empty()).then(|| NetworkInfo { name: self.network_name.clone(), ..Default::default() });
        let mut info = ContainerInfo {
            volumes: self.volumes.iter().map(Volume::to_mesos).collect(),
            networks: self.network_infos.iter().chain(&named).map(|network| network.to_mesos(&mut ports)).collect(),
            ..container::with_image(self.image.clone(), self.force_pull_image, None)
        };
        if self.image.is_empty() {
            info.image = None;
        }
        if self.kind == Kind::Docker {
            let network = match self.network {
                Network::Host => DockerNetwork::Host,
                Network::Bridge => DockerNetwork::Bridge,
                Network::User => DockerNetwork::User,
            };
            container::use_docker(&mut info, network, false, pairs(&self.parameters));
        }
        info
    }
}

impl NetworkInfo {
    fn to_mesos(&self, ports: &mut impl Iterator<Item = u16>) -> mesos::NetworkInfo {
        let protocol =
            self.protocol.map(|protocol| if protocol == Protocol::IPv4 { IpProtocol::V4 } else { IpProtocol::V6 });
        let mappings = self.port_mappings.iter().zip(ports).map(|(mapping, host_port)| mesos::PortMapping {
            host_port,
            container_port: mapping.container_port,
            protocol: mapping.protocol.clone(),
        });
        mesos::NetworkInfo {
            ip_addresses: protocol.map(|protocol| mesos::IpAddress { protocol, ip: None }).into_iter().collect(),
            name: Some(self.name.clone()).filter(|name| !name.is_empty()),
            groups: Vec::new(),
            labels: self.labels.iter().fold(Labels::none(), |labels, pair| labels.with(&pair.key, &pair.value)),
            port_mappings: mappings.collect(),
        }
    }
}

impl Volume {
    fn to_mesos(&self) -> mesos::Volume {
        let host_path = self.host_path.clone().filter(|path| !path.is_empty());
        let source = self.external.as_ref().map(|external| mesos::VolumeSource::Docker {
            driver: Some(external.provider.clone()),
            name: external.name.clone(),
            options: pairs(&external.options),
        });
        container::volume(&self.container_path, self.mode == Mode::Ro, host_path, source)
    }
}
