//! Reads the agents and their unused resources from the master.

use std::net::SocketAddr;

use libprocess::{Exit, Node, time::secs, wire::address::escape};
use mesos_protocol::{
    agent::{Domain, Unavailability},
    attributes::Attributes,
    ids::AgentId,
    resources::Resources,
};
use serde::Deserialize;

/// An agent, as the master lists it.
#[allow(missing_docs, reason = "the names and types of the other fields say what they are")]
#[derive(Clone, Debug, Deserialize)]
#[non_exhaustive]
pub struct Agent {
    pub id: AgentId,
    pub hostname: String,
    pub address: SocketAddr,
    pub attributes: Attributes,
    pub domain: Option<Domain>,
    pub is_connected: bool,
    /// It is connected, and neither deactivated nor draining.
    pub is_active: bool,
    /// Even if it has GPUs, it is offered to frameworks without the capability `GPU_RESOURCES`.
    #[serde(default)]
    pub(crate) skips_gpu_filter: bool,
    pub unavailability: Option<Unavailability>,
    pub total: Resources,
    /// What no task or executor uses. It may be offered at the moment.
    pub unused: Resources,
}

/// The registered agents in the masters' region. The node needs the cluster key or the grant `framework`.
pub async fn agents(node: &Node) -> Result<Vec<Agent>, Exit> {
    read_pages(node, "local").await
}

/// Like [`agents`], in all regions.
pub(crate) async fn all_agents(node: Node) -> Result<Vec<Agent>, Exit> {
    read_pages(&node, "all").await
}

async fn read_pages(node: &Node, regions: &str) -> Result<Vec<Agent>, Exit> {
    let mut agents = Vec::<Agent>::new();
    loop {
        let after = agents.last().map_or("", |agent| agent.id.as_str());
        let path = format!("/master/capacity?regions={regions}&after={}", escape(after));
        let mut page: Vec<Agent> = mesos_driver::read_master(node, &path, secs(10)).await?;
        if page.is_empty() {
            return Ok(agents);
        }
        agents.append(&mut page);
    }
}
