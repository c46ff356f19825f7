//! Marathon's flags.

use std::sync::Arc;

use clap::{ArgAction, Args, value_parser};
use libprocess::{Node, collections::Collect, os::process::Account};
use mesos_driver::prelude::*;
use mesos_protocol::{flags, framework::FrameworkCapability};

use crate::{
    model::App,
    probe::{Probe, ProbeResponse, Prober},
};

/// Without `--task_launch_timeout`, the milliseconds that an instance may take to start once its downloads are complete.
/// With a custom executor, the downloads count too.
pub(crate) const START_TIMEOUT_MILLIS: u64 = 300_000;

/// Marathon's settings, under the original flag names. `mesos_protocol::flags::read` builds one from text.
#[derive(Args, Clone, Debug)]
#[group(id = "marathon_config")]
pub struct Config {
    /// Only the path counts: it names the namespace in the masters' state store. Instances that share it form one group.
    #[arg(long = "zk", value_name = "URL", default_value = "zk://localhost:2181/marathon")]
    pub(crate) zk: String,
    /// Time after which a standby replaces a crashed leader.
    #[arg(long = "zk_session_timeout", value_name = "MILLISECONDS", default_value_t = 10_000,
          value_parser = value_parser!(u64).range(1000..=3_600_000))]
    pub(crate) zk_session_timeout: u64,
    /// Versions to keep of each app, pod and group; at least 2 are kept.
    #[arg(long = "zk_max_versions", value_name = "NUMBER", default_value_t = 50)]
    pub(crate) zk_max_versions: usize,
    /// Host name to advertise [default: the IP address].
    #[arg(long = "hostname", value_name = "NAME")]
    pub(crate) hostname: Option<String>,
    /// Link that the master shows for this framework [default: the leader's address].
    #[arg(long = "webui_url", value_name = "URL")]
    pub(crate) webui_url: Option<String>,
    /// Name of the framework in Mesos.
    #[arg(long = "framework_name", value_name = "NAME", default_value = "marathon")]
    pub(crate) framework_name: String,
    /// How long tasks keep running without a Marathon leader.
    #[arg(long = "failover_timeout", value_name = "SECONDS", default_value_t = 604_800)]
    pub(crate) failover_timeout: u32,
    /// Keep tasks running when their agent restarts.
    #[arg(long = "checkpoint", value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) checkpoint: bool,
    /// Role to receive offers for. Persistent volumes need one other than *.
    #[arg(long = "mesos_role", value_name = "ROLE", default_value = "*")]
    pub(crate) mesos_role: Role,
    /// User that tasks run as, unless they set one [default: the current user].
    #[arg(long = "mesos_user", value_name = "NAME")]
    pub(crate) mesos_user: Option<String>,
    /// Principal of the framework and of its reservations.
    #[arg(long = "mesos_authentication_principal", value_name = "NAME")]
    pub(crate) mesos_authentication_principal: Option<String>,
    /// Executor of apps that set none; //cmd is the command executor.
    #[arg(long = "executor", value_name = "PATH", default_value = "//cmd")]
    pub(crate) executor: String,
    /// Optional features, separated by commas. Only gpu_resources has an effect; secrets are always on.
    #[arg(long = "enable_features", value_name = "LIST",
          value_delimiter = ',',
          value_parser = ["secrets", "gpu_resources", "task_killing", "vips", "external_volumes", "maintenance_mode"])]
    pub(crate) enable_features: Vec<String>,
    /// Resources for apps that set no acceptedResourceRoles.
    #[arg(long = "accepted_resource_roles_default_behavior", value_name = "WHICH", default_value = "any",
          value_parser = ["any", "unreserved", "reserved"])]
    pub(crate) accepted_resource_roles_default_behavior: String,
    /// The same as a list of roles, which takes precedence.
    #[arg(long = "default_accepted_resource_roles", value_name = "LIST", value_delimiter = ',')]
    pub(crate) default_accepted_resource_roles: Vec<Role>,
    /// Whether agents with free GPUs are kept for apps that use GPUs.
    #[arg(long = "gpu_scheduling_behavior", value_name = "MODE", default_value = "restricted",
          value_parser = ["restricted", "unrestricted"])]
    pub(crate) gpu_scheduling_behavior: String,
    /// Move instances off agents that are drained gracefully or due for maintenance, and launch nothing there.
    #[arg(long = "maintenance_mode", value_name = "BOOL", default_value_t = true,
          num_args = 0..=1, default_missing_value = "true", action = ArgAction::Set)]
    pub(crate) maintenance_mode: bool,
    /// Start to move instances off an agent this long before its maintenance window.
    #[arg(long = "draining_seconds", value_name = "SECONDS", default_value_t = 300)]
    pub(crate) draining_seconds: u32,
    /// First service port to assign.
    #[arg(long = "local_port_min", value_name = "PORT", default_value_t = 10_000)]
    pub(crate) local_port_min: u16,
    /// End of the range of service ports, exclusive.
    #[arg(long = "local_port_max", value_name = "PORT", default_value_t = 20_000)]
    pub(crate) local_port_max: u16,
    /// Name of container networks that have none.
    #[arg(long = "default_network_name", value_name = "NAME")]
    pub(crate) default_network_name: Option<String>,
    /// Network that container/bridge stands for with the container type MESOS.
    #[arg(long = "mesos_bridge_name", value_name = "NAME", default_value = "mesos-bridge")]
    pub(crate) mesos_bridge_name: String,
    /// Prefix for the variables HOST and PORT* of tasks.
    #[arg(long = "env_vars_prefix", value_name = "TEXT", default_value = "")]
    pub(crate) env_vars_prefix: String,
    /// Maximum number of apps and pods.
    #[arg(long = "max_apps", value_name = "NUMBER")]
    pub(crate) max_apps: Option<usize>,
    /// Maximum number of deployments at a time.
    #[arg(long = "max_running_deployments", value_name = "NUMBER", default_value_t = 100,
          value_parser = value_parser!(u16).range(1..=1000))]
    pub(crate) max_running_deployments: u16,
    /// Roll a deployment back if it has not finished after this time [default: never].
    #[arg(long = "deployment_timeout", value_name = "SECONDS")]
    pub(crate) deployment_timeout: Option<u32>,
    /// Replace a task that is not running after this time, even if it is downloading [default: 5 minutes in TASK_STARTING, or in all with a custom executor].
    #[arg(long = "task_launch_timeout", value_name = "MILLISECONDS")]
    pub(crate) task_launch_timeout: Option<u64>,
    /// Repeat a kill after this time.
    #[arg(long = "kill_retry_timeout", value_name = "MILLISECONDS", default_value_t = 30_000)]
    pub(crate) kill_retry_timeout: u64,
    /// Maximum number of instances to launch on one offer.
    #[arg(long = "max_instances_per_offer", value_name = "NUMBER", default_value_t = 256,
          alias = "max_tasks_per_offer", value_parser = value_parser!(u16).range(1..))]
    pub(crate) max_instances_per_offer: u16,
    /// How long offers wait for one app's actor.
    #[arg(long = "offer_matching_timeout", value_name = "MILLISECONDS", default_value_t = 3000,
          value_parser = value_parser!(u64).range(1..))]
    pub(crate) offer_matching_timeout: u64,
    /// How long declined resources are not offered again. A newly queued instance clears this.
    #[arg(long = "decline_offer_duration", value_name = "MILLISECONDS", default_value_t = 120_000)]
    pub(crate) decline_offer_duration: u64,
    /// Minimum time between two requests for new offers.
    #[arg(long = "min_revive_offers_interval", value_name = "MILLISECONDS", default_value_t = 100)]
    pub(crate) min_revive_offers_interval: u64,
    /// Maximum number of HTTP and TCP checks that the leader runs at a time.
    #[arg(long = "max_concurrent_marathon_health_checks", value_name = "NUMBER", default_value_t = 256,
          value_parser = value_parser!(u16).range(1..))]
    pub(crate) max_concurrent_marathon_health_checks: u16,
    /// Events to keep for replay, up to 8 MiB. A subscriber that falls further behind is disconnected.
    #[arg(long = "event_stream_max_outstanding_messages", value_name = "NUMBER", default_value_t = 10_000)]
    pub(crate) event_stream_max_outstanding_messages: usize,
    #[arg(skip)]
    pub(crate) master: String,
    /// `--mesos_user` or its default. It is empty if this process' user has no name.
    #[arg(skip)]
    pub(crate) task_user: String,
    #[arg(skip)]
    pub(crate) prober: Option<Prober>,
}

