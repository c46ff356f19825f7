//! Chronos' flags.

use clap::{ArgAction, Args, value_parser};
use mesos_framework::{
    Settings,
    prelude::{Role, millis, secs},
};

use crate::notify::NotifyFlags;

/// Chronos' settings, under the original flag names.
#[derive(Args, Clone, Debug)]
#[group(id = "chronos_config")]
pub struct Config {
    /// Namespace in the masters' state store. Instances with the same value form one group.
    #[arg(long = "zk_path", value_name = "PATH", default_value = "/chronos/state")]
    namespace: String,
    /// Time after which a standby replaces a crashed leader.
    #[arg(long = "zk_timeout", value_name = "MILLISECONDS", default_value_t = 10_000,
          value_parser = value_parser!(u64).range(1000..=3_600_000))]
    lease_ttl: u64,
    /// Host name to advertise [default: the IP address], and to greet the SMTP server with.
    #[arg(long, value_name = "NAME")]
    pub(crate) hostname: Option<String>,
    /// Link that the master shows for this framework [default: the leader's address].
    #[arg(long = "webui_url", value_name = "URL")]
    webui_url: Option<String>,
    /// User that jobs run as, unless they set runAsUser [default: the current user].
    #[arg(long, value_name = "NAME")]
    pub(crate) user: Option<String>,
    /// How long tasks keep running without a Chronos leader.
    #[arg(long = "failover_timeout", value_name = "SECONDS", default_value_t = 604_800)]
    failover_timeout: u32,
    /// Name of the framework in Mesos.
    #[arg(long = "mesos_framework_name", value_name = "NAME", default_value = "chronos")]
    framework_name: String,
    /// Role of jobs that set none.
    #[arg(long = "mesos_role", value_name = "ROLE", default_value = "*")]
    pub(crate) role: Role,
    /// Principal of the framework in Mesos.
    #[arg(long = "mesos_authentication_principal", value_name = "NAME")]
    principal: Option<String>,
    /// Keep tasks running when their agent restarts.
    #[arg(long = "mesos_checkpoint", value_name = "BOOL", default_value_t = true, num_args = 0..=1,
          default_missing_value = "true", action = ArgAction::Set)]
    checkpoint: bool,
    /// CPUs of a job that sets none.
    #[arg(long = "mesos_task_cpu", value_name = "NUMBER", default_value_t = 0.1)]
    pub(crate) task_cpus: f64,
    /// Memory of a job that sets none.
    #[arg(long = "mesos_task_mem", value_name = "MIB", default_value_t = 128.0)]
    pub(crate) task_mem: f64,
    /// Disk space of a job that sets none.
    #[arg(long = "mesos_task_disk", value_name = "MIB", default_value_t = 256.0)]
    pub(crate) task_disk: f64,
    /// Delay before a failed run is retried.
    #[arg(long = "failure_retry", value_name = "MILLISECONDS", default_value_t = 60_000)]
    pub(crate) failure_retry: u32,
    /// Disable a job after this many failed runs in a row; 0 never does.
    #[arg(long = "disable_after_failures", value_name = "NUMBER", default_value_t = 0)]
    pub(crate) disable_after_failures: u64,
    /// How long declined resources are not offered again. A newly queued run clears this.
    #[arg(long = "decline_offer_duration", value_name = "MILLISECONDS", default_value_t = 5000)]
    decline_offer_duration: u64,
    /// Number of tasks that /scheduler/job/stat/NAME lists.
    #[arg(long = "job_history_limit", value_name = "NUMBER", default_value_t = 5)]
    pub(crate) job_history_limit: usize,
    #[command(flatten)]
    pub(crate) notify: NotifyFlags,
}

impl Default for Config {
    fn default() -> Config {
        mesos_protocol::flags::unsaid()
    }
}

impl Config {
    /// The flags that the library applies.
    pub(crate) fn settings(&self) -> Settings {
        let mut settings = Settings::default();
        settings.name = Some(self.framework_name.clone());
        settings.namespace = Some(self.namespace.trim_matches('/').to_owned());
        settings.role = self.role.clone();
        settings.user = self.user.clone();
        settings.principal = self.principal.clone();
        settings.hostname = self.hostname.clone();
        settings.webui_url = self.webui_url.clone();
        settings.failover_timeout = secs(self.failover_timeout.into());
        settings.lease_ttl = millis(self.lease_ttl);
        settings.decline_duration = millis(self.decline_offer_duration);
        settings.checkpoint = self.checkpoint;
        settings
    }
}
