//! A deploy's `containerInfo`.

use std::collections::BTreeSet;

use libprocess::collections::Collect;
use mesos_framework::{container, prelude::*};
use mesos_protocol::{container as mesos, values::Labels};

use super::{Pair, Texts, ensure};

names!(ContainerType { Mesos, Docker });
names!(Network { Host, Bridge, None });
names!(PortType { Literal, FromOffer });
names!(Mode { Rw, Ro });
names!(ImageType { Docker });
names!(SourceType { DockerVolume });

object!(ContainerInfo {
    r#type: Option<ContainerType>,
    volumes: Vec<Volume>,
    docker: Option<Docker>,
    mesos: Option<MesosInfo>,
    network_infos: Vec<NetworkInfo>,
});

object!(Volume {
    container_path: String,
    host_path: Option<String>,
    mode: Option<Mode>,
    source: Option<Source>,
});

object!(Source {
    r#type: Option<SourceType>,
    docker_volume: Option<DockerVolume>,
});

object!(DockerVolume {
    driver: Option<String>,
    /// `%i` stands for the instance's number.
    name: String,
    driver_options: Texts,
});

object!(Docker {
    image: String,
    privileged: bool,
    network: Option<Network>,
    port_mappings: Vec<DockerPortMapping>,
    force_pull_image: bool,
    parameters: Texts,
    docker_parameters: Vec<Pair>,
});

object!(DockerPortMapping {
    container_port_type: Option<PortType>,
    container_port: u16,
    host_port_type: Option<PortType>,
    host_port: u16,
    protocol: Option<String>,
});

object!(MesosInfo {
    image: Option<Image>,
});

object!(Image {
    r#type: Option<ImageType>,
    docker: Option<ImageName>,
    cached: Option<bool>,
});

object!(ImageName { name: String });

object!(NetworkInfo {
    name: Option<String>,
    groups: Vec<String>,
    /// Without it, each of the task's ports is mapped to itself.
    port_mappings: Option<Vec<PortMapping>>,
});

object!(PortMapping {
    /// Both are indexes of the task's ports if they are below `numPorts`.
    host_port: u16,
    container_port: u16,
    protocol: Option<String>,
});

impl ContainerInfo {
    pub(crate) fn set_defaults_of_format_1(&mut self) {
        for volume in &mut self.volumes {
            volume.mode.get_or_insert(Mode::Rw);
        }
        for network in &mut self.network_infos {
            network.port_mappings.get_or_insert_default();
        }
    }

    fn mesos_image(&self) -> Option<(&ImageName, bool)> {
        let image = self.mesos.as_ref()?.image.as_ref()?;
        Some((image.docker.as_ref()?, image.cached.unwrap_or(true)))
    }

    pub(crate) fn has_image(&self) -> bool {
        self.docker.is_some() || self.mesos_image().is_some()
    }

    fn docker_mappings(&self) -> impl Iterator<Item = &DockerPortMapping> {
        self.docker.iter().flat_map(|docker| &docker.port_mappings)
    }

    pub(crate) fn literal_host_ports(&self, num_ports: u16) -> BTreeSet<u16> {
        let literal = self.docker_mappings().filter(|mapping| mapping.host_port_type != Some(PortType::FromOffer));
        let others =
            self.network_infos.iter().flat_map(|network| &network.port_mappings).flatten().map(|mapping| mapping.host_port);
        literal.map(|mapping| mapping.host_port).chain(others.filter(|port| *port >= num_ports)).collect_set()
    }

    pub(crate) fn validate(&self, num_ports: u16) -> Result<(), ApiError> {
        let is_docker = self.r#type == Some(ContainerType::Docker);
        ensure(is_docker == self.docker.is_some(), "containerInfo: the type DOCKER needs `docker`, and MESOS takes none")?;
        ensure(!is_docker || self.mesos_image().is_none(), "containerInfo: the type DOCKER takes no `mesos`")?;
        if let Some(docker) = &self.docker {
            ensure(!docker.image.is_empty(), "containerInfo: docker needs an image")?;
            let is_bridged = docker.network == Some(Network::Bridge);
            ensure(is_bridged || docker.port_mappings.is_empty(), "containerInfo: portMappings need the network BRIDGE")?;
        }
        for mapping in self.docker_mappings() {
            for (kind, port) in
                [(mapping.host_port_type, mapping.host_port), (mapping.container_port_type, mapping.container_port)]
            {
                let is_index = kind == Some(PortType::FromOffer);
                ensure(!is_index || port < num_ports, "portMappings: an index FROM_OFFER must be below numPorts")?;
                ensure(is_index || port > 0, "portMappings: a LITERAL port must not be 0")?;
            }
        }
        ensure(
            !self.literal_host_ports(num_ports).contains(&0),
            "networkInfos: the hostPort 0 is the first port; raise numPorts",
        )?;
        for volume in self.volumes.iter().filter(|volume| volume.source.is_some()) {
            ensure(is_docker, "volumes: a source needs a container of the type DOCKER")?;
            ensure(volume.host_path.is_none(), "volumes: set hostPath or source, not both")?;
            let has_name = volume.docker_volume().is_some_and(|volume| !volume.name.is_empty());
            ensure(has_name, "volumes: a source needs a dockerVolume with a name")?;
        }
        ensure(self.volumes.iter().all(|volume| !volume.container_path.is_empty()), "volumes: each needs a containerPath")
    }

