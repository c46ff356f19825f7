//! How a container is set up. The agent's isolators fill in a [`Plan`], and the container's first process applies it.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use libprocess::os::process::{Account, ProcessId};
use mesos_protocol::{
    container::{LinuxInfo, NetworkInfo, TtyInfo},
    images::ImageDigest,
    resources::{Name, ResourceLimits, Resources},
    values::Scalar,
};
use nix::sched::CloneFlags;
use serde::{Deserialize, Serialize};

use crate::{
    cgroup::Cgroup,
    docker::DockerContainer,
    isolator::{capabilities::Capabilities, rlimits::Rlimit, seccomp::Filter},
    item_cgroups::ItemLimits,
    log_limits::LogLimits,
    log_spool,
    mounts::Mount,
    pod::{PodLayout, volumes::Sharing},
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    #[default]
    Executor,
    Standalone,
    Nested,
    /// A debug container.
    Session,
}

/// Whose namespace a container uses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Namespace {
    #[default]
    Host,
    Own,
    Parent,
}

impl Namespace {
    /// What a child that shares this namespace uses.
    pub(crate) fn shared(self) -> Namespace {
        if self == Namespace::Host { Namespace::Host } else { Namespace::Parent }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Namespaces {
    pub(crate) mount: Namespace,
    pub(crate) pid: Namespace,
    pub(crate) ipc: Namespace,
    pub(crate) uts: Namespace,
    #[serde(default)]
    pub(crate) cgroup: Namespace,
    /// The agent creates an own one, so that it is ready before the first process starts.
    #[serde(default)]
    pub(crate) net: Namespace,
}

impl Namespaces {
    pub(crate) fn shared(self) -> Namespaces {
        Namespaces {
            mount: self.mount.shared(),
            pid: self.pid.shared(),
            ipc: self.ipc.shared(),
            uts: self.uts.shared(),
            cgroup: self.cgroup.shared(),
            net: self.net.shared(),
        }
    }

    pub(crate) fn flags(self, whose: Namespace) -> CloneFlags {
        let all = [
            (self.mount, CloneFlags::CLONE_NEWNS),
            (self.pid, CloneFlags::CLONE_NEWPID),
            (self.ipc, CloneFlags::CLONE_NEWIPC),
            (self.uts, CloneFlags::CLONE_NEWUTS),
            (self.cgroup, CloneFlags::CLONE_NEWCGROUP),
            (self.net, CloneFlags::CLONE_NEWNET),
        ];
        all.into_iter().filter(|(namespace, _)| *namespace == whose).map(|(_, flag)| flag).collect()
    }
}

/// A container's resource requests and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Allocation {
    pub(crate) resources: Resources,
    pub(crate) limits: ResourceLimits,
}

impl Allocation {
    pub(crate) fn request(&self, name: &Name) -> Option<Scalar> {
        self.resources.scalar(name)
    }

    pub(crate) fn is_revocable(&self, name: &Name) -> bool {
        self.resources.iter().any(|resource| resource.name() == name && resource.is_revocable())
    }

    /// The limit, which defaults to the request. `None` is unlimited.
    pub(crate) fn limit(&self, name: &Name) -> Option<Scalar> {
        self.limits.get(name).or(self.request(name)).filter(|limit| *limit != Scalar::MAX)
    }
}

pub(crate) fn bytes(megabytes: Scalar) -> u64 {
    (megabytes.as_f64() * f64::from(1 << 20)) as u64
}

/// The part of a plan that is stored in the container's record: what updates, nested containers and cleanup need.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Layout {
    pub(crate) kind: Kind,
    /// The sandbox on the host, without symbolic links.
    pub(crate) sandbox: PathBuf,
    /// The sandbox as the container sees it.
    pub(crate) inner_sandbox: PathBuf,
    pub(crate) working_dir: PathBuf,
    /// The agent's own user if absent.
    pub(crate) user: Option<Account>,
    /// The command's environment.
    pub(crate) environment: BTreeMap<String, String>,
    /// The variables that the record omits. See `secret_variables.rs`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) secret_variables: BTreeSet<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) secrets_file: Option<PathBuf>,
    pub(crate) namespaces: Namespaces,
    pub(crate) cgroup: Option<Cgroup>,
    /// The cgroup belongs to an ancestor.
    pub(crate) shares_cgroup: bool,
    pub(crate) linux: Option<Box<LinuxInfo>>,
    pub(crate) rlimits: Vec<Rlimit>,
    pub(crate) no_new_privileges: bool,
    pub(crate) tty: Option<TtyInfo>,
    /// The provisioned root file system and image volumes.
    pub(crate) images: Vec<PathBuf>,
    /// That of the root file system's image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) image_digest: Option<ImageDigest>,
    /// Set for a Docker container. No isolator applies to it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) docker: Option<DockerContainer>,
    /// The program is a client of Docker, and keeps the agent's user.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_docker_client: bool,
    /// See [`Privileges::beyond_user`](crate::Privileges::beyond_user).
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) privileged: bool,
    /// Its output is rotated by default, and so is that of the tasks of its group.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_service: bool,
    /// The networks of its top-level container, with the addresses in them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) networks: Vec<NetworkInfo>,
    /// The UUIDs of its GPUs at launch.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) gpus: Vec<String>,
    /// Its environment or its image names those GPUs, so it can get no others.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_fixed_gpus: bool,
    /// Set for a batch executor. An item that exceeds a limit ends alone, rather than with the container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) item_limits: Option<ItemLimits>,
    /// Set for a container of a Kubernetes pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pod: Option<Box<PodLayout>>,
    /// At launch.
    pub(crate) allocation: Allocation,
}

impl Layout {
    pub(crate) fn own_cgroup(&self) -> Option<&Cgroup> {
        self.cgroup.as_ref().filter(|_| !self.shares_cgroup)
    }

    /// Whether a client can attach to its standard input.
    pub(crate) fn takes_input(&self) -> bool {
        self.tty.is_some() || self.pod.as_ref().is_some_and(|pod| pod.stdin)
    }

    pub(crate) fn pod_files(&self) -> Option<&crate::pod::files::Store> {
        self.pod.as_ref()?.files.as_ref()
    }

    pub(crate) fn is_unprivileged(&self) -> bool {
        self.user.as_ref().is_some_and(|user| user.uid != 0)
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Plan {
    pub(crate) layout: Layout,
    /// The first process of the parent container.
    pub(crate) parent: Option<ProcessId>,
    pub(crate) rootfs: Option<PathBuf>,
    pub(crate) mounts: Vec<Mount>,
    /// By the targets of their mounts.
    pub(crate) shared_volumes: BTreeMap<PathBuf, Sharing>,
    /// Devices to create in `rootfs` besides the standard ones, each with its path on the host and in the container.
    pub(crate) devices: Vec<(PathBuf, PathBuf)>,
    /// The file of its own network namespace.
    pub(crate) network: Option<PathBuf>,
    pub(crate) hostname: Option<String>,
    pub(crate) logs: LogLimits,
    /// Set if its logs are archived.
    pub(crate) log_spool: Option<log_spool::Location>,
    /// The image's replacement for SIGTERM.
    pub(crate) stop_signal: Option<i32>,
    pub(crate) oom_score_adj: Option<u64>,
    pub(crate) capabilities: Option<Capabilities>,
    pub(crate) seccomp: Vec<Filter>,
}
