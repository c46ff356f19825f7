//! The network `mesos-pods`: a CNI configuration for this host's subnet, and a VXLAN tunnel to the others.
//!
//! A host's end of the tunnel has the first address of its subnet, and a MAC address that follows from that. So the hosts need
//! to know only each other's subnets. Everything here can be repeated, and stays when the process ends.

use std::{fs, net::Ipv4Addr, path::Path};

use ipnet::Ipv4Net;
use libprocess::{
    Exit,
    os::{Durability, FileAccess, process::Launch},
};
use mesos_os::subprocess;
use serde_json::{Value, json};

use super::peers::View;
use crate::client::text;

/// Of the network, and of the tunnel's device.
const NAME: &str = "mesos-pods";
/// The agent reads this directory at each launch.
const CONFIG_FILE: &str = "/run/mesos-networks/mesos-pods.json";
const LEASES: &str = "/run/mesos-cni";
const VXLAN_ID: u32 = 5050;
const VXLAN_PORT: u16 = 4789;
const VXLAN_OVERHEAD: u64 = 50;

pub(super) async fn add_local_address(ip: Ipv4Addr) -> Result<(), Exit> {
    run(&format!("ip address replace {ip}/32 dev lo scope host"), &[]).await.map(drop)
}

pub(super) async fn set_up(ip: Ipv4Addr, range: Ipv4Net, view: &View) -> Result<(), Exit> {
    if range.contains(&ip) {
        return Err(Exit::failed(format!("pod_cidr {range} contains the agent's address {ip}; choose another range")));
    }
    let Some(subnet) = view.subnet.filter(|subnet| range.contains(subnet)) else {
        return Err(Exit::failed(format!("the Node {} has no subnet in {range}; see the bridge's log", view.name)));
    };
    let mtu = create_tunnel(ip, subnet).await?;
    set_routes(range, view).await?;
    allow_traffic(range).await?;

    // Unlike a bridge, `ptp` routes every packet, so kube-proxy's rules apply without the module br_netfilter.
    let routes = [json!({ "dst": "0.0.0.0/0" })];
    let ipam = json!({ "type": "host-local", "subnet": subnet.to_string(), "dataDir": LEASES, "routes": routes });
    let network = json!({ "cniVersion": "0.4.0", "name": NAME, "plugins": [{ "type": "ptp", "mtu": mtu, "ipam": ipam }] });
    replace_file(Path::new(CONFIG_FILE), &network.to_string())
}

fn mac_address(subnet: Ipv4Net) -> String {
    let [a, b, c, d] = subnet.network().octets();
    format!("02:6d:{a:02x}:{b:02x}:{c:02x}:{d:02x}")
}

/// Returns its MTU.
async fn create_tunnel(ip: Ipv4Addr, subnet: Ipv4Net) -> Result<u64, Exit> {
    let uplinks = query(&format!("address show to {ip}")).await?;
    let uplink_mtu = uplinks.iter().find_map(|link| link["mtu"].as_u64()).unwrap_or(1500);
    let mtu = uplink_mtu.min(9000).saturating_sub(VXLAN_OVERHEAD);
    let mac = mac_address(subnet);
    let create =
        format!("link add {NAME} address {mac} type vxlan id {VXLAN_ID} dstport {VXLAN_PORT} local {ip} nolearning");

    let tunnels = query("-details link show type vxlan").await?;
    let mut commands = match tunnels.iter().find(|link| link["ifname"] == NAME) {
        Some(link) if link["address"] == mac && link["linkinfo"]["info_data"]["local"] == json!(ip) => Vec::new(),
        Some(_) => vec![format!("link delete {NAME}"), create],
        None => vec![create],
    };
    commands.push(format!("address replace {}/32 dev {NAME}", subnet.network()));
    commands.push(format!("link set {NAME} mtu {mtu} up"));
    for command in commands {
        run(&format!("ip {command}"), &[]).await?;
    }
    Ok(mtu)
}

