//! One entry of a `--master` list.

use std::{fmt, net::SocketAddr, str::FromStr};

use libprocess::{RELAYING_MASTER, RelayUrl, os::names};
use mesos_protocol::messages::MASTER_PORT;

use crate::{Error, zookeeper};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Endpoint {
    Address(SocketAddr),
    Host(String, u16),
    /// Stands for the master that relays for this client.
    Url(RelayUrl),
    /// Stands for the masters that are published there.
    ZooKeeper(zookeeper::Url),
}

impl Endpoint {
    /// Blocks on the resolver. IPv4 comes first, because daemons listen on it by default.
    pub(crate) fn resolve(&self) -> Result<Vec<SocketAddr>, Error> {
        match self {
            Endpoint::Address(address) => Ok(vec![*address]),
            Endpoint::Host(host, port) => {
                let mut found = names::addresses_of(host, *port).map_err(|cause| self.unresolved(cause))?;
                found.sort_by_key(SocketAddr::is_ipv6);
                Ok(found)
            }
            Endpoint::Url(_) => Ok(vec![RELAYING_MASTER]),
            Endpoint::ZooKeeper(url) => zookeeper::masters(url),
        }
    }

    pub(crate) fn unresolved(&self, cause: impl fmt::Display) -> Error {
        let host = match self {
            Endpoint::Address(address) => address.ip().to_string(),
            Endpoint::Host(host, _) => host.clone(),
            Endpoint::Url(_) | Endpoint::ZooKeeper(_) => self.to_string(),
        };
        Error::Unresolved { host, cause: cause.to_string() }
    }

    /// Parses `host` or `host:port`.
    pub(crate) fn host(text: &str, default_port: u16) -> Result<Endpoint, Error> {
        let invalid = |cause: String| Error::Invalid { text: text.to_owned(), cause };
        if let Some((scheme, _)) = text.split_once("://") {
            return Err(invalid(format!("{scheme}:// is not supported, and a proxy's URL starts with https://")));
        }
        let text = text.strip_prefix("master@").unwrap_or(text);
        if let Ok(ip) = text.trim_matches(['[', ']']).parse() {
            return Ok(Endpoint::Address(SocketAddr::new(ip, default_port)));
        }
        let (host, port) = match text.rsplit_once(':') {
            None => (text, default_port),
            Some((host, port)) => match port.parse() {
                Ok(port @ 1..) => (host, port),
                _ => return Err(invalid(format!("{port:?} is not a port"))),
            },
        };
        if host.is_empty() {
            return Err(invalid("the host is missing".into()));
        }
        Ok(text.parse().map_or_else(|_| Endpoint::Host(host.to_owned(), port), Endpoint::Address))
    }
}

impl FromStr for Endpoint {
    type Err = Error;

    fn from_str(text: &str) -> Result<Endpoint, Error> {
        if text.split_once("://").is_some_and(|(scheme, _)| matches!(&*scheme.to_ascii_lowercase(), "http" | "https")) {
            // The message omits the URL, which may hold a password.
            return text.parse().map(Endpoint::Url).map_err(|error| Error::Relay(error.to_string()));
        }
        Endpoint::host(text, MASTER_PORT)
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Address(address) => address.fmt(f),
            Endpoint::Host(host, port) => write!(f, "{host}:{port}"),
            Endpoint::Url(url) => url.fmt(f),
            Endpoint::ZooKeeper(url) => url.fmt(f),
        }
    }
}
