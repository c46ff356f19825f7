//! Sets a load balancer up. It needs no HTTPS certificate of the cluster.

use std::{net::SocketAddr, path::Path};

use clap::Args;
use libprocess::{Node, http::Request};
use mesos_access::balancers::{READ_ROUTE, Read};

use super::{Daemon, host::Host};
use crate::{
    commands::discovery::{DEFAULT_FRAMEWORK, FRAMEWORK_FLAGS},
    remote::ANSWER_MAX,
};

/// An administrator runs this before the first load balancer joins.
pub(super) const ADD_USER: &str = "mesos user add lb --balancer --no-password";

pub(super) const NODE_PORT: u16 = 5052;
const DEFAULT_GROUP: &str = "external";

/// Flags of `mesos lb`, which checks their values. One that is left out keeps its configured value.
#[derive(Args, Debug)]
pub(super) struct BalancerFlags {
    /// For a load balancer: the values of the label HAPROXY_GROUP that it exposes, separated by commas [default: external].
    #[arg(long, env = "MESOS_LB_GROUP", value_name = "NAME")]
    group: Option<String>,
    /// For a load balancer: which of marathon, services and singularity it serves, separated by commas [default: services].
    #[arg(long, env = "MESOS_LB_FRAMEWORKS", value_name = "NAME")]
    frameworks: Option<String>,
    /// For a load balancer: get certificates from the authority with this ACME directory, and agree to its terms of service.
    #[arg(long, env = "MESOS_LB_ACME_DIRECTORY", value_name = "URL")]
    acme_directory: Option<String>,
    /// For a load balancer: the host names that get a certificate, separated by commas.
    #[arg(long, env = "MESOS_LB_ACME_DOMAINS", value_name = "NAME")]
    acme_domains: Option<String>,
}

impl BalancerFlags {
    fn given(&self) -> impl Iterator<Item = (&'static str, &String)> {
        let all = [
            ("group", &self.group),
            ("frameworks", &self.frameworks),
            ("acme-directory", &self.acme_directory),
            ("acme-domains", &self.acme_domains),
        ];
        all.into_iter().filter_map(|(name, value)| Some((name, value.as_ref()?)))
    }

    /// The settings to write for `daemon`, by name. `root` is `--config_root`.
    pub(super) fn settings(&self, daemon: Daemon, root: &Path) -> Result<Vec<(&'static str, String)>, String> {
        let mut settings = Vec::from_iter(self.given().map(|(name, value)| (name, value.clone())));
        if daemon != Daemon::Balancer {
            // The variables may be meant for a balancer on the same host.
            let is_from_environment = |name: &str, value: &str| {
                let variable = format!("MESOS_LB_{}", name.to_uppercase().replace('-', "_"));
                std::env::var(variable).is_ok_and(|inherited| inherited == value)
            };
            settings.retain(|(name, value)| !is_from_environment(name, value));
            return match settings.first() {
                Some((name, _)) => {
                    Err(format!("--{name} is for a load balancer; leave it out, or use the token `host1.lb`"))
                }
                None => Ok(settings),
            };
        }
        let has_file = |name: &str| root.join(daemon.settings_directory()).join(name).exists();
        if self.group.is_none() && !has_file("group") {
            settings.push(("group", DEFAULT_GROUP.to_owned()));
        }
        if self.frameworks.is_none() && !FRAMEWORK_FLAGS.into_iter().any(has_file) {
            settings.push(("frameworks", DEFAULT_FRAMEWORK.to_owned()));
        }
        Ok(settings)
    }
}

/// Fails unless the token's principal has the grant `balancer`.
pub(super) async fn check_grant(node: &Node, leader: SocketAddr) -> Result<(), String> {
    let response = node.fetch(leader, Request::post(READ_ROUTE, &Read { names: Vec::new() }), ANSWER_MAX).await;
    let response = response.map_err(|error| format!("cannot reach the leading master {leader}: {error}"))?;
    let cause = String::from_utf8_lossy(&response.body);
    match response.status {
        200 => Ok(()),
        403 => Err(format!("the load balancer needs a user; have an administrator run `{ADD_USER}` ({})", cause.trim())),
        status => Err(format!("the leading master replied {status}: {}", cause.trim())),
    }
}

/// Writes everything except the list of masters and the token.
pub(super) fn configure(host: &Host, settings: &[(&str, String)]) -> Result<(), String> {
    for (name, value) in settings {
        host.set(name, value)?;
    }
    host.set("identity_dir", host.work_dir.display())?;
    host.set("node-port", host.address.port())?;
    host.set("masters_file", host.masters_file().display())?;
    // The default is the file of the distribution's own service.
    if !host.is_configured("haproxy-config") {
        host.set("haproxy-config", host.work_dir.join("haproxy.cfg").display())?;
    }
    Ok(())
}
