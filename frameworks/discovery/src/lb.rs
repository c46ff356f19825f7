//! A load balancer for Marathon's apps, the services of stacks and Singularity's requests. It configures and reloads HAProxy,
//! following marathon-lb's labels.

mod access;
mod balancer;
mod certificates;
mod check;
mod claims;
mod explain;
mod fallback;
mod haproxy;
mod labels;
pub(crate) mod preview;
mod render;
mod reporter;
pub(crate) mod restore;
mod restrictions;
mod services;
mod stamps;
#[cfg(test)]
mod tests;

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use clap::Args;
use libprocess::prelude::*;
use mesos_detector::Detector;
use serde_json::Value;

use self::certificates::{AcmeFlags, directory::Directory, keeper};
pub use self::preview::Previewer;
use crate::{
    located::Located,
    upstream::{Instance, Kind, Upstream},
    watcher::{self, Watcher},
};
pub use check::{InvalidLabels, LabelProblems, check_app, check_definition, conflicts};
pub use explain::label_problems;
pub use services::Conflict;

const REFRESH_PERIOD: Duration = secs(30);
/// Singularity stops a task 3 s after it has left the list, so this must stay well below that.
const POLL_PERIOD: Duration = secs(1);

/// The load balancer's settings, under marathon-lb's flag names.
#[derive(Args, Clone, Debug)]
pub struct Config {
    /// The Marathon instances, separated by commas. HOST:PORT uses the cluster key, and a URL uses HTTP.
    #[arg(
        long,
        short,
        env = "MESOS_MARATHON",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        default_value = "127.0.0.1:8080"
    )]
    marathon: Vec<Instance>,
    /// Also expose the services of stacks: the services scheduler's instances, separated by commas.
    #[arg(long, env = "MESOS_LB_SERVICES", value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse_node)]
    services: Vec<Instance>,
    /// Also expose Singularity's load-balanced requests: its instances, separated by commas.
    #[arg(long, env = "MESOS_LB_SINGULARITY", value_name = "HOST:PORT", value_delimiter = ',', value_parser = parse_node)]
    singularity: Vec<Instance>,
    /// Find the schedulers of these frameworks through --master, wherever they run, separated by commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    frameworks: Vec<Kind>,
    /// Basic authentication for a Marathon URL.
    #[arg(long, value_name = "USER:PASSWORD")]
    auth_credentials: Option<String>,
    /// File that holds USER:PASSWORD.
    #[arg(long, value_name = "FILE", conflicts_with = "auth_credentials")]
    marathon_auth_credential_file: Option<PathBuf>,
    /// Expose the apps whose label HAPROXY_GROUP names one of these groups; * exposes all apps.
    #[arg(long, required = true, value_name = "NAME", value_delimiter = ',')]
    group: Vec<String>,
    /// The configuration file to write. An existing file of another origin is first copied to FILE.orig.
    #[arg(long, value_name = "FILE", default_value = "/etc/haproxy/haproxy.cfg")]
    haproxy_config: PathBuf,
    /// Shell command that reloads HAProxy, such as `systemctl reload haproxy` [default: start and reload HAProxy directly].
    #[arg(long, short, value_name = "COMMAND")]
    command: Option<String>,
    /// Do not run `haproxy -c` before --command.
    #[arg(long)]
    skip_validation: bool,
    /// Never use an instance before Marathon reports it healthy, not even when all others are down.
    #[arg(long, short = 'H')]
    health_check: bool,
    /// Let labels such as HAPROXY_0_BACKEND_HEAD insert raw configuration. Anyone who can define an app then controls HAProxy.
    #[arg(long)]
    allow_template_overrides: bool,
    /// Do not listen on --http-port and --https-port.
    #[arg(long)]
    dont_bind_http_https: bool,
    /// Certificates for --https-port, as PEM files with their keys, separated by commas. A replaced file is loaded.
    #[arg(long, value_name = "FILE", value_delimiter = ',')]
    ssl_certs: Vec<String>,
    #[command(flatten)]
    acme: AcmeFlags,
    /// IP address that HAProxy listens on, unless an app sets BIND_ADDR.
    #[arg(long, value_name = "IP", default_value = "0.0.0.0")]
    bind_addr: IpAddr,
    /// Port for virtual hosts and for Singularity's base paths.
    #[arg(long, value_name = "PORT", default_value_t = 80)]
    http_port: u16,
    /// Port for virtual hosts with TLS.
    #[arg(long, value_name = "PORT", default_value_t = 443)]
    https_port: u16,
    /// Port for /haproxy?stats and /_haproxy_health_check.
    #[arg(long, value_name = "PORT", default_value_t = 9090)]
    stats_port: u16,
    /// Addresses or networks that may read /haproxy?stats, separated by commas [default: loopback, or none in a cluster with users].
    #[arg(long, value_name = "NETWORK", value_delimiter = ',', value_parser = parse_network)]
    stats_allow: Vec<String>,
    /// Addresses or networks of the proxies in front of the load balancer, separated by commas. Only their headers such as
    /// X-Forwarded-For reach the apps.
    #[arg(long, value_name = "NETWORK", value_delimiter = ',', value_parser = parse_network)]
    trusted_proxies: Vec<String>,
    /// Port that selects an HTTP app by the header X-Marathon-App-Id.
    #[arg(long, value_name = "PORT", default_value_t = 9091)]
    app_id_port: u16,
    /// No effect: the event stream is always followed.
    #[arg(long = "sse", hide = true)]
    _sse: bool,
    /// No effect: virtual hosts are matched by ACLs.
    #[arg(long = "haproxy-map", hide = true)]
    _haproxy_map: bool,
    /// Whether the cluster has users, as Marathon reported with the apps.
    #[arg(skip)]
    has_users: bool,
    /// In the syntax of `--master`, if this node can reach them.
    #[arg(skip)]
    masters: Option<String>,
    /// That of the ACME account, once the masters have one.
    #[arg(skip)]
    thumbprint: Option<String>,
    /// Whether the directory of ACME certificates had one when it was last read.
    #[arg(skip)]
    has_acme_certificates: bool,
}

