//! A framework destroys a volume when its agent next offers it, so the master's list of agents tells when it is gone.

use super::{
    Progress, STALL_TIMEOUT,
    unreachable::{OnAgent, Unreachable},
};
use crate::{failure::Failure, remote::Remote, table::printable};

/// Refuses to destroy a volume on a deactivated agent, which offers nothing until an operator reactivates it.
pub async fn require_active_agents(cluster: &Remote, volumes: &[OnAgent]) -> Result<(), Failure> {
    if volumes.is_empty() {
        return Ok(());
    }
    for agent in cluster.agents().await?.registered.iter().filter(|agent| agent.deactivated) {
        if let Some(volume) = volumes.iter().find(|volume| volume.agent == agent.id) {
            let host = &agent.hostname;
            return Err(Failure::new(printable(&format!(
                "nothing was changed, because the volume {} is on {host}, which is drained or deactivated; first run `mesos drain \
                 reactivate {host}`, or keep the volumes for now by omitting --destroy-data",
                volume.id
            ))));
        }
    }
    Ok(())
}

/// How far the destruction of the volumes with these persistence ids has come. It fails for one on an unreachable agent.
pub async fn destruction(cluster: &Remote, volumes: &[OnAgent]) -> Result<Progress, Failure> {
    let progress = destruction_within_reach(cluster, volumes).await?;
    if progress == Progress::Done && !volumes.is_empty() {
        let mut unreachable = Unreachable::read(cluster).await?;
        unreachable.add_volumes(volumes);
        unreachable.require_none()?;
    }
    Ok(progress)
}

/// The same, but it leaves the unreachable agents to the caller.
pub async fn destruction_within_reach(cluster: &Remote, volumes: &[OnAgent]) -> Result<Progress, Failure> {
    if volumes.is_empty() {
        return Ok(Progress::Done);
    }
    let waiting = |host: &str, id: &str| {
        let summary = printable(&format!("waiting for {host} to destroy the volume {id}"));
        Ok(Progress::Stalled { summary, limit: STALL_TIMEOUT })
    };
    cluster.require_leader().await?;
    let agents = cluster.agents().await?;
    for agent in &agents.registered {
        let reserved = agent.reserved();
        let mut present = reserved.iter().filter_map(|resource| resource.disk()?.persistence.as_ref());
        if let Some(found) = present.find(|one| volumes.iter().any(|volume| volume.id == one.id)) {
            return waiting(&agent.hostname, &found.id);
        }
    }
    // A new leader learns of an agent's volumes only when that reregisters.
    for agent in &agents.recovered {
        if let Some(volume) = volumes.iter().find(|volume| volume.agent == agent.id) {
            return waiting(&agent.hostname, &volume.id);
        }
    }
    Ok(Progress::Done)
}
