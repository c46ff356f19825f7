//! Isolators: the parts of a container that `--isolation` turns on. Each has a file in `isolator/`.
//!
//! They keep no state. What they decide goes into the container's [`Plan`], so that it is cleaned up even if the agent
//! restarts with other isolators.

pub(crate) mod capabilities;
pub(crate) mod cgroups_cpu;
pub(crate) mod cgroups_devices;
pub(crate) mod cgroups_mem;
mod cgroups_pids;
mod default_cgroups;
mod disk_du;
mod filesystem_linux;
mod gpu_nvidia;
mod namespaces_ipc;
mod namespaces_pid;
mod network_cni;
mod nnp;
pub(crate) mod posix;
pub(crate) mod rlimits;
pub(crate) mod seccomp;
mod volume_host_path;
mod volume_image;
pub(crate) mod volume_persistent;
mod volume_sandbox_path;
mod volume_secret;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
};

use libprocess::{collections::Collect, os::process::ProcessId};
use mesos_protocol::{
    container::{ContainerInfo, IpcMode, LinuxInfo, Seccomp, Secret, Volume, VolumeMode, VolumeSource},
    ids::ContainerId,
    resources::Name,
};

use crate::{
    cgroup::Cgroup,
    control::{Limitation, Usage},
    flags::{ContainerFlags, LauncherKind},
    gpu::Edits,
    mounts::{Mount, NETWORK_FILES, Source},
    network,
    plan::{Allocation, Kind, Layout, Namespace, Plan},
};

/// All methods may block.
pub(crate) trait Isolator: Sync {
    /// The cgroup controllers that it needs, by their v1 names.
    fn controllers(&self) -> &'static [&'static str] {
        &[]
    }

    /// Verifies, when the agent starts, that it can work on this host.
    fn check(&self, _flags: &ContainerFlags) -> io::Result<()> {
        Ok(())
    }

    /// Adds to the plan of a new container, whose sandbox exists.
    fn prepare(&self, _new: &NewContainer, _plan: &mut Plan) -> io::Result<()> {
        Ok(())
    }

    /// Applies a container's resources: once before its first process starts, without `previous`, and at every change.
    fn update(&self, _container: &Container, _previous: Option<&Allocation>) -> io::Result<()> {
        Ok(())
    }

    fn usage(&self, _container: &Container, _usage: &mut Usage) {}

    /// Takes the measurements that are too slow for `usage`, periodically. A limitation destroys the container.
    fn watch(&self, _container: &Container, _usage: &mut Usage) -> Option<Limitation> {
        None
    }
}

/// What is asked of a container.
pub(crate) struct NewContainer<'a> {
    pub(crate) flags: &'a ContainerFlags,
    pub(crate) work_dir: &'a Path,
    pub(crate) id: &'a ContainerId,
    pub(crate) info: &'a ContainerInfo,
    pub(crate) parent: Option<&'a Layout>,
    /// The provisioned image volumes, by container path.
    pub(crate) image_volumes: &'a BTreeMap<String, PathBuf>,
    /// What its GPUs need.
    pub(crate) devices: &'a Edits,
}

impl NewContainer<'_> {
    fn linux(&self) -> Option<&LinuxInfo> {
        self.info.linux.as_deref()
    }
}

/// A container that is planned or running.
pub(crate) struct Container<'a> {
    pub(crate) flags: &'a ContainerFlags,
    pub(crate) work_dir: &'a Path,
    pub(crate) layout: &'a Layout,
    pub(crate) allocation: &'a Allocation,
    /// Its first process, followed by those of its nested containers.
    pub(crate) processes: &'a [ProcessId],
}

impl Container<'_> {
    fn cgroup(&self, controller: &str) -> Option<&Cgroup> {
        self.layout.own_cgroup().filter(|cgroup| cgroup.has(controller))
    }
}