fn parse_node(text: &str) -> Result<Instance, String> {
    if text.contains("://") { Err("write HOST:PORT, without http://".to_owned()) } else { text.parse() }
}

fn parse_network(text: &str) -> Result<String, &'static str> {
    labels::network(text).ok_or("write an IP address, or a network such as 192.0.2.0/24")
}

impl Config {
    /// An instance that the node must be able to reach over QUIC, if there is one.
    pub fn marathon_node(&self) -> Option<SocketAddr> {
        let mut instances = self.frameworks().flat_map(|kind| self.instances(kind));
        instances.find_map(|instance| if let Instance::Node(address) = instance { Some(*address) } else { None })
    }

    /// The settings that apply to responses of `/v2/apps`.
    fn for_snapshots<'a>(&self, snapshots: impl IntoIterator<Item = &'a Value>) -> Config {
        let has_users = snapshots.into_iter().any(|snapshot| snapshot["policyEnforced"] == true);
        Config { has_users, has_acme_certificates: self.finds_acme_certificates(), ..self.clone() }
    }

    fn certificate_directory(&self) -> Directory {
        Directory::beside(&self.haproxy_config)
    }

    fn finds_acme_certificates(&self) -> bool {
        self.acme.is_enabled() && self.certificate_directory().has_files()
    }

    /// The files and directories with the certificates for `--https-port`.
    fn certificates(&self) -> Vec<PathBuf> {
        let from_acme = self.has_acme_certificates.then(|| self.certificate_directory().path().to_owned());
        self.ssl_certs.iter().map(PathBuf::from).chain(from_acme).collect()
    }

    /// Whether `--https-port` is for the virtual hosts, even if it has no certificate yet.
    fn serves_https(&self) -> bool {
        !self.ssl_certs.is_empty() || self.acme.is_enabled()
    }

    /// Whether the balancer must reach the masters.
    pub fn needs_masters(&self) -> bool {
        self.acme.is_enabled() || !self.frameworks.is_empty()
    }

    /// Names the masters, as `--master` does.
    pub fn set_masters(&mut self, masters: &str) {
        self.masters = Some(masters.to_owned());
    }

    fn require_masters(&self) -> Result<&str, Exit> {
        let missing = "--acme-directory and --frameworks need the cluster's masters; set --master";
        self.masters.as_deref().ok_or_else(|| Exit::failed(missing))
    }

    /// Leaves Marathon out, if the flags name another framework. Returns whether they do.
    pub fn drop_default_marathon(&mut self) -> bool {
        if !self.frameworks.is_empty() || self.frameworks().any(|kind| kind != Kind::Marathon) {
            self.marathon.clear();
        }
        self.marathon.is_empty()
    }

    fn frameworks(&self) -> impl Iterator<Item = Kind> {
        let is_served = |kind: &Kind| !self.instances(*kind).is_empty() || self.frameworks.contains(kind);
        [Kind::Marathon, Kind::Services, Kind::Singularity].into_iter().filter(is_served)
    }

    fn instances(&self, kind: Kind) -> &[Instance] {
        match kind {
            Kind::Marathon => &self.marathon,
            Kind::Services => &self.services,
            Kind::Singularity => &self.singularity,
        }
    }

    /// Reads from this instance of Marathon, in place of `--marathon`.
    pub fn set_marathon(&mut self, address: SocketAddr) {
        self.marathon = vec![Instance::Node(address)];
    }

    fn upstream(&self, kind: Kind) -> Result<Upstream, Exit> {
        let mut instances = self.instances(kind).to_vec();
        if self.frameworks.contains(&kind) {
            instances.push(Instance::Located(Located::new(Detector::new(self.require_masters()?)?, kind)));
        }
        if kind != Kind::Marathon {
            return Upstream::framework(kind, instances, None, false);
        }
        let from_file = self.marathon_auth_credential_file.as_ref().map(std::fs::read_to_string).transpose();
        let from_file = from_file.map_err(|error| Exit::failed(format!("--marathon-auth-credential-file: {error}")))?;
        let credentials = from_file.as_ref().or(self.auth_credentials.as_ref()).map(|text| {
            let pair = text.trim_start_matches('\u{feff}').trim().split_once(':');
            pair.map(|(user, password)| (user.into(), password.into()))
                .ok_or("the credentials must have the form user:password")
        });
        let balances_all = self.group.iter().any(|group| group == "*");
        Upstream::framework(kind, instances, credentials.transpose().map_err(Exit::failed)?, balances_all)
    }

    /// HAProxy's control socket, through which a new process takes over the listeners.
    fn socket(&self) -> PathBuf {
        let path = self.haproxy_config.with_added_extension("sock");
        std::path::absolute(&path).unwrap_or(path)
    }
}

