//! Finds out which agents a master reaches now.
//!
//! An agent's node confirms that its actor exists, so agents of earlier releases take part too.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use libprocess::prelude::*;
use mesos_protocol::messages::master_agent::ToAgent;

use super::ACTOR;
use crate::access::log::addresses_of;

/// In a larger cluster, a random sample of this size stands for all agents.
const SAMPLE_SIZE: usize = 64;

const AGENT_TIMEOUT: Duration = secs(2);
const MASTER_TIMEOUT: Duration = secs(4);

/// From the leader: asks another master to probe the agents that are connected to it. The next check repeats it. It is sent
/// by position and must not change.
#[derive(Debug, Serialize, Deserialize, Wire)]
#[wire(name = "mesos.handover.probe", version = 1)]
pub(crate) struct Probe {
    /// A master with fewer agents probes none.
    min_agents: u64,
    /// `None` from a master that has too few agents, or that cannot take over.
    reply: Reply<Option<Sample>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Sample {
    /// The agents that are connected to the master.
    connected: u64,
    /// How many of them it has probed.
    probed: u64,
    answered: Vec<SocketAddr>,
}

impl Probe {
    pub(super) async fn run(self, node: Node) {
        let mut agents = Vec::from_iter(node.announced_heartbeats().into_iter().map(|(agent, _)| agent));
        let connected = agents.len() as u64;
        if connected < self.min_agents {
            return self.decline();
        }
        let mut chosen = Vec::new();
        while chosen.len() < SAMPLE_SIZE && !agents.is_empty() {
            let index = node.random().below(agents.len() as u64) as usize;
            chosen.push(agents.swap_remove(index));
        }
        let answered = answering(&node, &chosen).await;
        self.reply.send(Some(Sample { connected, probed: chosen.len() as u64, answered }));
    }

    pub(super) fn decline(self) {
        self.reply.send(None);
    }
}

/// Estimates how many agents answer the master at `host:port`, but not this one. It is 0 if that master declines, is silent,
/// or is of a release without probes.
pub(super) async fn count_stranded(node: &Node, master: &str, min_agents: usize) -> usize {
    let Some(mut sample) = request_sample(node, master, min_agents as u64).await else { return 0 };
    sample.answered.truncate(SAMPLE_SIZE);
    let stranded = sample.answered.len() - answering(node, &sample.answered).await.len();
    (sample.connected.saturating_mul(stranded as u64) / sample.probed.max(1)) as usize
}

async fn request_sample(node: &Node, master: &str, min_agents: u64) -> Option<Sample> {
    for address in addresses_of(node, master).await.ok()? {
        // Unlike a message, this leaves no dead letter at a master of an older release.
        let connect = node.connect::<Probe>(Address::new(ACTOR, address).to_string());
        if let Some(Ok(pid)) = node.within(MASTER_TIMEOUT, connect).await {
            return pid.ask(|reply| Probe { min_agents, reply }, MASTER_TIMEOUT).await.ok()?;
        }
    }
    None
}

/// Those of the agents that complete a round trip with this master.
async fn answering(node: &Node, agents: &[SocketAddr]) -> Vec<SocketAddr> {
    let probes = agents.iter().map(|agent| async move {
        let connect = node.connect::<ToAgent>(Address::new("agent", *agent).to_string());
        node.within(AGENT_TIMEOUT, connect).await?.ok()?;
        Some(*agent)
    });
    join_all(probes).await.into_iter().flatten().collect()
}
