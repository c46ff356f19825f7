//! Builds the `ContainerInfo` of a task: its image, its volumes, and which containerizer runs it.
//!
//! # Example
//! ```
//! use mesos_framework::container;
//!
//! let mut info = container::with_image("redis:7".to_owned(), false, None);
//! info.volumes.push(container::volume("/data", true, Some("/srv/redis".to_owned()), None));
//! assert!(info.image.is_some());
//! assert_eq!(info.volumes[0].host_path.as_deref(), Some("/srv/redis"));
//! ```

use mesos_protocol::container::{
    ContainerInfo, ContainerKind, DockerInfo, DockerNetwork, Image, ImageSource, Secret, Volume, VolumeMode, VolumeSource,
};

/// A container of the Mesos containerizer with a Docker or OCI image. `login` is a Docker configuration for the registry.
pub fn with_image(name: String, force_pull: bool, login: Option<Secret>) -> ContainerInfo {
    let image = Image { source: ImageSource::Docker { name, config: login }, cached: !force_pull };
    ContainerInfo { image: Some(image), ..ContainerInfo::new(ContainerKind::Mesos) }
}

/// A volume at `path` in the container. Its content is `host_path` on the agent, or comes from `source`.
pub fn volume(path: &str, read_only: bool, host_path: Option<String>, source: Option<VolumeSource>) -> Volume {
    let mode = if read_only { VolumeMode::ReadOnly } else { VolumeMode::ReadWrite };
    Volume { mode, host_path, source, ..Volume::at(path) }
}

/// Hands a container [with an image](with_image) to the Docker containerizer, which reads the image and the port mappings from
/// other fields. A container without such an image stays as it is.
pub fn use_docker(info: &mut ContainerInfo, network: DockerNetwork, privileged: bool, parameters: Vec<(String, String)>) {
    let Some(Image { source: ImageSource::Docker { name, config }, cached }) = &info.image else { return };
    info.kind = ContainerKind::Docker;
    info.docker = Some(Box::new(DockerInfo {
        image: name.clone(),
        network: Some(network),
        port_mappings: info.networks.iter_mut().flat_map(|network| network.port_mappings.drain(..)).collect(),
        privileged,
        parameters,
        force_pull_image: !cached,
        volume_driver: None,
    }));
    // Of the image, a Docker container uses only the login.
    if config.is_none() {
        info.image = None;
    }
}
