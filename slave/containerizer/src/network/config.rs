//! Reads CNI configurations, and completes them for one container.

use std::{collections::BTreeMap, fs, io, path::Path};

use mesos_os::context;
use mesos_protocol::{checks::IpProtocol, container::NetworkInfo};
use serde_json::{Value, json};

use super::{
    NetworkFlags, bridge,
    plugin::{self, Attachment},
};
use crate::isolator::refuse;

/// Networks that a daemon on the host defines until the next reboot, such as `mesos kubernetes node`.
const RUNTIME_DIRECTORY: &str = "/run/mesos-networks";

const FILE_MAX: u64 = 1 << 20;

/// The first version in which plug-ins can be chained.
const CHAINING: &str = "0.3.1";

/// The plug-in of Apache Mesos that wraps another one. `portmap` replaces it.
const PORT_MAPPER: &str = "mesos-cni-port-mapper";

#[derive(Default)]
pub(super) struct Configurations {
    /// The plug-ins of each network, each with the network's name and version.
    networks: BTreeMap<String, Vec<Value>>,
    /// Why files were skipped.
    pub(super) problems: Vec<String>,
}

/// Blocks.
pub(super) fn read_all(flags: &NetworkFlags) -> io::Result<Configurations> {
    let mut all = Configurations::default();
    let mut paths = Vec::new();
    if let Some(directory) = &flags.network_cni_config_dir {
        let unreadable = context(format!("cannot read --network_cni_config_dir {}", directory.display()));
        paths.extend(fs::read_dir(directory).map_err(unreadable)?.flatten().map(|entry| entry.path()));
    }
    // Editors leave hidden files and backups.
    let is_leftover = |path: &Path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.starts_with('.') || name.ends_with('~')
    };
    paths.sort();
    paths.extend(fs::read_dir(RUNTIME_DIRECTORY).into_iter().flatten().flatten().map(|entry| entry.path()));
    paths.retain(|path| path.is_file() && !is_leftover(path));
    for path in paths {
        match read(&path).and_then(plugins_of) {
            Ok((name, _)) if all.networks.contains_key(&name) => {
                all.problems.push(format!("{}: an earlier file defines the network {name}", path.display()));
            }
            Ok((name, plugins)) => drop(all.networks.insert(name, plugins)),
            Err(error) => all.problems.push(format!("{}: {error}", path.display())),
        }
    }
    let (name, plugins) = plugins_of(bridge::configuration())?;
    all.networks.entry(name).or_insert(plugins);
    Ok(all)
}

fn read(path: &Path) -> io::Result<Value> {
    if fs::metadata(path)?.len() > FILE_MAX {
        return refuse("it is larger than 1 MiB");
    }
    Ok(serde_json::from_str(fs::read_to_string(path)?.trim_start_matches('\u{feff}'))?)
}

/// Takes a single configuration or a list, and returns its name and its plug-ins.
fn plugins_of(network: Value) -> io::Result<(String, Vec<Value>)> {
    let Some(name) = network["name"].as_str().filter(|name| !name.is_empty()) else { return refuse("it has no name") };
    let mut plugins = match network["plugins"].as_array() {
        Some(plugins) => plugins.clone(),
        None if network["type"] == PORT_MAPPER => vec![network["delegate"].clone()],
        None => vec![network.clone()],
    };
    if plugins.is_empty() || !plugins.iter().all(|plugin| plugin["type"].is_string()) {
        return refuse("each plug-in needs a type");
    }
    for plugin in &mut plugins {
        if ["args", "runtimeConfig"].iter().any(|member| plugin.get(member).is_some_and(|value| !value.is_object())) {
            return refuse("args and runtimeConfig must be objects");
        }
        plugin["name"] = name.into();
        if let Some(version) = network.get("cniVersion") {
            plugin["cniVersion"] = version.clone();
        }
    }
    Ok((name.to_owned(), plugins))
}

/// The interfaces of a container with these named networks. Blocks.
pub(super) fn resolve(flags: &NetworkFlags, wanted: &[NetworkInfo]) -> io::Result<Vec<Attachment>> {
    let all = read_all(flags)?;
    let mut attachments = Vec::new();
    for (index, info) in wanted.iter().enumerate() {
        let network = info.name.clone().unwrap_or_default();
        let Some(plugins) = all.networks.get(&network) else {
            let known = Vec::from_iter(all.networks.keys().map(String::as_str)).join(", ");
            let skipped: String = all.problems.iter().take(3).map(|problem| format!("; skipped {problem}")).collect();
            return refuse(format!(
                "there is no network {network:?} on this agent, only {known}; add it to --network_cni_config_dir{skipped}"
            ));
        };
        let mut plugins = complete(plugins.clone(), info)?;
        if let Some(rate) = flags.egress_rate_limit_per_container {
            chain(&mut plugins, bandwidth(info, rate));
        }
        let kinds = plugins.iter().flat_map(|plugin| [&plugin["type"], &plugin["ipam"]["type"]]);
        for kind in kinds.filter_map(Value::as_str) {
            plugin::find(&flags.network_cni_plugins_dir, kind)?;
        }
        attachments.push(Attachment { network, interface: format!("eth{index}"), plugins });
    }
    Ok(attachments)
}

