//! Notices the exit of a peer's process through a TCP connection.

use std::{pin::pin, sync::Arc, time::Duration};

use futures_util::future::{Either, select};

use super::{
    carrier::{DialError, Link, Probe, Watched},
    frame::{Goodbye, Purpose},
    handshake::{Dialled, PeerReply, exchange_hellos},
    network::Network,
    peer::{Loss, Peer},
    virtual_address::is_virtual,
};
use crate::{node::NodeCore, runtime::role::Role};

/// After a refused TCP probe, the time that a node has to answer over QUIC.
const PROVES_ITSELF: Duration = Duration::from_millis(40);

/// Pause before reopening a watch connection that ended inconclusively.
const WATCH_AGAIN: Duration = Duration::from_secs(1);

/// Checks whether a peer is alive. A dying process closes its sockets one by one and may never answer a request that it
/// accepted, so the first refused connection decides.
async fn check(network: &Arc<Network>, peer: &Arc<Peer>, core: &Arc<NodeCore>) -> Result<Dialled, DialError> {
    let gone = async {
        loop {
            let refused = network.carrier.watch(peer.dial_address(), Probe::Other).await == Watched::Refused;
            core.sleep(PROVES_ITSELF).await;
            if refused {
                return Err(DialError::Refused);
            }
        }
    };
    match select(pin!(exchange_hellos(peer, core, network, Purpose::Check)), pin!(gone)).await {
        Either::Left((checked, _)) => checked,
        Either::Right((gone, _)) => gone,
    }
}

/// Detects the exit of the peer's process at once: its kernel closes the watch connection, which triggers a liveness check.
pub(super) async fn watch_over(network: Arc<Network>, peer: Arc<Peer>, link: Arc<dyn Link>, number: u64) {
    // No TCP connection reaches these, so heartbeats alone detect their loss.
    if is_virtual(peer.address) || link.is_relayed() {
        return;
    }
    let probe = match (network.core().map(|core| core.role), peer.role()) {
        (Some(Role::Master), Role::Agent) => Probe::MasterToAgent,
        (Some(Role::Agent), Role::Master) => Probe::AgentToMaster,
        _ => Probe::Other,
    };
    let mut was_connected = false;
    loop {
        let watched = network.carrier.watch(peer.dial_address(), probe).await;
        let Some(core) = network.core() else { return };
        was_connected |= watched == Watched::Closed;
        // An executor in a container's network has only a UDP socket on the host, so the failure detector decides.
        if watched == Watched::Refused && !was_connected && peer.role() == Role::Executor {
            return;
        }
        if watched == Watched::Declined || !peer.is_current(number) {
            return;
        }
        if watched != Watched::Unknown {
            // Boxed, so that a connected peer does not hold the memory of a handshake.
            let checked = Box::pin(check(&network, &peer, &core)).await;
            if !peer.is_current(number) {
                return;
            }
            match checked {
                // Watch the peer's own address from now on.
                Err(DialError::Refused) if peer.fall_back_to_own_address() => continue,
                Err(DialError::Refused) => return peer.lost(&core, Loss::Refused),
                Ok(Dialled { link, reply: PeerReply::Accepted(theirs), .. }) => {
                    link.close("it lives");
                    if theirs.node != peer.address && peer.fall_back_to_own_address() {
                        continue;
                    }
                    if theirs.node == peer.address && peer.incarnation() != Some(theirs.life) {
                        return peer.lost(&core, Loss::NewIncarnation);
                    }
                }
                Ok(Dialled { reply: PeerReply::Rejected { reason: Goodbye::Ending, node }, .. }) if node == peer.address => {
                    return peer.lost(&core, Loss::Refused);
                }
                // The failure detector decides.
                Ok(_) | Err(_) => {}
            }
        }
        core.sleep(WATCH_AGAIN).await;
    }
}
