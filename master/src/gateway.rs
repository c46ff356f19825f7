//! Tells this master's HTTP server which proxies it trusts, who leads, and where its relay may send.

use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;
use libprocess::http::BoxedFuture;
use libprocess::prelude::*;
use libprocess::{RelayUrl, http::Gateway, is_virtual};
use mesos_protocol::messages::task_nodes;

use crate::access::log::addresses_of;
use crate::replicated::Replica;

/// For users who reach the masters through a proxy.
#[derive(clap::Args, Clone, Debug, Default)]
#[command(rename_all = "snake_case")]
pub struct GatewayFlags {
    /// The URL at which users reach the masters through a proxy, such as https://cluster.example.org.
    #[arg(long, env = "MESOS_PUBLIC_URL", value_name = "URL")]
    #[allow(rustdoc::bare_urls, reason = "it is also the help text")]
    pub public_url: Option<RelayUrl>,

    /// The addresses or networks of the proxies that state their clients' addresses, in X-Forwarded-For or with the PROXY
    /// protocol, separated by commas.
    #[arg(long, env = "MESOS_TRUSTED_PROXIES", value_name = "IP,...", value_delimiter = ',', value_parser = parse_network)]
    pub trusted_proxies: Vec<IpNet>,
}

fn parse_network(text: &str) -> Result<IpNet, std::io::Error> {
    let parsed = text.trim().parse().or_else(|_| text.trim().parse::<IpAddr>().map(IpNet::from));
    parsed.map_err(|_| std::io::Error::other("expected an IP address, or a network such as 10.0.0.0/24"))
}

/// Asks the leader whether the cluster has a node at this address. The reply is `None` while nodes are still registering. The
/// client's next datagram repeats it.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.is_node", version = 1)]
pub(crate) struct IsNode(pub(crate) SocketAddr, pub(crate) Reply<Option<bool>>);

/// Such a node's certificate vouches for its address.
pub(crate) fn is_connected_daemon(node: &Node, address: SocketAddr) -> bool {
    let is_daemon = matches!(node.peer_role(address), Some(Role::Master | Role::Agent | Role::Framework));
    is_daemon && node.is_connected(address) && !is_virtual(address)
}

pub(crate) struct MasterGateway {
    pub(crate) flags: GatewayFlags,
    pub(crate) replica: Replica,
}

impl Gateway for MasterGateway {
    fn leader(&self) -> Option<SocketAddr> {
        self.replica.status().leader
    }

    fn is_node(&self, node: Node, address: SocketAddr) -> BoxedFuture<Option<bool>> {
        let replica = self.replica.clone();
        Box::pin(async move {
            if is_connected_daemon(&node, address) {
                return Some(true);
            }
            let status = replica.status();
            let port = format!(":{}", address.port());
            for member in status.members.iter().filter(|member| member.address.ends_with(&port)) {
                if addresses_of(&node, &member.address).await.is_ok_and(|found| found.contains(&address)) {
                    return Some(true);
                }
            }
            let leader = node.pid(&Address::new(task_nodes::ACTOR, status.leader?));
            leader.ask(|reply| IsNode(address, reply), secs(2)).await.ok()?
        })
    }

    fn needs_leader(&self, path: &str) -> bool {
        path.starts_with("/master/") || path.starts_with("/inspect/")
    }

    fn is_served_by_followers(&self, path: &str) -> bool {
        path.trim_end_matches('/') == "/master/redirect" || path.starts_with("/inspect/")
    }

    fn is_trusted_proxy(&self, peer: IpAddr) -> bool {
        self.flags.trusted_proxies.iter().any(|network| network.contains(&peer))
    }

    fn is_public_host(&self, host: &str) -> bool {
        self.flags.public_url.as_ref().is_some_and(|url| url.authority().eq_ignore_ascii_case(host))
    }
}
