//! A framework destroys a volume when its agent next offers it, so the master's list of agents tells when it is gone.

use super::{Progress, STALL_TIMEOUT};
use crate::{failure::Failure, remote::Remote, table::printable};

/// How far the destruction of the volumes with these persistence ids has come. One on an unreachable agent is not awaited:
/// its framework destroys it if the agent returns.
pub async fn destruction(cluster: &Remote, ids: &[String]) -> Result<Progress, Failure> {
    cluster.require_leader().await?;
    for agent in cluster.agents().await?.registered {
        let reserved = agent.reserved();
        let mut volumes = reserved.iter().filter_map(|resource| resource.disk()?.persistence.as_ref());
        if let Some(volume) = volumes.find(|volume| ids.contains(&volume.id)) {
            let summary = printable(&format!("waiting for {} to destroy the volume {}", agent.hostname, volume.id));
            return Ok(Progress::Stalled { summary, limit: STALL_TIMEOUT });
        }
    }
    Ok(Progress::Done)
}