/// Returns the HAProxy configuration for the current workloads, without applying it.
pub async fn preview(node: &Node, config: &Config) -> Result<String, Exit> {
    preview::Previewer::default().preview(node, config).await
}

/// Makes the node's load balancer leave HAProxy running when it stops, for the next one to take over.
pub async fn keep_haproxy(node: &Node) -> Result<(), Exit> {
    let balancer: Pid<balancer::Message> = node.find(balancer::NAME).ok_or(Exit::NoSuchActor)?;
    Ok(balancer.ask(balancer::Message::KeepHaproxy, mins(1)).await?)
}

/// Starts the load balancer on a node with the operator role, and returns its supervisor.
pub async fn start(node: &Node, config: Config) -> Result<Pid, Exit> {
    if config.needs_masters() {
        config.require_masters()?;
    }
    haproxy::check_setup(&config).map_err(Exit::failed)?;
    let keeper = keeper::Args::prepare(node, &config)?;
    // With only URLs, the node stays on loopback and need not belong to the cluster.
    if config.marathon_node().is_some() && !config.marathon.is_empty() && !config.needs_masters() {
        node.spawn_future(access::follow_policy(node.clone(), config.upstream(Kind::Marathon)?));
    }
    let mut supervisor = node.supervisor("lb").strategy(Strategy::RestForOne).with::<balancer::Balancer>(
        balancer::NAME,
        config.clone(),
        |policy| policy.blocking(),
    );
    for kind in config.frameworks() {
        let (name, period) = match kind {
            Kind::Marathon => ("watcher", REFRESH_PERIOD),
            Kind::Services => ("services-watcher", POLL_PERIOD),
            Kind::Singularity => ("singularity-watcher", POLL_PERIOD),
        };
        let watch = watcher::Args { upstream: config.upstream(kind)?, consumer: balancer::NAME, period, delay: millis(10) };
        supervisor = supervisor.with::<Watcher<balancer::Message>>(name, watch, |policy| policy);
    }
    if let Some(args) = keeper {
        supervisor = supervisor.with::<keeper::Keeper>("certificates", args, |policy| policy.blocking());
    }
    for kind in config.frameworks() {
        let name = match kind {
            Kind::Marathon => "reporter",
            Kind::Services => "services-reporter",
            Kind::Singularity => "singularity-reporter",
        };
        supervisor = supervisor.with::<reporter::Reporter>(name, (kind, config.upstream(kind)?), |policy| policy);
    }
    Ok(supervisor.start().await?.pid())
}
