//! The bridge's flags, and the credentials that they name.

use std::{
    collections::BTreeSet,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use clap::Args;
use ipnet::Ipv4Net;
use mesos_daemon::secrets;
use mesos_framework::fetch::{MutualTls, Service, check_url};
use mesos_protocol::units::parse_duration;

use crate::{kubelet, namespaces::Mapping};

/// The flags of `mesos start kubernetes`.
#[derive(Args, Clone, Debug)]
pub struct Config {
    /// The Kubernetes API servers, as https://HOST:PORT, separated by commas. Required.
    #[arg(long = "api_servers", value_name = "URLS", value_delimiter = ',', value_parser = parse_server)]
    pub(crate) api_servers: Vec<Server>,
    /// PEM file with the authority that has signed the API servers' certificates. Required.
    #[arg(long = "api_ca_file", value_name = "FILE")]
    api_ca_file: Option<PathBuf>,
    /// PEM file with the bridge's key and certificate, for calling the API servers and for the kubelet port. Required.
    #[arg(long = "api_cert_file", value_name = "FILE")]
    api_cert_file: Option<PathBuf>,
    /// Port on which the API servers read logs; 0 picks a free one.
    #[arg(long = "kubelet_port", value_name = "PORT", default_value = "0")]
    pub(crate) kubelet_port: u16,
    /// Common name of the only client certificate that the kubelet port accepts.
    #[arg(long = "kubelet_client", value_name = "NAME", default_value = "kube-apiserver-kubelet-client")]
    pub(crate) kubelet_client: String,
    /// The namespaces that may run pods, as NAMESPACE=ROLE:USER[=UID],…[:GRANTS] and separated by semicolons. The first
    /// user is the default [default: only the namespace `default`, with --role and --user].
    #[arg(long = "pod_namespaces", value_name = "MAPPINGS", value_delimiter = ';')]
    pub(crate) pod_namespaces: Vec<Mapping>,
    /// The CNI network that pods join.
    #[arg(long = "pod_network", value_name = "NAME", default_value = "mesos-bridge")]
    pub(crate) pod_network: String,
    /// Give each host a /24 of this range, for `mesos kubernetes node`.
    #[arg(long = "pod_cidr", value_name = "CIDR", value_parser = crate::subnets::parse_range)]
    pub(crate) pod_cidr: Option<Ipv4Net>,
    /// Give pods this DNS server and the variables of Services. Each agent needs kube-proxy and `mesos kubernetes node`.
    #[arg(long = "cluster_dns", value_name = "IP")]
    pub(crate) cluster_dns: Option<Ipv4Addr>,
    /// No kube-proxy runs on the agents. Each Service gets an event that says so.
    #[arg(long = "no_services", conflicts_with = "cluster_dns")]
    pub(crate) no_services: bool,
    /// Create persistent volumes for the claims whose provisioner is mesos.apache.org.
    #[arg(long = "provision_volumes")]
    pub(crate) provision_volumes: bool,
    /// How long a pod waits for an agent that is full or away. It then fails, so that its controller creates another.
    #[arg(long = "launch_timeout", value_name = "DURATION", default_value = "30secs", value_parser = parse_duration)]
    pub(crate) launch_timeout: Duration,
    #[arg(skip)]
    pub(crate) api_authority: Vec<u8>,
    #[arg(skip)]
    pub(crate) service: Option<Arc<dyn Service>>,
    #[arg(skip)]
    pub(crate) kubelet_tls: Option<Arc<rustls::ServerConfig>>,
}

#[derive(Clone, Debug)]
pub(crate) struct Server {
    pub(crate) host: String,
    pub(crate) port: u16,
}

pub(crate) fn parse_server(text: &str) -> Result<Server, &'static str> {
    let expected = "expected https://HOST:PORT";
    let address = text.trim_end_matches('/').strip_prefix("https://").ok_or(expected)?;
    let (host, port) = address.rsplit_once(':').ok_or(expected)?;
    if check_url(text).is_err() || host.contains(['/', '@', '?', '#']) {
        return Err(expected);
    }
    Ok(Server { host: host.to_owned(), port: port.parse().map_err(|_| expected)? })
}

impl Config {
    /// For simulated tests: the default flags, with an API server in memory and without a kubelet port.
    pub fn simulated(service: Arc<dyn Service>) -> Config {
        Config { service: Some(service), ..mesos_protocol::flags::unsaid() }
    }

    pub(crate) fn prepare(&mut self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        if let Some(repeated) = self.pod_namespaces.iter().find(|mapping| !seen.insert(&mapping.name)) {
            return Err(format!("--pod_namespaces maps {} twice; a namespace has one role", repeated.name));
        }
        if self.service.is_some() {
            return Ok(());
        }
        let (Some(ca_file), Some(cert_file), [_, ..]) = (&self.api_ca_file, &self.api_cert_file, &self.api_servers[..])
        else {
            return Err("the bridge needs a Kubernetes control plane; run `mesos start kubernetes` with --api_servers, \
                        --api_ca_file and --api_cert_file, or get both with `mesos package install kubernetes`"
                .into());
        };
        let credentials = Credentials::read(ca_file, cert_file)?;
        self.api_authority.clone_from(&credentials.authority);
        self.kubelet_tls = Some(Arc::new(kubelet::tls(&credentials.authority, &credentials.identity)?));
        self.service = Some(credentials.connect(&self.api_servers)?);
        Ok(())
    }
}

pub(crate) struct Credentials {
    authority: Vec<u8>,
    identity: Vec<u8>,
}

impl Credentials {
    pub(crate) fn read(ca_file: &Path, cert_file: &Path) -> Result<Credentials, String> {
        let authority = std::fs::read(ca_file)
            .map_err(|error| format!("--api_ca_file: {} cannot be read: {error}", ca_file.display()))?;
        Ok(Credentials { authority, identity: secrets::read(cert_file, "--api_cert_file")? })
    }

    pub(crate) fn connect(&self, servers: &[Server]) -> Result<Arc<dyn Service>, String> {
        let urls = servers.iter().map(|Server { host, port }| format!("https://{host}:{port}")).collect();
        let service = MutualTls::new(urls, &self.authority, &self.identity);
        Ok(Arc::new(service.map_err(|cause| format!("--api_cert_file: {cause}"))?))
    }
}