impl Default for Config {
    fn default() -> Config {
        flags::unsaid()
    }
}

impl Config {
    /// Answers HTTP and TCP checks with this function, for the simulator, which has no sockets. It returns an HTTP status.
    #[must_use]
    pub fn with_prober(self, status: impl Fn(&Probe) -> u16 + Send + Sync + 'static) -> Config {
        let respond = move |probe| Ok(ProbeResponse { status: status(&probe), ..ProbeResponse::default() });
        Config { prober: Some(Prober(Arc::new(move |probe| Box::pin(std::future::ready(respond(probe)))))), ..self }
    }

    pub(crate) fn complete(&mut self, masters: &str) -> Result<(), String> {
        flags::check_name("--framework_name", &self.framework_name)?;
        if !(1..self.local_port_max).contains(&self.local_port_min) {
            return Err("--local_port_min must be above 0 and below --local_port_max".into());
        }
        if self.namespace().is_empty() {
            return Err("--zk needs a path, as in zk://localhost:2181/marathon".into());
        }
        // The API shows this, so drop the password of a ZooKeeper URL.
        self.master = masters.rsplit_once('@').map_or(masters.to_owned(), |(_, rest)| format!("zk://{rest}"));
        let current_user = || Some(Account::current().ok()?.name);
        self.task_user = self.mesos_user.clone().or_else(current_user).unwrap_or_default();
        self.prober.get_or_insert_with(|| Prober::network(self.max_concurrent_marathon_health_checks));
        Ok(())
    }

