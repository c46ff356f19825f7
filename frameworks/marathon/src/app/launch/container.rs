//! The `ContainerInfo` of tasks and executors.

use mesos_framework::container::{self, volume};
use mesos_protocol::container::{
    ContainerInfo, ContainerKind, DockerNetwork, IpcMode, LinuxInfo, NetworkInfo, PortMapping, SandboxOwner, Seccomp,
    TtyInfo, VolumeSource,
};

use super::{mesos_labels, secret};
use crate::{
    Config,
    app::instance::Port,
    model::{
        App, Pod, Spec,
        container::{Container, Engine, Mode, Network, NetworkMode},
        isolation,
        pod::PodContainer,
    },
};

/// The container of each task, without its ports.
pub(crate) fn of_tasks(spec: &Spec, config: &Config) -> Vec<Option<Box<ContainerInfo>>> {
    match spec {
        Spec::App(app) => vec![of_app(app, &[], config)],
        Spec::Pod(pod) => pod.containers.iter().map(|member| of_pod_member(pod, member, &member.as_app(pod))).collect(),
        Spec::Group(_) => Vec::new(),
    }
}

/// The container around the tasks of a pod, without its ports.
pub(crate) fn of_executor(spec: &Spec, config: &Config) -> Option<Box<ContainerInfo>> {
    match spec {
        Spec::Pod(pod) => of_pod(&pod.as_app(), &[], config),
        Spec::App(_) | Spec::Group(_) => None,
    }
}

pub(super) fn of_app(app: &App, ports: &[Port], config: &Config) -> Option<Box<ContainerInfo>> {
    let mut info = with_image(app);
    info.networks = networks(app, ports, config);
    info.linux = linux(app, true);
    // Persistent volumes are part of the task's resources instead.
    for wanted in app.container.iter().flat_map(|container| &container.volumes).filter(|wanted| wanted.persistent.is_none())
    {
        let source = match &wanted.external {
            Some(external) => Some(VolumeSource::Docker {
                driver: external.driver().map(String::from),
                name: external.name.clone(),
                options: external.driver_options().into_iter().collect(),
            }),
            None => wanted.secret.as_ref().map(|name| VolumeSource::Secret(secret(app, name))),
        };
        info.volumes.push(volume(&wanted.container_path, wanted.mode == Mode::Ro, wanted.host_path.clone(), source));
    }
    if let Some(Container { engine: Engine::Docker, docker: Some(docker), .. }) = &app.container {
        let network = match app.network_mode() {
            NetworkMode::Host if docker.network.is_some() => DockerNetwork::None,
            NetworkMode::Host => DockerNetwork::Host,
            NetworkMode::Bridge => DockerNetwork::Bridge,
            NetworkMode::Container => DockerNetwork::User,
        };
        let parameters = docker.parameters.iter().map(|parameter| (parameter.key.clone(), parameter.value.clone()));
        container::use_docker(&mut info, network, docker.privileged, parameters.collect());
        info.networks.retain(|_| network == DockerNetwork::User);
    }
    unless_empty(info)
}

/// The executor's container, whose networks the members share.
pub(super) fn of_pod(whole: &App, ports: &[Port], config: &Config) -> Option<Box<ContainerInfo>> {
    unless_empty(ContainerInfo {
        networks: networks(whole, ports, config),
        linux: linux(whole, true),
        ..ContainerInfo::new(ContainerKind::Mesos)
    })
}

pub(super) fn of_pod_member(pod: &Pod, member: &PodContainer, app: &App) -> Option<Box<ContainerInfo>> {
    let mut info = with_image(app);
    info.linux = linux(app, pod.shares_cgroups());
    for mount in &member.volume_mounts {
        let wanted = pod.volumes.iter().find(|volume| volume.name == mount.name)?;
        let path = if wanted.persistent.is_some() { wanted.name.clone() } else { format!("volumes/{}", wanted.name) };
        let source = match (&wanted.host, &wanted.secret) {
            (Some(_), _) => None,
            (None, Some(name)) => Some(VolumeSource::Secret(secret(app, name))),
            (None, None) => Some(VolumeSource::SandboxPath { whose: Some(SandboxOwner::Parent), path }),
        };
        info.volumes.push(volume(&mount.mount_path, mount.read_only, wanted.host.clone(), source));
    }
    unless_empty(info)
}

fn unless_empty(info: ContainerInfo) -> Option<Box<ContainerInfo>> {
    (info != ContainerInfo::new(ContainerKind::Mesos)).then(|| Box::new(info))
}

fn with_image(app: &App) -> ContainerInfo {
    let info = match app.container.as_ref().and_then(|container| container.docker.as_ref()) {
        Some(docker) => {
            let login = docker.pull_config.as_ref().map(|reference| secret(app, &reference.secret));
            container::with_image(docker.image.clone(), docker.force_pull_image, login)
        }
        None => ContainerInfo::new(ContainerKind::Mesos),
    };
    ContainerInfo { tty: (app.tty == Some(true)).then_some(TtyInfo { window: None }), ..info }
}

fn linux(app: &App, share_cgroups: bool) -> Option<Box<LinuxInfo>> {
    let wanted = app.container.as_ref().and_then(|container| container.linux_info.clone());
    if wanted.is_none() && share_cgroups {
        return None;
    }
    let isolation::LinuxInfo { seccomp, ipc_info } = wanted.unwrap_or_default();
    Some(Box::new(LinuxInfo {
        capabilities: None,
        bounding_capabilities: None,
        effective_capabilities: None,
        share_pid_namespace: false,
        seccomp: seccomp.map(|seccomp| seccomp.profile_name.map_or(Seccomp::Unconfined, Seccomp::Profile)),
        ipc_mode: ipc_info.map(|ipc| match ipc.mode {
            isolation::IpcMode::Private => IpcMode::Private,
            isolation::IpcMode::ShareParent => IpcMode::ShareParent,
        }),
        shm_size: ipc_info.and_then(|ipc| ipc.shm_size),
        share_cgroups,
    }))
}

fn networks(app: &App, ports: &[Port], config: &Config) -> Vec<NetworkInfo> {
    let join = |network: &Network| {
        let name = network.name.clone().unwrap_or_else(|| config.mesos_bridge_name.clone());
        let mut port_mappings = Vec::new();
        for (mapping, port) in app.ports().iter().zip(ports) {
            if let Some(host_port) = port.host
                && (mapping.network_names.is_empty() || mapping.network_names.contains(&name))
            {
                let map = |protocol: &str| PortMapping {
                    host_port,
                    container_port: port.container,
                    protocol: Some(protocol.to_owned()),
                };
                port_mappings.extend(mapping.transports().into_iter().map(map));
            }
        }
        NetworkInfo { name: Some(name), labels: mesos_labels(&network.labels), port_mappings, ..NetworkInfo::default() }
    };
    app.networks.iter().filter(|network| network.mode != NetworkMode::Host).map(join).collect()
}
