//! The agent's flags for containers.

use std::{
    path::{Component, Path, PathBuf},
    time::Duration,
};

use clap::{ArgAction, Args, FromArgMatches, ValueEnum};
use mesos_protocol::units::{parse_bytes, parse_duration};

use crate::isolator::{self, capabilities::CapabilitySet, cgroups_devices::AllowedDevices};

/// Configuration of a [`ProcessLauncher`](crate::ProcessLauncher). Parse it with clap.
#[derive(Args, Clone, Debug)]
pub struct ContainerFlags {
    /// Isolators and isolator modules, separated by commas [default: cgroups/cpu,cgroups/mem where the agent can use them, and a
    /// task that names no mem may use free memory].
    #[arg(long = "isolation", env = "MESOS_ISOLATION", value_name = "LIST", value_parser = parse_isolation)]
    pub(crate) isolation: Option<String>,

    /// How containers are started [default: whatever --isolation needs].
    #[arg(long = "launcher", env = "MESOS_LAUNCHER", value_name = "NAME")]
    pub(crate) launcher: Option<LauncherKind>,

    /// Mount point of cgroup v2, or the directory with the mounts of cgroup v1.
    #[arg(
        long = "cgroups_hierarchy",
        env = "MESOS_CGROUPS_HIERARCHY",
        value_name = "DIR",
        default_value = "/sys/fs/cgroup"
    )]
    pub(crate) cgroups_hierarchy: PathBuf,

    /// The cgroup below which containers get theirs.
    #[arg(long = "cgroups_root", env = "MESOS_CGROUPS_ROOT",
          value_name = "NAME", default_value = "mesos", value_parser = parse_cgroup)]
    pub(crate) cgroups_root: String,

    /// Cap the CPU time of a container without a CPU limit at its request.
    #[arg(long = "cgroups_enable_cfs", env = "MESOS_CGROUPS_ENABLE_CFS", value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) cgroups_enable_cfs: bool,

    /// Count swap towards the memory limit.
    #[arg(long = "cgroups_limit_swap", env = "MESOS_CGROUPS_LIMIT_SWAP", value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) cgroups_limit_swap: bool,

    /// Maximum number of processes and threads per container, with cgroups/pids [default: unlimited].
    #[arg(long = "cgroups_pids_limit", env = "MESOS_CGROUPS_PIDS_LIMIT",
          value_name = "COUNT", value_parser = clap::value_parser!(u64).range(16..=1 << 22))]
    pub(crate) cgroups_pids_limit: Option<u64>,

    /// Give containers with revocable CPUs the lowest CPU weight.
    #[arg(long = "revocable_cpu_low_priority", env = "MESOS_REVOCABLE_CPU_LOW_PRIORITY",
          value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) revocable_cpu_low_priority: bool,

    /// More devices for containers: {"allowed_devices":[{"device":{"path":"/dev/fuse"},"access":{"read":true}}]}.
    #[arg(long = "allowed_devices", env = "MESOS_ALLOWED_DEVICES",
          value_name = "JSON", value_parser = AllowedDevices::parse)]
    pub(crate) allowed_devices: Option<AllowedDevices>,

    /// Capabilities of containers that ask for none: {"capabilities":["NET_RAW"]}.
    #[arg(long = "effective_capabilities", env = "MESOS_EFFECTIVE_CAPABILITIES",
          value_name = "JSON", value_parser = CapabilitySet::parse)]
    pub(crate) effective_capabilities: Option<CapabilitySet>,

    /// Upper bound of the capabilities of all containers, in the format of --effective_capabilities.
    #[arg(long = "bounding_capabilities", env = "MESOS_BOUNDING_CAPABILITIES",
          value_name = "JSON", value_parser = CapabilitySet::parse)]
    pub(crate) bounding_capabilities: Option<CapabilitySet>,

    /// Directory of seccomp profiles in Docker's format.
    #[arg(long = "seccomp_config_dir", env = "MESOS_SECCOMP_CONFIG_DIR", value_name = "DIR")]
    pub(crate) seccomp_config_dir: Option<PathBuf>,

    /// The profile in --seccomp_config_dir for containers that name none.
    #[arg(long = "seccomp_profile_name", env = "MESOS_SECCOMP_PROFILE_NAME", value_name = "NAME")]
    pub(crate) seccomp_profile_name: Option<String>,

    /// Refuse containers that ask for the agent's pid namespace.
    #[arg(long = "disallow_sharing_agent_pid_namespace", env = "MESOS_DISALLOW_SHARING_AGENT_PID_NAMESPACE",
          value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) disallow_sharing_agent_pid_namespace: bool,

    /// Refuse containers that ask for the agent's IPC namespace.
    #[arg(long = "disallow_sharing_agent_ipc_namespace", env = "MESOS_DISALLOW_SHARING_AGENT_IPC_NAMESPACE",
          value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) disallow_sharing_agent_ipc_namespace: bool,

    /// Size of a private /dev/shm [default: half of the host's memory].
    #[arg(long = "default_container_shm_size", env = "MESOS_DEFAULT_CONTAINER_SHM_SIZE",
          value_name = "SIZE", value_parser = parse_size)]
    pub(crate) default_container_shm_size: Option<u64>,

    /// Directories, separated by colons, below which missing host volumes are created.
    #[arg(long = "host_path_volume_force_creation", env = "MESOS_HOST_PATH_VOLUME_FORCE_CREATION", value_name = "DIRS")]
    pub(crate) host_path_volume_force_creation: Option<String>,

    /// Where the sandbox is mounted in a container with an image.
    #[arg(long = "sandbox_directory", env = "MESOS_SANDBOX_DIRECTORY",
          value_name = "DIR", default_value = "/mnt/mesos/sandbox", value_parser = parse_absolute)]
    pub(crate) sandbox_directory: PathBuf,

    /// Destroy containers that use more disk than they have, with disk/du.
    #[arg(long = "enforce_container_disk_quota", env = "MESOS_ENFORCE_CONTAINER_DISK_QUOTA",
          value_name = "BOOL", default_value_t = false,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) enforce_container_disk_quota: bool,

    /// How long the data of a destroyed persistent volume is kept. It goes sooner if its disk is more than 90% full.
    #[arg(long = "volume_retention", env = "MESOS_VOLUME_RETENTION",
          value_name = "DURATION", default_value = "1days", value_parser = parse_duration)]
    pub(crate) volume_retention: Duration,

    /// Interval between measurements of disk/du.
    #[arg(long = "container_disk_watch_interval", env = "MESOS_CONTAINER_DISK_WATCH_INTERVAL",
          value_name = "DURATION", default_value = "15secs", value_parser = parse_interval)]
    pub(crate) container_disk_watch_interval: Duration,

    /// Rotate a container's stdout and stderr at this size [default: 50MB for services, and never for other tasks].
    #[arg(long = "container_log_max_size", env = "MESOS_CONTAINER_LOG_MAX_SIZE",
          value_name = "SIZE", value_parser = parse_size)]
    pub(crate) container_log_max_size: Option<u64>,

    /// Rotated files to keep per stream, from stdout.1 on.
    #[arg(
        long = "container_log_max_files",
        env = "MESOS_CONTAINER_LOG_MAX_FILES",
        value_name = "COUNT",
        default_value_t = 4
    )]
    pub(crate) container_log_max_files: u8,

    #[command(flatten)]
    pub(crate) networks: crate::network::NetworkFlags,

    #[command(flatten)]
    pub(crate) gpus: crate::gpu::GpuFlags,

    #[command(flatten)]
    pub(crate) fetcher: mesos_download::FetcherFlags,

    #[command(flatten)]
    pub(crate) images: mesos_images::ImageFlags,

    #[command(flatten)]
    pub(crate) docker: crate::docker::DockerFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LauncherKind {
    /// As process trees, without cgroups or namespaces.
    Posix,
    /// Always in a cgroup, and with the namespaces that --isolation asks for. Needs root.
    Linux,
}

