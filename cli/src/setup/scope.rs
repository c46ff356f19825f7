//! The domains and networks for which the HTTPS authority may sign. Its certificate has them as name constraints, so a browser
//! that trusts the cluster does not trust it for other web sites.

use std::{fmt, net::IpAddr, str::FromStr};

use ipnet::IpNet;
use rcgen::{CidrSubnet, GeneralSubtree, NameConstraints};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName};

use super::authority::check_hostname;

/// No public web site has a name in these domains.
const PRIVATE_DOMAINS: [&str; 6] = ["home.arpa", "internal", "lan", "local", "localhost", "test"];
const PRIVATE_NETWORKS: [&str; 7] =
    ["10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7"];
const ALL_NETWORKS: [&str; 2] = ["0.0.0.0/0", "::/0"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Name {
    /// In lower case. It covers its subdomains.
    Domain(String),
    Network(IpNet),
}

impl FromStr for Name {
    type Err = String;

    fn from_str(text: &str) -> Result<Name, String> {
        if let Ok(network) = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)) {
            return Ok(Name::Network(network.trunc()));
        }
        match check_hostname(text) {
            Ok(()) => Ok(Name::Domain(text.to_ascii_lowercase())),
            Err(_) => Err("expected a domain such as example.org, or a network such as 203.0.113.0/24".to_owned()),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Name::Domain(domain) => f.write_str(domain),
            Name::Network(network) => write!(f, "{network}"),
        }
    }
}

impl Name {
    fn covers(&self, other: &Name) -> bool {
        match (self, other) {
            (Name::Domain(domain), Name::Domain(name)) => {
                name.strip_suffix(domain.as_str()).is_some_and(|start| start.is_empty() || start.ends_with('.'))
            }
            (Name::Network(network), Name::Network(part)) => network.contains(part),
            _ => false,
        }
    }

    /// A network is an address followed by its mask.
    fn of_constraint(name: &GeneralName<'_>) -> Option<Name> {
        let address = |bytes: &[u8]| match <[u8; 4]>::try_from(bytes) {
            Ok(octets) => Some(IpAddr::from(octets)),
            Err(_) => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
        };
        match name {
            GeneralName::DNSName(domain) => Some(Name::Domain(domain.to_ascii_lowercase())),
            GeneralName::IPAddress(bytes) => {
                let (ip, mask) = bytes.split_at(bytes.len() / 2);
                IpNet::with_netmask(address(ip)?, address(mask)?).ok().map(Name::Network)
            }
            _ => None,
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the cluster's HTTPS authority may not sign for {0}; on the leading master, add its domain or network with `mesos cluster init \
     --https_names`"
)]
pub(super) struct OutOfScope(Name);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Scope(Vec<Name>);

impl Scope {
    /// The private domains and networks, and the domain of the first master. Hosts with public addresses rarely share a
    /// network, so such a master gets all addresses.
    pub(super) fn around(ip: IpAddr, hostname: Option<&str>) -> Scope {
        let mut scope = Scope::default();
        scope.add(PRIVATE_DOMAINS.iter().chain(&PRIVATE_NETWORKS).filter_map(|name| name.parse().ok()));
        if scope.check(ip, None).is_err() {
            scope.add(ALL_NETWORKS.iter().filter_map(|name| name.parse().ok()));
        }
        if let Some(hostname) = hostname {
            // The parent of `example.org` would be all of `org`.
            let parent = hostname.split_once('.').map(|(_, parent)| parent).filter(|parent| parent.contains('.'));
            scope.add([Name::Domain(parent.unwrap_or(hostname).to_ascii_lowercase())]);
        }
        scope
    }

    /// `None` for a certificate without name constraints, as those of release 0.6.0 are.
    pub(super) fn of(certificate: &X509Certificate<'_>) -> Option<Scope> {
        let constraints = certificate.name_constraints().ok()??;
        let permitted = constraints.value.permitted_subtrees.as_ref()?;
        Some(Scope(permitted.iter().filter_map(|subtree| Name::of_constraint(&subtree.base)).collect()))
    }

    pub(super) fn add(&mut self, names: impl IntoIterator<Item = Name>) {
        for name in names {
            if !self.covers(&name) {
                self.0.push(name);
            }
        }
    }

    fn covers(&self, name: &Name) -> bool {
        self.0.iter().any(|permitted| permitted.covers(name))
    }

    /// Checks that clients would accept a host's certificate.
    pub(super) fn check(&self, ip: IpAddr, hostname: Option<&str>) -> Result<(), OutOfScope> {
        let domain = hostname.map(|name| Name::Domain(name.to_ascii_lowercase()));
        match [Name::Network(ip.into())].into_iter().chain(domain).find(|name| !self.covers(name)) {
            Some(name) => Err(OutOfScope(name)),
            None => Ok(()),
        }
    }

    pub(super) fn constraints(&self) -> NameConstraints {
        let subtree = |name: &Name| match name {
            Name::Domain(domain) => GeneralSubtree::DnsName(domain.clone()),
            Name::Network(network) => {
                GeneralSubtree::IpAddress(CidrSubnet::from_addr_prefix(network.addr(), network.prefix_len()))
            }
        };
        NameConstraints { permitted_subtrees: self.0.iter().map(subtree).collect(), excluded_subtrees: Vec::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_covers_private_names_and_the_first_masters_domain() {
        let covers =
            |ip: &str, hostname, name: &str| Scope::around(ip.parse().unwrap(), hostname).covers(&name.parse().unwrap());
        for (ip, hostname, inside, outside) in [
            ("10.0.0.1", None, "a1.internal", "example.org"),
            ("10.0.0.1", None, "192.168.7.7", "203.0.113.7"),
            ("10.0.0.1", Some("M1.example.org"), "a1.EXAMPLE.org", "badexample.org"),
            ("10.0.0.1", Some("example.org"), "a1.example.org", "other.org"),
            ("10.0.0.1", Some("m1"), "m1", "a1"),
            ("203.0.113.7", None, "198.51.100.1", "example.org"),
        ] {
            assert!(covers(ip, hostname, inside) && !covers(ip, hostname, outside), "{ip} {hostname:?}");
        }
        assert!("*.example.org".parse::<Name>().is_err() && "10.0.0.0/33".parse::<Name>().is_err());
    }
}
