//! Mesos-DNS' `config.json`, and the flags that override it.

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
};

use clap::Args;
use hickory_server::proto::rr::Name;
use libprocess::Exit;
use mesos_driver::json;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The DNS server's command line.
#[derive(Args, Clone, Debug)]
pub struct Flags {
    /// A config.json of Mesos-DNS. Flags override it.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The Mesos masters, separated by commas, or any one of them [default: 127.0.0.1:5050].
    #[arg(long, env = "MESOS_MASTER", value_name = "HOST:PORT")]
    master: Option<String>,
    /// IP address to serve DNS on [default: 127.0.0.1].
    #[arg(long, value_name = "IP")]
    listener: Option<IpAddr>,
    /// Port for DNS over UDP and TCP [default: 53].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Port of the HTTP API; 0 picks a free port [default: 8123].
    #[arg(long = "http_port", value_name = "PORT")]
    http_port: Option<u16>,
    /// Domain of the cluster's records [default: mesos].
    #[arg(long, value_name = "NAME")]
    domain: Option<String>,
    /// Time to live of the records [default: 60].
    #[arg(long, value_name = "SECONDS")]
    ttl: Option<u32>,
    /// Servers to forward other domains to, separated by commas [default: refuse those queries].
    #[arg(long, value_name = "IP[:PORT]", value_delimiter = ',', value_parser = |text: &str| Resolver::try_from(text.to_owned()))]
    resolvers: Option<Vec<Resolver>>,
}

/// The DNS server's settings.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Config {
    masters: Vec<String>,
    #[serde(skip_serializing)]
    zk: String,
    #[serde(rename = "refreshseconds")]
    pub(super) refresh_seconds: u32,
    pub(super) ttl: u32,
    pub(super) domain: String,
    pub(super) listener: IpAddr,
    pub(super) port: u16,
    pub(super) resolvers: Vec<Resolver>,
    pub(super) timeout: u32,
    pub(super) dnson: bool,
    pub(super) httpon: bool,
    httpport: u16,
    pub(super) externalon: bool,
    pub(super) recurseon: bool,
    pub(super) soamname: String,
    pub(super) soarname: String,
    pub(super) soarefresh: i32,
    pub(super) soaretry: i32,
    pub(super) soaexpire: i32,
    pub(super) soaminttl: u32,
    #[serde(rename = "ipsources")]
    pub(super) ip_sources: Vec<IpSource>,
    #[serde(rename = "enforcerfc952")]
    pub(super) enforce_rfc952: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum IpSource {
    Netinfo,
    Mesos,
    Docker,
    Host,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Resolver(pub(super) SocketAddr);

impl TryFrom<String> for Resolver {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Resolver, &'static str> {
        let address = text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, 53)));
        address.map(Resolver).map_err(|_| "expected an IP address with an optional port")
    }
}

impl Default for Config {
    fn default() -> Config {
        Config {
            masters: Vec::new(),
            zk: String::new(),
            refresh_seconds: 60,
            ttl: 60,
            domain: "mesos".into(),
            listener: Ipv4Addr::LOCALHOST.into(),
            port: 53,
            resolvers: Vec::new(),
            timeout: 5,
            dnson: true,
            httpon: true,
            httpport: 8123,
            externalon: true,
            recurseon: true,
            soamname: String::new(),
            soarname: String::new(),
            soarefresh: 60,
            soaretry: 600,
            soaexpire: 86_400,
            soaminttl: 60,
            ip_sources: vec![IpSource::Netinfo, IpSource::Mesos, IpSource::Host],
            enforce_rfc952: false,
        }
    }
}

impl Config {
    /// For [`serve`](super::serve). Its clients are on the same host, so they need not cache for long.
    pub(super) fn embedded(domain: &str, resolvers: &[SocketAddr]) -> Config {
        Config {
            domain: domain.to_owned(),
            resolvers: resolvers.iter().copied().map(Resolver).collect(),
            ttl: 5,
            soaminttl: 5,
            soamname: format!("ns1.{domain}"),
            soarname: format!("root.ns1.{domain}"),
            ..Config::default()
        }
    }

    /// The masters in the syntax of `--master`.
    pub fn masters(&self) -> String {
        [self.masters.join(","), self.zk.clone()]
            .into_iter()
            .find(|list| !list.is_empty())
            .unwrap_or("127.0.0.1:5050".into())
    }

    /// The port for the node.
    pub fn http_port(&self) -> u16 {
        if self.httpon { self.httpport } else { 0 }
    }

    /// Keys may be in any case, as in Mesos-DNS.
    fn read(file: &Path) -> Result<Config, Box<dyn std::error::Error>> {
        let document = match json::parse(&std::fs::read(file)?)? {
            Value::Object(members) => members.into_iter().map(|(key, value)| (key.to_lowercase(), value)).collect(),
            other => other,
        };
        Ok(json::from_value(&document)?)
    }
}

impl Flags {
    /// Reads the configuration file, if there is one, and applies the flags.
    pub fn load(self) -> Result<Config, Exit> {
        let read = |file: &Path| Config::read(file).map_err(|why| Exit::failed(format!("{}: {why}", file.display())));
        let file = self.config.as_deref().map(read).transpose()?.unwrap_or_default();
        let mut config = Config {
            masters: self.master.map_or(file.masters, |list| vec![list]),
            listener: self.listener.unwrap_or(file.listener),
            port: self.port.unwrap_or(file.port),
            httpport: self.http_port.unwrap_or(file.httpport),
            domain: self.domain.unwrap_or(file.domain).trim_matches('.').to_lowercase(),
            ttl: self.ttl.unwrap_or(file.ttl),
            resolvers: self.resolvers.unwrap_or(file.resolvers),
            ..file
        };
        for (name, default) in [(&mut config.soamname, "ns1"), (&mut config.soarname, "root.ns1")] {
            *name = if name.is_empty() {
                format!("{default}.{}", config.domain)
            } else {
                name.trim_matches('.').replace('@', ".")
            };
        }
        let names = [&config.domain, &config.soamname, &config.soarname];
        if let Some(name) = names.iter().find(|name| name.is_empty() || Name::from_ascii(name).is_err()) {
            return Err(Exit::failed(format!("{name:?} is not a domain name; check domain, SOAMname and SOARname")));
        }
        if config.resolvers.iter().any(|resolver| resolver.0 == SocketAddr::new(config.listener, config.port)) {
            return Err(Exit::failed("the server would forward queries to itself; remove its address from the resolvers"));
        }
        Ok(config)
    }
}
