//! `--default_container_dns`, and the resolver file of a container in a network.

use std::{collections::BTreeSet, fs, io, net::IpAddr};

use mesos_protocol::container::NetworkInfo;
use serde::Deserialize;
use serde_json::Value;

use crate::isolator::refuse;

/// The label of a `NetworkInfo` with the container's own [`Dns`], as JSON.
const LABEL: &str = "mesos.dns";

/// The label with the domain of the container's host name.
const DOMAIN_LABEL: &str = "mesos.domain";

/// The servers behind systemd-resolved, whose own address is on the host's loopback.
const UPSTREAM_FILE: &str = "/run/systemd/resolve/resolv.conf";

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct DefaultDns {
    #[serde(default)]
    mesos: Vec<Entry>,
    #[serde(default)]
    docker: Vec<Entry>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    network_mode: String,
    /// Without a name, it applies to all other networks of the mode.
    network_name: Option<String>,
    dns: Dns,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Dns {
    nameservers: Vec<IpAddr>,
    domain: Option<String>,
    search: Vec<String>,
    options: Vec<String>,
}

impl Dns {
    fn is_usable(&self) -> bool {
        let mut words = self.domain.iter().chain(&self.search).chain(&self.options);
        !self.nameservers.is_empty() && words.all(|word| !word.contains(char::is_whitespace))
    }

    fn to_file(&self) -> String {
        let mut lines: Vec<_> = self.nameservers.iter().map(|server| format!("nameserver {server}\n")).collect();
        lines.extend(self.domain.iter().filter(|domain| !domain.is_empty()).map(|domain| format!("domain {domain}\n")));
        for (keyword, words) in [("search", &self.search), ("options", &self.options)] {
            lines.extend((!words.is_empty()).then(|| format!("{keyword} {}\n", words.join(" "))));
        }
        lines.concat()
    }
}

impl DefaultDns {
    pub(super) const NONE: DefaultDns = DefaultDns { mesos: Vec::new(), docker: Vec::new() };

    pub(super) fn parse(json: &str) -> Result<DefaultDns, String> {
        let parsed: DefaultDns = serde_json::from_str(json).map_err(|error| error.to_string())?;
        let mut seen = BTreeSet::new();
        for (entries, modes) in [(&parsed.mesos, &["CNI"][..]), (&parsed.docker, &["BRIDGE", "USER"])] {
            for Entry { network_mode, network_name, dns } in entries {
                if !modes.contains(&network_mode.as_str()) {
                    return Err(format!("the network_mode {network_mode:?} is not supported; use {}", modes.join(" or ")));
                }
                if network_mode == "BRIDGE" && network_name.is_some() {
                    return Err("the network_mode BRIDGE takes no network_name".into());
                }
                if !dns.is_usable() {
                    return Err("each entry needs dns.nameservers, and its names and options cannot have spaces".into());
                }
                if !seen.insert((network_mode, network_name)) {
                    return Err(format!("two entries apply to the same {network_mode} networks; remove one"));
                }
            }
        }
        Ok(parsed)
    }

    fn find(&self, mode: &str, network: Option<&str>) -> Option<&Dns> {
        let mut entries = self.mesos.iter().chain(&self.docker);
        entries.find(|entry| entry.network_mode == mode && entry.network_name.as_deref() == network).map(|entry| &entry.dns)
    }

    /// The options of `docker create` for the network of this name.
    pub(crate) fn for_docker(&self, network: &str) -> Vec<String> {
        let dns = match network {
            "host" | "none" => None,
            "bridge" => self.find("BRIDGE", None),
            name => self.find("USER", Some(name)).or(self.find("USER", None)),
        };
        let Some(Dns { nameservers, domain, search, options }) = dns else { return Vec::new() };
        let servers = nameservers.iter().map(|server| format!("--dns={server}"));
        let search = domain.iter().chain(search).map(|name| format!("--dns-search={name}"));
        servers.chain(search).chain(options.iter().map(|option| format!("--dns-option={option}"))).collect()
    }

    /// Takes the first of: a plug-in's result, the flag's entry for a network, its general entry, and the host's file.
    pub(super) fn resolver_file(&self, results: &[(&str, Value)]) -> String {
        let of_plugins = results.iter().filter_map(|(_, result)| Dns::deserialize(&result["dns"]).ok());
        let named = results.iter().filter_map(|(network, _)| self.find("CNI", Some(network)).cloned());
        let chosen = of_plugins.filter(Dns::is_usable).chain(named).next().or(self.find("CNI", None).cloned());
        chosen.map_or_else(host_file, |dns| dns.to_file())
    }
}

/// Replaces the default resolver file if a network has the label.
pub(super) fn apply_label(default: String, networks: &[NetworkInfo]) -> io::Result<String> {
    let Some(json) = networks.iter().find_map(|network| network.labels.get(LABEL)) else { return Ok(default) };
    match serde_json::from_str::<Dns>(json) {
        Ok(dns) if dns.is_usable() => Ok(dns.to_file()),
        Ok(_) => refuse(format!("the label {LABEL} needs nameservers, and its names and options cannot have spaces")),
        Err(error) => refuse(format!("the label {LABEL} must be JSON with nameservers, search and options: {error}")),
    }
}

/// The container's names in `/etc/hosts`. `hostname -f` prints the first.
pub(super) fn host_names(hostname: &str, networks: &[NetworkInfo]) -> io::Result<String> {
    let Some(domain) = networks.iter().find_map(|network| network.labels.get(DOMAIN_LABEL)) else {
        return Ok(hostname.to_owned());
    };
    if !domain.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(&byte)) {
        return refuse(format!("the label {DOMAIN_LABEL} may have only letters, digits, dots and dashes"));
    }
    Ok(format!("{hostname}.{domain} {hostname}"))
}