/// The isolators in the order in which they run, by the name that turns each on. An empty name is always on.
static ISOLATORS: [(&str, &dyn Isolator); 21] = [
    ("", &posix::Posix),
    ("filesystem/linux", &filesystem_linux::Filesystem),
    ("", &network_cni::Network),
    ("cgroups/cpu", &cgroups_cpu::Cpu),
    ("cgroups/mem", &cgroups_mem::Memory),
    ("cgroups/pids", &cgroups_pids::Pids),
    ("cgroups/devices", &cgroups_devices::Devices),
    ("gpu/nvidia", &gpu_nvidia::Nvidia),
    ("disk/du", &disk_du::Disk),
    ("namespaces/pid", &namespaces_pid::PidNamespace),
    ("namespaces/ipc", &namespaces_ipc::IpcNamespace),
    ("", &volume_persistent::PersistentVolumes),
    ("", &volume_sandbox_path::SandboxVolumes),
    ("filesystem/linux", &volume_host_path::HostVolumes),
    ("filesystem/linux", &volume_image::ImageVolumes),
    ("filesystem/linux", &volume_secret::SecretVolumes),
    ("posix/rlimits", &rlimits::Rlimits),
    ("linux/capabilities", &capabilities::CapabilityIsolator),
    ("", &capabilities::PodCapabilities),
    ("linux/seccomp", &seccomp::SeccompIsolator),
    ("linux/nnp", &nnp::NoNewPrivileges),
];

/// The isolators that can measure a cgroup which they have not set up.
pub(crate) static MEASURING: [&dyn Isolator; 3] = [&posix::Posix, &cgroups_cpu::Cpu, &cgroups_mem::Memory];

/// The names in `--isolation` that select modules. Of the built-in ones, all but three have a slash.
pub(crate) fn modules(list: &str) -> Vec<String> {
    list.split([',', '\n']).map(str::trim).filter(|name| is_module(name)).map(str::to_owned).collect()
}

fn is_module(name: &str) -> bool {
    !name.contains('/') && !["", "process", "environment_secret", "cgroups"].contains(&name)
}

/// Resolves the other names of `--isolation` to those in [`ISOLATORS`].
pub(crate) fn parse(list: &str) -> Result<BTreeSet<&'static str>, String> {
    let known = ISOLATORS.iter().map(|(name, _)| *name).filter(|name| !name.is_empty()).collect_set();
    let mut names = BTreeSet::new();
    for name in list.split([',', '\n']).map(str::trim).filter(|name| !is_module(name)) {
        match name {
            "" | "posix/cpu" | "posix/mem" | "process" | "environment_secret" | "docker/runtime" | "volume/sandbox_path" => {
            }
            "filesystem/posix" => names.extend(["filesystem/posix"]),
            // Always on. Naming it makes the agent check for root at its start.
            "network/cni" => names.extend(["network/cni"]),
            "gpu/nvidia" => names.extend(["gpu/nvidia", "cgroups/devices"]),
            "posix/disk" => names.extend(["disk/du"]),
            "cgroups" => names.extend(["cgroups/cpu", "cgroups/mem"]),
            "cgroups/all" => names.extend(known.iter().filter(|name| name.starts_with("cgroups/"))),
            "volume/host_path" | "volume/image" | "volume/secret" | "linux/devices" => names.extend(["filesystem/linux"]),
            _ => names.extend([*known.get(name).ok_or_else(|| {
                let known = Vec::from_iter(known.iter().copied()).join(", ");
                format!("the isolator {name:?} is not supported; use posix/cpu, posix/mem, network/cni, {known}")
            })?]),
        }
    }
    Ok(names)
}

/// The isolators that the flags ask for, with those that they depend on. Assumes that the host allows the default.
pub(crate) fn select(flags: &ContainerFlags) -> Result<BTreeSet<&'static str>, String> {
    select_with(flags, default_cgroups::are_wanted(flags))
}

fn select_with(flags: &ContainerFlags, has_default_cgroups: bool) -> Result<BTreeSet<&'static str>, String> {
    let mut names = parse(flags.isolation.as_deref().unwrap_or_default())?;
    if has_default_cgroups {
        names.extend(default_cgroups::NAMES);
    }
    if flags.images.is_enabled() || names.iter().any(|name| name.starts_with("namespaces/")) {
        names.insert("filesystem/linux");
    }
    if names.remove("filesystem/posix") && names.contains("filesystem/linux") {
        return Err(
            "--isolation: images, namespaces and mounted volumes need filesystem/linux; remove filesystem/posix".into()
        );
    }
    if flags.launcher == Some(LauncherKind::Posix) && names.contains("filesystem/linux") {
        return Err("--launcher=posix cannot create the namespaces of filesystem/linux; use --launcher=linux".into());
    }
    // Ignoring one of these would leave the operator unprotected.
    let dependent = [
        ("nvidia_gpu_devices", !flags.gpus.nvidia_gpu_devices.is_empty(), "gpu/nvidia"),
        ("cgroups_enable_cfs", flags.cgroups_enable_cfs, "cgroups/cpu"),
        ("cgroups_limit_swap", flags.cgroups_limit_swap, "cgroups/mem"),
        ("cgroups_pids_limit", flags.cgroups_pids_limit.is_some(), "cgroups/pids"),
        ("enforce_container_disk_quota", flags.enforce_container_disk_quota, "disk/du"),
        ("effective_capabilities", flags.effective_capabilities.is_some(), "linux/capabilities"),
        ("bounding_capabilities", flags.bounding_capabilities.is_some(), "linux/capabilities"),
        ("seccomp_profile_name", flags.seccomp_profile_name.is_some(), "linux/seccomp"),
        ("disallow_sharing_agent_pid_namespace", flags.disallow_sharing_agent_pid_namespace, "namespaces/pid"),
        ("disallow_sharing_agent_ipc_namespace", flags.disallow_sharing_agent_ipc_namespace, "namespaces/ipc"),
    ];
    let applies_to_docker = |flag: &str| flags.docker.containerizers.docker && flag.starts_with("cgroups_");
    match dependent.iter().find(|(flag, set, isolator)| *set && !names.contains(isolator) && !applies_to_docker(flag)) {
        Some((flag, _, isolator)) => Err(format!("--{flag} has no effect without {isolator}; add that to --isolation")),
        None => Ok(names),
    }
}

