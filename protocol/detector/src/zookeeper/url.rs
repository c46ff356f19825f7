//! `zk://[user:password@]host[:port],.../path`.

use std::{fmt, net::SocketAddr, str::FromStr};

use crate::{Endpoint, Error};

const DEFAULT_PORT: u16 = 2181;

/// Each server gets a connection attempt of its own.
const MAX_SERVERS: usize = 32;

/// A ZooKeeper ensemble and a path in it. `Display` and `Debug` omit the credentials.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Url {
    /// `user:password` for ZooKeeper's digest scheme.
    pub(super) credentials: Option<String>,
    pub(super) servers: Vec<Endpoint>,
    pub(super) path: String,
}

impl Url {
    /// The prefix of every such URL.
    pub const SCHEME: &str = "zk://";

    /// The address of the first server whose name resolves. Blocks on the resolver.
    pub(crate) fn any_server(&self) -> Option<SocketAddr> {
        self.servers.iter().find_map(|server| server.resolve().ok()?.first().copied())
    }

    pub(crate) fn with_credentials(&self) -> String {
        let credentials = self.credentials.as_ref().map(|credentials| format!("{credentials}@")).unwrap_or_default();
        self.to_string().replacen(Url::SCHEME, &format!("{}{credentials}", Url::SCHEME), 1)
    }
}

impl FromStr for Url {
    type Err = Error;

    fn from_str(text: &str) -> Result<Url, Error> {
        let invalid = |cause: &str| Error::InvalidUrl(cause.to_owned());
        let rest = text.trim().strip_prefix(Url::SCHEME).ok_or_else(|| invalid("it does not begin with zk://"))?;
        let (credentials, rest) =
            rest.rsplit_once('@').map_or((None, rest), |(credentials, rest)| (Some(credentials), rest));
        if credentials.is_some_and(|credentials| !credentials.contains(':')) {
            return Err(invalid("the credentials are not USER:PASSWORD"));
        }
        let (servers, path) = rest.split_once('/').ok_or_else(|| invalid("the path is missing"))?;
        let path = path.trim_end_matches('/');
        let is_odd = |name: &str| ["", ".", ".."].contains(&name) || name.contains(|c: char| c.is_control() || c == ',');
        if path.split('/').any(is_odd) {
            return Err(invalid(&format!("\"/{}\" is not a path such as /mesos", path.escape_debug())));
        }
        let server = |text: &str| match Endpoint::host(text, DEFAULT_PORT) {
            Err(Error::Invalid { cause, .. }) => Err(invalid(&cause)),
            parsed => parsed,
        };
        let servers = servers.split(',').map(str::trim).filter(|text| !text.is_empty());
        let servers: Vec<Endpoint> = servers.map(server).collect::<Result<_, _>>()?;
        if !(1..=MAX_SERVERS).contains(&servers.len()) {
            return Err(invalid(&format!("it must name 1 to {MAX_SERVERS} servers")));
        }
        Ok(Url { credentials: credentials.map(str::to_owned), servers, path: format!("/{path}") })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers: Vec<_> = self.servers.iter().map(Endpoint::to_string).collect();
        write!(f, "{}{}{}", Url::SCHEME, servers.join(","), self.path)
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
