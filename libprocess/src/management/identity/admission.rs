//! Refuses enrolled nodes whose certificate is valid, but revoked or for the address of a master.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
};

use super::{Identity, Revocations};
use crate::{
    network::transport::{
        carrier::{Link, PeerIdentity},
        peer::{Loss, Peer},
    },
    node::NodeCore,
    runtime::{actor::certificate::Claims, role::Role},
};

const RESERVED_MAX: usize = 4096;

/// Why a node with a valid certificate is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerRefusal {
    #[error("the principal {0} was revoked; create a new token")]
    Revoked(String),
    #[error("{0} is the address of a master; choose another port")]
    AddressOfMaster(SocketAddr),
    #[error("this node accepts no connections from tasks")]
    NoTasks,
    /// With the explanation of the program's filter.
    #[error("{0}")]
    Filtered(String),
}

pub(super) struct Admission {
    pub(super) revoked: Revocations,
    /// Addresses of masters.
    reserved: BTreeSet<SocketAddr>,
}

impl Admission {
    pub(super) fn new(revoked: Revocations) -> Admission {
        Admission { revoked, reserved: BTreeSet::new() }
    }

    pub(super) fn check(&self, claims: &Claims, address: SocketAddr) -> Result<(), PeerRefusal> {
        if self.revoked.get(&claims.principal).is_some_and(|revoked| claims.token_issued <= *revoked) {
            return Err(PeerRefusal::Revoked(claims.principal.clone()));
        }
        self.check_address(address)
    }

    fn check_address(&self, address: SocketAddr) -> Result<(), PeerRefusal> {
        if self.reserved.contains(&address) {
            return Err(PeerRefusal::AddressOfMaster(address));
        }
        Ok(())
    }
}

impl NodeCore {
    /// Whether this peer may be the node at `address`.
    pub(crate) fn admit_peer(&self, peer: &PeerIdentity, address: SocketAddr) -> Result<(), PeerRefusal> {
        self.task_peers.check(peer, address)?;
        match (self.identity.get(), peer.claims()) {
            (Some(identity), None) if peer.is_task() => identity.admission.lock().check_address(address),
            (Some(identity), Some(claims)) => identity.admission.lock().check(claims, address),
            _ => Ok(()),
        }
    }

    /// An enrolled peer cannot link to actors, forward requests, or reply to forwarded ones. Instances of one framework are
    /// exempt. Nor can a task, unless this node trusts tasks.
    pub(crate) fn restricts(&self, peer: &PeerIdentity) -> bool {
        if peer.is_task() {
            return !self.trusts_tasks();
        }
        let own =
            || self.identity.get()?.principal().filter(|_| (self.role, peer.role) == (Role::Framework, Role::Framework));
        peer.claims().is_some_and(|claims| own().as_ref() != Some(&claims.principal))
    }
}

impl Identity {
    /// The connections to all nodes but this node's own executors.
    pub(super) fn links(&self) -> Vec<(Arc<Peer>, Arc<dyn Link>)> {
        let peers = self.network().map(|network| network.all()).unwrap_or_default();
        let links = peers.into_iter().filter_map(|peer| peer.link().map(|link| (peer, link)));
        links.filter(|(_, link)| link.identity().role != Role::Executor || link.identity().is_task()).collect()
    }

    /// Returns whether any of them is new. Revocations only grow, so a master that lags behind cannot undo one.
    pub(super) fn revoke(&self, revocations: &Revocations) -> bool {
        let (mut admission, mut changed) = (self.admission.lock(), false);
        for (principal, time) in revocations {
            if admission.revoked.get(principal).is_none_or(|known| known < time) {
                admission.revoked.insert(principal.clone(), *time);
                changed = true;
            }
        }
        drop(admission);
        if changed {
            self.version.fetch_add(1, Ordering::SeqCst);
            self.disconnect_refused();
        }
        changed
    }

    pub(super) fn reserve(&self, address: SocketAddr) {
        let mut admission = self.admission.lock();
        if admission.reserved.insert(address) {
            if admission.reserved.len() > RESERVED_MAX {
                admission.reserved = BTreeSet::from([address]);
            }
            drop(admission);
            self.disconnect_refused();
        }
    }

    pub(super) fn disconnect_refused(&self) {
        let Ok(core) = self.core() else { return };
        for (peer, link) in self.links() {
            if let Err(why) = core.admit_peer(link.identity(), peer.address) {
                if link.identity().is_task() {
                    // The task has ended. It may have handled the pending requests, so they must not fail as refused.
                    peer.lost(&core, Loss::Refused);
                    continue;
                }
                core.refusals.note(peer.address, &why.to_string());
                peer.lost(&core, Loss::Denied);
            }
        }
    }
}