/// Appends a plug-in, and raises the version of all if it is too old for that.
fn chain(plugins: &mut Vec<Value>, plugin: Value) {
    let version = plugins[0]["cniVersion"].as_str().filter(|version| *version >= "0.3").unwrap_or(CHAINING).to_owned();
    plugins.push(plugin);
    plugins.iter_mut().for_each(|plugin| plugin["cniVersion"] = version.as_str().into());
}

/// The plug-in that limits what a container sends. It shapes the host's end of a veth pair, which the container
/// cannot change.
fn bandwidth(info: &NetworkInfo, bytes_per_second: u64) -> Value {
    // The plug-in counts bits. A burst is a tenth of a second, but has space for the largest segment that the kernel builds.
    let burst = (bytes_per_second / 10).clamp(128 << 10, 256 << 20);
    let rate = bytes_per_second.saturating_mul(8);
    json!({ "name": info.name, "type": "bandwidth", "egressRate": rate, "egressBurst": burst * 8 })
}

/// Adds the container's port mappings, addresses and labels.
fn complete(mut plugins: Vec<Value>, info: &NetworkInfo) -> io::Result<Vec<Value>> {
    let mut mappings = Vec::new();
    for mapping in &info.port_mappings {
        let protocol = mapping.protocol.as_deref().unwrap_or("tcp").to_lowercase();
        if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
            return refuse(format!("invalid protocol {protocol:?} in a port mapping; use tcp, udp or sctp"));
        }
        mappings
            .push(json!({ "hostPort": mapping.host_port, "containerPort": mapping.container_port, "protocol": protocol }));
    }
    let has = |plugin: &Value, capability: &str| plugin["capabilities"][capability] == true;
    if !mappings.is_empty() && !plugins.iter().any(|plugin| has(plugin, "portMappings")) {
        chain(&mut plugins, json!({ "name": info.name, "type": "portmap", "capabilities": { "portMappings": true } }));
    }
    let ips: Vec<_> = info.ip_addresses.iter().filter_map(|address| address.ip.as_ref()).collect();
    for plugin in &mut plugins {
        plugin["args"]["org.apache.mesos"] = json!({ "network_info": describe(info) });
        if !ips.is_empty() && (plugin["args"]["cni"].is_null() || plugin["args"]["cni"].is_object()) {
            plugin["args"]["cni"]["ips"] = json!(ips);
        }
        if !mappings.is_empty() && has(plugin, "portMappings") {
            plugin["runtimeConfig"]["portMappings"] = json!(mappings);
        }
    }
    Ok(plugins)
}

/// Mesos' JSON of a `NetworkInfo`, from which plug-ins such as Calico's read labels.
fn describe(info: &NetworkInfo) -> Value {
    let addresses = info.ip_addresses.iter().map(|address| {
        json!({ "protocol": if address.protocol == IpProtocol::V6 { "IPv6" } else { "IPv4" }, "ip_address": address.ip })
    });
    let mappings = info.port_mappings.iter().map(|mapping| {
        let protocol = mapping.protocol.as_deref().unwrap_or("tcp");
        json!({ "host_port": mapping.host_port, "container_port": mapping.container_port, "protocol": protocol })
    });
    let labels = info.labels.iter().map(|label| json!({ "key": label.key, "value": label.value }));
    json!({
        "name": info.name,
        "groups": info.groups,
        "ip_addresses": addresses.collect::<Value>(),
        "port_mappings": mappings.collect::<Value>(),
        "labels": { "labels": labels.collect::<Value>() },
    })
}

#[cfg(test)]
mod tests {
    use mesos_protocol::container::PortMapping;

    use super::*;

    fn mapped() -> NetworkInfo {
        let port_mappings = vec![PortMapping { host_port: 31000, container_port: 80, protocol: None }];
        NetworkInfo { name: Some("n".into()), port_mappings, ..NetworkInfo::default() }
    }

    #[test]
    fn the_port_mapper_of_mesos_becomes_a_list() {
        let old = json!({ "name": "n", "type": PORT_MAPPER, "chain": "M", "delegate": { "type": "bridge" } });
        let plugins = complete(plugins_of(old).unwrap().1, &mapped()).unwrap();
        assert_eq!(Vec::from_iter(plugins.iter().map(|plugin| &plugin["type"])), ["bridge", "portmap"]);
        assert!(plugins.iter().all(|plugin| plugin["cniVersion"] == CHAINING && plugin["name"] == "n"));
        assert_eq!(plugins[1]["runtimeConfig"]["portMappings"][0]["hostPort"], 31000);
        assert_eq!(plugins[0]["args"]["org.apache.mesos"]["network_info"]["name"], "n");
    }

    #[test]
    fn any_configuration_is_completed_or_refused() {
        let list = bridge::configuration().to_string();
        let single = r#"{"name":"n","type":"t","args":{"cni":{}},"runtimeConfig":{},"capabilities":{"portMappings":true}}"#;
        crate::mutations::mutate_text(&[&list, single], |text| {
            let plugins = serde_json::from_str(text).map_err(io::Error::from).and_then(plugins_of);
            plugins.and_then(|(_, plugins)| complete(plugins, &mapped())).is_ok()
        });
    }
}