async fn set_routes(range: Ipv4Net, view: &View) -> Result<(), Exit> {
    // Packets for an address without a pod must not follow the default route.
    let mut routes = vec![format!("route replace unreachable {range} metric 9999")];
    let mut hosts = Vec::new();
    for route in query(&format!("route show dev {NAME}")).await? {
        if let Ok(subnet) = text(&route["dst"]).parse::<Ipv4Net>()
            && !view.routes.contains_key(&subnet)
        {
            routes.push(format!("route delete {subnet} dev {NAME}"));
        }
    }
    for (subnet, ip) in view.routes.iter().filter(|(subnet, _)| range.contains(*subnet) && subnet.trunc() == **subnet) {
        let gateway = subnet.network();
        let mac = mac_address(*subnet);
        hosts.push(format!("fdb replace {mac} dev {NAME} dst {ip}"));
        routes.push(format!("neighbour replace {gateway} lladdr {mac} dev {NAME} nud permanent"));
        routes.push(format!("route replace {subnet} via {gateway} dev {NAME} onlink"));
    }
    run("bridge -batch -", &hosts).await?;
    run("ip -batch -", &routes).await.map(drop)
}

/// The rules for forwarding matter where Docker has made DROP the default. The last one keeps pods away from the host's
/// loopback, to which a `hostPort` opens a route.
async fn allow_traffic(range: Ipv4Net) -> Result<(), Exit> {
    const EXPECTED: &str = "RELATED,ESTABLISHED,DNAT";
    for (table, add, rule) in [
        ("nat", "-A", format!("POSTROUTING -s {range} ! -d {range} -j MASQUERADE")),
        ("filter", "-A", format!("FORWARD -s {range} -j ACCEPT")),
        ("filter", "-A", format!("FORWARD -d {range} -m conntrack --ctstate {EXPECTED} -j ACCEPT")),
        ("filter", "-I", format!("INPUT -i veth+ -d 127.0.0.0/8 -m conntrack ! --ctstate {EXPECTED} -j DROP")),
    ] {
        if run(&format!("iptables -w 30 -t {table} -C {rule}"), &[]).await.is_err() {
            run(&format!("iptables -w 30 -t {table} {add} {rule}"), &[]).await?;
        }
    }
    // A host without pods forwards its node ports too.
    const FORWARDING: &str = "/proc/sys/net/ipv4/ip_forward";
    fs::write(FORWARDING, "1").map_err(|error| Exit::failed(format!("cannot write {FORWARDING}: {error}")))
}

/// Readers never see a part of the content. The agent skips names that end in `~`.
pub(super) fn replace_file(path: &Path, content: &str) -> Result<(), Exit> {
    let write = || {
        let temporary = path.with_extension("new~");
        fs::create_dir_all(path.parent().unwrap_or(path))?;
        libprocess::os::replace_file_via(path, &temporary, content.as_bytes(), FileAccess::Umask, Durability::Unsynced)
    };
    write().map_err(|error| Exit::failed(format!("cannot write {}: {error}", path.display())))
}

async fn query(arguments: &str) -> Result<Vec<Value>, Exit> {
    Ok(serde_json::from_slice(&run(&format!("ip -json {arguments}"), &[]).await?)?)
}

/// The command is split at spaces. It has only constants and parsed addresses.
async fn run(command: &str, input: &[String]) -> Result<Vec<u8>, Exit> {
    let mut words = command.split(' ');
    let path = format!("{}:/usr/sbin:/sbin", std::env::var("PATH").unwrap_or_else(|_| "/usr/bin".to_owned()));
    let launch = Launch::new(words.next().unwrap_or_default()).env("PATH", path).args(words);
    let output = subprocess::run(launch, input.join("\n").into_bytes()).await;
    output.map_err(|error| Exit::failed(format!("`{command}` failed: {error}; it needs root, iproute2 and iptables")))
}
