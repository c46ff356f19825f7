//! The properties of a task, or of a definition of tasks, that decide who may run it.

use mesos_protocol::{
    container::{ContainerInfo, LinuxInfo, Seccomp, Volume, VolumeSource},
    framework::FrameworkInfo,
    resources::Resources,
    roles::Role,
};

/// Something that runs in a role as a Unix user.
#[derive(Clone, Copy, Debug)]
pub struct Workload<'a> {
    pub(crate) role: Option<&'a Role>,
    pub(crate) user: &'a str,
    pub(crate) privilege: Option<&'static str>,
}

impl<'a> Workload<'a> {
    /// An empty `user` stands for the agent's user, which may be root. A workload without a role belongs to no member.
    pub fn new(role: impl Into<Option<&'a Role>>, user: &'a str) -> Workload<'a> {
        Workload { role: role.into(), user, privilege: None }
    }

    /// Adds a container. Its [privileges](privilege) need the right to run as root.
    #[must_use]
    pub fn container(self, container: Option<&ContainerInfo>) -> Workload<'a> {
        Workload { privilege: self.privilege.or_else(|| container.and_then(privilege)), ..self }
    }

    /// Adds something else that needs the right to run as root, such as `"a host volume"`.
    #[must_use]
    pub fn privileged(self, privilege: &'static str) -> Workload<'a> {
        Workload { privilege: Some(privilege), ..self }
    }
}

/// The role of a task or executor: the one that its resources are allocated to, or else its framework's only role.
pub fn role_of<'a>(resources: &'a Resources, framework: &'a FrameworkInfo) -> Option<&'a Role> {
    let only = match framework.roles.as_slice() {
        [role] => Some(role),
        _ => None,
    };
    resources.iter().find_map(|resource| resource.allocated_to()).or(only)
}

/// Names the first option with which a container gets more than its user has on the host.
pub fn privilege(container: &ContainerInfo) -> Option<&'static str> {
    let (docker, linux) = (container.docker.as_deref(), container.linux.as_deref());
    let leaves_sandbox = |path: &str| path.starts_with('/') || path.split('/').any(|name| name == "..");
    let on_host = |volume: &Volume| {
        volume.host_path.as_deref().is_some_and(leaves_sandbox)
            || matches!(volume.source, Some(VolumeSource::HostPath { .. } | VolumeSource::Docker { .. }))
    };
    let grants =
        |linux: &LinuxInfo| linux.capabilities.iter().chain(&linux.effective_capabilities).any(|set| !set.is_empty());
    // Marathon adds this parameter to every container.
    let is_task_label = |(key, value): &(String, String)| key == "label" && value.starts_with("MESOS_TASK_ID=");
    let privileges = [
        ("a host volume", container.volumes.iter().any(on_host)),
        ("a privileged container", docker.is_some_and(|docker| docker.privileged)),
        ("Docker parameters", docker.is_some_and(|docker| !docker.parameters.iter().all(is_task_label))),
        ("a Docker volume driver", docker.is_some_and(|docker| docker.volume_driver.is_some())),
        ("capabilities", linux.is_some_and(grants)),
        ("unconfined system calls", linux.is_some_and(|linux| linux.seccomp == Some(Seccomp::Unconfined))),
        ("a priority rlimit", container.rlimits.iter().any(|limit| ["RLMT_NICE", "RLMT_RTPRIO"].contains(&&*limit.kind))),
    ];
    privileges.into_iter().find_map(|(name, asked)| asked.then_some(name))
}
