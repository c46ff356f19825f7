//! `mesos-bridge`, the network that an agent has unless its configuration directory defines one of that name, and the
//! firewall rules of bridges.

use std::{io, time::Duration};

use libprocess::os::process::Launch;
use mesos_os::{context, subprocess};
use serde_json::{Value, json};

use super::plugin::{Attachment, search_path, within};

pub(super) const NAME: &str = "mesos-bridge";

const DEVICE: &str = "mesos0";
const SUBNET: &str = "172.31.252.0/22";

/// All agents of a host share the bridge, and so its addresses. They are forgotten at a reboot.
const LEASES: &str = "/run/mesos-cni";

/// The states of the connections that may reach containers, or the host's loopback from a bridge.
const EXPECTED: &str = "RELATED,ESTABLISHED,DNAT";

pub(super) fn configuration() -> Value {
    let ipam = json!({ "type": "host-local", "subnet": SUBNET, "dataDir": LEASES, "routes": [{ "dst": "0.0.0.0/0" }] });
    let bridge = json!({ "type": "bridge", "bridge": DEVICE, "isGateway": true, "hairpinMode": true, "ipam": ipam });
    json!({ "cniVersion": "0.4.0", "name": NAME, "plugins": [bridge] })
}

pub(super) fn is_built_in(attachment: &Attachment) -> bool {
    attachment.plugins.first().is_some_and(|plugin| plugin["bridge"] == DEVICE && plugin["ipam"]["dataDir"] == LEASES)
}

/// Adds the bridge's firewall rules, unless they exist. Unlike the plug-ins' `ipMasq` and `firewall`, they cost nothing per
/// container. The two for forwarding matter where Docker has made DROP the default.
pub(super) async fn allow_traffic(timeout: Duration) -> io::Result<()> {
    let rules = [
        ("nat", "-A", format!("POSTROUTING -s {SUBNET} ! -o {DEVICE} -j MASQUERADE")),
        ("filter", "-A", format!("FORWARD -i {DEVICE} -j ACCEPT")),
        ("filter", "-A", format!("FORWARD -o {DEVICE} -m conntrack --ctstate {EXPECTED} -j ACCEPT")),
        ("filter", "-I", loopback_rule(DEVICE)),
    ];
    for (table, add, rule) in &rules {
        add_rule(table, add, rule, timeout).await.map_err(context(format!("{NAME} needs iptables, which failed")))?;
    }
    Ok(())
}

/// The device of an operator's bridge on which `portmap` is about to map ports.
pub(super) fn with_mapped_ports(attachment: &Attachment) -> Option<&str> {
    let bridge = attachment.plugins.first().filter(|plugin| plugin["type"] == "bridge" && !is_built_in(attachment))?;
    let maps_ports = |plugin: &Value| plugin["type"] == "portmap" && plugin["runtimeConfig"]["portMappings"][0].is_object();
    // The plug-in has this default.
    attachment.plugins.iter().any(maps_ports).then(|| bridge["bridge"].as_str().unwrap_or("cni0"))
}

pub(super) async fn protect_loopback(device: &str, timeout: Duration) -> io::Result<()> {
    let added = add_rule("filter", "-I", &loopback_rule(device), timeout).await;
    added.map_err(context(format!("port mappings on the bridge {device} need iptables, which failed")))
}

/// Keeps containers away from the host's loopback, to which `portmap` opens a route.
fn loopback_rule(device: &str) -> String {
    format!("INPUT -i {device} -d 127.0.0.0/8 -m conntrack ! --ctstate {EXPECTED} -j DROP")
}

/// `add` is the option that appends or inserts. A rule that exists is not added again.
async fn add_rule(table: &str, add: &str, rule: &str, timeout: Duration) -> io::Result<()> {
    let iptables = |action: &str| {
        let launch = Launch::new("iptables").env("PATH", search_path()).args(["-w", "-t", table, action]);
        within(timeout, subprocess::run(launch.args(rule.split(' ')), Vec::new()))
    };
    if iptables("-C").await.is_err() {
        iptables(add).await?;
    }
    Ok(())
}