impl ContainerFlags {
    /// Parses arguments such as `--isolation=cgroups/mem`. Ignores the environment.
    ///
    /// # Errors
    /// An unknown flag or an invalid value.
    pub fn from_arguments(arguments: &[&str]) -> Result<ContainerFlags, clap::Error> {
        let command = ContainerFlags::augment_args(clap::Command::new("agent").no_binary_name(true));
        ContainerFlags::from_arg_matches(&command.mut_args(|arg| arg.env(None)).try_get_matches_from(arguments)?)
    }

    /// Checks that the flags fit together.
    ///
    /// # Errors
    /// Names the conflict.
    pub fn check(&self) -> Result<(), String> {
        isolator::select(self).map(drop)
    }

    /// The image flags, for changing them.
    pub fn images_mut(&mut self) -> &mut mesos_images::ImageFlags {
        &mut self.images
    }

    /// The names in `--isolation` that must be modules.
    pub fn isolator_modules(&self) -> Vec<String> {
        isolator::modules(self.isolation.as_deref().unwrap_or_default())
    }

    /// Refuses a container that needs an isolator which is not selected.
    pub fn admit(&self, info: &mesos_protocol::container::ContainerInfo) -> Result<(), String> {
        isolator::admit(self, info)
    }

    /// Whether both `cgroups/cpu` and `cgroups/mem` are on, provided that the host allows the default.
    pub fn isolates_cpu_and_memory(&self) -> bool {
        isolator::select(self).is_ok_and(|names| names.contains("cgroups/cpu") && names.contains("cgroups/mem"))
    }
}

impl Default for ContainerFlags {
    fn default() -> ContainerFlags {
        ContainerFlags::from_arguments(&[]).expect("every flag has a default")
    }
}

fn parse_isolation(text: &str) -> Result<String, String> {
    isolator::parse(text).map(|_| text.to_owned())
}

fn parse_cgroup(text: &str) -> Result<String, &'static str> {
    let path = Path::new(text.trim_matches('/'));
    let valid = path.file_name().is_some() && path.components().all(|part| matches!(part, Component::Normal(_)));
    if valid { Ok(path.display().to_string()) } else { Err("expected the name of a cgroup, such as mesos") }
}

fn parse_absolute(text: &str) -> Result<PathBuf, &'static str> {
    let path = PathBuf::from(text);
    if path.is_absolute() && path.file_name().is_some() { Ok(path) } else { Err("expected an absolute path below /") }
}

pub(crate) fn parse_size(text: &str) -> Result<u64, String> {
    Some(parse_bytes(text)?).filter(|size| *size >= 4096).ok_or_else(|| "expected at least 4KB".to_owned())
}

pub(crate) fn parse_interval(text: &str) -> Result<Duration, String> {
    Some(parse_duration(text)?).filter(|interval| !interval.is_zero()).ok_or_else(|| "expected a positive duration".into())
}