    pub(crate) fn namespace(&self) -> &str {
        let location = self.zk.trim_start_matches("zk://").rsplit('@').next().unwrap_or_default();
        location.find('/').map_or("", |at| location[at..].trim_end_matches('/'))
    }

    pub(crate) fn has_feature(&self, name: &str) -> bool {
        self.enable_features.iter().any(|feature| feature == name)
    }

    /// The advertised `host:port`.
    pub(crate) fn address(&self, node: &Node) -> String {
        self.hostname.as_ref().map_or(node.address().to_string(), |host| format!("{host}:{}", node.address().port()))
    }

    /// The base URL of this instance.
    pub(crate) fn url(&self, node: &Node) -> String {
        format!("{}://{}", node.url_scheme(), self.address(node))
    }

    /// The roles whose resources an app may use. Empty means all.
    pub(crate) fn accepted_roles(&self, app: &App) -> Vec<Role> {
        match (&app.accepted_resource_roles, self.accepted_resource_roles_default_behavior.as_str()) {
            _ if app.is_resident() => vec![Role::any()],
            (Some(roles), _) => roles.iter().filter_map(|role| Role::new(role).ok()).collect(),
            _ if !self.default_accepted_resource_roles.is_empty() => self.default_accepted_resource_roles.clone(),
            (None, "unreserved") => vec![Role::any()],
            (None, "reserved") => vec![app.effective_role(self)],
            (None, _) => Vec::new(),
        }
    }

    pub(crate) fn framework_info(&self, node: &Node) -> FrameworkInfo {
        use FrameworkCapability::{GpuResources, PartitionAware, RegionAware, TaskKillingState};
        let gpus = self.has_feature("gpu_resources").then_some(GpuResources);
        FrameworkInfo {
            checkpoint: self.checkpoint,
            principal: self.mesos_authentication_principal.clone(),
            hostname: self.hostname.clone(),
            webui_url: Some(self.webui_url.clone().unwrap_or_else(|| self.url(node))),
            failover_timeout: secs(self.failover_timeout.into()),
            capabilities: [PartitionAware, RegionAware, TaskKillingState].into_iter().chain(gpus).collect_set(),
            ..crate::DESCRIPTOR.announce(FrameworkInfo::named(&self.framework_name).role(self.mesos_role.clone()))
        }
    }
}
