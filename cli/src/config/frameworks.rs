//! Flags of the original Marathon and Chronos that are not implemented. A flag that a daemon defines takes precedence.

use mesos_daemon::config::unsupported::{
    Group,
    Policy::{Ignored, Refused},
    group,
};

pub(super) const UNSUPPORTED: &[Group] = &[
    group(Ignored, "the keystore is an unencrypted PEM file", "ssl_keystore_password"),
    group(Ignored, "HTTPS listens on --http_address", "https_address"),
    group(Ignored, "a framework authenticates whenever it has a secret", "mesos_authentication"),
    group(Refused, "plugins cannot be loaded", "plugin_conf plugin_dir"),
    group(Refused, "there is no artifact store; serve the files over HTTP", "artifact_store"),
    group(Ignored, "cross-site requests are refused", "access_control_allow_origin"),
    group(
        Ignored,
        "state and leadership are kept by the Mesos masters",
        "backup_location cassandra_* ha leader_max_idle_time leader_proxy_* on_elected_prepare_timeout store_cache zk_*",
    ),
    group(
        Ignored,
        "metrics and errors are not pushed; scrape /metrics",
        "graphite_* metrics metrics_* raven_dsn reporter_*",
    ),
    group(
        Ignored,
        "the driver reconciles tasks, repeats kills and watches the master",
        "kill_chunk_size kill_retry_timeout mesos_heartbeat_* reconciliation_* task_launch_confirm_timeout \
         task_reservation_timeout",
    ),
    group(
        Ignored,
        "scheduling is driven by events and needs no tuning",
        "launch_token* min_revive_offers_interval offer_matching_timeout revive_offers_* scale_apps_* schedule_horizon \
         suppress_offers task_lost_expunge_*",
    ),
    group(Ignored, "set enforceRole on each top-level group", "new_group_enforce_role"),
    group(Ignored, "there are no HTTP callbacks; read /v2/events", "event_subscriber http_endpoints"),
    group(Ignored, "only the epsilon in a job's definition limits lateness", "task_epsilon"),
    group(Ignored, "the HTTP server sets its own limits and compression", "http_compression http_max_concurrent_requests"),
];