    /// `ports` are those for `numPorts`, and `fill` fills in the references of a path.
    pub(crate) fn to_mesos(&self, ports: &[u16], instance: u32, fill: &dyn Fn(&str) -> String) -> mesos::ContainerInfo {
        let mut info = match (&self.docker, self.mesos_image()) {
            (Some(docker), _) => container::with_image(docker.image.clone(), docker.force_pull_image, None),
            (None, Some((image, is_cached))) => container::with_image(image.name.clone(), !is_cached, None),
            (None, None) => mesos::ContainerInfo::new(mesos::ContainerKind::Mesos),
        };
        info.volumes = self.volumes.iter().map(|volume| volume.to_mesos(instance, fill)).collect();
        info.networks = self.network_infos.iter().map(|network| network.to_mesos(ports, self.docker.is_none())).collect();
        let Some(docker) = &self.docker else { return info };

        let network = match docker.network {
            Some(Network::Bridge) => mesos::DockerNetwork::Bridge,
            Some(Network::None) => mesos::DockerNetwork::None,
            _ if self.network_infos.iter().any(|network| network.name.is_some()) => mesos::DockerNetwork::User,
            _ => mesos::DockerNetwork::Host,
        };
        // Clients send the same parameters in both forms.
        let mut parameters = Vec::from_iter(docker.docker_parameters.iter().map(Pair::to_tuple));
        if parameters.is_empty() {
            parameters.extend(docker.parameters.clone());
        }
        container::use_docker(&mut info, network, docker.privileged, parameters);
        let resolve = |kind, port: u16| match kind {
            Some(PortType::FromOffer) => ports.get(usize::from(port)).copied().unwrap_or_default(),
            _ => port,
        };
        if let Some(info) = &mut info.docker {
            info.port_mappings.extend(docker.port_mappings.iter().map(|mapping| mesos::PortMapping {
                host_port: resolve(mapping.host_port_type, mapping.host_port),
                container_port: resolve(mapping.container_port_type, mapping.container_port),
                protocol: mapping.protocol.clone(),
            }));
        }
        info
    }
}

impl Volume {
    fn docker_volume(&self) -> Option<&DockerVolume> {
        self.source.as_ref()?.docker_volume.as_ref()
    }

    fn to_mesos(&self, instance: u32, fill: &dyn Fn(&str) -> String) -> mesos::Volume {
        let source = self.docker_volume().map(|volume| mesos::VolumeSource::Docker {
            driver: volume.driver.clone(),
            name: volume.name.replace("%i", &instance.to_string()),
            options: volume.driver_options.clone().into_iter().collect(),
        });
        container::volume(
            &fill(&self.container_path),
            self.mode != Some(Mode::Rw),
            self.host_path.as_deref().map(fill),
            source,
        )
    }
}

impl Pair {
    pub(crate) fn to_tuple(&self) -> (String, String) {
        (self.key.clone(), self.value.clone().unwrap_or_default())
    }
}

impl NetworkInfo {
    fn to_mesos(&self, ports: &[u16], maps_by_default: bool) -> mesos::NetworkInfo {
        let resolve = |port: u16| ports.get(usize::from(port)).copied().unwrap_or(port);
        let given = |mapping: &PortMapping| mesos::PortMapping {
            host_port: resolve(mapping.host_port),
            container_port: resolve(mapping.container_port),
            protocol: mapping.protocol.clone(),
        };
        let to_itself = |port, protocol: &str| mesos::PortMapping {
            host_port: port,
            container_port: port,
            protocol: Some(protocol.into()),
        };
        let port_mappings = match &self.port_mappings {
            Some(mappings) => mappings.iter().map(given).collect(),
            None if maps_by_default => {
                ports.iter().flat_map(|port| [to_itself(*port, "tcp"), to_itself(*port, "udp")]).collect()
            }
            None => Vec::new(),
        };
        mesos::NetworkInfo {
            ip_addresses: Vec::new(),
            name: self.name.clone(),
            groups: self.groups.clone(),
            labels: Labels::none(),
            port_mappings,
        }
    }
}
