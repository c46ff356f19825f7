//! `mesos-bridge`, the network that an agent has unless its configuration directory defines one of that name.

use std::{io, time::Duration};

use libprocess::os::process::Launch;
use mesos_fetcher::{context, subprocess};
use serde_json::{Value, json};

use super::plugin::{Attachment, search_path, within};

pub(super) const NAME: &str = "mesos-bridge";

const DEVICE: &str = "mesos0";
const SUBNET: &str = "172.31.252.0/22";

/// All agents of a host share the bridge, and so its addresses. They are forgotten at a reboot.
const LEASES: &str = "/run/mesos-cni";

pub(super) fn configuration() -> Value {
    let ipam = json!({ "type": "host-local", "subnet": SUBNET, "dataDir": LEASES, "routes": [{ "dst": "0.0.0.0/0" }] });
    let bridge = json!({ "type": "bridge", "bridge": DEVICE, "isGateway": true, "hairpinMode": true, "ipam": ipam });
    json!({ "cniVersion": "0.4.0", "name": NAME, "plugins": [bridge] })
}

pub(super) fn is_built_in(attachment: &Attachment) -> bool {
    attachment.plugins.first().is_some_and(|plugin| plugin["bridge"] == DEVICE && plugin["ipam"]["dataDir"] == LEASES)
}

/// Adds the bridge's firewall rules, unless they exist. Unlike the plug-ins' `ipMasq` and `firewall`, they cost nothing per
/// container. The two for forwarding matter where Docker has made DROP the default. The last keeps containers away from
/// the host's loopback, to which `portmap` opens a route.
pub(super) async fn allow_traffic(timeout: Duration) -> io::Result<()> {
    const EXPECTED: &str = "RELATED,ESTABLISHED,DNAT";
    let rules = [
        ("nat", "-A", format!("POSTROUTING -s {SUBNET} ! -o {DEVICE} -j MASQUERADE")),
        ("filter", "-A", format!("FORWARD -i {DEVICE} -j ACCEPT")),
        ("filter", "-A", format!("FORWARD -o {DEVICE} -m conntrack --ctstate {EXPECTED} -j ACCEPT")),
        ("filter", "-I", format!("INPUT -i {DEVICE} -d 127.0.0.0/8 -m conntrack ! --ctstate {EXPECTED} -j DROP")),
    ];
    for (table, add, rule) in &rules {
        let iptables = |action: &str| {
            let launch = Launch::new("iptables").env("PATH", search_path()).args(["-w", "-t", table, action]);
            within(timeout, subprocess::run(launch.args(rule.split(' ')), Vec::new()))
        };
        if iptables("-C").await.is_err() {
            iptables(add).await.map_err(context(format!("{NAME} needs iptables, which failed")))?;
        }
    }
    Ok(())
}