/// Refuses a container that the isolators of these flags would refuse.
pub(crate) fn admit(flags: &ContainerFlags, info: &ContainerInfo) -> Result<(), String> {
    Isolation { names: select(flags)?, ..Isolation::default() }.admit(info).map_err(|error| error.to_string())
}

/// The isolators of one launcher.
#[derive(Default)]
pub(crate) struct Isolation {
    names: BTreeSet<&'static str>,
    cgroups: Option<Cgroup>,
    /// Nobody has asked for the root of the cgroups, and it did not exist at the start.
    owns_cgroups_root: bool,
    /// Why the memory of containers is not limited, as a clause about the agent.
    pub(crate) why_unlimited: Option<String>,
}

impl Isolation {
    pub(crate) fn new(flags: &ContainerFlags) -> io::Result<Isolation> {
        let mut isolation = Isolation::default();
        let mut has_default_cgroups = false;
        if default_cgroups::are_wanted(flags) {
            match default_cgroups::probe(flags) {
                Ok(is_new) => {
                    has_default_cgroups = true;
                    isolation.owns_cgroups_root = is_new;
                }
                Err(error) => isolation.why_unlimited = Some(error.to_string()),
            }
        }
        isolation.names = select_with(flags, has_default_cgroups).map_err(io::Error::other)?;
        // Docker limits its containers itself.
        if !isolation.has("cgroups/mem") && flags.docker.containerizers.mesos {
            let why =
                if flags.isolation.is_some() { "its --isolation lacks cgroups/mem" } else { "it has --launcher=posix" };
            isolation.why_unlimited.get_or_insert_with(|| why.to_owned());
        }
        let linux = flags.launcher == Some(LauncherKind::Linux);
        let unprivileged = ["disk/du", "posix/rlimits", "linux/seccomp", "linux/nnp"];
        let isolator = isolation.names.iter().find(|name| !unprivileged.contains(name));
        let privileged = match isolator {
            _ if flags.images.is_enabled() => Some("running images".to_owned()),
            Some(name) => Some(format!("the isolator {name}")),
            None => linux.then(|| "--launcher=linux".to_owned()),
        };
        if let Some(what) = privileged.filter(|_| !nix::unistd::geteuid().is_root()) {
            return refuse(format!("{what} needs root; run as root, or turn it off"));
        }
        isolation.all().try_for_each(|isolator| isolator.check(flags))?;
        let mut controllers: Vec<_> = isolation.all().flat_map(|isolator| isolator.controllers()).copied().collect();
        controllers.extend(linux.then_some("freezer"));
        if !controllers.is_empty() {
            let root = Cgroup::root(&flags.cgroups_hierarchy, flags.cgroups_root.as_ref(), &controllers)?;
            // This shows at the start whether cgroups can be created, which the probe of the default has done already.
            if !has_default_cgroups {
                root.create_directories()?;
            }
            isolation.cgroups = Some(root);
        }
        Ok(isolation)
    }

    /// Leaves the host as it was found, unless containers of any agent remain. A later launch creates the root again.
    pub(crate) fn remove_cgroups_root(&self) {
        if self.owns_cgroups_root
            && let Some(root) = &self.cgroups
        {
            root.remove_if_unused();
        }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &'static dyn Isolator> {
        ISOLATORS.iter().filter(|(name, _)| name.is_empty() || self.has(name)).map(|(_, isolator)| *isolator)
    }

