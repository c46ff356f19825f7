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
        // A space at the end would be trimmed when another process parses the URL again.
        if path.split('/').any(is_odd) || path.ends_with(char::is_whitespace) {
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

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, Ipv6Addr};

    use proptest::collection::vec;
    use proptest::option;
    use proptest::prelude::*;
    use proptest::string::string_regex;

    use super::*;

    /// A server as it may be typed, and as it is shown.
    fn server() -> impl Strategy<Value = (String, String)> {
        let host = prop_oneof![
            "[a-z][a-z0-9.-]{0,12}",
            any::<Ipv4Addr>().prop_map(|ip| ip.to_string()),
            any::<Ipv6Addr>().prop_map(|ip| format!("[{ip}]")),
        ];
        (host, option::of(1..=u16::MAX)).prop_map(|(host, port)| match port {
            Some(port) => (format!("{host}:{port}"), format!("{host}:{port}")),
            None => (host.clone(), format!("{host}:{DEFAULT_PORT}")),
        })
    }

    /// Text from the pieces that the parser looks for.
    fn soup() -> impl Strategy<Value = String> {
        string_regex(r"(zk://|[a-c]|[1-9][0-9]{0,4}|::1|[:/@,.\[\] ]|\PC){0,12}").unwrap()
    }

    #[test]
    fn path_cannot_end_in_a_space() {
        assert!("zk://a/mesos /".parse::<Url>().unwrap_err().to_string().contains("is not a path"));
    }

    proptest! {
        #[test]
        fn valid_url_keeps_its_parts(
            credentials in option::of("[a-z]{1,8}:[ -~]{0,12}"),
            servers in vec(server(), 1..=5),
            path in "(/[a-zA-Z0-9_ü-][a-z.]{0,6}){1,3}",
            separator in ", ?",
            end in "/?(\r?\n)?",
        ) {
            let (typed, shown): (Vec<_>, Vec<_>) = servers.into_iter().unzip();
            let login = credentials.as_ref().map(|credentials| format!("{credentials}@")).unwrap_or_default();
            let url: Url = format!("zk://{login}{}{path}{end}", typed.join(&separator)).parse().unwrap();
            prop_assert_eq!(url.to_string(), format!("zk://{}{path}", shown.join(",")));
            prop_assert_eq!(&url.credentials, &credentials);
            prop_assert_eq!(url.with_credentials().parse(), Ok(url));
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2000))]

        /// Daemons hand the URL to each other as text.
        #[test]
        fn accepted_url_reads_back(servers in soup(), path in soup()) {
            if let Ok(url) = format!("zk://{servers}/{path}").parse::<Url>() {
                prop_assert_eq!(url.with_credentials().parse(), Ok(url));
            }
        }

        #[test]
        fn password_is_never_shown(before in "[:/@,]{0,2}", after in "[:/@,]{0,2}", rest in soup()) {
            let parsed = format!("zk://user:{before}SECRET{after}@{rest}").parse::<Url>();
            let shown = parsed.map_or_else(|error| format!("{error} {error:?}"), |url| format!("{url} {url:?}"));
            prop_assert!(!shown.contains("SECRET"), "{}", shown);
        }
    }
}
