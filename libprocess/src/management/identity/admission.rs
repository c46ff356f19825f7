//! Refuses enrolled nodes whose certificate is valid, but revoked or for the address of a master.

use std::{
    collections::BTreeSet,
    net::SocketAddr,
    sync::{Arc, atomic::Ordering},
    time::Duration,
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

/// No principal has this character.
const LOGIN_SEPARATOR: char = '#';

/// How long the revocation of a login is kept. By then its token and its certificates have expired, also by a clock that is a
/// day behind.
pub const LOGOUT_RETENTION: Duration = Duration::from_hours(32 * 24);

/// The name in [`Revocations`] of the login whose token was [issued](super::JoinToken::issued) at this time.
pub fn login_name(principal: &str, issued: u64) -> String {
    format!("{principal}{LOGIN_SEPARATOR}{issued}")
}

/// The principal that a name in [`Revocations`] concerns.
pub fn revoked_principal(name: &str) -> &str {
    name.split_once(LOGIN_SEPARATOR).map_or(name, |(principal, _)| principal)
}

/// Whether an entry of [`Revocations`] is that of a login, and older than [`LOGOUT_RETENTION`].
pub fn is_outdated_logout(name: &str, time: u64, now: Duration) -> bool {
    name.contains(LOGIN_SEPARATOR) && Duration::from_millis(time) + LOGOUT_RETENTION < now
}

/// Why a node with a valid certificate is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PeerRefusal {
    #[error("the principal {0} was revoked; create a new token")]
    Revoked(String),
    #[error("this login of {0} has ended with a logout; log in again")]
    LoggedOut(String),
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
        if claims.is_login && self.revoked.contains_key(&login_name(&claims.principal, claims.token_issued)) {
            return Err(PeerRefusal::LoggedOut(claims.principal.clone()));
        }
        self.check_address(address)
    }

    /// Returns whether any of them is new.
    fn add(&mut self, revocations: &Revocations, now: Duration) -> bool {
        self.revoked.retain(|name, time| !is_outdated_logout(name, *time, now));
        let mut changed = false;
        for (name, time) in revocations {
            if self.revoked.get(name).is_none_or(|known| known < time) && !is_outdated_logout(name, *time, now) {
                self.revoked.insert(name.clone(), *time);
                changed = true;
            }
        }
        changed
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
        let Ok(core) = self.core() else { return false };
        let changed = self.admission.lock().add(revocations, core.clock.since_epoch());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logout_ends_one_login_until_that_has_expired() {
        let address = SocketAddr::from(([10, 0, 0, 1], 5050));
        let login = |token_issued| Claims { principal: "ada".to_owned(), token_issued, address: None, is_login: true };
        let ended = Revocations::from([(login_name("ada", 20), 1000), ("bob".to_owned(), 1000)]);
        let mut admission = Admission::new(Revocations::new());
        assert!(admission.add(&ended, Duration::from_secs(1)));
        assert_eq!([10, 20, 30].map(|issued| admission.check(&login(issued), address).is_ok()), [true, false, true]);
        assert_eq!(admission.check(&Claims { is_login: false, ..login(20) }, address), Ok(()));

        assert!(!admission.add(&ended, LOGOUT_RETENTION + Duration::from_secs(2)));
        assert_eq!(Vec::from_iter(admission.revoked.keys()), ["bob"]);
    }
}