fn host_file() -> String {
    let own = fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let uses_stub = own.lines().any(|line| line.split_whitespace().eq(["nameserver", "127.0.0.53"]));
    if uses_stub { fs::read_to_string(UPSTREAM_FILE).unwrap_or(own) } else { own }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_most_specific_resolver_wins() {
        let entry = |mode: &str, name: Option<&str>, server: &str| json!({ "network_mode": mode, "network_name": name, "dns": { "nameservers": [server], "search": ["a", "b"] } });
        let mesos = [entry("CNI", None, "10.0.0.1"), entry("CNI", Some("blue"), "10.0.0.2")];
        let flag = json!({ "mesos": mesos, "docker": [entry("BRIDGE", None, "10.0.0.4")] });
        let dns = DefaultDns::parse(&flag.to_string()).unwrap();
        assert_eq!(dns.resolver_file(&[("red", json!({ "dns": {} }))]), "nameserver 10.0.0.1\nsearch a b\n");
        assert!(dns.resolver_file(&[("red", json!({})), ("blue", json!({}))]).contains("10.0.0.2"));
        assert_eq!(
            dns.resolver_file(&[("blue", json!({ "dns": { "nameservers": ["10.0.0.3"] } }))]),
            "nameserver 10.0.0.3\n"
        );
        assert_eq!(dns.for_docker("bridge"), ["--dns=10.0.0.4", "--dns-search=a", "--dns-search=b"]);
        assert!(dns.for_docker("host").is_empty() && dns.for_docker("own").is_empty());
        for (flag, cause) in [
            (json!({ "mesos": [entry("HOST", None, "10.0.0.1")] }), "use CNI"),
            (json!({ "mesos": [entry("CNI", None, "10.0.0.1"), entry("CNI", None, "10.0.0.2")] }), "two entries"),
            (json!({ "mesos": [{ "network_mode": "CNI", "dns": { "nameserver": [] } }] }), "unknown field `nameserver`"),
        ] {
            assert!(DefaultDns::parse(&flag.to_string()).unwrap_err().contains(cause), "{flag}");
        }
    }
}
