//! `mesos kubernetes node`, which runs beside kube-proxy on each agent's host. It needs only the API servers.

mod names;
mod network;
mod peers;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use clap::Args;
use ipnet::Ipv4Net;
use libprocess::{Actor, Context, Exit, Node, Pid, time::secs};
use mesos_discovery::dns::{Data, Source};
use serde_json::json;

use self::{names::Names, peers::Peers};
use crate::{
    client::{self, Client},
    config::{Credentials, Server, parse_server},
    services::DOMAIN,
    watch::{Change, Collection, Sink, Watcher},
    worker,
};

const DNS_PORT: u16 = 53;
const ARCH_LABEL: &str = "kubernetes.io/arch";
/// A reload of the firewall or of the network can remove rules and routes.
const REPAIR_INTERVAL: Duration = secs(60);

#[derive(Args, Clone, Debug)]
pub(crate) struct Flags {
    /// The Kubernetes API servers, as https://HOST:PORT, separated by commas.
    #[arg(long = "api_servers", value_name = "URLS", value_delimiter = ',', value_parser = parse_server, required = true)]
    api_servers: Vec<Server>,
    /// PEM file with the authority that has signed the API servers' certificates.
    #[arg(long = "api_ca_file", value_name = "FILE")]
    api_ca_file: PathBuf,
    /// PEM file with a key and a certificate for calling the API servers.
    #[arg(long = "api_cert_file", value_name = "FILE")]
    api_cert_file: PathBuf,
    /// The address of this host's agent.
    #[arg(long = "agent_ip", value_name = "IP")]
    agent_ip: Ipv4Addr,
    /// This host's architecture as Kubernetes names it, such as amd64.
    #[arg(long, value_name = "NAME")]
    arch: String,
    /// The bridge's --cluster_dns. The address is added to this host.
    #[arg(long = "cluster_dns", value_name = "IP")]
    cluster_dns: Ipv4Addr,
    /// Servers to forward other domains to, separated by commas [default: refuse those queries].
    #[arg(long, value_name = "IPS", value_delimiter = ',')]
    resolvers: Vec<IpAddr>,
    /// The bridge's --pod_cidr. With it, this host gets the network mesos-pods.
    #[arg(long = "pod_cidr", value_name = "CIDR", value_parser = crate::subnets::parse_range)]
    pod_cidr: Option<Ipv4Net>,
    /// Write the name of this host's Node to this file, once the host is set up.
    #[arg(long = "node_name_file", value_name = "FILE")]
    node_name_file: Option<PathBuf>,
}

#[derive(Default)]
struct State {
    names: Names,
    peers: Peers,
}

#[derive(Clone)]
struct Host {
    node: Node,
    client: Client,
    flags: Flags,
    state: Arc<Mutex<State>>,
}

pub(crate) async fn start(node: &Node, flags: Flags) -> Result<Pid, Exit> {
    let credentials = Credentials::read(&flags.api_ca_file, &flags.api_cert_file).map_err(Exit::failed)?;
    let client = Client(Some(credentials.connect(&flags.api_servers).map_err(Exit::failed)?));
    let host = Host { node: node.clone(), client, flags, state: Arc::default() };
    Ok(node.supervisor("kubernetes-node").with::<Host>("host", host, |policy| policy).start().await?.pid())
}

impl Actor for Host {
    type Args = Host;
    type Message = ();

    async fn start(host: Host, ctx: &mut Context<Self>) -> Result<Self, Exit> {
        network::add_local_address(host.flags.cluster_dns).await?;
        for (name, collection) in
            [("nodes", Collection::Nodes), ("services", Collection::Services), ("endpoints", Collection::EndpointSlices)]
        {
            let watcher = Watcher { node: ctx.node(), client: host.client.clone(), collection, sink: host.clone() };
            worker::start(name, watcher, Watcher::run, ctx).await?;
        }
        worker::start("dns", host.clone(), Host::serve_names, ctx).await?;
        worker::start("network", host.clone(), Host::follow_peers, ctx).await?;
        Ok(host)
    }

    async fn handle(&mut self, (): (), _ctx: &mut Context<Self>) -> Result<(), Exit> {
        Ok(())
    }
}

impl Host {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn serve_names(self) -> Result<(), Exit> {
        let address = SocketAddr::from((self.flags.cluster_dns, DNS_PORT));
        let mut resolvers = Vec::from_iter(self.flags.resolvers.iter().map(|ip| SocketAddr::new(*ip, DNS_PORT)));
        // The host itself may use this server.
        resolvers.retain(|resolver| *resolver != address);
        mesos_discovery::dns::serve(self.node.clone(), address, DOMAIN, &resolvers, Arc::new(self)).await
    }

    /// Applies the changes of each second together.
    async fn follow_peers(self) -> Result<(), Exit> {
        let mut due = self.node.clock().now() + REPAIR_INTERVAL;
        loop {
            self.node.sleep(secs(1)).await;
            let has_changed = std::mem::take(&mut self.state().peers.has_changed);
            if has_changed || self.node.clock().now() >= due {
                due = self.node.clock().now() + REPAIR_INTERVAL;
                if let Err(cause) = self.set_up().await {
                    tracing::warn!("cannot set up this host: {}", mesos_daemon::describe(cause));
                    due = self.node.clock().now() + secs(5);
                }
            }
        }
    }

    async fn set_up(&self) -> Result<(), Exit> {
        let ip = self.flags.agent_ip;
        let view = self.state().peers.seen_from(ip, &self.flags.arch);
        let view = view.ok_or_else(|| Exit::failed(format!("no Node has the address {ip}; is the bridge running?")))?;
        network::add_local_address(self.flags.cluster_dns).await?;
        if let Some(range) = self.flags.pod_cidr {
            network::set_up(ip, range, &view).await?;
        }
        for name in &view.unlabelled {
            let labels = json!({ "labels": { ARCH_LABEL: self.flags.arch } });
            client::object(
                self.client
                    .set_metadata(&format!("nodes/{name}"), &labels)
                    .execute()
                    .await
                    .map_err(|error| error.to_string()),
            )
            .map_err(Exit::failed)?;
        }
        match &self.flags.node_name_file {
            Some(path) => network::replace_file(path, &view.name),
            None => Ok(()),
        }
    }
}

impl Sink for Host {
    async fn deliver(&self, collection: Collection, changes: Vec<Change>) -> Result<(), Exit> {
        let mut state = self.state();
        for change in changes {
            match collection {
                Collection::Nodes => state.peers.apply(change),
                Collection::Services => state.names.services.apply(change),
                _ => state.names.on_slice(change),
            }
        }
        Ok(())
    }
}

impl Source for Host {
    /// The zone is never transferred, so its serial need not change.
    fn serial(&self) -> Option<u32> {
        self.state().names.is_complete().then_some(1)
    }

    fn records(&self, name: &str) -> Option<Vec<Data>> {
        self.state().names.records(name)
    }
}
