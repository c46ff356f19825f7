//! What the other users of a host may do over HTTP on loopback. Routes that are not listed here are closed to them.

use clap::Args;
use libprocess::{Builder, http::LocalUsers};

use crate::STATUS_ROUTE;

/// Cluster views and metrics.
const VIEWS: &[&str] = &[
    "/containers",
    "/help",
    "/inspect/watch",    // checks each path that it reads
    "/master",           // a follower's redirect, not the routes below it
    "/master/api/v1",    // its handler refuses writes, flags and the log
    "/master/framework", // the framework applies its own list
    "/master/frameworks",
    "/master/maintenance/schedule",
    "/master/maintenance/status",
    "/master/masters",
    "/master/offers",
    "/master/quota",
    "/master/redirect",
    "/master/roles",
    "/master/slaves",
    "/master/state",
    "/master/state-summary",
    "/master/tasks",
    "/master/trusted-frameworks",
    "/master/ui",
    "/master/weights",
    "/master/why",
    "/metrics",
    "/metrics/snapshot",
    "/monitor/statistics",
    "/redirect",
    "/slave(1)/containers",
    "/slave(1)/state",
    "/state",
    "/system/stats.json",
    "/ui",
    "/ui/sections",
];

/// Routes whose handlers check that the task belongs to the caller.
const OWN_TASKS: &[&str] =
    &["/api/v1", "/files/archive", "/files/browse", "/files/download", "/files/read", "/master/agent", "/master/kill"];

/// Their handler lets a caller run tasks only as itself.
const OWN_FRAMEWORKS: &[&str] = &["/master/api/v1/scheduler"];

const ADVICE: &str = "for full access, join the group mesos, send credentials (see --authenticate_http_readwrite), or start the \
                      daemon with --trust_loopback";

#[derive(Args, Clone, Copy, Debug, Default)]
pub struct LoopbackFlags {
    /// Give every local user full HTTP access on loopback. By default only root, the daemon's user and the group mesos have it.
    #[arg(long = "trust_loopback")]
    trust_loopback: bool,
}

impl LoopbackFlags {
    /// Also opens the framework's `views`. The election refuses these users' writes to them.
    pub fn apply_to_framework(self, builder: Builder, views: &[&str]) -> Builder {
        if self.trust_loopback {
            return builder.local_users(None);
        }
        let advice = ADVICE.replace("--authenticate_http_readwrite", "--http_credentials");
        let users = LocalUsers::new("mesos", advice).allow(VIEWS.iter().copied()).allow([STATUS_ROUTE]);
        builder.local_users(users.allow(views.iter().copied()))
    }

    pub fn apply(self, builder: Builder) -> Builder {
        if self.trust_loopback {
            return builder.local_users(None);
        }
        builder.local_users(
            LocalUsers::new("mesos", ADVICE).allow(VIEWS.iter().chain(OWN_TASKS).chain(OWN_FRAMEWORKS).copied()),
        )
    }
}
