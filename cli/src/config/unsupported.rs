//! Flags of Apache Mesos that are not implemented. A flag that a daemon defines takes precedence over this table.
//!
//! A flag that asks for security or isolation must be refused: ignoring it would leave the operator unprotected.

use mesos_daemon::config::{
    Daemon,
    unsupported::{
        Group,
        Policy::{Ignored, Off, Only, Refused},
        group,
    },
};

pub(super) fn groups(daemon: Daemon) -> Vec<&'static Group> {
    let tables: &[&'static [Group]] = match daemon {
        Daemon::Master => &[BOTH, MASTER],
        Daemon::Agent => &[BOTH, AGENT],
        Daemon::Local => &[BOTH, MASTER, AGENT],
        Daemon::Framework(name) if crate::frameworks::legacy_named(name).is_some() => &[super::frameworks::UNSUPPORTED],
        Daemon::Framework(_) | Daemon::Balancer => &[],
    };
    tables.iter().copied().flatten().collect()
}

const KEY: &str = "a credential is verified inside the TLS connection, with HMAC-SHA256";
const EMBEDDED: &str = "an embedded cluster has no access control or HTTPS; run mesos master and mesos agent";
const ISOLATION: &str = "this isolation feature is not implemented";
const ACLS: &str = "the local authorizer is built in; set --acls";
const MODULES: &str = "C++ modules cannot be loaded; docs/modules.md describes our hooks and isolators";
const NETWORK: &str =
    "port isolation, network statistics and limits other than --egress_rate_limit_per_container are not implemented";

const BOTH: &[Group] = &[
    group(Refused, EMBEDDED, "acls firewall_rules ssl_cert_file ssl_key_file"),
    group(Refused, MODULES, "master_detector"),
    group(Refused, "list all programs in --modules, as docs/modules.md shows", "modules_dir"),
    group(
        Off,
        "an embedded cluster has no HTTP authentication; run mesos master and mesos agent",
        "authenticate_http_readonly authenticate_http_readwrite",
    ),
    group(Off, EMBEDDED, "libprocess_ssl_enabled ssl_enabled"),
    group(
        Ignored,
        "logs are written at once to stderr and --log_dir",
        "external_log_file initialize_driver_logging logbufsecs",
    ),
    group(Ignored, "the daemon raises its own open files limit; set other limits in the service manager", "ulimit"),
    group(Ignored, "there is no built-in memory profiler", "memory_profiling"),
    group(Ignored, "only masters keep a ZooKeeper session", "zk_session_timeout"),
];

const MASTER: &[Group] = &[
    group(Refused, EMBEDDED, "rate_limits"),
    group(Only(&["local"]), ACLS, "authorizers"),
    group(Refused, MODULES, "master_contender"),
    group(Off, EMBEDDED, "authenticate_agents authenticate_frameworks authenticate_http_frameworks"),
    group(Only(&["crammd5"]), KEY, "authenticators"),
    group(Only(&["basic"]), EMBEDDED, "http_framework_authenticators"),
    group(Ignored, KEY, "authentication_v0_timeout"),
    group(Off, "the strict registry was removed from Mesos", "registry_strict"),
    group(Ignored, "the registry initializes and recovers by itself", "log_auto_initialize registry_fetch_timeout"),
    group(Ignored, "this allocator setting is not configurable", "max_executors_per_agent"),
    group(Ignored, "the master reports --hostname, or else its IP address", "hostname_lookup"),
    group(
        Ignored,
        "the web UI is built in, and per-framework metrics are not implemented",
        "publish_per_framework_metrics webui_dir",
    ),
];

const AGENT: &[Group] = &[
    group(Ignored, EMBEDDED, "credential"),
    group(Only(&["crammd5"]), KEY, "authenticatee"),
    group(Ignored, KEY, "authentication_backoff_factor authentication_timeout_max authentication_timeout_min"),
    group(Only(&["local"]), ACLS, "authorizer"),
    group(Refused, MODULES, "secret_resolver"),
    group(Ignored, MODULES, "disk_profile_adaptor"),
    group(Ignored, "C++ modules cannot be loaded; --container_log_max_size rotates logs", "container_logger"),
    group(
        Refused,
        ISOLATION,
        "agent_subsystems cgroups_net_cls_primary_handle cgroups_net_cls_secondary_handles volume_gid_range",
    ),
    group(Off, ISOLATION, "xfs_kill_containers"),
    group(Ignored, "processes and threads are always counted", "cgroups_cpu_enable_pids_and_tids_count"),
    group(
        Ignored,
        ISOLATION,
        "cgroups_destroy_timeout perf_duration perf_events perf_interval systemd_enable_support \
         systemd_runtime_directory xfs_project_range xfs_quota_headroom",
    ),
    group(Refused, "the external containerizer was removed from Mesos", "containerizer_path default_container_image"),
    group(Ignored, "Appc images are not implemented", "appc_simple_discovery_uri_prefix appc_store_dir"),
    group(Ignored, "a Docker container is removed as soon as it ends", "docker_remove_delay"),
    group(Ignored, "the Docker executor always runs beside the agent", "docker_mesos_image"),
    group(Ignored, "volume drivers work only in Docker containers", "docker_volume_checkpoint_dir docker_volume_chown"),
    group(Refused, NETWORK, "container_ports_isolated_range egress_* ingress_rate_limit_per_container ingress_*"),
    group(Off, NETWORK, "enforce_container_ports"),
    group(Ignored, "the state of container networks always persists", "network_cni_root_dir_persist"),
    group(
        Ignored,
        NETWORK,
        "check_agent_port_range_only container_ports_watch_interval ephemeral_ports_per_container \
         eth0_name lo_name network_cni_metrics network_enable_snmp_statistics \
         network_enable_socket_statistics network_enable_socket_statistics_details \
         network_enable_socket_statistics_summary",
    ),
    group(Off, EMBEDDED, "authenticate_http_executors"),
    group(
        Ignored,
        "the executor is built in, and reconnects by itself over QUIC",
        "domain_socket_location executor_reregistration_retry_interval \
         http_command_executor http_executor_domain_sockets launcher_dir",
    ),
    group(
        Ignored,
        "idle resources are measured every second, and there are no resource providers",
        "csi_plugin_config_dir oversubscribed_resources_interval qos_correction_interval_min \
         resource_provider_config_dir",
    ),
    group(Ignored, "this agent setting is not configurable", "agent_features gc_non_executor_container_sandboxes"),
    group(Ignored, "it was removed from Mesos", "resource_monitoring_interval"),
];