    /// Without `gpu/nvidia`, GPUs are only counted. That is refused for a container that would not see the devices.
    pub(crate) fn admit_gpus(&self, info: &ContainerInfo, allocation: &Allocation) -> io::Result<()> {
        let is_confined = info.image.is_some() || info.docker.is_some() || self.has("cgroups/devices");
        if allocation.request(&Name::GPUS).is_some() && is_confined && !self.has("gpu/nvidia") {
            return refuse("the container would not see its GPUs; add gpu/nvidia to the agent's --isolation");
        }
        Ok(())
    }

    /// Refuses a container that asks for something that these isolators would not provide.
    pub(crate) fn admit(&self, info: &ContainerInfo) -> io::Result<()> {
        if info.volumes.iter().any(|volume| matches!(volume.source, Some(VolumeSource::Docker { .. }))) {
            return refuse("Docker volume drivers are supported only in containers of type DOCKER");
        }
        let linux = |asks: fn(&LinuxInfo) -> bool| info.linux.as_deref().is_some_and(asks);
        let is_secret = |volume: &Volume| matches!(volume.source, Some(VolumeSource::Secret(_)));
        let needs = [
            ("a secret file", info.volumes.iter().any(is_secret), "filesystem/linux"),
            ("mounted volumes", !info.volumes.iter().all(volume_sandbox_path::can_link), "filesystem/linux"),
            ("a hostname", info.hostname.is_some() && !network::is_requested(info), "filesystem/linux"),
            ("rlimits", !info.rlimits.is_empty(), "posix/rlimits"),
            ("capabilities", linux(capabilities::are_requested), "linux/capabilities"),
            ("a seccomp profile", linux(|linux| matches!(linux.seccomp, Some(Seccomp::Profile(_)))), "linux/seccomp"),
            ("private IPC", linux(has_private_ipc) && !self.has("filesystem/linux"), "namespaces/ipc"),
        ];
        match needs.iter().find(|(_, asked, isolator)| *asked && !self.has(isolator)) {
            Some((what, _, name)) => refuse(format!("the container asks for {what}; add {name} to the agent's --isolation")),
            None => Ok(()),
        }
    }

    pub(crate) fn prepare(&self, new: &NewContainer, plan: &mut Plan) -> io::Result<()> {
        self.choose_cgroup(new, &mut plan.layout)?;
        if !self.has("filesystem/linux") && plan.layout.kind != Kind::Session && needs_mounts(new, &plan.layout) {
            filesystem_linux::require_mounts(new.flags)?;
            plan.layout.namespaces.mount = Namespace::Own;
        }
        let is_pod = plan.layout.pod.is_some();
        let wants_ipc = is_pod || new.linux().is_some_and(has_private_ipc);
        for (name, isolator) in &ISOLATORS {
            if name.is_empty() || self.has(name) || (wants_ipc && *name == "namespaces/ipc") {
                isolator.prepare(new, plan)?;
            }
        }
        if is_pod {
            plan.layout.namespaces.pid = Namespace::Own;
        }
        // Otherwise a user could put their own /etc/passwd before a setuid program, or bring such a program along.
        let own = network::directory(new.work_dir, new.id);
        let is_network_file = |mount: &Mount| {
            NETWORK_FILES.iter().any(|file| mount.target == Path::new(file))
                && matches!(&mount.source, Source::Host(source) if source.parent() == Some(&own))
        };
        let covers_host = |mount: &Mount| {
            mount.target.is_absolute() && mount.target != Path::new(namespaces_ipc::SHM) && !is_network_file(mount)
        };
        let controls_files = !plan.layout.images.is_empty() || plan.mounts.iter().any(covers_host);
        plan.layout.no_new_privileges |= controls_files && plan.layout.is_unprivileged();
        if let Some(parent) = new.parent {
            plan.layout.no_new_privileges |= parent.no_new_privileges;
            if plan.layout.kind == Kind::Session {
                plan.layout.namespaces = parent.namespaces.shared();
                plan.layout.rlimits.clone_from(&parent.rlimits);
            }
        }
        Ok(())
    }

