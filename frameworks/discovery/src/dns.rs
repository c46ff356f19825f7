//! A DNS server with the records of Mesos-DNS: A, AAAA and SRV records for tasks, frameworks, agents and masters.

mod config;
mod owners;
mod records;
pub(crate) mod server;
pub(crate) mod zone;

use std::{
    net::{SocketAddr, TcpListener, UdpSocket},
    sync::Arc,
};

use libprocess::prelude::*;
use mesos_detector::Detector;
use tokio::sync::watch;

pub use self::{server::Source, zone::Data};
use crate::{
    upstream::Upstream,
    watcher::{self, Watcher},
};
pub use config::{Config, Flags};

/// Starts the server on a node with the operator role, and returns its supervisor. The node serves the HTTP API.
pub async fn start(node: &Node, config: Config) -> Result<Pid, Exit> {
    let (detector, config, zone) = (Detector::new(&config.masters())?, Arc::new(config), watch::Sender::new(None));
    mesos_access::security::Security::of(node).wait_for_policy();
    mesos_access::follower::start(node, detector.clone(), None).await?;
    let mut supervisor = node.supervisor("dns").strategy(Strategy::RestForOne);
    if config.dnson {
        let address = SocketAddr::new(config.listener, config.port);
        let sockets = UdpSocket::bind(address).and_then(|udp| Ok((udp, TcpListener::bind(address)?)));
        let sockets = sockets
            .map_err(|error| Exit::failed(format!("cannot listen on {address}: {error}; set --listener or --port")))?;
        let handler = server::Handler::new(node.clone(), config.clone(), Arc::new(zone.subscribe()));
        supervisor = supervisor.with::<server::Listener>("listener", (handler, Arc::new(sockets)), |policy| policy.pinned());
        tracing::info!(%address, domain = %config.domain, "serving DNS");
    }
    let (upstream, period) = (Upstream::Masters(detector.clone()), secs(config.refresh_seconds.max(1).into()));
    let watch = watcher::Args { upstream, consumer: "records", period, delay: millis(250) };
    let supervisor = supervisor
        .with::<records::Records>("records", records::Records::new(config, detector, zone), |policy| policy)
        .with::<Watcher<records::Message>>("watcher", watch, |policy| policy);
    Ok(supervisor.start().await?.pid())
}

/// Serves another system's names below `domain`, and relays other queries to the `resolvers`. It must run on an actor.
pub async fn serve(
    node: Node,
    address: SocketAddr,
    domain: &str,
    resolvers: &[SocketAddr],
    source: Arc<dyn Source>,
) -> Result<(), Exit> {
    let sockets = UdpSocket::bind(address).and_then(|udp| Ok((udp, TcpListener::bind(address)?)));
    let sockets = sockets.map_err(|error| {
        Exit::failed(format!("cannot listen on {address}: {error}; no other DNS server may listen on all addresses"))
    })?;
    let handler = server::Handler::new(node, Arc::new(Config::embedded(domain, resolvers)), source);
    Ok(server::listen(handler, &sockets)?.block_until_done().await?)
}
