//! The agent's fetcher flags.

use std::{path::PathBuf, time::Duration};

use mesos_protocol::units::{parse_bytes, parse_duration};

/// Configuration of the [`Fetcher`](crate::Fetcher).
#[derive(clap::Args, Clone, Debug)]
pub struct FetcherFlags {
    /// Directory for cached downloads. The cache is emptied when the agent starts [default: WORK_DIR/fetch].
    #[arg(long = "fetcher_cache_dir", env = "MESOS_FETCHER_CACHE_DIR", value_name = "DIR")]
    pub(crate) fetcher_cache_dir: Option<PathBuf>,

    /// Size limit of the download cache. 0B disables the cache.
    #[arg(long = "fetcher_cache_size", env = "MESOS_FETCHER_CACHE_SIZE", value_name = "SIZE", default_value = "2GB",
          value_parser = parse_bytes)]
    pub(crate) fetcher_cache_size: u64,

    /// How long a download or an image pull may receive no data before it fails.
    #[arg(long = "fetcher_stall_timeout", env = "MESOS_FETCHER_STALL_TIMEOUT", value_name = "DURATION",
          default_value = "1mins", value_parser = parse_duration)]
    pub(crate) fetcher_stall_timeout: Duration,

    /// Base directory for URIs that are relative paths.
    #[arg(long = "frameworks_home", env = "MESOS_FRAMEWORKS_HOME", value_name = "DIR")]
    pub(crate) frameworks_home: Option<String>,

    /// Hadoop installation for hdfs:// and similar URIs [default: HADOOP_HOME, or `hadoop` in PATH].
    #[arg(long = "hadoop_home", env = "MESOS_HADOOP_HOME", value_name = "DIR")]
    pub(crate) hadoop_home: Option<String>,

    /// How long the installation of a service's program may take.
    #[arg(long = "program_install_timeout", env = "MESOS_PROGRAM_INSTALL_TIMEOUT", value_name = "DURATION",
          default_value = "30mins", value_parser = parse_duration)]
    pub(crate) program_install_timeout: Duration,

    /// User and group id with which an agent that is root installs programs. Nothing else may use this id.
    #[arg(long = "program_installer_uid", env = "MESOS_PROGRAM_INSTALLER_UID", value_name = "ID", default_value = "65529",
          value_parser = clap::value_parser!(u32).range(1..i64::from(u32::MAX)))]
    pub(crate) program_installer_uid: u32,

    /// How long an installed program is kept once no task and no volume uses it.
    #[arg(long = "program_gc_delay", env = "MESOS_PROGRAM_GC_DELAY", value_name = "DURATION", default_value = "1weeks",
          value_parser = parse_duration)]
    pub(crate) program_gc_delay: Duration,
}