    fn choose_cgroup(&self, new: &NewContainer, layout: &mut Layout) -> io::Result<()> {
        layout.cgroup = match new.parent {
            // A caller chooses this id, and may use it on another agent of this host too.
            None if layout.kind == Kind::Standalone => {
                let agent = crc32fast::hash(new.work_dir.as_os_str().as_encoded_bytes());
                self.cgroups.as_ref().map(|root| root.child(&format!("{}-{agent:08x}", new.id.name())))
            }
            None => self.cgroups.as_ref().map(|root| root.child(new.id.name())),
            Some(parent) if layout.kind == Kind::Session || new.linux().is_none_or(|linux| linux.share_cgroups) => {
                layout.shares_cgroup = true;
                parent.cgroup.clone()
            }
            Some(parent) => parent.cgroup.as_ref().map(|cgroup| cgroup.child("mesos").child(new.id.name())),
        };
        match layout.own_cgroup().into_iter().flat_map(Cgroup::directories).find(|(_, directory)| directory.exists()) {
            Some((_, path)) => refuse(format!("the cgroup {} exists; choose another container id", path.display())),
            None => Ok(()),
        }
    }
}

/// Whether links cannot stand for a container's volumes: a link is never read-only, and does not show a parent's mounts.
fn needs_mounts(new: &NewContainer, layout: &Layout) -> bool {
    let is_read_only = |volume: &Volume| volume.mode == VolumeMode::ReadOnly;
    let mut persistent = layout.allocation.resources.iter().filter_map(|resource| resource.disk()?.volume.as_deref());
    new.info.volumes.iter().any(is_read_only)
        || persistent.any(is_read_only)
        || new.parent.is_some_and(|parent| parent.namespaces.mount == Namespace::Own)
}

fn has_private_ipc(linux: &LinuxInfo) -> bool {
    linux.ipc_mode == Some(IpcMode::Private)
}

pub(crate) fn refuse<T>(cause: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(cause.into()))
}

pub(crate) fn reveal(secret: &Secret) -> io::Result<&[u8]> {
    match secret {
        Secret::Value(value) => Ok(&value[..]),
        Secret::Reference { name, .. } => refuse(format!(
            "cannot resolve the secret {name:?}: only the master does that, when a framework launches a task; use a secret of type VALUE"
        )),
    }
}

fn mount_of(volume: &Volume, source: Source) -> Mount {
    Mount { source, target: volume.container_path.clone().into(), read_only: volume.mode == VolumeMode::ReadOnly }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(arguments: &[&str]) -> Result<Vec<&'static str>, String> {
        select(&ContainerFlags::from_arguments(arguments).map_err(|error| error.to_string())?).map(Vec::from_iter)
    }

    #[test]
    fn resolves_aliases_and_dependencies() {
        assert_eq!(selected(&[]).unwrap(), ["cgroups/cpu", "cgroups/mem"]);
        for without_cgroups in ["--isolation=posix/cpu,posix/mem", "--launcher=posix", "--containerizers=docker"] {
            assert!(selected(&[without_cgroups]).unwrap().is_empty(), "{without_cgroups}");
        }
        assert_eq!(selected(&["--isolation=cgroups, posix/disk"]).unwrap(), ["cgroups/cpu", "cgroups/mem", "disk/du"]);
        assert_eq!(selected(&["--isolation=namespaces/pid"]).unwrap(), ["filesystem/linux", "namespaces/pid"]);
    }

    #[test]
    fn only_the_default_does_without_cgroups() {
        let empty = tempfile::tempdir().unwrap();
        let hierarchy = format!("--cgroups_hierarchy={}", empty.path().display());
        let open = |flag: &str| Isolation::new(&ContainerFlags::from_arguments(&[hierarchy.as_str(), flag]).unwrap());
        let default = open("--cgroups_root=mesos").unwrap();
        assert!(default.names.is_empty() && default.why_unlimited.is_some());
        assert_eq!(open("--isolation=disk/du").unwrap().why_unlimited.unwrap(), "its --isolation lacks cgroups/mem");
        assert!(open("--isolation=cgroups/mem").is_err() && open("--cgroups_enable_cfs").is_err());
        assert_eq!(std::fs::read_dir(empty.path()).unwrap().count(), 0);
    }

    #[test]
    fn refuses_conflicting_flags() {
        for (arguments, cause) in [
            (&["--isolation=network/ports"][..], "\"network/ports\" is not supported"),
            (&["--nvidia_gpu_devices=0"], "without gpu/nvidia"),
            (&["--isolation=filesystem/posix,namespaces/ipc"], "remove filesystem/posix"),
            (&["--isolation=filesystem/linux", "--launcher=posix"], "--launcher=linux"),
            (&["--isolation=cgroups/mem", "--cgroups_enable_cfs"], "without cgroups/cpu"),
            (&["--cgroups_root=../x"], "name of a cgroup"),
            (&[r#"--effective_capabilities={"capabilities":["FLY"]}"#], "unknown capability"),
        ] {
            let error = selected(arguments).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
